// Saved and recent searches.

import {me} from '../lib/session.js';
import {loadList, localSetting, tabSetting} from '../lib/storage.js';
import {addressOf, kSpan, state} from './state.js';

const kRecentMax = 15; // queries; older ones are dropped
// A query is {address, name}. Queries are stored per user and reloaded on each use, because another
// tab may have changed them.
const queriesKey = kind => (me.user ? `${kind} ${me.user}` : kind);
// Recent queries end with the tab, because the search for a leaked secret contains that secret.
const settingOf = kind => (kind === 'recent' ? tabSetting : localSetting);
export const queriesOf = kind =>
  loadList(queriesKey(kind), item => /^#/.test(item?.address), settingOf(kind));
export const storeQueries = (kind, queries) =>
  settingOf(kind)(queriesKey(kind), JSON.stringify(queries));

// Called when the server has accepted the filter.
export function recordRecentQuery() {
  if (!state.query) return;
  const address = addressOf({streams: state.streams, query: state.query, span: kSpan});
  const others = queriesOf('recent').filter(query => query.address !== address);
  storeQueries('recent', [{address}, ...others].slice(0, kRecentMax));
}
