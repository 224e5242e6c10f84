// Loads the records of the current state: the live tail, and pages of older or newer records.

import {errorMessageOf, get, pathOf} from '../lib/api.js';
import {refreshCluster} from '../lib/cluster.js';
import {showToast} from '../lib/dom.js';
import {second} from '../lib/format.js';
import {isoTime, now} from '../lib/time.js';
import {chart, countLive, invalidateCounts, readCounts, stopCounts} from './counts.js';
import {invalidateValues, sampleFields, stopFacets} from './fields.js';
import {gapText, noteOutage, parse, positionOf, readRecords, rowsOf, timeOf} from './records.js';
import {invalidateResults, results} from './results.js';
import {
  appendRows, choose, clearRows, following, invalidateRows, isFull, isStale, kPage, kRowsMax,
  kRowsReadMax, note, prependRows, reach, receive, rejectQuery, rows, waiting, warnings,
} from './rows.js';
import {recordRecentQuery} from './searches.js';
import {
  changed, filterTerms, hasResult, isByEventTime, isEmptySelection, isLive, isStopped, recordQuery,
  setDenied, setOutage, setQueryError, setStopped, startsAtSince, state,
} from './state.js';
import {isTierChosen} from './streams.js';
import {findWords} from './words.js';

const kHiddenMs = 60e3; // a hidden page stops following after this time

export let source = null; // ends the live tail; `isOpen` while records may come
let lastId = ''; // the event ID from which a new tail resumes
// The first page of older records can overtake the tail, which must not show them again.
const firstPage = new Set();
// A stream that is created again repeats its positions.
const keyOf = record => `${positionOf(record)} ${record.append_time}`;
let retryTimer;
let retryMs = second;
export let current = new AbortController(); // cancels all requests of the current view
export let hint = ''; // why the query has no results
let hintedFor = null; // the signal of `current` when a hint was asked for

// True while new records appear in the list.
export const isTailing = () => isLive() && following && source?.isOpen;

export function stopReading() {
  current.abort();
  clearTimeout(retryTimer);
  clearTimeout(hiddenTimer);
  source?.abort();
  source = null;
}

// The periodic refresh of a result does not count.
export const isSearching = () =>
  [reach.top, reach.bottom].includes('busy') ||
  (chart.hasRange && chart.isBusy) ||
  [...results.values()].some(({request, table}) => request && !table);

// Cancels all requests, and keeps what has arrived.
export function stopSearch() {
  setStopped(true);
  stopReading();
  stopCounts();
  stopFacets();
  for (const result of results.values()) {
    result.request?.abort();
    result.request = null;
  }
  for (const side of ['top', 'bottom']) if (reach[side] === 'busy') reach[side] = '';
  changed('rows');
}

// Loads what `state` describes.
export function show() {
  stopReading();
  current = new AbortController();
  lastId = '';
  firstPage.clear();
  Object.assign(reach, {top: '', bottom: '', cursor: null, since: null, error: '', progress: null});
  setStopped(false);
  setQueryError('');
  hint = '';
  findWords(filterTerms());
  invalidateRows();
  invalidateCounts();
  invalidateValues();
  invalidateResults();
  if (state.isLogql) {
    Object.assign(reach, {top: 'end', bottom: 'end'});
    state.at = null;
    clearRows();
    readCounts();
  } else if (state.at) {
    showAround();
  } else if (state.since) {
    readCounts();
    readNewer();
  } else {
    follow();
  }
  changed('address', 'search');
}

// Parses server-sent events (docs/http.md). EventSource cannot send an Authorization header and
// does not expose error responses.
async function* eventsOf(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const {value, done} = await reader.read();
    if (done) return;
    const events = (rest + value).split('\n\n');
    rest = events.pop();
    for (const text of events) {
      const event = {event: 'message', id: '', data: []};
      for (const line of text.split('\n')) {
        const [, name, content] = line.match(/^(\w+): (.*)$/) || [];
        if (name === 'data') event.data.push(content);
        else if (name) event[name] = content;
      }
      yield event;
    }
  }
}

async function follow(after = '') {
  source?.abort();
  const tail = new AbortController();
  source = tail;
  try {
    const path = pathOf(state.streams, 'records', {query: recordQuery(), after, derived: true});
    const response = await get(path, tail.signal, {Accept: 'text/event-stream'});
    tail.isOpen = true;
    retryMs = second;
    if (!after) setOutage('');
    setDenied('');
    setConnected(true);
    if (!after) startLive();
    for await (const event of eventsOf(response)) {
      if (tail !== source) return;
      if (event.id) lastId = event.id;
      if (event.data.length) handleEvent(event);
    }
    if (tail === source) setConnected(false);
  } catch (error) {
    if (tail !== source) return;
    if (error.status === 400) return rejectQuery(error.message);
    if (error.status === 401) return;
    if (error.status === 403) deny(error.message);
    else if (!error.status) setConnected(false);
    // A stream that does not exist yet may be created.
    else if (!isEmptySelection(error)) {
      note(noteOutage(error).message, 'bad');
      // The chart and the other tabs would otherwise wait for the tail without saying why.
      if (error.status === 404 && !after) readCounts();
    }
  }
  if (tail !== source) return;
  tail.isOpen = false;
  changed('rows');
  scheduleReconnect();
}

