// Starts the web UI (docs/design/0044-console.md).

import {authorization, errorMessageOf, events, getJson, setAuthorization} from '../lib/api.js';
import {watchCluster} from '../lib/cluster.js';
import {$} from '../lib/dom.js';
import {second} from '../lib/format.js';
import {me, setUser} from '../lib/session.js';
import {localSetting} from '../lib/storage.js';
import {askForLogin, closeLogin, finishProviderLogin, showAccount} from './login.js';
import {closeView, showView} from './router.js';

// Ends the polls of the current user.
let session = new AbortController();

async function readUser(signal) {
  try {
    setUser(await getJson('v1/whoami', signal));
  } catch {
    // The header reports that the node is unavailable.
  }
}

function start() {
  session.abort();
  const {signal} = (session = new AbortController());
  closeLogin();
  showAccount();
  watchCluster(signal, showAccount);
  // Permissions may change, and a session may expire.
  const timer = setInterval(() => document.hidden || readUser(signal), 15 * second);
  signal.addEventListener('abort', () => clearInterval(timer));
  showView();
}

events.addEventListener('session', start);
events.addEventListener('unauthorized', ({detail}) => {
  // Without a previous login, the message only says that one is required.
  const why =
    me.user || authorization
      ? 'your login has expired or was revoked'
      : /^(log in|authentication required)/.test(detail)
        ? ''
        : detail;
  session.abort();
  closeView();
  setAuthorization(null);
  askForLogin($('login').open ? '' : why);
});
// With --insecure, a visitor without a login may still need one, to manage users.
$('login-button').onclick = () => askForLogin('');

// If the dialog is dismissed although the node requires a login, the next request opens it again.
$('login').addEventListener('cancel', event => session.signal.aborted && event.preventDefault());
$('login').addEventListener('close', () => session.signal.aborted && !$('login').open && start());

$('theme').onclick = () => {
  const {dataset} = document.documentElement;
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  dataset.theme = (dataset.theme || system) === 'dark' ? 'light' : 'dark';
  localSetting('theme', dataset.theme);
};

try {
  await finishProviderLogin();
  // Without a quorum the reply takes long, and the cluster's state matters most then.
  await Promise.race([readUser(), new Promise(wake => setTimeout(wake, 3 * second))]);
  if (!session.signal.aborted && !('user' in me)) start();
} catch (error) {
  session.abort();
  askForLogin(errorMessageOf(error));
}
