// The bar chart of the matching records.

import {errorMessageOf, get, isZoneError, pathOf} from '../lib/api.js';
import {colorsOf, kSeriesMax, scaleLines} from '../lib/charts.js';
import {$, make, makeSvg, updateChildren} from '../lib/dom.js';
import {duration, formatCount, minute, plural, roundedUp, second, sum} from '../lib/format.js';
import {
  axisLabels, barEnd, barStart, clock, isoTime, isZoneUnknown, kSteps, markZoneUnknown, now,
  zoneName,
} from '../lib/time.js';
import {canGroupBy, fieldNames, fields, labelOf, showFields} from './fields.js';
import {addTerm, showError} from './filter.js';
import {termsOf} from './query.js';
import {groupOf, timeOf, valuesOf} from './records.js';
import {refreshResult} from './result.js';
import {addressOf, go, isLive, recordQuery, state} from './state.js';

// The level groups in stacking order, bottom first: [legend label, query].
const kGroups = {
  error: ['errors', 'level:>=error'],
  warn: ['warnings', 'level:warn'],
  info: ['info', 'level:info..notice'],
  debug: ['debug', 'level:trace..debug'],
  none: ['no level', '-level:*'],
};
// A bar maps keys to counts. A key is a group of levels; or the value of a field, null for records
// without the field, or kOthers.
const kOthers = Symbol('others');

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
  center: null, // time of the record that `state.at` names
  isBusy: true, // the old bars are dimmed until the new counts arrive
  isComplete: true,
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

function totalsOf(bars) {
  const totals = new Map();
  for (const [, bar] of bars) for (const [key, count] of bar) increase(totals, key, count);
  return totals;
}

function setChartRange() {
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
  if (time >= chart.liveSince) chart.add(time, key, 1);
}

// Called before the view changes.
export function invalidateCounts() {
  chart.request?.abort();
  Object.assign(chart, {isBusy: true, hasRange: false, center: null});
  $('chart-note').textContent = '';
  drawChart();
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
    bars: new Map(),
    values: null,
    isBusy: true,
    hasRange: true,
  });
  setChartRange();
  drawChart();
  const parameters = {
    query: recordQuery(),
    step: chart.step / second + 's',
    tz: zoneName(),
    since: isoTime(chart.from),
    until: isoTime(Math.min(chart.to, liveSince)),
  };
  if (state.by !== 'level') Object.assign(parameters, {by: state.by, limit: kSeriesMax});
  const pendingResponse = get(pathOf(state.streams, 'counts', parameters), request.signal);
  refreshResult();
  showFields();
  const progressTimer = setTimeout(() => ($('chart-note').textContent = 'Counting …'), second);
  let counts = {rows: [], complete: false};
  let text = '';
  try {
    counts = await (await pendingResponse).json();
    if (!counts.complete) text = 'There are too many records to count them all';
    if (counts.error_max) text = approximationText(counts.error_max);
  } catch (error) {
    if (isZoneError(error) && !isZoneUnknown) {
      markZoneUnknown();
      if (!request.signal.aborted) readCounts();
    } else if (error.status === 400) showError(error.message);
    else if (![401, 403, 404].includes(error.status))
      text = `Not counted: ${errorMessageOf(error)}`;
  }
  clearTimeout(progressTimer);
  if (request.signal.aborted) return;
  mergeCounts(counts);
  $('chart-note').textContent = text;
  Object.assign(chart, {isBusy: false, isComplete: counts.complete});
  drawChart();
}

// Regroups the chart without reloading the list.
export function groupBy(name) {
  state.by = name;
  history.pushState(null, '', addressOf(state));
  if (chart.hasRange) readCounts();
  showGroupings();
}
$('by').onchange = () => groupBy($('by').value);

export function showGroupings() {
  const names = [
    ...new Set([
      ...fieldNames().filter(name => canGroupBy(name) && !fields.get(name)?.isMeasure),
      state.by,
    ]),
  ];
  updateChildren(
    $('by'),
    names.map(name => make('option', {value: name}, name)),
  );
  $('by').value = state.by;
}

// Returns the series in stacking order, bottom first: [{key, count, label, color, term}].
function seriesOf(totals) {
  let series = Object.entries(kGroups).map(([key, [label, term]]) => ({
    key,
    label,
    term,
    color: `var(--bar-${key})`,
  }));
  if (chart.values) {
    const isEverywhere = chart.isComplete && !totals.has(null);
    const colors = colorsOf(chart.values.map(value => ({[state.by]: value})));
    const one = (key, color) => ({
      key,
      color,
      label: labelOf(key),
      term: termsOf(state.by, key, {isStrict: !isEverywhere})?.only,
    });
    series = [
      ...chart.values.map((value, i) => one(value, colors[i])),
      {key: kOthers, label: 'others', color: 'var(--bar-others)'},
      {...one(null, 'var(--bar-none)'), label: `no ${state.by}`},
    ];
  }
  return series
    .filter(({key}) => totals.has(key))
    .map(one => ({...one, count: totals.get(one.key)}));
}

