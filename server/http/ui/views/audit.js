// The events of the audit log (docs/operating/audit.md), as a part of the users view.

import {get, pathOf} from '../lib/api.js';
import {make} from '../lib/dom.js';
import {day, minute, plural, second} from '../lib/format.js';
import {clock} from '../lib/time.js';
import {formValues} from './dialogs.js';
import {
  action, badge, card, code, emptyState, kPageRows, notice, searchAddress, soft, table, watch,
} from './parts.js';

export const kAuditStream = '__audit';
const kAuditSpans = {
  '1d': 'Last day',
  '7d': 'Last 7 days',
  '30d': 'Last 30 days',
  '365d': 'Last year',
};
const kAuditKinds = {
  'kind=change': 'Changes',
  'kind=login': 'Logins',
  'outcome=refused': 'Refusals',
  'kind=query': 'Searches',
  '': 'All events',
};

// Returns the newest events: {events, hasMore}.
async function readAuditEvents({query, since, limit}, signal) {
  try {
    const response = await get(
      pathOf(kAuditStream, 'records', {query, since, reverse: true, limit: limit + 1}),
      signal,
    );
    const lines = (await response.text())
      .split('\n')
      .filter(Boolean)
      .map(line => JSON.parse(line));
    return {events: lines.slice(0, limit), hasMore: lines.length > limit};
  } catch (error) {
    // The first event creates the stream.
    if (error.status === 404) return {events: [], hasMore: false};
    throw error;
  }
}

function auditTable(lines) {
  const tones = {done: 'good', started: '', failed: 'bad', refused: 'bad'};
  const events = lines.filter(line => line.fields).map(line => ({...line.fields, ...line}));
  return [
    events.length < lines.length &&
      notice('Some events cannot be read. Run logctl audit verify.', 'bad'),
    table(
      [
        [
          'Event',
          event => [
            event.action,
            ' ',
            event.name && code(event.name),
            event.count && soft(` ×${event.count}`),
          ],
        ],
        ['Time', event => clock(Date.parse(event.event_time), {date: true}), 'time'],
        ['User', event => event.user],
        ['Outcome', event => event.outcome && badge(event.outcome, tones[event.outcome])],
        [
          'From',
          event => event.from && [event.from.replace(/:\d+$/, ''), ' ', soft(event.protocol)],
          'time',
        ],
        [
          'Details',
          event =>
            event.detail && make('span', {class: 'soft clamp', title: event.detail}, event.detail),
          'wide',
        ],
      ],
      events,
      {keyOf: event => event.offset},
    ),
  ];
}

export function showAuditLog(element, signal, query) {
  const select = (name, label, options, value) =>
    make(
      'select',
      {name, 'aria-label': label},
      Object.entries(options).map(([key, text]) =>
        make('option', {value: key, selected: key === value ? '' : null}, text),
      ),
    );
  const form = make(
    'form',
    {class: 'toolbar'},
    make('input', {
      name: 'query',
      type: 'search',
      value: query,
      placeholder: 'Filter, such as user=ada',
      'aria-label': 'Filter',
      autocomplete: 'off',
      autocapitalize: 'off',
      spellcheck: 'false',
    }),
    select('kind', 'Kind of event', kAuditKinds, query ? '' : 'kind=change'),
    select('since', 'Time range', kAuditSpans, '7d'),
  );
  element.append(form);
  let chosen = formValues(form);
  const refresh = watch(
    element,
    signal,
    async request => {
      const filter =
        chosen.kind && chosen.query
          ? `${chosen.kind} AND (${chosen.query})`
          : chosen.kind || chosen.query;
      const {events, hasMore} = await readAuditEvents(
        {query: filter, since: chosen.since, limit: 2 * kPageRows},
        request,
      );
      if (!events.length)
        return card(
          null,
          emptyState('No events', 'The audit log has no matching events in this time range.'),
        );
      const all = searchAddress({
        streams: kAuditStream,
        q: filter,
        span: (parseInt(chosen.since) * day) / second,
      });
      return card(null, [
        auditTable(events),
        make(
          'div',
          {class: 'pager'},
          soft(`${hasMore ? 'The newest ' : ''}${plural(events.length, 'event')}`),
          action('Open in search', all),
        ),
      ]);
    },
    {ms: minute},
  ); // Each read is an event, too.
  for (const type of ['submit', 'change']) {
    form.addEventListener(type, event => {
      event.preventDefault();
      chosen = formValues(form);
      refresh();
    });
  }
}
