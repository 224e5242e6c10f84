// Shows when an alert rule would have fired.

import {call, errorMessageOf} from '../lib/api.js';
import {kSeriesMax, makeLineChart} from '../lib/charts.js';
import {make, makeSwitch, updateChildren} from '../lib/dom.js';
import {duration, plural, sum} from '../lib/format.js';
import {fullTime} from '../lib/time.js';
import {card, notice, sentence} from './parts.js';

const kBacktestSpans = {'6h': '6 hours', '1d': '1 day', '7d': '7 days'};

const kDefinition = [
  'streams', 'query', 'logql', 'window', 'above', 'below', 'absent', 'for', 'keep_firing_for',
  'forget_after', 'every', 'max_delay',
];

// Returns the members of a rule that decide when it fires.
export const definitionOf = rule =>
  Object.fromEntries(
    Object.entries(rule).filter(([name, value]) => kDefinition.includes(name) && value !== null),
  );

// Returns the time ranges in which any series fires, in order.
function firingRanges({firing, to}) {
  const ranges = [];
  for (const [start, end] of firing
    .map(one => [one.from, one.to ?? to].map(Date.parse))
    .sort(([a], [b]) => a - b)) {
    if (start <= ranges.at(-1)?.[1]) ranges.at(-1)[1] = Math.max(ranges.at(-1)[1], end);
    else ranges.push([start, end]);
  }
  return ranges;
}

function verdictOf(result, ranges) {
  const times = result.firing.length + result.firing_omitted;
  const since = `since ${fullTime(Date.parse(result.from))}`;
  if (!times && Date.parse(result.to) - Date.parse(result.from) < 10 * 60_000)
    return [make('b', {}, 'Would not have fired'), ` ${since}, but there is little history.`];
  if (!times) return [make('b', {}, 'Would not have fired'), ` ${since}.`];
  const total = sum(ranges.map(([start, end]) => end - start));
  return [
    make('b', {}, `Would have fired ${times === 1 ? 'once' : plural(times, 'time')}`),
    total
      ? ` ${since}, for ${result.firing_omitted ? 'more than ' : ''}${duration(total)} in total.`
      : ` ${since}.`,
    result.firing.some(one => one.to === null) && ' It would be firing now.',
  ];
}

// Returns {element, run}. `run` tests a rule, and returns the result unless it fails or a later
// test replaces it. Without a rule, it shows `hint`.
export function makeBacktest(signal) {
  const spans = make(
    'div',
    {class: 'switch', role: 'group', 'aria-label': 'Time range'},
    Object.entries(kBacktestSpans).map(([value, text]) =>
      make('button', {type: 'button', value}, text),
    ),
  );
  const [verdict, box] = [
    make('div', {class: 'verdict', role: 'status'}),
    make('div', {hidden: ''}),
  ];
  const draw = makeLineChart(box);
  const element = card('Back-test', make('div', {class: 'card-body'}, verdict, box), spans);
  let since = '7d';
  let tested = null;
  let request;

  function show(result) {
    const bands = firingRanges(result);
    updateChildren(verdict, [
      make('p', {}, verdictOf(result, bands)),
      result.failed_evaluations > 0 &&
        notice(`${plural(result.failed_evaluations, 'evaluation')} failed: ${result.error}`, 'bad'),
      result.late_records > 0 &&
        notice(`${plural(result.late_records, 'record')} arrived too late to be counted.`),
    ]);
    const series = result.series
      .slice(0, kSeriesMax)
      .map(({labels, points}) => ({
        labels,
        label: Object.values(labels).join(', ') || 'value',
        points: new Map(points),
      }));
    const [from, to] = [result.from, result.to].map(Date.parse);
    box.hidden = to <= from;
    draw({
      from,
      to,
      step: result.step_ms,
      series,
      bands,
      threshold: result.threshold,
      omitted: result.series.length - series.length + result.series_omitted,
      description: 'The values of the rule, and when it would have fired',
    });
  }

  async function run(rule, hint) {
    tested = rule;
    request?.abort();
    const own = (request = new AbortController());
    element.ariaBusy = rule ? 'true' : null;
    if (!rule) box.hidden = true;
    if (box.hidden)
      updateChildren(
        verdict,
        make('p', {class: 'soft'}, rule ? 'Evaluating the rule on past records …' : hint),
      );
    if (!rule) return null;
    try {
      const result = await call(
        'POST',
        `v1/alerts/-/backtest?since=${since}`,
        rule,
        AbortSignal.any([signal, own.signal]),
      );
      show(result);
      return result;
    } catch (error) {
      if (own.signal.aborted) return null;
      box.hidden = true;
      updateChildren(verdict, notice(sentence(errorMessageOf(error)), 'bad'));
      return null;
    } finally {
      if (own === request) element.ariaBusy = null;
    }
  }

  makeSwitch(spans, since, value => {
    since = value;
    if (tested) run(tested);
  });
  return {element, run};
}
