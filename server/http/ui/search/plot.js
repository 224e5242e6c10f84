// The chart of a result.

import {kSeriesMax, makeLineChart} from '../lib/charts.js';
import {$, make, updateChildren} from '../lib/dom.js';
import {plural} from '../lib/format.js';
import {go} from '../model/actions.js';
import {increase} from '../model/counts.js';
import {additiveColumns, hasOr, splitQuery, stagesOf} from '../model/query.js';
import {labelOf, timeOf} from '../model/records.js';
import {shownTable} from '../model/results.js';
import {filterTerms, state, watch} from '../model/state.js';

// A table that is grouped by time is also plotted: one number column, with a series for each
// combination of the text columns. `series` is [{label, color, points}]; `points` maps times to
// values. The plot takes the place of the chart of records, so that there is one time axis.
export const plot = {measure: null, series: []};

function seriesOfTable({rows, columns}, measure) {
  const keys = columns.filter(({type}) => type === 'text');
  const all = new Map();
  for (const row of rows) {
    if (row[measure] === null) continue;
    const values = keys.map(({name}) => row[name]);
    const id = JSON.stringify(values);
    if (!all.has(id)) {
      all.set(id, {
        label: values.map(labelOf).join(', ') || measure,
        points: new Map(),
        labels: Object.fromEntries(keys.map(({name}) => [name, row[name]])),
      });
    }
    const {points} = all.get(id);
    const time = timeOf({event_time: row._time});
    // A later stage has removed a column that told these rows apart.
    if (points.has(time)) return [];
    points.set(time, row[measure]);
  }
  const peakOf = ({points}) => Math.max(...[...points.values()].map(Math.abs));
  return [...all.values()]
    .map(one => ({...one, peak: peakOf(one)}))
    .sort((a, b) => b.peak - a.peak);
}

const drawLines = makeLineChart($('plot'), (since, until) => go({since, until, at: null}));

// Adds up the series that do not get their own color.
function othersOf(series) {
  const points = new Map();
  for (const one of series) for (const [time, value] of one.points) increase(points, time, value);
  return {label: plural(series.length, 'other'), labels: {}, color: 'var(--bar-others)', points};
}

function drawPlot() {
  const table = shownTable();
  const isOverTime = table?.step && table.columns.some(({name}) => name === '_time');
  const measures = isOverTime
    ? table.columns.filter(({type}) => type === 'number').map(({name}) => name)
    : [];
  // With `math`, the earlier columns are usually just its operands.
  const preferred = measures.at(stagesOf(state.query).at(-1)?.name === 'math' ? -1 : 0);
  const measure = measures.includes(plot.measure) ? plot.measure : preferred;
  // Percentiles of one field have the same unit, so they share the chart.
  const isSpread =
    measures.length > 1 &&
    table.columns.length === measures.length + 1 &&
    new Set(measures.map(name => name.match(/^p[\d._]+_(.+)/)?.[1] ?? Symbol())).size === 1;
  const series = (isSpread ? measures : [measure]).flatMap(name =>
    name ? seriesOfTable(table, name) : [],
  );
  $('plot-box').hidden = !series.length && (measures.length < 2 || !table.rows.length);
  $('chart-box').hidden = !$('plot-box').hidden;
  if ($('plot-box').hidden) return;
  $('measures').hidden = isSpread || measures.length < 2;
  updateChildren(
    $('measures'),
    measures.map(name =>
      make(
        'button',
        {
          'aria-pressed': name === measure,
          'data-key': name,
          onclick: () => {
            plot.measure = name;
            drawPlot();
          },
        },
        name,
      ),
    ),
  );
  plot.series = series.slice(0, kSeriesMax);
  const {names, isComplete} = additiveColumns(state.query);
  const isStacked = names.includes(measure) && table.rows.every(row => row[measure] >= 0);
  if (isStacked && series.length > kSeriesMax) plot.series.push(othersOf(series.slice(kSeriesMax)));
  // A single series of a search for errors is one of errors.
  const level = splitQuery(filterTerms())
    .map(term => term.match(/^level[:=](?:>=)?(\w+)$/)?.[1])
    .find(Boolean);
  if (level && series.length === 1 && !hasOr(filterTerms())) series[0].labels.level ??= level;
  drawLines({
    ...table,
    series: plot.series,
    isStacked,
    isMissingZero: isStacked && isComplete && !table.warnings.length,
    omitted: isStacked ? 0 : series.length - plot.series.length,
    description: `${measure} over time; the table below has the values`,
  });
}

watch(['address', 'results'], drawPlot);