function deny(why) {
  setDenied(why);
  Object.assign(chart, {bars: new Map(), isBusy: false});
  chart.note = '';
  changed('counts');
}

function handleEvent({event, data}) {
  if (event === 'message') {
    const arrivals = rowsOf(data);
    for (const {record} of arrivals) countLive(record);
    arrived += arrivals.length;
    return receive(arrivals.filter(({record}) => !firstPage.has(keyOf(record))));
  }
  const payload = parse(data[0]);
  if (event === 'gap') {
    warnings.add(gapText(payload));
    note(gapText(payload), 'bad');
  } else if (event === 'waiting') {
    if (payload.reason) note(`Waiting: ${payload.reason}`, 'bad');
    else note('Live tail resumed');
  } else if (event === 'warning') {
    note(payload.message, 'bad');
  } else if (event === 'error') {
    note(payload.error || data[0], 'bad');
  }
}

// The tail delivers only new records. Older records are read in reverse, so the newest appear
// immediately even if few match.
function startLive() {
  readCounts();
  readOlder();
}

function scheduleReconnect() {
  clearTimeout(retryTimer);
  retryTimer = setTimeout(() => (lastId ? follow(lastId) : show()), retryMs);
  retryMs = Math.min(15 * second, retryMs * 2);
}

// Runs `read`, which returns the new paging state of `side`.
async function reading(side, read) {
  const {signal} = current;
  reach[side] = 'busy';
  reach.error = '';
  changed('rows');
  let result = '';
  try {
    result = await read(signal);
    setDenied('');
    if (!signal.aborted && !hasResult()) recordRecentQuery();
  } catch (error) {
    if (signal.aborted) return;
    if (error.status === 400) rejectQuery(error.message);
    else if (error.status === 403) deny(error.message);
    else if (!isEmptySelection(error) && error.status !== 401) reach.error = errorMessageOf(error);
    if (reach.error) showToast(reach.error);
  }
  if (signal.aborted) return;
  reach[side] = result;
  reach.progress = null;
  if (isStale) clearRows();
  sampleFields();
  changed('rows');
}

const readPage = (parameters, signal, take) =>
  readRecords(state.streams, parameters, signal, {
    take,
    warn: text => signal.aborted || warnings.add(text),
    onProgress: progress => signal.aborted || (reach.progress = progress),
  });

// Returns a server timestamp plus one microsecond, formatted as a request parameter.
function justAfter(time) {
  const seconds = BigInt(Date.parse(time.slice(0, 19) + 'Z')) / 1000n;
  const micros = seconds * 1000000n + BigInt(time.slice(20, 26)) + 1n;
  return `@${micros / 1000000n}.${String(micros % 1000000n).padStart(6, '0')}`;
}

export async function readOlder() {
  if (isStopped || reach.top || isFull(following ? kRowsMax : kRowsReadMax)) return;
  if (startsAtSince()) return;
  const present = () => (isStale ? [] : rows.filter(row => row.record));
  const oldest = present()[0]?.record;
  const parameters = {query: recordQuery(), reverse: 'true', limit: kPage};
  if (oldest) {
    Object.assign(parameters, {until: oldest.append_time, range_by: 'append-time'});
    // Records in one batch share an append time. The last page may have ended inside a batch, so
    // read again from the first record with this time.
    if (oldest.append_time !== reach.since) {
      parameters.until = justAfter(oldest.append_time);
      parameters.limit += present().filter(
        ({record}) => record.append_time === oldest.append_time,
      ).length;
    }
  }
  await reading('top', async signal => {
    // A filter that matches few records would download the whole tier.
    if (isLive() && filterTerms().length && (await isTierChosen())) {
      const since = now() - state.span;
      if (oldest && Date.parse(oldest.append_time) <= since) return 'range';
      Object.assign(parameters, {since: isoTime(since), range_by: 'append-time'});
    }
    let found = 0;
    await readPage(parameters, signal, read => {
      found += read.length;
      // The tail may have shown some of them already.
      const shown = [...present(), ...waiting].filter(row => row.record);
      const positions = new Set(shown.map(({record}) => positionOf(record)));
      const older = read.filter(({record}) => !positions.has(positionOf(record)));
      if (!older.length || signal.aborted) return;
      if (!oldest) for (const {record} of older) firstPage.add(keyOf(record));
      prependRows(older);
    });
    if (found >= parameters.limit) return '';
    return parameters.since ? 'range' : 'end';
  });
}

