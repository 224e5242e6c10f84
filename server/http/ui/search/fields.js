// The fields in the sidebar, and their values.

import {errorMessageOf, get, pathOf} from '../lib/api.js';
import {$, canHover, icon, iconButton, make, narrow, updateChildren} from '../lib/dom.js';
import {formatCount, plural, second, stripAnsi, sum} from '../lib/format.js';
import {loadList, localSetting} from '../lib/storage.js';
import {clock, isoTime, now} from '../lib/time.js';
import {
  approximationText, chart, groupBy, increase, mostFrequentFirst, showGroupings,
} from './chart.js';
import {columns, showColumns, toggleColumn} from './columns.js';
import {addTerm, removeTerm, suggestedValues} from './filter.js';
import {following, isStale, loadedRecords, rows} from './list.js';
import {measureKind, percentileLines, percentilesIn, plotPercentiles} from './percentiles.js';
import {hasTerm, termsOf} from './query.js';
import {denied, kPage, reach, source} from './reading.js';
import {kBinary, kPathFields, kPosition, partsOf, valuesOf} from './records.js';
import {isSideShown, showSide} from './sidebar.js';
import {filterTerms, isLive, recordQuery, state} from './state.js';

export const kFieldsMax = 300; // field names listed
const kSampleMax = 1000; // loaded records sampled for fields
export const kValuesMax = 50; // values per field in the panel
const kCountingMax = 2; // concurrent count requests; the rest are queued

// The fields seen in the loaded records of the selected streams. Names persist across filter
// changes. Maps name -> {counts, width, isConstant, isUnique, isConfirmedUnique, isUngroupable,
// isMeasure, hasUnits}.
export const fields = new Map();
export const fieldSample = {streams: null, size: 0, records: 0, newest: null, suggested: null};
// Value counts from the server: name -> {query, request, result, error, isOld, at, ms}.
const facets = new Map();
const opened = new Set(loadList('opened'));
const closed = new Set(loadList('closed'));
const expanded = new Set(); // fields that show more than the first values
const forceCounted = new Set(); // fields that look unique, but that the user chose to count

// These names are reserved in queries.
export const canFilterBy = name =>
  !/^(|level|_time|_exists_|msg|message)$|[\0-\x1f\ufffd]/.test(name);
// The parameter `by` is a list, and may have a duration.
export const canCountBy = name =>
  name === 'level' || (canFilterBy(name) && !/,|^ | $|^([\d.]+([nuµm]?s|[mhdwy]))+$/.test(name));
export const canGroupBy = name => canCountBy(name) && !fields.get(name)?.isUngroupable;
export const fieldNames = () => [
  'level',
  ...[...fields.keys()].filter(name => name !== 'level').sort(),
];
export const isOpen = name =>
  opened.has(name) || (!closed.has(name) && !!fieldSample.suggested?.includes(name));
export function isCountedOnServer(name) {
  const {isMeasure, hasUnits, isUnique} = fields.get(name) || {};
  return canGroupBy(name) && (isMeasure ? !hasUnits : !isUnique || forceCounted.has(name));
}
export const labelOf = value =>
  value === null ? 'none' : stripAnsi(value.slice(0, 300)).trim() || 'empty';

// Returns true if the values, in record order, look like IDs, which the server can count only with
// a full scan. An ID field keeps producing new values, even if each occurs in several records.
function looksUnique(values, isAll) {
  const mostly = (some, test) => some.filter(test).length > some.length / 2;
  if (mostly(values, value => /^[\da-f-]{16,}$/i.test(value))) return true;
  const older = new Set(values.slice(0, values.length >> 1));
  return !isAll && mostly(values.slice(values.length >> 1), value => !older.has(value));
}

