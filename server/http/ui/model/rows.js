// The records in memory, and the one that is selected.

import {sum} from '../lib/format.js';
import {now} from '../lib/time.js';
import {changed, isLive, setQueryError, state} from './state.js';

export const kPage = 500; // records per request

export const kRowsMax = 5000; // rows in the live tail; older rows are dropped
export const kRowsReadMax = 20000; // rows when paging through history
export const kCharactersMax = 64e6; // total across all rows
// A row is {n, size, record} or {n, size, note, tone, time}. `n` is a consecutive number that can
// be negative; `size` is in characters. Visible rows have an `element`, and wrapped rows a
// `height`.
export let rows = [];
export let waiting = []; // rows that arrived and are not in `rows` yet
export let unseen = 0; // rows that arrived since the user paused
export let following = true; // keeps the newest record in view
export let isStale = true; // the rows belong to the previous view
let staleTimer;

export let selected = null; // a row
export let isDetailOpen = false; // whether all of the selected record is shown

// The paging state of each end of the list: '' (more may exist), 'busy', 'end' or 'full'.
// 'range': only the time range was searched. `error` says why the last page could not be read.
// `progress` is the server's latest report on the page that is being read.
export const reach = {top: '', bottom: '', cursor: null, since: null, error: '', progress: null};
export const warnings = new Set(); // why the list may lack records

// Removes the rows of the previous view. Those in `waiting` already belong to the new one.
export function clearRows() {
  isStale = false;
  rows = [];
  if (!state.at) choose(null);
  changed('rows');
}

// Called before the view changes. The old rows remain for up to 400 ms to avoid flicker.
export function invalidateRows() {
  following = isLive();
  warnings.clear();
  isStale = true;
  waiting = [];
  unseen = 0;
  clearTimeout(staleTimer);
  staleTimer = setTimeout(() => isStale && clearRows(), 400);
}

// Drops the oldest rows beyond the limits. Returns true if there were any.
function trimRows(rows, max) {
  let keep = 0;
  for (let size = 0; keep < Math.min(max, rows.length) && size < kCharactersMax; ++keep) {
    size += rows[rows.length - 1 - keep].size;
  }
  return rows.splice(0, rows.length - keep).length > 0;
}

export const isFull = max =>
  !isStale && (rows.length >= max || sum(rows.map(row => row.size)) > kCharactersMax);

export function appendRows(added, max) {
  if (isStale) clearRows();
  let n = rows.length ? rows.at(-1).n : 0;
  for (const row of added) {
    row.n = ++n;
    rows.push(row);
  }
  if (trimRows(rows, max)) reach.top = ''; // What was dropped can be read again.
  changed('rows');
}

// `added` is ordered newest first.
export function prependRows(added) {
  if (isStale) clearRows();
  let n = rows.length ? rows[0].n : 0;
  for (const row of added) row.n = --n;
  rows = added.reverse().concat(rows);
  changed('rows');
}

// Queues rows from the live tail until the next frame, or until the user resumes.
export function receive(added) {
  waiting = waiting.concat(added);
  if (!following) unseen += added.length;
  trimRows(waiting, kRowsMax); // The page may be hidden, or paused for long.
  changed('rows');
}

// Inserts a notice between the records.
export function note(text, tone = '') {
  const last = waiting.at(-1) || rows.at(-1);
  if (last?.note !== text) receive([{note: text, tone, time: now(), size: text.length}]);
}

export const loadedRecords = () =>
  isStale ? [] : rows.filter(row => row.record).map(row => row.record);

export function pause() {
  if (!following) return;
  following = false;
  unseen = waiting.length;
  changed('status');
}

export function resume() {
  following = true;
  changed('status');
  changed('rows');
}

// Moves the rows that have arrived into the list.
export function takeWaiting() {
  const added = waiting;
  waiting = [];
  unseen = 0;
  appendRows(added, kRowsMax);
}

// The rows of the previous search remain while the query is invalid.
export function rejectQuery(why) {
  isStale = false;
  setQueryError(why);
}

// Selects a row, or none.
export function choose(row, opens = true) {
  selected = row;
  isDetailOpen = Boolean(row) && opens;
  changed('selection');
}
