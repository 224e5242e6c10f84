// The filter: its terms, its errors and its suggestions.

import {$, make, narrow} from '../lib/dom.js';
import {inOneLine} from '../lib/format.js';
import {go, useQuery} from '../model/actions.js';
import {chart, mostFrequentFirst} from '../model/counts.js';
import {countValues, fieldNames, fields, isCountedOnServer, withStream} from '../model/fields.js';
import {mayBeLogql, selectorOf} from '../model/logql.js';
import {kStageExamples, masked, quoted, quotedName, stagesOf, termsOf} from '../model/query.js';
import {current} from '../model/reading.js';
import {labelOf} from '../model/records.js';
import {queryError, state, watch} from '../model/state.js';
import {chosenStreams} from '../model/streams.js';
import {focusRecords} from './parts.js';

const kSuggestionsMax = 30;

watch(['status'], () => {
  $('filter-error').hidden = !queryError;
  $('filter-error').textContent = queryError;
  $('filter').setAttribute('aria-invalid', Boolean(queryError));
});

watch(['search'], () => {
  suggestedValues.clear();
  // Preserve trailing whitespace, because the user continues typing after a suggestion.
  if ($('filter').value.trim() !== state.query) $('filter').value = state.query;
  $('filter').placeholder = narrow.matches ? 'Filter' : 'Filter: level:>=warn timeout';
});

// The user chooses the language of a text that may be valid in both.
watch(['address'], () => {
  $('search').classList.toggle('logql', state.isLogql);
  $('language').hidden = !state.isLogql && !mayBeLogql(state.query);
  $('language-text').textContent = state.isLogql
    ? 'This is LogQL. It selects its own streams.'
    : 'This runs as a native query on the selected streams.';
  $('language-button').textContent = state.isLogql ? 'Run as a native query' : 'Run as LogQL';
});
$('language-button').onclick = () => go({query: state.query, isLogql: !state.isLogql, at: null});

// A selector is also a native query, but there it names fields and not labels, so one from Grafana
// would silently miss records. It remains native only while the user edits such a native query.
function isTypedLogql(text) {
  const kept = !state.isLogql && selectorOf(state.query);
  return mayBeLogql(text) && !(kept && kept === selectorOf(text));
}

$('filter').addEventListener('paste', event => {
  const text = inOneLine(event.clipboardData.getData('text'));
  if (!mayBeLogql(text)) return;
  event.preventDefault();
  document.execCommand('insertText', false, text);
});

function applyFilter() {
  // The filter is applied when it loses the focus, which it also does if another view opens.
  if ($('search').hidden) return;
  const query = $('filter').value.trim();
  if (query === state.query) return;
  if (isTypedLogql(query)) go({query, isLogql: true, at: null});
  else useQuery(query);
}
$('filter-form').addEventListener('submit', event => {
  event.preventDefault();
  applyFilter();
  focusRecords();
});
$('filter-clear').onclick = $('nothing-button').onclick = () => go({query: '', at: null});

// ---------------------------------------------------------------- completion
const examples = {
  'timeout': 'a word, in the message or a field',
  '"connection refused"': 'an exact phrase',
  'level:>=warn': 'a level and above',
  'host=web1': 'the value of a field',
  'status:>=500': 'numbers',
  'took>500ms': 'durations and sizes',
  'timeout OR refused': 'either',
  '-healthcheck': 'exclude a word',
  '~"time.?out \\d+ ms"': 'a regular expression',
  '| top 10 level': 'the most frequent values',
  '| stats count() by 1m, level': 'a chart and a table',
  '| stats count() if (level:error) as bad, count() as all': 'conditional counts',
};
// The functions of a stage, with their hints.
const kUnitFunctions = {'duration(': '1.5s or 250ms, in seconds', 'bytes(': '2KiB, in bytes'};
const kFunctions = {
  stats: {
    'count()': 'the number of records',
    'sum(': 'the total',
    'avg(': 'the mean',
    'min(': 'the least value',
    'max(': 'the greatest value',
    'p99(': 'a percentile',
    'first(': 'the earliest value',
    'last(': 'the latest value',
    'if (': 'only the records that match',
    ...kUnitFunctions,
  },
  math: {'round(': 'the nearest integer', 'abs(': 'without the sign', ...kUnitFunctions},
  set: {'if (': 'only the records that match'},
};
const kLevels = ['error', 'warn', 'info', 'debug', 'trace', 'notice', 'critical', 'alert', 'fatal'];
const suggestedValues = new Map(); // name -> values returned by the server
let suggestions = []; // [{label, hint, text, begin, end}]: `text` replaces begin..end
let active = -1; // index of the highlighted suggestion