export async function readNewer() {
  if (isStopped || reach.bottom || isLive()) return;
  if (isFull(kRowsReadMax)) {
    reach.bottom = 'full';
    return changed('rows');
  }
  if (isByEventTime()) return readLater();
  const parameters = {query: recordQuery(), limit: kPage, cursor: 'true'};
  if (state.until) parameters.until = isoTime(state.until);
  if (reach.cursor) parameters.after = reach.cursor;
  else if (state.at) Object.assign(parameters, {since: reach.since, range_by: 'append-time'});
  else parameters.since = isoTime(state.since);
  await reading('bottom', async signal => {
    let found = 0;
    const cursor = await readPage(parameters, signal, read => {
      found += read.length;
      // A cursor does not encode `since`.
      const matching = read.filter(({record}) => !startsAtSince() || timeOf(record) >= state.since);
      if (matching.length && !signal.aborted) appendRows(matching, kRowsReadMax);
    });
    if (signal.aborted) return '';
    reach.cursor = cursor;
    return found < kPage || !cursor ? 'end' : '';
  });
}

// Reads the next page in event-time order. This order has no cursor, so each page starts at the
// millisecond in which the previous page ended.
async function readLater() {
  const present = isStale ? [] : rows.filter(row => row.record).map(row => row.record);
  const since = present.length ? timeOf(present.at(-1)) : state.since;
  const known = new Set(present.filter(record => timeOf(record) === since).map(positionOf));
  const parameters = {
    query: recordQuery(),
    order: state.order,
    since: isoTime(since),
    until: isoTime(state.until),
    limit: kPage + known.size,
  };
  await reading('bottom', async signal => {
    let found = 0;
    await readPage(parameters, signal, read => {
      found += read.length;
      const later = read.filter(({record}) => !known.has(positionOf(record)));
      if (later.length && !signal.aborted) appendRows(later, kRowsReadMax);
    });
    return found < parameters.limit ? 'end' : '';
  });
}

// Shows a record with its context, in append order.
async function showAround() {
  const {signal} = current;
  const [, stream, shard, offset] = state.at.match(/^(.+)\/(\d+)\/(\d+)$/) || [];
  let record = null;
  await reading('bottom', async () => {
    if (!stream) return 'end';
    const take = read => (record = read[0].record);
    await readRecords(stream, {shard, from: offset, limit: 1}, signal, {take, warn: showToast});
    return record?.offset === Number(offset) ? '' : 'end';
  });
  if (signal.aborted) return;
  // The range is still of use if this record is gone, or in a stream that the user may not read.
  if (state.since && (reach.bottom || !record)) {
    state.at = null;
    return show();
  }
  if (reach.bottom) return showToast('This record no longer exists');
  if (!record) return;
  reach.since = record.append_time;
  chart.center = timeOf(record);
  readCounts();
  let row;
  // A large batch shares one append time, so the record may be on a later page.
  while (!row && !reach.bottom && !signal.aborted) {
    const {cursor} = reach;
    await readNewer();
    row = rows.find(row => row.record && positionOf(row.record) === state.at);
    if (cursor === reach.cursor) break; // The request has failed.
  }
  if (!row || signal.aborted) return;
  choose(row, !state.since);
  await readOlder();
  if (!signal.aborted) changed('context');
}

// A hidden page closes its connection, because browsers allow only six per host.
let hiddenTimer;
export function followIfVisible() {
  clearTimeout(hiddenTimer);
  if (document.hidden) {
    hiddenTimer = setTimeout(() => {
      if (!source || !following) return;
      source.abort();
      source = null;
    }, kHiddenMs);
    return;
  }
  if (!source && isLive() && !isStopped) show();
}

// Asks the server why the query has no results, for example because of an unknown field.
export async function askForHint() {
  const {signal} = current;
  if (hintedFor === signal || state.isLogql) return;
  hintedFor = signal;
  try {
    const response = await get(pathOf(state.streams, 'hint', {query: recordQuery()}), signal);
    const reply = await response.json();
    if (signal.aborted) return;
    hint = reply.hint || '';
    changed('rows');
  } catch {
    // Hints are best effort.
  }
}

export let isConnected = true; // whether the live tail is connected
export let arrived = 0; // records received by the live tail

function setConnected(is) {
  if (isConnected === is) return;
  isConnected = is;
  changed('status');
  refreshCluster();
}
