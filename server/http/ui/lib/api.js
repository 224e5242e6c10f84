// The client of the HTTP API (docs/http.md). All paths are relative, so that a proxy can serve the
// page below a path.

import {tabSetting} from './storage.js';

// 'unauthorized' has the server's message as its detail. 'session' says that the user or the
// permissions have changed.
export const events = new EventTarget();

// The Authorization header of a login with a key, or null. It is kept until the tab closes. Unlike
// credentials cached by the browser, it cannot be used by cross-site requests.
export let authorization = tabSetting('authorization');

export function setAuthorization(header) {
  authorization = header;
  tabSetting('authorization', header);
}

// `code` is set if the error comes from a node.
export class HttpError extends Error {
  constructor(status, message, code) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

async function httpErrorOf(response) {
  const text = await response.text();
  try {
    const {error, code} = JSON.parse(text);
    return new HttpError(response.status, error, code);
  } catch {
    // The error page of a proxy.
    const detail = text.startsWith('<') ? response.statusText : text.slice(0, 300);
    return new HttpError(response.status, `the server returned ${response.status} ${detail}`);
  }
}

// Sends a request without the stored key. Throws unless it succeeds.
export async function send(path, {method = 'GET', body, signal, headers = {}} = {}) {
  // With X-Requested-With, status 401 does not open the browser's password dialog.
  headers = {
    'X-Requested-With': 'fetch',
    ...(body && {'Content-Type': 'application/json'}),
    ...headers,
  };
  const response = await fetch(path, {method, body: JSON.stringify(body), signal, headers});
  if (!response.ok) throw await httpErrorOf(response);
  return response;
}

async function sendAsUser(path, options) {
  const used = authorization;
  try {
    return await send(path, {
      ...options,
      headers: {...(used && {Authorization: used}), ...options.headers},
    });
  } catch (error) {
    if (error.status === 401 && used === authorization) {
      events.dispatchEvent(new CustomEvent('unauthorized', {detail: error.message}));
    }
    throw error;
  }
}

export const get = (path, signal, headers) => sendAsUser(path, {signal, headers});
export const getJson = async (path, signal) => (await get(path, signal)).json();
// Sends an object, and returns that of the reply.
export const call = async (method, path, body, signal) =>
  (await sendAsUser(path, {method, body, signal})).json();

// Returns all pages of a list of documents, such as 'searches'.
export async function getDocuments(list, signal) {
  const all = [];
  for (;;) {
    const page = await getJson(`v1/${list}${queryOf({after: all.at(-1)?.id})}`, signal);
    all.push(...page[list]);
    if (!page.more) return all;
  }
}

export const errorMessageOf = error =>
  error.status ? error.message : 'cannot connect to this node';
// True if the node has rejected the parameter `tz`. All invalid parameters have the same code.
export const isZoneError = error =>
  error.code === 'invalid_argument' && error.message.startsWith('tz:');

export function queryOf(parameters) {
  const text = String(new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)));
  return text && '?' + text;
}

// Browsers resolve the segment "..", and proxies also decode slashes. With such a name, a request
// would reach another object than the one that the user has confirmed.
export const isSafeSegment = name => !/[/\\]|^\.{0,2}$/.test(name);

// pathTo('users', 'ada') is v1/users/ada.
export function pathTo(...segments) {
  if (!segments.every(isSafeSegment)) throw new HttpError(400, 'the name is not valid');
  return 'v1/' + segments.map(encodeURIComponent).join('/');
}

// The path of `what`, such as 'records', in comma-separated streams.
export function pathOf(names, what, parameters) {
  return `v1/streams/${names.split(',').map(encodeURIComponent).join(',')}/${what}${queryOf(parameters)}`;
}

// Calls `run` now, and then every `ms` while the page is visible, until `signal` is aborted. Slow
// calls are repeated less often. `run` receives its own signal, and handles its errors. Returns a
// function that cancels the current call and starts the next one.
export function poll(signal, ms, run) {
  let timer;
  let request;
  async function again() {
    clearTimeout(timer);
    request?.abort();
    if (signal.aborted) return;
    const own = (request = new AbortController());
    const start = performance.now();
    try {
      await run(AbortSignal.any([signal, own.signal]));
    } finally {
      const wait = Math.max(ms, 3 * (performance.now() - start));
      if (own === request) timer = setTimeout(() => document.hidden || again(), wait);
    }
  }
  document.addEventListener('visibilitychange', () => document.hidden || again(), {signal});
  again();
  return again;
}
