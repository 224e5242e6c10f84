// The parts from which the views of the console are built.

import {errorMessageOf, getDocuments, poll, queryOf} from '../lib/api.js';
import {copy, icon, iconButton, make, showToast, updateChildren} from '../lib/dom.js';
import {formatCount, plural, second} from '../lib/format.js';
import {ago, clock, fullTime, now} from '../lib/time.js';

export const kPageRows = 50;

// The server's messages begin in lowercase.
export const sentence = text =>
  text.replace(/^[a-z]+ /, word => word[0].toUpperCase() + word.slice(1));
export const viewAddress = (view, name) =>
  `#/${view}${name === undefined ? '' : '/' + encodeURIComponent(name)}`;
export const searchAddress = parameters => '#' + queryOf(parameters).slice(1);

export const soft = text => make('span', {class: 'soft'}, text);
export const code = text => make('code', {}, text);
// `tone` is 'good', 'warn', 'bad' or empty.
export const badge = (text, tone = '') => make('span', {class: 'badge', 'data-tone': tone}, text);
export const chips = (...items) => make('span', {class: 'chips'}, items);
export const notice = (text, tone = 'warn') =>
  make('p', {class: 'notice', 'data-tone': tone}, text);
export const timeAgo = time =>
  make('span', {title: fullTime(Date.parse(time))}, ago(Date.parse(time)));

// Returns the set of `logctl apply` that manages an object of a list such as 'streams', if any.
// Markers rarely change, so the polls of all views share one listing.
const markers = {at: -Infinity, all: []};
export async function managingSet(list, id, signal) {
  if (performance.now() - markers.at > 30 * second) {
    try {
      Object.assign(markers, {all: await getDocuments('markers', signal), at: performance.now()});
    } catch {
      // The object is still worth showing without its notice.
    }
  }
  return markers.all.find(({name}) => name === `${list}/${id}`)?.set;
}

export const managedNotice = set =>
  set && notice(`Managed by the set ${set}. The next logctl apply may undo changes made here.`, '');

// Returns the first `max` items, and says how many there are besides.
export const firstOf = (items, max) => [
  items.slice(0, max),
  items.length > max && soft(`+${items.length - max} more`),
];

// Returns a button, or a link if `target` is an address. `kind` is 'primary', 'danger' or empty. If
// `refused` gives a reason, the button only shows that.
export function action(text, target, {kind = '', refused} = {}) {
  const attributes = {
    class: `button ${kind === 'primary' ? kind : `framed ${kind}`}`.trim(),
    'data-action': text.toLowerCase().replaceAll(' ', '-'),
  };
  if (refused) {
    return make(
      'button',
      {...attributes, 'aria-disabled': 'true', title: refused, onclick: () => showToast(refused)},
      text,
    );
  }
  return typeof target === 'string'
    ? make('a', {...attributes, href: target}, text)
    : make('button', {...attributes, onclick: target}, text);
}

// Runs a change that needs no confirmation, and reports its outcome.
export async function perform(change, done) {
  try {
    await change();
    showToast(done);
  } catch (error) {
    showToast(sentence(errorMessageOf(error)));
  }
}

// `parent` is the [address, title] of the list that has the object.
export function heading({title, text, parent, badges, actions}) {
  return make(
    'div',
    {class: 'heading'},
    make(
      'div',
      {},
      parent && make('a', {class: 'parent', href: parent[0]}, icon('back'), parent[1]),
      make('div', {class: 'title'}, make('h1', {}, title), badges),
      text && make('p', {}, text),
    ),
    make('div', {class: 'buttons'}, actions),
  );
}

export function card(title, content, actions) {
  return make(
    'section',
    {class: 'card', 'data-key': typeof title === 'string' ? title : null},
    title &&
      make(
        'div',
        {class: 'card-head'},
        make('h2', {}, title),
        make('div', {class: 'buttons'}, actions),
      ),
    content,
  );
}

// Each tile is [label, value, note, tone].
export const tiles = (...all) =>
  make(
    'div',
    {class: 'tiles'},
    all.map(([label, value, note, tone = '']) =>
      make(
        'div',
        {class: 'tile', 'data-tone': tone},
        make('span', {}, label),
        make('b', {}, value),
        make('small', {}, note),
      ),
    ),
  );

// Each fact is [label, value], and is omitted without a value.
export const facts = (...all) =>
  make(
    'dl',
    {class: 'facts'},
    all
      .filter(([, value]) => value || value === 0)
      .map(([label, value]) => make('div', {}, make('dt', {}, label), make('dd', {}, value))),
  );

// A bar that is filled to `share`, from 0 to 1.
export const meter = (share, tone = '') =>
  make('span', {
    class: 'meter',
    'data-tone': tone,
    style: `--part: ${Math.min(100, 100 * share || 0).toFixed(1)}%`,
  });

export function emptyState(title, text, ...more) {
  return make('div', {class: 'empty'}, make('h2', {}, title), text && make('p', {}, text), more);
}

export function copyable(text, label = 'Copy') {
  return make(
    'div',
    {class: 'copyable'},
    make('pre', {}, text),
    iconButton('copy', label, () => copy(text), {type: 'button'}),
  );
}

