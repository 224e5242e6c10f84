// The time range, the live button and the other controls above the records.

import {$, make, makeMenu, makeSwitch, narrow} from '../lib/dom.js';
import {day, duration, hour, minute, second} from '../lib/format.js';
import {clock, dayOf, displayDate, isUtc, useUtc} from '../lib/time.js';
import {chart, readCounts, showGroupings} from './chart.js';
import {showColumns} from './columns.js';
import {showDetail} from './detail.js';
import {showFields} from './fields.js';
import {showGettingStarted} from './first_record.js';
import {following, layOut, pause, resume, selected} from './list.js';
import {splitPipeline} from './query.js';
import {denied, isConnected} from './reading.js';
import {invalidateResults, showResult} from './result.js';
import {go, isByEventTime, isLive, live, state} from './state.js';
import {showChosenStreams} from './streams.js';

const spans = new Map([
  [5 * minute, '5 min'],
  [15 * minute, '15 min'],
  [hour, '1 hour'],
  [6 * hour, '6 hours'],
  [day, '1 day'],
  [7 * day, '7 days'],
]);
for (const [span, text] of spans) {
  const use = () => {
    $('times').hidePopover();
    go({...live, span});
  };
  $('spans').append(make('button', {'data-span': span / second, onclick: use}, text));
}

function showRange() {
  const written = ms => displayDate(ms).toISOString().slice(0, 19);
  $('since').value = written(chart.from);
  $('until').value = written(chart.to);
}
makeMenu($('times'), $('when'), showRange);
$('times-form').addEventListener('submit', event => {
  event.preventDefault();
  const times = [$('since'), $('until')].map(({value}) => Date.parse(value + (isUtc ? 'Z' : '')));
  const since = Math.min(...times);
  $('times').hidePopover();
  go({since, until: Math.max(...times, since + second), at: null});
});

export function timeText() {
  if (state.at) return 'Around a record';
  if (!state.since) return `Last ${spans.get(state.span) || duration(state.span)}`;
  const isOneDay = dayOf(state.since) === dayOf(state.until);
  const seconds = Boolean(state.since % minute || state.until % minute);
  return `${clock(state.since, {seconds, ...(!isOneDay && {date: true})})} – ${clock(state.until, {
    seconds,
    date: !isOneDay,
  })}`;
}

// A live tail cannot be ordered by event time, so selecting that order freezes the time range.
function useOrder(order) {
  const fixes = order === 'event-time' && (isLive() || state.at);
  go(fixes ? {order, since: chart.from, until: chart.to, at: null} : {order});
}

makeSwitch($('zone'), isUtc ? 'utc' : 'local', value => {
  useUtc(value === 'utc');
  layOut();
  invalidateResults();
  if (chart.hasRange) readCounts();
  showRange();
  showControls();
  if (!$('detail').hidden) showDetail(selected.record);
});

export function showLive() {
  const states = {
    past: ['', 'Back to live', 'Follow new records (l)'],
    refused: ['', 'Stopped', 'Invalid filter'],
    denied: ['bad', 'No permission', 'The user may not read these streams'],
    lost: ['bad', 'Connecting', ''],
    live: ['good', 'Live', 'Pause (space)'],
    paused: ['warn', 'Paused', 'Resume (space)'],
  };
  let kind = following ? 'live' : 'paused';
  if (!isLive()) kind = 'past';
  else if (!$('filter-error').hidden) kind = 'refused';
  else if (denied) kind = 'denied';
  else if (!isConnected) kind = 'lost';
  const [tone, text, title] = states[kind];
  $('live').dataset.state = kind;
  $('live').title = title;
  $('live').firstChild.dataset.tone = tone;
  $('live-text').textContent = text;
}

export function toggleLive() {
  if (!isLive()) go(live);
  else if (following) pause();
  else resume();
}
$('live').onclick = toggleLive;
$('pill').onclick = resume;

export function showControls() {
  // Preserve trailing whitespace, because the user continues typing after a suggestion.
  if ($('filter').value.trim() !== state.query) $('filter').value = state.query;
  $('when-text').textContent =
    timeText() + (isUtc ? ', UTC' : '') + (isByEventTime() ? ', by event time' : '');
  makeSwitch($('order'), state.order, useOrder);
  for (const button of $('spans').children) {
    button.setAttribute('aria-pressed', isLive() && button.dataset.span * second === state.span);
  }
  document.title = state.streams === '*' ? 'Lignum' : `${state.streams} · Lignum`;
  $('filter').placeholder = narrow.matches ? 'Filter' : 'Filter: level:>=warn timeout';
  showChosenStreams();
  showLive();
  showColumns();
  showGroupings();
  showFields();
  showResult();
  showGettingStarted();
  $('alert-link').href = alertAddress();
}

// Returns the address of a new alert rule for the search. A rule has its own window, and no use for
// stages that sort or list records.
function alertAddress() {
  const {source, rest} = splitPipeline(state.query);
  const interval = String.raw`\d+(?:ms|[smhdw])(?![\w.])`;
  const query = !/^\|\s*(stats|top)\b/i.test(rest)
    ? source
    : `${source} ` +
      rest.replace(
        new RegExp(String.raw`(?<=\bby )${interval}, *|, *${interval}| +by +${interval}(?!,)`),
        '',
      );
  return `#/alerts?new&${new URLSearchParams({streams: state.streams, query: query.trim()})}`;
}

$('wrap').onclick = () => {
  $('wrap').setAttribute('aria-pressed', $('wrap').getAttribute('aria-pressed') !== 'true');
  layOut();
};
