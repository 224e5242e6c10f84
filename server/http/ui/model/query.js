// Splits queries into terms and stages (docs/query.md, docs/pipelines.md), and writes terms.

// Precedes a value that is shown in Base64, which a query cannot match.
export const kBinary = '(binary) ';

const isBare = text => /^[\w@%+/][\w.@%+/-]*$/.test(text) && !text.includes('..');
const inQuotes = text => '"' + text.replace(/[\\"]/g, '\\$&') + '"';
export const quoted = text => (isBare(text) ? text : inQuotes(text));
export const quotedName = name =>
  /^[A-Za-z_@$]([\w@$./-]*[\w@$])?$/.test(name) ? name : inQuotes(name);

// Returns the query terms {only, not} that include and exclude records with this field value, or
// null if the query language cannot express them. A null value selects records without the field.
// Unless `isStrict` is set, host=a also matches that text in records that have no host field.
export function termsOf(name, value, {isStrict = false} = {}) {
  if (value === null) return {only: `-${quotedName(name)}:*`, not: `${quotedName(name)}:*`};
  if (name === 'level') return {only: `level:${value}`, not: `-level:${value}`};
  if (value.length > 1000 || value.startsWith(kBinary) || value.includes('\ufffd')) return null;
  // After '=', an asterisk is a wildcard even in quotes, and the filter input is a single line.
  if (/[*\0-\x1f]/.test(value)) {
    const literal = value
      .replace(/[.*+?^${}()|[\]\\]/g, '\\$&')
      .replace(/[\0-\x1f]/g, c => '\\x' + c.charCodeAt(0).toString(16).padStart(2, '0'));
    // In quotes, a backslash needs escaping only before a quote or another backslash.
    const pattern = `"(?-im)^${literal.replace(/\\(?=[\\"])|"/g, '\\$&')}$"`;
    return {only: `${quotedName(name)}=~${pattern}`, not: `${quotedName(name)}!~${pattern}`};
  }
  const key = isStrict && name !== '_stream' ? inQuotes(name) : quotedName(name);
  return {only: `${key}=${quoted(value)}`, not: `${key}!=${quoted(value)}`};
}

// Replaces each character of a quoted string, including its quotes, with '_'. The last string may
// be unterminated.
export const masked = query =>
  query.replace(/"(\\.|[^"])*"?|(?<=^|[\s(:=~!{,-])(['`])(\\.|(?!\2).)*\2?/g, text =>
    '_'.repeat(text.length),
  );

// Splits a query at spaces outside quotes and parentheses.
export function splitQuery(query) {
  const parts = [''];
  let depth = 0;
  for (const [i, c] of masked(query).split('').entries()) {
    if (c === '(' && !depth++ && /^(OR|or|\|\|)$/.test(parts.at(-1))) parts.push('');
    if (/\s/.test(c) && !depth) parts.push('');
    else parts[parts.length - 1] += query[i];
    if (c === ')' && depth && !--depth) parts.push('');
  }
  return parts.filter(Boolean);
}

