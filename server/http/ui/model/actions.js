// What the user can do to the search. Each action changes the state and the URL, and loads what
// the new state needs.

import {now, useUtc} from '../lib/time.js';
import {loadColumns} from './columns.js';
import {chart, readCounts} from './counts.js';
import {hasOr, hasTerm, masked, splitPipeline, splitQuery, termsOf, withoutTerm} from './query.js';
import {kSpanMax} from './ranges.js';
import {show} from './reading.js';
import {derivedPairs, positionOf} from './records.js';
import {invalidateResults} from './results.js';
import {choose, following, pause, resume} from './rows.js';
import {
  addressOf, changed, filterTerms, hasResult, isLive, isPartial, isStopped, live, readAddress,
  setDenied, setOutage, state, withTerms,
} from './state.js';
import {rememberStreams} from './streams.js';

// Unlike a retry, a new state forgets that the last one was denied.
function showNewState() {
  setDenied('');
  setOutage('');
  rememberStreams();
  loadColumns();
  show();
}

export function go(change) {
  const {rest} = splitPipeline(state.query);
  if (change.streams) state.alert = null;
  if ('query' in change) state.isLogql = false;
  Object.assign(state, change);
  if (change.at || splitPipeline(state.query).rest !== rest) state.tab = '';
  state.partial = isPartial();
  history.pushState(null, '', addressOf(state));
  showNewState();
}

export function showAddress() {
  readAddress();
  showNewState();
}

// Adds a term to the filter and removes its negation.
export function addTerm(term, opposite) {
  if (hasTerm(filterTerms(), term)) return;
  let query = withoutTerm(filterTerms(), opposite);
  if (hasOr(query)) query = `(${query})`;
  // Without AND, two values of one field would mean either, and "error:" would take the term as
  // value.
  const name = term.slice(0, masked(term).search(/(?<!!)=(?!~)|$/)).replace(/^"|"$/g, '');
  const needsAnd = query.includes(name) || /[:=~<>]$/.test(query);
  go({query: withTerms([query, term].filter(Boolean).join(needsAnd ? ' AND ' : ' ')), at: null});
}

// Removing terms widens a record's context. Any other change could exclude that record.
export function useQuery(query) {
  const isWider = splitQuery(query).every(term => hasTerm(state.query, term));
  go({query, at: isWider ? state.at : null});
}

export const removeTerm = term => useQuery(withTerms(withoutTerm(filterTerms(), term)));

// Returns the state that shows a record among those of the same host, pod or file.
export function contextOf(record) {
  const terms = derivedPairs(record, 'source').map(
    ([name, value]) => termsOf(name, value, {isStrict: true})?.only,
  );
  return {
    ...live,
    streams: record.stream,
    query: terms.filter(Boolean).join(' '),
    at: positionOf(record),
  };
}

// Changes the state without reloading the records.
function adjust(change) {
  Object.assign(state, change);
  history.pushState(null, '', addressOf(state));
  changed('address');
}

export function groupBy(by) {
  adjust({by});
  if (chart.hasRange) readCounts();
}

export function chooseTab(tab) {
  adjust({tab: tab === (hasResult() ? 'result' : 'records') ? '' : tab});
  choose(null);
}

export function chooseZone(zone) {
  useUtc(zone === 'utc');
  invalidateResults();
  if (chart.hasRange) readCounts();
  changed('zone');
}

// A live tail cannot be ordered by event time, so selecting that order freezes the time range.
export function useOrder(order) {
  const fixes = order === 'event-time' && (isLive() || state.at);
  go(fixes ? {order, since: chart.from, until: chart.to, at: null} : {order});
}

export function togglePartial() {
  if (isPartial()) return go({partial: false});
  const until = state.until || (state.at && chart.hasRange ? chart.to : now());
  const since = state.since || until - state.span;
  go({partial: true, order: 'event-time', since, until, at: null});
}

export function toggleLive() {
  if (!isLive()) go(live);
  else if (isStopped) show();
  else if (following) pause();
  else resume();
}

// Moves the time range by its length: back for -1, and forward for 1.
export function stepRange(direction) {
  const length = chart.to - chart.from;
  const until = Math.min(chart.to + direction * length, Math.max(chart.to, now()));
  go({since: until - length, until, at: null});
}

// Doubles the time range around its middle, but does not extend it into the future.
export function zoomOut() {
  if (isLive()) return go({span: Math.min(2 * state.span, kSpanMax)});
  const length = Math.min(chart.to - chart.from, kSpanMax / 2);
  const until = Math.min(chart.to + Math.ceil(length / 2), Math.max(chart.to, now()));
  go({since: until - 2 * length, until, at: null});
}
