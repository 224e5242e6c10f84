// The append rates of streams, computed from their counters.

import {makeSvg} from './dom.js';
import {formatCompact, minute, second, sum} from './format.js';
import {ago, now} from './time.js';

const kHistory = 30; // points of a sparkline
// Maps the names of recently polled streams to {appended_records, bytes, last_append, at, rate,
// history}.
export const rates = new Map();

// `streams` are as in GET /v1/streams?counters=true.
export function updateRates(streams) {
  const at = performance.now();
  for (const [name, known] of rates) if (at - known.at > minute) rates.delete(name);
  for (const stream of streams) {
    const last = rates.get(stream.name);
    const isComparable = last?.id === stream.id && last.appended_records <= stream.appended_records;
    // A short interval would give a random rate.
    if (isComparable && at - last.at < second && last.appended_records) continue;
    const history = isComparable
      ? [
          ...last.history.slice(1 - kHistory),
          ((stream.appended_records - last.appended_records) / (at - last.at)) * second,
        ]
      : [];
    const recent = history.slice(-4);
    rates.set(stream.name, {...stream, at, history, rate: sum(recent) / (recent.length || 1)});
  }
}

export function rateText(name) {
  const {appended_records: appended, last_append: last, rate, history = []} = rates.get(name) || {};
  if (appended === 0) return 'empty';
  if (now() - Date.parse(last) > minute) return ago(Date.parse(last));
  return history.length ? formatCompact(rate) + '/s' : '';
}

export function sparkline(name) {
  const {history = []} = rates.get(name) || {};
  if (history.length < 2 || !history.some(Boolean)) return null;
  const most = Math.max(1, ...history);
  const points = history.map(
    (rate, i) =>
      `${((40 * i) / (history.length - 1)).toFixed(1)},${(15 - (13 * rate) / most).toFixed(1)}`,
  );
  return makeSvg(
    'svg',
    {class: 'spark', 'aria-hidden': 'true'},
    makeSvg('polygon', {points: `0,16 ${points.join(' ')} 40,16`}),
    makeSvg('polyline', {points: points.join(' ')}),
  );
}
