// Users with their keys, roles, and the audit log. A role has permissions and quotas like a user.

import {call, getJson, HttpError, pathTo} from '../lib/api.js';
import {make, showToast, updateChildren} from '../lib/dom.js';
import {day, duration, hour, plural, second} from '../lib/format.js';
import {basicAuthorization, logIn, may, me, refusal} from '../lib/session.js';
import {fullTime, now} from '../lib/time.js';
import {kAuditStream, showAuditLog} from './audit.js';
import {
  ask, askToDelete, changedMembers, fieldRow, labeled, openDialog, selectField, textField,
} from './dialogs.js';
import {
  action, badge, card, chips, code, copyable, emptyState, facts, firstOf, heading, managedNotice,
  managingSet, notice, pageOf, soft, table, timeAgo, viewAddress, watch, watchList,
} from './parts.js';
import {askForPermissions, permissionChips, quotaFacts} from './permissions.js';

const kAllUsers = ['#/users', 'Users'];
const kKeyLifetimes = {
  '': 'Never',
  '7d': 'In 7 days',
  '30d': 'In 30 days',
  '90d': 'In 90 days',
  '365d': 'In a year',
};

const lastUse = ({keys}) =>
  keys
    .map(key => key.last_used)
    .filter(Boolean)
    .sort()
    .at(-1);
// Nodes record the use of a key once an hour.
const useText = time =>
  !time ? soft('never') : now() - Date.parse(time) < hour ? 'in the last hour' : timeAgo(time);
const lifetimeField = () => selectField('ttl', 'The key expires', kKeyLifetimes);

function showNewKey({name, key, connection_string: line}) {
  const dialog = openDialog(
    `The new key of ${name}`,
    notice('Copy it now. It is secret, and will not be shown again.'),
    make('h3', {}, 'Key, for this page and HTTP'),
    copyable(key, 'Copy the key'),
    line && [
      make('h3', {}, 'Connection string, for logctl login and the client library'),
      copyable(line, 'Copy the connection string'),
    ],
    make(
      'div',
      {class: 'buttons'},
      action('Done', () => dialog.close(), {kind: 'primary'}),
    ),
  );
  dialog.classList.add('secret');
}

function askToAddUser({isFirst}) {
  const user = {permissions: isFirst ? [{permission: 'admin'}] : []};
  askForPermissions(user, {
    title: isFirst ? 'Add the first user' : 'Add a user',
    submit: 'Add user',
    text: isFirst && 'From then on, all clients must log in. This page logs in as the new user.',
    fields: fieldRow(textField('name', 'Name', {required: ''}), !isFirst && lifetimeField()),
    async run(settings, {name, ttl}) {
      const made = await call('POST', 'v1/users', {name, ...settings, ...(ttl && {ttl})});
      showNewKey(made);
      if (isFirst) await logIn(basicAuthorization(name, made.key));
      location.hash = viewAddress('users', name);
    },
  });
}

function showUserList(element, signal, head) {
  watchList(element, signal, {
    noun: 'user',
    ms: 10 * second,
    empty: emptyState(
      'This cluster has no users',
      'Every client that can connect has full access. Add an administrator to require a login.',
    ),
    async load(request, place) {
      const {users} = await getJson('v1/users', request);
      head(
        action('Add user', () => askToAddUser({isFirst: !users.length}), {
          kind: 'primary',
          refused: refusal('admin'),
        }),
      );
      return pageOf(users, place, user =>
        [user.name, user.display_name, user.roles, user.permissions.map(Object.values)].join(' '),
      );
    },
    render: rows =>
      table(
        [
          [
            'User',
            user => [user.display_name || user.name, user.name === me.user && soft(' (you)')],
          ],
          [
            'Permissions',
            user =>
              chips(
                (user.roles || []).map(role => badge(`role ${role}`)),
                permissionChips(user),
              ),
            'wide',
          ],
          [
            'Logs in with',
            user =>
              user.provider ||
              (user.keys.length ? plural(user.keys.length, 'key') : badge('no key', 'warn')),
          ],
          ['Last used', user => useText(lastUse(user))],
        ],
        rows,
        {addressOf: ({name}) => viewAddress('users', name)},
      ),
  });
}

