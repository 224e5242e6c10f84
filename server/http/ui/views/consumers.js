// The list of consumer groups, and the view of one.

import {call, errorMessageOf, getJson, isSafeSegment, pathTo, queryOf} from '../lib/api.js';
import {make, showToast, updateChildren} from '../lib/dom.js';
import {duration, formatCount, plural, second, sum} from '../lib/format.js';
import {may} from '../lib/session.js';
import {ask, askToDelete, fieldRow, formValues, selectField, textField} from './dialogs.js';
import {
  action, badge, card, chips, code, emptyState, firstOf, heading, kPageRows, meter, notice, pageOf,
  pager, searchAddress, sentence, soft, table, tiles, timeAgo, viewAddress, watch, watchList,
} from './parts.js';

const kAllConsumers = ['#/consumers', 'Consumer groups'];

// Kafka clients choose the names, which may contain anything.
const consumerPath = (name, ...rest) =>
  isSafeSegment(name)
    ? pathTo('consumers', name, ...rest)
    : pathTo('consumers', '-', ...rest) + queryOf({name});

const consumerBadge = ({state}) =>
  badge(
    {empty: 'no members', stable: 'stable'}[state] || 'rebalancing',
    {empty: '', stable: 'good'}[state] ?? 'warn',
  );

// These take a consumer group or one of its shards.
const lagText = ({lag_records: lag, lag_partial: isPartial}) =>
  lag === undefined ? soft('unknown') : (isPartial ? '≥ ' : '') + formatCount(lag);
const lagTimeText = ({lag_ms: ms}) =>
  ms === undefined ? soft('unknown') : ms ? duration(ms) : 'caught up';

function lagColumns(rows) {
  const most = Math.max(...rows.map(row => row.lag_records || 0));
  return [
    ['Lag', row => [lagText(row), meter(row.lag_records / most)], 'number metered'],
    ['Lag time', lagTimeText, 'number'],
  ];
}

function askToSeek(group, refresh) {
  const positions = {
    start: 'The oldest record',
    end: 'The end: skip all records',
    since: 'A time',
    last: 'The last records of each shard',
    offset: 'An offset of one shard',
  };
  const inputs = {
    since: textField('since', 'Appended since', {
      placeholder: '2h',
      hint: 'An age such as 2h, or a time such as 2026-12-01T10:00:00Z',
    }),
    last: textField('last', 'Records', {type: 'number', min: 0, value: 100}),
    offset: fieldRow(
      textField('shard', 'Shard', {type: 'number', min: 0, value: 0}),
      textField('offset', 'Offset', {type: 'number', min: 0}),
    ),
  };
  const preview = make('div', {class: 'preview', role: 'status'});
  const bodyOf = ({stream, to, since, last, shard, offset}) => ({
    stream,
    ...({since: {since}, last: {last}, offset: {shard, from: offset}}[to] || {from: to}),
  });
  const form = ask({
    title: `Reset the offsets of ${group.name}`,
    submit: 'Reset offsets',
    isDangerous: true,
    fields: [
      selectField('stream', 'Stream', Object.fromEntries(group.streams.map(name => [name, name]))),
      selectField('to', 'Continue at', positions),
      Object.values(inputs),
      preview,
    ],
    run: values => call('POST', consumerPath(group.name, 'seek'), bodyOf(values)).then(refresh),
  });

  let request;
  async function showPreview() {
    const values = formValues(form);
    for (const [name, input] of Object.entries(inputs)) input.hidden = name !== values.to;
    request?.abort();
    const {signal} = (request = new AbortController());
    if (values[values.to] === '') return updateChildren(preview, []);
    try {
      const {offsets} = await call(
        'POST',
        consumerPath(group.name, 'seek'),
        {...bodyOf(values), dry_run: true},
        signal,
      );
      const moves = offsets.map(({offset, previous_offset: old}) => offset - (old ?? offset));
      const [back, ahead] = [-1, 1].map(sign =>
        plural(sum(moves.map(move => Math.max(0, sign * move))), 'record'),
      );
      updateChildren(
        preview,
        notice(`The consumers will read ${back} again, and skip ${ahead}.`, ''),
      );
    } catch (error) {
      if (!signal.aborted) updateChildren(preview, notice(sentence(errorMessageOf(error))));
    }
  }
  form.addEventListener('input', showPreview);
  showPreview();
}

function askToDeleteConsumers({name}) {
  askToDelete({
    title: `Delete the consumer group ${name}`,
    name,
    text: 'This permanently deletes its committed offsets. The records are kept.',
    async run() {
      await call('DELETE', consumerPath(name));
      showToast(`The consumer group ${name} is deleted`);
      location.hash = kAllConsumers[0];
    },
  });
}