// Returns a field's values, most frequent first. Values from the server arrive asynchronously and
// ignore the filter, which the user is editing.
function valuesToSuggest(name) {
  if (name === 'level') return kLevels;
  if (name === '_stream') return chosenStreams();
  if (fields.get(name)?.isMeasure) return [];
  if (fields.has(name) && isCountedOnServer(name) && chart.hasRange && !suggestedValues.has(name)) {
    const {signal} = current;
    suggestedValues.set(name, []);
    countValues(name, {limit: 1000}, signal).then(
      ({values}) => {
        if (signal.aborted) return;
        suggestedValues.set(
          name,
          values.map(([value]) => value),
        );
        if (isSuggesting) suggest(suggestions[active]?.text);
      },
      () => {},
    ); // The values of the loaded records remain.
  }
  const loaded = mostFrequentFirst(fields.get(name)?.counts || []).map(([value]) => value);
  return [...new Set([...(suggestedValues.get(name) || []), ...loaded])].filter(
    value => value !== null,
  );
}

// Returns the texts that contain the input, with prefix matches first.
function matching(texts, typed) {
  const place = text => text.toLowerCase().indexOf(typed.toLowerCase());
  const rank = text => (text === typed ? 0 : place(text) ? 2 : 1);
  return texts.filter(text => place(text) >= 0).sort((a, b) => rank(a) - rank(b));
}

