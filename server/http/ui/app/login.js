// Logging in with a key or through an identity provider (docs/operating/sso.md), and logging out.

import {
  authorization, errorMessageOf, HttpError, pathTo, send, setAuthorization,
} from '../lib/api.js';
import {cluster} from '../lib/cluster.js';
import {$, make, makeMenu, showToast, updateChildren} from '../lib/dom.js';
import {basicAuthorization, logIn, me} from '../lib/session.js';
import {forgetRecentQueries, tabSetting} from '../lib/storage.js';
import {fullTime} from '../lib/time.js';

// A new tab obtains the key from the open ones.
const tabs = new BroadcastChannel(`login ${location.pathname}`);
tabs.onmessage = ({data}) => {
  if (data === 'ask') {
    if (authorization) tabs.postMessage(authorization);
  } else if (data === 'forget') {
    forgetRecentQueries();
    setAuthorization(null);
    location.reload();
  } else if ($('login').open && !$('login-name').value) {
    logIn(data).catch(() => {}); // The dialog stays open.
  }
};

const showLoginError = text =>
  ($('login-error').textContent = text.charAt(0).toUpperCase() + text.slice(1));

// Goes to the provider. What the page needs on its return stays in this tab.
async function startProviderLogin(provider) {
  try {
    const own = location.origin + location.pathname;
    const reply = await send(pathTo('sso', provider, 'start'), {
      method: 'POST',
      body: {redirect_uri: own},
    });
    const {url, ...secrets} = await reply.json();
    if (!/^https?:/.test(url)) throw new HttpError(400, 'the provider has no valid address');
    tabSetting(
      'sso',
      JSON.stringify({redirect_uri: own, ...secrets, provider, hash: location.hash}),
    );
    location.assign(url);
  } catch (error) {
    showLoginError(errorMessageOf(error));
  }
}

// Redeems the code with which the provider has redirected to this page, if it has.
export async function finishProviderLogin() {
  const given = Object.fromEntries(new URLSearchParams(location.search));
  if (!given.state) return;
  const saved = JSON.parse(tabSetting('sso')) || {};
  tabSetting('sso', null);
  history.replaceState(null, '', location.pathname + (saved.hash || ''));
  // Otherwise a link could log the user in to an attacker's account.
  if (given.state !== saved.state)
    throw new HttpError(400, 'this login was not started in this tab; try again');
  if (!given.code)
    throw new HttpError(
      401,
      `the provider has refused the login: ${given.error_description || given.error}`,
    );
  const {redirect_uri, nonce, code_verifier} = saved;
  await send(pathTo('sso', saved.provider, 'code'), {
    method: 'POST',
    body: {code: given.code, iss: given.iss, redirect_uri, nonce, code_verifier},
  });
  setAuthorization(null);
}

async function showProviders() {
  let providers = [];
  try {
    ({providers} = await (await send('v1/sso')).json());
  } catch {
    // Keys still work.
  }
  const textOf = ({name, display_name: text}) =>
    text && text !== name ? text : providers.length > 1 ? name : 'your company account';
  updateChildren(
    $('providers'),
    providers.map(provider =>
      make(
        'button',
        {
          class: 'primary',
          'data-key': provider.name,
          onclick: () => startProviderLogin(provider.name),
        },
        `Log in with ${textOf(provider)}`,
      ),
    ),
  );
  $('login-submit').className = providers.length ? 'framed' : 'primary';
}

export function askForLogin(why) {
  if (why) showLoginError(why);
  if ($('login').open) return;
  for (const dialog of document.querySelectorAll('dialog[open]:not(.secret)')) dialog.close();
  $('login').showModal();
  showProviders();
  tabs.postMessage('ask');
}

export function closeLogin() {
  $('login-form').reset();
  showLoginError('');
  $('login').close();
}

export function showAccount() {
  const name = me.display_name || me.user;
  $('account').hidden = !name && !authorization;
  $('login-button').hidden = !$('account').hidden || !cluster?.nodes.some(node => node.insecure);
  $('account-initial').textContent = [...(name || '?')][0].toUpperCase();
  $('account-name').textContent = name || 'Logged in';
  $('account-link').href = `#/users/${encodeURIComponent(me.user || '')}`;
  $('account-text').textContent = [
    me.admin && 'Administrator',
    me.provider && `Logged in through ${me.provider}`,
    me.expires && `Until ${fullTime(Date.parse(me.expires))}`,
  ]
    .filter(Boolean)
    .join(' · ');
}

async function logOut() {
  // Only the node can end a session that a cookie holds.
  try {
    if (!authorization) await send('v1/logout', {method: 'POST'});
  } catch (error) {
    if (error.status !== 401) return showToast(`Not logged out: ${errorMessageOf(error)}`);
  }
  tabs.postMessage('forget');
  forgetRecentQueries();
  setAuthorization(null);
  location.reload();
}

// Accepts a connection string: lignum://NAME:KEY@ADDRESSES/CLUSTER-KEY
$('login-form').addEventListener('paste', event => {
  const line = event.clipboardData
    .getData('text')
    .trim()
    .match(/^lignum:\/\/([^:]+):([^@/]+)/);
  if (!line) return;
  event.preventDefault();
  [, $('login-name').value, $('login-key').value] = line;
});
$('login-form').addEventListener('submit', event => {
  event.preventDefault();
  logIn(basicAuthorization($('login-name').value.trim(), $('login-key').value.trim())).catch(
    error => showLoginError(errorMessageOf(error)),
  );
});
$('logout').onclick = logOut;
$('account-link').onclick = () => $('account-menu').hidePopover();
makeMenu($('account-menu'), $('account'), showAccount);
