// Shows and hides the sidebar and its two sections.

import {$, narrow} from '../lib/dom.js';
import {localSetting} from '../lib/storage.js';
import {changed, isSideShown, showSide, watch} from '../model/state.js';

watch(['side'], () => {
  $('search').classList.toggle('no-side', !isSideShown);
  $('side-button').setAttribute('aria-expanded', isSideShown);
});

// A closed section leaves its space to the other one.
for (const toggle of [$('streams-toggle'), $('fields-toggle')]) {
  const open = isOpen => {
    toggle.ariaExpanded = String(isOpen);
    toggle.closest('section').classList.toggle('closed', !isOpen);
  };
  open(localSetting(toggle.id) !== 'false');
  toggle.onclick = () => {
    open(toggle.ariaExpanded !== 'true');
    localSetting(toggle.id, toggle.ariaExpanded);
    changed('side');
  };
}

$('side-button').onclick = () => showSide(!isSideShown);
$('side-cover').onclick = () => showSide(false);
narrow.addEventListener('change', () => showSide(!narrow.matches));
