// The time range, the live button and the other controls above the records.

import {$, make, makeMenu, makeSwitch} from '../lib/dom.js';
import {formatCompact, second} from '../lib/format.js';
import {displayDate, isUtc} from '../lib/time.js';
import {chooseZone, go, toggleLive, useOrder} from '../model/actions.js';
import {chart} from '../model/counts.js';
import {splitPipeline} from '../model/query.js';
import {arrived, isConnected} from '../model/reading.js';
import {following, resume} from '../model/rows.js';
import {
  denied, isByEventTime, isLive, live, queryError, spans, state, timeText, watch,
} from '../model/state.js';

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

makeSwitch($('zone'), isUtc ? 'utc' : 'local', chooseZone);

function showLive() {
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
  document.title = state.streams === '*' ? 'Lignum' : `${state.streams} · Lignum`;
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

let arrivedBefore = 0;
watch(['tick'], () => {
  const rate = arrived - arrivedBefore;
  arrivedBefore = arrived;
  if ($('live').dataset.state === 'live')
    $('live-text').textContent = rate ? `Live ${formatCompact(rate)}/s` : 'Live';
});
watch(['zone'], showRange);
watch(['address', 'zone'], showControls);
watch(['address', 'status'], showLive);