// Collects field statistics from a sample of the loaded records.
export function sampleFields() {
  if (isStale) return;
  const loaded = loadedRecords();
  const records = loaded.slice(-kSampleMax);
  Object.assign(fieldSample, {size: rows.length, newest: rows.at(-1), records: records.length});
  const isAll = loaded.length < kPage && (reach.top === 'end' || reach.bottom === 'end');
  const found = new Map([['level', records.map(record => valuesOf(record, 'level'))]]);
  for (const record of records) {
    for (const [name, values] of partsOf(record).fields) {
      if (name === kPosition || !canFilterBy(name)) continue;
      found.get(name)?.push(values) || found.set(name, [values]);
    }
  }
  for (const field of fields.values()) field.counts = new Map();
  for (const [name, lists] of found) {
    if (!records.length || (!fields.has(name) && fields.size >= kFieldsMax)) continue;
    const field = fields.get(name) || {counts: new Map(), width: 0};
    const values = lists.flatMap(list => [...new Set(list)]);
    for (const value of values) {
      increase(field.counts, value);
      field.width = Math.max(field.width, value.length);
    }
    const without = records.length - lists.filter(list => list.length).length;
    if (without) field.counts.set(null, without);
    field.isConstant = records.length > 1 && field.counts.size === 1;
    // The server counts only the first value of a list, and formats binary values differently.
    field.isUngroupable ||= lists.some(list => list.length > 1 || list[0]?.startsWith(kBinary));
    field.isUnique = field.isConfirmedUnique || (name !== 'level' && looksUnique(values, isAll));
    field.isConfirmedUnique = field.isUnique && values.length >= 100;
    if (field.isMeasure === undefined && values.length)
      Object.assign(field, measureKind(name, values));
    fields.set(name, field);
  }
  if (records.length && !fieldSample.suggested) {
    // Suggest low-cardinality fields that occur in most records.
    const isUsefulFacet = ([name, {counts, width}]) =>
      name !== 'level' &&
      isCountedOnServer(name) &&
      !fields.get(name).isMeasure &&
      !kPathFields.includes(name) &&
      counts.size > 1 &&
      counts.size <= kValuesMax &&
      width <= 40 &&
      (counts.get(null) || 0) < records.length / 2;
    const usefulFacets = [...fields]
      .filter(isUsefulFacet)
      .sort(([, a], [, b]) => a.counts.size - b.counts.size)
      .map(([name]) => name)
      .slice(0, 3);
    fieldSample.suggested = usefulFacets.length ? usefulFacets : ['level'];
  }
  showColumns();
  showGroupings();
  showFields();
}

// Called before the view changes. The old values remain briefly, without their counts.
export function invalidateValues() {
  for (const facet of facets.values()) {
    facet.request?.abort();
    Object.assign(facet, {request: null, error: '', isOld: true});
  }
  forceCounted.clear();
  suggestedValues.clear();
  Object.assign(fieldSample, {size: -1, records: null});
  if (fieldSample.streams === state.streams) return;
  Object.assign(fieldSample, {streams: state.streams, suggested: null});
  fields.clear();
  facets.clear();
}

let counting = 0;
const waitingToCount = [];

// Counts in the chart's time range, and returns the lines of the reply.
async function readCountLines(parameters, signal) {
  while (counting >= kCountingMax) await new Promise(wake => waitingToCount.push(wake));
  ++counting;
  try {
    signal.throwIfAborted();
    const path = pathOf(state.streams, 'counts', {
      ...parameters,
      since: isoTime(chart.from),
      until: isoTime(chart.to),
    });
    const text = await (await get(path, signal)).text();
    return text
      .split('\n')
      .filter(Boolean)
      .map(line => JSON.parse(line));
  } finally {
    --counting;
    for (const wake of waitingToCount.splice(0)) wake();
  }
}

// Top values: {values: [[value, count]], others, errorMax, total}.
export async function countValues(name, parameters, signal) {
  const lines = await readCountLines({...parameters, by: name}, signal);
  const values = lines.filter(line => !line.others).map(line => [line.value, line.records]);
  const {records: others = 0, error_max: errorMax = 0} = lines.find(line => line.others) || {};
  return {
    values: mostFrequentFirst(values),
    others,
    errorMax,
    total: sum(lines.map(line => line.records)),
  };
}

