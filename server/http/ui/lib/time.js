// Times in the zone that the user has chosen, and the intervals of charts.

import {make} from './dom.js';
import {day, duration, hour, minute, padTwo, second} from './format.js';
import {localSetting} from './storage.js';

// displayDate() returns a Date whose UTC fields hold the time to display, in UTC or local time.
export let isUtc = localSetting('utc') === 'true';
const offsetAt = ms => (isUtc ? 0 : new Date(ms).getTimezoneOffset() * minute);
export const displayDate = ms => new Date(ms - offsetAt(ms));
// Formats the UTC offset, for example +05:30.
export function offsetText(ms) {
  const minutes = Math.abs(offsetAt(ms)) / minute;
  return `${offsetAt(ms) > 0 ? '-' : '+'}${padTwo(Math.floor(minutes / 60))}:${padTwo(minutes % 60)}`;
}

const months = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];
const dateOf = ms =>
  `${months[displayDate(ms).getUTCMonth()]} ${padTwo(displayDate(ms).getUTCDate())}`;
export const dayOf = ms => Math.floor((ms - offsetAt(ms)) / day);

export function clock(
  ms,
  {date = dayOf(ms) !== dayOf(Date.now()), seconds = true, millis = false} = {},
) {
  const time = displayDate(ms);
  let text = `${padTwo(time.getUTCHours())}:${padTwo(time.getUTCMinutes())}`;
  if (seconds) text += ':' + padTwo(time.getUTCSeconds());
  if (millis) text += '.' + String(time.getUTCMilliseconds()).padStart(3, '0');
  return date ? `${dateOf(ms)} ${text}` : text;
}

export function useUtc(is) {
  isUtc = is;
  localSetting('utc', isUtc);
}

export const isoTime = ms => new Date(ms).toISOString();

// Relative times use the server's clock, which may differ from the browser's.
let clockSkew = 0;
export const now = () => Date.now() + clockSkew;
export function updateClockSkew(response) {
  const difference = Date.parse(response.headers.get('Date')) + 500 - Date.now();
  clockSkew = Math.abs(difference) > 2 * second ? difference : 0;
}

export const ago = ms => (now() - ms < 2 * second ? 'just now' : `${duration(now() - ms)} ago`);
// Dec 01 2026, 15:30
export const fullTime = ms =>
  `${dateOf(ms)} ${displayDate(ms).getUTCFullYear()}, ${clock(ms, {date: false, seconds: false})}`;

export const kSteps = [1, 2, 5, 10, 15, 30]
  .map(n => n * second)
  .concat(
    [1, 2, 5, 10, 15, 30].map(n => n * minute),
    [1, 2, 3, 6, 12].map(n => n * hour),
    [1, 7, 30].map(n => n * day),
  );

// The server's tzdata may lack the name of the browser's zone. Bars then use its present offset.
export let isZoneUnknown = false;
export const markZoneUnknown = () => (isZoneUnknown = true);
const barOffsetAt = ms => offsetAt(isZoneUnknown ? Date.now() : ms);
export function zoneName() {
  if (isUtc) return 'UTC';
  return isZoneUnknown ? offsetText(Date.now()) : Intl.DateTimeFormat().resolvedOptions().timeZone;
}

// The start of the bar that contains a time, as the server defines it (docs/query.md, "Intervals of
// counts").
export function barStart(time, step) {
  const origin = step % (7 * day) ? 0 : 4 * day;
  const offset = barOffsetAt(time);
  const shown = Math.floor((time - offset - origin) / step) * step + origin;
  if (step % day === 0 && !isUtc && !isZoneUnknown) {
    const date = new Date(shown);
    return new Date(date.getUTCFullYear(), date.getUTCMonth(), date.getUTCDate()).getTime();
  }
  let [before, after] = [shown + offset, Math.floor(time)];
  if (barOffsetAt(before) === offset) return before;
  while (after - before > 1) {
    const middle = Math.floor((before + after) / 2);
    if (barOffsetAt(middle) === offset) after = middle;
    else before = middle;
  }
  return before - barOffsetAt(before) < shown ? after : barStart(before, step);
}

// A daylight saving transition makes a bar shorter or longer.
export function barEnd(start, step) {
  const ends = [0.5, 1, 1.5, 2].map(bars => barStart(start + bars * step, step));
  return ends.find(end => end > start) ?? start + step;
}

export function axisLabels(from, to, width) {
  if (!width || to <= from) return [];
  const scale = width / (to - from);
  const kLabelWidth = 64;
  const steps = [...kSteps.filter(step => step <= day), ...[2, 3, 7, 14, 30, 91].map(n => n * day)];
  const every =
    steps.find(step => step * scale > kLabelWidth) || Math.ceil(kLabelWidth / scale / day) * day;
  const labels = [];
  for (let time = barStart(from, every); time < to; time = barEnd(time, every)) {
    const x = (time - from) * scale;
    const isMidnight = dayOf(time) !== dayOf(time - 1);
    const text = isMidnight ? dateOf(time) : clock(time, {seconds: every < minute, date: false});
    // A label is centered on its time, and must fit.
    if (Math.min(x, width - x) >= 3.5 * text.length)
      labels.push(make('span', {style: `left: ${x}px`}, text));
  }
  return labels;
}
