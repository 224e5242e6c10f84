// Parses the time ranges that users type, and those of saved searches.

import {day, hour, minute, second, sum} from '../lib/format.js';
import {displayDate, isUtc, now} from '../lib/time.js';
import {live} from './state.js';

export const kSpanMax = 3650 * day; // of a live chart
const kAgeUnits = {ms: 1, s: second, m: minute, h: hour, d: day, w: 7 * day, y: 365 * day};

// Returns the milliseconds before now for texts such as now, now-1h30m and 90m, or else NaN.
function ageOf(text) {
  if (text === 'now') return 0;
  const part = /(\d+(?:\.\d+)?)(ms|[smhdwy])/g;
  const age = text.replaceAll(' ', '').replace(/^(now)?-|ago$/, '');
  if (!age || age.replace(part, '')) return NaN;
  return Math.round(sum([...age.matchAll(part)].map(([, n, unit]) => n * kAgeUnits[unit])));
}

// A time without a zone is in the one that the page shows, and one without a date is today.
function parseTime(text) {
  if (ageOf(text) >= 0) return now() - ageOf(text);
  if (/^@\d+(\.\d+)?$/.test(text)) return Math.round(text.slice(1) * second);
  const dateAt = ms => displayDate(ms).toISOString().slice(0, 10);
  text = text.replace(/^today/, dateAt(now())).replace(/^yesterday/, dateAt(now() - day));
  text = text.replace(/(?<=^| )\d:/, '0$&');
  const [all, date = dateAt(now()), time = '00:00', zone = isUtc ? 'Z' : ''] =
    text.match(/^(\d{4}-\d\d-\d\d)?[T ]?(\d\d:\d\d(?::\d\d(?:\.\d+)?)?)? ?(Z|[+-]\d\d:\d\d)?$/) ||
    [];
  // Date.parse() would move February 30 into March.
  return all && new Date(date).toJSON()?.startsWith(date)
    ? Date.parse(`${date}T${time}${zone}`)
    : NaN;
}

// Returns {range}, which is a change of the state, or {error}. A relative range that ends now is
// live.
export function parseRange(from, to) {
  const invalid = [from, to].find(text => !(new Date(parseTime(text)) > 0));
  if (invalid !== undefined)
    return {error: `“${invalid}” is not a time. Write it like now-90m or 2026-12-01 10:00.`};
  const [since, until] = [from, to].map(parseTime);
  if (until - since < second)
    return {error: 'The range must end at least a second after it begins.'};
  const isRelative = to === 'now' && ageOf(from) <= kSpanMax;
  return {range: isRelative ? {...live, span: ageOf(from)} : {since, until, at: null}};
}
