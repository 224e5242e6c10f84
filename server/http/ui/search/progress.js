// The progress of a slow search, and the button that stops it. Warnings remain in their place.
// The banner offers a partial result, and marks one.

import {$} from '../lib/dom.js';
import {second} from '../lib/format.js';
import {clock} from '../lib/time.js';
import {togglePartial} from '../model/actions.js';
import {isSearching, show, stopSearch} from '../model/reading.js';
import {warningsText} from '../model/records.js';
import {reach, warnings} from '../model/rows.js';
import {isPartial, isStopped, outage, watch} from '../model/state.js';

let startedAt = null;

function progressText() {
  const {percent, back_to_ms: time} = reach.progress || {};
  if (time) return `searched back to ${clock(time, {date: true, seconds: true})}`;
  return percent === undefined ? '' : `${percent}% searched`;
}

function showProgress() {
  startedAt = isSearching() ? (startedAt ?? performance.now()) : null;
  const seconds = startedAt === null ? 0 : Math.floor((performance.now() - startedAt) / second);
  const status = isStopped ? 'Stopped: the result is partial' : `Searching for ${seconds} s`;
  const hasStatus = isStopped || seconds > 0;
  $('progress').hidden = !hasStatus && !warnings.size;
  $('progress-button').hidden = !hasStatus;
  $('progress').classList.toggle('stopped', isStopped || warnings.size > 0);
  const parts = [hasStatus && status, progressText(), warningsText(warnings)];
  $('progress-text').textContent = parts.filter(Boolean).join(' · ');
  $('progress-button').textContent = isStopped ? 'Search again' : 'Stop';
}

function showBanner() {
  const text = outage || 'this search leaves out unavailable shards, if there are any';
  $('partial').hidden = !outage && !isPartial();
  $('partial-text').textContent = `${text[0].toUpperCase()}${text.slice(1)}.`;
  $('partial-button').textContent = isPartial() ? 'Require all shards' : 'Show partial results';
}

$('partial-button').onclick = togglePartial;
watch(['search', 'status'], showBanner);
$('progress-button').onclick = () => (isStopped ? show() : stopSearch());
watch(['search'], () => (startedAt = null));
watch(['search', 'status', 'rows', 'counts', 'results', 'tick'], showProgress);
