// Keyboard shortcuts.

import {$, make} from '../lib/dom.js';
import {toggleLive} from './controls.js';
import {choose, closeDetail} from './detail.js';
import {list, moveSelection, pause, resume, selected} from './list.js';
import {chooseTab} from './result.js';
import {showSide} from './sidebar.js';
import {activeTab, go, isLive, live} from './state.js';

const keys = {
  '/': ['filter', () => $('filter').focus()],
  's': [
    'find a stream',
    () => {
      showSide(true);
      $('names').focus();
    },
  ],
  'Space': ['pause or resume', toggleLive],
  'j': ['next record', () => moveSelection(1)],
  'k': ['previous record', () => moveSelection(-1)],
  'Enter': ['open the record', () => selected && choose(selected)],
  'Esc': ['close', closeDetail],
  'g': [
    'jump to oldest',
    () => {
      pause();
      list.scrollTop = 0;
    },
  ],
  'G': [
    'jump to newest',
    () => {
      if (isLive()) resume();
      else list.scrollTop = list.scrollHeight;
    },
  ],
  'l': ['back to live', () => (isLive() ? resume() : go(live))],
  'w': ['wrap long lines', () => $('wrap').click()],
  'p': ['patterns, and back', () => chooseTab(activeTab() === 'patterns' ? '' : 'patterns')],
  'v': ['choose columns', () => $('view-button').click()],
  'q': ['saved and recent queries', () => $('queries-button').click()],
  'd': ['download', () => $('download-button').click()],
  'a': ['create an alert from this search', () => $('alert-link').click()],
  '?': ['this list', () => $('help').showModal()],
};
for (const [key, [meaning]] of Object.entries(keys)) {
  $('keys').append(make('dt', {}, make('kbd', {}, key)), make('dd', {}, meaning));
}
$('help-button').onclick = () => $('help').showModal();

export function handleKey(event) {
  const {key, target} = event;
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector('dialog[open]'))
    return;
  // Esc closes an open menu.
  if (key === 'Escape' && document.querySelector(':popover-open:not(#toast)')) return;
  if (target.matches('input, select')) {
    if (key === 'Escape') target.blur();
    return;
  }
  if (target.matches('a, button, pre') && (key === ' ' || key === 'Enter')) return;
  const names = {' ': 'Space', Escape: 'Esc', ArrowDown: 'j', ArrowUp: 'k'};
  const name = names[key] || key;
  const found = keys[name];
  const needsList = ['j', 'k', 'g', 'G', 'Enter'].includes(name);
  if (!found || (needsList && activeTab() !== 'records')) return;
  event.preventDefault();
  found[1]();
}
