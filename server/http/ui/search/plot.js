// The chart of a result.

import {kSeriesMax, makeLineChart} from '../lib/charts.js';
import {$, make, updateChildren} from '../lib/dom.js';
import {hasOr, splitQuery} from '../model/query.js';
import {labelOf, timeOf} from '../model/records.js';
import {shownTable} from '../model/results.js';
import {filterTerms, watch} from '../model/state.js';

// A table that is grouped by time is also plotted: one number column, with a line for each
// combination of the text columns. `series` is [{label, color, points}]; `points` maps times to
// values.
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

const drawLines = makeLineChart($('plot'));

function drawPlot() {
  const table = shownTable();
  const isOverTime = table?.step && table.columns.some(({name}) => name === '_time');
  const measures = isOverTime
    ? table.columns.filter(({type}) => type === 'number').map(({name}) => name)
    : [];
  const measure = measures.includes(plot.measure) ? plot.measure : measures[0];
  // Percentiles of one field have the same unit, so they share the chart.
  const isSpread =
    measures.length > 1 &&
    table.columns.length === measures.length + 1 &&
    new Set(measures.map(name => name.match(/^p[\d._]+_(.+)/)?.[1] ?? Symbol())).size === 1;
  const series = (isSpread ? measures : [measure]).flatMap(name =>
    name ? seriesOfTable(table, name) : [],
  );
  $('plot-box').hidden = !series.length && (measures.length < 2 || !table.rows.length);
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
  // A single line of a search for errors is one of errors.
  const level = splitQuery(filterTerms())
    .map(term => term.match(/^level[:=](?:>=)?(\w+)$/)?.[1])
    .find(Boolean);
  if (level && series.length === 1 && !hasOr(filterTerms())) series[0].labels.level ??= level;
  drawLines({
    ...table,
    series: plot.series,
    omitted: series.length - plot.series.length,
    description: `${measure} over time; the table below has the values`,
  });
}

watch(['address', 'results'], drawPlot);
