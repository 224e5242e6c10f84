// The view of the nodes and their resources.

import {call, errorMessageOf, getJson, pathTo} from '../lib/api.js';
import {nodeTone, toneOf, withProblems} from '../lib/cluster.js';
import {dot, make, showToast} from '../lib/dom.js';
import {bytes, duration, formatCompact, formatCount, plural, second, sum} from '../lib/format.js';
import {refusal} from '../lib/session.js';
import {ask} from './dialogs.js';
import {
  action, badge, card, code, facts, heading, meter, perform, sentence, soft, tiles, watch,
} from './parts.js';

// The pools of docs/reference/limits.md that a node card shows.
const kPoolLabels = {
  memory: 'Request memory',
  http_workers: 'HTTP workers',
  live_tails: 'Live tails',
  searches: 'Searches',
  connections: 'Connections',
};

const usageTone = share => (share >= 0.95 ? 'bad' : share >= 0.85 ? 'warn' : '');

function usage(label, text, share, tone = usageTone(share)) {
  return make(
    'div',
    {class: 'usage'},
    make('span', {}, label),
    make('span', {class: 'count'}, text),
    meter(share, tone),
  );
}

function diskUsage({disk_bytes: used, disk_free_bytes: free, disk_limit: limit}) {
  // A node is expected to stay near its limit.
  if (limit) {
    return usage(
      'Disk',
      `${bytes(limit.used_bytes)} of the limit of ${bytes(limit.limit_bytes)}`,
      limit.used_bytes / limit.limit_bytes,
      limit.warning ? 'bad' : '',
    );
  }
  return usage('Disk', `${bytes(used)} used, ${bytes(free)} free`, used / (used + free));
}

// Returns {room, node, isLimit}: the bytes of records that fit until the first node reaches its
// disk limit or fills its disk, and that node. Each node stores a copy of the records of its Raft
// groups, so the free space of replicas does not add up.
export function roomForRecords(nodes, groupCount) {
  const roomOn = ({node, group_count: held, disk_free_bytes: free, disk_limit: limit}) => {
    const allowed = limit ? Math.max(0, limit.limit_bytes - limit.used_bytes) : Infinity;
    return {room: (Math.min(free, allowed) * groupCount) / held, node, isLimit: allowed < free};
  };
  const rooms = nodes.filter(node => node.group_count).map(roomOn);
  return rooms.sort((a, b) => a.room - b.room)[0] ?? {};
}

function roomTile(nodes, groups) {
  const {room, node, isLimit} = roomForRecords(nodes, groups.length);
  const end = isLimit ? 'reaches its disk limit' : 'is full';
  return ['Room for records', node ? bytes(room) : '…', node && `until node ${node} ${end}`];
}

function diskAccounts(accounts) {
  return facts(
    ['Live', bytes(accounts.live_bytes)],
    ['To compress', bytes(accounts.backlog_bytes)],
    ['Reclaimable', bytes(accounts.reclaimable_bytes)],
    ['Temporary', bytes(accounts.temporary_bytes)],
  );
}

function poolUsage({name, unit, capacity, used, waiting, refusals}) {
  const format = unit === 'bytes' ? bytes : formatCount;
  const notes = [
    `${format(used)} of ${format(capacity)}`,
    waiting && `${formatCount(waiting)} waiting`,
    refusals && `${formatCount(refusals)} refused`,
  ];
  return usage(
    kPoolLabels[name] || name,
    notes.filter(Boolean).join(', '),
    used / capacity,
    waiting ? 'warn' : undefined,
  );
}

async function askToDrain({node}, refresh) {
  const path = pathTo('nodes', node, 'drain');
  try {
    const {moves} = await call('PUT', path + '?dry_run=true');
    ask({
      title: `Drain node ${node}`,
      submit: 'Drain',
      text:
        `${plural(moves.length, 'replica')} will be copied to other nodes, while the cluster keeps serving. ` +
        'The node stays a member until you remove it with logctl.',
      run: () => call('PUT', path).then(refresh),
    });
  } catch (error) {
    showToast(sentence(errorMessageOf(error)));
  }
}

function cordonButton({node, cordoned}, refresh) {
  const toggle = () =>
    perform(
      () => call(cordoned ? 'DELETE' : 'PUT', pathTo('nodes', node, 'cordon')).then(refresh),
      cordoned ? `Node ${node} may lead groups again` : `Node ${node} hands its groups to healthy nodes`,
    );
  return action(cordoned ? 'Uncordon' : 'Cordon', toggle, {refused: refusal('admin')});
}

function problemRow(problem) {
  const {code: name, message, remedy, duration_ms: ms} = problem;
  return make(
    'li',
    {},
    make('div', {}, badge(name, toneOf([problem])), ms >= second && soft(` for ${duration(ms)}`)),
    make('div', {}, make('div', {}, sentence(message)), soft(remedy)),
  );
}