const legendParts = ({color, label, count}) => [
  make('span', {class: 'swatch', style: `background: ${color}`}),
  make('span', {class: 'cut'}, label),
  make('span', {class: 'count'}, (chart.isComplete ? '' : '≥ ') + formatCount(count)),
];

function showLegend(series) {
  updateChildren(
    $('legend'),
    series.map(one =>
      make(
        'button',
        one.term
          ? {
              title: `Filter for: ${one.term}`,
              'data-key': one.term,
              onclick: () => addTerm(one.term),
            }
          : {disabled: ''},
        legendParts(one),
      ),
    ),
  );
}

export function drawChart() {
  $('chart-box').setAttribute('aria-busy', chart.isBusy);
  if (chart.isBusy || $('search').hidden) return;
  if (isLive()) setChartRange();
  const {from, to, step, bars, center} = chart;
  const width = $('chart').clientWidth;
  const height = $('chart').clientHeight;
  const scale = width / (to - from);
  for (const start of bars.keys()) if (barEnd(start, step) <= from) bars.delete(start);

  const shown = [...bars].filter(([start]) => start < to);
  const most = roundedUp(Math.max(1, ...shown.map(([, bar]) => sum([...bar.values()]))));
  const series = seriesOf(totalsOf(shown));
  const outlines = series.map(() => '');
  for (const [start, bar] of shown) {
    const left = Math.max(0, (start - from) * scale);
    const right = Math.min(width, (barEnd(start, step) - from) * scale);
    const w = Math.max(1, right - left - (step * scale > 4 ? 1 : 0)).toFixed(1);
    let y = height;
    for (const [i, {key}] of series.entries()) {
      if (!bar.has(key)) continue;
      // A minimum height keeps rare errors visible.
      const h = Math.max(key === 'error' ? 2 : 1, (bar.get(key) / most) * height);
      outlines[i] += `M${left.toFixed(1)} ${y.toFixed(1)}h${w}v-${h.toFixed(1)}h-${w}z`;
      y -= h;
    }
  }
  updateChildren(
    $('bars'),
    series.map(({color}, i) => makeSvg('path', {d: outlines[i], style: `fill: ${color}`})),
  );
  const ticks = [most, most / 2, 0].filter(Number.isInteger);
  updateChildren(
    $('chart-scale'),
    scaleLines(ticks, count => height * (1 - count / most)),
  );
  $('chart-unit').textContent = `records per ${duration(step)}`;
  showLegend(series);
  const all = plural(sum(series.map(({count}) => count)), 'record');
  $('bars').setAttribute(
    'aria-label',
    `Records over time: ${chart.isComplete ? '' : 'at least '}${all}`,
  );
  $('chart-mark').hidden = !center;
  $('chart-mark').style.left = (center - from) * scale + 'px';
  updateChildren($('axis'), axisLabels(from, to, width));
}

// Dragging selects a time range. A click selects one bar.
const drag = {start: null};

function dragged(event) {
  const area = $('chart').getBoundingClientRect();
  const part = Math.min(1, Math.max(0, (event.clientX - area.left) / area.width));
  const time = chart.from + part * (chart.to - chart.from);
  const start = drag.start ?? time;
  const {step} = chart;
  return {
    time,
    since: barStart(Math.min(time, start), step),
    until: barEnd(barStart(Math.max(time, start), step), step),
  };
}

function showDragged(event) {
  const {since, until} = dragged(event);
  const width = $('chart').clientWidth;
  const scale = width / (chart.to - chart.from);
  const left = Math.max(0, (since - chart.from) * scale);
  const right = Math.min(width, (until - chart.from) * scale);
  $('chart-hover').hidden = $('chart-tip').hidden = false;
  $('chart-hover').style.left = left + 'px';
  $('chart-hover').style.width = right - left + 'px';
  const inside = [...chart.bars].filter(([start]) => start >= since && start < until);
  const series = chart.isBusy ? [] : seriesOf(totalsOf(inside));
  const tip = $('chart-tip');
  tip.replaceChildren(
    make('b', {}, `${clock(since)} – ${clock(until)}`),
    ...series.reverse().map(one => make('div', {}, ...legendParts(one))),
  );
  const middle = (left + right - tip.offsetWidth) / 2;
  tip.style.left = Math.max(0, Math.min(width - tip.offsetWidth, middle)) + 'px';
}

function endDrag() {
  drag.start = null;
  $('chart-hover').hidden = $('chart-tip').hidden = true;
}

$('chart').addEventListener('pointerdown', event => {
  if (event.button) return;
  $('chart').setPointerCapture(event.pointerId);
  drag.start = dragged(event).time;
  showDragged(event);
});
$('chart').addEventListener('pointermove', showDragged);
$('chart').addEventListener('pointerleave', () => drag.start === null && endDrag());
$('chart').addEventListener('pointercancel', endDrag);
$('chart').addEventListener('pointerup', event => {
  if (drag.start === null) return;
  const {since, until} = dragged(event);
  endDrag();
  go({since, until, at: null});
});
new ResizeObserver(drawChart).observe($('chart'));