function suggestionsFor(query, caret) {
  if (!query) {
    return Object.entries(examples).map(([text, hint]) => ({
      label: text,
      hint,
      text,
      begin: 0,
      end: 0,
    }));
  }
  if (isTypedLogql(query)) return [];
  const ofStage = stageSuggestions(query, caret);
  if (ofStage) return ofStage;
  const mask = masked(query);
  const [term, sign] = mask.slice(0, caret).match(/(?<=^|[\s(])([-!]?)[^\s(]*$/);
  const begin = caret - term.length + sign.length;
  const end = caret + mask.slice(caret).search(/[\s)]|$/);
  const unquoted = text => text.replace(/^(["'`])(.*?)\1?$/, '$2').replace(/\\(["\\])/g, '$1');
  const operator = mask.slice(begin, caret).match(/[:=!<>~]+/);
  if (!operator) {
    const typed = query.slice(begin, caret);
    // If the term already has an operator, replace only the field name.
    const nameEnd = caret + mask.slice(caret, end).search(/[:=!<>~]|$/);
    return matching(withStream(fieldNames()), unquoted(typed)).map(name => ({
      label: name,
      hint: 'field',
      begin,
      end: nameEnd,
      text: quotedName(name) + (nameEnd < end ? '' : name === 'level' ? ':' : '='),
    }));
  }
  const written = query.slice(begin, begin + operator.index);
  const name = unquoted(written);
  const typed = unquoted(query.slice(begin + operator.index + operator[0].length, caret));
  if (operator[0].includes('~')) return [];
  const textFor = value => {
    if (name === 'level' || !operator[0].match(/^:?[!=]?=$/))
      return written + operator[0] + quoted(value);
    const terms = termsOf(name, value, {isStrict: written !== name});
    return terms?.[operator[0].includes('!') ? 'not' : 'only'];
  };
  return matching(valuesToSuggest(name), typed)
    .filter(value => termsOf(name, value))
    .map(value => ({
      label: labelOf(value),
      hint: '',
      begin,
      end,
      text: textFor(value) + (end < query.length ? '' : ' '),
    }));
}

let isSuggesting = false;
// `kept` is the text of the suggestion that remains selected.
function suggest(kept) {
  isSuggesting = true;
  suggestions = suggestionsFor($('filter').value, $('filter').selectionStart).slice(
    0,
    kSuggestionsMax,
  );
  $('suggestions').replaceChildren(
    ...suggestions.map((one, i) =>
      make(
        'li',
        {id: 'suggestion' + i, role: 'option', onclick: () => accept(one)},
        make('code', {class: 'cut'}, one.label),
        make('span', {class: 'soft cut'}, one.hint),
      ),
    ),
  );
  activate(suggestions.findIndex(({text}) => text === kept));
}

function stopSuggesting() {
  isSuggesting = false;
  suggestions = [];
  activate(-1);
}

function activate(index) {
  active = index;
  $('suggestions').hidden = !suggestions.length;
  $('filter').setAttribute('aria-expanded', suggestions.length > 0);
  const options = [...$('suggestions').children];
  for (const [i, option] of options.entries()) option.setAttribute('aria-selected', i === active);
  if (active < 0) return $('filter').removeAttribute('aria-activedescendant');
  $('filter').setAttribute('aria-activedescendant', options[active].id);
  options[active].scrollIntoView({block: 'nearest'});
}

// Accepting a field name suggests its values. Any other suggestion completes a term, and the filter
// is applied if its parentheses are balanced. A stage may need more arguments, so it is not
// applied.
function accept({text, begin, end, isIncomplete}) {
  $('filter').setRangeText(text, begin, end, 'end');
  if (/[:=]$/.test(text)) return suggest();
  stopSuggesting();
  if (isIncomplete) return;
  const mask = masked($('filter').value);
  if (mask.split('(').length === mask.split(')').length) applyFilter();
}

$('filter').addEventListener('input', () => suggest());
$('filter').addEventListener('click', () => suggest());
$('filter').addEventListener('focus', () => $('filter').value || suggest());
$('filter').addEventListener('blur', () => {
  stopSuggesting();
  applyFilter();
});
// Keep the focus in the filter, so that an on-screen keyboard stays open.
$('suggestions').addEventListener('mousedown', event => event.preventDefault());
$('filter').addEventListener('keydown', event => {
  const {key} = event;
  const {length} = suggestions;
  if (event.isComposing) return;
  const hasPrefix = /\S$/.test(masked($('filter').value).slice(0, $('filter').selectionStart));
  if (key === 'ArrowDown' && !length) suggest();
  else if (!length) return;
  else if (key === 'ArrowDown') activate((active + 1) % length);
  else if (key === 'ArrowUp') activate((active > 0 ? active : length) - 1);
  else if (key === 'Enter' && active >= 0) accept(suggestions[active]);
  else if (key === 'Tab' && !event.shiftKey && (active >= 0 || hasPrefix)) {
    accept(suggestions[Math.max(0, active)]);
  } else if (key === 'Escape') stopSuggesting();
  else if (/^(ArrowLeft|ArrowRight|Home|End)$/.test(key)) return stopSuggesting();
  else return;
  event.preventDefault();
  event.stopPropagation();
});

// Returns the suggestions at `caret`, or null if that is in a filter.
function stageSuggestions(query, caret) {
  const stage = stagesOf(query.slice(0, caret)).at(-1);
  if (!stage) return null;
  const written = masked(query).slice(stage.begin + 1, caret);
  const [typed] = written.match(/[\w.@$/]*$/);
  const place = {
    begin: caret - typed.length,
    end: caret + query.slice(caret).search(/[^\w.@$/]|$/),
    isIncomplete: true,
  };
  if (written.trimStart() === typed) {
    return matching(Object.keys(kStageExamples), typed).map(name => ({
      ...place,
      label: name,
      hint: kStageExamples[name],
      text: `${written === typed ? ' ' : ''}${name} `,
    }));
  }
  if (stage.name === 'where') return null;
  if (!typed || /^\d/.test(typed)) return [];
  const functions = Object.entries(kFunctions[stage.name] || {}).filter(([text]) =>
    text.startsWith(typed),
  );
  return [
    ...matching(withStream(fieldNames()), typed).map(name => ({
      ...place,
      label: name,
      hint: 'field',
      text: quotedName(name),
    })),
    ...functions.map(([text, hint]) => ({...place, label: text, hint, text})),
  ].sort((a, b) => b.label.startsWith(typed) - a.label.startsWith(typed));
}
