// The state of the search, which the URL encodes.

import {$} from '../lib/dom.js';
import {minute, second} from '../lib/format.js';
import {isoTime, now} from '../lib/time.js';
import {canCountBy} from './fields.js';
import {splitPipeline, stagesOf} from './query.js';
import {showNewState} from './reading.js';

// Without `since`, `until` and `at` the page is live; `span` is then the chart's time range.
// `at` is STREAM/SHARD/OFFSET: a record that is shown with its context.
// `by` is the field that the chart is grouped by. `order` applies only between `since` and `until`.
// `tab` is 'records' or 'patterns', or empty for the default of the query.
export const state = {};
export const kSpan = 15 * minute;

export function readAddress() {
  const given = new URLSearchParams(location.hash.slice(1));
  state.streams = given.get('streams') || '*';
  state.query = given.get('q') || '';
  state.span = Number(given.get('span')) * second || kSpan;
  state.since = Date.parse(given.get('since')) || null;
  state.until = state.since && (Date.parse(given.get('until')) || now());
  state.at = given.get('at');
  state.tab = ['records', 'patterns'].find(tab => tab === given.get('tab')) || '';
  state.order = given.get('order') === 'event-time' ? 'event-time' : 'append-time';
  state.by = canCountBy(given.get('by') || '') ? given.get('by') : 'level';
}

export function addressOf({streams, query, span, since, until, at, by, order, tab}) {
  const parts = {q: query, at, tab};
  if (by !== 'level') parts.by = by;
  if (order === 'event-time') parts.order = order;
  // An empty address selects the streams of the last visit, if there are many.
  if (streams !== '*' || !query) parts.streams = streams;
  if (since) Object.assign(parts, {since: isoTime(since), until: isoTime(until)});
  else if (!at && span !== kSpan) parts.span = span / second;
  const readable = text =>
    encodeURIComponent(text)
      .replace(/%20/g, '+')
      .replace(/%2C/g, ',')
      .replace(/%2F/g, '/')
      .replace(/%3A/g, ':');
  return (
    '#' +
    Object.entries(parts)
      .filter(([, value]) => value)
      .map(([name, value]) => `${name}=${readable(value)}`)
      .join('&')
  );
}

export const isLive = () => !state.since && !state.at;
export const isByEventTime = () =>
  state.order === 'event-time' && Boolean(state.since) && !state.at;

export function go(change) {
  // The filter is applied when it loses the focus, which it also does if another view opens.
  if ($('search').hidden) return;
  const {rest} = splitPipeline(state.query);
  Object.assign(state, change);
  if (change.at || splitPipeline(state.query).rest !== rest) state.tab = '';
  history.pushState(null, '', addressOf(state));
  showNewState();
}

export function showAddress() {
  readAddress();
  showNewState();
}

export const live = {since: null, until: null, at: null};

export const recordQuery = () => splitPipeline(state.query).source;
export const filterTerms = () => splitPipeline(state.query).terms;
export const hasResult = () => splitPipeline(state.query).rest !== '';

// Returns the current query with other `terms`.
export function withTerms(terms) {
  const {rest, head, source} = splitPipeline(state.query);
  const needsWhere = terms && stagesOf(source).length > 0;
  return [head, needsWhere && '| where', terms, rest].filter(Boolean).join(' ');
}

export const activeTab = () => state.tab || (hasResult() ? 'result' : 'records');
