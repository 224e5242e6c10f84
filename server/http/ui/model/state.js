// The state of the search (docs/design/0044-console.md). This module has the part that the URL
// encodes, and tells the views about changes. The other modules here hold what is loaded for it.

import {day, exactDuration, hour, minute, second} from '../lib/format.js';
import {clock, dayOf, isoTime, now} from '../lib/time.js';
import {canCountBy, splitPipeline, stagesOf} from './query.js';

// Without `since`, `until` and `at` the page is live; `span` is then the chart's time range.
// `at` is STREAM/SHARD/OFFSET: a record that is shown with its context. Together with `since`, it
// is the place at which the list opens.
// `by` is the field that the chart is grouped by. `order` applies only between `since` and `until`.
// `tab` is 'records' or 'patterns', or empty for the default of the query.
// `columns` replaces the user's own columns, unless it is null. `alert` names the rule whose
// notification links to this search. `partial` lets it leave out unavailable shards.
// With `isLogql`, `query` is LogQL, which selects its own streams and has only the tab 'result'.
export const state = {};
export const kSpan = 15 * minute;

export function stateOfAddress(address) {
  const given = new URLSearchParams(address.slice(1));
  const parsed = {};
  parsed.streams = given.get('streams') || '*';
  parsed.isLogql = Boolean(given.get('logql'));
  parsed.query = given.get('logql') || given.get('q') || '';
  parsed.span = Number(given.get('span')) * second || kSpan;
  parsed.since = Date.parse(given.get('since')) || null;
  parsed.until = parsed.since && (Date.parse(given.get('until')) || now());
  parsed.columns = given.has('col') ? given.getAll('col').filter(Boolean) : null;
  parsed.alert = given.get('alert');
  parsed.at = given.get('at');
  parsed.tab = ['records', 'patterns'].find(tab => tab === given.get('tab')) || '';
  parsed.order = given.get('order') === 'event-time' ? 'event-time' : 'append-time';
  parsed.partial = given.get('partial') === 'true';
  parsed.by = canCountBy(given.get('by') || '') ? given.get('by') : 'level';
  return parsed;
}

export const readAddress = () => Object.assign(state, stateOfAddress(location.hash));

export function addressOf({
  streams,
  query,
  isLogql,
  span,
  since,
  until,
  at,
  by,
  order,
  tab,
  columns,
  alert,
  partial,
}) {
  const parts = {[isLogql ? 'logql' : 'q']: query, at, tab, alert, partial};
  if (by !== 'level') parts.by = by;
  if (order === 'event-time') parts.order = order;
  parts.streams = streams;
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
      .concat((columns?.length === 0 ? [''] : columns || []).map(name => ['col', name]))
      .map(([name, value]) => `${name}=${readable(value)}`)
      .join('&')
  );
}

export const hasSeveralStreams = () => /[,*?]/.test(state.streams);
// True if a request has failed only because there is no stream to search. A list of names fails
// with the same status if one of them is missing, although the others may have matching records.
export const isEmptySelection = ({status}) => status === 404 && !state.streams.includes(',');
export const isLive = () => !state.since && !state.at;
export const startsAtSince = () => Boolean(state.since) && !state.at;
export const isByEventTime = () => state.order === 'event-time' && startsAtSince();
// A partial read has no cursor. Only the pages in event-time order need none.
export const isPartial = () => state.partial && isByEventTime();

export const live = {since: null, until: null, at: null};

const nativeParts = () => splitPipeline(state.isLogql ? '' : state.query);
export const recordQuery = () => nativeParts().source;
export const filterTerms = () => nativeParts().terms;
export const hasResult = () => state.isLogql || nativeParts().rest !== '';

// Returns the current query with other `terms`.
export function withTerms(terms) {
  const {rest, head, source} = splitPipeline(state.query);
  const needsWhere = terms && stagesOf(source).length > 0;
  return [head, needsWhere && '| where', terms, rest].filter(Boolean).join(' ');
}

export const activeTab = () =>
  (!state.isLogql && state.tab) || (hasResult() ? 'result' : 'records');

export const spans = new Map([
  [5 * minute, '5 min'],
  [15 * minute, '15 min'],
  [hour, '1 hour'],
  [3 * hour, '3 hours'],
  [6 * hour, '6 hours'],
  [day, '1 day'],
  [2 * day, '2 days'],
  [7 * day, '7 days'],
  [30 * day, '30 days'],
]);

export function timeText() {
  if (state.at && !state.since) return 'Around a record';
  if (!state.since) return `Last ${spans.get(state.span) || exactDuration(state.span)}`;
  const isOneDay = dayOf(state.since) === dayOf(state.until);
  const seconds = Boolean(state.since % minute || state.until % minute);
  return `${clock(state.since, {seconds, ...(!isOneDay && {date: true})})} – ${clock(state.until, {
    seconds,
    date: !isOneDay,
  })}`;
}

export let queryError = ''; // why the server has rejected the query
export let denied = ''; // the permission error, if any
export let isSideShown = true;
export let isStopped = false; // the user has stopped the search, so nothing more is loaded
export const kStopped = 'the search was stopped';

export let outage = ''; // which shards the search lacks, or why it has failed for a lack of them
export function setOutage(text) {
  outage = text;
  changed('status');
}

export function setStopped(is) {
  isStopped = is;
  changed('status');
}

export function setQueryError(text) {
  queryError = text;
  changed('status');
}

export function setDenied(why) {
  if (denied !== why) changed('status');
  denied = why;
}

export function showSide(isShown) {
  isSideShown = isShown;
  changed('side');
}

// The parts of the state that a view can watch.
const kParts = [
  'address', // anything in `state`
  'search', // the records are loaded anew
  'status', // errors, the connection, and whether the list follows
  'rows',
  'selection',
  'context', // the records around `state.at` have arrived
  'counts',
  'fields',
  'columns',
  'results',
  'streams',
  'created', // the stream that the page waits for
  'rates',
  'searches', // the saved ones
  'side',
  'zone',
  'tick', // a second has passed
];
const watchers = [];
const pending = new Set();

// Calls `update` after any of `parts` has changed.
export function watch(parts, update) {
  if (!parts.every(part => kParts.includes(part))) throw new Error(`unknown part in ${parts}`);
  watchers.push({parts, update});
}

// The views are updated once the running code has finished, so none sees half of a change.
export function changed(...parts) {
  if (!pending.size) queueMicrotask(updateViews);
  for (const part of parts) pending.add(part);
}

function updateViews() {
  const due = watchers.filter(({parts}) => parts.some(part => pending.has(part)));
  pending.clear();
  for (const {update} of due) update();
}