function keyCard(user, refresh) {
  const refused = refusal('admin');
  const add = () =>
    ask({
      title: `Add a key for ${user.name}`,
      submit: 'Add key',
      fields: lifetimeField(),
      text: 'To rotate a key, add a new one, deploy it, and revoke the old one.',
      async run({ttl}) {
        showNewKey(
          await call('POST', pathTo('users', user.name, 'keys'), {...(ttl && {ttl})}),
        );
        refresh();
      },
    });
  const revoke = ({number}) =>
    ask({
      title: `Revoke key ${number} of ${user.name}`,
      submit: 'Revoke',
      isDangerous: true,
      text: `Clients that use this key lose access at once${user.name === me.user ? ', which may include this page' : ''}.`,
      run: () => call('DELETE', pathTo('users', user.name, 'keys', number)).then(refresh),
    });
  const expiry = ({expires}) => {
    const left = Date.parse(expires) - now();
    if (!expires) return soft('never');
    return make(
      'span',
      {title: fullTime(Date.parse(expires))},
      left <= 0
        ? badge('expired', 'bad')
        : left < 7 * day && !user.provider
          ? badge(`in ${duration(left)}`, 'warn')
          : `in ${duration(left)}`,
    );
  };
  return card(
    user.provider ? 'Sessions' : 'Keys',
    !user.keys.length
      ? emptyState(user.provider ? 'Not logged in' : 'No keys')
      : table(
          [
            ['Key', key => `Key ${key.number}`],
            ['Created', key => fullTime(Date.parse(key.created))],
            ['Last used', key => useText(key.last_used)],
            ['Expires', expiry],
            ['', key => action('Revoke', () => revoke(key), {kind: 'danger', refused}), 'actions'],
          ],
          user.keys,
          {keyOf: key => key.number},
        ),
    !user.provider && action('Add key', add, {refused}),
  );
}

function showUser(element, signal, name) {
  const refused = refusal('admin');
  const remove = ({provider}) =>
    askToDelete({
      title: `Remove the user ${name}`,
      name,
      submit: 'Remove',
      text: `This permanently invalidates all of its keys.${provider ? ' It can log in again as long as it matches a role.' : ''}`,
      async run() {
        await call('DELETE', pathTo('users', name));
        showToast(`The user ${name} is removed`);
        location.hash = kAllUsers[0];
      },
    });
  const edit = user =>
    askForPermissions(user, {
      title: `Permissions of ${name}`,
      submit: 'Save',
      text: 'Changes apply to open connections at once.',
      run: settings => call('PATCH', pathTo('users', name), settings).then(refresh),
    });
  const refresh = watch(
    element,
    signal,
    async request => {
      const user = (await getJson('v1/users', request)).users.find(user => user.name === name);
      if (!user)
        throw refused
          ? new HttpError(403, 'only administrators see other users')
          : new HttpError(404, `there is no user '${name}'`);
      return [
        heading({
          title: user.display_name || name,
          parent: kAllUsers,
          badges: user.provider && badge(user.provider),
          actions: [
            may('read', kAuditStream) &&
              action(
                'Audit events',
                `#/users?audit&${new URLSearchParams({query: `user="${name}"`})}`,
              ),
            action('Remove', () => remove(user), {kind: 'danger', refused}),
          ],
        }),
        managedNotice(await managingSet('users', name, request)),
        card(
          'Permissions',
          make(
            'div',
            {class: 'card-body'},
            permissionChips(user),
            facts(
              ['User name', user.provider && code(name)],
              ['Roles', user.roles && (user.roles.join(', ') || 'none')],
              ['Last login', user.last_login && timeAgo(user.last_login)],
              ...quotaFacts(user),
            ),
          ),
          action('Edit', () => edit(user), {
            refused: refused || (user.provider && 'This user has the permissions of its roles'),
          }),
        ),
        keyCard(user, refresh),
      ];
    },
    {ms: 10 * second, fallback: heading({title: name, parent: kAllUsers})},
  );
}

