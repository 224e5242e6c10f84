// The list of records.

import {$, iconButton, make, narrow} from '../lib/dom.js';
import {duration, minute, plural, stripAnsi, sum} from '../lib/format.js';
import {clock} from '../lib/time.js';
import {
  fieldsText, fitColumns, followsMessage, kBuiltinColumns, kTopicColumns, listedMessage, omitted,
  rest, shownColumns, shownParts, toggleColumn,
} from '../model/columns.js';
import {fieldNames} from '../model/fields.js';
import {askForHint, hint, readNewer, readOlder, source} from '../model/reading.js';
import {groupOf, messageOf, positionOf, timeOf} from '../model/records.js';
import {
  choose, following, isDetailOpen, isStale, pause, reach, resume, rows, selected, takeWaiting,
  unseen, waiting,
} from '../model/rows.js';
import {
  denied, hasSeveralStreams, isLive, isStopped, queryError, state, watch,
} from '../model/state.js';
import {chosenStreams, isTopic, selectionNote} from '../model/streams.js';
import {spansOf, words} from '../model/words.js';

const kShownMax = 2000; // characters of a record in the list
const kLinesMax = 12; // lines of a record in the list
const kCountedMax = 64e3; // characters scanned to count a record's lines

// Only the rows in view, and some above and below, have elements.
export const list = $('list');
const rowsBox = $('rows');
const kEdge = 28; // height of #above
const kRowHeight = 22; // of rows that are not wrapped
const kOverscan = 200;
let wraps = false;
let wrapColumns = 80; // characters in a wrapped line, roughly
let viewHeight = 0;
let viewWidth = 0;
export let isDrawing = false;
let drawnAt = 0;
let lastTop = 0; // the last scroll position

