// The records in memory, and their list.

import {$, make, narrow} from '../lib/dom.js';
import {duration, minute, plural, stripAnsi, sum} from '../lib/format.js';
import {clock, now} from '../lib/time.js';
import {cellOf, columns, followsMessage, showColumns, shownColumns, shownParts} from './columns.js';
import {showLive} from './controls.js';
import {choose} from './detail.js';
import {fields} from './fields.js';
import {highlightTerms, spansOf} from './highlight.js';
import {askForHint, denied, reach, readNewer, readOlder, source} from './reading.js';
import {
  groupOf, kPathFields, kPosition, messageOf, partsOf, positionOf, repeatedLength, timeOf, valuesOf,
} from './records.js';
import {isLive, state} from './state.js';

export const kRowsMax = 5000; // rows in the live tail; older rows are dropped
export const kRowsReadMax = 20000; // rows when paging through history
export const kCharactersMax = 64e6; // total across all rows
const kShownMax = 2000; // characters of a record in the list
const kLinesMax = 12; // lines of a record in the list
const kCountedMax = 64e3; // characters scanned to count a record's lines

// A row is {n, size, record} or {n, size, note, tone, time}. `n` is a consecutive number that can
// be negative; `size` is in characters. Visible rows have an `element`, and wrapped rows a
// `height`.
export let rows = [];
export let waiting = []; // rows that arrived and are not in `rows` yet
let unseen = 0; // rows that arrived since the user paused
export let following = true; // keeps the newest record in view
export let isStale = true; // the rows belong to the previous view
let staleTimer;

export function clearRows() {
  isStale = false;
  rows = [];
  waiting = [];
  unseen = 0;
  if (!state.at) choose(null);
  list.scrollTop = lastTop = 0;
  draw();
}

// Called before the view changes. The old rows remain for up to 400 ms to avoid flicker.
export function invalidateRows() {
  following = isLive();
  isStale = true;
  waiting = [];
  clearTimeout(staleTimer);
  staleTimer = setTimeout(() => isStale && clearRows(), 400);
}

// Keeps the rows of the previous view, dimmed, while the filter is invalid.
export function markRowsRefused(isRefused) {
  if (isRefused) isStale = false;
  list.classList.toggle('refused', isRefused);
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
  draw();
}

// `added` is ordered newest first.
export function prependRows(added) {
  if (isStale) clearRows();
  let n = rows.length ? rows[0].n : 0;
  for (const row of added) row.n = --n;
  rows = added.reverse().concat(rows);
  preserveScroll(added);
  draw();
}

// Queues rows from the live tail until the next frame, or until the user resumes.
export function receive(added) {
  waiting = waiting.concat(added);
  if (!following) unseen += added.length;
  trimRows(waiting, kRowsMax); // The page may be hidden, or paused for long.
  draw();
}

// Inserts a notice between the records.
export function note(text, tone = '') {
  const last = waiting.at(-1) || rows.at(-1);
  if (last?.note !== text) receive([{note: text, tone, time: now(), size: text.length}]);
}

export const loadedRecords = () =>
  isStale ? [] : rows.filter(row => row.record).map(row => row.record);

// Only the rows in view, and some above and below, have elements.
export const list = $('list');
const rowsBox = $('rows');
const kEdge = 28; // height of #above
const kRowHeight = 22; // of rows that are not wrapped
const kOverscan = 200;
let wraps = false;
let wrapColumns = 80; // characters in a wrapped line, roughly
export let viewHeight = 0;
export let viewWidth = 0;
export let isDrawing = false;
let drawnAt = 0;
let lastTop = 0; // the last scroll position
export let selected = null; // a row

export function draw() {
  if (!isDrawing) requestAnimationFrame(drawNow);
  isDrawing = true;
}

// The height of a wrapped row is an estimate until the row is rendered.
function heightOf(row) {
  if (!wraps) return kRowHeight;
  if (row.height) return row.height;
  const text = row.record ? messageOf(row.record, kShownMax) : row.note;
  const lines = text.split('\n').length + Math.floor(text.length / wrapColumns);
  return (row.height = (narrow.matches ? 31 : 2) + 20 * Math.min(kLinesMax, lines));
}

const heightsOf = rows => sum(rows.map(heightOf));
export const topOf = row => kEdge + heightsOf(rows.slice(0, row.n - rows[0].n));

// Preserves the scroll position when rows are prepended.
function preserveScroll(added) {
  if (following) return;
  const height = heightsOf(added);
  $('sheet').style.height = $('sheet').offsetHeight + height + 'px';
  list.scrollTop += height;
  lastTop = list.scrollTop;
}

