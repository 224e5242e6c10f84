// Recognizes LogQL (docs/logql.md), and runs it through the node's Loki API.

import {get, queryOf} from '../lib/api.js';
import {exactDuration, millisecondsOf, plural, second} from '../lib/format.js';
import {isoTime, now} from '../lib/time.js';
import {masked} from './query.js';
import {noteOutage} from './records.js';
import {isPartial} from './state.js';

const kLinesMax = 1000; // the user is told if there are more
const kPointsMax = 11000; // of a series; the nodes reject more

// These match masked text, in which a quoted string consists of '_'.
const kSelector = /^[\s(]*\{\s*(?:[\w.-]+\s*(?:=~?|![=~])\s*_[^{}]*)?\}\s*/;
const kRangeFunction = /\b(?:\w+_over_time|(?:bytes_)?rate|rate_counter)\s*\([^{]*\{/;

export const mayBeLogql = text => [kSelector, kRangeFunction].some(re => re.test(masked(text)));

// Returns the selector with which a text begins, or an empty string.
export const selectorOf = text =>
  text.slice(0, masked(text).match(kSelector)?.[0].length ?? 0).trim();

const textColumns = names => names.map(name => ({name, type: 'text'}));

function tableOfLines(streams) {
  const lines = streams.flatMap(({stream: all, values}) => {
    const {stream = '', detected_level: guess = '', level, ...rest} = all;
    const labels = Object.entries(rest).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
    const cells = {level: level ?? (guess === 'unknown' ? '' : guess), stream};
    return values.map(([ns, line]) => [BigInt(ns), {...cells, line, labels: labels.join(' ')}]);
  });
  lines.sort(([a], [b]) => Number(b - a));
  const rows = lines.map(([ns, cells]) => ({_time: isoTime(Number(ns / 1000000n)), ...cells}));
  const warning = `truncated: only the newest ${plural(kLinesMax, 'line')} were loaded`;
  return {
    rows,
    columns: [{name: '_time', type: 'time'}, ...textColumns(['level', 'stream', 'line', 'labels'])],
    warnings: rows.splice(kLinesMax).length ? [warning] : [],
  };
}

// A parser can find labels with the names of the two columns that are not labels.
const columnOf = label => (/^_(time|value)$/.test(label) ? `${label}_extracted` : label);

function tableOfSeries(series, step) {
  const names = [...new Set(series.flatMap(({metric}) => Object.keys(metric)))].sort();
  const rows = series.flatMap(({metric, values}) =>
    values.map(([seconds, value]) => ({
      _time: isoTime(Math.round(seconds * second)),
      ...Object.fromEntries(names.map(name => [columnOf(name), metric[name] ?? null])),
      _value: Number.isFinite(Number(value)) ? Number(value) : null,
    })),
  );
  const labels = textColumns(names.map(columnOf));
  const columns = [{name: '_time', type: 'time'}, ...labels, {name: '_value', type: 'number'}];
  return {rows, columns, warnings: [], step, isTrailing: true};
}

// Returns the times at which a metric query is evaluated: from `start` to `to`, every `step`.
// A point sees only the range before it, such as [5m], so a longer step would skip records, and a
// point in the future would make a lasting problem appear to have ended.
function gridOf(query, {from, to, step: barWidth}) {
  const ranges = [...masked(query).matchAll(/\[\s*(\d[\w.]*)\s*\]/g)];
  if (!ranges.length) return {start: from, to, step: barWidth, warnings: []};
  const shortest = Math.min(...ranges.map(([, text]) => millisecondsOf(text)));
  const present = Math.floor(now() / second) * second;
  if (from < present) to = Math.min(to, present);
  const finest = Math.ceil((to - from) / kPointsMax / second) * second;
  const step = Math.max(finest, Math.min(barWidth, shortest));
  const warning =
    `incomplete: the points are ${exactDuration(step)} apart, so [${exactDuration(shortest)}] ` +
    'skips records; use a longer range in the query, or a shorter time range';
  const start = to - (Math.ceil((to - from) / step) - 1) * step;
  return {start, to, step, warnings: step > shortest ? [warning] : []};
}

// Returns a table as in results.js: the newest lines of the range, or a row for each point.
export async function readLogql(query, chart, signal) {
  const {from} = chart;
  const {start, to, step, warnings: gaps} = gridOf(query, chart);
  const range = {start: isoTime(start), end: isoTime(to), step: step / second};
  const path = `loki/api/v1/query_range${queryOf({query, ...range, limit: kLinesMax + 1})}`;
  const headers = {'X-Lignum-Partial': isPartial(), 'X-Lignum-Require-Streams': true};
  const response = await get(path, signal, headers).catch(error => {
    throw noteOutage(error);
  });
  const {data, warnings = []} = await response.json();
  const table =
    data.resultType === 'streams' ? tableOfLines(data.result) : tableOfSeries(data.result, step);
  table.warnings.push(...gaps, ...warnings);
  return {...table, from, to};
}
