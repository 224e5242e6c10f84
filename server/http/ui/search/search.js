// The search view. Unlike the other views, it has its elements in index.html, and keeps them.

import {$, narrow} from '../lib/dom.js';
import {formatCompact, second} from '../lib/format.js';
import {drawChart} from './chart.js';
import {fieldSample, isPanelHovered, sampleFields, showFields} from './fields.js';
import {handleKey} from './keys.js';
import {rows} from './list.js';
import {arrived, followIfVisible, stopReading} from './reading.js';
import {refreshResult} from './result.js';
import {showSide} from './sidebar.js';
import {addressOf, isLive, readAddress, showAddress, state} from './state.js';
import {initialStreams, watchStreams} from './streams.js';
import './download.js';

function refreshEverySecond(signal) {
  let arrivedBefore = arrived;
  const timer = setInterval(() => {
    if (document.hidden) return;
    if (isLive()) drawChart();
    const hasNewRows = fieldSample.size !== rows.length || fieldSample.newest !== rows.at(-1);
    if (hasNewRows && !isPanelHovered()) sampleFields();
    else showFields();
    refreshResult();
    const rate = arrived - arrivedBefore;
    arrivedBefore = arrived;
    if ($('live').dataset.state === 'live') {
      $('live-text').textContent = rate ? `Live ${formatCompact(rate)}/s` : 'Live';
    }
  }, second);
  signal.addEventListener('abort', () => clearInterval(timer));
}

export async function mount(element, signal) {
  readAddress();
  if (narrow.matches) showSide(false);
  signal.addEventListener('abort', stopReading);
  const listed = watchStreams(signal);
  if (location.hash.length < 2) {
    await listed;
    if (signal.aborted) return;
    const names = initialStreams();
    if (names !== '*') history.replaceState(null, '', addressOf({...state, streams: names}));
  }
  document.addEventListener('keydown', handleKey, {signal});
  document.addEventListener('visibilitychange', followIfVisible, {signal});
  refreshEverySecond(signal);
  showAddress();
}
