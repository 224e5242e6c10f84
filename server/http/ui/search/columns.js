// The menu that chooses the columns of the list.

import {$, make, makeMenu, makeSwitch} from '../lib/dom.js';
import {
  chooseRest, columns, kBuiltinColumns, omitted, rest, shownFields, toggleBuiltinColumn,
  toggleColumn,
} from '../model/columns.js';
import {fieldNames} from '../model/fields.js';
import {hasSeveralStreams} from '../model/state.js';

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
  const own = kBuiltinColumns.filter(name => name !== 'stream' || hasSeveralStreams());
  const names = new Set([...shownFields(), ...fieldNames().slice(1)]);
  $('columns').replaceChildren(
    ...own.map(name => line(name, !omitted.has(name), toggleBuiltinColumn)),
    ...[...names].map(name => line(name, columns.includes(name), toggleColumn)),
  );
});
makeSwitch($('rest'), rest, chooseRest);
