// Queries with stages (docs/pipelines.md), and the tabs Result and Patterns. Continues app.js.

// ---------------------------------------------------------------- limits
const kResultRowsMax = 10000;  // rows of a table; the user is told if there are more
const kResultRecordsMax = 1000;  // the same for records and patterns
const kResultPage = 200;       // rows rendered at first, and added by "Show more"
const kCellMax = 500;          // characters shown of a cell

// ---------------------------------------------------------------- stages of a query
const kStageExamples = {
  top: '10 host', stats: 'count(), p99(ms) by 5m, host', patterns: '', sort: '-duration_ms',
  limit: '20', extract: '"took <ms> ms"', regexp: '"took (?P<ms>\\d+)"', json: '', logfmt: '',
  where: 'ms>100', fields: '_time, host, msg', uniq: 'host',
};
const kStage = `(?:${Object.keys(kStageExamples).join('|')})`;
// The text after a '|' that ends a word. It corresponds to begins_stage() in storage/query/lexer.cc.
const kBeginsStage = new RegExp(
  String.raw`^(?:${kStage}\|)*(?:(?:\s+${kStage}|patterns)(?=[\s|]|$)|${kStage}\s+\S)`, 'i');

// Returns [{begin, name}], where `begin` is the position of the '|'.
function stagesOf(query) {
  const mask = masked(query);
  const stages = [];
  let depth = 0;
  for (const {index: begin, 0: sign} of mask.matchAll(/[()|]/g)) {
    if (sign !== '|') depth = Math.max(0, depth + (sign === '(' ? 1 : -1));
    if (sign !== '|' || depth) continue;
    const [before, after] = [query.slice(0, begin), query.slice(begin + 1)];
    const beginsTerm = /(^|[\s)"'`])$/.test(before) && !/[:=<>~]\s*$/.test(before) && after[0] !== '|';
    const isInFilter = !stages.length || stages.at(-1).name === 'where';
    if (isInFilter && (before.endsWith('|') || !beginsTerm && !kBeginsStage.test(after))) continue;
    stages.push({begin, name: after.match(/^\s*(\w*)/)[1].toLowerCase()});
  }
  return stages;
}

// Splits a query into {source, rest, head, terms}. `source` is the filter with the stages that
// change or drop single records; the list, the chart and the fields show its records. `rest` has
// the other stages, whose output is the result. `terms` is the last filter of `source`, which sees
// all extracted fields and is the one that clicks edit. `head` precedes it.
function splitPipeline(query) {
  const stages = stagesOf(query);
  const keepsRecords = ({begin}) =>
    /^\|\s*((extract|regexp|json|logfmt|where)\b|fields\s*-)/i.test(query.slice(begin));
  const first = stages.find(stage => !keepsRecords(stage));
  const last = stages.findLast(({begin}) => begin < (first?.begin ?? Infinity));
  const rest = first ? query.slice(first.begin) : '';
  let source = query.slice(0, first?.begin).trim();
  if (!last) return {source, rest, head: '', terms: source};
  const before = query.slice(0, last.begin);
  const stage = query.slice(last.begin + 1, first?.begin).trim();
  // Without a space, a final `|json` would be a part of a word.
  source = `${before}| ${stage}`.trim();
  const isWhere = last.name === 'where';
  return {source, rest, head: isWhere ? before.trim() : source,
          terms: isWhere ? stage.slice('where'.length).trim() : ''};
}

const recordQuery = () => splitPipeline(state.query).source;
const filterTerms = () => splitPipeline(state.query).terms;
const hasResult = () => splitPipeline(state.query).rest !== '';

// Returns the current query with other `terms`.
function withTerms(terms) {
  const {rest, head, source} = splitPipeline(state.query);
  const needsWhere = terms && stagesOf(source).length > 0;
  return [head, needsWhere && '| where', terms, rest].filter(Boolean).join(' ');
}

// Returns the suggestions at `caret`, or null if that is in a filter.
function stageSuggestions(query, caret) {
  const stage = stagesOf(query.slice(0, caret)).at(-1);
  if (!stage) return null;
  const written = masked(query).slice(stage.begin + 1, caret);
  const [typed] = written.match(/[\w.@$/]*$/);
  const place = {begin: caret - typed.length, end: caret + query.slice(caret).search(/[^\w.@$/]|$/),
                 isIncomplete: true};
  if (written.trimStart() === typed) {
    return matching(Object.keys(kStageExamples), typed).map(name =>
      ({...place, label: name, hint: kStageExamples[name], text: `${written === typed ? ' ' : ''}${name} `}));
  }
  if (stage.name === 'where') return null;
  if (!typed || /^\d/.test(typed)) return [];
  return matching(fieldNames(), typed).map(name =>
    ({...place, label: name, hint: 'field', text: quotedName(name)}));
}

// ---------------------------------------------------------------- tabs
const activeTab = () => state.tab || (hasResult() ? 'result' : 'records');

function chooseTab(tab) {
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
const results = new Map();
const shownTable = () => results.get(activeTab())?.table;

// Called before the view changes.
function invalidateResults() {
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
  return text.split('\n').filter(Boolean).map(line => JSON.parse(line));
}

async function readTable(tab, signal) {
  const query = tab === 'patterns' ? `${recordQuery()} | patterns` : state.query;
  const aggregates = stagesOf(query).some(({name}) => /^(stats|top|uniq)$/.test(name));
  const rowsMax = aggregates ? kResultRowsMax : kResultRecordsMax;
  const {from, to} = chart;
  const parameters = {query, since: isoTime(from), until: isoTime(to), tz: zoneName(),
                      order: isByEventTime() && state.order, limit: rowsMax + 1, summary: 'true'};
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
    if (error.message.startsWith('tz:')) return void results.delete(tab);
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
function refreshResult() {
  const tab = activeTab();
  if (tab === 'records' || !chart.hasRange || !$('filter-error').hidden || denied) return;
  const result = results.get(tab);
  const isInUse = canHover.matches && $('result').matches(':hover') || !$('detail').hidden;
  const isMoving = isLive() && following && source?.isOpen && !isInUse;
  const isDue = () => isMoving && now() - result.at > Math.max(15 * second, 30 * result.ms);
  if (!result || !result.request && isDue()) readResult(tab);
}

// ---------------------------------------------------------------- patterns
// Returns the pattern from which the server has made this term, or null for other terms.
function patternOf(term) {
  const [, regex, end] = term.match(/^-?(?:_line:)?~"\(\?-i\)\^\\s\*(.*?)(\\s\*\$)?"$/) || [];
  const decode = (all, hex, sign) => hex ? String.fromCharCode(parseInt(hex, 16)) :
      sign ?? (all === '\\s+' ? ' ' : '<*>');
  if (regex === undefined) return null;
  return regex.replace(/\\S\*(?:\\d\\S\*)?|\\s\+|\\x(\w\w)|\\(\W)/g, decode) + (end ? '' : ' ...');
}

const patternParts = pattern => pattern.split(/(<\*>)/).map((part, i) =>
  i % 2 ? make('span', {class: 'wildcard'}, part) : part);

// Lists the patterns that the filter shows or hides, with buttons that undo this.
function showPatternTerms() {
  const terms = filterTerms();
  const found = splitQuery(terms).filter(term => patternOf(term) !== null && hasTerm(terms, term));
  updateChildren($('pattern-terms'), found.map(term =>
    make('button', {class: 'framed', title: `Remove from the filter: ${patternOf(term)}`,
                    'data-key': term, onclick: () => removeTerm(term)},
      make('b', {}, term.startsWith('-') ? 'Hidden' : 'Only'),
      make('code', {class: 'cut'}, patternOf(term)), icon('close'))));
}

function patternActions({query}) {
  const button = (text, title, onclick) =>
    make('button', {class: 'framed', 'data-action': text.toLowerCase(), title, onclick}, text);
  return make('td', {class: 'actions'},
    button('Show', 'Show only the records of this pattern', () => {
      if (hasTerm(filterTerms(), query)) return chooseTab('records');
      state.tab = hasResult() ? 'records' : '';
      addTerm(query, '-' + query);
    }),
    button('Hide', 'Hide the records of this pattern', () => addTerm('-' + query, query)));
}

// ---------------------------------------------------------------- table
const formatNumber = n => n.toLocaleString('en',
  Math.abs(n) < 100 ? {maximumSignificantDigits: 4} : {maximumFractionDigits: 1});

function cellText({type}, value, {step}) {
  if (value === null) return type === 'text' ? 'none' : '–';
  if (type === 'number') return formatNumber(value);
  if (type === 'text') return stripAnsi(value.slice(0, kCellMax)) + (value.length > kCellMax ? '…' : '');
  return clock(timeOf({event_time: value}), {millis: !step || step % second > 0});
}

// Returns the table of a pipeline that has columns: {heads, rowOf}.
function tableLayout(table) {
  const names = stagesOf(splitPipeline(state.query).rest).map(({name}) => name);
  const has = name => table.columns.some(column => column.name === name);
  // After these stages, a cell is no longer a value that the filter sees.
  const isDerived = names.some(name => /^(extract|regexp|json|logfmt)$/.test(name));
  const isPatterns = activeTab() === 'patterns' ||
      !isDerived && names.filter(name => name === 'patterns').length === 1 && has('pattern') && has('query');
  const columns = table.columns.filter(({name}) => !isPatterns || name !== 'query');
  const measure = columns.find(({type}) => type === 'number');
  const most = measure && Math.max(...table.rows.map(row => row[measure.name]));
  const cellFor = (column, value) => {
    const cell = make('td', {class: value === null ? `${column.type} soft` : column.type});
    const text = cellText(column, value, table);
    if (isPatterns && column.name === 'pattern') cell.append(...patternParts(text));
    else cell.append(text);
    if (column === measure && value > 0) cell.style.setProperty('--part', 100 * value / most + '%');
    const isField = column.type === 'text' && !isDerived && !names.includes('patterns') && !isPatterns &&
        (column.name === 'level' || canFilterBy(column.name) && column.name !== '_stream');
    const terms = isField && termsOf(column.name, value, {isStrict: true});
    if (!terms) return cell;
    cell.append(make('span', {class: 'filters'},
      iconButton('only', `Filter for: ${terms.only}`, () => addTerm(terms.only, terms.not)),
      iconButton('not', `Filter out: ${terms.not}`, () => addTerm(terms.not, terms.only))));
    return cell;
  };
  return {
    heads: [...isPatterns ? [{name: '', type: 'actions'}] : [], ...columns],
    rowOf: row => make('tr', {}, isPatterns ? patternActions(row) : '',
                       ...columns.map(column => cellFor(column, row[column.name]))),
  };
}

// The same for a pipeline that returns records. The fields that it sorts by get a column.
function recordsLayout({rows}) {
  const {rest} = splitPipeline(state.query);
  const keys = [...new Set(rest.match(/[\w@$][\w.@$/-]*/g))]
    .filter(name => rows.some(record => partsOf(record).fields.has(name)));
  const cell = (kind, ...content) => make('td', {class: kind}, ...content);
  const rowOf = record => {
    const open = () => String(getSelection()) || choose({record});
    return make('tr', {'data-group': groupOf(record.level), tabindex: 0, onclick: open,
                       onkeydown: event => event.key === 'Enter' && open()},
      cell('time', clock(timeOf(record), {millis: true})), cell('level', record.level || ''),
      cell('name', record.stream),
      ...keys.map(name => cell('name', stripAnsi(valuesOf(record, name).join(', ').slice(0, 40)))),
      cell('text', messageOf(record, kCellMax).split('\n')[0], ' ',
           make('span', {class: 'soft'}, fieldsText(record))));
  };
  const heads = ['time', 'level', 'stream', ...keys].map(name => ({name, type: 'name'}));
  return {heads: [...heads, {name: 'message', type: 'text'}], rowOf};
}

function showTable({table, shown}) {
  const {heads, rowOf} = table.columns.length ? tableLayout(table) : recordsLayout(table);
  $('result-table').classList.toggle('patterns', heads[0].type === 'actions');
  $('result-table').replaceChildren(
    make('thead', {}, make('tr', {}, ...heads.map(({name, type}) =>
      make('th', {class: type, scope: 'col'}, name)))),
    make('tbody', {}, ...table.rows.slice(0, shown).map(rowOf)));
}

function resultStatus({table, error}) {
  if (!$('filter-error').hidden) return '';
  if (denied || error) return denied || `No result: ${error}`;
  if (!table) return streams && !chosenStreams().length ? 'No stream matches' : 'Running …';
  const rows = plural(table.rows.length, activeTab() === 'patterns' ? 'pattern' : 'row');
  const asOf = isLive() ? `, as of ${clock(results.get(activeTab()).at)}` : '';
  return `${rows} from ${plural(table.records, 'record')} · ${timeText()}${asOf}`;
}

function showResult() {
  const tab = activeTab();
  for (const button of $('tabs').children) button.setAttribute('aria-selected', button.value === tab);
  $('tab-result').hidden = !hasResult();
  showPatternTerms();
  $('list-box').classList.toggle('covered', tab !== 'records');
  $('result').hidden = tab === 'records';
  if (tab === 'records') return;
  const result = results.get(tab) || {};
  const {table} = result;
  $('result').setAttribute('aria-busy', !table && !result.error && $('filter-error').hidden && !denied);
  $('result-status').textContent = resultStatus(result);
  $('result-notes').replaceChildren(
    ...(table?.warnings || []).map(text => make('li', {class: 'warning'}, text)),
    ...(table?.hints || []).map(text => make('li', {}, `Hint: ${text}`)));
  $('result-table').hidden = !table?.rows.length;
  $('result-more').hidden = !(table?.rows.length > result.shown);
  if (table) showTable(result);
  drawPlot();
}

$('result-more').onclick = () => {
  results.get(activeTab()).shown += kResultPage;
  showResult();
};

// Returns the lines of a file with the table, in one of `formats`.
function tableLines(format, {columns, rows}) {
  if (format === 'ndjson') return rows.map(row => JSON.stringify(row) + '\n');
  const names = columns.map(({name}) => name);
  const lines = [names, ...rows.map(row => names.map(name => String(row[name] ?? '')))];
  if (format === 'csv') return ['\ufeff', ...lines.map(cells => cells.map(csvCell).join(',') + '\r\n')];
  const escaped = text => text.replace(/[\t\r\n]/g, c => JSON.stringify(c).slice(1, -1));
  return lines.map(cells => cells.map(escaped).join('\t') + '\n');
}

// ---------------------------------------------------------------- chart of a result
// A table that is grouped by time is also plotted: one number column, with a line for each
// combination of the text columns. `series` is [{label, color, points}]; `points` maps times to values.
const plot = {measure: null, series: []};

function seriesOfTable({rows, columns}, measure) {
  const keys = columns.filter(({type}) => type === 'text');
  const all = new Map();
  for (const row of rows) {
    if (row[measure] === null) continue;
    const values = keys.map(({name}) => row[name]);
    const id = JSON.stringify(values);
    if (!all.has(id)) all.set(id, {label: values.map(labelOf).join(', ') || measure, points: new Map()});
    const {points} = all.get(id);
    const time = timeOf({event_time: row._time});
    // A later stage has removed a column that told these rows apart.
    if (points.has(time)) return [];
    points.set(time, row[measure]);
  }
  const peakOf = ({points}) => Math.max(...[...points.values()].map(Math.abs));
  return [...all.values()].map(one => ({...one, peak: peakOf(one)})).sort((a, b) => b.peak - a.peak);
}

// Returns a round number that is at least `n`, or 0.
function roundedUp(n) {
  if (n <= 0) return 0;
  const unit = 10 ** Math.floor(Math.log10(n));
  return unit * ([1, 1.2, 1.6, 2, 3, 4, 5, 6, 8].find(factor => unit * factor >= n) ?? 10);
}

function drawPlot() {
  const table = shownTable();
  const isOverTime = table?.step && table.columns.some(({name}) => name === '_time');
  const measures = isOverTime ? table.columns.filter(({type}) => type === 'number').map(({name}) => name) : [];
  const measure = measures.includes(plot.measure) ? plot.measure : measures[0];
  const series = measure ? seriesOfTable(table, measure) : [];
  $('plot-box').hidden = !series.length && (measures.length < 2 || !table.rows.length);
  if ($('plot-box').hidden) return;
  plot.series = series.slice(0, kSeriesMax).map((one, i) => ({...one, color: `var(--series-${i})`}));
  updateChildren($('measures'), measures.map(name => make('button', {
    'aria-pressed': name === measure, 'data-key': name, onclick: () => {
      plot.measure = name;
      drawPlot();
    }}, name)));
  $('plot-legend').replaceChildren(...plot.series.map(one => make('span', {}, ...seriesLabel(one))),
    series.length > kSeriesMax ?
      make('span', {class: 'soft'}, `the highest ${kSeriesMax} of ${formatCount(series.length)} series`) : '');

  const {from, to, step} = table;
  const {clientWidth: width, clientHeight: height} = $('plot');
  const values = plot.series.flatMap(({points}) => [...points.values()]);
  const low = -roundedUp(-Math.min(0, ...values)) || 0;
  const high = roundedUp(Math.max(0, ...values)) || (low ? 0 : 1);
  const xOf = time => (Math.max(from, time) + Math.min(to, time + step) - 2 * from) / 2 / (to - from) * width;
  const yOf = value => (high - value) / (high - low) * height;
  const outlineOf = ({points}) => [...points].sort(([a], [b]) => a - b).map(([time, value], i, sorted) => {
    // An interval without a row interrupts the line.
    const continues = i && time - sorted[i - 1][0] < 1.5 * step;
    return `${continues ? 'L' : 'M'}${xOf(time).toFixed(1)} ${yOf(value).toFixed(1)}h0`;
  }).join('');
  $('lines').replaceChildren(...plot.series.flatMap(one => {
    const [d, style] = [outlineOf(one), `stroke: ${one.color}`];
    const dots = one.points.size * 8 > width ? d.match(/M[^ML]+(?=M|$)/g)?.join('') : d.replaceAll('L', 'M');
    return [makeSvg('path', {d, style}), makeSvg('path', {d: dots || '', style, class: 'dots'})];
  }));
  $('lines').setAttribute('aria-label', `${measure} over time; the table below has the values`);
  $('plot-scale').replaceChildren(...[high, (high + low) / 2, low].map(value =>
    make('span', {style: `top: ${yOf(value)}px`}, formatNumber(value))));
  $('plot-axis').replaceChildren(...axisLabels(from, to, width));
}

const seriesLabel = ({color, label}) =>
  [make('span', {class: 'swatch', style: `background: ${color}`}), make('span', {class: 'cut'}, label)];

$('plot').addEventListener('pointermove', event => {
  const table = shownTable();
  const area = $('plot').getBoundingClientRect();
  const x = event.clientX - area.left;
  const time = table.from + x / area.width * (table.to - table.from);
  const start = barStart(time, table.step);
  const found = plot.series.filter(({points}) => points.has(start));
  const tip = $('plot-tip');
  tip.hidden = !found.length;
  tip.replaceChildren(make('b', {}, `${clock(start)} – ${clock(barEnd(start, table.step))}`),
    ...found.map(one => make('div', {}, ...seriesLabel(one),
                             make('span', {class: 'count'}, formatNumber(one.points.get(start))))));
  tip.style.left = Math.max(0, x + 12 + tip.offsetWidth > area.width ? x - 12 - tip.offsetWidth : x + 12) + 'px';
});
$('plot').addEventListener('pointerleave', () => $('plot-tip').hidden = true);
new ResizeObserver(drawPlot).observe($('result'));