async function readFacet(name) {
  if (!facets.has(name)) facets.set(name, {isOld: true});
  const facet = facets.get(name);
  const request = new AbortController();
  const at = now();
  Object.assign(facet, {request, error: ''});
  let outcome;
  try {
    const query = recordQuery();
    outcome = {
      result: fields.get(name)?.isMeasure
        ? percentilesIn(await readCountLines({query, of: name}, request.signal))
        : await countValues(name, {query, limit: kValuesMax}, request.signal),
    };
  } catch (error) {
    outcome = {result: null, error: errorMessageOf(error)};
  }
  if (request.signal.aborted) return;
  Object.assign(facet, outcome, {request: null, isOld: false, at, ms: now() - at});
  showFields();
}

// Requests value counts for these fields and cancels all other requests. In live mode, counts are
// refreshed after 15 s or 30 times the duration of the last request, whichever is longer.
function refreshFacets(names) {
  for (const [name, facet] of facets) {
    if (names.includes(name)) continue;
    facet.request?.abort();
    facet.request = null;
  }
  if (!chart.hasRange || !$('filter-error').hidden || denied) return;
  const isMoving = isLive() && following && source?.isOpen && !isPanelHovered();
  for (const name of names) {
    const {request, isOld = true, at, ms} = facets.get(name) || {};
    const isDue =
      isMoving && !forceCounted.has(name) && now() - at > Math.max(15 * second, 30 * ms);
    if (!request && (isOld || isDue)) readFacet(name);
  }
}

// Values are not reordered while the pointer is over the panel.
export const isPanelHovered = () => canHover.matches && $('fields').matches(':hover');

function valueLine(name, [value, count], total, isStrict) {
  const terms = termsOf(name, value, {isStrict});
  const activeTerm =
    terms &&
    [terms.only, termsOf(name, value, {isStrict: !isStrict}).only].find(term =>
      hasTerm(filterTerms(), term),
    );
  const use = action => () => {
    if (narrow.matches) showSide(false);
    action();
  };
  const key = JSON.stringify([name, value]);
  const percent = (100 * count) / total;
  const share = percent < 1 ? '<1' : percent > 99 && count < total ? '>99' : Math.round(percent);
  const only = make(
    'button',
    {'data-action': 'only', 'data-key': key, 'aria-pressed': !!activeTerm},
    make('span', {class: value?.trim() ? 'cut' : 'cut soft'}, labelOf(value)),
    make('span', {class: 'count'}, formatCount(count)),
    make('span', {class: 'count share'}, share + '%'),
  );
  const line = make('div', {class: 'value', style: `--part: ${percent.toFixed(1)}%`}, only);
  only.disabled = !terms;
  if (!terms) return line;
  only.title = activeTerm ? `Remove ${activeTerm} from the filter` : `Filter for: ${terms.only}`;
  only.onclick = use(() => (activeTerm ? removeTerm(activeTerm) : addTerm(terms.only)));
  line.append(
    iconButton(
      'not',
      `Filter out: ${terms.not}`,
      use(() => addTerm(terms.not, activeTerm)),
    ),
  );
  return line;
}

