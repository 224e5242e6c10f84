// The list of alert rules, and the view of one rule (docs/alerts.md).

import {call, getJson, pathTo, queryOf} from '../lib/api.js';
import {make, showToast} from '../lib/dom.js';
import {
  formatCount, formatNumber, hour, inOneLine, millisecondsOf, plural, second,
} from '../lib/format.js';
import {refusal} from '../lib/session.js';
import {clock, fullTime, isoTime, now} from '../lib/time.js';
import {showRuleEditor} from './alert_editor.js';
import {definitionOf, makeBacktest} from './backtest.js';
import {ask, askToDelete, selectField} from './dialogs.js';
import {
  action, badge, card, chips, code, copyable, emptyState, facts, heading, kPageRows, managedNotice,
  managingSet, notice, pageOf, perform, searchAddress, soft, table, timeAgo, viewAddress, watch,
  watchList,
} from './parts.js';

const kAllAlerts = ['#/alerts', 'Alerts'];
// In the order of urgency.
const kStateTones = {
  firing: 'bad',
  failing: 'bad',
  pending: 'warn',
  unknown: '',
  ok: 'good',
  paused: '',
};
const kEventTones = {
  firing: 'bad',
  failing: 'bad',
  delivery_failed: 'bad',
  dropped: 'bad',
  gap: 'warn',
  pending: 'warn',
  resolved: 'good',
  recovered: 'good',
};

const isMuted = ({status}) => Date.parse(status.muted_until) > now();
const labelChips = labels =>
  chips(Object.entries(labels || {}).map(([name, value]) => code(`${name}=${value}`)));

function ruleBadges(rule) {
  const {state, firing_count: firing, delivery_error: undelivered} = rule.status;
  return chips(
    badge(state === 'firing' && firing > 1 ? `${firing} firing` : state, kStateTones[state]),
    isMuted(rule) && badge('muted'),
    rule.editable === false && badge('read-only'),
    undelivered && badge('not delivered', 'bad'),
  );
}

function conditionText(rule) {
  const duringText = rule.for && !/^0/.test(rule.for) ? `, for ${rule.for}` : '';
  if (rule.logql) return `LogQL returns a series${duringText}`;
  if (rule.forget_after) return `A source has no record in ${rule.window}${duringText}`;
  if (rule.absent) return `No record in ${rule.window}${duringText}`;
  const side = 'below' in rule ? 'Below' : 'Above';
  return `${side} ${formatNumber(rule[side.toLowerCase()])} in ${rule.window}${duringText}`;
}

// Links `content` to the search of the window that ended at `time`.
function linkToWindow(rule, time, content) {
  if (!rule.streams) return content;
  const until = Date.parse(time);
  // The window of an absence is empty, so this includes the records before it.
  const earlier = 'above' in rule ? 0 : millisecondsOf(rule.window) + millisecondsOf(rule.for);
  const href = searchAddress({
    streams: rule.streams.join(','),
    q: rule.query,
    since: isoTime(until - millisecondsOf(rule.window) - earlier),
    until: isoTime(until),
    tab: 'records',
  });
  return make('a', {href, title: 'Show the records of that time'}, content);
}

async function readRules(signal) {
  const rules = [];
  for (let more = true; more;) {
    const page = await getJson('v1/alerts' + queryOf({after: rules.at(-1)?.name}), signal);
    rules.push(...page.rules);
    more = page.more && page.rules.length > 0;
  }
  const rank = rule => Object.keys(kStateTones).indexOf(rule.status.state);
  return rules.sort((a, b) => rank(a) - rank(b));
}

function showRuleList(element, signal) {
  element.append(
    heading({
      title: 'Alerts',
      text: 'Rules that the cluster evaluates on new records.',
      actions: action('New alert', '#/alerts?new', {kind: 'primary', refused: refusal('read')}),
    }),
  );
  watchList(element, signal, {
    noun: 'rule',
    ms: 5 * second,
    empty: emptyState(
      'No alert rules yet',
      'Search for the records that matter, and click Alert. ' +
        'You will see when the rule would have fired last week.',
      action('Go to search', '#'),
    ),
    load: async (request, place) =>
      pageOf(await readRules(request), place, rule =>
        [rule.name, rule.status.state, rule.streams, rule.owner].join(' '),
      ),
    render: rows =>
      table(
        [
          ['Rule', rule => rule.name],
          ['State', ruleBadges],
          ['Condition', conditionText, 'double'],
          [
            'Query',
            rule =>
              make(
                'span',
                {class: 'clamp'},
                rule.streams && soft(rule.streams.join(', ') + ' '),
                code(rule.logql || rule.query),
              ),
            'wide',
          ],
          ['Notifies', rule => rule.notify.join(', ') || soft('no receiver')],
        ],
        rows,
        {addressOf: ({name}) => viewAddress('alerts', name)},
      ),
  });
}

function ruleActions(rule, refresh) {
  const {name} = rule;
  const change = body => call('PATCH', pathTo('alerts', name), body).then(refresh);
  const mute = () =>
    ask({
      title: `Mute ${name}`,
      submit: 'Mute',
      text: 'The rule is still evaluated, but reports no new alerts.',
      run: change,
      fields: selectField(
        'mute',
        'For',
        {'30m': '30 minutes', '2h': '2 hours', '8h': '8 hours', '1d': '1 day', '7d': '7 days'},
        {value: '2h'},
      ),
    });
  const pause = () =>
    ask({
      title: `Pause ${name}`,
      submit: 'Pause',
      run: () => change({paused: true}),
      text: 'The rule is not evaluated until you resume it, and its alerts are resolved.',
    });
  const remove = () =>
    askToDelete({
      title: `Delete the rule ${name}`,
      name,
      text: 'Its alerts are resolved.',
      async run() {
        await call('DELETE', pathTo('alerts', name));
        showToast(`The rule ${name} is deleted`);
        location.hash = kAllAlerts[0];
      },
    });
  return [
    action('Delete', remove, {kind: 'danger'}),
    rule.paused
      ? action('Resume', () => perform(() => change({paused: false}), `${name} is resumed`))
      : action('Pause', pause),
    isMuted(rule)
      ? action('Unmute', () => perform(() => change({mute: null}), `${name} is unmuted`))
      : action('Mute', mute),
    action('Edit', viewAddress('alerts', name) + '?edit', {kind: 'primary'}),
  ];
}

