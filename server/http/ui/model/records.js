// Reads records, with the fields that the server has found in them.

import {get, HttpError, pathOf} from '../lib/api.js';
import {plural, second, stripAnsi} from '../lib/format.js';
import {kBinary} from './query.js';
import {isPartial, setOutage} from './state.js';

export function parse(line) {
  try {
    return JSON.parse(line);
  } catch {
    return {msg: line, fields: {}, level: null};
  }
}

// Hides the member `derived` from JSON.stringify(), so that copies and downloads have the record as
// it is stored.
export const asRecord = object => Object.defineProperty(object, 'derived', {enumerable: false});

export const rowsOf = lines =>
  lines.filter(Boolean).map(line => ({record: asRecord(parse(line)), size: line.length}));

export const gapText = ({stream, shard, from, to, reason}) =>
  `Offsets ${from} to ${to - 1} of ${stream}/${shard} ` +
  (reason === 'trimmed' ? 'were deleted' : 'cannot be read');

// Summarizes a Set of the warnings of a read. There can be one for every shard.
export const warningsText = ([first, ...others]) =>
  first ? first + (others.length ? ` (and ${plural(others.length, 'more warning')})` : '') : '';

// Lets the page offer a partial result if a request has failed for a lack of shards.
export function noteOutage(error) {
  const [shards] = error.message.match(/^shards? .+? unavailable|^timed out waiting for shard \S+/) || [];
  if (!shards) return error;
  setOutage(`the search has failed: ${shards}`);
  // The banner's button replaces the advice for users of the API.
  return new HttpError(error.status, error.message.split('; for a result without')[0], error.code);
}

// Returns true if this line of a reply marks it as partial, which the page then shows.
export function noteMissingShards({warning}) {
  if (warning?.missing_shards) setOutage(warning.message);
  return Boolean(warning?.missing_shards);
}

// Requests 'records' or 'counts'. The caller must pass the reply to noteMissingShards().
export const getSearch = (names, what, parameters, signal) =>
  get(pathOf(names, what, {...parameters, partial: isPartial()}), signal).catch(error => {
    throw noteOutage(error);
  });

