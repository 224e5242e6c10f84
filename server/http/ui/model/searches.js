// Saved and recent searches.

import {call, errorMessageOf, events, getDocuments, HttpError, pathTo} from '../lib/api.js';
import {exactDuration, listOf} from '../lib/format.js';
import {me} from '../lib/session.js';
import {loadList, localSetting, tabSetting} from '../lib/storage.js';
import {isoTime} from '../lib/time.js';
import {addressOf, changed, kSpan, state, stateOfAddress} from './state.js';

const kRecentMax = 15; // queries; older ones are dropped
// The browser keeps the 'recent' queries, and those 'saved' before the cluster could store them. A
// query is {address, name}. They are stored per user and reloaded on each use, because another tab
// may have changed them.
const queriesKey = kind => (me.user ? `${kind} ${me.user}` : kind);
// Recent queries end with the tab, because the search for a leaked secret contains that secret.
const settingOf = kind => (kind === 'recent' ? tabSetting : localSetting);
export const queriesOf = kind =>
  loadList(queriesKey(kind), item => /^#/.test(item?.address), settingOf(kind));
const storeQueries = (kind, queries) => settingOf(kind)(queriesKey(kind), JSON.stringify(queries));

// Called when the server has accepted the filter.
export function recordRecentQuery() {
  if (!state.query) return;
  const {streams, query, isLogql} = state;
  const address = addressOf({streams, query, isLogql, span: kSpan});
  const others = queriesOf('recent').filter(other => other.address !== address);
  storeQueries('recent', [{address}, ...others].slice(0, kRecentMax));
}

export function forgetQuery(kind, {address, name}) {
  storeQueries(
    kind,
    queriesOf(kind).filter(other => other.address !== address || other.name !== name),
  );
  changed('searches');
}

// The searches in the cluster that the user may see, as in GET /v1/searches, and the last failure.
export const saved = {searches: [], error: ''};
events.addEventListener('session', () => (saved.searches = []));

const searchPath = ({id}) => pathTo('searches', ...id.split('/'));
// A name is a part of paths and commands.
export const searchName = text =>
  text
    .trim()
    .replace(/[^\w.-]+/g, '-')
    .replace(/^[-._]+|-+$/g, '')
    .slice(0, 60) || 'search';

// Runs `change`, and then loads the searches. Returns true if both have succeeded.
export async function refreshSearches(change = async () => {}) {
  saved.error = '';
  const report = error => (saved.error ||= errorMessageOf(error));
  await change().catch(report);
  try {
    saved.searches = await getDocuments('searches');
  } catch (error) {
    report(error);
  }
  changed('searches');
  return !saved.error;
}

// Converts a state to the members of a saved search.
const searchOf = ({streams, query, span, since, until, by, columns}) => ({
  streams: listOf(streams),
  query,
  since: since ? isoTime(since) : exactDuration(span),
  until: since ? isoTime(until) : undefined,
  by: by === 'level' ? undefined : by,
  columns: columns ?? [],
});

// Returns the search that saving under this name would replace, if any.
export const replacedSearch = (text, isShared) =>
  saved.searches.find(
    search =>
      search.editable &&
      search.name === searchName(text) &&
      ((search.owner || '') === (me.user || '') || (isShared && me.roles?.includes(search.owner))),
  );

export async function saveSearch(text, isShared, shown) {
  if (shown.isLogql) throw new HttpError(400, 'a LogQL query cannot be saved; copy its link');
  const old = replacedSearch(text, isShared);
  const search = {...old, ...searchOf(shown), name: searchName(text), private: !isShared};
  if (!isShared) delete search.viewers;
  try {
    await (old ? call('PUT', searchPath(old), search) : call('POST', 'v1/searches', search));
  } catch (error) {
    // Until an upgrade is finalized, the browser keeps private searches.
    if (error.code !== 'unsupported' || isShared) throw error;
    const others = queriesOf('saved').filter(({name}) => name !== text);
    storeQueries('saved', [{name: text, address: addressOf(shown)}, ...others]);
    if (queriesOf('saved')[0]?.name !== text) throw error;
  }
}

export const deleteSearch = search => call('DELETE', searchPath(search));

// Moves the browser's saved queries to the cluster. It replaces none there, and keeps those that
// the cluster refuses.
export async function uploadQueries() {
  const taken = new Set(saved.searches.map(({name}) => name));
  let failure;
  for (const query of queriesOf('saved')) {
    const base = searchName(query.name || '');
    let name = base;
    for (let n = 2; taken.has(name); ++n) name = `${base}-${n}`;
    taken.add(name);
    try {
      await call('POST', 'v1/searches', {
        ...searchOf(stateOfAddress(query.address)),
        name,
        description: name === query.name ? undefined : query.name,
        private: true,
      });
      forgetQuery('saved', query);
    } catch (error) {
      failure ??= error;
    }
  }
  if (failure) throw failure;
}
