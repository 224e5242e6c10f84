'use strict';

// ---------------------------------------------------------------- limits
const kRowsMax = 5000;        // rows in the live tail; older rows are dropped
const kRowsReadMax = 20000;   // rows when paging through history
const kCharactersMax = 64e6;  // total across all rows
const kPage = 500;            // records per request
const kShownMax = 2000;       // characters of a record in the list
const kLinesMax = 12;         // lines of a record in the list
const kCountedMax = 64e3;     // characters scanned to count a record's lines
const kHiddenMs = 60e3;       // a hidden page stops following after this time
const kStreamsShownMax = 300;
const kFieldsMax = 300;       // field names listed
const kSampleMax = 1000;      // loaded records sampled for fields
const kValuesMax = 50;        // values per field in the panel
const kCountingMax = 2;       // concurrent count requests; the rest are queued
const kSeriesMax = 8;         // values in the chart; the rest are grouped as "others"
const kSuggestionsMax = 30;
const kDownloadMax = 100000;  // records; the user is told if there are more
const kRecentMax = 15;        // queries; older ones are dropped
const kSavedMax = 100;        // queries; saving more fails

// ---------------------------------------------------------------- helpers
const $ = id => document.getElementById(id);
const second = 1000;
const minute = 60 * second;
const hour = 60 * minute;
const day = 24 * hour;

// Creates an element. Children are elements or text, so a record cannot inject markup.
function make(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) element.addEventListener(name.slice(2), value);
    else element.setAttribute(name, value);
  }
  element.append(...children);
  return element;
}

function makeSvg(tag, attributes = {}) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

function icon(name) {
  const svg = makeSvg('svg', {class: 'icon', 'aria-hidden': 'true'});
  svg.append(makeSvg('use', {href: '#i-' + name}));
  return svg;
}

const iconButton = (name, title, onclick, more = {}) => make('button',
  {class: 'small', 'data-action': name, title, 'aria-label': title, onclick, ...more}, icon(name));

// Replaces the children of `box` if the new ones differ. The focus stays on the control with the same
// `data-key`.
function updateChildren(box, children) {
  const isSame = (child, i) => child.isEqualNode(box.children[i]);
  if (children.length === box.children.length && children.every(isSame)) return;
  const key = box.contains(document.activeElement) && document.activeElement.dataset.key;
  box.replaceChildren(...children);
  if (key) box.querySelector(`[data-key="${CSS.escape(key)}"]`)?.focus({preventScroll: true});
}

// Turns the buttons in `box` into a toggle group. `use` receives the selected value.
function makeSwitch(box, value, use) {
  const mark = chosen => {
    for (const button of box.children) button.setAttribute('aria-pressed', button.value === chosen);
  };
  for (const button of box.children) {
    button.onclick = () => {
      mark(button.value);
      use(button.value);
    };
  }
  mark(value);
}

// Positions a menu below its button. `prepare` populates the menu before it opens.
function makeMenu(menu, button, prepare = () => {}) {
  menu.addEventListener('beforetoggle', event => {
    if (event.newState !== 'open') return;
    const {bottom, left} = button.getBoundingClientRect();
    const width = parseFloat(getComputedStyle(menu).width);
    menu.style.top = bottom + 6 + 'px';
    menu.style.left = Math.max(8, Math.min(left, innerWidth - width - 8)) + 'px';
    menu.style.maxHeight = `calc(100dvh - ${bottom + 14}px)`;
    prepare();
  });
}

const formatCount = n => n.toLocaleString('en');
const plural = (n, noun) => `${formatCount(n)} ${noun}${n === 1 ? '' : 's'}`;
const padTwo = n => String(n).padStart(2, '0');
const sum = numbers => numbers.reduce((all, one) => all + one, 0);

// 950, 1.2k, 34M
function formatCompact(n) {
  for (const [unit, size] of [['G', 1e9], ['M', 1e6], ['k', 1e3]]) {
    if (n >= size) return (n / size).toFixed(n < 10 * size ? 1 : 0) + unit;
  }
  return n < 10 && n % 1 ? n.toFixed(1) : String(Math.round(n));
}

function bytes(n) {
  let unit = 0;
  for (; n >= 1024 && unit < 5; ++unit) n /= 1024;
  return n.toFixed(n < 10 && unit ? 1 : 0) + ' ' + ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][unit];
}

function duration(ms) {
  for (const [unit, size] of [['d', day], ['h', hour], ['min', minute], ['s', second]]) {
    if (ms >= size) return Math.floor(ms / size) + ' ' + unit;
  }
  return Math.max(0, Math.round(ms)) + ' ms';
}

// Reads or writes localStorage, which some browsers block.
function localSetting(name, value) {
  try {
    if (value !== undefined) localStorage.setItem(name, value);
    return localStorage.getItem(name);
  } catch {
    return value;
  }
}

// Loads a list from localStorage and drops invalid items.
function loadList(name, isValid = item => typeof item === 'string') {
  try {
    return JSON.parse(localSetting(name)).filter(isValid);
  } catch {
    return [];
  }
}

// displayDate() returns a Date whose UTC fields hold the time to display, in UTC or local time.
let isUtc = localSetting('utc') === 'true';
const offsetAt = ms => isUtc ? 0 : new Date(ms).getTimezoneOffset() * minute;
const displayDate = ms => new Date(ms - offsetAt(ms));
// Formats the UTC offset, for example +05:30.
function offsetText(ms) {
  const minutes = Math.abs(offsetAt(ms)) / minute;
  return `${offsetAt(ms) > 0 ? '-' : '+'}${padTwo(Math.floor(minutes / 60))}:${padTwo(minutes % 60)}`;
}

const months = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];
const dateOf = ms => `${months[displayDate(ms).getUTCMonth()]} ${padTwo(displayDate(ms).getUTCDate())}`;
const dayOf = ms => Math.floor((ms - offsetAt(ms)) / day);

function clock(ms, {date = dayOf(ms) !== dayOf(Date.now()), seconds = true, millis = false} = {}) {
  const time = displayDate(ms);
  let text = `${padTwo(time.getUTCHours())}:${padTwo(time.getUTCMinutes())}`;
  if (seconds) text += ':' + padTwo(time.getUTCSeconds());
  if (millis) text += '.' + String(time.getUTCMilliseconds()).padStart(3, '0');
  return date ? `${dateOf(ms)} ${text}` : text;
}

// Strips ANSI escape sequences.
const stripAnsi = text => text.replace(/\x1b\[[0-9;?]*[ -/]*[@-~]/g, '');

let toastTimer;
function showToast(text) {
  $('toast').textContent = text;
  $('toast').hidden = false;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => $('toast').hidden = true, 2 * second);
}

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // The Clipboard API is available only over HTTPS and on localhost.
    const area = make('textarea');
    area.value = text;
    document.body.append(area);
    area.select();
    document.execCommand('copy');
    area.remove();
  }
  showToast('Copied');
}

// ---------------------------------------------------------------- view state and URL
// Without `since`, `until` and `at` the page is live; `span` is then the chart's time range.
// `at` is STREAM/SHARD/OFFSET: a record that is shown with its context.
// `by` is the field that the chart is grouped by. `order` applies only between `since` and `until`.
// `tab` is 'records' or 'patterns', or empty for the default of the query.
const state = {};
const kSpan = 15 * minute;

function readAddress() {
  const given = new URLSearchParams(location.hash.slice(1));
  state.streams = given.get('streams') || '*';
  state.query = given.get('q') || '';
  state.span = Number(given.get('span')) * second || kSpan;
  state.since = Date.parse(given.get('since')) || null;
  state.until = state.since && (Date.parse(given.get('until')) || now());
  state.at = given.get('at');
  state.tab = ['records', 'patterns'].find(tab => tab === given.get('tab')) || '';
  state.order = given.get('order') === 'event-time' ? 'event-time' : 'append-time';
  state.by = canCountBy(given.get('by') || '') ? given.get('by') : 'level';
}

const isoTime = ms => new Date(ms).toISOString();

function addressOf({streams, query, span, since, until, at, by, order, tab}) {
  const parts = {q: query, at, tab};
  if (by !== 'level') parts.by = by;
  if (order === 'event-time') parts.order = order;
  if (streams !== '*') parts.streams = streams;
  if (since) Object.assign(parts, {since: isoTime(since), until: isoTime(until)});
  else if (!at && span !== kSpan) parts.span = span / second;
  const readable = text => encodeURIComponent(text).replace(/%20/g, '+')
    .replace(/%2C/g, ',').replace(/%2F/g, '/').replace(/%3A/g, ':');
  return '#' + Object.entries(parts).filter(([, value]) => value)
    .map(([name, value]) => `${name}=${readable(value)}`).join('&');
}

const isLive = () => !state.since && !state.at;
const isByEventTime = () => state.order === 'event-time' && Boolean(state.since) && !state.at;

function go(change) {
  denied = '';
  const {rest} = splitPipeline(state.query);
  Object.assign(state, change);
  if (change.at || splitPipeline(state.query).rest !== rest) state.tab = '';
  history.pushState(null, '', addressOf(state));
  show();
}

const live = {since: null, until: null, at: null};

// ---------------------------------------------------------------- login
// {name, header}: the user name and the Authorization header. The login is kept until the tab
// closes. Unlike credentials cached by the browser, it cannot be used by cross-site requests. New
// tabs obtain it from open tabs.
let login = null;
try {
  login = JSON.parse(sessionStorage.getItem('login'));
} catch {
  // The browser may block sessionStorage.
}
const tabs = new BroadcastChannel('login');
tabs.onmessage = ({data}) => {
  if (data === 'ask') {
    if (login) tabs.postMessage(login);
  } else if (data === 'forget') {
    storeLogin(null);
    location.reload();
  } else if ($('login').open && !$('login-name').value) {
    useLogin(data);
  }
};

function storeLogin(found) {
  login = found;
  try {
    if (login) sessionStorage.setItem('login', JSON.stringify(login));
    else sessionStorage.removeItem('login');
  } catch {
    // The user logs in again after a reload.
  }
}

function useLogin(found) {
  storeLogin(found);
  $('login').close();
  showUser();
  show();
  pollCluster();
  pollStreams();
}

function showUser() {
  $('logout').hidden = !login;
  $('logout').textContent = login ? `Log out ${login.name}` : '';
}

function askForLogin(why) {
  if ($('login').open) return;
  // Omit the error if it only says that a login is required.
  $('login-error').textContent = login || !/^(log in|authentication required)/.test(why) ? why : '';
  storeLogin(null);
  showUser();
  $('login').showModal();
  tabs.postMessage('ask');
}

// The page requires a login, so the dialog cannot be dismissed.
$('login').addEventListener('cancel', event => event.preventDefault());
// Accepts a connection string: lignum://NAME:KEY@ADDRESSES/CLUSTER-KEY
$('login-form').addEventListener('paste', event => {
  const line = event.clipboardData.getData('text').trim().match(/^lignum:\/\/([^:]+):([^@/]+)/);
  if (!line) return;
  event.preventDefault();
  [, $('login-name').value, $('login-key').value] = line;
});
$('login-form').addEventListener('submit', async event => {
  event.preventDefault();
  const name = $('login-name').value.trim();
  const text = new TextEncoder().encode(`${name}:${$('login-key').value.trim()}`);
  const found = {name, header: `Basic ${btoa(String.fromCharCode(...text))}`};
  try {
    const headers = {Authorization: found.header};
    const response = await fetch('/v1/cluster', {headers, credentials: 'omit'});
    if (!response.ok) throw await httpErrorOf(response);
    $('login-form').reset();
    useLogin(found);
  } catch (error) {
    $('login-error').textContent = errorMessageOf(error);
  }
});
$('logout').onclick = () => {
  tabs.postMessage('forget');
  storeLogin(null);
  location.reload();
};

// ---------------------------------------------------------------- HTTP client
class HttpError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

async function httpErrorOf(response) {
  const text = await response.text();
  try {
    return new HttpError(response.status, JSON.parse(text).error);
  } catch {
    const what = `the server returned ${response.status} ${text.slice(0, 300)}`;
    return new HttpError(response.status, what);
  }
}

async function get(path, signal, headers = {}) {
  if (login) headers.Authorization = login.header;
  // Prevent the browser from sending cached credentials or prompting for them.
  const response = await fetch(path, {signal, headers, credentials: 'omit'});
  if (response.ok) return response;
  const httpError = await httpErrorOf(response);
  if (httpError.status === 401) askForLogin(httpError.message);
  throw httpError;
}

const errorMessageOf = error => error.status ? error.message : 'cannot connect to this node';

// Relative times use the server's clock, which may differ from the browser's.
let clockSkew = 0;
const now = () => Date.now() + clockSkew;
function updateClockSkew(response) {
  const difference = Date.parse(response.headers.get('Date')) + 500 - Date.now();
  clockSkew = Math.abs(difference) > 2 * second ? difference : 0;
}

function pathOf(names, what, parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value);
  const encoded = names.split(',').map(encodeURIComponent).join(',');
  return `/v1/streams/${encoded}/${what}?${new URLSearchParams(given)}`;
}

function parse(line) {
  try {
    return JSON.parse(line);
  } catch {
    return {msg: line, fields: {}, level: null};
  }
}

const rowsOf = lines =>
  lines.filter(Boolean).map(line => ({record: parse(line), size: line.length}));

