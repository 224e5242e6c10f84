// The list of streams, and the view of one stream.

import {call, errorMessageOf, getJson, pathTo, poll, queryOf} from '../lib/api.js';
import {make, makeSwitch, showToast} from '../lib/dom.js';
import {
  bytes,
  exactBytes,
  exactRetention,
  formatCount,
  plural,
  second,
  sum,
} from '../lib/format.js';
import {rateText, sparkline, updateRates} from '../lib/rates.js';
import {may, refusal} from '../lib/session.js';
import {localSetting} from '../lib/storage.js';
import {fullTime} from '../lib/time.js';
import {consumerTable} from './consumers.js';
import {
  ask, askToDelete, changedMembers, checkField, fieldRow, selectField, textField,
} from './dialogs.js';
import {
  action, badge, card, emptyState, facts, heading, kPageRows, managedNotice, managingSet, meter,
  notice, pager, searchAddress, sentence, soft, table, tiles, timeAgo, viewAddress, watch, watchList,
} from './parts.js';
import {deletedStreamsCard, pendingCard} from './undo.js';

const kAllStreams = ['#/streams', 'Streams'];
const kDivertTexts = {never: 'pushes wait for it', pushes: 'pushes are diverted'};

// The settings of a stream, as PUT and PATCH take them.
const settingsOf = ({
  retention_ms: age,
  retention_bytes: size,
  evict_after_ms: evict,
  local_retention_ms: local,
  divert = 'never',
}) => ({
  retention: age === undefined ? 'forever' : exactRetention(age),
  retention_bytes: size === undefined ? 'unlimited' : exactBytes(size),
  evict: evict === undefined ? 'never' : `after:${evict ? exactRetention(evict) : '0s'}`,
  local_retention:
    local === undefined ? '' : local === null ? 'forever' : local ? exactRetention(local) : '0s',
  divert,
});

function settingFields(values = {}) {
  const field = (name, label, hint) =>
    textField(name, label, {
      hint,
      value: values[name],
      ...(values[name] ? {required: ''} : {placeholder: name in values ? 'forever' : 'default'}),
    });
  return [
    fieldRow(
      field('retention', 'Keep records for', 'Such as 30d, or forever'),
      field('retention_bytes', 'Size limit', 'Such as 100GiB, or unlimited'),
    ),
    field(
      'evict',
      'Eviction',
      'never, or an age such as after:6h. Older records are deleted early if a node is above its disk limit.',
    ),
    field(
      'local_retention',
      'Keep on the disks for',
      'Such as 1d; less than records are kept. Older ones move to the backup location, which then has their only copy. They never return; until then, off takes the setting back.',
    ),
    selectField(
      'divert',
      'If a shard loses its quorum',
      {...(!values.divert && {'': 'default'}), ...kDivertTexts},
      {value: values.divert, hint: 'A diverted push may be stored twice.'},
    ),
  ];
}

function askToCreateStream() {
  ask({
    title: 'Create a stream',
    submit: 'Create',
    fields: [
      fieldRow(
        textField('name', 'Name', {required: '', placeholder: 'shop-orders'}),
        textField('shard_count', 'Shards', {
          inputmode: 'numeric',
          placeholder: 'default',
          hint: 'More can be added later',
        }),
      ),
      settingFields(),
    ],
    async run({name, ...values}) {
      await call(
        'PUT',
        pathTo('streams', name),
        Object.fromEntries(Object.entries(values).filter(([, value]) => value)),
      );
      location.hash = viewAddress('streams', name);
    },
  });
}

const kCannotUndo = 'This cannot be undone.';

// Returns when a deletion that is requested now would take effect, or nothing if it would not wait.
// If the request fails, the dialog warns as if nothing could be undone.
const undoDeadline = name =>
  getJson(pathTo('streams', name, 'undo')).then(
    ({due}) => due,
    () => undefined,
  );