function draw() {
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
const topOf = row => kEdge + heightsOf(rows.slice(0, row.n - rows[0].n));

// Preserves the scroll position when rows are prepended, and resets it when all are replaced.
let firstRow;
function preserveScroll() {
  const added = rows.indexOf(firstRow);
  const isReplaced = !rows.length || (added < 0 && rows[0].n <= 1);
  firstRow = rows[0];
  if (following || !(isReplaced || added > 0)) return;
  if (isReplaced) {
    list.scrollTop = 0;
  } else {
    const height = heightsOf(rows.slice(0, added));
    $('sheet').style.height = $('sheet').offsetHeight + height + 'px';
    list.scrollTop += height;
  }
  lastTop = list.scrollTop;
}

function drawNow(time) {
  if (following && waiting.length) {
    // Render new records at most 20 times per second.
    if (time - drawnAt < 50) return requestAnimationFrame(drawNow);
    takeWaiting();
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
    ...shownColumns.map(column => cellOf(column, stripAnsi(column.read(record).slice(0, 200)))),
  );

  const lines = listedMessage(record, kCountedMax, shownParts()).trimEnd().split('\n');
  const shown = lines.splice(0, wraps ? kLinesMax : 1).join('\n');
  element.msg.textContent = shown.length > kShownMax ? shown.slice(0, kShownMax) + '…' : shown;
  const late = Date.parse(record.append_time) - time;
  if (lines.length) element.more.textContent = '+' + plural(lines.length, 'line');
  else element.more.textContent = late > minute ? duration(late) + ' late' : '';
  element.fields.textContent = fieldsText(record);
}

function layOut() {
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

// Updates the status messages above and below the list, and the empty state.
function showListStatus() {
  const {top, bottom} = reach;
  const above = {
    busy: 'Loading older records …',
    end: 'There are no older records',
    range: 'Widen the time range to search older records',
  };
  const below = {
    busy: 'Reading …',
    end: state.since ? 'End of the selected time range' : 'There are no newer records',
    full: 'Narrow the time range to see more records',
  };
  const failure = reach.error && `The search has failed: ${reach.error}`;
  $('above').textContent = (rows.length && (above[top] || failure)) || '';
  $('below').textContent = (rows.length && !isLive() && (below[bottom] || failure)) || '';
  $('pill').hidden = following || !unseen;
  $('pill-text').textContent = plural(unseen, 'new record');
  list.classList.toggle('refused', Boolean(queryError));
  $('nothing-hint').textContent = hint && `Hint: ${hint}`;

  const isEmpty = !rows.length && !isStale && !queryError;
  const isConnecting = source && !source.isOpen && !denied;
  const isBusy = top === 'busy' || bottom === 'busy' || isConnecting;
  $('nothing').hidden = !isEmpty;
  $('nothing-button').hidden = isBusy || !state.query || Boolean(failure) || isStopped;
  let text = 'There are no records. New ones appear here.';
  if (denied) text = denied;
  else if (isBusy) text = 'Searching …';
  else if (isStopped) text = 'Nothing was found before the search was stopped.';
  else if (failure) text = failure;
  else if (!isLive() || top === 'range') text = 'No matching records in this time range.';
  else if (state.query) text = 'No record matches the filter yet. New ones appear here.';
  $('nothing-text').textContent = text;
  $('nothing-streams').textContent = isEmpty && !denied ? selectionNote() : '';
  if (isEmpty && !isBusy && !failure && !isStopped && state.query) askForHint();
}

function showSelection() {
  for (const element of rowsBox.children)
    element.setAttribute('aria-selected', element.row === selected);
  if (selected) list.setAttribute('aria-activedescendant', 'row' + selected.n);
  else list.removeAttribute('aria-activedescendant');
}

list.addEventListener('click', event => {
  const row = event.target.closest('.row')?.row;
  if (!row?.record || String(getSelection())) return;
  pause();
  choose(row);
  queueMicrotask(() => reveal(row));
});

// Scrolls the row into view. The callers wait for the record's panel, which may shrink the list.
function reveal(row) {
  const top = topOf(row);
  const hiddenBelow = top + heightOf(row) + kRowHeight - list.scrollTop - list.clientHeight;
  if (top < list.scrollTop + kRowHeight) list.scrollTop = top - kRowHeight;
  else if (hiddenBelow > 0) list.scrollTop += hiddenBelow;
}

function scrollToSelected() {
  if (!selected) return;
  // The newest rows may not be drawn yet, and the browser does not scroll beyond the sheet.
  $('sheet').style.height = heightsOf(rows) + 'px';
  list.scrollTop = topOf(selected) - viewHeight / 3;
}

// Returns the record a third down the view, which is where `state.at` is shown.
export function recordInView() {
  let top = kEdge - list.scrollTop;
  const found = rows.find(row => (top += heightOf(row)) > viewHeight / 3 && row.record);
  return (found ?? rows.findLast(row => row.record)).record;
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
  choose(row, isDetailOpen);
  queueMicrotask(() => reveal(row));
}

// Search terms are marked with the CSS Custom Highlight API, which needs no extra elements.
function highlightTerms(wanted) {
  if (!words) return CSS.highlights?.delete('found');
  const ranges = [];
  const boxes = wanted.flatMap(({element}) => [
    element.msg,
    element.fields,
    ...element.cells.children,
  ]);
  if (isDetailOpen) boxes.push(...$('detail-body').querySelectorAll('pre span, dd span'));
  for (const {firstChild: text} of boxes) {
    for (const [startOffset, endOffset] of spansOf(text?.data || '')) {
      ranges.push(
        new StaticRange({startContainer: text, startOffset, endContainer: text, endOffset}),
      );
    }
  }
  CSS.highlights.set('found', new Highlight(...ranges));
}

const cellOf = ({name, width}, ...content) =>
  make('span', {class: 'cell', 'data-field': name, style: `--width: ${width}ch`}, ...content);

let shownLayout = '';

function showColumns() {
  // In a narrow list, the columns of topics would leave no room for the messages of logs.
  const hasRoom = viewWidth > 900 || chosenStreams().every(isTopic);
  fitColumns(viewWidth, hasRoom && chosenStreams().some(isTopic));
  for (const name of kBuiltinColumns) {
    const isRedundant = name === 'stream' && !hasSeveralStreams();
    $('list-box').classList.toggle('no-' + name, omitted.has(name) || isRedundant);
  }
  const layout = JSON.stringify([
    shownColumns,
    rest,
    [...omitted],
    fieldNames().filter(followsMessage),
  ]);
  if (layout === shownLayout) return;
  shownLayout = layout;
  const label = text => make('span', {class: 'cut'}, text);
  $('heads').replaceChildren(
    ...kBuiltinColumns.map(name => make('span', {class: name}, label(name))),
    ...shownColumns.map(column =>
      cellOf(
        column,
        label(column.name),
        !kTopicColumns.includes(column) &&
          iconButton('close', `Remove the column ${column.name}`, () => toggleColumn(column.name)),
      ),
    ),
    make('span', {}, label('message')),
  );
  layOut();
}

$('wrap').onclick = () => {
  $('wrap').setAttribute('aria-pressed', $('wrap').getAttribute('aria-pressed') !== 'true');
  layOut();
};

watch(['rows'], preserveScroll);
watch(['context'], scrollToSelected);
watch(['selection'], showSelection);
watch(['address', 'fields', 'columns', 'streams'], showColumns);
watch(['zone'], layOut);
watch(['rows', 'selection', 'status', 'streams'], draw);