const gapText = ({stream, shard, from, to, reason}) =>
  `Offsets ${from} to ${to - 1} of ${stream}/${shard} ` +
      (reason === 'trimmed' ? 'were deleted' : 'cannot be read');

// Reads records and passes their rows to `take` as they arrive. Returns the cursor to resume from.
async function readRecords(names, parameters, signal, take) {
  const response = await get(pathOf(names, 'records', parameters), signal);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  let cursor = null;
  for (;;) {
    const {value, done} = await reader.read();
    const lines = (rest + (value || '')).split('\n');
    rest = done ? '' : lines.pop();
    const isNotice = line => /^\{"(gap|warning)":/.test(line);
    for (const {gap, warning} of lines.filter(isNotice).map(parse)) {
      showToast(gap ? gapText(gap) : warning.message);
    }
    const found = rowsOf(lines.filter(line => !isNotice(line)));
    if (found.at(-1)?.record.cursor) cursor = found.pop().record.cursor;
    if (found.length) take(found);
    if (done) return cursor;
  }
}

// ---------------------------------------------------------------- records in memory
// A row is {n, size, record} or {n, size, note, tone, time}. `n` is a consecutive number that can
// be negative; `size` is in characters. Visible rows have an `element`, and wrapped rows a
// `height`.
let rows = [];
let waiting = [];      // rows that arrived and are not in `rows` yet
let unseen = 0;        // rows that arrived since the user paused
let following = true;  // keeps the newest record in view
let isStale = false;   // the rows belong to the previous view
let staleTimer;

const positionOf = record => `${record.stream}/${record.shard}/${record.offset}`;
const timeOf = ({event_time: time}) => /^\d+$/.test(time) ? Number(time) : Date.parse(time);

function clearRows() {
  isStale = false;
  rows = [];
  waiting = [];
  unseen = 0;
  if (!state.at) choose(null);
  list.scrollTop = lastTop = 0;
  draw();
}

// Called before the view changes. The old rows remain for up to 400 ms to avoid flicker.
function invalidateRows() {
  isStale = true;
  waiting = [];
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

const isFull = max =>
  !isStale && (rows.length >= max || sum(rows.map(row => row.size)) > kCharactersMax);

function appendRows(added, max) {
  if (isStale) clearRows();
  let n = rows.length ? rows.at(-1).n : 0;
  for (const row of added) {
    row.n = ++n;
    rows.push(row);
  }
  if (trimRows(rows, max)) reach.top = '';  // What was dropped can be read again.
  draw();
}

// `added` is ordered newest first.
function prependRows(added) {
  if (isStale) clearRows();
  let n = rows.length ? rows[0].n : 0;
  for (const row of added) row.n = --n;
  rows = added.reverse().concat(rows);
  preserveScroll(added);
  draw();
}

// Queues rows from the live tail until the next frame, or until the user resumes.
function receive(added) {
  waiting = waiting.concat(added);
  if (!following) unseen += added.length;
  trimRows(waiting, kRowsMax);  // The page may be hidden, or paused for long.
  draw();
}

// Inserts a notice between the records.
function note(text, tone = '') {
  const last = waiting.at(-1) || rows.at(-1);
  if (last?.note !== text) receive([{note: text, tone, time: now(), size: text.length}]);
}

// ---------------------------------------------------------------- record parsing
const kBinary = '(binary) ';
// The file position that the agent records for its own use.
const kPosition = 'file_position';
// Members of a JSON message that duplicate the record's built-in attributes.
const kBuiltinMembers = /^(msg|message|level|time|ts|timestamp|@timestamp)$/;

const textOf = value => typeof value === 'string' ? value : value === null ? '' : kBinary + value?.base64;

function jsonOf(text) {
  if (!text.startsWith('{')) return null;
  // Preserve all digits of large numbers such as IDs.
  const exact = (key, value, context) =>
    Math.abs(value) > Number.MAX_SAFE_INTEGER && context?.source && typeof value === 'number' ?
      JSON.rawJSON(context.source) : value;
  try {
    return JSON.parse(text, /\d{16}/.test(text) ? exact : undefined);
  } catch {
    return null;
  }
}

// Flattens JSON into fields: {"user":{"id":7}} becomes user.id=7.
function membersOf(value, name = '') {
  if (JSON.isRawJSON?.(value)) return [[name, value.rawJSON]];
  if (value === null || typeof value !== 'object') return [[name, String(value)]];
  if (Array.isArray(value)) return value.flatMap(item => membersOf(item, name));
  const inner = key => name ? `${name}.${key}` : key;
  return Object.entries(value).flatMap(([key, member]) => membersOf(member, inner(key)));
}

// The logfmt pairs of a message, as [name, value] (docs/query.md).
function pairsOf(message) {
  if (message.startsWith('{') || !message.includes('=')) return [];
  const token = /"(?:[^"\\]|\\.)*"|([\w.\/@$\x80-\uffff-]+)=(?!=)(?:"((?:[^"\\]|\\.?)*)"?|([^ \t\r\n]*))|[^ \t\r\n]+/gs;
  const unescaped = text => text.replace(/\\(["\\\/bfnrt]|u[\da-fA-F]{4})/g, one => JSON.parse(`"${one}"`));
  return [...stripAnsi(message).matchAll(token)].filter(([, name]) => name)
    .map(([, name, inQuotes, bare]) => [name, bare ?? unescaped(inQuotes)]);
}

// Returns {message, fields, inMessage}. `fields` maps each name, as a query writes it, to its values.
// If the message is JSON with a member msg, `message` is this member. Otherwise `inMessage` names the
// fields that can be read in `message`.
const partsCache = new WeakMap();
function partsOf(record) {
  if (partsCache.has(record)) return partsCache.get(record);
  const parts = {message: textOf(record.msg), fields: new Map(), inMessage: new Set()};
  const add = ([name, value]) => parts.fields.get(name)?.push(value) || parts.fields.set(name, [value]);
  if (record.key !== null && record.key !== undefined) add(['key', textOf(record.key)]);
  for (const [name, values] of Object.entries(record.fields || {})) {
    for (const text of [values].flat().map(textOf)) {
      const members = membersOf(jsonOf(text) || {}, name);
      (members.length ? members : [[name, text]]).forEach(add);
    }
  }
  const json = jsonOf(parts.message) || {};
  const inner = [json.msg, json.message].find(text => typeof text === 'string');
  const pairs = pairsOf(parts.message).filter(([name]) => !Object.hasOwn(record.fields || {}, name));
  const members = [...membersOf(json), ...pairs];
  for (const member of members.filter(([name]) => !kBuiltinMembers.test(name))) {
    add(member);
    if (!inner) parts.inMessage.add(member[0]);
  }
  if (inner) parts.message = inner;
  partsCache.set(record, parts);
  return parts;
}

const valuesOf = (record, name) =>
  name === 'level' ? [record.level].filter(Boolean) : partsOf(record).fields.get(name) || [];

// At most `max` characters of the message.
const messageOf = (record, max = Infinity) => stripAnsi(partsOf(record).message.slice(0, max));

const loadedRecords = () => isStale ? [] : rows.filter(row => row.record).map(row => row.record);

// ---------------------------------------------------------------- record list
// Only the rows in view, and some above and below, have elements.
const list = $('list');
const rowsBox = $('rows');
const narrow = matchMedia('(max-width: 760px)');
const kEdge = 28;          // height of #above
const kRowHeight = 22;     // of rows that are not wrapped
const kOverscan = 200;
let wraps = false;
let wrapColumns = 80;      // characters in a wrapped line, roughly
let viewHeight = 0;
let viewWidth = 0;
let isDrawing = false;
let drawnAt = 0;
let lastTop = 0;           // the last scroll position
let selected = null;       // a row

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
  return row.height = (narrow.matches ? 31 : 2) + 20 * Math.min(kLinesMax, lines);
}

const heightsOf = rows => sum(rows.map(heightOf));
const topOf = row => kEdge + heightsOf(rows.slice(0, row.n - rows[0].n));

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
  const part = name => element[name] = make('span', {class: name});
  element.append(part('time'), part('level'), part('stream'), part('cells'), part('text'));
  element.text.append(part('msg'), part('more'), part('fields'));
  return element;
}

// Maps each level to its color group.
const groups = {error: 'error', critical: 'error', alert: 'error', fatal: 'error', warn: 'warn',
                notice: 'info', info: 'info', debug: 'debug', trace: 'debug'};
const groupOf = level => groups[level] || 'none';

// Derives a stable hue from a stream name.
function hueOf(name) {
  let hash = 7;
  for (const c of name || '') hash = (hash * 31 + c.charCodeAt(0)) % 3600;
  return hash / 10;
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
    for (const part of ['level', 'stream', 'cells', 'more', 'fields']) element[part].textContent = '';
    element.msg.textContent = row.note;
    return;
  }
  element.dataset.position = positionOf(record);
  element.level.textContent = record.level === 'critical' ? 'crit' : record.level || '';
  element.stream.textContent = record.stream;
  element.stream.style.setProperty('--hue', hueOf(record.stream));
  element.cells.replaceChildren(...shownColumns.map(column =>
    cellOf(column, stripAnsi(valuesOf(record, column.name).join(', ').slice(0, 200)))));

  const lines = messageOf(record, kCountedMax).trimEnd().split('\n');
  const shown = lines.splice(0, wraps ? kLinesMax : 1).join('\n');
  element.msg.textContent = shown.length > kShownMax ? shown.slice(0, kShownMax) + '…' : shown;
  const late = Date.parse(record.time) - time;
  if (lines.length) element.more.textContent = '+' + plural(lines.length, 'line');
  else element.more.textContent = late > minute ? duration(late) + ' late' : '';
  element.fields.textContent = fieldsText(record);
}

// Formats a record's fields for the list. Fields that match a search term come first. Long values,
// such as stack traces, are trimmed to the text around the match.
function fieldsText(record) {
  const kLong = 100;
  const found = [];
  const others = [];
  const {fields, inMessage} = partsOf(record);
  for (const [name, values] of fields) {
    if (inMessage.has(name) || columns.includes(name)) continue;
    const text = stripAnsi(values.join(', '));
    const at = name === kPosition ? -1 : spansOf(text)[0]?.[0] ?? -1;
    if (at < 0 && !followsMessage(name)) continue;
    const begin = at + 30 > kLong ? at - 30 : 0;
    const part = text.slice(begin, begin + kLong).replace(/\s+/g, ' ');
    (at < 0 ? others : found).push(`${name}=${begin ? '…' : ''}${part}`);
  }
  return [...found, ...others].slice(0, 12).join(' ');
}

// The form in which the server compares text (docs/query.md, "Words and case"). Returns {form, spans};
// `spans` has the [start, end] in `text` of each unit of `form`, and is null if they are the same.
function normalized(text, isFolded) {
  if (!/[^\0-\x7f]/.test(text)) return {form: isFolded ? text.toLowerCase() : text, spans: null};
  const fold = c => c.toLowerCase().toUpperCase().toLowerCase();
  let form = '';
  const spans = [];
  for (const {index, 0: cluster} of text.matchAll(/.[\p{M}\u1160-\u11ff\uff9e\uff9f]*/gsu)) {
    let part = cluster.replace(/(?!\u200b)[\p{Cf}\ufe00-\ufe0f\u{e0100}-\u{e01ef}]/gu, '')
      .replace(/[\p{L}\p{Nd}\p{Zs}\uff00-\uffef]/gu, c => c.normalize('NFKD'));
    if (isFolded) part = [...part].map(fold).join('').replace(/i\u0307+/g, 'i');
    form += part.normalize('NFC');
    while (spans.length < form.length) spans.push([index, index + cluster.length]);
  }
  return {form, spans};
}

const kUnspaced = String.raw`[\u0e00-\u0eff\u1000-\u109f\u1100-\u11ff\u1780-\u17ff\u1950-\u19df` +
    String.raw`\u1a20-\u1aaf\u3000-\ua4cf\ua960-\ua97f\ua9e0-\ua9ff\uaa60-\uaadf\uac00-\ud7ff` +
    String.raw`\uf900-\ufaff\u{1aff0}-\u{1b16f}\u{20000}-\u{3ffff}]`;
const kInWord = String.raw`(?:[_\p{Nd}]|(?!${kUnspaced})[\p{L}\p{Nl}])`;
const kBoundary = String.raw`(?!\p{M})(?:(?!${kInWord})|(?<!${kInWord}\p{M}*))`;

// Returns {isFolded, pattern}, where the pattern matches normalized text, or null for an empty
// term.
function wordOf(text, hasWildcards) {
  const isFolded = !/[\p{Lu}\p{Lt}]/u.test(text);
  const parts = (hasWildcards ? text.split('*') : [text])
    .map(part => normalized(part, isFolded).form.replace(/[.*+?^${}()|[\]\\]/g, '\\$&'));
  const body = parts.filter(Boolean).join('\\S*?');
  const start = parts[0] && String.raw`(?:${kBoundary}|(?<=\d\d[Tt])(?=\d\d))`;
  const end = parts.at(-1) && String.raw`(?:${kBoundary}|(?<=\d\d)(?=[Tt]\d\d))`;
  return body ? {isFolded, pattern: new RegExp(start + body + end, 'gu')} : null;
}

// The [start, end] of each word of the filter in `text`, from left to right.
function spansOf(text) {
  const forms = [];
  return (words || []).flatMap(({isFolded, pattern}) => {
    const {form, spans} = forms[+isFolded] ??= normalized(text, isFolded);
    return [...form.matchAll(pattern)].map(({index, 0: {length}}) =>
      spans ? [spans[index][0], spans[index + length - 1][1]] : [index, index + length]);
  }).sort((a, b) => a[0] - b[0]);
}

// Search terms are marked with the CSS Custom Highlight API, which needs no extra elements.
let words = null;
function findWords(query) {
  // Match quoted phrases and words, except negated ones. Text such as id=7 also counts as a word.
  const phrase = /(?<=^|[\s(]|msg:|message:)"((?:[^"\\]|\\.)+)"(?=$|[\s)])/g;
  const word = /(?<=^|[\s(])([^\s"'`()~!-][^\s"'`()]*)(?=$|[\s)])/g;
  const bare = [...query.replace(/"[^"]*"/g, '""').matchAll(word)]
    .map(match => match[1].replace(/^(msg|message):/, ''))
    .filter(text => !/^(AND|OR|NOT|and|or|&&|\|\|)$/.test(text));
  const found = [...[...query.matchAll(phrase)].map(match => wordOf(match[1].replace(/\\(["\\])/g, '$1'), false)),
                 ...bare.map(text => wordOf(text, true))].filter(Boolean);
  words = found.length && window.Highlight ? found : null;
  if (!words) CSS.highlights?.delete('found');
}

function highlightTerms(wanted) {
  if (!words) return;
  const ranges = [];
  const boxes = wanted.flatMap(({element}) =>
    [element.msg, element.fields, ...element.cells.children]);
  if (!$('detail').hidden) boxes.push(...$('detail-body').querySelectorAll('pre, dd span'));
  for (const {firstChild: text} of boxes) {
    for (const [startOffset, endOffset] of spansOf(text?.data || '')) {
      ranges.push(new StaticRange({startContainer: text, startOffset, endContainer: text, endOffset}));
    }
  }
  CSS.highlights.set('found', new Highlight(...ranges));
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

list.addEventListener('scroll', () => {
  if (list.scrollTop === lastTop) return;  // drawNow() has scrolled.
  const isUp = list.scrollTop < lastTop;
  const below = list.scrollHeight - list.clientHeight - list.scrollTop;
  lastTop = list.scrollTop;
  if (isUp && below > 4) pause();
  else if (!isUp && below < 2 && isLive()) resume();
  draw();
  if (list.scrollTop < kOverscan) readOlder();
  if (below < 2 * kOverscan) readNewer();
}, {passive: true});

function pause() {
  if (!following) return;
  following = false;
  unseen = waiting.length;
  showLive();
}

function resume() {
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
  $('above').textContent = rows.length && above[top] || '';
  $('below').textContent = rows.length && !isLive() && below[bottom] || '';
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

// Asks the server why the query has no results, for example because of an unknown field.
async function askForHint() {
  const {signal} = current;
  if (hintedFor === signal) return;
  hintedFor = signal;
  try {
    const response = await get(pathOf(state.streams, 'hint', {query: recordQuery()}), signal);
    const {hint} = await response.json();
    if (!signal.aborted) $('nothing-hint').textContent = hint ? `Hint: ${hint}` : '';
  } catch {
    // Hints are best effort.
  }
}

// ---------------------------------------------------------------- reading
let source = null;                    // ends the live tail; `isOpen` while records may come
let denied = '';                      // the permission error, if any
let lastId = '';                      // the event ID from which a new tail resumes
let retryTimer;
let retryMs = second;
let current = new AbortController();  // cancels all requests of the current view
let hintedFor = null;                 // the signal of `current` when a hint was asked for
// The paging state of each end of the list: '' (more may exist), 'busy', 'end' or 'full'.
const reach = {top: '', bottom: '', cursor: null, since: null};

// Loads and renders the view that `state` describes.
function show() {
  current.abort();
  current = new AbortController();
  clearTimeout(retryTimer);
  source?.abort();
  source = null;
  lastId = '';
  Object.assign(reach, {top: '', bottom: '', cursor: null, since: null});
  following = isLive();
  showError('');
  $('nothing-hint').textContent = '';
  findWords(filterTerms());
  invalidateRows();
  invalidateCounts();
  invalidateValues();
  invalidateResults();
  if (state.at) {
    showAround();
  } else if (state.since) {
    readCounts();
    readNewer();
  } else {
    follow();
  }
  showControls();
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
    const path = pathOf(state.streams, 'records', {query: recordQuery(), after});
    const response = await get(path, tail.signal, {Accept: 'text/event-stream'});
    tail.isOpen = true;
    retryMs = second;
    denied = '';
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
    if (error.status === 400) return showError(error.message);
    if (error.status === 401) return;
    if (error.status === 403) deny(error.message);
    else if (!error.status) setConnected(false);
    // A stream that does not exist yet may be created.
    else if (error.status !== 404) note(error.message, 'bad');
  }
  if (tail !== source) return;
  tail.isOpen = false;
  draw();
  scheduleReconnect();
}

function deny(why) {
  denied = why;
  Object.assign(chart, {bars: new Map(), isBusy: false});
  $('chart-note').textContent = '';
  drawChart();
  showLive();
  showResult();
}

function handleEvent({event, data}) {
  if (event === 'message') {
    const arrivals = rowsOf(data);
    for (const {record} of arrivals) countLive(record);
    return receive(arrivals);
  }
  const payload = parse(data[0]);
  if (event === 'gap') {
    const {stream, shard, from, to, reason} = payload;
    note(`Records of ${stream}/${shard} were deleted before they could be shown: ` +
         `offsets ${from} to ${to}${reason ? `, ${reason}` : ''}`, 'bad');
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
  retryTimer = setTimeout(() => lastId ? follow(lastId) : show(), retryMs);
  retryMs = Math.min(15 * second, retryMs * 2);
}

// Runs `read`, which returns the new paging state of `side`.
async function reading(side, read) {
  const {signal} = current;
  reach[side] = 'busy';
  draw();
  let result = '';
  try {
    result = await read(signal);
    denied = '';
    if (!signal.aborted && !hasResult()) recordRecentQuery();
  } catch (error) {
    if (signal.aborted) return;
    if (error.status === 400) showError(error.message);
    else if (error.status === 403) deny(error.message);
    else if (error.status !== 404 && error.status !== 401) showToast(errorMessageOf(error));
  }
  if (signal.aborted) return;
  reach[side] = result;
  if (isStale) clearRows();
  sampleFields();
  draw();
}

// Returns a server timestamp plus one microsecond, formatted as a request parameter.
function justAfter(time) {
  const seconds = BigInt(Date.parse(time.slice(0, 19) + 'Z')) / 1000n;
  const micros = seconds * 1000000n + BigInt(time.slice(20, 26)) + 1n;
  return `@${micros / 1000000n}.${String(micros % 1000000n).padStart(6, '0')}`;
}

async function readOlder() {
  if (reach.top || state.since || isFull(following ? kRowsMax : kRowsReadMax)) return;
  const present = () => isStale ? [] : rows.filter(row => row.record);
  const oldest = present()[0]?.record;
  const parameters = {query: recordQuery(), reverse: 'true', limit: kPage};
  if (oldest) {
    Object.assign(parameters, {until: oldest.time, by: 'append'});
    // Records in one batch share an append time. The last page may have ended inside a batch, so
    // read again from the first record with this time.
    if (oldest.time !== reach.since) {
      parameters.until = justAfter(oldest.time);
      parameters.limit += present().filter(({record}) => record.time === oldest.time).length;
    }
  }
  await reading('top', async signal => {
    let found = 0;
    await readRecords(state.streams, parameters, signal, read => {
      found += read.length;
      // The tail may have shown some of them already.
      const shown = [...present(), ...waiting].filter(row => row.record);
      const positions = new Set(shown.map(({record}) => positionOf(record)));
      const older = read.filter(({record}) => !positions.has(positionOf(record)));
      if (older.length && !signal.aborted) prependRows(older);
    });
    return found < parameters.limit ? 'end' : '';
  });
}

async function readNewer() {
  if (reach.bottom || isLive()) return;
  if (isFull(kRowsReadMax)) {
    reach.bottom = 'full';
    return draw();
  }
  if (isByEventTime()) return readLater();
  const parameters = {query: recordQuery(), limit: kPage, cursor: 'true'};
  if (state.until) parameters.until = isoTime(state.until);
  if (reach.cursor) parameters.after = reach.cursor;
  else if (state.at) Object.assign(parameters, {since: reach.since, by: 'append'});
  else parameters.since = isoTime(state.since);
  await reading('bottom', async signal => {
    let found = 0;
    const cursor = await readRecords(state.streams, parameters, signal, read => {
      found += read.length;
      // A cursor does not encode `since`.
      const matching = read.filter(({record}) => !state.since || timeOf(record) >= state.since);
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
  const parameters = {query: recordQuery(), order: state.order, since: isoTime(since),
                      until: isoTime(state.until), limit: kPage + known.size};
  await reading('bottom', async signal => {
    let found = 0;
    await readRecords(state.streams, parameters, signal, read => {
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
    const take = read => record = read[0].record;
    await readRecords(stream, {shard, from: offset, limit: 1}, signal, take);
    return record?.offset === Number(offset) ? '' : 'end';
  });
  if (signal.aborted) return;
  if (reach.bottom) return showToast('This record no longer exists');
  if (!record) return;
  reach.since = record.time;
  chart.center = timeOf(record);
  readCounts();
  let row;
  // A large batch shares one append time, so the record may be on a later page.
  while (!row && !reach.bottom && !signal.aborted) {
    await readNewer();
    row = rows.find(row => row.record && positionOf(row.record) === state.at);
  }
  if (!row || signal.aborted) return;
  choose(row);
  await readOlder();
  if (!signal.aborted) list.scrollTop = topOf(row) - viewHeight / 3;
}

// A hidden page closes its connection, because browsers allow only six per host.
let hiddenTimer;
document.addEventListener('visibilitychange', () => {
  clearTimeout(hiddenTimer);
  if (document.hidden) {
    hiddenTimer = setTimeout(() => {
      if (!source || !following) return;
      source.abort();
      source = null;
    }, kHiddenMs);
    return;
  }
  if (!source && isLive()) show();
  pollCluster();
  pollStreams();
});

// ---------------------------------------------------------------- chart
// The level groups in stacking order, bottom first: [legend label, query].
const kGroups = {
  error: ['errors', 'level:>=error'],
  warn: ['warnings', 'level:warn'],
  info: ['info', 'level:info..notice'],
  debug: ['debug', 'level:trace..debug'],
  none: ['no level', '-level:*'],
};
// A bar maps keys to counts. A key is a group of levels; or the value of a field, null for records
// without the field, or kOthers.
const kOthers = Symbol('others');

const kSteps = [1, 2, 5, 10, 15, 30].map(n => n * second).concat(
  [1, 2, 5, 10, 15, 30].map(n => n * minute), [1, 2, 3, 6, 12].map(n => n * hour),
  [1, 7, 30].map(n => n * day));
const kBarsMax = 120;

// The server's tzdata may lack the name of the browser's zone. Bars then use its present offset.
let isZoneUnknown = false;
const barOffsetAt = ms => offsetAt(isZoneUnknown ? Date.now() : ms);
function zoneName() {
  if (isUtc) return 'UTC';
  return isZoneUnknown ? offsetText(Date.now()) : Intl.DateTimeFormat().resolvedOptions().timeZone;
}

// The start of the bar that contains a time, as the server defines it (docs/query.md, "Intervals of counts").
function barStart(time, step) {
  const origin = step % (7 * day) ? 0 : 4 * day;
  const offset = barOffsetAt(time);
  const shown = Math.floor((time - offset - origin) / step) * step + origin;
  if (step % day === 0 && !isUtc && !isZoneUnknown) {
    const date = new Date(shown);
    return new Date(date.getUTCFullYear(), date.getUTCMonth(), date.getUTCDate()).getTime();
  }
  let [before, after] = [shown + offset, Math.floor(time)];
  if (barOffsetAt(before) === offset) return before;
  while (after - before > 1) {
    const middle = Math.floor((before + after) / 2);
    if (barOffsetAt(middle) === offset) after = middle;
    else before = middle;
  }
  return before - barOffsetAt(before) < shown ? after : barStart(before, step);
}

// A daylight saving transition makes a bar shorter or longer.
function barEnd(start, step) {
  const ends = [0.5, 1, 1.5, 2].map(bars => barStart(start + bars * step, step));
  return ends.find(end => end > start) ?? start + step;
}

const chart = {
  from: 0,
  to: 0,
  step: second,
  hasRange: false,      // `from` and `to` match the current `state`
  bars: new Map(),      // start -> bar
  values: null,         // values with their own series; null until the server responds
  hasOthers: false,
  liveSince: Infinity,  // later records are counted as they arrive, not by the server
  center: null,         // time of the record that `state.at` names
  isBusy: false,        // the old bars are dimmed until the new counts arrive
  isComplete: true,
  request: null,
  add(time, key, count) {
    if (this.values && typeof key === 'string' && !this.values.includes(key)) {
      // A new value may already be included in "others", so its own count would be too low.
      if (this.hasOthers || this.values.length >= kSeriesMax) key = kOthers;
      else this.values.push(key);
    }
    this.hasOthers ||= key === kOthers;
    const start = barStart(time, this.step);
    if (!this.bars.has(start)) this.bars.set(start, new Map());
    increase(this.bars.get(start), key, count);
  },
};

const increase = (counts, key, count = 1) => counts.set(key, (counts.get(key) || 0) + count);
const mostFrequentFirst = counts => [...counts].sort((a, b) => b[1] - a[1]);

function totalsOf(bars) {
  const totals = new Map();
  for (const [, bar] of bars) for (const [key, count] of bar) increase(totals, key, count);
  return totals;
}

function setChartRange() {
  let length = state.span;
  if (state.since) length = state.until - state.since;
  else if (state.at) length = 10 * minute;
  chart.step = kSteps.find(step => length / step <= kBarsMax) || kSteps.at(-1);
  if (state.since) chart.to = state.until;
  else if (state.at) chart.to = Math.min(now(), chart.center + length / 2);
  else chart.to = barEnd(barStart(now() - 1, chart.step), chart.step);
  chart.from = chart.to - length;
}

function countLive(record) {
  const time = timeOf(record);
  const key = state.by === 'level' ? groupOf(record.level) : valuesOf(record, state.by)[0] ?? null;
  if (time >= chart.liveSince) chart.add(time, key, 1);
  ++arrived;
}

// Called before the view changes.
function invalidateCounts() {
  chart.request?.abort();
  Object.assign(chart, {isBusy: true, hasRange: false, center: null});
  $('chart-note').textContent = '';
  drawChart();
}

// Adds the server's counts to those of the records that have arrived meanwhile.
function mergeCounts({rows: counts}) {
  const entriesOf = ({levels, values, others, none}) => levels ?
      Object.entries(levels).map(([level, count]) => [groupOf(level), count]) :
      [...Object.entries(values), [kOthers, others], [null, none]].filter(([, count]) => count);
  const bars = counts.map(row => [Date.parse(row.time), entriesOf(row)]);
  const keys = mostFrequentFirst(totalsOf(bars)).map(([key]) => key);
  const arrivals = chart.bars;
  chart.bars = new Map();
  chart.hasOthers = keys.includes(kOthers);
  if (state.by !== 'level') chart.values = keys.filter(key => typeof key === 'string');
  for (const [start, bar] of [...bars, ...arrivals]) {
    for (const [key, count] of bar) chart.add(start, key, count);
  }
}

const approximationText = most => `Approximate: each value may have up to ${plural(most, 'more record')}`;

async function readCounts() {
  chart.request?.abort();
  const request = new AbortController();
  const liveSince = isLive() ? now() : Infinity;
  Object.assign(chart, {request, liveSince, bars: new Map(), values: null, isBusy: true,
                        hasRange: true});
  setChartRange();
  drawChart();
  const parameters = {query: recordQuery(), step: chart.step / second + 's', tz: zoneName(),
                      since: isoTime(chart.from), until: isoTime(Math.min(chart.to, liveSince))};
  if (state.by !== 'level') Object.assign(parameters, {by: state.by, limit: kSeriesMax});
  const pendingResponse = get(pathOf(state.streams, 'counts', parameters), request.signal);
  refreshResult();
  showFields();
  const progressTimer = setTimeout(() => $('chart-note').textContent = 'Counting …', second);
  let counts = {rows: [], complete: false};
  let text = '';
  try {
    counts = await (await pendingResponse).json();
    if (!counts.complete) text = 'There are too many records to count them all';
    if (counts.error_max) text = approximationText(counts.error_max);
  } catch (error) {
    if (error.status === 400 && error.message.startsWith('tz:') && !isZoneUnknown) {
      isZoneUnknown = true;
      if (!request.signal.aborted) readCounts();
    } else if (error.status === 400) showError(error.message);
    else if (![401, 403, 404].includes(error.status)) text = `Not counted: ${errorMessageOf(error)}`;
  }
  clearTimeout(progressTimer);
  if (request.signal.aborted) return;
  mergeCounts(counts);
  $('chart-note').textContent = text;
  Object.assign(chart, {isBusy: false, isComplete: counts.complete});
  drawChart();
}

// Regroups the chart without reloading the list.
function groupBy(name) {
  state.by = name;
  history.pushState(null, '', addressOf(state));
  if (chart.hasRange) readCounts();
  showGroupings();
}
$('by').onchange = () => groupBy($('by').value);

function showGroupings() {
  const names = [...new Set([...fieldNames().filter(canGroupBy), state.by])];
  updateChildren($('by'), names.map(name => make('option', {value: name}, name)));
  $('by').value = state.by;
}

// Returns the series in stacking order, bottom first: [{key, count, label, color, term}].
function seriesOf(totals) {
  let series = Object.entries(kGroups).map(([key, [label, term]]) =>
    ({key, label, term, color: `var(--bar-${key})`}));
  if (chart.values) {
    const isEverywhere = chart.isComplete && !totals.has(null);
    const one = (key, color) => ({key, color, label: labelOf(key),
                                   term: termsOf(state.by, key, {isStrict: !isEverywhere})?.only});
    series = [...chart.values.map((value, i) => one(value, `var(--series-${i})`)),
              {key: kOthers, label: 'others', color: 'var(--bar-others)'},
              {...one(null, 'var(--bar-none)'), label: `no ${state.by}`}];
  }
  return series.filter(({key}) => totals.has(key)).map(one => ({...one, count: totals.get(one.key)}));
}

const legendParts = ({color, label, count}) => [
  make('span', {class: 'swatch', style: `background: ${color}`}), make('span', {class: 'cut'}, label),
  make('span', {class: 'count'}, (chart.isComplete ? '' : '≥ ') + formatCount(count))];

// The buttons are reused if only their counts change; replacing them could drop a click.
function showLegend(series) {
  const id = JSON.stringify(series.map(({label, term, color}) => [label, term, color]));
  if ($('legend').shownId !== id) {
    $('legend').shownId = id;
    $('legend').replaceChildren(...series.map(one => make('button', one.term ?
      {title: `Filter for: ${one.term}`, onclick: () => addTerm(one.term)} : {disabled: ''},
      ...legendParts(one))));
  }
  for (const [i, one] of series.entries()) {
    $('legend').children[i].lastChild.textContent = legendParts(one).at(-1).textContent;
  }
}

function drawChart() {
  $('chart-box').setAttribute('aria-busy', chart.isBusy);
  if (chart.isBusy) return;
  if (isLive()) setChartRange();
  const {from, to, step, bars, center} = chart;
  const width = $('chart').clientWidth;
  const height = $('chart').clientHeight;
  const scale = width / (to - from);
  for (const start of bars.keys()) if (barEnd(start, step) <= from) bars.delete(start);

  const shown = [...bars].filter(([start]) => start < to);
  const most = Math.max(1, ...shown.map(([, bar]) => sum([...bar.values()])));
  const series = seriesOf(totalsOf(shown));
  const outlines = series.map(() => '');
  for (const [start, bar] of shown) {
    const left = Math.max(0, (start - from) * scale);
    const right = Math.min(width, (barEnd(start, step) - from) * scale);
    const w = Math.max(1, right - left - (step * scale > 4 ? 1 : 0)).toFixed(1);
    let y = height;
    for (const [i, {key}] of series.entries()) {
      if (!bar.has(key)) continue;
      // A minimum height keeps rare errors visible.
      const h = Math.max(key === 'error' ? 2 : 1, bar.get(key) / most * (height - 6));
      outlines[i] += `M${left.toFixed(1)} ${y.toFixed(1)}h${w}v-${h.toFixed(1)}h-${w}z`;
      y -= h;
    }
  }
  updateChildren($('bars'), series.map(({color}, i) =>
    makeSvg('path', {d: outlines[i], style: `fill: ${color}`})));
  showLegend(series);
  const all = plural(sum(series.map(({count}) => count)), 'record');
  $('bars').setAttribute('aria-label', `Records over time: ${chart.isComplete ? '' : 'at least '}${all}`);
  $('chart-mark').hidden = !center;
  $('chart-mark').style.left = (center - from) * scale + 'px';
  $('axis').replaceChildren(...axisLabels(from, to, width));
}

function axisLabels(from, to, width) {
  const scale = width / (to - from);
  const every = kSteps.find(step => step * scale > (to - from > day ? 110 : 84)) || kSteps.at(-1);
  const labels = [];
  for (let time = barStart(from, every); time < to; time = barEnd(time, every)) {
    const x = (time - from) * scale;
    if (x < 24 || x > width - 24) continue;
    const text = every >= day ? dateOf(time) :
        clock(time, {seconds: every < minute, date: to - from > day});
    const label = make('span', {}, text);
    label.style.left = x + 'px';
    labels.push(label);
  }
  return labels;
}

// Dragging selects a time range. A click selects one bar.
const drag = {start: null};

function dragged(event) {
  const area = $('chart').getBoundingClientRect();
  const part = Math.min(1, Math.max(0, (event.clientX - area.left) / area.width));
  const time = chart.from + part * (chart.to - chart.from);
  const start = drag.start ?? time;
  const {step} = chart;
  return {time, since: barStart(Math.min(time, start), step),
          until: barEnd(barStart(Math.max(time, start), step), step)};
}

function showDragged(event) {
  const {since, until} = dragged(event);
  const width = $('chart').clientWidth;
  const scale = width / (chart.to - chart.from);
  const left = Math.max(0, (since - chart.from) * scale);
  const right = Math.min(width, (until - chart.from) * scale);
  $('chart-hover').hidden = $('chart-tip').hidden = false;
  $('chart-hover').style.left = left + 'px';
  $('chart-hover').style.width = right - left + 'px';
  const inside = [...chart.bars].filter(([start]) => start >= since && start < until);
  const series = chart.isBusy ? [] : seriesOf(totalsOf(inside));
  const tip = $('chart-tip');
  tip.replaceChildren(make('b', {}, `${clock(since)} – ${clock(until)}`),
    ...series.reverse().map(one => make('div', {}, ...legendParts(one))));
  const middle = (left + right - tip.offsetWidth) / 2;
  tip.style.left = Math.max(0, Math.min(width - tip.offsetWidth, middle)) + 'px';
}

function endDrag() {
  drag.start = null;
  $('chart-hover').hidden = $('chart-tip').hidden = true;
}

$('chart').addEventListener('pointerdown', event => {
  if (event.button) return;
  $('chart').setPointerCapture(event.pointerId);
  drag.start = dragged(event).time;
  showDragged(event);
});
$('chart').addEventListener('pointermove', showDragged);
$('chart').addEventListener('pointerleave', () => drag.start === null && endDrag());
$('chart').addEventListener('pointercancel', endDrag);
$('chart').addEventListener('pointerup', event => {
  if (drag.start === null) return;
  const {since, until} = dragged(event);
  endDrag();
  go({since, until, at: null});
});
new ResizeObserver(drawChart).observe($('chart'));

// ---------------------------------------------------------------- cluster
// The tone and the text of a node's state.
function stateOf(node) {
  if (!node.answers) return ['bad', 'not responding'];
  if (node.disk_full) return ['bad', 'disk full'];
  if (node.percent_rebuilt !== undefined) return ['warn', `rebuilding ${node.percent_rebuilt} %`];
  if (node.draining) return ['warn', 'draining'];
  return ['good', `${formatCount(node.behind)} behind`];
}

function clusterHealth({nodes, groups, can_lose: spare}) {
  const all = plural(nodes.length, 'node');
  const unreachable = nodes.filter(node => !node.answers).length;
  const leaderless = groups.filter(group => !group.leader && !group.starting).length;
  const wrongClock = nodes.find(node => Math.abs(node.clock_ahead_ms) >= 1000);
  const full = nodes.find(node => node.disk_full);
  const renewal = nodes.find(node => node.certificate?.error);
  const rebuilding = nodes.some(node => node.percent_rebuilt !== undefined);
  const loses = spare > 0 ? `can lose ${spare}` : 'can lose none';
  if (spare < 0) return ['bad', `${unreachable} of ${all} unreachable: appends are refused`];
  if (leaderless) return ['bad', `${plural(leaderless, 'group')} without a leader`];
  if (full) return ['bad', `the disk of node ${full.node} is full`];
  if (unreachable) return ['warn', `${unreachable} of ${all} unreachable · ${loses}`];
  if (wrongClock) {
    const off = duration(Math.round(Math.abs(wrongClock.clock_ahead_ms) / second) * second);
    return ['warn', `the clock of node ${wrongClock.node} is off by ${off}`];
  }
  if (renewal) return ['warn', `node ${renewal.node} needs a new TLS certificate`];
  if (rebuilding || nodes.length > 2 && spare === 0) return ['warn', `${all} · ${loses} yet`];
  return ['good', nodes.length === 1 ? all : `${all} · ${loses}`];
}

function showHealth([tone, text]) {
  $('health').dataset.tone = tone;
  if ($('health-text').textContent !== text) $('health-text').textContent = text;
}

const dot = tone => make('span', {class: 'dot', 'data-tone': tone});

function nodeLine(node) {
  const [tone, text] = stateOf(node);
  let facts = '';
  let more = node.error || '';
  if (node.answers) {
    facts = `leads ${node.leads} · ${bytes(node.disk_free_bytes)} free · `;
    more = `leads ${plural(node.leads, 'group')}, version ${node.version}, ` +
        `up for ${duration(node.uptime_ms)}`;
  }
  return make('li', {'data-node': node.node, 'data-tone': tone, title: more}, dot(tone),
    make('span', {}, `Node ${node.node}`), make('span', {class: 'address'}, node.address),
    make('span', {class: 'state'}, facts + text));
}

function showCluster(cluster) {
  showHealth(clusterHealth(cluster));
  $('version').textContent = cluster.version;
  $('health-dots').replaceChildren(...cluster.nodes.slice(0, 9).map(node => dot(stateOf(node)[0])));
  $('nodes').replaceChildren(...cluster.nodes.map(nodeLine));
  $('nodes').classList.remove('old');
  clientAddress = cluster.nodes.find(({node}) => node === cluster.node)?.address || '';
}

makeMenu($('nodes-box'), $('health'));

// Calls `poll` periodically while the page is visible. Calls never overlap.
function makePoller(ms, poll) {
  let timer;
  let isBusy = false;
  return async function again() {
    clearTimeout(timer);
    if (isBusy || document.hidden || $('login').open) return;
    isBusy = true;
    try {
      await poll();
    } finally {
      isBusy = false;
      timer = setTimeout(again, ms);
    }
  };
}

const pollCluster = makePoller(4 * second, async () => {
  try {
    const response = await get('/v1/cluster');
    updateClockSkew(response);
    showCluster(await response.json());
  } catch (error) {
    showHealth(['bad', error.status === 401 ? 'not logged in' : errorMessageOf(error)]);
    $('health-dots').replaceChildren(dot('bad'));
    $('nodes').classList.add('old');
  }
});

// ---------------------------------------------------------------- streams
const kHistory = 30;              // points of a sparkline
let streams = null;               // null until the server has sent them
const rates = new Map();          // name -> {appended, at, rate, history}
const streamButtons = new Map();  // name -> button

function updateRate({name, appended}) {
  const at = performance.now();
  if (appended === undefined) return void rates.set(name, {history: [], rate: 0});
  const last = rates.get(name);
  const history = last?.history || [];
  if (last?.at) history.push(Math.max(0, appended - last.appended) / (at - last.at) * second);
  if (history.length > kHistory) history.shift();
  const recent = history.slice(-4);
  rates.set(name, {appended, at, history, rate: sum(recent) / (recent.length || 1)});
}

const pollStreams = makePoller(3 * second, async () => {
  let list;
  try {
    list = await (await get('/v1/streams?counters=true')).json();
  } catch {
    return;  // pollCluster() reports it.
  }
  const isMissing = streams && !chosenStreams().length;
  streams = list.streams;
  streams.sort((a, b) => a.name < b.name ? -1 : 1);
  streams.forEach(updateRate);
  // The stream that the page waits for was created.
  if (isMissing && chosenStreams().length && isLive() && !rows.length && !waiting.length) show();
  showStreams();
  showGettingStarted();
});

// Returns a predicate for a comma-separated list of stream names and patterns.
function matcherOf(names) {
  const patterns = names.replace(/[.+^${}()|[\]\\]/g, '\\$&')
    .replace(/\*/g, '.*').replace(/\?/g, '.');
  const whole = new RegExp(`^(${patterns.split(',').filter(Boolean).join('|')})$`);
  return stream => whole.test(stream.name);
}
const chosenStreams = () => (streams || []).filter(matcherOf(state.streams));

const allButton = make('button', {id: 'all-streams', onclick: () => chooseStreams('*')},
  make('span', {class: 'name'}, 'All streams'), make('span', {class: 'rate'}));

function newStreamButton(name) {
  const choose = event => chooseStreams(name, event.ctrlKey || event.metaKey || event.shiftKey);
  const button = make('button', {'data-stream': name, onclick: choose},
    make('span', {class: 'name'}, name));
  const svg = makeSvg('svg', {class: 'spark', 'aria-hidden': 'true'});
  button.line = makeSvg('polyline');
  button.rate = make('span', {class: 'rate'});
  svg.append(button.line);
  button.append(svg, button.rate);
  streamButtons.set(name, button);
  return button;
}

function rateText({appended, last_append: last}, {rate, history}) {
  if (appended === 0) return 'empty';
  const idle = now() - Date.parse(last);
  if (idle > minute) return `${duration(idle)} ago`;
  return history.length ? formatCompact(rate) + '/s' : '';
}

function streamButton(stream) {
  const button = streamButtons.get(stream.name) || newStreamButton(stream.name);
  const known = rates.get(stream.name);
  const {history} = known;
  const size = stream.appended === undefined ? 'Size unavailable' :
    `${plural(stream.appended, 'record')} since it was created, ${bytes(stream.bytes)}`;
  button.title = `${size}\nCtrl-click or Cmd-click to add it to the selection`;
  button.rate.textContent = rateText(stream, known);
  const most = Math.max(1, ...history);
  const points = history.map((rate, i) =>
    `${(48 * i / (history.length - 1)).toFixed(1)},${(15 - 13 * rate / most).toFixed(1)}`);
  button.line.setAttribute('points', history.length > 1 ? points.join(' ') : '');
  return button;
}

function showStreams() {
  // While the user types, list only the matching streams.
  const typed = document.activeElement === $('names') ? $('names').value : '';
  const find = typed.split(',').at(-1).trim();
  const fits = /[*?]/.test(find) ? matcherOf(find) : ({name}) => name.includes(find);
  const found = (streams || []).filter(fits);
  const isChosen = matcherOf(state.streams);
  const buttons = found.slice(0, kStreamsShownMax).map(streamButton);
  for (const [i, button] of buttons.entries()) {
    button.setAttribute('aria-pressed', state.streams !== '*' && isChosen(found[i]));
  }
  const rate = sum([...rates.values()].map(known => known.rate));
  allButton.setAttribute('aria-pressed', state.streams === '*');
  allButton.lastChild.textContent = rate ? formatCompact(rate) + '/s' : '';
  if (!find) buttons.unshift(allButton);
  // Reuse the buttons if possible, to preserve the focus.
  const {children} = $('streams');
  const isSame = (button, i) => button === children[i];
  if (children.length !== buttons.length || !buttons.every(isSame)) {
    $('streams').replaceChildren(...buttons);
  }
  $('streams-more').textContent = found.length > kStreamsShownMax ?
      `${formatCount(found.length - kStreamsShownMax)} more: type to filter by name` : '';
  const longest = Math.max(6, ...chosenStreams().map(({name}) => name.length));
  $('list-box').style.setProperty('--stream-width', Math.min(24, longest) + 'ch');
}

function chooseStreams(name, isAdded = false) {
  let names = [name];
  if (isAdded && state.streams !== '*') {
    const before = state.streams.split(',');
    names = before.includes(name) ? before.filter(other => other !== name) : [...before, name];
  }
  if (!isAdded && narrow.matches) showSide(false);
  go({streams: names.join(',') || '*', at: null});
}

// Resolves the user's input to stream names or patterns. A substring of a name is accepted.
function namesOf(typed) {
  const names = typed.split(',').map(name => name.trim()).filter(Boolean).join(',');
  const found = (streams || []).filter(({name}) => name.includes(names));
  if (!names) return '*';
  if (/[*?,]/.test(names) || !found.length || found.some(({name}) => name === names)) return names;
  return found.length === 1 ? found[0].name : `*${names}*`;
}

const showNames = () => $('names').value = state.streams === '*' ? '' : state.streams;
$('names').addEventListener('input', showStreams);
$('names').addEventListener('focus', () => $('names').select());
$('names').addEventListener('blur', () => {
  showNames();
  showStreams();
});
$('names-form').addEventListener('submit', event => {
  event.preventDefault();
  const names = namesOf($('names').value);
  $('names').blur();
  if (narrow.matches) showSide(false);
  go({streams: names, at: null});
});

function showSide(isShown) {
  document.body.classList.toggle('no-side', !isShown);
  $('side-button').setAttribute('aria-expanded', isShown);
  showFields();
}
const isSideShown = () => !document.body.classList.contains('no-side');
$('side-button').onclick = $('fields-button').onclick = () => showSide(!isSideShown());
$('main').addEventListener('pointerdown', () => narrow.matches && showSide(false));
narrow.addEventListener('change', () => showSide(!narrow.matches));

// ---------------------------------------------------------------- fields and their values
// The fields seen in the loaded records of the selected streams. Names persist across filter
// changes. Maps name -> {counts, width, isConstant, isUnique, isConfirmedUnique, isUngroupable}.
const fields = new Map();
const fieldSample = {streams: null, size: 0, records: 0, newest: null, suggested: null};
// Value counts from the server: name -> {query, request, result, error, isOld, at, ms}.
const facets = new Map();
const opened = new Set(loadList('opened'));
const closed = new Set(loadList('closed'));
const expanded = new Set();  // fields that show more than the first values
const forceCounted = new Set();  // fields that look unique, but that the user chose to count

// These names are reserved in queries.
const canFilterBy = name => !/^(|level|_time|_exists_|msg|message)$|[\0-\x1f\ufffd]/.test(name);
// The parameter `by` is a list, and may have a duration.
const canCountBy = name => name === 'level' ||
    canFilterBy(name) && !/,|^ | $|^([\d.]+([nuµm]?s|[mhdwy]))+$/.test(name);
const canGroupBy = name => canCountBy(name) && !fields.get(name)?.isUngroupable;
const fieldNames = () => ['level', ...[...fields.keys()].filter(name => name !== 'level').sort()];
const isOpen = name => opened.has(name) || !closed.has(name) && !!fieldSample.suggested?.includes(name);
const isCountedOnServer = name => canGroupBy(name) && (!fields.get(name)?.isUnique || forceCounted.has(name));
const labelOf = value => value === null ? 'none' : stripAnsi(value.slice(0, 300)).trim() || 'empty';

// Returns true if the values, in record order, look like IDs, which the server can count only with
// a full scan. An ID field keeps producing new values, even if each occurs in several records.
function looksUnique(values, isAll) {
  const mostly = (some, test) => some.filter(test).length > some.length / 2;
  if (mostly(values, value => /^[\da-f-]{16,}$/i.test(value))) return true;
  const older = new Set(values.slice(0, values.length >> 1));
  return !isAll && mostly(values.slice(values.length >> 1), value => !older.has(value));
}

// Collects field statistics from a sample of the loaded records.
function sampleFields() {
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
    if (!records.length || !fields.has(name) && fields.size >= kFieldsMax) continue;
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
    field.isUnique = field.isConfirmedUnique || name !== 'level' && looksUnique(values, isAll);
    field.isConfirmedUnique = field.isUnique && values.length >= 100;
    fields.set(name, field);
  }
  if (records.length && !fieldSample.suggested) {
    // Suggest low-cardinality fields that occur in most records.
    const isUsefulFacet = ([name, {counts, width}]) => name !== 'level' && isCountedOnServer(name) &&
        counts.size > 1 && counts.size <= kValuesMax && width <= 40 &&
        (counts.get(null) || 0) < records.length / 2;
    const usefulFacets = [...fields].filter(isUsefulFacet).sort(([, a], [, b]) => a.counts.size - b.counts.size)
      .map(([name]) => name).slice(0, 3);
    fieldSample.suggested = usefulFacets.length ? usefulFacets : ['level'];
  }
  showColumns();
  showGroupings();
  showFields();
}

// Called before the view changes. The old values remain briefly, without their counts.
function invalidateValues() {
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

// Top values in the chart's time range: {values: [[value, count]], others, errorMax, total}.
let counting = 0;
const waitingToCount = [];
async function countValues(name, parameters, signal) {
  while (counting >= kCountingMax) await new Promise(wake => waitingToCount.push(wake));
  ++counting;
  try {
    signal.throwIfAborted();
    const path = pathOf(state.streams, 'counts',
      {...parameters, by: name, since: isoTime(chart.from), until: isoTime(chart.to)});
    const text = await (await get(path, signal)).text();
    const lines = text.split('\n').filter(Boolean).map(line => JSON.parse(line));
    const values = lines.filter(line => !line.others).map(line => [line.value, line.records]);
    const {records: others = 0, error_max: errorMax = 0} = lines.find(line => line.others) || {};
    return {values: mostFrequentFirst(values), others, errorMax,
            total: sum(lines.map(line => line.records))};
  } finally {
    --counting;
    for (const wake of waitingToCount.splice(0)) wake();
  }
}

async function readFacet(name) {
  if (!facets.has(name)) facets.set(name, {isOld: true});
  const facet = facets.get(name);
  const request = new AbortController();
  const at = now();
  Object.assign(facet, {request, error: ''});
  let outcome;
  try {
    outcome = {result: await countValues(name, {query: recordQuery(), limit: kValuesMax}, request.signal)};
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
    const isDue = isMoving && !forceCounted.has(name) && now() - at > Math.max(15 * second, 30 * ms);
    if (!request && (isOld || isDue)) readFacet(name);
  }
}

// Values are not reordered while the pointer is over the panel.
const canHover = matchMedia('(hover: hover)');
const isPanelHovered = () => canHover.matches && $('fields').matches(':hover');

function valueLine(name, [value, count], total, isStrict) {
  const terms = termsOf(name, value, {isStrict});
  const activeTerm = terms && [terms.only, termsOf(name, value, {isStrict: !isStrict}).only]
    .find(term => hasTerm(filterTerms(), term));
  const use = action => () => {
    if (narrow.matches) showSide(false);
    action();
  };
  const key = JSON.stringify([name, value]);
  const percent = 100 * count / total;
  const share = percent < 1 ? '<1' : percent > 99 && count < total ? '>99' : Math.round(percent);
  const only = make('button', {'data-action': 'only', 'data-key': key, 'aria-pressed': !!activeTerm},
    make('span', {class: value?.trim() ? 'cut' : 'cut soft'}, labelOf(value)),
    make('span', {class: 'count'}, formatCount(count)), make('span', {class: 'count share'}, share + '%'));
  const line = make('div', {class: 'value', style: `--part: ${percent.toFixed(1)}%`}, only);
  only.disabled = !terms;
  if (!terms) return line;
  only.title = activeTerm ? `Remove ${activeTerm} from the filter` : `Filter for: ${terms.only}`;
  only.onclick = use(() => activeTerm ? removeTerm(activeTerm) : addTerm(terms.only));
  line.append(iconButton('not', `Filter out: ${terms.not}`, use(() => addTerm(terms.not, activeTerm))));
  return line;
}

function fieldBody(name) {
  const kFirst = 5;
  const body = make('div', {class: 'field-body'});
  const action = (text, act) => make('button', {'data-key': 'more ' + name, onclick: () => {
    act();
    showFields();
  }}, text);
  const facet = isCountedOnServer(name) ? facets.get(name) || {isOld: true} : null;
  if (facet?.error) {
    body.append(make('p', {}, `Not counted: ${facet.error}. `,
                     action('Try again', () => facets.delete(name))));
    return body;
  }
  // The live tail also shows records that are older than the chart.
  const isLocal = !facet || !facet.isOld && !facet.result.total && fieldSample.records > 0;
  const {values = [], others = 0, errorMax, total} = isLocal ?
      {values: mostFrequentFirst(fields.get(name)?.counts || []), total: fieldSample.records} :
      facet.result || {};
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
  const more = make('p', {}, make('span', {class: 'count'}, rest ? `${formatCount(rest)} with other values ` : ''));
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
  const head = make('div', {class: 'field-head'},
    make('button', {'aria-expanded': isOpen(name), 'data-key': 'open ' + name, title: name,
                    onclick: () => toggleField(name)}, icon('open'), make('span', {class: 'cut'}, name)));
  const tool = (action, title, isOn, onclick) => head.append(
    iconButton(action, title, onclick, {'aria-pressed': isOn, 'data-key': `${action} ${name}`}));
  if (name !== 'level') {
    tool('columns', `Show ${name} as a column`, columns.includes(name), () => toggleColumn(name));
  }
  if (canGroupBy(name)) {
    tool('chart', `Group the chart by ${name}`, state.by === name,
         () => groupBy(state.by === name ? 'level' : name));
  }
  return make('div', {'data-field': name}, head, isOpen(name) ? fieldBody(name) : '');
}

function showFields() {
  const find = $('fields-find').value.trim().toLowerCase();
  const names = fields.size ? fieldNames().filter(name => name.toLowerCase().includes(find)) : [];
  const wanted = isSideShown() ? names.filter(name => isOpen(name) && isCountedOnServer(name)) : [];
  refreshFacets(wanted);
  if (!isSideShown()) return;
  let none = 'The fields of the records appear here.';
  if (fields.size) none = 'No matching fields in the loaded records.';
  const sections = names.length ? names.map(fieldSection) : [make('p', {}, none)];
  if (fields.size >= kFieldsMax) sections.push(make('p', {}, `At most ${kFieldsMax} fields are listed.`));
  updateChildren($('fields'), sections);
  $('fields-find').hidden = fields.size < 8 && !find;
  const times = wanted.map(name => facets.get(name))
    .filter(facet => facet?.result?.total && !facet.isOld);
  const at = Math.min(...times.map(facet => facet.at));
  $('fields-time').textContent = isLive() && times.length ? `${timeText()}, as of ${clock(at)}` : '';
}
$('fields-find').addEventListener('input', showFields);

// ---------------------------------------------------------------- columns
const kBuiltinColumns = ['time', 'level', 'stream'];
let columns = loadList('columns');             // names of fields, from left to right
const omitted = new Set(loadList('omitted'));  // of kOwnColumns
let rest = localSetting('rest') || 'all';                // which other fields follow the message
let shownColumns = [];                               // [{name, width}]: those that these streams have
let shownLayout = '';

const followsMessage = name => name !== kPosition && name !== 'key' &&
    (rest === 'changing' ? !fields.get(name)?.isConstant : rest !== 'none');
const cellOf = ({name, width}, ...content) =>
  make('span', {class: 'cell', 'data-field': name, style: `--width: ${width}ch`}, ...content);

function showColumns() {
  const names = columns.filter(name => fields.has(name));
  const widths = names.map(name => Math.min(40, Math.max(name.length + 1, fields.get(name).width)));
  // Reserve part of the row for the message.
  const scale = Math.min(1, (viewWidth / 7.6 - 22) * .6 / sum(widths.map(width => width + 2)));
  shownColumns = names.map((name, i) =>
    ({name, width: Math.max(Math.min(8, widths[i]), Math.floor(widths[i] * scale))}));
  for (const name of kBuiltinColumns) {
    const isRedundant = name === 'stream' && /^[^,*?]+$/.test(state.streams);
    $('list-box').classList.toggle('no-' + name, omitted.has(name) || isRedundant);
  }
  const layout = JSON.stringify([shownColumns, rest, [...omitted], fieldNames().filter(followsMessage)]);
  if (layout === shownLayout) return;
  shownLayout = layout;
  const label = text => make('span', {class: 'cut'}, text);
  $('heads').replaceChildren(...kBuiltinColumns.map(name => make('span', {class: name}, label(name))),
    ...shownColumns.map(column => cellOf(column, label(column.name),
      iconButton('close', `Remove the column ${column.name}`, () => toggleColumn(column.name)))),
    make('span', {}, label('message')));
  layOut();
}

function toggleColumn(name) {
  columns = columns.includes(name) ? columns.filter(other => other !== name) : [...columns, name];
  localSetting('columns', JSON.stringify(columns));
  showColumns();
  showFields();
}

function toggleBuiltinColumn(name) {
  if (!omitted.delete(name)) omitted.add(name);
  localSetting('omitted', JSON.stringify([...omitted]));
  showColumns();
}

makeMenu($('view'), $('view-button'), () => {
  const line = (name, isOn, toggle) => make('label', {},
    make('input', {type: 'checkbox', value: name, onchange: () => toggle(name), ...isOn && {checked: ''}}),
    make('span', {class: 'cut'}, name));
  const own = kBuiltinColumns.filter(name => name !== 'stream' || /[,*?]/.test(state.streams));
  const names = new Set([...shownColumns.map(({name}) => name), ...fieldNames().slice(1)]);
  $('columns').replaceChildren(...own.map(name => line(name, !omitted.has(name), toggleBuiltinColumn)),
    ...[...names].map(name => line(name, columns.includes(name), toggleColumn)));
});
makeSwitch($('rest'), rest, value => {
  rest = value;
  localSetting('rest', rest);
  showColumns();
});

// ---------------------------------------------------------------- download
let extent = 'list';

// Formats the event time, for example 2026-12-01T11:00:00.000+01:00.
function exportedTime(record) {
  const ms = timeOf(record);
  if (Number.isNaN(displayDate(ms).getTime())) return String(record.event_time);
  return displayDate(ms).toISOString().replace('Z', isUtc ? 'Z' : offsetText(ms));
}

// The columns, and the fields that follow the message.
function exportedNames(record) {
  const {fields} = partsOf(record);
  const others = [...fields.keys()].filter(name => !columns.includes(name) && followsMessage(name));
  return [...columns.filter(name => fields.has(name)), ...others];
}

function textLine(record) {
  const {fields, inMessage} = partsOf(record);
  const pair = (name, value) => `${name}=${/^[^\s"\0-\x1f]+$/.test(value) ? value : JSON.stringify(value)}`;
  const pairs = exportedNames(record).filter(name => !inMessage.has(name))
    .flatMap(name => fields.get(name).map(value => pair(name, value)));
  const parts = [exportedTime(record), record.level, record.stream, messageOf(record).trimEnd(), ...pairs];
  return parts.filter(Boolean).join(' ') + '\n';
}

function csvCell(text) {
  // Prevent spreadsheets from evaluating the cell as a formula.
  if (/^[\t\r]|^\s*[=+\-@]/.test(text) && !/^-\d+(\.\d+)?$/.test(text)) text = "'" + text;
  return /[",;\t\r\n]|^ | $/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

// Adds a sentence to `notes` if fields are left out.
function csvLines(records, notes) {
  const all = new Set([...shownColumns.map(({name}) => name), ...records.flatMap(exportedNames)]);
  const names = [...all].slice(0, kFieldsMax);
  if (names.length < all.size) notes.push(`The file has the first ${kFieldsMax} fields. Use NDJSON for all fields.`);
  const line = cells => cells.map(csvCell).join(',') + '\r\n';
  const cellsOf = record => [exportedTime(record), record.level || '', record.stream, messageOf(record),
                             ...names.map(name => partsOf(record).fields.get(name)?.join(', ') ?? '')];
  // Without a byte order mark, Excel does not read UTF-8.
  return ['\ufeff', line([...kBuiltinColumns, 'message', ...names]), ...records.map(cellsOf).map(line)];
}

const formats = {
  txt: ['text/plain', records => records.map(textLine)],
  ndjson: ['application/x-ndjson', records => records.map(record => JSON.stringify(record) + '\n')],
  csv: ['text/csv', csvLines],
};

// Reads the records in the chart's time range, up to the download limits: {records, isTruncated}.
async function recordsInTime(signal) {
  const parameters = {query: recordQuery(), since: isoTime(chart.from), until: isoTime(chart.to),
                      limit: kDownloadMax + 1, order: isByEventTime() && state.order};
  const full = new AbortController();
  const records = [];
  let size = 0;
  try {
    await readRecords(state.streams, parameters, AbortSignal.any([signal, full.signal]), read => {
      for (const row of read) {
        if (records.length >= kDownloadMax || size > kCharactersMax) return full.abort();
        records.push(row.record);
        size += row.size;
      }
      $('download-text').textContent = `Reading … ${plural(records.length, 'record')}`;
    });
  } catch (error) {
    if (!full.signal.aborted) throw error;
  }
  return {records, isTruncated: full.signal.aborted};
}

let isDownloading = false;
async function download(format) {
  const {signal} = current;
  isDownloading = true;
  showDownload();
  try {
    const table = shownTable();
    const {records, isTruncated} = table || extent === 'list' ?
        {records: table?.rows ?? loadedRecords()} : await recordsInTime(signal);
    const all = plural(records.length, table ? 'row' : 'record');
    const notes = [isTruncated ? `The file has only the first ${all}. Narrow the time range.` : `Downloaded ${all}.`];
    notes.push(...table?.warnings || []);
    const [type, linesOf] = formats[format];
    const lines = table?.columns.length ? tableLines(format, table) : linesOf(records, notes);
    const href = URL.createObjectURL(new Blob(lines, {type}));
    showToast(notes.join(' '));
    const name = state.streams.replace(/[^\w.-]+/g, '-').replace(/^[-.]+|-+$/g, '') || 'lignum';
    const time = displayDate(now()).toISOString().slice(0, 19).replaceAll(':', '');
    make('a', {href, download: `${name}-${time}.${format}`}).click();
    setTimeout(() => URL.revokeObjectURL(href), minute);
    $('download').hidePopover();
  } catch (error) {
    showToast(`Not downloaded: ${signal.aborted ? 'the view changed' : errorMessageOf(error)}`);
  }
  isDownloading = false;
  showDownload();
}

function showDownload() {
  $('extent').hidden = activeTab() !== 'records';
  if ($('extent').hidden) {
    const count = shownTable()?.rows.length ?? 0;
    $('download-text').textContent = `${plural(count, 'row')} in the table.`;
    for (const button of $('formats').children) button.disabled = isDownloading || !count;
    return;
  }
  const loaded = loadedRecords().length;
  const hasMore = !(state.since || reach.top === 'end') || !(isLive() || reach.bottom === 'end');
  $('download-text').textContent = extent === 'list' ?
      `${plural(loaded, 'record')} in the list.${hasMore && loaded ? ' More are loaded when you scroll.' : ''}` :
      `${timeText()}: all records that match, up to ${formatCount(kDownloadMax)}.`;
  const isPossible = $('filter-error').hidden && (extent === 'list' ? loaded : chart.hasRange);
  for (const button of $('formats').children) button.disabled = isDownloading || !isPossible;
}

for (const button of $('formats').children) button.onclick = () => download(button.value);
makeMenu($('download'), $('download-button'), showDownload);
makeSwitch($('extent'), extent, value => {
  extent = value;
  showDownload();
});

// ---------------------------------------------------------------- record details
function select(row) {
  const before = selected;
  selected = row;
  for (const changed of [before, row]) {
    changed?.element?.setAttribute('aria-selected', changed === row);
  }
  if (row) list.setAttribute('aria-activedescendant', 'row' + row.n);
  else list.removeAttribute('aria-activedescendant');
}

function choose(row) {
  select(row);
  if (row) showDetail(row.record);
  else $('detail').hidden = true;
}

// A line of the record's table. `terms` are those of termsOf().
function detailLine(name, value, terms) {
  const cell = make('dd', {}, make('span', {}, value));
  if (terms) {
    const {only, not} = terms;
    cell.append(iconButton('only', `Filter for: ${only}`, () => addTerm(only, not)),
                iconButton('not', `Filter out: ${not}`, () => addTerm(not, only)));
  }
  return make('div', {'data-field': name}, make('dt', {}, name), cell);
}

const fieldLine = ([name, value]) =>
  detailLine(name, stripAnsi(value), canFilterBy(name) ? termsOf(name, value) : null);

function showDetail(record) {
  const {stream, shard, offset, level} = record;
  const time = timeOf(record);
  const late = Date.parse(record.time) - time;
  const message = stripAnsi(textOf(record.msg));
  const json = jsonOf(message);
  const lines = [
    detailLine('time', clock(time, {date: true, millis: true}) +
                       (late > second ? `, appended ${duration(late)} later` : '')),
    detailLine('level', level || 'none', termsOf('level', level || null)),
    detailLine('stream', stream),
  ];
  if (state.streams !== stream) {
    lines[2].lastChild.append(
      iconButton('only', 'Only this stream', () => go({streams: stream, at: null})));
  }
  const pairs = [...partsOf(record).fields].slice(0, kFieldsMax)
    .flatMap(([name, values]) => values.slice(0, kValuesMax).map(value => [name, value]));
  pairs.sort(([a], [b]) => (a === kPosition) - (b === kPosition));
  $('detail-title').textContent = `${stream}/${shard}, offset ${formatCount(offset)}`;
  const text = json ? JSON.stringify(json, null, 2) : message;
  $('detail-body').replaceChildren(
    make('pre', {id: 'detail-message', tabindex: 0}, text),
    make('dl', {}, ...lines, ...pairs.map(fieldLine)));
  const omittedValues = sum([...partsOf(record).fields.values()].map(({length}) => length)) - pairs.length;
  if (omittedValues) {
    $('detail-body').append(make('p', {}, `Not shown: ${plural(omittedValues, 'more value')}. Use Copy JSON to get all values.`));
  }
  $('detail-body').scrollTop = 0;
  $('around').hidden = state.at === positionOf(record);
  $('detail').hidden = false;
  draw();
}

const focusRecords = () => (activeTab() === 'records' ? list : $('result')).focus({preventScroll: true});

function closeDetail() {
  $('detail').hidden = true;
  focusRecords();
}

const around = record => ({...live, query: '', at: positionOf(record)});
$('detail-close').onclick = closeDetail;
$('copy-json').onclick = () => copy(JSON.stringify(selected.record));
$('copy-link').onclick = () => {
  const {record} = selected;
  copy(location.href.split('#')[0] + addressOf({streams: record.stream, ...around(record)}));
};
$('around').onclick = () => go(around(selected.record));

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

function moveSelection(step) {
  const records = rows.filter(row => row.record);
  if (!records.length) return;
  pause();
  const bottom = list.scrollTop + viewHeight;
  let at = records.indexOf(selected);
  if (at >= 0) at = Math.min(records.length - 1, Math.max(0, at + step));
  else at = Math.max(0, records.findLastIndex(row => topOf(row) + kRowHeight <= bottom));
  const row = records[at];
  if ($('detail').hidden) select(row);
  else choose(row);
  reveal(row);
}

// ---------------------------------------------------------------- filter
const isBare = text => /^[\w@%+/][\w.@%+/-]*$/.test(text) && !text.includes('..');
const inQuotes = text => '"' + text.replace(/[\\"]/g, '\\$&') + '"';
const quoted = text => isBare(text) ? text : inQuotes(text);
const quotedName = name => /^[A-Za-z_@$]([\w@$./-]*[\w@$])?$/.test(name) ? name : inQuotes(name);

// Returns the query terms {only, not} that include and exclude records with this field value, or
// null if the query language cannot express them. A null value selects records without the field.
// Unless `isStrict` is set, host=a also matches that text in records that have no host field.
function termsOf(name, value, {isStrict = false} = {}) {
  if (value === null) return {only: `-${quotedName(name)}:*`, not: `${quotedName(name)}:*`};
  if (name === 'level') return {only: `level:${value}`, not: `-level:${value}`};
  if (value.length > 1000 || value.startsWith(kBinary) || value.includes('\ufffd')) return null;
  // After '=', an asterisk is a wildcard even in quotes, and the filter input is a single line.
  if (/[*\0-\x1f]/.test(value)) {
    const literal = value.replace(/[.*+?^${}()|[\]\\]/g, '\\$&')
      .replace(/[\0-\x1f]/g, c => '\\x' + c.charCodeAt(0).toString(16).padStart(2, '0'));
    // In quotes, a backslash needs escaping only before a quote or another backslash.
    const pattern = `"(?-im)^${literal.replace(/\\(?=[\\"])|"/g, '\\$&')}$"`;
    return {only: `${quotedName(name)}=~${pattern}`, not: `${quotedName(name)}!~${pattern}`};
  }
  const key = isStrict ? inQuotes(name) : quotedName(name);
  return {only: `${key}=${quoted(value)}`, not: `${key}!=${quoted(value)}`};
}

// Replaces each character of a quoted string, including its quotes, with '_'. The last string may
// be unterminated.
const masked = query => query.replace(/"(\\.|[^"])*"?|(?<=^|[\s(:=~!{,-])(['`])(\\.|(?!\2).)*\2?/g,
                                      text => '_'.repeat(text.length));

// Splits a query at spaces outside quotes and parentheses.
function splitQuery(query) {
  const parts = [''];
  let depth = 0;
  for (const [i, c] of masked(query).split('').entries()) {
    if (c === '(' && !depth++ && /^(OR|or|\|\|)$/.test(parts.at(-1))) parts.push('');
    if (/\s/.test(c) && !depth) parts.push('');
    else parts[parts.length - 1] += query[i];
    if (c === ')' && depth && !--depth) parts.push('');
  }
  return parts.filter(Boolean);
}

const hasOr = query => splitQuery(query).some(part => /^(OR|or|\|\|)("|$)/.test(part));
const isAnd = part => /^(AND|and|&&)$/.test(part);

// Returns the index of the term in `parts`, or -1 if it is absent, negated or an operand.
const indexOfTerm = (parts, term) =>
  parts.findIndex((part, i) => part === term && !/^NOT$|[:=~<>]$/.test(parts[i - 1] || ''));
const hasTerm = (query, term) => !hasOr(query) && indexOfTerm(splitQuery(query), term) >= 0;

function withoutTerm(query, term) {
  if (!hasTerm(query, term)) return query;
  const parts = splitQuery(query);
  parts.splice(indexOfTerm(parts, term), 1);
  return parts.filter((part, i) => !isAnd(part) || i && i < parts.length - 1 && !isAnd(parts[i - 1]))
    .join(' ');
}

// Adds a term to the filter and removes its negation.
function addTerm(term, opposite) {
  if (hasTerm(filterTerms(), term)) return;
  let query = withoutTerm(filterTerms(), opposite);
  if (hasOr(query)) query = `(${query})`;
  // Without AND, two values of one field would mean either, and "error:" would take the term as value.
  const name = term.slice(0, masked(term).search(/(?<!!)=(?!~)|$/)).replace(/^"|"$/g, '');
  const needsAnd = query.includes(name) || /[:=~<>]$/.test(query);
  go({query: withTerms([query, term].filter(Boolean).join(needsAnd ? ' AND ' : ' ')), at: null});
}

const removeTerm = term => go({query: withTerms(withoutTerm(filterTerms(), term)), at: null});

// Shows a query error. The old records remain, dimmed.
function showError(text) {
  if (text) isStale = false;
  list.classList.toggle('refused', text !== '');
  $('filter-error').hidden = text === '';
  $('filter-error').textContent = text;
  $('filter').setAttribute('aria-invalid', text !== '');
  showLive();
  draw();
  if (!text) return;
  showFields();
  showResult();
}

function applyFilter() {
  const query = $('filter').value.trim();
  if (query !== state.query) go({query, at: null});
}
$('filter-form').addEventListener('submit', event => {
  event.preventDefault();
  applyFilter();
  focusRecords();
});
$('filter-clear').onclick = $('nothing-button').onclick = () => go({query: '', at: null});

// ---------------------------------------------------------------- completion
const examples = {
  'timeout': 'a word, in the message or a field',
  '"connection refused"': 'an exact phrase',
  'level:>=warn': 'a level and above',
  'host=web1': 'the value of a field',
  'status:>=500': 'numbers',
  'timeout OR refused': 'either',
  '-healthcheck': 'exclude a word',
  '~"time.?out \\d+ ms"': 'a regular expression',
  '| top 10 level': 'the most frequent values',
  '| stats count() by 1m, level': 'a chart and a table',
};
const kLevels = ['error', 'warn', 'info', 'debug', 'trace', 'notice', 'critical', 'alert', 'fatal'];
const suggestedValues = new Map();  // name -> values returned by the server
let suggestions = [];               // [{label, hint, text, begin, end}]: `text` replaces begin..end
let active = -1;                    // index of the highlighted suggestion

// Returns a field's values, most frequent first. Values from the server arrive asynchronously and
// ignore the filter, which the user is editing.
function valuesToSuggest(name) {
  if (name === 'level') return kLevels;
  if (fields.has(name) && isCountedOnServer(name) && chart.hasRange && !suggestedValues.has(name)) {
    const {signal} = current;
    suggestedValues.set(name, []);
    countValues(name, {limit: 1000}, signal).then(({values}) => {
      if (signal.aborted) return;
      suggestedValues.set(name, values.map(([value]) => value));
      if (isSuggesting) suggest(suggestions[active]?.text);
    }, () => {});  // The values of the loaded records remain.
  }
  const loaded = mostFrequentFirst(fields.get(name)?.counts || []).map(([value]) => value);
  return [...new Set([...suggestedValues.get(name) || [], ...loaded])].filter(value => value !== null);
}

// Returns the texts that contain the input, with prefix matches first.
function matching(texts, typed) {
  const place = text => text.toLowerCase().indexOf(typed.toLowerCase());
  const rank = text => text === typed ? 0 : place(text) ? 2 : 1;
  return texts.filter(text => place(text) >= 0).sort((a, b) => rank(a) - rank(b));
}

function suggestionsFor(query, caret) {
  if (!query) {
    return Object.entries(examples).map(([text, hint]) => ({label: text, hint, text, begin: 0, end: 0}));
  }
  const ofStage = stageSuggestions(query, caret);
  if (ofStage) return ofStage;
  const mask = masked(query);
  const [term, sign] = mask.slice(0, caret).match(/(?<=^|[\s(])([-!]?)[^\s(]*$/);
  const begin = caret - term.length + sign.length;
  const end = caret + mask.slice(caret).search(/[\s)]|$/);
  const unquoted = text => text.replace(/^(["'`])(.*?)\1?$/, '$2').replace(/\\(["\\])/g, '$1');
  const operator = mask.slice(begin, caret).match(/[:=!<>~]+/);
  if (!operator) {
    const typed = query.slice(begin, caret);
    // If the term already has an operator, replace only the field name.
    const nameEnd = caret + mask.slice(caret, end).search(/[:=!<>~]|$/);
    return matching(fieldNames(), unquoted(typed)).map(name => ({
      label: name, hint: 'field', begin, end: nameEnd,
      text: quotedName(name) + (nameEnd < end ? '' : name === 'level' ? ':' : '=')}));
  }
  const written = query.slice(begin, begin + operator.index);
  const name = unquoted(written);
  const typed = unquoted(query.slice(begin + operator.index + operator[0].length, caret));
  if (operator[0].includes('~')) return [];
  const textFor = value => {
    if (name === 'level' || !operator[0].match(/^:?[!=]?=$/)) return written + operator[0] + quoted(value);
    const terms = termsOf(name, value, {isStrict: written !== name});
    return terms?.[operator[0].includes('!') ? 'not' : 'only'];
  };
  return matching(valuesToSuggest(name), typed).filter(value => termsOf(name, value)).map(value =>
    ({label: labelOf(value), hint: '', begin, end, text: textFor(value) + (end < query.length ? '' : ' ')}));
}

let isSuggesting = false;
// `kept` is the text of the suggestion that remains selected.
function suggest(kept) {
  isSuggesting = true;
  suggestions = suggestionsFor($('filter').value, $('filter').selectionStart).slice(0, kSuggestionsMax);
  $('suggestions').replaceChildren(...suggestions.map((one, i) =>
    make('li', {id: 'suggestion' + i, role: 'option', onclick: () => accept(one)},
      make('code', {class: 'cut'}, one.label), make('span', {class: 'soft cut'}, one.hint))));
  activate(suggestions.findIndex(({text}) => text === kept));
}

function stopSuggesting() {
  isSuggesting = false;
  suggestions = [];
  activate(-1);
}

function activate(index) {
  active = index;
  $('suggestions').hidden = !suggestions.length;
  $('filter').setAttribute('aria-expanded', suggestions.length > 0);
  const options = [...$('suggestions').children];
  for (const [i, option] of options.entries()) option.setAttribute('aria-selected', i === active);
  if (active < 0) return $('filter').removeAttribute('aria-activedescendant');
  $('filter').setAttribute('aria-activedescendant', options[active].id);
  options[active].scrollIntoView({block: 'nearest'});
}

// Accepting a field name suggests its values. Any other suggestion completes a term, and the filter
// is applied if its parentheses are balanced. A stage may need more arguments, so it is not applied.
function accept({text, begin, end, isIncomplete}) {
  $('filter').setRangeText(text, begin, end, 'end');
  if (/[:=]$/.test(text)) return suggest();
  stopSuggesting();
  if (isIncomplete) return;
  const mask = masked($('filter').value);
  if (mask.split('(').length === mask.split(')').length) applyFilter();
}

$('filter').addEventListener('input', () => suggest());
$('filter').addEventListener('click', () => suggest());
$('filter').addEventListener('focus', () => $('filter').value || suggest());
$('filter').addEventListener('blur', () => {
  stopSuggesting();
  applyFilter();
});
// Keep the focus in the filter, so that an on-screen keyboard stays open.
$('suggestions').addEventListener('mousedown', event => event.preventDefault());
$('filter').addEventListener('keydown', event => {
  const {key} = event;
  const {length} = suggestions;
  if (event.isComposing) return;
  const hasPrefix = /\S$/.test(masked($('filter').value).slice(0, $('filter').selectionStart));
  if (key === 'ArrowDown' && !length) suggest();
  else if (!length) return;
  else if (key === 'ArrowDown') activate((active + 1) % length);
  else if (key === 'ArrowUp') activate((active > 0 ? active : length) - 1);
  else if (key === 'Enter' && active >= 0) accept(suggestions[active]);
  else if (key === 'Tab' && !event.shiftKey && (active >= 0 || hasPrefix)) {
    accept(suggestions[Math.max(0, active)]);
  } else if (key === 'Escape') stopSuggesting();
  else if (/^(ArrowLeft|ArrowRight|Home|End)$/.test(key)) return stopSuggesting();
  else return;
  event.preventDefault();
  event.stopPropagation();
});

// ---------------------------------------------------------------- saved and recent queries
// A query is {address, name}. Queries are stored per user and reloaded on each use, because another
// tab may have changed them.
const queriesKey = kind => login ? `${kind} ${login.name}` : kind;
const queriesOf = kind => loadList(queriesKey(kind), item => /^#/.test(item?.address));
const storeQueries = (kind, queries) => localSetting(queriesKey(kind), JSON.stringify(queries));

// Called when the server has accepted the filter.
function recordRecentQuery() {
  if (!state.query) return;
  const address = addressOf({streams: state.streams, query: state.query, span: kSpan});
  const others = queriesOf('recent').filter(query => query.address !== address);
  storeQueries('recent', [{address}, ...others].slice(0, kRecentMax));
}

function queryLine(kind, {address, name}) {
  const given = new URLSearchParams(address.slice(1));
  const query = given.get('q') || '';
  const streams = given.get('streams') || '*';
  const use = () => {
    $('queries').hidePopover();
    // A recent query keeps the current time range and grouping. A saved query restores its own.
    if (kind === 'recent') return go({streams, query, at: null});
    history.pushState(null, '', address);
    showAddress();
  };
  const remove = () => {
    storeQueries(kind, queriesOf(kind).filter(other => other.address !== address || other.name !== name));
    showQueries();
  };
  const where = streams === '*' ? 'all streams' : streams;
  const button = make('button', {title: query, onclick: use},
    name ? make('b', {class: 'cut'}, name) : '',
    make('span', {class: 'cut'}, make('code', {}, query), make('span', {class: 'soft'}, ` in ${where}`)));
  return make('li', {}, button, iconButton('close', `Remove ${name || query}`, remove));
}

function showQueries() {
  for (const kind of ['saved', 'recent']) {
    $(kind).replaceChildren(...queriesOf(kind).map(query => queryLine(kind, query)));
  }
  $('recent-none').hidden = $('recent').children.length > 0;
}

makeMenu($('queries'), $('queries-button'), showQueries);
$('save-form').addEventListener('submit', event => {
  event.preventDefault();
  const name = $('save-name').value.trim() || state.query || state.streams;
  const others = queriesOf('saved').filter(query => query.name !== name);
  if (others.length >= kSavedMax) return showToast(`${kSavedMax} queries are saved. Remove one first.`);
  storeQueries('saved', [{name, address: addressOf(state)}, ...others]);
  if (queriesOf('saved')[0]?.name !== name) showToast('Cannot save the query: browser storage is unavailable');
  $('save-form').reset();
  showQueries();
});

// ---------------------------------------------------------------- time
const spans = new Map([[5 * minute, '5 min'], [kSpan, '15 min'], [hour, '1 hour'],
                       [6 * hour, '6 hours'], [day, '1 day'], [7 * day, '7 days']]);
for (const [span, text] of spans) {
  const use = () => {
    $('times').hidePopover();
    go({...live, span});
  };
  $('spans').append(make('button', {'data-span': span / second, onclick: use}, text));
}

function showRange() {
  const written = ms => displayDate(ms).toISOString().slice(0, 19);
  $('since').value = written(chart.from);
  $('until').value = written(chart.to);
}
makeMenu($('times'), $('when'), showRange);
$('times-form').addEventListener('submit', event => {
  event.preventDefault();
  const times = [$('since'), $('until')].map(({value}) => Date.parse(value + (isUtc ? 'Z' : '')));
  const since = Math.min(...times);
  $('times').hidePopover();
  go({since, until: Math.max(...times, since + second), at: null});
});

function timeText() {
  if (state.at) return 'Around a record';
  if (!state.since) return `Last ${spans.get(state.span) || duration(state.span)}`;
  const isOneDay = dayOf(state.since) === dayOf(state.until);
  return `${clock(state.since)} – ${clock(state.until, isOneDay ? {date: false} : {})}`;
}

// A live tail cannot be ordered by event time, so selecting that order freezes the time range.
function useOrder(order) {
  const fixes = order === 'event-time' && (isLive() || state.at);
  go(fixes ? {order, since: chart.from, until: chart.to, at: null} : {order});
}

makeSwitch($('zone'), isUtc ? 'utc' : 'local', value => {
  isUtc = value === 'utc';
  localSetting('utc', isUtc);
  layOut();
  invalidateResults();
  if (chart.hasRange) readCounts();
  showRange();
  showControls();
  if (!$('detail').hidden) showDetail(selected.record);
});

// ---------------------------------------------------------------- live
let isConnected = true;  // whether the live tail is connected
let arrived = 0;         // records received by the live tail
let arrivedBefore = 0;   // the value of `arrived` one second ago

function setConnected(is) {
  if (isConnected === is) return;
  isConnected = is;
  showLive();
  pollCluster();
}

function showLive() {
  const states = {
    past: ['', 'Back to live', 'Follow new records (l)'],
    refused: ['', 'Stopped', 'Invalid filter'],
    denied: ['bad', 'No permission', 'The user may not read these streams'],
    lost: ['bad', 'Connecting', ''],
    live: ['good', 'Live', 'Pause (space)'],
    paused: ['warn', 'Paused', 'Resume (space)'],
  };
  let kind = following ? 'live' : 'paused';
  if (!isLive()) kind = 'past';
  else if (!$('filter-error').hidden) kind = 'refused';
  else if (denied) kind = 'denied';
  else if (!isConnected) kind = 'lost';
  const [tone, text, title] = states[kind];
  $('live').dataset.state = kind;
  $('live').title = title;
  $('live').firstChild.dataset.tone = tone;
  $('live-text').textContent = text;
}

function toggleLive() {
  if (!isLive()) go(live);
  else if (following) pause();
  else resume();
}
$('live').onclick = toggleLive;
$('pill').onclick = resume;

function showControls() {
  // Preserve trailing whitespace, because the user continues typing after a suggestion.
  if ($('filter').value.trim() !== state.query) $('filter').value = state.query;
  $('when-text').textContent =
      timeText() + (isUtc ? ', UTC' : '') + (isByEventTime() ? ', by event time' : '');
  makeSwitch($('order'), state.order, useOrder);
  for (const button of $('spans').children) {
    button.setAttribute('aria-pressed', isLive() && button.dataset.span * second === state.span);
  }
  document.title = state.streams === '*' ? 'Lignum' : `${state.streams} · Lignum`;
  if (document.activeElement !== $('names')) showNames();
  showLive();
  showColumns();
  showGroupings();
  showFields();
  showResult();
  showStreams();
  showGettingStarted();
}

$('wrap').onclick = () => {
  $('wrap').setAttribute('aria-pressed', $('wrap').getAttribute('aria-pressed') !== 'true');
  layOut();
};

// ---------------------------------------------------------------- getting started
let clientAddress = '';  // for logctl
let way = 'curl';
// curl asks for the key.
const user = () => login ? `--user ${login.name} ` : '';
const snippets = {
  curl: url => `curl ${user()}-d 'hello world' ${url}

# With a level and fields
curl ${user()}${url} \\
  -H 'Content-Type: application/json' \\
  -d '{"level":"warn","msg":"disk nearly full","host":"db1"}'`,

  OpenTelemetry: (url, name) => `export OTEL_SERVICE_NAME=${name}
export OTEL_LOGS_EXPORTER=otlp
export OTEL_EXPORTER_OTLP_LOGS_ENDPOINT=${location.origin}/v1/logs
export OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf${login ? `
export OTEL_EXPORTER_OTLP_LOGS_HEADERS="Authorization=Bearer%20$KEY"` : ''}`,

  Python: url => `import json
from urllib.request import Request, urlopen

record = {"level": "info", "msg": "hello from Python", "user": 7}
urlopen(Request("${url}",
                json.dumps(record).encode(), {"Content-Type": "application/json"${login ? `,
                                              "Authorization": "Bearer " + key` : ''}}))`,

  logctl: (url, name) => {
    const isDefault = !clientAddress || clientAddress === '127.0.0.1:7400';
    const endpoint = isDefault || login ? '' : `--endpoints ${clientAddress} `;
    return `echo 'hello world' | logctl ${endpoint}append ${name} --create`;
  },
};
for (const name of Object.keys(snippets)) {
  const use = () => {
    way = name;
    showGettingStarted();
  };
  $('ways').append(make('button', {role: 'tab', 'data-way': name, onclick: use}, name));
}
$('first-search').onclick = () => go({streams: '*', query: quoted(state.streams)});
$('way-copy').onclick = () => copy($('way-code').textContent);

function showGettingStarted() {
  const chosen = chosenStreams();
  const isEmpty = streams && isLive() && !state.query && !denied && !rows.some(row => row.record) &&
      !waiting.length && chosen.every(({appended}) => appended === 0);
  $('first').hidden = !isEmpty;
  if (!isEmpty) return;
  const isName = /^[\w.-]+$/.test(state.streams);
  let title = 'Send the first record';
  if (streams.length && isName) {
    title = chosen.length ? `${state.streams} is empty` : `There is no stream ${state.streams} yet`;
  }
  $('first-title').textContent = title;
  $('first-text').textContent = 'A stream is created when its first record arrives.' + (login ?
    ` You see the streams that ${login.name} has access to; administrators grant permissions with: ` +
    `logctl users set ${login.name} --read 'app-*'` : '');
  // The input may be a request ID rather than a stream name.
  $('first-search').hidden = !streams.length || chosen.length || /[*?,]/.test(state.streams);
  $('first-search').textContent = `Search all records for ${state.streams}`;
  for (const tab of $('ways').children) tab.setAttribute('aria-selected', tab.dataset.way === way);
  const name = isName ? state.streams : 'app';
  const code = snippets[way](`${location.origin}/v1/streams/${name}/records`, name);
  // Leave unchanged text in place, to preserve the user's selection.
  if ($('way-code').textContent !== code) $('way-code').textContent = code;
}

// ---------------------------------------------------------------- keyboard shortcuts and theme
const keys = {
  '/': ['filter', () => $('filter').focus()],
  's': ['find a stream', () => {
    showSide(true);
    $('names').focus();
  }],
  'Space': ['pause or resume', toggleLive],
  'j': ['next record', () => moveSelection(1)],
  'k': ['previous record', () => moveSelection(-1)],
  'Enter': ['open the record', () => selected && choose(selected)],
  'Esc': ['close', closeDetail],
  'g': ['jump to oldest', () => {
    pause();
    list.scrollTop = 0;
  }],
  'G': ['jump to newest', () => {
    if (isLive()) resume();
    else list.scrollTop = list.scrollHeight;
  }],
  'l': ['back to live', () => isLive() ? resume() : go(live)],
  'w': ['wrap long lines', () => $('wrap').click()],
  'p': ['patterns, and back', () => chooseTab(activeTab() === 'patterns' ? '' : 'patterns')],
  'v': ['choose columns', () => $('view-button').click()],
  'q': ['saved and recent queries', () => $('queries-button').click()],
  'd': ['download', () => $('download-button').click()],
  '?': ['this list', () => $('help').showModal()],
};
for (const [key, [meaning]] of Object.entries(keys)) {
  $('keys').append(make('dt', {}, make('kbd', {}, key)), make('dd', {}, meaning));
}
$('help-button').onclick = () => $('help').showModal();

document.addEventListener('keydown', event => {
  const {key, target} = event;
  if (event.ctrlKey || event.metaKey || event.altKey || $('help').open) return;
  // Esc closes an open menu.
  if (key === 'Escape' && document.querySelector(':popover-open')) return;
  if (target.matches('input, select')) {
    if (key === 'Escape') target.blur();
    return;
  }
  if (target.matches('button, pre') && (key === ' ' || key === 'Enter')) return;
  const names = {' ': 'Space', Escape: 'Esc', ArrowDown: 'j', ArrowUp: 'k'};
  const name = names[key] || key;
  const found = keys[name];
  const needsList = ['j', 'k', 'g', 'G', 'Enter'].includes(name);
  if (!found || needsList && activeTab() !== 'records') return;
  event.preventDefault();
  found[1]();
});

const colors = document.documentElement.dataset;
if (localSetting('theme')) colors.theme = localSetting('theme');
$('theme').onclick = () => {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  colors.theme = (colors.theme || system) === 'dark' ? 'light' : 'dark';
  localSetting('theme', colors.theme);
};
