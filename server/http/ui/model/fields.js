// The fields of the loaded records, and the counts of their values.

import {errorMessageOf} from '../lib/api.js';
import {second, sum} from '../lib/format.js';
import {loadList, localSetting} from '../lib/storage.js';
import {isoTime, now} from '../lib/time.js';
import {chart, increase, mostFrequentFirst} from './counts.js';
import {measureKind, percentilesIn} from './measures.js';
import {canCountBy, canFilterBy, kBinary} from './query.js';
import {
  getSearch, kPathFields, kPosition, noteMissingShards, partsOf, timeOf, valuesOf,
} from './records.js';
import {isStale, kPage, loadedRecords, reach, rows} from './rows.js';
import {
  changed, denied, hasSeveralStreams, isLive, kStopped, queryError, recordQuery, state,
} from './state.js';

export const kFieldsMax = 300; // field names listed
const kSampleMax = 1000; // loaded records sampled for fields
export const kValuesMax = 50; // values per field in the panel
const kCountingMax = 2; // concurrent count requests; the rest are queued

// The fields seen in the loaded records of the selected streams. Names persist across filter
// changes, for completion. Maps name -> {percent, counts, width, isConstant, hasVaried, isUnique,
// isConfirmedUnique, isUngroupable, isMeasure, hasUnits}. `percent` is the share of the current
// sample that has the field.
export const fields = new Map();
export const fieldSample = {streams: null, size: 0, records: 0, newest: null, suggested: null};
// Value counts from the server: name -> {query, request, result, error, isOld, at, ms}.
export const facets = new Map();
export const forceCounted = new Set(); // fields that look unique, but that the user chose to count

export const canGroupBy = name => canCountBy(name) && !fields.get(name)?.isUngroupable;
export const fieldNames = () => [
  'level',
  ...[...fields.keys()].filter(name => name !== 'level').sort(),
];
export const withStream = names => (hasSeveralStreams() ? [...names, '_stream'] : names);

export const pinned = new Set(loadList('pinned'));

export function togglePin(name) {
  if (!pinned.delete(name)) pinned.add(name);
  localSetting('pinned', JSON.stringify([...pinned]));
  changed('fields');
}

// Returns the pinned fields, the level, and the fields of the loaded records by frequency. Among
// equally frequent fields, those that tell the records apart come first.
export function resultFields() {
  const rank = name => (pinned.has(name) ? 102 : name === 'level' ? 101 : fields.get(name).percent);
  const isUniform = name => !fields.get(name).hasVaried || kPathFields.includes(name);
  return fieldNames()
    .filter(rank)
    .sort((a, b) => rank(b) - rank(a) || isUniform(a) - isUniform(b));
}

export function isCountedOnServer(name) {
  const {isMeasure, hasUnits, isUnique} = fields.get(name) || {};
  return canGroupBy(name) && (isMeasure ? !hasUnits : !isUnique || forceCounted.has(name));
}

// Returns true if the values, in record order, look like IDs, which the server can count only with
// a full scan. An ID field keeps producing new values, even if each occurs in several records.
function looksUnique(values, isAll) {
  const mostly = (some, test) => some.filter(test).length > some.length / 2;
  if (mostly(values, value => /^[\da-f-]{16,}$/i.test(value))) return true;
  const older = new Set(values.slice(0, values.length >> 1));
  return !isAll && mostly(values.slice(values.length >> 1), value => !older.has(value));
}

// Sets the `percent` of all fields. A live list also has records from before the time range. The
// counts of values omit those, so they are used only if there are no others.
function measureFrequencies(sample) {
  const since = isLive() ? now() - state.span : -Infinity;
  const recent = sample.filter(record => timeOf(record) >= since);
  const records = recent.length ? recent : sample;
  for (const [name, field] of fields) {
    const share = records.filter(record => valuesOf(record, name).length).length / records.length;
    field.percent = share === 1 ? 100 : Math.min(99, Math.ceil(100 * share)) || 0;
  }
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
  const isCrowded = fields.size + found.size > kFieldsMax;
  for (const [name, field] of fields) {
    field.counts = new Map();
    if (isCrowded && !found.has(name)) fields.delete(name);
  }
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
    // This is never reset, so that a field keeps its place when the user filters by it.
    field.hasVaried ||= field.counts.size - field.counts.has(null) > 1;
    // The server counts only the first value of a list, and formats binary values differently.
    field.isUngroupable ||= lists.some(list => list.length > 1 || list[0]?.startsWith(kBinary));
    field.isUnique = field.isConfirmedUnique || (name !== 'level' && looksUnique(values, isAll));
    field.isConfirmedUnique = field.isUnique && values.length >= 100;
    if (field.isMeasure === undefined && values.length)
      Object.assign(field, measureKind(name, values));
    fields.set(name, field);
  }
  measureFrequencies(records);
  if (records.length && !fieldSample.suggested) {
    // Suggest low-cardinality fields that occur in most records.
    const isUsefulFacet = ([name, {counts, width, percent}]) =>
      name !== 'level' &&
      isCountedOnServer(name) &&
      !fields.get(name).isMeasure &&
      !kPathFields.includes(name) &&
      counts.size - counts.has(null) > 1 &&
      counts.size <= Math.min(kValuesMax, records.length / 2) &&
      width <= 40 &&
      percent > 50;
    const usefulFacets = [...fields]
      .filter(isUsefulFacet)
      .sort(([, a], [, b]) => a.counts.size - b.counts.size)
      .map(([name]) => name)
      .slice(0, 3);
    fieldSample.suggested = usefulFacets.length ? usefulFacets : ['level'];
  }
  changed('fields');
}

// Called before the view changes. The old values remain briefly, without their counts.
export function invalidateValues() {
  for (const facet of facets.values()) {
    facet.request?.abort();
    Object.assign(facet, {request: null, error: '', isOld: true});
  }
  forceCounted.clear();
  changed('fields');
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
    parameters = {...parameters, since: isoTime(chart.from), until: isoTime(chart.to)};
    const text = await (await getSearch(state.streams, 'counts', parameters, signal)).text();
    return text
      .split('\n')
      .filter(Boolean)
      .map(line => JSON.parse(line))
      .filter(line => !noteMissingShards(line));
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
  changed('fields');
}

// The user can still request the values of another field.
export function stopFacets() {
  for (const facet of facets.values()) {
    if (!facet.request) continue;
    facet.request.abort();
    Object.assign(facet, {request: null, result: null, error: kStopped, isOld: false});
  }
  changed('fields');
}

// Requests value counts for these fields and cancels all other requests. If `isMoving`, counts are
// refreshed after 15 s or 30 times the duration of the last request, whichever is longer.
export function refreshFacets(names, isMoving) {
  for (const [name, facet] of facets) {
    if (names.includes(name)) continue;
    facet.request?.abort();
    facet.request = null;
  }
  if (!chart.hasRange || queryError || denied) return;
  for (const name of names) {
    const {request, isOld = true, at, ms} = facets.get(name) || {};
    const isDue =
      isMoving && !forceCounted.has(name) && now() - at > Math.max(15 * second, 30 * ms);
    if (!request && (isOld || isDue)) readFacet(name);
  }
}
