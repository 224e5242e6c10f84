// The panel with all of one record.

import {$, copy, iconButton, make} from '../lib/dom.js';
import {duration, formatCount, plural, second, stripAnsi, sum} from '../lib/format.js';
import {clock} from '../lib/time.js';
import {addTerm, go} from '../model/actions.js';
import {kFieldsMax, kValuesMax} from '../model/fields.js';
import {canFilterBy, termsOf} from '../model/query.js';
import {jsonOf, kPosition, partsOf, positionOf, textOf, timeOf} from '../model/records.js';
import {choose, isDetailOpen, selected} from '../model/rows.js';
import {addressOf, live, state, watch} from '../model/state.js';
import {focusRecords} from './parts.js';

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
  $('detail-title').textContent = `${stream}/${shard}, offset ${formatCount(offset)}`;
  const text = json ? JSON.stringify(json, null, 2) : message;
  $('detail-body').replaceChildren(
    make('pre', {id: 'detail-message', tabindex: 0}, text),
    make('dl', {}, ...lines, ...pairs.map(fieldLine)),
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
  $('around').hidden = state.at === positionOf(record);
}

export function closeDetail() {
  choose(selected, false);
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

watch(['selection', 'zone'], () => {
  $('detail').hidden = !isDetailOpen;
  if (isDetailOpen) showDetail(selected.record);
});
