// What the user can do to the search. Each action changes the state and the URL, and loads what
// the new state needs.

import {useUtc} from '../lib/time.js';
import {chart, readCounts} from './counts.js';
import {hasOr, hasTerm, masked, splitPipeline, withoutTerm} from './query.js';
import {show} from './reading.js';
import {invalidateResults} from './results.js';
import {choose, following, pause, resume} from './rows.js';
import {
  addressOf, changed, filterTerms, hasResult, isLive, live, readAddress, setDenied, state,
  withTerms,
} from './state.js';
import {rememberStreams} from './streams.js';

// Unlike a retry, a new state forgets that the last one was denied.
function showNewState() {
  setDenied('');
  rememberStreams();
  show();
}

export function go(change) {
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

export const removeTerm = term =>
  go({query: withTerms(withoutTerm(filterTerms(), term)), at: null});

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

export function toggleLive() {
  if (!isLive()) go(live);
  else if (following) pause();
  else resume();
}