function fieldBody(name) {
  const kFirst = 5;
  const body = make('div', {class: 'field-body'});
  const action = (text, act) =>
    make(
      'button',
      {
        'data-key': 'more ' + name,
        onclick: () => {
          act();
          showFields();
        },
      },
      text,
    );
  const facet = isCountedOnServer(name) ? facets.get(name) || {isOld: true} : null;
  if (facet?.error) {
    body.append(
      make(
        'p',
        {},
        `Not counted: ${facet.error}. `,
        action('Try again', () => facets.delete(name)),
      ),
    );
    return body;
  }
  // The live tail also shows records that are older than the chart.
  const isLocal = !facet || (!facet.isOld && !facet.result.total && fieldSample.records > 0);
  if (fields.get(name)?.isMeasure) {
    body.setAttribute('aria-busy', isLocal ? fieldSample.records === null : facet.isOld);
    body.append(...percentileLines(name, isLocal ? null : facet.result || {}));
    return body;
  }
  const {
    values = [],
    others = 0,
    errorMax,
    total,
  } = isLocal
    ? {values: mostFrequentFirst(fields.get(name)?.counts || []), total: fieldSample.records}
    : facet.result || {};
  const isOld = isLocal ? fieldSample.records === null : facet.isOld;
  body.setAttribute('aria-busy', isOld);
  const isStrict = isLocal || isOld || values.some(([value]) => value === null);
  const shown = values.slice(0, expanded.has(name) ? kValuesMax : kFirst);
  body.append(...shown.map(pair => valueLine(name, pair, total || Infinity, isStrict)));
  if (!shown.length) {
    const isWaiting = isOld && $('filter-error').hidden && !denied;
    body.append(make('p', {}, isWaiting ? 'Counting …' : 'No records'));
    return body;
  }
  const rest = others + sum(values.slice(shown.length).map(([, count]) => count));
  const more = make(
    'p',
    {},
    make('span', {class: 'count'}, rest ? `${formatCount(rest)} with other values ` : ''),
  );
  if (expanded.has(name)) more.append(action('Fewer', () => expanded.delete(name)));
  else if (values.length > kFirst) more.append(action('More', () => expanded.add(name)));
  if (more.textContent) body.append(more);
  if (errorMax) body.append(make('p', {}, approximationText(errorMax)));
  if (isLocal && !isOld) {
    const note = make('p', {}, `Counted in ${plural(total, 'loaded record')} only. `);
    if (!facet && canGroupBy(name)) note.append(action('Count all', () => forceCounted.add(name)));
    body.prepend(note);
  }
  return body;
}

function toggleField(name) {
  const [from, to] = isOpen(name) ? [opened, closed] : [closed, opened];
  from.delete(name);
  to.add(name);
  localSetting('opened', JSON.stringify([...opened].slice(-kFieldsMax)));
  localSetting('closed', JSON.stringify([...closed].slice(-kFieldsMax)));
  showFields();
}

function fieldSection(name) {
  const head = make(
    'div',
    {class: 'field-head'},
    make(
      'button',
      {
        'aria-expanded': isOpen(name),
        'data-key': 'open ' + name,
        title: name,
        onclick: () => toggleField(name),
      },
      icon('open'),
      make('span', {class: 'cut'}, name),
    ),
  );
  const tool = (action, title, isOn, onclick) =>
    head.append(
      iconButton(action, title, onclick, {'aria-pressed': isOn, 'data-key': `${action} ${name}`}),
    );
  if (name !== 'level') {
    tool('columns', `Show ${name} as a column`, columns.includes(name), () => toggleColumn(name));
  }
  if (fields.get(name)?.isMeasure) {
    if (isCountedOnServer(name))
      tool('chart', `Plot the percentiles of ${name}`, false, () => plotPercentiles(name));
  } else if (canGroupBy(name)) {
    tool('chart', `Group the chart by ${name}`, state.by === name, () =>
      groupBy(state.by === name ? 'level' : name),
    );
  }
  return make('div', {'data-field': name}, head, isOpen(name) ? fieldBody(name) : '');
}

export function showFields() {
  const find = $('fields-find').value.trim().toLowerCase();
  const names = fields.size ? fieldNames().filter(name => name.toLowerCase().includes(find)) : [];
  const isShown = isSideShown() && $('fields-toggle').ariaExpanded === 'true';
  const wanted = isShown ? names.filter(name => isOpen(name) && isCountedOnServer(name)) : [];
  refreshFacets(wanted);
  if (!isSideShown()) return;
  let none = 'The fields of the records appear here.';
  if (fields.size) none = 'No matching fields in the loaded records.';
  const sections = names.length ? names.map(fieldSection) : [make('p', {}, none)];
  if (fields.size >= kFieldsMax)
    sections.push(make('p', {}, `At most ${kFieldsMax} fields are listed.`));
  updateChildren($('fields'), sections);
  $('fields-find').hidden = fields.size < 8 && !find;
  const times = wanted
    .map(name => facets.get(name))
    .filter(facet => facet?.result?.total && !facet.isOld);
  const at = Math.min(...times.map(facet => facet.at));
  $('fields-time').textContent = isLive() && times.length ? `as of ${clock(at)}` : '';
}
$('fields-find').addEventListener('input', showFields);
