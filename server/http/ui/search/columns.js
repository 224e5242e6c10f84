// The columns of the list.

import {$, iconButton, make, makeMenu, makeSwitch} from '../lib/dom.js';
import {sum} from '../lib/format.js';
import {loadList, localSetting} from '../lib/storage.js';
import {fieldNames, fields, showFields} from './fields.js';
import {layOut, viewWidth} from './list.js';
import {kPosition} from './records.js';
import {state} from './state.js';

export const kBuiltinColumns = ['time', 'level', 'stream'];
export let columns = loadList('columns'); // names of fields, from left to right
const omitted = new Set(loadList('omitted')); // of kBuiltinColumns
let rest = localSetting('rest') || 'all'; // which other fields follow the message
export let shownColumns = []; // [{name, width}]: those that these streams have
let shownLayout = '';

export const shownParts = () => ({time: !omitted.has('time'), level: !omitted.has('level')});
export const followsMessage = name =>
  name !== kPosition &&
  name !== 'key' &&
  (rest === 'changing' ? !fields.get(name)?.isConstant : rest !== 'none');
export const cellOf = ({name, width}, ...content) =>
  make('span', {class: 'cell', 'data-field': name, style: `--width: ${width}ch`}, ...content);

export function showColumns() {
  const names = columns.filter(name => fields.has(name));
  const widths = names.map(name => Math.min(40, Math.max(name.length + 1, fields.get(name).width)));
  // Reserve part of the row for the message.
  const scale = Math.min(1, ((viewWidth / 7.6 - 22) * 0.6) / sum(widths.map(width => width + 2)));
  shownColumns = names.map((name, i) => ({
    name,
    width: Math.max(Math.min(8, widths[i]), Math.floor(widths[i] * scale)),
  }));
  for (const name of kBuiltinColumns) {
    const isRedundant = name === 'stream' && /^[^,*?]+$/.test(state.streams);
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
        iconButton('close', `Remove the column ${column.name}`, () => toggleColumn(column.name)),
      ),
    ),
    make('span', {}, label('message')),
  );
  layOut();
}

export function toggleColumn(name) {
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
  const line = (name, isOn, toggle) =>
    make(
      'label',
      {},
      make('input', {
        type: 'checkbox',
        value: name,
        onchange: () => toggle(name),
        ...(isOn && {checked: ''}),
      }),
      make('span', {class: 'cut'}, name),
    );
  const own = kBuiltinColumns.filter(name => name !== 'stream' || /[,*?]/.test(state.streams));
  const names = new Set([...shownColumns.map(({name}) => name), ...fieldNames().slice(1)]);
  $('columns').replaceChildren(
    ...own.map(name => line(name, !omitted.has(name), toggleBuiltinColumn)),
    ...[...names].map(name => line(name, columns.includes(name), toggleColumn)),
  );
});
makeSwitch($('rest'), rest, value => {
  rest = value;
  localSetting('rest', rest);
  showColumns();
});
