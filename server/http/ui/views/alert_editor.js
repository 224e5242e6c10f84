// The form that creates or changes an alert rule, with a back-test that follows it.

import {call, getJson, pathTo} from '../lib/api.js';
import {make} from '../lib/dom.js';
import {listOf, roundedUp} from '../lib/format.js';
import {may, me} from '../lib/session.js';
import {definitionOf, makeBacktest} from './backtest.js';
import {
  changedMembers, checkField, fieldRow, formValues, handleSubmit, selectField, textField,
} from './dialogs.js';
import {action, card, copyable, failure, heading, notice, soft, viewAddress} from './parts.js';

const kConditions = {above: 'is above', below: 'is below', absent: 'has no records'};
const kTypingMs = 400;

// Derives a name such as shop-level-error from a search.
function suggestedName(streams, query) {
  const words = `${streams} ${query.split('|')[0]}`.toLowerCase().match(/[a-z\d]+/g) || [];
  return words.slice(0, 4).join('-').slice(0, 60);
}

// Returns a threshold above the usual values of a back-test, or 0 if any record is unusual.
function suggestedThreshold({series, from, to, step_ms: step}) {
  const steps = (Date.parse(to) - Date.parse(from)) / step;
  const usual = series.map(
    ({points}) =>
      points.map(([, value]) => value).sort((a, b) => b - a)[Math.floor(steps * 0.05)] ?? 0,
  );
  return Math.ceil(roundedUp(1.5 * Math.max(0, ...usual)));
}

function conditionFields(rule) {
  const during = textField('for', 'For at least', {
    value: rule.for ?? '0s',
    hint: 'Before it fires',
  });
  if (rule.logql) return fieldRow(during);
  const kind = rule.absent ? 'absent' : 'below' in rule ? 'below' : 'above';
  return fieldRow(
    selectField('condition', 'Fire if the result', kConditions, {value: kind}),
    textField('threshold', 'Threshold', {
      type: 'number',
      step: 'any',
      required: '',
      value: rule[kind] === true ? 0 : rule[kind],
      hint: !rule.status && 'Suggested by the back-test',
    }),
    textField('window', 'In the last', {
      value: rule.window,
      required: '',
      hint: 'Such as 5m or 1h',
    }),
    during,
  );
}

// Returns null if the user has no choice. An empty value leaves the choice to the node.
function ownerField({owner}) {
  const hint = 'The rule reads with this owner’s permissions';
  if (may('admin'))
    return textField('owner', 'Owner', {value: owner, placeholder: 'A user or a role [you]', hint});
  if (!me.roles?.length) return null;
  const options = {
    ...(!owner && {'': 'Automatic'}),
    ...Object.fromEntries(me.roles.map(role => [role, `Role ${role}`])),
    [me.user]: 'Only you',
  };
  return selectField('owner', 'Owner', options, {value: owner, hint});
}

// These stay in view next to the button that saves the rule, so that they are not overlooked.
function receiverFields(rule, receivers) {
  return make(
    'div',
    {class: 'checks', role: 'group', 'aria-label': 'Receivers'},
    soft(receivers.length ? 'Notify' : 'Notifies no receiver'),
    receivers.map(({name, kind}) =>
      checkField('notify', [name, ' ', soft(kind)], {
        value: name,
        isChecked: rule.notify.includes(name),
      }),
    ),
  );
}

// Returns the rule that the form describes.
function ruleIn(form, {annotations: {summary: _, ...annotations}}) {
  const {
    streams,
    query,
    logql,
    condition,
    threshold,
    window,
    summary,
    for: during,
  } = formValues(form);
  const source =
    logql !== undefined
      ? {logql}
      : {
          streams: listOf(streams),
          query,
          window,
          [condition]: condition === 'absent' || Number(threshold),
        };
  return {
    ...source,
    for: during || '0s',
    notify: new FormData(form).getAll('notify'),
    annotations: {...annotations, ...(summary && {summary})},
  };
}

