// The bar chart of the matching records.

import {colorsOf, scaleLines} from '../lib/charts.js';
import {$, make, makeSvg, updateChildren} from '../lib/dom.js';
import {duration, formatCount, plural, roundedUp, sum} from '../lib/format.js';
import {axisLabels, barEnd, barStart, clock} from '../lib/time.js';
import {addTerm, go, groupBy} from '../model/actions.js';
import {chart, kOthers, totalsOf} from '../model/counts.js';
import {canGroupBy, fields, resultFields, withStream} from '../model/fields.js';
import {termsOf} from '../model/query.js';
import {labelOf} from '../model/records.js';
import {isLive, state, watch} from '../model/state.js';

// The level groups in stacking order, bottom first: [legend label, query].
const kGroups = {
  error: ['errors', 'level:>=error'],
  warn: ['warnings', 'level:warn'],
  info: ['info', 'level:info..notice'],
  debug: ['debug', 'level:trace..debug'],
  none: ['no level', '-level:*'],
};

$('by').onchange = () => groupBy($('by').value);

function showGroupings() {
  const names = [
    ...new Set([
      ...withStream(resultFields()).filter(
        name => canGroupBy(name) && !fields.get(name)?.isMeasure,
      ),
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
    // The pale color of records without a level is hard to see by itself, as in a topic.
    color: `var(--bar-${key === 'none' && totals.size === 1 ? 'others' : key})`,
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

// The server's count and the live tail share no position. Records that are appended during the
// count, or whose time was then in the future, can therefore be missed or counted twice.
function precision() {
  if (!chart.isComplete) return {sign: '≥ ', words: 'at least '};
  if (chart.liveSince === Infinity) return {sign: '', words: ''};
  const title = 'Live counts are approximate. Select a fixed time range for exact ones.';
  return {sign: '≈ ', words: 'about ', tip: {title}};
}

const legendParts = ({color, label, count}) => [
  make('span', {class: 'swatch', style: `background: ${color}`}),
  make('span', {class: 'cut'}, label),
  make('span', {class: 'count', ...precision().tip}, precision().sign + formatCount(count)),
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

function drawChart() {
  $('chart-box').setAttribute('aria-busy', chart.isBusy);
  $('chart-note').textContent = chart.note;
  if (chart.isBusy || $('search').hidden) return;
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
  $('bars').setAttribute('aria-label', `Records over time: ${precision().words}${all}`);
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

watch(['counts'], drawChart);
watch(['tick'], () => isLive() && drawChart());
watch(['address', 'fields'], showGroupings);
