// Saved and recent queries.

import {$, iconButton, make, makeMenu, showToast} from '../lib/dom.js';
import {me} from '../lib/session.js';
import {forgetRecentQueries, loadList, localSetting, tabSetting} from '../lib/storage.js';
import {addressOf, go, kSpan, showAddress, state} from './state.js';

const kRecentMax = 15; // queries; older ones are dropped
const kSavedMax = 100; // queries; saving more fails

// A query is {address, name}. Queries are stored per user and reloaded on each use, because another
// tab may have changed them.
const queriesKey = kind => (me.user ? `${kind} ${me.user}` : kind);
// Recent queries end with the tab, because the search for a leaked secret contains that secret.
const settingOf = kind => (kind === 'recent' ? tabSetting : localSetting);
const queriesOf = kind =>
  loadList(queriesKey(kind), item => /^#/.test(item?.address), settingOf(kind));
const storeQueries = (kind, queries) => settingOf(kind)(queriesKey(kind), JSON.stringify(queries));
// Version 1.0 kept them there.
forgetRecentQueries('localStorage');

// Called when the server has accepted the filter.
export function recordRecentQuery() {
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
