// Shows how to send records while the selected streams are empty.

import {cluster} from '../lib/cluster.js';
import {$, copy, make} from '../lib/dom.js';
import {rates} from '../lib/rates.js';
import {me} from '../lib/session.js';
import {go} from '../model/actions.js';
import {quoted} from '../model/query.js';
import {rows, waiting} from '../model/rows.js';
import {denied, isLive, state, watch} from '../model/state.js';
import {chosenStreams, streams} from '../model/streams.js';

let way = 'curl';
// curl asks for the key.
const user = () => (me.user ? `--user ${me.user} ` : '');
// The URL of the node, or of its proxy, with a final slash.
const rootUrl = () => new URL('.', location).href;
const snippets = {
  curl: url => `curl ${user()}-d 'hello world' ${url}

# With a level and fields
curl ${user()}${url} \\
  -H 'Content-Type: application/json' \\
  -d '{"level":"warn","msg":"disk nearly full","host":"db1"}'`,

  OpenTelemetry: (url, name) => `export OTEL_SERVICE_NAME=${name}
OTEL_LOGS_EXPORTER=otlp
OTEL_EXPORTER_OTLP_LOGS_ENDPOINT=${rootUrl()}v1/logs
OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf${
    me.user
      ? `
OTEL_EXPORTER_OTLP_LOGS_HEADERS="Authorization=Bearer%20$KEY"`
      : ''
  }`,

  Python: url => `import json
from urllib.request import Request, urlopen

record = {"level": "info", "msg": "hello from Python", "user": 7}
urlopen(Request("${url}",
                json.dumps(record).encode(), {"Content-Type": "application/json"${
                  me.user
                    ? `,
                                              "Authorization": "Bearer " + key`
                    : ''
                }}))`,

  logctl: (url, name) => {
    const clientAddress = cluster?.nodes.find(({node}) => node === cluster.node)?.address;
    const isDefault = !clientAddress || clientAddress === '127.0.0.1:7400';
    const endpoint = isDefault || me.user ? '' : `--endpoints ${clientAddress} `;
    return `echo 'hello world' | logctl ${endpoint}append ${name} --create`;
  },
};
for (const name of Object.keys(snippets)) {
  const use = () => {
    way = name;
    showGettingStarted();
  };
  $('ways').append(make('button', {role: 'tab', 'data-way': name, onclick: use}, name));
}
$('first-search').onclick = () => go({streams: '*', query: quoted(state.streams)});
$('way-copy').onclick = () => copy($('way-code').textContent);

function showGettingStarted() {
  const chosen = chosenStreams();
  // Internal streams, such as __audit, are not listed.
  const isEmpty =
    streams &&
    !state.streams.startsWith('__') &&
    isLive() &&
    !state.query &&
    !denied &&
    !rows.some(row => row.record) &&
    !waiting.length &&
    chosen.every(name => rates.get(name)?.appended_records === 0);
  $('first').hidden = !isEmpty;
  if (!isEmpty) return;
  const isName = /^[\w.-]+$/.test(state.streams);
  let title = 'Send the first record';
  if (streams.length && isName) {
    title = chosen.length ? `${state.streams} is empty` : `There is no stream ${state.streams} yet`;
  }
  $('first-title').textContent = title;
  $('first-text').textContent =
    'A stream is created when its first record arrives.' +
    (me.user
      ? ` You see the streams that ${me.user} has access to; administrators grant permissions with: ` +
        `logctl users set ${me.user} --read 'app-*'`
      : '');
  // The input may be a request ID rather than a stream name.
  $('first-search').hidden = !streams.length || chosen.length || /[*?,]/.test(state.streams);
  $('first-search').textContent = `Search all records for ${state.streams}`;
  for (const tab of $('ways').children) tab.setAttribute('aria-selected', tab.dataset.way === way);
  const name = isName ? state.streams : 'app';
  const code = snippets[way](`${rootUrl()}v1/streams/${name}/records`, name);
  // Leave unchanged text in place, to preserve the user's selection.
  if ($('way-code').textContent !== code) $('way-code').textContent = code;
}

watch(['address', 'status', 'rows', 'rates'], showGettingStarted);