function drawNow(time) {
  if (following && waiting.length) {
    // Render new records at most 20 times per second.
    if (time - drawnAt < 50) return requestAnimationFrame(drawNow);
    const added = waiting;
    waiting = [];
    unseen = 0;
    appendRows(added, kRowsMax);
  }
  isDrawing = false;
  drawnAt = time;

  let total = heightsOf(rows);
  const from = following ? total - viewHeight : list.scrollTop - kEdge;
  let first = 0;
  let top = 0;
  while (first < rows.length && top + heightOf(rows[first]) < from - kOverscan) {
    top += heightOf(rows[first++]);
  }
  let last = first;
  for (let bottom = top; last < rows.length && bottom < from + viewHeight + kOverscan; ++last) {
    bottom += heightOf(rows[last]);
  }
  const wanted = rows.slice(first, last);
  place(wanted);
  const hasDates = wanted.some(({element}) => element.time.textContent.length > 12);
  $('list-box').style.setProperty('--time-width', hasDates ? '19ch' : '12ch');
  rowsBox.style.transform = `translateY(${top}px)`;

  // Replace the estimated heights with measured ones.
  let moved = 0;
  if (wraps) {
    const heights = wanted.map(row => row.element.offsetHeight);
    for (const [i, row] of wanted.entries()) {
      const difference = heights[i] - row.height;
      total += difference;
      if (top < from) moved += difference;
      top += row.height;
      row.height = heights[i];
    }
  }
  $('sheet').style.height = total + 'px';
  if (following) list.scrollTop = total + 2 * kEdge;
  else if (moved) list.scrollTop += moved;
  lastTop = list.scrollTop;
  highlightTerms(wanted);
  showListStatus();
}

// Assigns an element to each row, reusing those of rows that are no longer visible.
function place(wanted) {
  const stay = new Set(wanted);
  const free = [...rowsBox.children].filter(element => !stay.has(element.row));
  if (free.length < rowsBox.children.length) for (const element of free) element.remove();
  let next = rowsBox.firstChild;
  for (const row of wanted) {
    if (row.element?.row !== row || !row.element.parentNode) {
      row.element = free.shift() || newRowElement();
      fill(row.element, row);
    }
    if (row.element === next) next = next.nextSibling;
    else rowsBox.insertBefore(row.element, next);
  }
  for (const element of free) {
    element.row = null;
    element.remove();
  }
}

function newRowElement() {
  const element = make('div', {class: 'row', role: 'option'});
  const part = name => (element[name] = make('span', {class: name}));
  element.append(part('time'), part('level'), part('stream'), part('cells'), part('text'));
  element.text.append(part('msg'), part('more'), part('fields'));
  return element;
}

// Derives a stable hue from a stream name. Red and amber would look like levels.
function hueOf(name) {
  let hash = 7;
  for (const c of name || '') hash = (hash * 31 + c.charCodeAt(0)) % 3600;
  return 130 + hash / 18;
}

function fill(element, row) {
  const {record} = row;
  element.row = row;
  element.id = 'row' + row.n;
  element.className = record ? 'row' : 'row note';
  element.setAttribute('aria-selected', row === selected);
  element.dataset.group = record ? groupOf(record.level) : '';
  element.dataset.tone = row.tone || '';
  const time = record ? timeOf(record) : row.time;
  element.time.textContent = clock(time, {millis: true});
  if (!record) {
    for (const part of ['level', 'stream', 'cells', 'more', 'fields'])
      element[part].textContent = '';
    element.msg.textContent = row.note;
    return;
  }
  element.dataset.position = positionOf(record);
  element.level.textContent = record.level === 'critical' ? 'crit' : record.level || '';
  element.stream.textContent = record.stream;
  element.stream.style.setProperty('--hue', hueOf(record.stream));
  element.cells.replaceChildren(
    ...shownColumns.map(column =>
      cellOf(column, stripAnsi(valuesOf(record, column.name).join(', ').slice(0, 200))),
    ),
  );

  const lines = listedMessage(record, kCountedMax, shownParts()).trimEnd().split('\n');
  const shown = lines.splice(0, wraps ? kLinesMax : 1).join('\n');
  element.msg.textContent = shown.length > kShownMax ? shown.slice(0, kShownMax) + '…' : shown;
  const late = Date.parse(record.append_time) - time;
  if (lines.length) element.more.textContent = '+' + plural(lines.length, 'line');
  else element.more.textContent = late > minute ? duration(late) + ' late' : '';
  element.fields.textContent = fieldsText(record);
}

// Returns the message without a prefix that the columns `parts` repeat, unless the filter matches
// it.
export function listedMessage(record, max, parts) {
  const text = messageOf(record, max);
  const length = repeatedLength(record, text, parts);
  return spansOf(text.slice(0, length)).length ? text : text.slice(length);
}