function ruleFacts(rule) {
  const {status} = rule;
  return facts(
    ['Streams', rule.streams && chips(rule.streams.map(code))],
    ['Condition', conditionText(rule)],
    ['Notifies', rule.notify.join(', ') || 'no receiver'],
    ['Keeps firing for', rule.keep_firing_for],
    ['Forgets a source after', rule.forget_after],
    ['Sample lines', rule.samples],
    ['Summary', rule.annotations.summary],
    ['Owner', rule.owner],
    ['Also visible to', rule.viewers?.join(', ')],
    ['Labels', Object.keys(rule.labels).length > 0 && labelChips(rule.labels)],
    ['Evaluated', status.last_evaluation ? timeAgo(status.last_evaluation) : 'not yet'],
  );
}

function ruleSummary(rule, set, refresh) {
  const {status} = rule;
  const isEditable = rule.editable !== false;
  const series = status.series.slice(0, kPageRows);
  const source = rule.logql
    ? {logql: inOneLine(rule.logql)}
    : {streams: rule.streams.join(','), q: rule.query};
  return [
    heading({
      title: rule.name,
      parent: kAllAlerts,
      badges: ruleBadges(rule),
      actions: isEditable && ruleActions(rule, refresh),
    }),
    !isEditable &&
      notice(
        `Only ${rule.owner ? `${rule.owner} and ` : ''}administrators can change or mute this rule.`,
        '',
      ),
    managedNotice(set),
    status.error && notice(`The rule cannot be evaluated: ${status.error}`, 'bad'),
    status.delivery_error &&
      notice(`A notification is not delivered: ${status.delivery_error}`, 'bad'),
    isMuted(rule) && notice(`Muted until ${fullTime(Date.parse(status.muted_until))}.`, ''),
    status.late_records > 0 &&
      notice(`${plural(status.late_records, 'record')} arrived too late to be counted.`),
    card(
      'Rule',
      make(
        'div',
        {class: 'card-body'},
        (rule.logql || rule.query) && copyable(rule.logql || rule.query, 'Copy the query'),
        ruleFacts(rule),
      ),
      action('Open in search', searchAddress({...source, span: hour / second})),
    ),
    series.length > 0 &&
      card(rule.forget_after ? 'Sources' : 'Active series', [
        table(
          [
            [
              'Series',
              one => (Object.keys(one.labels).length ? labelChips(one.labels) : rule.name),
            ],
            ['State', one => badge(one.state, kStateTones[one.state])],
            ['Value', one => typeof one.value === 'number' && formatNumber(one.value), 'number'],
            ['Since', one => one.since && linkToWindow(rule, one.since, timeAgo(one.since))],
          ],
          series,
          {keyOf: one => JSON.stringify(one.labels)},
        ),
        status.series.length > series.length &&
          make(
            'div',
            {class: 'pager'},
            soft(`The first ${kPageRows} of ${formatCount(status.series.length)} series`),
          ),
      ]),
  ];
}

function historyCard(events) {
  return card(
    'History',
    !events.length
      ? emptyState('No events yet')
      : [
          table(
            [
              ['Time', event => clock(Date.parse(event.time), {date: true}), 'time'],
              ['Event', ({event}) => badge(event.replace('_', ' '), kEventTones[event])],
              [
                'Value',
                event => typeof event.value === 'number' && formatNumber(event.value),
                'number',
              ],
              [
                'Details',
                event =>
                  event.message ||
                  (Object.keys(event.labels || {}).length > 0 && labelChips(event.labels)),
                'wide',
              ],
            ],
            events,
            {keyOf: () => null},
          ),
          events.length === kPageRows &&
            make('div', {class: 'pager'}, soft(`The newest ${kPageRows} events`)),
        ],
  );
}

function showRule(element, signal, name) {
  const backtest = makeBacktest(signal);
  const rest = make('div', {class: 'stack', hidden: ''}, backtest.element);
  let shown = '';
  let set;
  const refresh = watch(
    element,
    signal,
    async request => {
      const rule = await getJson(pathTo('alerts', name), request);
      if (rest.hidden) {
        set = await managingSet('alerts', name, request);
        backtest.run(definitionOf(rule));
      }
      rest.hidden = false;
      const {state, muted_until: muted, delivery_error: error} = rule.status;
      const {firing_count: firing, pending_count: pending} = rule.status;
      const summary = String([state, firing, pending, muted, error]);
      if (shown && shown !== summary) refreshHistory();
      shown = summary;
      return ruleSummary(rule, set, refresh);
    },
    {ms: 5 * second, fallback: heading({title: name, parent: kAllAlerts})},
  );
  element.append(rest);
  const refreshHistory = watch(
    rest,
    signal,
    async request =>
      historyCard(
        (await getJson(pathTo('alerts', name, 'history') + `?limit=${kPageRows}`, request)).events,
      ),
    {ms: 15 * second},
  );
}

export function mount(element, signal, {name, parameters}) {
  if (parameters.has('new') || parameters.has('edit'))
    showRuleEditor(element, signal, name, parameters);
  else if (name) showRule(element, signal, name);
  else showRuleList(element, signal);
}
