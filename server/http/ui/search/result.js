// The tabs Result and Patterns.

import {$, canHover, icon, iconButton, make, makeSvg, updateChildren} from '../lib/dom.js';
import {exactDuration, formatNumber, plural, second, stripAnsi} from '../lib/format.js';
import {may} from '../lib/session.js';
import {clock} from '../lib/time.js';
import {addTerm, chooseTab, removeTerm} from '../model/actions.js';
import {fieldsText, listedMessage} from '../model/columns.js';
import {
  canFilterBy, hasTerm, kEditingStages, patternOf, splitPipeline, splitQuery, stagesOf, termsOf,
} from '../model/query.js';
import {isTailing} from '../model/reading.js';
import {groupOf, partsOf, timeOf, valuesOf} from '../model/records.js';
import {kResultPage, refreshResult, results, trendStep} from '../model/results.js';
import {choose, following, isDetailOpen} from '../model/rows.js';
import {
  activeTab, denied, filterTerms, hasResult, isLive, isStopped, kStopped, queryError, state,
  timeText, watch,
} from '../model/state.js';
import {chosenStreams, kOnlyReadable, selectionNote, streams} from '../model/streams.js';
import {newPatterns, trendOf} from '../model/trends.js';

const kCellMax = 500; // characters shown of a cell

for (const tab of $('tabs').children) tab.onclick = () => chooseTab(tab.value);

const patternParts = pattern =>
  pattern
    .split(/(<\*>)/)
    .map((part, i) => (i % 2 ? make('span', {class: 'wildcard'}, part) : part));

