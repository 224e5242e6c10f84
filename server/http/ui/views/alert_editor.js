// The form that creates or changes an alert rule, with a back-test that follows it.

import {call, getJson, pathOf, pathTo} from '../lib/api.js';
import {make, showToast} from '../lib/dom.js';
import {listOf} from '../lib/format.js';
import {may, me} from '../lib/session.js';
import {definitionOf, makeBacktest} from './backtest.js';
import {
  changedMembers, checkField, fieldRow, formValues, handleSubmit, selectField, textField,
} from './dialogs.js';
import {
  action, card, copyable, failure, heading, managedNotice, managingSet, notice, soft, viewAddress,
} from './parts.js';
import {suggestThreshold} from './threshold.js';

const kConditions = {
  above: 'is above',
  below: 'is below',
  absent: 'has no records',
  silent: 'has a silent source',
};
const kTypingMs = 400;

const hasThreshold = condition => condition === 'above' || condition === 'below';

// Derives a name such as shop-level-error from a search.
function suggestedName(streams, query) {
  const words = `${streams} ${query.split('|')[0]}`.toLowerCase().match(/[a-z\d]+/g) || [];
  return words.slice(0, 4).join('-').slice(0, 60);
}

// Returns the receiver that most of the user's rules notify, or else the first.
async function usualReceiver(receivers, signal) {
  const {rules} = receivers.length > 1 ? await getJson('v1/alerts', signal) : {rules: []};
  const uses = ({name}) =>
    rules.filter(rule => rule.editable !== false && rule.notify.includes(name)).length;
  return receivers.reduce((best, each) => (uses(each) > uses(best) ? each : best)).name;
}

// Parses "severity=page, team=shop". A value may contain commas and spaces.
const labelsIn = text =>
  Object.fromEntries(
    [...text.matchAll(/(\w+)=(.*?)(?:[,\s]+(?=\w+=)|,?$)/gs)].map(match => match.slice(1)),
  );

function conditionFields(rule) {
  const during = textField('for', 'For at least', {
    value: rule.for ?? '0s',
    hint: 'Before it fires',
  });
  const keep = textField('keep_firing_for', 'Keep firing for', {
    value: rule.keep_firing_for,
    placeholder: '0s',
    hint: 'Before it resolves',
  });
  if (rule.logql) return fieldRow(during, keep);
  const kind = rule.absent ? 'absent' : 'below' in rule ? 'below' : 'above';
  return fieldRow(
    selectField('condition', 'Fire if the result', kConditions, {
      value: rule.forget_after ? 'silent' : kind,
    }),
    textField('threshold', 'Threshold', {
      type: 'number',
      step: 'any',
      required: '',
      value: rule[kind] === true ? 0 : rule[kind],
      hint: !rule.status && 'Suggested by the back-test',
    }),
    textField('forget_after', 'Forget a source after', {
      value: rule.forget_after ?? '7d',
      required: '',
      hint: 'Needs | stats count() by FIELD',
    }),
    textField('window', 'In the last', {
      value: rule.window,
      required: '',
      hint: 'Such as 5m or 1h',
    }),
    during,
    keep,
  );
}

