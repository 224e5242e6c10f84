// The deletions that can still be undone: deleted streams, and lower limits that are pending.

import {call, getJson, pathTo, queryOf} from '../lib/api.js';
import {make, showToast} from '../lib/dom.js';
import {bytes, exactDuration, formatCount, plural} from '../lib/format.js';
import {refusal} from '../lib/session.js';
import {fullTime} from '../lib/time.js';
import {ask, askToDelete} from './dialogs.js';
import {action, card, kPageRows, notice, soft, table} from './parts.js';

// A deleted stream is called NAME~ID.
const originalName = name => name.split('~')[0];
const dueTime = ({pending}) => fullTime(Date.parse(pending.due));

// "12m" is easily meant as twelve months, so the unit is spelled out.
function periodInWords(ms) {
  const units = {day: 86400000, hour: 3600000, minute: 60000, second: 1000};
  const [unit, size] = Object.entries(units).find(([, each]) => ms % each === 0) ?? [];
  return unit ? plural(ms / size, unit) : exactDuration(ms);
}

async function undo(name, done) {
  const send = async replace => {
    await call('POST', pathTo('streams', name, 'undo') + queryOf({replace}), {});
    showToast('It is undone');
    done();
  };
  try {
    await send(false);
  } catch (error) {
    // With a plain name, the pending limit is gone, and the conflict concerns an older stream.
    if (error.status !== 409 || name === originalName(name)) return showToast(error.message);
    ask({
      title: `Replace the stream ${originalName(name)}`,
      text: 'A new stream has taken this name. It is deleted instead, which can also be undone.',
      submit: 'Replace',
      isDangerous: true,
      run: () => send(true),
    });
  }
}

function askToPurge({name}, done) {
  askToDelete({
    title: `Purge the stream ${name}`,
    name: originalName(name),
    text: 'This permanently deletes its records.',
    submit: 'Purge',
    async run() {
      await call('DELETE', pathTo('streams', name) + '?now=true');
      done();
    },
  });
}

const managing = ({name}) => ({refused: refusal('manage', originalName(name))});

// Says what is going to happen to a stream that has `pending`. Calls `done` after an undo.
export function pendingCard(stream, done) {
  const {retention_ms: age, retention_bytes: size, records, all_records: all} = stream.pending;
  const limits = [
    age !== undefined && `the records older than ${periodInWords(age)}`,
    size !== undefined && `the oldest records beyond ${bytes(size)}`,
  ].filter(Boolean);
  const amount = records ? ` (about ${formatCount(records)} of ${formatCount(all)})` : '';
  const text = limits.length
    ? `From ${dueTime(stream)} on, a lower limit deletes ${limits.join(' and ')}${amount}.`
    : `This stream is deleted, and is purged at ${dueTime(stream)}.`;
  const afterUndo = limits.length ? done : () => (location.hash = '#/streams');
  return card(
    'Pending deletion',
    make('div', {class: 'card-body'}, notice(text)),
    action('Undo', () => undo(stream.name, afterUndo), managing(stream)),
  );
}

// Returns nothing if there are no deleted streams. Calls `done` after a change.
export async function deletedStreamsCard(request, done) {
  const parameters = {deleted: true, counters: true, limit: kPageRows};
  const {streams, total} = await getJson('v1/streams' + queryOf(parameters), request);
  if (!streams.length) return [];
  const buttons = stream =>
    make(
      'div',
      {class: 'buttons'},
      action('Undo', () => undo(stream.name, done), managing(stream)),
      action('Purge', () => askToPurge(stream, done), {kind: 'danger', ...managing(stream)}),
    );
  return card(
    'Deleted streams',
    table(
      [
        ['Stream', ({name}) => name],
        ['Records', ({records}) => records !== undefined && formatCount(records), 'number'],
        ['Size', stream => stream.bytes !== undefined && bytes(stream.bytes), 'number'],
        ['Purged at', dueTime],
        ['', buttons],
      ],
      streams,
    ),
    total > streams.length && soft(`${total - streams.length} more: logctl streams ls --deleted`),
  );
}
