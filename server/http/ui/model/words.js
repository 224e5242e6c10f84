// Finds the filter's words in records.

// The form in which the server compares text (docs/query.md, "Words and case"). Returns {form,
// spans}; `spans` has the [start, end] in `text` of each unit of `form`, and is null if they are
// the same.
function normalized(text, isFolded) {
  if (!/[^\0-\x7f]/.test(text)) return {form: isFolded ? text.toLowerCase() : text, spans: null};
  const fold = c => c.toLowerCase().toUpperCase().toLowerCase();
  let form = '';
  const spans = [];
  // Normalization sorts the marks of a cluster in quadratic time, so their number is limited.
  for (const {index, 0: cluster} of text.matchAll(/.[\p{M}\u1160-\u11ff\uff9e\uff9f]{0,64}/gsu)) {
    let part = cluster
      .replace(/(?!\u200b)[\p{Cf}\ufe00-\ufe0f\u{e0100}-\u{e01ef}]/gu, '')
      .replace(/[\p{L}\p{Nd}\p{Zs}\uff00-\uffef]/gu, c => c.normalize('NFKD'));
    if (isFolded)
      part = [...part]
        .map(fold)
        .join('')
        .replace(/i\u0307+/g, 'i');
    form += part.normalize('NFC');
    while (spans.length < form.length) spans.push([index, index + cluster.length]);
  }
  return {form, spans};
}

const kUnspaced =
  String.raw`[\u0e00-\u0eff\u1000-\u109f\u1100-\u11ff\u1780-\u17ff\u1950-\u19df` +
  String.raw`\u1a20-\u1aaf\u3000-\ua4cf\ua960-\ua97f\ua9e0-\ua9ff\uaa60-\uaadf\uac00-\ud7ff` +
  String.raw`\uf900-\ufaff\u{1aff0}-\u{1b16f}\u{20000}-\u{3ffff}]`;
const kInWord = String.raw`(?:[_\p{Nd}]|(?!${kUnspaced})[\p{L}\p{Nl}])`;
const kBoundary = String.raw`(?!\p{M})(?:(?!${kInWord})|(?<!${kInWord}\p{M}*))`;

// Returns {isFolded, pattern}, where the pattern matches normalized text, or null for an empty
// term. Only a match in which the pattern's empty group takes part is an occurrence of the term.
function wordOf(text, hasWildcards) {
  const isFolded = !/[\p{Lu}\p{Lt}]/u.test(text);
  const parts = (hasWildcards ? text.split('*') : [text]).map(part =>
    normalized(part, isFolded).form.replace(/[.*+?^${}()|[\]\\]/g, '\\$&'),
  );
  const [first, ...others] = parts.filter(Boolean);
  const start = parts[0] && String.raw`(?:${kBoundary}|(?<=\d\d[Tt])(?=\d\d))`;
  const end = parts.at(-1) && String.raw`(?:${kBoundary}|(?<=\d\d)(?=[Tt]\d\d))`;
  // If a part does not follow, it does not follow a later occurrence of the earlier parts either.
  // So the pattern skips to the next space. Backtracking would let a long value freeze the page.
  const rest = others.reduceRight((tail, part) => `(?:\\S*?${part}${tail}|\\S*)`, end + '()');
  return first ? {isFolded, pattern: new RegExp(start + first + rest, 'gu')} : null;
}

// The [start, end] of each word of the filter in `text`, from left to right.
export function spansOf(text) {
  const forms = [];
  return (words || [])
    .flatMap(({isFolded, pattern}) => {
      const {form, spans} = (forms[+isFolded] ??= normalized(text, isFolded));
      const found = [...form.matchAll(pattern)].filter(match => match[1] !== undefined);
      return found.map(({index, 0: {length}}) =>
        spans ? [spans[index][0], spans[index + length - 1][1]] : [index, index + length],
      );
    })
    .sort((a, b) => a[0] - b[0]);
}

// The words of the current filter, or null.
export let words = null;
export function findWords(query) {
  // Match quoted phrases and words, except negated ones. Text such as id=7 also counts as a word.
  const phrase = /(?<=^|[\s(]|msg:|message:)"((?:[^"\\]|\\.)+)"(?=$|[\s)])/g;
  const word = /(?<=^|[\s(])([^\s"'`()~!-][^\s"'`()]*)(?=$|[\s)])/g;
  const bare = [...query.replace(/"[^"]*"/g, '""').matchAll(word)]
    .map(match => match[1].replace(/^(msg|message):/, ''))
    .filter(text => !/^(AND|OR|NOT|and|or|&&|\|\|)$/.test(text));
  const found = [
    ...[...query.matchAll(phrase)].map(match =>
      wordOf(match[1].replace(/\\(["\\])/g, '$1'), false),
    ),
    ...bare.map(text => wordOf(text, true)),
  ].filter(Boolean);
  words = found.length && window.Highlight ? found : null;
}
