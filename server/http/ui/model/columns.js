// What the list shows of each record.

import {stripAnsi, sum} from '../lib/format.js';
import {loadList, localSetting} from '../lib/storage.js';
import {fields} from './fields.js';
import {
  kPathFields, kPosition, messageOf, partsOf, repeatedAccessTime, repeatedLength, valuesOf,
} from './records.js';
import {addressOf, changed, state} from './state.js';
import {spansOf} from './words.js';

export const kBuiltinColumns = ['time', 'level', 'stream'];
export let columns = []; // names of fields, from left to right
export const omitted = new Set(loadList('omitted')); // of kBuiltinColumns
export let rest = localSetting('rest') || 'all'; // which other fields follow the message
export let shownColumns = []; // [{name, width, read}]: those that these streams have
export const shownParts = () => ({time: !omitted.has('time'), level: !omitted.has('level')});
export const followsMessage = name =>
  name !== kPosition &&
  name !== 'key' &&
  (rest === 'changing' ? !fields.get(name)?.isConstant : rest !== 'none');

// The columns that precede the fields if a topic is selected.
export const kTopicColumns = [
  {name: 'partition', width: 8, read: record => String(record.shard)},
  {name: 'offset', width: 11, read: record => String(record.offset)},
  {name: 'key', width: 16, read: record => valuesOf(record, 'key')[0] ?? ''},
];

export const shownFields = () => columns.filter(name => fields.has(name));

export function loadColumns() {
  columns = state.columns ?? loadList('columns');
}

export function toggleColumn(name) {
  columns = columns.includes(name) ? columns.filter(other => other !== name) : [...columns, name];
  // The columns of a link or a saved search must not replace those that the user has chosen.
  if (state.columns) {
    state.columns = columns;
    history.replaceState(null, '', addressOf(state));
  } else {
    localSetting('columns', JSON.stringify(columns));
  }
  changed('columns');
}

export function toggleBuiltinColumn(name) {
  if (!omitted.delete(name)) omitted.add(name);
  localSetting('omitted', JSON.stringify([...omitted]));
  changed('columns');
}

export function chooseRest(value) {
  rest = value;
  localSetting('rest', rest);
  changed('columns');
}

// Sets `shownColumns` for a list of this width in pixels.
export function fitColumns(viewWidth, showsTopics) {
  const names = shownFields();
  const widths = names.map(name => Math.min(40, Math.max(name.length + 1, fields.get(name).width)));
  // Reserve part of the row for the message.
  const scale = Math.min(1, ((viewWidth / 7.6 - 22) * 0.6) / sum(widths.map(width => width + 2)));
  shownColumns = names.map((name, i) => ({
    name,
    width: Math.max(Math.min(8, widths[i]), Math.floor(widths[i] * scale)),
    read: record => valuesOf(record, name).join(', '),
  }));
  if (showsTopics)
    shownColumns.unshift(
      ...kTopicColumns.filter(({name}) => name !== 'key' || !names.includes(name)),
    );
}

// Returns the message without the text that the columns `parts` repeat, unless the filter matches
// it.
export function listedMessage(record, max, parts) {
  const text = messageOf(record, max);
  const inAccessLine = parts.time && repeatedAccessTime(record, text);
  const [begin, end] = inAccessLine || [0, repeatedLength(record, text, parts)];
  return spansOf(text.slice(begin, end)).length ? text : text.slice(0, begin) + text.slice(end);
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