async function askToChangeStream(stream, refresh) {
  const canUndo = await undoDeadline(stream.name);
  const before = {...settingsOf(stream), shard_count: String(stream.shard_count)};
  ask({
    title: `Settings of ${stream.name}`,
    submit: 'Save',
    fields: [
      settingFields(before),
      textField('shard_count', 'Shards', {
        inputmode: 'numeric',
        required: '',
        value: before.shard_count,
        hint: 'Shards can be added, but never removed. Keys then map to other shards.',
      }),
      canUndo &&
        checkField('now', 'Apply a lower limit at once', {value: 'true', hint: kCannotUndo}),
    ],
    text: canUndo
      ? 'A lower limit that deletes records waits for a while, during which you can undo it. ' +
        'An earlier eviction applies at once.'
      : 'A lower limit deletes the records beyond it within seconds.',
    async run({now, ...values}) {
      const changes = changedMembers(before, values);
      const path = pathTo('streams', stream.name) + queryOf({now});
      if (Object.keys(changes).length) await call('PATCH', path, changes);
      refresh();
    },
  });
}

async function askToDeleteStream({name}, size) {
  const due = await undoDeadline(name);
  askToDelete({
    title: `Delete the stream ${name}`,
    name,
    text: due
      ? `This deletes ${size}. You can undo it until ${fullTime(Date.parse(due))}.`
      : `This permanently deletes ${size}.`,
    async run() {
      await call('DELETE', pathTo('streams', name));
      showToast(`The stream ${name} is deleted`);
      location.hash = kAllStreams[0];
    },
  });
}

const recordAddress = (name, shard, offset) =>
  searchAddress({streams: name, at: `${name}/${shard}/${offset}`});

function askForOffset({name, shards}) {
  const number = {type: 'number', min: 0, required: ''};
  ask({
    title: 'Go to an offset',
    submit: 'Show',
    fields: fieldRow(
      textField('shard', 'Shard', {...number, max: shards.length - 1, value: 0}),
      textField('offset', 'Offset', {...number, autofocus: ''}),
    ),
    run: ({shard, offset}) => (location.hash = recordAddress(name, shard, offset)),
  });
}

function retentionText(stream) {
  const limits = [
    stream.retention_ms !== undefined && exactRetention(stream.retention_ms),
    stream.retention_bytes !== undefined && bytes(stream.retention_bytes),
  ];
  return limits.filter(Boolean).join(' or ') || 'forever';
}

