// What several views of the search share.

import {$, copy} from '../lib/dom.js';
import {shownFields} from '../model/columns.js';
import {activeTab, addressOf} from '../model/state.js';

export const focusRecords = () =>
  (activeTab() === 'records' ? $('list') : $('result')).focus({preventScroll: true});

// Copies the URL of a state, with the columns that are shown.
export const copyLink = linked =>
  copy(location.href.split('#')[0] + addressOf({...linked, columns: shownFields()}));
