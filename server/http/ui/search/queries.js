// Saved and recent queries.

import {$, iconButton, make, makeMenu, showToast} from '../lib/dom.js';
import {forgetRecentQueries} from '../lib/storage.js';
import {go, showAddress} from '../model/actions.js';
import {queriesOf, storeQueries} from '../model/searches.js';
import {addressOf, state} from '../model/state.js';

const kSavedMax = 100; // queries; saving more fails

// Version 1.0 kept them there.
forgetRecentQueries('localStorage');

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
    storeQueries(
      kind,
      queriesOf(kind).filter(other => other.address !== address || other.name !== name),
    );
    showQueries();
  };
  const where = streams === '*' ? 'all streams' : streams;
  const button = make(
    'button',
    {title: query, onclick: use},
    name ? make('b', {class: 'cut'}, name) : '',
    make(
      'span',
      {class: 'cut'},
      make('code', {}, query),
      make('span', {class: 'soft'}, ` in ${where}`),
    ),
  );
  return make('li', {}, button, iconButton('close', `Remove ${name || query}`, remove));
}

function showQueries() {
  for (const kind of ['saved', 'recent']) {
    $(kind).replaceChildren(...queriesOf(kind).map(query => queryLine(kind, query)));
  }
  $('recent-none').hidden = $('recent').children.length > 0;
  $('recent-clear').hidden = !$('recent-none').hidden;
}

makeMenu($('queries'), $('queries-button'), showQueries);
$('recent-clear').addEventListener('click', () => {
  forgetRecentQueries();
  showQueries();
});
$('save-form').addEventListener('submit', event => {
  event.preventDefault();
  const name = $('save-name').value.trim() || state.query || state.streams;
  const others = queriesOf('saved').filter(query => query.name !== name);
  if (others.length >= kSavedMax)
    return showToast(`${kSavedMax} queries are saved. Remove one first.`);
  storeQueries('saved', [{name, address: addressOf(state)}, ...others]);
  if (queriesOf('saved')[0]?.name !== name)
    showToast('Cannot save the query: browser storage is unavailable');
  $('save-form').reset();
  showQueries();
});
