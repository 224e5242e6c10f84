// Suggests the threshold of a new alert rule from its back-tests.

import {call, queryOf} from '../lib/api.js';
import {formatNumber, hour, millisecondsOf, minute, roundedUp} from '../lib/format.js';
import {isoTime, now} from '../lib/time.js';

// Returns the value that the busiest series exceeds for this share of the time. The points from
// `since` to `until` are left out, and a step without a point counts as 0.
function levelOf({series, from, to, step_ms: step}, share, {since = 0, until = 0} = {}) {
  const [first, last] = [from, to].map(Date.parse);
  const omitted = Math.max(0, Math.min(last, until) - Math.max(first, since));
  const rank = Math.floor(((last - first - omitted) / step) * share);
  const levels = series.map(({points}) => {
    const others = points.filter(([time]) => time + step <= since || time > until);
    return others.map(([, value]) => value).sort((a, b) => b - a)[rank] ?? 0;
  });
  return Math.max(0, ...levels);
}

// Returns the highest value that a series has maintained for `ms`.
function peakOf({series, step_ms: step}, ms) {
  const steps = Math.ceil(ms / step);
  const maintained = series.flatMap(({points}) =>
    points.map(([time], i) =>
      points[i + steps]?.[0] === time + steps * step
        ? Math.min(...points.slice(i, i + steps + 1).map(([, value]) => value))
        : 0,
    ),
  );
  return Math.max(0, ...maintained);
}

// Returns a round number below `peak`, about halfway to `usual`, so that a smaller incident of the
// same kind fires too.
function thresholdBelow(peak, usual) {
  const wanted = usual < peak ? (usual + peak) / 2 : 0.9 * peak;
  const digits = Math.floor(Math.log10(peak - wanted));
  const unit = 10 ** (Number.isInteger(peak) ? Math.max(0, digits) : digits);
  return Number((Math.floor(wanted / unit) * unit).toPrecision(12));
}

// The steps of a week's test are too coarse to tell an incident from its surroundings.
async function incidentPeak(rule, {since, until}, signal) {
  const during = millisecondsOf(rule.for);
  // A record counts at the next evaluation, which is up to a minute later.
  const end = until + during + minute;
  const test = async (changes, start) => {
    const range = queryOf({since: isoTime(start), until: isoTime(end)});
    const body = {...rule, ...changes};
    return peakOf(await call('POST', `v1/alerts/-/backtest${range}`, body, signal), during);
  };
  const peak = await test({}, since);
  if (end < now() || millisecondsOf(rule.window) > hour) return peak;
  // That evaluation is still to come.
  return Math.max(peak, await test({every: '1s'}, Math.max(since, now() - during - minute)));
}

// Returns {value, reason} for `rule`, whose back-test is `result`. `incident` is the selected time
// range {since, until} in milliseconds, or null.
export async function suggestThreshold(rule, result, incident, signal) {
  if (incident) {
    const peak = await incidentPeak(rule, incident, signal).catch(() => null);
    if (peak === null) return {value: 0, reason: 'The selected time could not be tested'};
    if (!peak) return {value: 0, reason: 'The rule counts nothing in the selected time'};
    const until = incident.until + millisecondsOf(rule.window) + minute;
    const note = peak > levelOf(result, 0) ? ', which the back-test does not cover' : '';
    return {
      value: thresholdBelow(peak, levelOf(result, 0.05, {...incident, until})),
      reason: `The selected time reached ${formatNumber(peak)}${note}`,
    };
  }
  const [peak, high, median] = [0, 0.05, 0.5].map(share => levelOf(result, share));
  const above = Math.ceil(roundedUp(1.5 * high));
  // In a short history, an incident takes more than 5% of the time, and must not count as usual.
  const missesIncident = above >= peak && peak > 3 * median;
  return {
    value: missesIncident ? thresholdBelow(peak, median) : above,
    reason: 'Suggested by the back-test',
  };
}