// Reads records and passes their rows to `take` as they arrive. Returns the cursor to resume from.
// `warn` receives a sentence for each gap or warning. The optional `onProgress` is told how far a
// slow search has come.
export async function readRecords(names, parameters, signal, {take, warn, onProgress}) {
  parameters = {derived: true, progress: Boolean(onProgress), ...parameters};
  const response = await getSearch(names, 'records', parameters, signal);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  let cursor = null;
  for (;;) {
    const {value, done} = await reader.read();
    const lines = (rest + (value || '')).split('\n');
    rest = done ? '' : lines.pop();
    const isNotice = line => /^\{"(gap|warning|progress)":/.test(line);
    for (const {gap, warning, progress} of lines.filter(isNotice).map(parse)) {
      if (progress) onProgress(progress);
      else if (!noteMissingShards({warning})) warn(gap ? gapText(gap) : warning.message);
    }
    const found = rowsOf(lines.filter(line => !isNotice(line)));
    if (found.at(-1)?.record.cursor) cursor = found.pop().record.cursor;
    // A read that fails after it has begun ends with the error instead of a record.
    const failure = found.at(-1)?.record.error && found.pop().record;
    if (found.length) take(found);
    if (failure) throw noteOutage(new HttpError(500, failure.error, failure.code));
    if (done) return cursor;
  }
}

export const positionOf = record => `${record.stream}/${record.shard}/${record.offset}`;
export const timeOf = ({event_time: time}) =>
  /^\d+$/.test(time) ? Number(time) : Date.parse(time);

// The file position that the agent records for its own use.
export const kPosition = 'file_position';
// The path of the log file, as the agent, Promtail and Filebeat call it.
export const kPathFields = ['file', 'filename', 'log.file.path'];
// Members of a JSON message that duplicate the record's built-in attributes.
const kBuiltinMembers = /^(msg|message|level|time|ts|timestamp|@timestamp)$/;

export const textOf = value =>
  typeof value === 'string' ? value : value === null ? '' : kBinary + value?.base64;

export function jsonOf(text) {
  if (!text.startsWith('{')) return null;
  // Show numbers as they are written, because queries compare them so.
  const exact = (key, value, context) =>
    typeof value === 'number' && context?.source ? JSON.rawJSON(context.source) : value;
  try {
    return JSON.parse(text, exact);
  } catch {
    return null;
  }
}

// Returns [[name, value]] for the record's stored 'fields', its 'message' or its 'source'.
export const derivedPairs = (record, part) =>
  (record.derived?.[part] || []).map(pair => pair.map(textOf));

// Returns {message, fields, inMessage}. `fields` maps each name, as a query writes it, to its
// values. `message` is what a query calls msg, and `inMessage` names the fields that can be read in
// it.
const partsCache = new WeakMap();
export function partsOf(record) {
  if (partsCache.has(record)) return partsCache.get(record);
  const parts = {message: textOf(record.msg), fields: new Map(), inMessage: new Set()};
  const add = ([name, value]) =>
    parts.fields.get(name)?.push(value) || parts.fields.set(name, [value]);
  if (record.key !== null && record.key !== undefined) add(['key', textOf(record.key)]);
  derivedPairs(record, 'fields').forEach(add);
  const members = derivedPairs(record, 'message');
  const innerName = record.derived?.message_member;
  const inner = members.find(([name]) => name === innerName)?.[1];
  for (const member of members.filter(([name]) => !kBuiltinMembers.test(name))) {
    add(member);
    if (!inner || member[0] === innerName) parts.inMessage.add(member[0]);
  }
  if (inner) parts.message = inner;
  partsCache.set(record, parts);
  return parts;
}

export function valuesOf(record, name) {
  if (name === 'level') return [record.level].filter(Boolean);
  return name === '_stream' ? [record.stream] : partsOf(record).fields.get(name) || [];
}

// At most `max` characters of the message.
export const messageOf = (record, max = Infinity) =>
  stripAnsi(partsOf(record).message.slice(0, max));

// Maps each level to its color group.
const groups = {
  error: 'error',
  critical: 'error',
  alert: 'error',
  fatal: 'error',
  warn: 'warn',
  notice: 'info',
  info: 'info',
  debug: 'debug',
  trace: 'debug',
};
export const groupOf = level => groups[level] || 'none';

const kMonth = '(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)';
const kLeadingTime = new RegExp(
  String.raw`^(?:(?:time|ts|t|timestamp)=)?["[]?` +
    String.raw`(?:\d{4}[-/]\d\d[-/]\d\d[T ]|${kMonth} +\d\d? |[IWEF]\d{4} )\d\d:(\d\d):(\d\d)(?:[.,]\d+)?` +
    String.raw`(?:Z| ?[+-]\d\d:?\d\d| UTC| GMT)?["\]]?[:,]?\s+(?:[-|]\s+)?`,
);
// A bare word counts only in capitals: "Error reading the file" is a sentence.
const kLeadingLevel = /^(?:(?:level|lvl)="?(\w+)"?|\[ ?(\w+) *\]:?|(\w+):|([A-Z]+))\s+(?:[-|]\s+)?/;
const kLevelNames = {
  warning: 'warn',
  err: 'error',
  crit: 'critical',
  dbg: 'debug',
  inf: 'info',
  wrn: 'warn',
};

// The line may use any zone, and zones differ by multiples of 15 minutes. A container runtime adds
// its timestamp after the program's, sometimes in the next second.
const isTimeOf = (record, minutes, seconds) =>
  [0, 1].includes((Math.floor(timeOf(record) / second) - minutes * 60 - seconds) % (15 * 60));

const kAccessTime = /^(\S+(?: \S+ \S+)??)((?: - -)? \[\d\d\/\w+\/\d+:\d\d:(\d\d):(\d\d) [+-]\d+\]) "/;

// Returns the range [begin, end] of an access log's line that only repeats the record's time, or
// null. In a narrow list, it would push the request and the status out of view.
export function repeatedAccessTime(record, text) {
  const [, client, time, minutes, seconds] = text.slice(0, 200).match(kAccessTime) || [];
  return isTimeOf(record, minutes, seconds) ? [client.length, client.length + time.length] : null;
}

// Returns the number of characters at the start of `text` that only repeat the record's time and
// level. `parts` says which of the two may be omitted.
export function repeatedLength(record, text, parts) {
  const timeAt = at => {
    const [found, minutes, seconds] = text.slice(at, at + 80).match(kLeadingTime) || [];
    return parts.time && isTimeOf(record, minutes, seconds) ? found.length : 0;
  };
  const levelAt = at => {
    const [found, ...words] = text.slice(at, at + 40).match(kLeadingLevel) || [];
    const word = words.find(Boolean)?.toLowerCase();
    return parts.level && word && (kLevelNames[word] || word) === record.level ? found.length : 0;
  };
  let length = timeAt(0);
  length += length ? levelAt(length) : levelAt(0) + timeAt(levelAt(0));
  return length < text.length ? length : 0;
}

export const labelOf = value =>
  value === null ? 'none' : stripAnsi(value.slice(0, 300)).trim() || 'empty';