// Each column is [label, function of a row, class]. With `addressOf`, the rows are links. On a
// phone, each row is a block with labeled values.
export function table(columns, rows, {addressOf, keyOf = row => row.name} = {}) {
  const rowOf = row => {
    const cells = columns.map(([label, valueOf, kind], i) =>
      make(
        'td',
        {class: kind, 'data-label': label},
        !i && addressOf ? make('a', {href: addressOf(row)}, valueOf(row)) : valueOf(row),
      ),
    );
    const open = event => {
      if (!event.target.closest('a, button') && !String(getSelection()))
        location.hash = addressOf(row);
    };
    return make(
      'tr',
      {'data-key': keyOf(row), ...(addressOf && {class: 'link', onclick: open})},
      cells,
    );
  };
  return make(
    'table',
    {},
    make(
      'thead',
      {},
      make(
        'tr',
        {},
        columns.map(([label, , kind]) => make('th', {class: kind, scope: 'col'}, label)),
      ),
    ),
    make('tbody', {}, rows.map(rowOf)),
  );
}

export function failure(error) {
  if (error.code === 'unsupported')
    return emptyState('Not available', sentence(error.message));
  const titles = {400: 'Not valid', 403: 'No permission', 404: 'Not found'};
  return emptyState(
    titles[error.status] || 'Cannot load this view',
    sentence(errorMessageOf(error)),
  );
}

// Appends a box to `element`, and keeps it filled with the result of `render`, which receives a
// signal. `fallback` precedes an error. Returns the function that refreshes the box.
export function watch(element, signal, render, {ms = 4 * second, fallback} = {}) {
  const [warning, box] = [
    make('div', {role: 'status'}),
    make('div', {class: 'stack', 'aria-busy': 'true'}),
  ];
  element.append(warning, box);
  let shownAt = null;
  return poll(signal, ms, async request => {
    try {
      const content = await render(request);
      if (request.aborted) return;
      shownAt = now();
      updateChildren(warning, []);
      updateChildren(box, content);
    } catch (error) {
      if (request.aborted) return;
      // fetch() reports a lost connection as a TypeError, too.
      if (!error.status && !/fetch|network|load failed/i.test(error.message)) reportError(error);
      if (error.status >= 400 && error.status < 429) shownAt = null;
      updateChildren(
        warning,
        shownAt &&
          notice(
            `${sentence(errorMessageOf(error))}. This is the state as of ${clock(shownAt)}.`,
            'bad',
          ),
      );
      if (!shownAt) updateChildren(box, [fallback, card(null, failure(error))]);
    }
    box.removeAttribute('aria-busy');
  });
}

// Returns {rows, total}: the page that `place` selects of the rows whose text contains its filter.
export function pageOf(all, {find, offset}, textOf = row => row.name) {
  const found = all.filter(row => textOf(row).toLowerCase().includes(find.toLowerCase()));
  return {rows: found.slice(offset, offset + kPageRows), total: found.length};
}

// `place` is {offset}, which the buttons change.
export function pager(place, total, refresh) {
  const turn = (text, offset) =>
    make(
      'button',
      {
        class: 'framed',
        'data-action': text.toLowerCase(),
        disabled: offset < 0 || offset >= total ? '' : null,
        onclick() {
          place.offset = offset;
          refresh();
        },
      },
      text,
    );
  const range = `${formatCount(place.offset + 1)}–${formatCount(Math.min(total, place.offset + kPageRows))}`;
  return (
    total > kPageRows &&
    make(
      'div',
      {class: 'pager'},
      soft(`${range} of ${formatCount(total)}`),
      turn('Previous', place.offset - kPageRows),
      turn('Next', place.offset + kPageRows),
    )
  );
}

// Like watch(), for a list with a filter and pages. `load` receives a signal and {find, offset},
// and returns {rows, total, above}. `render` turns the rows into a table, and `empty` replaces it
// while there are no objects at all. `tools` follow the filter. Returns a function that loads the
// first page.
export function watchList(element, signal, {noun, load, render, empty, tools, ms}) {
  const place = {find: '', offset: 0};
  const count = make('span', {class: 'soft total'});
  let timer;
  const find = make('input', {
    type: 'search',
    placeholder: `Find ${noun}s`,
    'aria-label': `Find ${noun}s`,
    autocapitalize: 'off',
    spellcheck: 'false',
    oninput() {
      Object.assign(place, {find: find.value.trim(), offset: 0});
      clearTimeout(timer);
      timer = setTimeout(refresh, 150);
    },
  });
  const toolbar = make('div', {class: 'toolbar', hidden: ''}, find, tools, count);
  element.append(toolbar);
  const refresh = watch(
    element,
    signal,
    async function content(request) {
      const {rows, total, above} = await load(request, place);
      if (!rows.length && place.offset) {
        place.offset = 0;
        return content(request);
      }
      toolbar.hidden = !total && !place.find;
      count.textContent = plural(total, noun);
      if (!total)
        return [
          above,
          card(null, place.find ? emptyState(`No ${noun} matches “${place.find}”`) : empty),
        ];
      return [above, card(null, [render(rows), pager(place, total, refresh)])];
    },
    {ms},
  );
  return () => {
    place.offset = 0;
    return refresh();
  };
}
