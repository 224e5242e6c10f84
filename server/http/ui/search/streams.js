// The streams in the sidebar.

import {$, iconButton, make, narrow, updateChildren} from '../lib/dom.js';
import {bytes, formatCompact, formatCount, listOf, plural, sum} from '../lib/format.js';
import {rates, rateText, sparkline} from '../lib/rates.js';
import {go} from '../model/actions.js';
import {showSide, state, watch} from '../model/state.js';
import {
  chosenStreams, isAllStreams, isTopic, kAllLogs, kPolledMax, matcherOf, refreshStreams,
  setNamesInView, streams, topics,
} from '../model/streams.js';

const kUnfoldedMax = 12; // longer lists are folded by prefix

const unfolded = new Map(); // prefix -> whether its streams are listed, if the user has chosen
let items = []; // the rows: {name, depth}, or {prefix, depth, count, isOpen}
let scrollTimer;

// Returns the length of the longest prefix that all of the sorted names have.
function commonLength(names) {
  const [first, last] = [names[0], names.at(-1)];
  let length = 0;
  while (length < first.length && first[length] === last[length]) ++length;
  return length;
}

// Returns the rows for sorted names. Those that continue alike up to the next '-', '.' or '_' are
// folded. `parent` is the prefix of the row above them.
function foldedItems(names, parent = '', depth = 0) {
  if (names.length <= kUnfoldedMax) return names.map(name => ({name, parent, depth}));
  const from = commonLength(names);
  const prefixOf = name =>
    name.slice(0, from) +
    (name.slice(from).match(/^[-._]*[^-._]+[-._]|^[-._]/)?.[0] ?? name.slice(from) + '\n');
  return [...Map.groupBy(names, prefixOf)].flatMap(([start, members]) => {
    if (members.length < 3) return members.map(name => ({name, parent, depth}));
    const prefix = members[0].slice(0, commonLength(members)).match(/^.*[-._]/)?.[0] ?? start;
    const hasChosen = state.streams
      .split(',')
      .some(name => name.startsWith(prefix) && name !== prefix + '*');
    const isOpen = unfolded.get(prefix) ?? hasChosen;
    return [
      {prefix, parent, depth, count: members.length, isOpen},
      ...(isOpen ? foldedItems(members, prefix, depth + 1) : []),
    ];
  });
}

function listStreams() {
  // While the user types, list only the matching streams.
  const find = typedNames.split(',').at(-1).trim();
  const fits = /[*?]/.test(find) ? matcherOf(find) : name => name.includes(find);
  const found = (streams || []).filter(fits);
  items = find ? found.map(name => ({name, parent: '', depth: 0})) : foldedItems(found);
  $('streams-count').textContent = !streams
    ? ''
    : (find ? `${formatCount(found.length)} of ` : '') + formatCount(streams.length);
  drawStreams();
}

function streamRow({name, prefix, parent, depth, count, isOpen}, isChosen) {
  const value = name ?? prefix + '*';
  const choose = event => chooseStreams(value, event.ctrlKey || event.metaKey || event.shiftKey);
  const {appended_records: appended, bytes: size} = rates.get(name) || {};
  const title = [
    value,
    appended !== undefined && `${plural(appended, 'record')} since it was created, ${bytes(size)}`,
    'Ctrl-click or Cmd-click to add it to the selection',
  ]
    .filter(Boolean)
    .join('\n');
  const fold = () => {
    unfolded.set(prefix, !isOpen);
    listStreams();
    refreshStreams();
  };
  return make(
    'div',
    {class: 'stream-row', 'data-key': 'row ' + value, style: `--depth: ${depth}`},
    prefix &&
      iconButton('open', `${isOpen ? 'Hide' : 'List'} the streams ${value}`, fold, {
        'aria-expanded': isOpen,
        'data-key': 'fold ' + value,
      }),
    make(
      'button',
      {
        'data-stream': value,
        'data-key': value,
        title,
        onclick: choose,
        'aria-pressed': !isAllStreams() && isChosen(name ?? prefix + '\n'),
      },
      make('span', {class: 'cut'}, value.slice(parent.length) || value),
      isTopic(name) && make('span', {class: 'tag'}, 'topic'),
      name
        ? [sparkline(name), make('span', {class: 'count'}, rateText(name))]
        : make('span', {class: 'count total'}, formatCount(count)),
    ),
  );
}