function showRoleList(element, signal, head) {
  const refused = refusal('admin');
  const edit = async (role = {permissions: [], matches: []}) =>
    askForPermissions(role, {
      title: role.name ? `The role ${role.name}` : 'Add a role',
      submit: role.name ? 'Save' : 'Add role',
      fields: [
        role.name && managedNotice(await managingSet('roles', role.name, signal)),
        !role.name && textField('name', 'Name', {required: ''}),
        labeled(
          'Members',
          make(
            'textarea',
            {
              name: 'matches',
              rows: 2,
              class: 'mono',
              spellcheck: 'false',
              placeholder: 'corp:groups=shop-devs',
            },
            role.matches.join('\n'),
          ),
          'One PROVIDER:CLAIM=VALUE per line',
        ),
      ],
      run(settings, {name, matches}) {
        const body = {
          ...settings,
          ...changedMembers(role, {
            matches: matches
              .split('\n')
              .map(line => line.trim())
              .filter(Boolean),
          }),
        };
        return (
          role.name
            ? call('PATCH', pathTo('roles', role.name), body)
            : call('POST', 'v1/roles', {name, ...body})
        ).then(refresh);
      },
    });
  const remove = ({name}) =>
    askToDelete({
      title: `Remove the role ${name}`,
      name,
      submit: 'Remove',
      text: 'Its members lose its permissions at once.',
      run: () => call('DELETE', pathTo('roles', name)).then(refresh),
    });
  const refresh = watchList(element, signal, {
    noun: 'role',
    ms: 10 * second,
    empty: emptyState(
      'No roles',
      'A role grants permissions to people who log in through an identity provider. Add the provider first:',
      copyable('logctl sso add corp --issuer https://id.example.com --client-id lignum'),
    ),
    async load(request, place) {
      const {roles} = await getJson('v1/roles', request);
      head(action('Add role', () => edit(), {kind: 'primary', refused}));
      return pageOf(roles, place, role => [role.name, role.matches].join(' '));
    },
    render: rows =>
      table(
        [
          ['Role', role => role.name],
          ['Members', role => chips(firstOf(role.matches.map(code), 4)), 'wide'],
          ['Permissions', permissionChips, 'wide'],
          [
            '',
            role => [
              action('Edit', () => edit(role), {refused}),
              action('Remove', () => remove(role), {kind: 'danger', refused}),
            ],
            'actions',
          ],
        ],
        rows,
      ),
  });
}

export function mount(element, signal, {name, parameters}) {
  if (name) return showUser(element, signal, name);
  const tabs = {users: 'Users', roles: 'Roles', audit: 'Audit log'};
  const current = Object.keys(tabs).find(tab => parameters.has(tab)) || 'users';
  const box = make('div');
  const head = actions =>
    updateChildren(
      box,
      heading({title: 'Users', text: 'Who may do what, and who has done what.', actions}),
    );
  head();
  element.append(
    box,
    make(
      'nav',
      {class: 'tabs', 'aria-label': 'Users'},
      Object.entries(tabs).map(([tab, title]) =>
        make(
          'a',
          {
            href: tab === 'users' ? '#/users' : `#/users?${tab}`,
            'aria-current': tab === current ? 'page' : null,
          },
          title,
        ),
      ),
    ),
  );
  if (current === 'users') showUserList(element, signal, head);
  else if (current === 'roles') showRoleList(element, signal, head);
  else showAuditLog(element, signal, parameters.get('query') || '');
}
