// The menu of saved and recent searches.

import {$, iconButton, make, makeMenu, showToast, updateChildren} from '../lib/dom.js';
import {me} from '../lib/session.js';
import {forgetRecentQueries} from '../lib/storage.js';
import {go} from '../model/actions.js';
import {shownFields} from '../model/columns.js';
import {chart} from '../model/counts.js';
import {parseRange} from '../model/ranges.js';
import {
  deleteSearch, forgetQuery, queriesOf, refreshSearches, replacedSearch, saved, saveSearch,
  searchName, uploadQueries,
} from '../model/searches.js';
import {state, stateOfAddress, watch} from '../model/state.js';
import {kAllLogs, sharedStreams} from '../model/streams.js';

// Version 1.0 kept the recent queries there.
forgetRecentQueries('localStorage');

let doomed = null; // the ID of the search whose deletion awaits confirmation

// `change` returns the state that a click opens.
function searchLine({title, description, query, streams}, change, tool) {
  const use = () => {
    $('queries').hidePopover();
    go(change());
  };
  const where = streams === '*' ? 'all streams' : streams === kAllLogs ? 'all logs' : streams;
  return make(
    'li',
    {},
    make(
      'button',
      {title: description || query, onclick: use},
      title && make('b', {class: 'cut'}, title),
      make(
        'span',
        {class: 'cut'},
        make('code', {}, query),
        make('span', {class: 'soft'}, ` in ${where}`),
      ),
    ),
    tool,
  );
}

function queryLine(kind, stored) {
  const all = stateOfAddress(stored.address);
  const {streams, query, isLogql} = all;
  return searchLine(
    {title: stored.name, query, streams: isLogql ? 'LogQL' : streams},
    // A recent query keeps the current time range and grouping. A saved query restores its own.
    () => (kind === 'recent' ? {streams, query, isLogql, at: null} : all),
    iconButton('close', `Remove ${stored.name || query}`, () => forgetQuery(kind, stored)),
  );
}

// Deleting takes two clicks, because colleagues may rely on the search.
function deleteButton(search) {
  if (doomed === search.id) {
    const onclick = () => refreshSearches(() => deleteSearch(search));
    return make('button', {class: 'framed danger', 'data-action': 'delete', onclick}, 'Delete');
  }
  return iconButton('close', `Delete ${search.id}`, () => {
    doomed = search.id;
    showQueries();
  });
}

function savedLine(search) {
  const {id, description, query = '', since, until, by, columns, set} = search;
  const streams = search.streams.join(',');
  const change = () => {
    // Without a start, a search with an end covers all earlier records.
    const {range, error} = since || until ? parseRange(since || '10y', until || 'now') : {};
    if (error) showToast(`The time range is unchanged. ${error}`);
    return {
      streams,
      query,
      at: null,
      tab: '',
      by: by || 'level',
      columns: columns?.length ? columns : null,
      ...range,
    };
  };
  const title = [
    id,
    make('span', {class: 'tag'}, search.private ? 'private' : 'shared'),
    set &&
      make(
        'span',
        {class: 'tag', title: 'The next logctl apply undoes changes'},
        `managed by ${set}`,
      ),
  ];
  return searchLine(
    {title, description, query, streams},
    change,
    search.editable && deleteButton(search),
  );
}

// Says who will see the search. `old` is the one that it would replace.
function audienceText(old) {
  if (!me.user) return '';
  if (!$('save-shared').checked)
    return old && !old.private ? `${old.id} will no longer be shared.` : '';
  return sharedStreams().startsWith('*')
    ? 'Visible to users who may read every stream. Select fewer streams to reach more colleagues.'
    : `Visible to users who may read ${sharedStreams().replaceAll(',', ', ')}.`;
}

function showQueries() {
  // The name also filters the list, which a team can fill with hundreds of searches.
  const typed = $('save-name').value.trim();
  const find = typed && searchName(typed).toLowerCase();
  updateChildren(
    $('saved'),
    saved.searches
      .filter(({id}) => id.replace('/', '-').toLowerCase().includes(find))
      .map(savedLine),
  );
  updateChildren(
    $('local'),
    queriesOf('saved').map(query => queryLine('saved', query)),
  );
  updateChildren(
    $('recent'),
    queriesOf('recent').map(query => queryLine('recent', query)),
  );
  const old = typed && replacedSearch(typed, $('save-shared').checked);
  updateChildren($('save'), old ? 'Replace' : 'Save');
  $('save-audience').textContent = audienceText(old);
  $('saved-error').textContent = saved.error;
  $('local-box').hidden = !$('local').children.length;
  $('recent-none').hidden = $('recent').children.length > 0;
  $('recent-clear').hidden = !$('recent-none').hidden;
}

makeMenu($('queries'), $('queries-button'), async () => {
  doomed = null;
  showQueries();
  $('saved').ariaBusy = 'true';
  await refreshSearches();
  $('saved').ariaBusy = null;
});
$('recent-clear').onclick = () => {
  forgetRecentQueries();
  showQueries();
};
$('upload').onclick = async () => {
  $('upload').disabled = true;
  await refreshSearches(uploadQueries);
  $('upload').disabled = false;
};
$('save-form').addEventListener('input', showQueries);
$('save-form').addEventListener('submit', async event => {
  event.preventDefault();
  const shown = {
    ...state,
    ...(state.at && {since: chart.from, until: chart.to, at: null}),
    ...($('save-shared').checked && {streams: sharedStreams()}),
    columns: shownFields(),
  };
  const save = () => saveSearch($('save-name').value.trim(), $('save-shared').checked, shown);
  if (await refreshSearches(save)) $('save-form').reset();
  showQueries();
});
watch(['searches'], showQueries);
