// The tabs Result and Patterns, which run the stages of a query (docs/pipelines.md).

import {errorMessageOf, get, HttpError, isZoneError, pathOf} from '../lib/api.js';
import {$, canHover, icon, iconButton, make, updateChildren} from '../lib/dom.js';
import {formatNumber, plural, second, stripAnsi} from '../lib/format.js';
import {clock, isoTime, now, zoneName} from '../lib/time.js';
import {chart} from './chart.js';
import {timeText} from './controls.js';
import {choose} from './detail.js';
import {canFilterBy} from './fields.js';
import {addTerm, removeTerm, showError} from './filter.js';
import {fieldsText, following, kCharactersMax, listedMessage} from './list.js';
import {drawPlot} from './plot.js';
import {recordRecentQuery} from './queries.js';
import {hasTerm, patternOf, splitPipeline, splitQuery, stagesOf, termsOf} from './query.js';
import {denied, source} from './reading.js';
import {gapText, groupOf, parse, partsOf, timeOf, valuesOf} from './records.js';
import {
  activeTab, addressOf, filterTerms, hasResult, isByEventTime, isLive, recordQuery, state,
} from './state.js';
import {chosenStreams, streams} from './streams.js';

const kResultRowsMax = 10000; // rows of a table; the user is told if there are more
const kResultRecordsMax = 1000; // the same for records and patterns
const kResultPage = 200; // rows rendered at first, and added by "Show more"
const kCellMax = 500; // characters shown of a cell

export function chooseTab(tab) {
  state.tab = tab === (hasResult() ? 'result' : 'records') ? '' : tab;
  history.pushState(null, '', addressOf(state));
  choose(null);
  showResult();
  refreshResult();
}
for (const tab of $('tabs').children) tab.onclick = () => chooseTab(tab.value);

// ---------------------------------------------------------------- running a pipeline
// For the tabs 'result' and 'patterns': {request, at, ms, table, error, shown}. A table is
// {rows, columns, warnings, hints, records, step, from, to}; without columns, its rows are records.
export const results = new Map();
export const shownTable = () => results.get(activeTab())?.table;

// Called before the view changes.
export function invalidateResults() {
  for (const {request} of results.values()) request?.abort();
  results.clear();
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

async function readTable(tab, signal) {
  const query = tab === 'patterns' ? `${recordQuery()} | patterns` : state.query;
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
  };
  const lines = await jsonLinesOf(await get(pathOf(state.streams, 'records', parameters), signal));
  const {columns, hints, records, step_ms: step} = lines.pop().summary;
  const table = {rows: [], warnings: [], columns, hints, records, step, from, to};
  // A cell is never an object.
  for (const line of lines) {
    if (line.warning?.message) table.warnings.push(line.warning.message);
    else if (line.gap?.stream) table.warnings.push(`incomplete: ${gapText(line.gap)}`);
    else table.rows.push(line);
  }
  if (table.rows.splice(rowsMax).length) {
    table.warnings.push(`truncated: only the first ${plural(rowsMax, 'row')} were loaded`);
  }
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
    if (error.status === 400) showError(error.message);
    outcome = {table: null, error: errorMessageOf(error)};
  }
  if (request.signal.aborted) return;
  Object.assign(result, outcome, {request: null, at, ms: now() - at});
  if (result.table) recordRecentQuery();
  showResult();
}

// Runs the pipeline of the active tab if it has no result yet. In live mode, it runs again after
// 15 s or 30 times the duration of the last run, whichever is longer.
export function refreshResult() {
  const tab = activeTab();
  if (tab === 'records' || !chart.hasRange || !$('filter-error').hidden || denied) return;
  const result = results.get(tab);
  const isInUse = (canHover.matches && $('result').matches(':hover')) || !$('detail').hidden;
  const isMoving = isLive() && following && source?.isOpen && !isInUse;
  const isDue = () => isMoving && now() - result.at > Math.max(15 * second, 30 * result.ms);
  if (!result || (!result.request && isDue())) readResult(tab);
}

const patternParts = pattern =>
  pattern
    .split(/(<\*>)/)
    .map((part, i) => (i % 2 ? make('span', {class: 'wildcard'}, part) : part));

// Lists the patterns that the filter shows or hides, with buttons that undo this.
function showPatternTerms() {
  const terms = filterTerms();
  const found = splitQuery(terms).filter(term => patternOf(term) !== null && hasTerm(terms, term));
  updateChildren(
    $('pattern-terms'),
    found.map(term =>
      make(
        'button',
        {
          class: 'framed',
          title: `Remove from the filter: ${patternOf(term)}`,
          'data-key': term,
          onclick: () => removeTerm(term),
        },
        make('b', {}, term.startsWith('-') ? 'Hidden' : 'Only'),
        make('code', {class: 'cut'}, patternOf(term)),
        icon('close'),
      ),
    ),
  );
}

function patternActions({query}) {
  const button = (text, title, onclick) =>
    make('button', {class: 'framed', 'data-action': text.toLowerCase(), title, onclick}, text);
  return make(
    'td',
    {class: 'actions'},
    button('Show', 'Show only the records of this pattern', () => {
      if (hasTerm(filterTerms(), query)) return chooseTab('records');
      state.tab = hasResult() ? 'records' : '';
      addTerm(query, '-' + query);
    }),
    button('Hide', 'Hide the records of this pattern', () => addTerm('-' + query, query)),
  );
}

function cellText({type}, value, {step}) {
  if (value === null) return type === 'text' ? 'none' : '–';
  if (type === 'number') return formatNumber(value);
  if (type === 'text')
    return stripAnsi(value.slice(0, kCellMax)) + (value.length > kCellMax ? '…' : '');
  return clock(timeOf({event_time: value}), {millis: !step || step % second > 0});
}