// Only the rows in view have elements.
function drawStreams() {
  const kMargin = 2;
  const height = narrow.matches ? 36 : 26;
  const box = $('streams');
  $('streams-sheet').style.height = items.length * height + 'px';
  const first = Math.max(0, Math.floor(box.scrollTop / height) - kMargin);
  const shown = box.clientHeight
    ? items.slice(first, first + Math.ceil(box.clientHeight / height) + 2 * kMargin)
    : [];
  setNamesInView(shown.map(({name}) => name).filter(Boolean));
  $('streams-sheet').style.paddingTop = first * height + 'px';
  const isChosen = matcherOf(state.streams || '*');
  updateChildren(
    $('streams-sheet'),
    shown.map(item => streamRow(item, isChosen)),
  );
  const rate =
    streams?.length <= kPolledMax ? sum(streams.map(name => rates.get(name)?.rate || 0)) : 0;
  $('all-streams').setAttribute('aria-pressed', state.streams === '*');
  $('all-logs').setAttribute('aria-pressed', state.streams === kAllLogs);
  $('all-logs-row').hidden = !topics.size && state.streams !== kAllLogs;
  updateChildren($('all-text'), topics.size ? 'All logs and topics' : 'All streams');
  $('all-rate').textContent = rate ? formatCompact(rate) + '/s' : '';
}

function refreshSoon() {
  clearTimeout(scrollTimer);
  if (streams?.length > kPolledMax) scrollTimer = setTimeout(refreshStreams, 250);
}

// Called when the selection or the names have changed.
function showChosenStreams() {
  if (document.activeElement !== $('names')) showNames();
  const longest = chosenStreams().reduce((most, name) => Math.max(most, name.length), 6);
  $('list-box').style.setProperty('--stream-width', Math.min(24, longest) + 'ch');
  $('side-text').textContent = isAllStreams()
    ? state.streams === kAllLogs
      ? 'All logs'
      : 'All streams'
    : state.streams;
  listStreams();
}

function chooseStreams(name, isAdded = false) {
  let names = [name];
  if (isAdded && !isAllStreams()) {
    const before = state.streams.split(',');
    names = before.includes(name) ? before.filter(other => other !== name) : [...before, name];
  }
  if (!isAdded && narrow.matches) showSide(false);
  go({streams: names.join(',') || '*', at: null});
}

// Resolves the user's input to stream names or patterns. A substring of a name is accepted.
function namesOf(typed) {
  const names = listOf(typed).join(',');
  const found = (streams || []).filter(name => name.includes(names));
  if (!names) return '*';
  if (/[*?,]/.test(names) || !found.length || found.includes(names)) return names;
  return found.length === 1 ? found[0] : `*${names}*`;
}

// The input filters the list from the first keystroke until it is cleared or submitted, so that the
// matches can be clicked one after the other.
let typedNames = '';
function showNames() {
  if (!typedNames) $('names').value = isAllStreams() ? '' : state.streams;
}

$('names').addEventListener('input', () => {
  typedNames = $('names').value;
  $('streams').scrollTop = 0;
  listStreams();
  refreshSoon();
});
$('names').addEventListener('focus', () => $('names').select());
$('names').addEventListener('blur', showNames);
$('names-form').addEventListener('submit', event => {
  event.preventDefault();
  const names = namesOf($('names').value);
  typedNames = '';
  $('names').blur();
  if (narrow.matches) showSide(false);
  go({streams: names, at: null});
});
for (const [id, names] of Object.entries({'all-streams': '*', 'all-logs': kAllLogs})) {
  $(id).onclick = () => {
    typedNames = '';
    chooseStreams(names);
  };
}
$('streams').addEventListener(
  'scroll',
  () => {
    drawStreams();
    refreshSoon();
  },
  {passive: true},
);
new ResizeObserver(drawStreams).observe($('streams'));

watch(['address', 'streams'], showChosenStreams);
watch(['rates'], drawStreams);
