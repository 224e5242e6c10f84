// The trends of patterns.

import {second} from '../lib/format.js';
import {groupOf, timeOf} from './records.js';

// Parses the column `trend` to [[start of an interval, count]].
export const trendOf = ({trend}) =>
  trend ? trend.split(' ').map(point => point.split(':').map(Number)) : [];

export const newPatterns = new WeakSet(); // rows

// Adds to `newPatterns`, and returns the rows with the new errors and warnings on top.
//
// A pattern is new if it is absent from the first quarter of the period that has records. Since a
// rare one may be absent by chance, it must also have been due three times before it began, at the
// rate that it has had since.
export function newProblemsFirst(patterns) {
  const timeIn = (row, column) => timeOf({event_time: row[column]});
  const from = Math.min(...patterns.map(row => timeIn(row, 'first')));
  const to = Math.max(...patterns.map(row => timeIn(row, 'last')));
  for (const row of patterns) {
    const absent = (timeIn(row, 'first') - from) / (to - from);
    if (to - from >= 10 * second && absent > 0.25 && row.count * absent >= 3 * (1 - absent))
      newPatterns.add(row);
  }
  const rank = row => (newPatterns.has(row) && {error: 2, warn: 1}[groupOf(row.level)]) || 0;
  return patterns.toSorted((a, b) => rank(b) - rank(a));
}
