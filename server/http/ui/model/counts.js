// The numbers of matching records over time.

import {errorMessageOf, isZoneError} from '../lib/api.js';
import {kSeriesMax} from '../lib/charts.js';
import {minute, plural, second} from '../lib/format.js';
import {
  barEnd, barStart, isoTime, isZoneUnknown, kSteps, markZoneUnknown, now, zoneName,
} from '../lib/time.js';
import {getSearch, groupOf, noteMissingShards, timeOf, valuesOf} from './records.js';
import {rejectQuery} from './rows.js';
import {changed, isEmptySelection, isLive, kStopped, recordQuery, state} from './state.js';

// A bar maps keys to counts. A key is a group of levels; or the value of a field, null for records
// without the field, or kOthers.
export const kOthers = Symbol('others');

const kBarsMax = 120;

export const chart = {
  from: 0,
  to: 0,
  step: second,
  hasRange: false, // `from` and `to` match the current `state`
  bars: new Map(), // start -> bar
  values: null, // values with their own series; null until the server responds
  hasOthers: false,
  liveSince: Infinity, // later records are counted as they arrive, not by the server
  countedAt: Infinity, // when the server's counts arrived
  center: null, // time of the record that `state.at` names
  isBusy: true, // the old bars are dimmed until the new counts arrive
  isComplete: true,
  note: '',
  request: null,
  add(time, key, count) {
    if (this.values && typeof key === 'string' && !this.values.includes(key)) {
      // A new value may already be included in "others", so its own count would be too low.
      if (this.hasOthers || this.values.length >= kSeriesMax) key = kOthers;
      else this.values.push(key);
    }
    this.hasOthers ||= key === kOthers;
    const start = barStart(time, this.step);
    if (!this.bars.has(start)) this.bars.set(start, new Map());
    increase(this.bars.get(start), key, count);
  },
};

export const increase = (counts, key, count = 1) => counts.set(key, (counts.get(key) || 0) + count);
export const mostFrequentFirst = counts => [...counts].sort((a, b) => b[1] - a[1]);

export function totalsOf(bars) {
  const totals = new Map();
  for (const [, bar] of bars) for (const [key, count] of bar) increase(totals, key, count);
  return totals;
}

export function setChartRange() {
  let length = state.span;
  if (state.since) length = state.until - state.since;
  else if (state.at) length = 10 * minute;
  chart.step = kSteps.find(step => length / step <= kBarsMax) || kSteps.at(-1);
  if (state.since) chart.to = state.until;
  else if (state.at) chart.to = Math.min(now(), chart.center + length / 2);
  else chart.to = barEnd(barStart(now() - 1, chart.step), chart.step);
  chart.from = chart.to - length;
}

export function countLive(record) {
  const time = timeOf(record);
  const key =
    state.by === 'level' ? groupOf(record.level) : (valuesOf(record, state.by)[0] ?? null);
  // An agent that catches up sends records for bars that the server has already counted.
  const isLate = time >= chart.from && Date.parse(record.append_time) >= chart.countedAt;
  if (time >= chart.liveSince || isLate) chart.add(time, key, 1);
}

// Called before the view changes.
export function invalidateCounts() {
  chart.request?.abort();
  Object.assign(chart, {isBusy: true, hasRange: false, center: null});
  chart.note = '';
  changed('counts');
}

export function stopCounts() {
  if (!chart.isBusy) return;
  chart.request?.abort();
  Object.assign(chart, {bars: new Map(), isBusy: false, isComplete: false});
  chart.note = `Not counted: ${kStopped}`;
  changed('counts');
}

// Adds the server's counts to those of the records that have arrived meanwhile.
function mergeCounts({rows: counts}) {
  const entriesOf = ({levels, values, others, none}) =>
    levels
      ? Object.entries(levels).map(([level, count]) => [groupOf(level), count])
      : [...Object.entries(values), [kOthers, others], [null, none]].filter(([, count]) => count);
  const bars = counts.map(row => [Date.parse(row.time), entriesOf(row)]);
  const keys = mostFrequentFirst(totalsOf(bars)).map(([key]) => key);
  const arrivals = chart.bars;
  chart.bars = new Map();
  chart.hasOthers = keys.includes(kOthers);
  if (state.by !== 'level') chart.values = keys.filter(key => typeof key === 'string');
  for (const [start, bar] of [...bars, ...arrivals]) {
    for (const [key, count] of bar) chart.add(start, key, count);
  }
}

export const approximationText = most =>
  `Approximate: each value may have up to ${plural(most, 'more record')}`;

export async function readCounts() {
  chart.request?.abort();
  const request = new AbortController();
  const liveSince = isLive() ? now() : Infinity;
  Object.assign(chart, {
    request,
    liveSince,
    countedAt: Infinity,
    bars: new Map(),
    values: null,
    isBusy: true,
    hasRange: true,
  });
  setChartRange();
  changed('counts');
  // A LogQL query needs only the range and the step.
  if (state.isLogql) return void (chart.isBusy = false);
  const parameters = {
    query: recordQuery(),
    step: chart.step / second + 's',
    tz: zoneName(),
    since: isoTime(chart.from),
    until: isoTime(Math.min(chart.to, liveSince)),
  };
  if (state.by !== 'level') Object.assign(parameters, {by: state.by, limit: kSeriesMax});
  const pendingResponse = getSearch(state.streams, 'counts', parameters, request.signal);
  const progressTimer = setTimeout(() => {
    chart.note = 'Counting …';
    changed('counts');
  }, second);
  let counts = {rows: [], complete: false};
  let text = '';
  try {
    counts = await (await pendingResponse).json();
    noteMissingShards(counts);
    if (!counts.complete) text = 'Not all records could be counted';
    if (counts.error_max) text = approximationText(counts.error_max);
  } catch (error) {
    if (isZoneError(error) && !isZoneUnknown) {
      markZoneUnknown();
      if (!request.signal.aborted) readCounts();
    } else if (error.status === 400) rejectQuery(error.message);
    else if (![401, 403].includes(error.status) && !isEmptySelection(error))
      text = `Not counted: ${errorMessageOf(error)}`;
  }
  clearTimeout(progressTimer);
  if (request.signal.aborted) return;
  mergeCounts(counts);
  chart.note = text;
  Object.assign(chart, {isBusy: false, isComplete: counts.complete, countedAt: now()});
  changed('counts');
}
