// Fields that measure something, such as durations. Their most frequent values say nothing, so the
// sidebar shows percentiles.

import {hour, minute, second, sum} from '../lib/format.js';

export const kPercentiles = {min: 0, p50: 0.5, p90: 0.9, p99: 0.99, max: 1};
const kMeasureName =
  /(^|[._-])(duration|latency|elapsed|took|delay|rtt|time|[mnu]s|millis|micros|secs?|seconds|bytes|size|length)([._-]|$)/;
const kNumber = /^-?\d{1,12}(\.\d+)?$/;
const kUnitMs = {ns: 1e-6, us: 1e-3, µs: 1e-3, μs: 1e-3, ms: 1, s: second, m: minute, h: hour};

// Parses a duration as Go prints it, such as 1m2.5s, to milliseconds. Returns NaN for other text.
function millisecondsOf(text) {
  const part = /(\d+(?:\.\d+)?) ?([nuµμm]?s|[mh])/g;
  // The search is quadratic for a long run of digits, with which a writer could freeze the page.
  return !text || text.length > 64 || text.replace(part, '')
    ? NaN
    : sum([...text.matchAll(part)].map(([, n, unit]) => n * kUnitMs[unit]));
}

// Returns {isMeasure, hasUnits} for a field with these values. Counts on the server ignore values
// with units.
export function measureKind(name, values) {
  const nearlyAll = test => values.filter(test).length >= 0.9 * values.length;
  const isNamed = kMeasureName.test(name.replace(/(?<=[a-z])(?=[A-Z])/g, '_').toLowerCase());
  const hasUnits = nearlyAll(value => millisecondsOf(value) >= 0);
  const isVaried =
    new Set(values).size > 20 && (hasUnits || values.some(value => value.includes('.')));
  return {
    isMeasure: (isNamed || isVaried) && (hasUnits || nearlyAll(value => kNumber.test(value))),
    hasUnits,
  };
}

// Converts the reply to a count with the parameter `of`.
export const percentilesIn = ([line = {}]) => ({...line, total: line.numbers ?? 0});

export function loadedPercentiles({counts, hasUnits}) {
  const numbers = [...counts]
    .flatMap(([value, count]) =>
      Array(count).fill(
        hasUnits ? millisecondsOf(value) : kNumber.test(value) ? Number(value) : NaN,
      ),
    )
    .filter(Number.isFinite)
    .sort((a, b) => a - b);
  const at = share => numbers[Math.max(0, Math.ceil(share * numbers.length) - 1)];
  return {
    total: numbers.length,
    ...Object.fromEntries(Object.entries(kPercentiles).map(([label, share]) => [label, at(share)])),
  };
}
