// Shows and edits the permissions and quotas of a user or a role.

import {make} from '../lib/dom.js';
import {bytes, exactBytes, formatCount, listOf} from '../lib/format.js';
import {ask, changedMembers, checkField, fieldRow, formValues, textField} from './dialogs.js';
import {badge, chips, code, soft} from './parts.js';

// The permissions that apply to names: [label, example].
const kPermissions = {
  read: ['Read these streams', 'shop-*, nginx'],
  write: ['Append to, and create, these streams', 'shop-*'],
  manage: ['Configure, trim and delete these streams', 'shop-*'],
  group: ['Use these consumer groups', 'billing-*'],
};

export function permissionChips({permissions}) {
  if (!permissions.length) return soft('no permissions');
  return chips(
    [...Map.groupBy(permissions, rule => rule.permission)].map(([permission, rules]) => {
      if (!rules[0].names) return badge(permission, permission === 'admin' ? 'accent' : '');
      return make(
        'span',
        {class: 'permission'},
        soft(permission),
        ' ',
        code(rules.map(rule => rule.names).join(', ')),
      );
    }),
  );
}

const quotaText = rate => (rate ? `${bytes(rate)}/s per node` : 'unlimited');

export const quotaFacts = user => [
  ['Write quota', quotaText(user.write_bytes_per_second)],
  ['Read quota', quotaText(user.read_bytes_per_second)],
  ['Search CPU', user.search_cpu_percent ? `${user.search_cpu_percent}% of a core` : 'unlimited'],
  ['Shard limit', user.max_shards !== undefined && formatCount(user.max_shards)],
];

// Opens a dialog. `run` receives the members of the user that have changed, and all values of the
// form.
export function askForPermissions(user, {fields, run, ...dialog}) {
  const namesOf = permission =>
    user.permissions.filter(rule => rule.permission === permission).map(rule => rule.names);
  const rate = (name, label, value) =>
    textField(name, label, {
      value: value ? `${exactBytes(value)}/s` : '',
      placeholder: 'unlimited',
    });
  const number = (name, label, placeholder) =>
    textField(name, label, {value: user[name], type: 'number', min: 0, placeholder});
  const rules = make(
    'div',
    {class: 'rules'},
    Object.entries(kPermissions).map(([permission, [label, example]]) =>
      textField(permission, label, {
        value: namesOf(permission).join(', '),
        placeholder: `such as ${example}`,
        class: 'mono',
      }),
    ),
  );
  const settingsIn = values => ({
    permissions: [
      ...(values.admin ? [{permission: 'admin'}] : []),
      ...Object.keys(kPermissions).flatMap(permission =>
        listOf(values[permission]).map(names => ({permission, names})),
      ),
      // The form has no field for the others.
      ...user.permissions.filter(
        ({permission}) => permission !== 'admin' && !kPermissions[permission],
      ),
    ],
    ...Object.fromEntries(
      ['write_rate', 'read_rate', 'search_cpu_percent', 'max_shards'].map(name => [
        name,
        values[name] || null,
      ]),
    ),
  });
  const form = ask({
    ...dialog,
    run: values => run(changedMembers(before, settingsIn(values)), values),
    fields: [
      fields,
      checkField('admin', 'Administrator', {
        value: 'yes',
        isChecked: namesOf('admin').length > 0,
        hint: 'May do everything, including managing users',
      }),
      rules,
      make(
        'details',
        {},
        make('summary', {}, 'Quotas'),
        fieldRow(
          rate('write_rate', 'Writes per node, such as 10MiB/s', user.write_bytes_per_second),
          rate('read_rate', 'Reads per node', user.read_bytes_per_second),
        ),
        fieldRow(
          number('search_cpu_percent', 'Search CPU, in % of a core', 'unlimited'),
          number('max_shards', 'Shards', '10000'),
        ),
      ),
    ],
  });
  const before = {...settingsIn(formValues(form)), ...(!user.name && {permissions: null})};
  const showRules = () => (rules.hidden = form.elements.admin.checked);
  form.addEventListener('change', showRules);
  showRules();
}