// Returns the table of a pipeline that has columns: {heads, rowOf}.
function tableLayout(table) {
  const names = stagesOf(splitPipeline(state.query).rest).map(({name}) => name);
  const has = name => table.columns.some(column => column.name === name);
  // After these stages, a cell is no longer a value that the filter sees.
  const isDerived = names.some(name => /^(extract|regexp|json|logfmt)$/.test(name));
  const isPatterns =
    activeTab() === 'patterns' ||
    (!isDerived &&
      names.filter(name => name === 'patterns').length === 1 &&
      has('pattern') &&
      has('query'));
  const columns = table.columns.filter(({name}) => !isPatterns || name !== 'query');
  const measure = columns.find(({type}) => type === 'number');
  const most = measure && Math.max(...table.rows.map(row => row[measure.name]));
  const cellFor = (column, value) => {
    const cell = make('td', {class: value === null ? `${column.type} soft` : column.type});
    const text = cellText(column, value, table);
    if (isPatterns && column.name === 'pattern') cell.append(...patternParts(text));
    else cell.append(text);
    if (column === measure && value > 0)
      cell.style.setProperty('--part', (100 * value) / most + '%');
    const isField =
      column.type === 'text' &&
      !isDerived &&
      !names.includes('patterns') &&
      !isPatterns &&
      (column.name === 'level' || (canFilterBy(column.name) && column.name !== '_stream'));
    const terms = isField && termsOf(column.name, value, {isStrict: true});
    if (!terms) return cell;
    cell.append(
      make(
        'span',
        {class: 'filters'},
        iconButton('only', `Filter for: ${terms.only}`, () => addTerm(terms.only, terms.not)),
        iconButton('not', `Filter out: ${terms.not}`, () => addTerm(terms.not, terms.only)),
      ),
    );
    return cell;
  };
  return {
    heads: [...(isPatterns ? [{name: '', type: 'actions'}] : []), ...columns],
    rowOf: row =>
      make(
        'tr',
        {},
        isPatterns ? patternActions(row) : '',
        ...columns.map(column => cellFor(column, row[column.name])),
      ),
  };
}

// The same for a pipeline that returns records. The fields that it sorts by get a column.
function recordsLayout({rows}) {
  const {rest} = splitPipeline(state.query);
  const keys = [...new Set(rest.match(/[\w@$][\w.@$/-]*/g))].filter(name =>
    rows.some(record => partsOf(record).fields.has(name)),
  );
  const cell = (kind, ...content) => make('td', {class: kind}, ...content);
  const rowOf = record => {
    const open = () => String(getSelection()) || choose({record});
    return make(
      'tr',
      {
        'data-group': groupOf(record.level),
        tabindex: 0,
        onclick: open,
        onkeydown: event => event.key === 'Enter' && open(),
      },
      cell('time', clock(timeOf(record), {millis: true})),
      cell('level', record.level || ''),
      cell('name', record.stream),
      ...keys.map(name => cell('name', stripAnsi(valuesOf(record, name).join(', ').slice(0, 40)))),
      cell(
        'text',
        listedMessage(record, kCellMax, {time: true, level: true}).split('\n')[0],
        ' ',
        make('span', {class: 'soft'}, fieldsText(record)),
      ),
    );
  };
  const heads = ['time', 'level', 'stream', ...keys].map(name => ({name, type: 'name'}));
  return {heads: [...heads, {name: 'message', type: 'text'}], rowOf};
}

function showTable({table, shown}) {
  const {heads, rowOf} = table.columns.length ? tableLayout(table) : recordsLayout(table);
  $('result-table').classList.toggle('patterns', heads[0].type === 'actions');
  $('result-table').replaceChildren(
    make(
      'thead',
      {},
      make('tr', {}, ...heads.map(({name, type}) => make('th', {class: type, scope: 'col'}, name))),
    ),
    make('tbody', {}, ...table.rows.slice(0, shown).map(rowOf)),
  );
}

function resultStatus({table, error}) {
  if (!$('filter-error').hidden) return '';
  if (denied || error) return denied || `No result: ${error}`;
  const isMissing = streams && !chosenStreams().length && !state.streams.startsWith('__');
  if (!table) return isMissing ? 'No stream matches' : 'Running …';
  const rows = plural(table.rows.length, activeTab() === 'patterns' ? 'pattern' : 'row');
  const asOf = isLive() ? `, as of ${clock(results.get(activeTab()).at)}` : '';
  return `${rows} from ${plural(table.records, 'record')} · ${timeText()}${asOf}`;
}

export function showResult() {
  const tab = activeTab();
  for (const button of $('tabs').children)
    button.setAttribute('aria-selected', button.value === tab);
  $('tab-result').hidden = !hasResult();
  showPatternTerms();
  $('list-box').classList.toggle('covered', tab !== 'records');
  $('result').hidden = tab === 'records';
  if (tab === 'records') return;
  const result = results.get(tab) || {};
  const {table} = result;
  $('result').setAttribute(
    'aria-busy',
    !table && !result.error && $('filter-error').hidden && !denied,
  );
  $('result-status').textContent = resultStatus(result);
  $('result-notes').replaceChildren(
    ...(table?.warnings || []).map(text => make('li', {class: 'warning'}, text)),
    ...(table?.hints || []).map(text => make('li', {}, `Hint: ${text}`)),
  );
  $('result-table').hidden = !table?.rows.length;
  $('result-more').hidden = !(table?.rows.length > result.shown);
  if (table) showTable(result);
  drawPlot();
}

$('result-more').onclick = () => {
  results.get(activeTab()).shown += kResultPage;
  showResult();
};
