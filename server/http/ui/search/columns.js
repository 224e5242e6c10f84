// The menu that chooses the columns of the list.

import {$, make, makeMenu, makeSwitch} from '../lib/dom.js';
import {
  chooseRest, columns, kBuiltinColumns, omitted, rest, shownColumns, toggleBuiltinColumn,
  toggleColumn,
} from '../model/columns.js';
import {fieldNames} from '../model/fields.js';
import {state} from '../model/state.js';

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
makeSwitch($('rest'), rest, chooseRest);
