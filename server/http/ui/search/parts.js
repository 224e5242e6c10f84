// What several views of the search share.

import {$} from '../lib/dom.js';
import {activeTab} from '../model/state.js';

export const focusRecords = () =>
  (activeTab() === 'records' ? $('list') : $('result')).focus({preventScroll: true});