function showStreamList(element, signal) {
  const sort = make(
    'div',
    {class: 'switch', role: 'group', 'aria-label': 'Order'},
    make('button', {value: 'name'}, 'By name'),
    make('button', {value: 'bytes'}, 'Largest first'),
  );
  let order = localSetting('stream-order') === 'bytes' ? 'bytes' : 'name';
  const create = () =>
    action('Create stream', askToCreateStream, {
      kind: 'primary',
      refused: refusal('write') && refusal('manage'),
    });
  element.append(
    heading({title: 'Streams', text: 'Their size, append rate and retention.', actions: create()}),
  );
  const refresh = watchList(element, signal, {
    noun: 'stream',
    tools: sort,
    empty: emptyState(
      may('admin') ? 'There are no streams yet' : 'There are no streams that you may see',
      'A stream is also created when its first record arrives.',
      action('Send a record', '#'),
    ),
    async load(request, {find, offset}) {
      const match = /[*?[]/.test(find) ? find : find && `*${find}*`;
      const parameters = {counters: true, match, sort: order, offset, limit: kPageRows};
      const {streams, total} = await getJson('v1/streams' + queryOf(parameters), request);
      updateRates(streams);
      return {rows: streams, total};
    },
    render(rows) {
      const most = Math.max(...rows.map(stream => stream.bytes || 0));
      const size = stream =>
        stream.bytes === undefined
          ? badge('unavailable', 'bad')
          : [bytes(stream.bytes), meter(stream.bytes / most)];
      return table(
        [
          ['Stream', stream => [stream.name, stream.topic && [' ', badge('topic')]]],
          [rows.some(stream => stream.tier) ? 'Local' : 'Size', size, 'number metered'],
          ...(rows.some(stream => stream.tier)
            ? [['Offloaded', ({tier}) => (tier ? bytes(tier.offloaded_bytes) : soft('–')), 'number']]
            : []),
          [
            'Appended',
            stream => stream.appended_records !== undefined && formatCount(stream.appended_records),
            'number',
          ],
          ['Activity', ({name}) => [sparkline(name), rateText(name) || soft('…')], 'number'],
          ['Shards', stream => stream.shard_count, 'number minor'],
          [
            'Retention',
            stream => [
              retentionText(stream),
              stream.local_retention_ms !== undefined
                ? soft(`, ${settingsOf(stream).local_retention} local`)
                : stream.evict_after_ms !== undefined && soft(', evictable'),
              stream.pending && [' ', badge('lower one pending', 'warn')],
            ],
            'minor',
          ],
        ],
        rows,
        {addressOf: ({name}) => viewAddress('streams', name)},
      );
    },
  });
  const refreshDeleted = watch(element, signal, request =>
    deletedStreamsCard(request, () => (refresh(), refreshDeleted())),
  );
  makeSwitch(sort, order, value => {
    order = localSetting('stream-order', value);
    refresh();
  });
}

const offloadedBytes = shard => shard.tier?.offloaded_bytes ?? 0;

function shardTable({name}, shards) {
  const link = (shard, offset) =>
    shard.end_offset > shard.start_offset &&
    (may('read', name)
      ? make('a', {href: recordAddress(name, shard.shard, offset)}, formatCount(offset))
      : formatCount(offset));
  return table(
    [
      ['Shard', shard => `Shard ${shard.shard}`],
      ['Group', shard => shard.group, 'number'],
      ['First offset', shard => link(shard, shard.start_offset) || soft('–'), 'number'],
      ['Last offset', shard => link(shard, shard.end_offset - 1) || soft('–'), 'number'],
      ['Size', shard => !shard.unavailable && bytes(shard.bytes + offloadedBytes(shard)), 'number'],
      [
        'Last append',
        shard =>
          shard.unavailable
            ? badge('unavailable', 'bad')
            : shard.last_append && shard.end_offset
              ? timeAgo(shard.last_append)
              : soft('never'),
      ],
    ],
    shards,
    {keyOf: ({shard}) => shard},
  );
}

function tierTiles(shards, atLeast) {
  const tiered = shards.filter(shard => shard.tier);
  if (!tiered.length) return null;
  const size = valueOf => atLeast + bytes(sum(tiered.map(valueOf)));
  // Missing times are sorted last.
  const [since] = tiered.map(({tier}) => tier.unpublished_since).sort();
  return tiles(
    ['Local', size(shard => shard.bytes), 'on the disks of the nodes'],
    ['Offloaded', size(offloadedBytes), 'only in the backup location'],
    ['Unpublished', size(({tier}) => tier.unpublished_bytes), 'waiting for a backup'],
    ['Published until', since ? timeAgo(since) : 'now', 'later records cannot be offloaded yet'],
  );
}

// `found` is the reply of /v1/consumers. A stream that is not a topic rarely has consumer groups.
function consumersCard({name, topic}, found) {
  const groups = found.consumers.filter(group => group.streams.includes(name));
  if (!groups.length && !topic) return null;
  const none = may('admin') ? 'No consumer groups' : 'No consumer groups that you may see';
  return card('Consumer groups', [
    found.warnings.map(text => notice(sentence(text))),
    groups.length ? consumerTable(groups) : !found.warnings.length && emptyState(none),
  ]);
}

function showStream(element, signal, name) {
  let consumers = null;
  const place = {offset: 0};
  const refresh = watch(
    element,
    signal,
    async request => {
      const stream = await getJson(pathTo('streams', name), request);
      const {shards} = stream;
      const missing = shards.find(shard => shard.unavailable);
      const total = valueOf => sum(shards.filter(shard => !shard.unavailable).map(valueOf));
      const [records, size] = [
        total(
          shard => shard.end_offset - shard.start_offset - (shard.compaction?.removed_records ?? 0),
        ),
        total(shard => shard.bytes + offloadedBytes(shard)),
      ];
      const last = shards
        .map(shard => shard.last_append)
        .filter(Boolean)
        .sort()
        .at(-1);
      if (!missing)
        updateRates([
          {
            ...stream,
            appended_records: total(shard => shard.end_offset),
            bytes: total(shard => shard.bytes),
            last_append: last,
          },
        ]);
      const atLeast = missing ? '≥ ' : '';
      const [manage, read] = [{refused: refusal('manage', name)}, {refused: refusal('read', name)}];
      const {retention, evict, divert, local_retention: local} = settingsOf(stream);
      return [
        heading({
          title: name,
          parent: kAllStreams,
          badges: stream.topic && badge('topic'),
          actions: [
            action(
              'Delete',
              () =>
                askToDeleteStream(
                  stream,
                  `${atLeast}${plural(records, 'record')} (${bytes(size)})`,
                ),
              {kind: 'danger', ...manage},
            ),
            action('Search records', searchAddress({streams: name}), {kind: 'primary', ...read}),
          ],
        }),
        managedNotice(await managingSet('streams', name, request)),
        stream.pending && pendingCard(stream, refresh),
        missing && notice(`Shard ${missing.shard} is unavailable: ${missing.unavailable}`, 'bad'),
        tiles(
          [
            'Records',
            atLeast + formatCount(records),
            `${formatCount(total(shard => shard.start_offset))} expired or trimmed`,
          ],
          ['Size', atLeast + bytes(size), 'before segments are compressed'],
          ['Activity', [rateText(name) || '…', sparkline(name)], 'records appended'],
          [
            'Shards',
            shards.length,
            `in ${plural(new Set(shards.map(shard => shard.group)).size, 'Raft group')}`,
          ],
        ),
        tierTiles(shards, atLeast),
        card(
          'Settings',
          make(
            'div',
            {class: 'card-body'},
            facts(
              ['Keeps records for', retention],
              ['Keeps on the disks for', local],
              [
                'Size limit',
                stream.retention_bytes === undefined ? 'unlimited' : bytes(stream.retention_bytes),
              ],
              ['Eviction', local ? 'never (tiered)' : evict.replace(':', ' ')],
              ['If a shard loses its quorum', kDivertTexts[divert]],
              ['Created', fullTime(Date.parse(stream.created))],
              ...Object.entries(stream.config || {}),
            ),
          ),
          action('Edit', () => askToChangeStream(stream, refresh), manage),
        ),
        card(
          'Shards',
          [
            shardTable(stream, shards.slice(place.offset, place.offset + kPageRows)),
            pager(place, shards.length, refresh),
          ],
          action('Go to offset', () => askForOffset(stream), read),
        ),
        consumers && consumersCard(stream, consumers),
      ];
    },
    {ms: 3 * second, fallback: heading({title: name, parent: kAllStreams})},
  );
  // This asks every coordinator, so it must not hold up the rest of the view.
  poll(signal, 10 * second, async request => {
    const isFirst = !consumers;
    try {
      consumers = await getJson('v1/consumers', request);
    } catch (error) {
      if (request.aborted) return;
      consumers = {consumers: [], warnings: [errorMessageOf(error)]};
    }
    if (isFirst) refresh();
  });
}

export function mount(element, signal, {name}) {
  if (name) showStream(element, signal, name);
  else showStreamList(element, signal);
}
