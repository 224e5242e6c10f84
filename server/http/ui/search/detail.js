// The panel with all of one record.

import {$, copy, iconButton, make} from '../lib/dom.js';
import {duration, formatCount, plural, second, stripAnsi, sum} from '../lib/format.js';
import {localSetting} from '../lib/storage.js';
import {clock} from '../lib/time.js';
import {addTerm, contextOf, go} from '../model/actions.js';
import {kFieldsMax, kValuesMax} from '../model/fields.js';
import {canFilterBy, termsOf} from '../model/query.js';
import {
  jsonOf, kPosition, messageOf, partsOf, positionOf, textOf, timeOf,
} from '../model/records.js';
import {choose, isDetailOpen, selected} from '../model/rows.js';
import {stackTraceOf} from '../model/stack_traces.js';
import {state, watch} from '../model/state.js';
import {isTopic} from '../model/streams.js';
import {copyLink, focusRecords} from './parts.js';

// A line of the record's table. `terms` are those of termsOf().
function detailLine(name, value, terms) {
  const cell = make('dd', {}, make('span', {}, value));
  if (terms) {
    const {only, not} = terms;
    cell.append(
      iconButton('only', `Filter for: ${only}`, () => addTerm(only, not)),
      iconButton('not', `Filter out: ${not}`, () => addTerm(not, only)),
    );
  }
  return make('div', {'data-field': name}, make('dt', {}, name), cell);
}

const fieldLine = ([name, value]) =>
  detailLine(name, stripAnsi(value), canFilterBy(name) ? termsOf(name, value) : null);

// Returns the elements for a message or a value. A stack trace is not wrapped, and its cause is
// repeated above it, because that is often a hundred lines down.
function textBlock(text, id) {
  const trace = stackTraceOf(text);
  if (!trace) return [make('pre', {id, tabindex: 0}, make('span', {}, text))];
  const kStyledMax = 2000; // lines with their own element
  const {lines, cause, summary} = trace;
  const kindOf = (line, i) => (i === cause ? 'cause-line' : /^\s/.test(line) ? 'soft' : null);
  const styled = lines
    .slice(0, kStyledMax)
    .map((line, i) => make('span', {class: kindOf(line, i)}, line + '\n'));
  const block = make(
    'pre',
    {id, class: 'trace', tabindex: 0},
    styled,
    lines.slice(kStyledMax).join('\n'),
  );
  if (!summary) return [block];
  const onclick = () => styled[cause]?.scrollIntoView({block: 'center'});
  return [
    make(
      'button',
      {class: 'cause', title: 'Scroll to this line', onclick},
      make('b', {}, 'Cause'),
      summary,
    ),
    block,
  ];
}

function showDetail(record) {
  const {stream, shard, offset, level} = record;
  const time = timeOf(record);
  const late = Date.parse(record.append_time) - time;
  const message = stripAnsi(textOf(record.msg));
  const json = jsonOf(message);
  const lines = [
    detailLine(
      'time',
      clock(time, {date: true, millis: true}) +
        (late > second ? `, appended ${duration(late)} later` : ''),
    ),
    detailLine('level', level || 'none', termsOf('level', level || null)),
    detailLine('stream', stream),
  ];
  if (state.streams !== stream) {
    lines[2].lastChild.append(
      iconButton('only', 'Only this stream', () => go({streams: stream, at: null})),
    );
  }
  const pairs = [...partsOf(record).fields]
    .slice(0, kFieldsMax)
    .flatMap(([name, values]) => values.slice(0, kValuesMax).map(value => [name, value]));
  pairs.sort(([a], [b]) => (a === kPosition) - (b === kPosition));
  const place = isTopic(stream) ? `${stream}, partition ${shard}` : `${stream}/${shard}`;
  $('detail-title').textContent = `${place}, offset ${formatCount(offset)}`;
  // In JSON, a stack trace is a single line with escapes.
  const traces = [...(json ? [['message', messageOf(record)]] : []), ...pairs].filter(([, value]) =>
    stackTraceOf(value),
  );
  const traceBlocks = traces.flatMap(([name, value]) => [
    make('h3', {}, name),
    ...textBlock(stripAnsi(value)),
  ]);
  const messageBlock = textBlock(json ? JSON.stringify(json, null, 2) : message, 'detail-message');
  $('detail-body').replaceChildren(
    ...(json ? [...traceBlocks, ...messageBlock] : [...messageBlock, ...traceBlocks]),
    make('dl', {}, lines, pairs.filter(pair => !traces.includes(pair)).map(fieldLine)),
  );
  const omittedValues =
    sum([...partsOf(record).fields.values()].map(({length}) => length)) - pairs.length;
  if (omittedValues) {
    $('detail-body').append(
      make(
        'p',
        {},
        `Not shown: ${plural(omittedValues, 'more value')}. Use Copy JSON to get all values.`,
      ),
    );
  }
  $('detail-body').scrollTop = 0;
  $('around').hidden = state.at === positionOf(record) && state.query === contextOf(record).query;
}

export function closeDetail() {
  choose(selected, false);
  focusRecords();
}

$('detail-close').onclick = closeDetail;
$('copy-json').onclick = () => copy(JSON.stringify(selected.record));
$('copy-link').onclick = () => copyLink(contextOf(selected.record));
$('around').onclick = () => {
  setFullScreen(false);
  go(contextOf(selected.record));
};

function setFullScreen(isFull) {
  $('detail').classList.toggle('full', isFull);
  $('detail-full').setAttribute('aria-pressed', isFull);
}
$('detail-full').onclick = () => setFullScreen(!$('detail').classList.contains('full'));

// The panel's size is a percentage of the width, or of the height in a narrow window.
const edge = $('detail-edge');
function resizeDetail(percent) {
  edge.ariaValueNow = Math.min(85, Math.max(20, percent)).toFixed(1);
  $('detail').style.setProperty('--size', edge.ariaValueNow + '%');
  localSetting('detail-size', edge.ariaValueNow);
}
resizeDetail(Number(localSetting('detail-size')) || 50);
edge.addEventListener('pointerdown', event => {
  event.preventDefault();
  edge.setPointerCapture(event.pointerId);
});
edge.addEventListener('pointermove', ({pointerId, clientX, clientY}) => {
  if (!edge.hasPointerCapture(pointerId)) return;
  const {right, bottom, width, height} = $('work').getBoundingClientRect();
  const isBelow = edge.offsetWidth > edge.offsetHeight;
  resizeDetail(100 * (isBelow ? (bottom - clientY) / height : (right - clientX) / width));
});
edge.addEventListener('keydown', event => {
  const step = {ArrowLeft: 5, ArrowUp: 5, ArrowRight: -5, ArrowDown: -5}[event.key];
  if (!step) return;
  event.stopPropagation();
  resizeDetail(Number(edge.ariaValueNow) + step);
});

watch(['selection', 'zone'], () => {
  $('detail').hidden = !isDetailOpen;
  if (isDetailOpen) showDetail(selected.record);
  else setFullScreen(false);
});
