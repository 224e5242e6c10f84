// The user of the page. Permissions only decide what the page offers: the nodes check each request.

import {events, send, setAuthorization} from './api.js';

// The reply of /v1/whoami. Empty until that has arrived, which needs a quorum.
export let me = {};

export function setUser(found) {
  const identity = ({user, admin, permissions}) => JSON.stringify([user, admin, permissions]);
  const isChanged = identity(me) !== identity(found);
  me = found;
  if (isChanged) events.dispatchEvent(new Event('session'));
}

export const basicAuthorization = (name, key) =>
  `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${name}:${key}`)))}`;

// Verifies an Authorization header, and uses it from now on.
export async function logIn(header) {
  const headers = {Authorization: header};
  let found = {};
  try {
    found = await (await send('v1/whoami', {headers})).json();
  } catch (error) {
    if (error.status !== 503) throw error;
    // A node without a quorum still reports its status.
    await send('v1/cluster', {headers});
  }
  setAuthorization(header);
  me = found;
  events.dispatchEvent(new Event('session'));
}

// Returns true if the user has the permission on the stream or consumer group `name`, or without a
// name, on any.
export function may(permission, name) {
  const covers = ({names}) =>
    name === undefined ||
    names === name ||
    (names.endsWith('*') &&
      name.startsWith(names.slice(0, -1)) &&
      (permission === 'group' || !name.startsWith('__')));
  return (
    me.admin !== false ||
    me.permissions.some(rule => rule.permission === permission && covers(rule))
  );
}

// Returns why the user may not do something, or an empty string.
export function refusal(permission, name) {
  if (may(permission, name)) return '';
  if (permission === 'admin') return 'Only administrators may do this';
  return `This needs the permission “${permission}”${name ? ` on ${name}` : ''}`;
}