export const consumerTable = groups =>
  table(
    [
      ['Consumer group', group => group.name],
      ['State', consumerBadge],
      ['Members', group => group.member_count, 'number minor'],
      ...lagColumns(groups),
      ['Streams', group => chips(firstOf(group.streams.map(code), 3)), 'wide'],
    ],
    groups,
    {addressOf: ({name}) => viewAddress('consumers', name)},
  );

function showConsumerList(element, signal) {
  element.append(
    heading({
      title: 'Consumer groups',
      text: 'Kafka clients and other readers that commit offsets, and how far behind they are.',
    }),
  );
  watchList(element, signal, {
    noun: 'consumer group',
    ms: 5 * second,
    empty: emptyState(
      'No consumer groups',
      may('group')
        ? 'A Kafka client creates one when it reads with a group.id, and logctl with --group.'
        : 'You see only the consumer groups on which you have the permission “group”.',
    ),
    async load(request, place) {
      const {consumers, warnings} = await getJson('v1/consumers', request);
      return {
        ...pageOf(consumers, place, group => [group.name, ...group.streams].join(' ')),
        above: warnings.map(text => notice(sentence(text))),
      };
    },
    render: consumerTable,
  });
}

function offsetTable({members}, shards) {
  const committed = shard => {
    if (shard.committed_offset === undefined) return soft('none');
    const isWaiting =
      shard.committed_offset >= shard.start_offset &&
      shard.committed_offset < shard.end_offset &&
      may('read', shard.stream);
    const href = searchAddress({
      streams: shard.stream,
      at: `${shard.stream}/${shard.shard}/${shard.committed_offset}`,
    });
    return isWaiting
      ? make('a', {href, title: 'Show the next record'}, formatCount(shard.committed_offset))
      : formatCount(shard.committed_offset);
  };
  const keyOf = ({stream, shard}) => `${stream}/${shard}`;
  return table(
    [
      ['Shard', keyOf],
      ['Committed', committed, 'number'],
      [
        'End',
        shard => (shard.unavailable ? soft('unknown') : formatCount(shard.end_offset)),
        'number',
      ],
      ...lagColumns(shards),
      ['Member', shard => members.find(({id}) => id === shard.member)?.client ?? soft('–')],
    ],
    shards,
    {keyOf},
  );
}

function showConsumerGroup(element, signal, name) {
  const [place, memberPlace] = [{offset: 0}, {offset: 0}];
  const refresh = watch(
    element,
    signal,
    async request => {
      const group = await getJson(consumerPath(name), request);
      const {members, shards} = group;
      const refused = members.length > 0 && 'Stop the members of this consumer group first';
      const missing = shards.find(shard => shard.unavailable);
      const expired = sum(
        shards.map(shard => Math.max(0, shard.start_offset - shard.committed_offset) || 0),
      );
      const paged = (rows, {offset}) => rows.slice(offset, offset + kPageRows);
      return [
        heading({
          title: name,
          parent: kAllConsumers,
          badges: consumerBadge(group),
          actions: [
            action('Delete', () => askToDeleteConsumers(group), {kind: 'danger', refused}),
            shards.length > 0 &&
              action('Reset offsets', () => askToSeek(group, refresh), {refused}),
          ],
        }),
        missing &&
          notice(
            `The lag in ${missing.stream}/${missing.shard} is unknown: ${missing.unavailable}`,
          ),
        expired > 0 &&
          notice(`${plural(expired, 'record')} expired or got trimmed before being read.`, 'bad'),
        tiles(
          ['Lag', lagText(group), 'records not yet consumed'],
          ['Lag time', lagTimeText(group), 'age of the oldest of them'],
          [
            'Members',
            members.length,
            members.length > 0 && group.protocol && `assigned by ${group.protocol}`,
          ],
          [
            'Last active',
            group.last_active ? timeAgo(group.last_active) : 'never',
            'commit or rebalance',
          ],
        ),
        members.length > 0 &&
          card('Members', [
            table(
              [
                ['Client', member => member.client],
                ['Host', member => code(member.host)],
                ['Shards', ({id}) => shards.filter(shard => shard.member === id).length, 'number'],
                ['Member ID', member => code(member.instance || member.id), 'wide'],
              ],
              paged(members, memberPlace),
              {keyOf: ({id}) => id},
            ),
            pager(memberPlace, members.length, refresh),
          ]),
        card('Offsets', [
          offsetTable(group, paged(shards, place)),
          pager(place, shards.length, refresh),
        ]),
      ];
    },
    {fallback: heading({title: name, parent: kAllConsumers})},
  );
}

export function mount(element, signal, {name}) {
  if (name) showConsumerGroup(element, signal, name);
  else showConsumerList(element, signal);
}