// Lists the patterns that the filter shows or hides, or the source of a record's context, with
// buttons that remove them.
function showPatternTerms() {
  const terms = filterTerms();
  const found = splitQuery(terms).filter(
    term => ((state.at && !state.since) || patternOf(term) !== null) && hasTerm(terms, term),
  );
  const label = term => patternOf(term) ?? term.replace(/^"([^"]*)"/, '$1');
  updateChildren(
    $('pattern-terms'),
    found.map(term =>
      make(
        'button',
        {
          class: 'framed',
          title: `Remove from the filter: ${label(term)}`,
          'data-key': term,
          onclick: () => removeTerm(term),
        },
        patternOf(term) !== null && make('b', {}, term.startsWith('-') ? 'Hidden ≈' : 'Only ≈'),
        make('code', {class: 'cut'}, label(term)),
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

function trendBars(row, table) {
  const [kWidth, kHeight] = [120, 18];
  const points = trendOf(row);
  const most = Math.max(...points.map(([, count]) => count));
  const xOf = time =>
    kWidth * Math.min(1, Math.max(0, (time - table.from) / (table.to - table.from)));
  const bars = points.map(([start, count]) => {
    const width = Math.max(1, xOf(start + trendStep(table)) - xOf(start) - 1);
    return `M${xOf(start)} ${kHeight}h${width}v-${Math.max(2, (kHeight * count) / most)}h-${width}z`;
  });
  const [first, last] = [row.first, row.last].map(time => clock(timeOf({event_time: time})));
  return makeSvg(
    'svg',
    {class: 'trend', role: 'img', width: kWidth, height: kHeight},
    makeSvg('title', {}, `First at ${first}, last at ${last}`),
    makeSvg('path', {
      d: bars.join(''),
      style: `fill: var(--bar-${row.level ? groupOf(row.level) : 'others'})`,
    }),
  );
}

// Returns the table of the tab Patterns: {heads, rowOf}.
function patternsLayout(table) {
  const types = {'': 'actions', count: 'number', level: 'name', trend: 'name', pattern: 'text'};
  const most = Math.max(...table.rows.map(row => row.count));
  const rowOf = row =>
    make(
      'tr',
      {'data-group': groupOf(row.level)},
      patternActions(row),
      make(
        'td',
        {class: 'number', style: `--part: ${(100 * row.count) / most}%`},
        formatNumber(row.count),
      ),
      make('td', {class: 'level'}, row.level),
      make(
        'td',
        {},
        trendBars(row, table),
        newPatterns.has(row) &&
          make('span', {class: 'tag', title: 'Not seen earlier in this time range'}, 'new'),
      ),
      make('td', {class: 'text'}, patternParts(cellText({type: 'text'}, row.pattern, table))),
    );
  return {heads: Object.entries(types).map(([name, type]) => ({name, type})), rowOf};
}

// Returns the table of a pipeline that has columns: {heads, rowOf}.
function tableLayout(table) {
  const {rest} = splitPipeline(state.query);
  const names = stagesOf(rest).map(({name}) => name);
  // The records have no fields with the names of computed columns, such as last_pod.
  const computed = [...rest.matchAll(/\bas\s+"?([^\s,|"]+)|\b(first|last)\("?([^")]+)/gi)].map(
    ([, alias, kind, field]) => alias ?? `${kind.toLowerCase()}_${field}`,
  );
  const has = name => table.columns.some(column => column.name === name);
  // After these stages, a cell is no longer a value that the filter sees.
  const isDerived = names.some(name => name !== 'math' && kEditingStages.includes(name));
  const isPatterns =
    !isDerived &&
    names.filter(name => name === 'patterns').length === 1 &&
    has('pattern') &&
    has('query');
  const columns = table.columns.filter(({name}) => !isPatterns || name !== 'query');
  const measure = columns.find(({type}) => type === 'number');
  const most = measure && table.rows.reduce((max, row) => Math.max(max, row[measure.name]), 0);
  const cellFor = (column, value) => {
    const cell = make('td', {class: value === null ? `${column.type} soft` : column.type});
    const text = cellText(column, value, table);
    if (isPatterns && column.name === 'pattern') cell.append(...patternParts(text));
    else cell.append(text);
    if (column === measure && value > 0)
      cell.style.setProperty('--part', (100 * value) / most + '%');
    const isField =
      column.type === 'text' &&
      !state.isLogql &&
      !isDerived &&
      !names.includes('patterns') &&
      !isPatterns &&
      !computed.includes(column.name) &&
      (column.name === 'level' || canFilterBy(column.name));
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
  const layout = table.columns.length ? tableLayout : recordsLayout;
  const {heads, rowOf} = (activeTab() === 'patterns' ? patternsLayout : layout)(table);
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
  if (queryError) return '';
  if (denied || error) return denied || `No result: ${error}`;
  if (!table && isStopped) return `No result: ${kStopped}`;
  const isMissing =
    !state.isLogql && streams && !chosenStreams().length && !state.streams.startsWith('__');
  if (!table) return isMissing ? 'No stream matches' : 'Running …';
  const rows = plural(table.rows.length, activeTab() === 'patterns' ? 'pattern' : 'row');
  const asOf = isLive() ? `, as of ${clock(results.get(activeTab()).at)}` : '';
  const source = state.isLogql ? '' : ` from ${plural(table.records, 'record')}`;
  const step = table.isTrailing ? ` · a point every ${exactDuration(table.step)}` : '';
  return `${rows}${source}${step} · ${timeText()}${asOf}`;
}

function showResult() {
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
  const hasEnded = table || result.error || queryError || denied || isStopped;
  $('result').setAttribute('aria-busy', !hasEnded);
  $('result-status').textContent = resultStatus(result);
  // The Loki API does not tell whether a selector would have matched other streams.
  const note = state.isLogql
    ? table && !may('read', '*') && kOnlyReadable
    : table?.records === 0 && selectionNote();
  $('result-notes').replaceChildren(
    note ? make('li', {}, note) : '',
    ...(table?.warnings || []).map(text => make('li', {class: 'warning'}, text)),
    ...(table?.hints || []).map(text => make('li', {}, `Hint: ${text}`)),
  );
  $('result-table').hidden = !table?.rows.length;
  $('result-more').hidden = !(table?.rows.length > result.shown);
  if (table) showTable(result);
}

$('result-more').onclick = () => {
  results.get(activeTab()).shown += kResultPage;
  showResult();
};

watch(['address', 'counts', 'tick'], () => {
  const isInUse = (canHover.matches && $('result').matches(':hover')) || isDetailOpen;
  refreshResult((state.isLogql ? isLive() && following : isTailing()) && !isInUse);
});
watch(['address', 'status', 'results'], showResult);