function nodeCard(node, {tone, load, refresh, isAlone}) {
  const {state = 'unknown'} = node;
  const refused = refusal('admin');
  const undrain = () =>
    perform(
      () => call('DELETE', pathTo('nodes', node.node, 'drain')).then(refresh),
      `Node ${node.node} takes replicas again`,
    );
  const button = node.draining
    ? action('Stop draining', undrain, {refused})
    : !isAlone && action('Drain', () => askToDrain(node, refresh), {refused});
  const left = node.groups_left ? `draining, ${plural(node.groups_left, 'group')} left` : 'drained';
  const title = [
    `Node ${node.node}`,
    badge(state === 'ok' ? 'up' : state === 'draining' ? left : state, tone),
  ];
  const element = card(
    title,
    make(
      'div',
      {class: 'card-body'},
      make('p', {class: 'address'}, code(node.address), node.zone && ` in zone ${node.zone}`),
      node.reachable &&
        facts(
          ['Version', node.version],
          ['Up for', duration(node.uptime_ms)],
          ['Leads', `${node.leader_count} of ${plural(node.group_count, 'group')}`],
          ['Entries behind', formatCount(node.lag_entries)],
          ['Memory', bytes(node.resident_bytes)],
          ['CPU', load ? `${Math.round(load.cpu)}%` : '…'],
        ),
      node.reachable && [
        diskUsage(node),
        node.disk_accounts && diskAccounts(node.disk_accounts),
        node.pools.filter(pool => kPoolLabels[pool.name] || pool.waiting).map(poolUsage),
      ],
    ),
    [(node.cordoned || !isAlone) && cordonButton(node, refresh), button],
  );
  element.dataset.key = `node ${node.node}`;
  return element;
}

function groupTile({group, leader, starting, voter_count: voters, reachable_voters: reachable}) {
  const tone = starting
    ? ''
    : !leader || reachable <= voters / 2
      ? 'bad'
      : reachable < voters
        ? 'warn'
        : 'good';
  return make(
    'li',
    {title: `${reachable} of ${plural(voters, 'voter')} responding`},
    make('b', {}, dot(tone), group ? `Group ${group}` : 'Metadata'),
    soft(starting ? 'starting' : leader ? `node ${leader} leads` : 'no leader'),
    soft(`${reachable} of ${voters} up`),
  );
}

export function mount(element, signal) {
  // Maps a node to its last report, with the rates {cpu, records, bytes} as `load`.
  const reports = new Map();
  function updateLoad(node) {
    const last = reports.get(node.node);
    const ms = node.uptime_ms - last?.uptime_ms;
    if (ms === 0) return;
    const load = ms > 0 && {
      cpu: (100 * (node.cpu_ms - last.cpu_ms)) / ms,
      records: ((node.appended_records - last.appended_records) / ms) * second,
      bytes: ((node.appended_bytes - last.appended_bytes) / ms) * second,
    };
    reports.set(node.node, {...node, load});
  }

  element.append(
    heading({
      title: 'Cluster',
      text: 'The nodes, their resources, and the Raft groups that store the streams.',
    }),
  );
  const refresh = watch(
    element,
    signal,
    async request => {
      const status = withProblems(await getJson('v1/cluster?resources=true', request));
      const {nodes, groups, problems, failure_tolerance: spare} = status;
      nodes.forEach(updateLoad);
      const up = nodes.filter(node => node.reachable);
      const loads = up.map(({node}) => reports.get(node).load).filter(Boolean);
      const tone = toneOf(problems);
      const tolerance = spare > 0 ? `can lose ${plural(spare, 'node')}` : 'cannot lose a node';
      return [
        tiles(
          [
            'Health',
            {good: 'Healthy', warn: 'Warnings', bad: spare < 0 ? 'Failing' : 'Degraded'}[tone],
            spare < 0 ? 'a quorum is lost' : tolerance,
            tone,
          ],
          ['Nodes', `${up.length} of ${nodes.length} up`, `cluster ${status.cluster.slice(0, 8)}`],
          [
            'Appends',
            loads.length ? `${formatCompact(sum(loads.map(load => load.records)))}/s` : '…',
            loads.length > 0 && `${bytes(sum(loads.map(load => load.bytes)))}/s`,
          ],
          roomTile(up, groups),
        ),
        problems.length > 0 &&
          card(
            'Problems',
            make('ul', {class: 'problems'}, problems.map(problemRow)),
            soft('See docs/operating/troubleshooting.md'),
          ),
        make(
          'div',
          {class: 'cards', 'data-key': 'nodes'},
          nodes.map(node =>
            nodeCard(node, {
              tone: nodeTone(node, problems),
              load: reports.get(node.node).load,
              refresh,
              isAlone: nodes.length === 1,
            }),
          ),
        ),
        card('Raft groups', make('ul', {class: 'groups'}, groups.map(groupTile))),
      ];
    },
    {ms: 2 * second},
  );
}