function ruleForm(rule, {receivers, isNew, backtest}) {
  const body = (...content) => make('div', {class: 'card-body'}, content);
  const source = rule.logql
    ? textField('logql', 'LogQL query', {value: rule.logql, required: '', class: 'mono'})
    : make(
        'div',
        {class: 'field-row source'},
        textField('streams', 'Streams', {
          value: rule.streams.join(','),
          required: '',
          placeholder: 'shop-*',
          class: 'mono',
        }),
        textField('query', 'Query', {
          value: rule.query,
          placeholder: 'level:error | stats count() by service',
          class: 'mono',
          hint: 'The result is the number of matching records, or each row of stats',
        }),
      );
  return make(
    'form',
    {class: 'stack'},
    card(
      'Rule',
      body(
        fieldRow(
          isNew && textField('name', 'Name', {value: rule.name, required: ''}),
          textField('summary', 'Summary', {
            value: rule.annotations.summary,
            placeholder: 'Optional, such as {{ $value }} errors',
          }),
          ownerField(rule),
        ),
        source,
        conditionFields(rule),
      ),
    ),
    backtest.element,
    !receivers.length &&
      card(
        'Notification',
        body(
          notice(
            'There is no receiver yet, so this rule only shows its state here. An administrator can add one:',
            '',
          ),
          copyable('logctl receivers add oncall --slack URL'),
        ),
      ),
    make(
      'div',
      {class: 'buttons submit'},
      make('p', {class: 'form-error', role: 'alert'}),
      receiverFields(rule, receivers),
      action('Cancel', viewAddress('alerts', isNew ? undefined : rule.name)),
      make('button', {type: 'submit', class: 'primary'}, isNew ? 'Create alert' : 'Save'),
    ),
  );
}

function editRule(element, signal, {rule, receivers, isNew}) {
  const backtest = makeBacktest(signal);
  const form = ruleForm(rule, {receivers, isNew, backtest});
  const {threshold, condition} = form.elements;
  element.append(form);
  const before = ruleIn(form, rule);
  let mayGuess = isNew;
  let tested = '';
  let timer;

  async function test() {
    if (threshold) threshold.disabled = condition.value === 'absent';
    const definition = definitionOf({
      every: rule.every,
      max_delay: rule.max_delay,
      ...ruleIn(form, rule),
    });
    if (tested === JSON.stringify(definition) || signal.aborted) return;
    tested = JSON.stringify(definition);
    const result = await backtest.run(
      definition.streams?.length === 0 ? null : definition,
      'Name the streams to see when the rule would have fired.',
    );
    if (!result || !mayGuess || condition.value !== 'above') return;
    threshold.value = suggestedThreshold(result);
    test();
  }
  form.addEventListener('input', ({target}) => {
    if (target === threshold && mayGuess) {
      mayGuess = false;
      threshold.nextSibling.remove();
    }
    clearTimeout(timer);
    timer = setTimeout(test, kTypingMs);
  });
  handleSubmit(form, async ({name = rule.name, owner}) => {
    const members = isNew ? {name, ...ruleIn(form, rule)} : changedMembers(before, ruleIn(form, rule));
    // Unless the request names the owner, a new query makes the user the owner.
    if (owner && (owner !== rule.owner || ['streams', 'query', 'logql'].some(key => key in members)))
      members.owner = owner;
    await (isNew ? call('POST', 'v1/alerts', members) : call('PATCH', pathTo('alerts', name), members));
    location.hash = viewAddress('alerts', name);
  });
  test();
}

// Without `name`, the parameters `streams` and `query` describe a new rule.
export async function showRuleEditor(element, signal, name, parameters) {
  element.append(
    heading({
      title: name ? `Edit ${name}` : 'New alert',
      parent: name ? [viewAddress('alerts', name), name] : ['#/alerts', 'Alerts'],
    }),
  );
  try {
    const {receivers} = await getJson('v1/receivers', signal);
    const [streams, query] = ['streams', 'query'].map(key => parameters.get(key) || '');
    const rule = name
      ? await getJson(pathTo('alerts', name), signal)
      : {
          name: suggestedName(streams, query),
          streams: listOf(streams),
          query,
          window: '5m',
          above: 0,
          annotations: {},
          notify: receivers.length === 1 ? [receivers[0].name] : [],
        };
    editRule(element, signal, {rule, receivers, isNew: !name});
  } catch (error) {
    if (!signal.aborted) element.append(card(null, failure(error)));
  }
}
