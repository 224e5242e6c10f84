// The time range, the live button and the other controls above the records.

import {$, make, makeMenu, makeSwitch} from '../lib/dom.js';
import {exactDuration, formatCompact, second} from '../lib/format.js';
import {displayDate, isoTime, isUtc} from '../lib/time.js';
import {chooseZone, go, stepRange, toggleLive, useOrder, zoomOut} from '../model/actions.js';
import {chart} from '../model/counts.js';
import {splitPipeline} from '../model/query.js';
import {parseRange} from '../model/ranges.js';
import {arrived, isConnected} from '../model/reading.js';
import {following, resume} from '../model/rows.js';
import {
  denied, isByEventTime, isLive, isStopped, live, queryError, spans, state, timeText, watch,
} from '../model/state.js';
import {isAllStreams, kAllLogs, sharedStreams} from '../model/streams.js';

for (const [span, text] of spans) {
  const use = () => {
    $('times').hidePopover();
    go({...live, span});
  };
  $('spans').append(make('button', {'data-span': span / second, onclick: use}, text));
}

function showRange() {
  const written = ms => displayDate(ms).toISOString().slice(0, 19).replace('T', ' ');
  $('since').value = isLive() ? `now-${exactDuration(state.span)}` : written(chart.from);
  $('until').value = isLive() ? 'now' : written(chart.to);
  $('times-error').textContent = '';
}
makeMenu($('times'), $('when'), showRange);
$('times-form').addEventListener('submit', event => {
  event.preventDefault();
  const {range, error = ''} = parseRange($('since').value.trim(), $('until').value.trim());
  $('times-error').textContent = error;
  if (error) return;
  $('times').hidePopover();
  go(range);
});
$('earlier').onclick = () => chart.hasRange && stepRange(-1);
$('later').onclick = () => chart.hasRange && stepRange(1);
$('zoom-out').onclick = () => chart.hasRange && zoomOut();

makeSwitch($('zone'), isUtc ? 'utc' : 'local', chooseZone);

function showLive() {
  const states = {
    past: ['', 'Back to live', 'Follow new records (l)'],
    refused: ['', 'Stopped', 'Invalid filter'],
    stopped: ['warn', 'Stopped', 'Search again (space)'],
    denied: ['bad', 'No permission', 'The user may not read these streams'],
    lost: ['bad', 'Connecting', ''],
    live: ['good', 'Live', 'Pause (space)'],
    paused: ['warn', 'Paused', 'Resume (space)'],
  };
  let kind = following ? 'live' : 'paused';
  if (!isLive()) kind = 'past';
  else if (isStopped) kind = 'stopped';
  else if (queryError) kind = 'refused';
  else if (denied) kind = 'denied';
  else if (!isConnected) kind = 'lost';
  const [tone, text, title] = states[kind];
  $('live').dataset.state = kind;
  $('live').title = title;
  $('live').firstChild.dataset.tone = tone;
  $('live-text').textContent = text;
}

$('live').onclick = toggleLive;
$('pill').onclick = resume;

function showControls() {
  $('when-text').textContent =
    timeText() + (isUtc ? ', UTC' : '') + (isByEventTime() ? ', by event time' : '');
  makeSwitch($('order'), state.order, useOrder);
  for (const button of $('spans').children) {
    button.setAttribute('aria-pressed', isLive() && button.dataset.span * second === state.span);
  }
  document.title = isAllStreams() ? 'Lignum' : `${state.streams} · Lignum`;
  $('later').disabled = isLive();
  $('alert-origin').hidden = !state.alert;
  $('alert-origin').textContent = `Alert ${state.alert}`;
  $('alert-origin').href = `#/alerts/${encodeURIComponent(state.alert)}`;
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
  const parameters = {
    // A rule cannot select streams by their kind.
    streams: sharedStreams().replace(kAllLogs, '*'),
    query: query.trim(),
    // The form suggests a threshold at which the rule would have fired in this range.
    ...(state.since && {since: isoTime(state.since), until: isoTime(state.until)}),
  };
  return `#/alerts?new&${new URLSearchParams(parameters)}`;
}

let arrivedBefore = 0;
watch(['tick'], () => {
  const rate = arrived - arrivedBefore;
  arrivedBefore = arrived;
  if ($('live').dataset.state === 'live')
    $('live-text').textContent = rate ? `Live ${formatCompact(rate)}/s` : 'Live';
});
watch(['zone'], showRange);
watch(['address', 'zone'], showControls);
watch(['address', 'streams'], () => ($('alert-link').href = alertAddress()));
watch(['address', 'status'], showLive);
