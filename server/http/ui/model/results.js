// Runs the stages of a query (docs/pipelines.md).

import {errorMessageOf, HttpError, isZoneError} from '../lib/api.js';
import {exactDuration, plural, second} from '../lib/format.js';
import {isoTime, kSteps, now, zoneName} from '../lib/time.js';
import {chart} from './counts.js';
import {readLogql} from './logql.js';
import {stagesOf} from './query.js';
import {asRecord, gapText, getSearch, noteMissingShards, parse} from './records.js';
import {kCharactersMax, rejectQuery} from './rows.js';
import {recordRecentQuery} from './searches.js';
import {
  activeTab, changed, denied, isByEventTime, isStopped, queryError, recordQuery, state,
} from './state.js';
import {newProblemsFirst} from './trends.js';

const kResultRowsMax = 10000; // rows of a table; the user is told if there are more
const kResultRecordsMax = 1000; // the same for records and patterns
export const kResultPage = 200; // rows rendered at first, and added by "Show more"
// For the tabs 'result' and 'patterns': {request, at, ms, table, error, shown}. A table is
// {rows, columns, warnings, hints, records, step, from, to}; without columns, its rows are records.
// With `isTrailing`, the time of a row is the end of its interval, not the start.
export const results = new Map();
export const shownTable = () => results.get(activeTab())?.table;

// Called before the view changes.
export function invalidateResults() {
  for (const {request} of results.values()) request?.abort();
  results.clear();
  changed('results');
}

// Returns the lines of a reply. If it ends with an error, that is thrown.
async function jsonLinesOf(response) {
  let text = '';
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let part; !(part = await reader.read()).done;) {
      text += part.value;
      if (text.length <= kCharactersMax) continue;
      reader.cancel();
      throw new HttpError(413, "the result is too large; add '| limit' or '| fields'");
    }
  } catch (error) {
    const message = parse(text.trimEnd().split('\n').at(-1)).error;
    throw message && !error.status ? new HttpError(500, message) : error;
  }
  return text
    .split('\n')
    .filter(Boolean)
    .map(line => JSON.parse(line));
}

// The interval of the patterns' trends in a time range.
export const trendStep = ({from, to}) =>
  kSteps.find(step => (to - from) / step <= 30) || kSteps.at(-1);

async function readTable(tab, signal) {
  if (state.isLogql) return readLogql(state.query, chart, signal);
  const query =
    tab === 'patterns'
      ? `${recordQuery()} | patterns by ${exactDuration(trendStep(chart))}`
      : state.query;
  const aggregates = stagesOf(query).some(({name}) => /^(stats|top|uniq)$/.test(name));
  const rowsMax = aggregates ? kResultRowsMax : kResultRecordsMax;
  const {from, to} = chart;
  const parameters = {
    query,
    since: isoTime(from),
    until: isoTime(to),
    tz: zoneName(),
    order: isByEventTime() && state.order,
    limit: rowsMax + 1,
    summary: 'true',
    derived: true,
  };
  const lines = await jsonLinesOf(await getSearch(state.streams, 'records', parameters, signal));
  const {columns, hints, records, step_ms: step} = lines.pop().summary;
  const table = {rows: [], warnings: [], columns, hints, records, step, from, to};
  // A cell is never an object.
  for (const line of lines) {
    noteMissingShards(line);
    if (line.warning?.message) table.warnings.push(line.warning.message);
    else if (line.gap?.stream) table.warnings.push(`incomplete: ${gapText(line.gap)}`);
    else table.rows.push(columns.length ? line : asRecord(line));
  }
  if (table.rows.splice(rowsMax).length) {
    table.warnings.push(`truncated: only the first ${plural(rowsMax, 'row')} were loaded`);
  }
  if (tab === 'patterns') table.rows = newProblemsFirst(table.rows);
  return table;
}

async function readResult(tab) {
  if (!results.has(tab)) results.set(tab, {shown: kResultPage});
  const result = results.get(tab);
  const request = new AbortController();
  const at = now();
  result.request = request;
  let outcome;
  try {
    outcome = {table: await readTable(tab, request.signal), error: ''};
  } catch (error) {
    if (request.signal.aborted) return;
    // readCounts() falls back to an offset, and refreshResult() then tries again.
    if (isZoneError(error)) return void results.delete(tab);
    if (error.status === 400) rejectQuery(error.message);
    outcome = {table: null, error: errorMessageOf(error)};
  }
  if (request.signal.aborted) return;
  Object.assign(result, outcome, {request: null, at, ms: now() - at});
  if (result.table) recordRecentQuery();
  changed('results');
}

// Runs the pipeline of the active tab if it has no result yet. If `isMoving`, it runs again after
// 15 s or 30 times the duration of the last run, whichever is longer.
export function refreshResult(isMoving) {
  const tab = activeTab();
  if (tab === 'records' || !chart.hasRange || queryError || denied || isStopped) return;
  const result = results.get(tab);
  const isDue = () => isMoving && now() - result.at > Math.max(15 * second, 30 * result.ms);
  if (!result || (!result.request && isDue())) readResult(tab);
}
