// The names of the streams. The page loads them once, and then polls only the counters of the
// rows in view.

import {getJson, poll} from '../lib/api.js';
import {second} from '../lib/format.js';
import {updateRates} from '../lib/rates.js';
import {may, me} from '../lib/session.js';
import {localSetting} from '../lib/storage.js';
import {rows, waiting} from './rows.js';
import {changed, isLive, state} from './state.js';

export const kAllLogs = '*:logs'; // selects all streams except topics
export const isAllStreams = () => ['*', kAllLogs].includes(state.streams);

export const kPolledMax = 64; // streams in one poll, which stays below 20 kB
const kSearchedMax = 100; // with more streams, the page does not begin by searching all of them

export let streams = null; // the sorted names; null until the server has sent them
export let topics = new Set(); // the names that are Kafka topics
export const isTopic = name => topics.has(name);
let tiered = []; // the names of the tiered streams
let firstListing; // the result of watchStreams()
export let refreshStreams = () => {};
const listing = {epoch: null, at: 0};
let namesInView = [];
export const setNamesInView = names => (namesInView = names);

// A pattern can come from another user's link, and a RegExp needs exponential time for many stars.
// It is enough to retry from the last star.
function matchesGlob(glob, name) {
  let next = 0;
  let afterStar = -1;
  let retryAt = 0;
  for (let at = 0; at < name.length;) {
    if (glob[next] === '*') {
      afterStar = ++next;
      retryAt = at;
    } else if (glob[next] === '?' || glob[next] === name[at]) {
      next++;
      at++;
    } else if (afterStar >= 0) {
      next = afterStar;
      at = ++retryAt;
    } else {
      return false;
    }
  }
  while (glob[next] === '*') next++;
  return next === glob.length;
}

// Returns a predicate for a comma-separated list of stream names and patterns.
export function matcherOf(names) {
  if (names === kAllLogs) return name => !isTopic(name);
  const patterns = names.split(',').filter(Boolean);
  const exact = new Set(patterns);
  const globs = patterns.filter(pattern => /[*?]/.test(pattern));
  return name => exact.has(name) || globs.some(glob => matchesGlob(glob, name));
}

let chosen = {};

export function chosenStreams() {
  if (chosen.of !== streams || chosen.by !== state.streams) {
    chosen = {
      of: streams,
      by: state.streams,
      names: (streams || []).filter(matcherOf(state.streams)),
    };
  }
  return chosen.names;
}

export async function isTierChosen() {
  await firstListing;
  return tiered.some(matcherOf(state.streams));
}

export const kOnlyReadable = 'Only the streams that you may read were searched.';

// Returns a sentence if the selection of streams may be why nothing was found, or else ''.
export function selectionNote() {
  // Internal streams, such as __audit, are not listed.
  if (!streams || state.streams.startsWith('__')) return '';
  if (state.streams === kAllLogs && topics.size)
    return 'Kafka topics were not searched. Choose “All logs and topics” to include them.';
  if (chosenStreams().some(name => may('read', name))) {
    // The link of a colleague with more permissions may have matched other streams.
    const isCovered = state.streams.split(',').every(pattern => may('read', pattern));
    return isCovered ? '' : kOnlyReadable;
  }
  return `No stream ${may('read', '*') ? '' : 'that you may read '}matches ${state.streams}.`;
}

// Returns the selected streams for a shared search or an alert. Those are visible to the users who
// may read all that their patterns can match, so '*' would hide them from the user's own team. It
// is therefore replaced with the patterns of the user's permissions.
export function sharedStreams() {
  if (!isAllStreams() || may('read', '*')) return state.streams;
  const selected = me.permissions
    .filter(({permission}) => permission === 'read')
    .flatMap(({names}) => {
      const covered = chosenStreams().filter(matcherOf(names));
      const addsTopics = state.streams === kAllLogs && [...topics].some(matcherOf(names));
      return covered.length && !addsTopics ? names : covered;
    });
  return [...new Set(selected)].join(',') || state.streams;
}

const lastStreamsKey = () => `streams ${me.user || ''}`;

export function rememberStreams() {
  if (!isAllStreams()) localSetting(lastStreamsKey(), state.streams);
}

// Returns the streams that an address without any selects.
export function initialStreams() {
  const logs = (streams || []).filter(matcherOf(kAllLogs));
  const offered = logs.length ? logs : streams || [];
  if (offered.length <= kSearchedMax || state.query)
    return topics.size && logs.length ? kAllLogs : '*';
  const last = localSetting(lastStreamsKey());
  return last && streams.some(matcherOf(last))
    ? last
    : offered.find(name => !name.startsWith('__') && may('read', name)) || '*';
}

async function readNames(signal) {
  const reply = await getJson('v1/streams?names=true', signal);
  const wasMissing = streams && !chosenStreams().length;
  streams = reply.streams;
  topics = new Set(reply.topics?.map(index => streams[index]));
  tiered = (reply.tiered || []).map(index => streams[index]);
  Object.assign(listing, {epoch: reply.epoch, at: performance.now()});
  // The stream that the page waits for was created.
  if (wasMissing && chosenStreams().length && isLive() && !rows.length && !waiting.length)
    changed('created');
  changed('streams');
}

async function readCounters(signal) {
  // The selected streams are needed to tell whether they are all empty.
  const wanted =
    streams.length <= kPolledMax
      ? streams
      : new Set([...namesInView, ...chosenStreams().slice(0, 8)]);
  // Proxies limit the length of a URL.
  let length = 0;
  const only = [...wanted]
    .slice(0, kPolledMax)
    .filter(name => (length += name.length + 3) < 4000)
    .join(',');
  const reply = await getJson(`v1/streams?${new URLSearchParams({counters: true, only})}`, signal);
  updateRates(reply.streams);
  // Where streams are created all the time, a long list is reloaded less often.
  const isDue = performance.now() - listing.at > 3 * streams.length;
  if (reply.epoch !== listing.epoch && isDue) await readNames(signal);
}

// Polls until `signal` is aborted. The result is resolved once the names are known, or cannot be.
export function watchStreams(signal) {
  listing.epoch = null;
  firstListing = new Promise(listed => {
    refreshStreams = poll(signal, 3 * second, async request => {
      try {
        if (listing.epoch === null) await readNames(request);
        listed();
        await readCounters(request);
      } catch (error) {
        if (request.aborted) return;
        // The header reports other errors.
        if (error.status === 403) listing.epoch = null;
        listed();
      }
      changed('rates');
    });
  });
  return firstListing;
}