// Formats a record's fields for the list: those that match a search term, those that vary, constant
// ones, and last the name of the file. Long values, such as stack traces, are trimmed to the text
// around the match.
export function fieldsText(record) {
  const kLong = 100;
  const [found, varying, constant, last] = [[], [], [], []];
  const {fields: own, inMessage} = partsOf(record);
  for (const [name, values] of own) {
    if (inMessage.has(name) || columns.includes(name)) continue;
    let text = stripAnsi(values.join(', '));
    const at = name === kPosition ? -1 : (spansOf(text)[0]?.[0] ?? -1);
    if (at < 0 && !followsMessage(name)) continue;
    let place = at >= 0 ? found : fields.get(name)?.isConstant ? constant : varying;
    if (at < 0 && kPathFields.includes(name)) [place, text] = [last, text.replace(/^\/.*\//, '…/')];
    const begin = at + 30 > kLong ? at - 30 : 0;
    place.push(
      `${name}=${begin ? '…' : ''}${text.slice(begin, begin + kLong).replace(/\s+/g, ' ')}`,
    );
  }
  return [...found, ...varying, ...constant, ...last].slice(0, 12).join(' ');
}

export function layOut() {
  wraps = narrow.matches || $('wrap').getAttribute('aria-pressed') === 'true';
  list.classList.toggle('wrap', wraps);
  wrapColumns = Math.max(20, Math.floor((viewWidth - (narrow.matches ? 22 : 300)) / 7.6));
  for (const row of rows) {
    row.height = 0;
    if (row.element) row.element.row = null;
  }
  draw();
}

new ResizeObserver(() => {
  const isWider = viewWidth !== list.clientWidth;
  viewHeight = list.clientHeight;
  viewWidth = list.clientWidth;
  if (!isWider) return draw();
  showColumns();
  layOut();
}).observe(list);

list.addEventListener(
  'scroll',
  () => {
    if (list.scrollTop === lastTop) return; // drawNow() has scrolled.
    const isUp = list.scrollTop < lastTop;
    const below = list.scrollHeight - list.clientHeight - list.scrollTop;
    lastTop = list.scrollTop;
    if (isUp && below > 4) pause();
    else if (!isUp && below < 2 && isLive()) resume();
    draw();
    if (list.scrollTop < kOverscan) readOlder();
    if (below < 2 * kOverscan) readNewer();
  },
  {passive: true},
);

export function pause() {
  if (!following) return;
  following = false;
  unseen = waiting.length;
  showLive();
}

export function resume() {
  following = true;
  showLive();
  draw();
}

// Updates the status messages above and below the list, and the empty state.
function showListStatus() {
  const {top, bottom} = reach;
  const above = {busy: 'Loading older records …', end: 'There are no older records'};
  const below = {
    busy: 'Reading …',
    end: state.at ? 'There are no newer records' : 'End of the selected time range',
    full: 'Narrow the time range to see more records',
  };
  $('above').textContent = (rows.length && above[top]) || '';
  $('below').textContent = (rows.length && !isLive() && below[bottom]) || '';
  $('pill').hidden = following || !unseen;
  $('pill-text').textContent = plural(unseen, 'new record');
  if (rows.length) $('first').hidden = true;

  const isEmpty = !rows.length && !isStale && $('filter-error').hidden && $('first').hidden;
  const isConnecting = source && !source.isOpen && !denied;
  const isBusy = top === 'busy' || bottom === 'busy' || isConnecting;
  $('nothing').hidden = !isEmpty;
  $('nothing-button').hidden = isBusy || !state.query;
  let text = 'There are no records. New ones appear here.';
  if (denied) text = denied;
  else if (isBusy) text = 'Searching …';
  else if (!isLive()) text = 'No matching records in this time range.';
  else if (state.query) text = 'No record matches the filter yet. New ones appear here.';
  $('nothing-text').textContent = text;
  if (isEmpty && !isBusy && state.query) askForHint();
}

export function select(row) {
  const before = selected;
  selected = row;
  for (const changed of [before, row]) {
    changed?.element?.setAttribute('aria-selected', changed === row);
  }
  if (row) list.setAttribute('aria-activedescendant', 'row' + row.n);
  else list.removeAttribute('aria-activedescendant');
}

list.addEventListener('click', event => {
  const row = event.target.closest('.row')?.row;
  if (!row?.record || String(getSelection())) return;
  pause();
  choose(row);
  reveal(row);
});

// Scrolls the row into view. Opening the detail panel may have shrunk the list.
function reveal(row) {
  const top = topOf(row);
  const hiddenBelow = top + heightOf(row) + kRowHeight - list.scrollTop - list.clientHeight;
  if (top < list.scrollTop + kRowHeight) list.scrollTop = top - kRowHeight;
  else if (hiddenBelow > 0) list.scrollTop += hiddenBelow;
}

export function moveSelection(step) {
  const records = rows.filter(row => row.record);
  if (!records.length) return;
  pause();
  const bottom = list.scrollTop + viewHeight;
  let at = records.indexOf(selected);
  if (at >= 0) at = Math.min(records.length - 1, Math.max(0, at + step));
  else
    at = Math.max(
      0,
      records.findLastIndex(row => topOf(row) + kRowHeight <= bottom),
    );
  const row = records[at];
  if ($('detail').hidden) select(row);
  else choose(row);
  reveal(row);
}
