// The search view. Unlike the other views, it has its elements in index.html, and keeps them.
// This module starts the views of its parts, passes the keyboard shortcuts to them, and copies the
// link to what they show.

import {$, make, narrow, showToast} from '../lib/dom.js';
import {second} from '../lib/format.js';
import {now} from '../lib/time.js';
import {chooseTab, go, showAddress, toggleLive} from '../model/actions.js';
import {chart, setChartRange} from '../model/counts.js';
import {followIfVisible, show, stopReading} from '../model/reading.js';
import {positionOf, timeOf} from '../model/records.js';
import {choose, isDetailOpen, loadedRecords, pause, resume, selected} from '../model/rows.js';
import {
  activeTab, addressOf, changed, isLive, isStopped, live, readAddress, showSide, state, watch,
} from '../model/state.js';
import {initialStreams, watchStreams} from '../model/streams.js';
import {closeDetail} from './detail.js';
import {list, moveSelection, recordInView} from './list.js';
import {copyLink} from './parts.js';
import './chart.js';
import './columns.js';
import './controls.js';
import './download.js';
import './fields.js';
import './filter.js';
import './first_record.js';
import './plot.js';
import './progress.js';
import './queries.js';
import './result.js';
import './sidebar.js';
import './streams.js';

// The form creates only native rules, and would drop the stages of a LogQL query.
function createAlert() {
  if (state.isLogql) showToast('To alert on LogQL, use logctl alerts add NAME --logql');
  else $('alert-link').click();
}

const keys = {
  '/': ['filter', () => $('filter').focus()],
  's': [
    'find a stream',
    () => {
      showSide(true);
      // The sidebar is not displayed yet.
      queueMicrotask(() => $('names').focus());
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
  'l': ['back to live', () => (isLive() && !isStopped ? resume() : go(live))],
  '[': ['earlier time range', () => $('earlier').click()],
  ']': ['later time range', () => $('later').click()],
  '-': ['zoom out', () => $('zoom-out').click()],
  'f': ['show the record full screen', () => isDetailOpen && $('detail-full').click()],
  'w': ['wrap long lines', () => $('wrap').click()],
  'p': ['patterns, and back', () => chooseTab(activeTab() === 'patterns' ? '' : 'patterns')],
  'v': ['choose columns', () => $('view-button').click()],
  'q': ['saved and recent searches', () => $('queries-button').click()],
  'd': ['download', () => $('download-button').click()],
  'a': ['create an alert from this search', createAlert],
  '?': ['this list', () => $('help').showModal()],
};
for (const [key, [meaning]] of Object.entries(keys)) {
  $('keys').append(make('dt', {}, make('kbd', {}, key)), make('dd', {}, meaning));
}
$('help-button').onclick = () => $('help').showModal();

function handleKey(event) {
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

// Returns absolute times for a live search, so that its link shows the same records tomorrow.
function fixedRange() {
  // Tables cover the chart's range, but the list has the newest records of any age.
  const times = activeTab() === 'records' ? loadedRecords().map(timeOf) : [];
  const valid = times.filter(time => time > 0 && time < Date.UTC(9999));
  return {
    since: Math.min(chart.hasRange ? chart.from : now() - state.span, ...valid),
    until: Math.max(now(), ...valid) + 1,
    // A range opens at its oldest records, which may be many pages before those in view.
    at: times.length && list.scrollTop > 0 ? positionOf(recordInView()) : null,
  };
}
$('share').onclick = () => copyLink({...state, ...(isLive() && fixedRange())});

function refreshEverySecond(signal) {
  const timer = setInterval(() => {
    if (document.hidden) return;
    if (isLive() && !chart.isBusy) setChartRange();
    changed('tick');
  }, second);
  signal.addEventListener('abort', () => clearInterval(timer));
}

watch(['created'], show);

export async function mount(element, signal) {
  readAddress();
  if (narrow.matches) showSide(false);
  signal.addEventListener('abort', stopReading);
  const listed = watchStreams(signal);
  if (!new URLSearchParams(location.hash.slice(1)).has('streams')) {
    await listed;
    if (signal.aborted) return;
    const names = initialStreams();
    if (names !== '*') history.replaceState(null, '', addressOf({...state, streams: names}));
  }
  document.addEventListener('keydown', handleKey, {signal});
  document.addEventListener('visibilitychange', followIfVisible, {signal});
  // A page in the back/forward cache would keep its live tail, one of six connections to the host.
  addEventListener('pagehide', () => isLive() && stopReading(), {signal});
  refreshEverySecond(signal);
  showAddress();
}