export const hasOr = query => splitQuery(query).some(part => /^(OR|or|\|\|)("|$)/.test(part));
const isAnd = part => /^(AND|and|&&)$/.test(part);

// Returns the index of the term in `parts`, or -1 if it is absent, negated or an operand.
const indexOfTerm = (parts, term) =>
  parts.findIndex((part, i) => part === term && !/^NOT$|[:=~<>]$/.test(parts[i - 1] || ''));
export const hasTerm = (query, term) => !hasOr(query) && indexOfTerm(splitQuery(query), term) >= 0;

export function withoutTerm(query, term) {
  if (!hasTerm(query, term)) return query;
  const parts = splitQuery(query);
  parts.splice(indexOfTerm(parts, term), 1);
  return parts
    .filter((part, i) => !isAnd(part) || (i && i < parts.length - 1 && !isAnd(parts[i - 1])))
    .join(' ');
}

export const kStageExamples = {
  top: '10 host',
  stats: 'count(), p99(ms) by 5m, host',
  patterns: '',
  sort: '-duration_ms',
  limit: '20',
  extract: '"took <ms> ms"',
  regexp: '"took (?P<ms>\\d+)"',
  json: '',
  logfmt: '',
  where: 'ms>100',
  fields: '_time, host, msg',
  uniq: 'host',
  math: '100 * bad / all as percent',
  rename: 'ip as client_ip',
  set: 'slow=yes if (took>1s)',
  parse: '',
  mask: '"password=(\\S+)"',
};
// The stages that change single records.
export const kEditingStages = [
  'extract',
  'regexp',
  'json',
  'logfmt',
  'parse',
  'math',
  'rename',
  'set',
  'mask',
];
// Only the stages of version 1.0 can follow a word directly, so `get|set` remains a word.
const kStage = '(?:extract|regexp|json|logfmt|where|fields|stats|top|uniq|sort|limit|patterns)';
// The text after a '|' that ends a word. It corresponds to begins_stage() in
// storage/query/lexer.cc.
const kBeginsStage = new RegExp(
  String.raw`^(?:${kStage}\|)*(?:(?:\s+${kStage}|patterns)(?=[\s|]|$)|${kStage}\s+\S)`,
  'i',
);

// Returns [{begin, name}], where `begin` is the position of the '|'.
export function stagesOf(query) {
  const mask = masked(query);
  const stages = [];
  let depth = 0;
  for (const {index: begin, 0: sign} of mask.matchAll(/[()|]/g)) {
    if (sign !== '|') depth = Math.max(0, depth + (sign === '(' ? 1 : -1));
    if (sign !== '|' || depth) continue;
    const [before, after] = [query.slice(0, begin), query.slice(begin + 1)];
    const beginsTerm =
      /(^|[\s)"'`])$/.test(before) && !/[:=<>~]\s*$/.test(before) && after[0] !== '|';
    const isInFilter = !stages.length || stages.at(-1).name === 'where';
    if (isInFilter && (before.endsWith('|') || (!beginsTerm && !kBeginsStage.test(after))))
      continue;
    stages.push({begin, name: after.match(/^\s*(\w*)/)[1].toLowerCase()});
  }
  return stages;
}

// Splits a query into {source, rest, head, terms}. `source` is the filter with the stages that
// change or drop single records; the list, the chart and the fields show its records. `rest` has
// the other stages, whose output is the result. `terms` is the last filter of `source`, which sees
// all extracted fields and is the one that clicks edit. `head` precedes it.
export function splitPipeline(query) {
  const stages = stagesOf(query);
  const keepsRecords = ({begin, name}) =>
    kEditingStages.includes(name) || /^\|\s*(where\b|fields\s*-)/i.test(query.slice(begin));
  const first = stages.find(stage => !keepsRecords(stage));
  const last = stages.findLast(({begin}) => begin < (first?.begin ?? Infinity));
  const rest = first ? query.slice(first.begin) : '';
  let source = query.slice(0, first?.begin).trim();
  if (!last) return {source, rest, head: '', terms: source};
  const before = query.slice(0, last.begin);
  const stage = query.slice(last.begin + 1, first?.begin).trim();
  // Without a space, a final `|json` would be a part of a word.
  source = `${before}| ${stage}`.trim();
  const isWhere = last.name === 'where';
  return {
    source,
    rest,
    head: isWhere ? before.trim() : source,
    terms: isWhere ? stage.slice('where'.length).trim() : '',
  };
}

// Returns the pattern from which the server has made this term, or null for other terms. It reverses
// PatternClusterer::regex() in storage/query/pipeline.
export function patternOf(term) {
  const [, regex] =
    term.match(/^-?(?:\(-?level:\S+ )?(?:msg:|_line:)?~"\(\?-i\)\^.*?\\s\*(.*)"\)?$/) || [];
  if (regex === undefined) return null;
  // The expression ends with the end of the line, or with the status in an access log.
  const [, words, end, status] = regex.match(
    /^(.*?)(\\s\*\$|(?:\[\?\\s\]|\\x22\?)\(\?:\S+\)\*\\x22 \*(\S+) )?$/,
  );
  const decode = (all, hex, sign) =>
    hex ? String.fromCharCode(parseInt(hex, 16)) : (sign ?? (all === '\\s+' ? ' ' : '<*>'));
  const text = words.replace(/\\S\*(?:\\d\\S\*)?|\\s\+|\\x(\w\w)|\\(\W)/g, decode);
  return [text, status, !end && '...'].filter(Boolean).join(' ');
}

// These names are reserved in queries.
export const canFilterBy = name =>
  !/^(|level|_time|_exists_|msg|message)$|[\0-\x1f\ufffd]/.test(name);
// The parameter `by` is a list, and may have a duration.
export const canCountBy = name =>
  name === 'level' || (canFilterBy(name) && !/,|^ | $|^([\d.]+([nuµm]?s|[mhdwy]))+$/.test(name));

// Returns {names, isComplete}: the columns of the result whose values can be added up, and whether
// a missing row means that no record has matched.
export function additiveColumns(query) {
  const stages = stagesOf(query);
  const index = stages.findLastIndex(({name}) => name === 'stats');
  if (index < 0) return {names: [], isComplete: false};
  const later = stages.slice(index + 1);
  const text = masked(query).slice(stages[index].begin, later[0]?.begin);
  const call =
    /\b(count|sum)\b(?:\((?:\w+\()?([^()]*)\)+)?(?:\s+if\s*\((?:[^()]|\([^()]*\))*\))?(?:\s+as\s+([^\s,]+))?/gi;
  return {
    names: [...text.matchAll(call)].map(
      ([, kind, field, alias]) =>
        alias ?? kind.toLowerCase() + (field && field !== '*' ? `_${field}` : ''),
    ),
    isComplete: later.every(({name}) => /^(sort|fields|math|rename)$/.test(name)),
  };
}