function notificationFields(rule) {
  return fieldRow(
    textField('labels', 'Labels', {
      value: Object.entries(rule.labels)
        .map(pair => pair.join('='))
        .join(', '),
      placeholder: 'severity=page, team=shop',
      pattern: String.raw`\s*\w+=.*`,
      title: 'NAME=VALUE, separated by commas',
      class: 'mono',
      hint: 'Receivers route alerts by them',
    }),
    textField('samples', 'Sample lines', {
      type: 'number',
      min: 0,
      max: 10,
      value: rule.samples ?? 0,
      hint: 'These log lines are sent to the receivers',
    }),
    textField('viewers', 'Also visible to', {
      value: rule.viewers?.join(', '),
      placeholder: 'Roles or users',
      hint: `Besides those who may read ${rule.logql ? 'every stream' : 'all its streams'}`,
    }),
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
  const values = formValues(form);
  const {streams, query, logql, condition, threshold, window, summary} = values;
  const source =
    logql !== undefined
      ? {logql}
      : {
          streams: listOf(streams),
          query,
          window,
          ...(hasThreshold(condition) ? {[condition]: Number(threshold)} : {absent: true}),
          forget_after: condition === 'silent' ? values.forget_after : null,
        };
  return {
    ...source,
    for: values.for || '0s',
    keep_firing_for: values.keep_firing_for || null,
    samples: Number(values.samples) || null,
    viewers: values.viewers ? listOf(values.viewers) : null,
    labels: labelsIn(values.labels),
    notify: new FormData(form).getAll('notify'),
    annotations: {...annotations, ...(summary && {summary})},
  };
}

function ruleForm(rule, {receivers, isNew, backtest}) {
  const body = (...content) => make('div', {class: 'card-body'}, content);
  const source = rule.logql
    ? textField('logql', 'LogQL query', {value: rule.logql, rows: 2, required: '', class: 'mono'})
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
        notificationFields(rule),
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

// The form proposes sample lines, which a cluster refuses until its upgrade is finalized.
async function createRule(members) {
  try {
    await call('POST', 'v1/alerts', members);
  } catch (error) {
    if (error.code !== 'unsupported' || !members.samples) throw error;
    await call('POST', 'v1/alerts', {...members, samples: undefined});
    showToast('Saved without sample lines, because the upgrade of the cluster is not finalized');
  }
}

// Disabled inputs are not validated.
function showFieldsOfCondition({condition, threshold, forget_after: forget}) {
  if (!condition) return;
  threshold.disabled = threshold.parentNode.hidden = !hasThreshold(condition.value);
  forget.disabled = forget.parentNode.hidden = condition.value !== 'silent';
}

// Returns a function that shows, below the query, which of its fields the records lack. A rule on
// a misspelled field never fires, and its back-test looks like that of a healthy service.
function fieldHints(input, signal) {
  const usual = input?.nextSibling.textContent;
  let asked;
  return async ({streams, query}) => {
    const path = query && streams.length && pathOf(streams.join(','), 'hint', {query});
    if (!input || path === asked) return;
    asked = path;
    // The back-test reports an invalid query or a missing stream.
    const {hint} = path ? await getJson(path, signal).catch(() => ({})) : {};
    if (path === asked) input.nextSibling.textContent = hint ? `Hint: ${hint}` : usual;
  };
}

// A new owner inherits no audience, so the form must not propose that of the previous one.
function clearAudience(form) {
  for (const box of form.querySelectorAll('[name=notify]')) box.checked = false;
  form.elements.viewers.value = '';
  form.elements.samples.value = 0;
  showToast('Choose the receivers, viewers and sample lines again for the new owner');
}

function editRule(element, signal, {rule, receivers, isNew, incident}) {
  const backtest = makeBacktest(signal);
  const form = ruleForm(rule, {receivers, isNew, backtest});
  const {threshold, condition} = form.elements;
  element.append(form);
  showFieldsOfCondition(form.elements);
  const before = ruleIn(form, rule);
  const showHint = fieldHints(form.elements.query, signal);
  let mayGuess = isNew;
  let tested = '';
  let timer;
  const currentDefinition = () =>
    definitionOf({every: rule.every, max_delay: rule.max_delay, ...ruleIn(form, rule)});

  async function test({isSuggested} = {}) {
    const definition = currentDefinition();
    if (tested === JSON.stringify(definition) || signal.aborted) return;
    tested = JSON.stringify(definition);
    showHint(definition);
    const result = await backtest.run(
      definition.streams?.length === 0 ? null : definition,
      'Name the streams to see when the rule would have fired.',
    );
    if (!result || !mayGuess || isSuggested || condition.value !== 'above') return;
    const {value, reason} = await suggestThreshold(definition, result, incident, signal);
    // The user may have typed meanwhile.
    if (!mayGuess || JSON.stringify(currentDefinition()) !== JSON.stringify(definition)) return;
    threshold.value = value;
    threshold.nextSibling.textContent = reason;
    test({isSuggested: true});
  }
  form.addEventListener('input', ({target}) => {
    if (target === threshold && mayGuess) {
      mayGuess = false;
      threshold.nextSibling.remove();
    }
    showFieldsOfCondition(form.elements);
    clearTimeout(timer);
    timer = setTimeout(test, kTypingMs);
  });
  if (!isNew) form.elements.owner?.addEventListener('input', () => clearAudience(form), {once: true});
  handleSubmit(form, async ({name = rule.name, owner}) => {
    const values = ruleIn(form, rule);
    // During an upgrade, the leader may not know the members that are left at their defaults.
    const given = Object.fromEntries(Object.entries(values).filter(([, value]) => value !== null));
    const members = isNew ? {name, ...given} : changedMembers(before, values);
    // Unless the request names the owner, a new query makes the user the owner.
    if (owner && (owner !== rule.owner || ['streams', 'query', 'logql'].some(key => key in members)))
      members.owner = owner;
    if (owner && owner !== rule.owner) Object.assign(members, given);
    await (isNew ? createRule(members) : call('PATCH', pathTo('alerts', name), members));
    location.hash = viewAddress('alerts', name);
  });
  test();
}

// Without `name`, the parameters `streams` and `query` describe a new rule, and `since` and `until`
// the incident for which it should have fired.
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
    const [since, until] = ['since', 'until'].map(key => Date.parse(parameters.get(key)));
    const rule = name
      ? await getJson(pathTo('alerts', name), signal)
      : {
          name: suggestedName(streams, query),
          streams: listOf(streams),
          query,
          window: '5m',
          above: 0,
          annotations: {},
          labels: {},
          samples: 3,
          notify: receivers.length ? [await usualReceiver(receivers, signal)] : [],
        };
    if (rule.editable === false) return location.replace(viewAddress('alerts', name));
    if (name) element.append(managedNotice(await managingSet('alerts', name, signal)) || '');
    const incident = since < until ? {since, until} : null;
    editRule(element, signal, {rule, receivers, isNew: !name, incident});
  } catch (error) {
    if (!signal.aborted) element.append(card(null, failure(error)));
  }
}
