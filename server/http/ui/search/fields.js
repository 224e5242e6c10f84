// The fields in the sidebar, and their values.

import {$, canHover, icon, iconButton, make, narrow, updateChildren} from '../lib/dom.js';
import {exactDuration, formatCount, formatNumber, plural, sum} from '../lib/format.js';
import {loadList, localSetting} from '../lib/storage.js';
import {clock, kSteps} from '../lib/time.js';
import {addTerm, go, groupBy, removeTerm} from '../model/actions.js';
import {columns, toggleColumn} from '../model/columns.js';
import {approximationText, chart, mostFrequentFirst} from '../model/counts.js';
import {
  canGroupBy, facets, fields, fieldSample, forceCounted, isCountedOnServer, kFieldsMax, kValuesMax,
  pinned, refreshFacets, resultFields, sampleFields, togglePin,
} from '../model/fields.js';
import {kPercentiles, loadedPercentiles} from '../model/measures.js';
import {hasTerm, quotedName, termsOf} from '../model/query.js';
import {isTailing} from '../model/reading.js';
import {labelOf} from '../model/records.js';
import {rows} from '../model/rows.js';
import {
  denied, filterTerms, isLive, isSideShown, queryError, recordQuery, showSide, state, watch,
} from '../model/state.js';

const opened = new Set(loadList('opened'));
const closed = new Set(loadList('closed'));
const expanded = new Set(); // fields that show more than the first values

export const isOpen = name =>
  opened.has(name) || (!closed.has(name) && !!fieldSample.suggested?.includes(name));

// Values are not reordered while the pointer is over the panel.
const isPanelHovered = () => canHover.matches && $('fields').matches(':hover');

function valueLine(name, [value, count], total, isStrict) {
  const terms = termsOf(name, value, {isStrict});
  const activeTerm =
    terms &&
    [terms.only, termsOf(name, value, {isStrict: !isStrict}).only].find(term =>
      hasTerm(filterTerms(), term),
    );
  const use = action => () => {
    if (narrow.matches) showSide(false);
    action();
  };
  const key = JSON.stringify([name, value]);
  const percent = (100 * count) / total;
  const share = percent < 1 ? '<1' : percent > 99 && count < total ? '>99' : Math.round(percent);
  const only = make(
    'button',
    {'data-action': 'only', 'data-key': key, 'aria-pressed': !!activeTerm},
    make('span', {class: value?.trim() ? 'cut' : 'cut soft'}, labelOf(value)),
    make('span', {class: 'count'}, formatCount(count)),
    make('span', {class: 'count share'}, share + '%'),
  );
  const line = make('div', {class: 'value', style: `--part: ${percent.toFixed(1)}%`}, only);
  only.disabled = !terms;
  if (!terms) return line;
  only.title = activeTerm ? `Remove ${activeTerm} from the filter` : `Filter for: ${terms.only}`;
  only.onclick = use(() => (activeTerm ? removeTerm(activeTerm) : addTerm(terms.only)));
  line.append(
    iconButton(
      'not',
      `Filter out: ${terms.not}`,
      use(() => addTerm(terms.not, activeTerm)),
    ),
  );
  return line;
}

function fieldBody(name) {
  const kFirst = 5;
  const body = make('div', {class: 'field-body'});
  const action = (text, act) =>
    make(
      'button',
      {
        'data-key': 'more ' + name,
        onclick: () => {
          act();
          showFields();
        },
      },
      text,
    );
  const facet = isCountedOnServer(name) ? facets.get(name) || {isOld: true} : null;
  if (facet?.error) {
    body.append(
      make(
        'p',
        {},
        `Not counted: ${facet.error}. `,
        action('Try again', () => facets.delete(name)),
      ),
    );
    return body;
  }
  // The live tail also shows records that are older than the chart.
  const isLocal = !facet || (!facet.isOld && !facet.result.total && fieldSample.records > 0);
  if (fields.get(name)?.isMeasure) {
    body.setAttribute('aria-busy', isLocal ? fieldSample.records === null : facet.isOld);
    body.append(...percentileLines(name, isLocal ? null : facet.result || {}));
    return body;
  }
  const {
    values = [],
    others = 0,
    errorMax,
    total,
  } = isLocal
    ? {values: mostFrequentFirst(fields.get(name)?.counts || []), total: fieldSample.records}
    : facet.result || {};
  const isOld = isLocal ? fieldSample.records === null : facet.isOld;
  body.setAttribute('aria-busy', isOld);
  const isStrict = isLocal || isOld || values.some(([value]) => value === null);
  const shown = values.slice(0, expanded.has(name) ? kValuesMax : kFirst);
  body.append(...shown.map(pair => valueLine(name, pair, total || Infinity, isStrict)));
  if (!shown.length) {
    const isWaiting = isOld && !queryError && !denied;
    body.append(make('p', {}, isWaiting ? 'Counting …' : 'No records'));
    return body;
  }
  const rest = others + sum(values.slice(shown.length).map(([, count]) => count));
  const more = make(
    'p',
    {},
    make('span', {class: 'count'}, rest ? `${formatCount(rest)} with other values ` : ''),
  );
  if (expanded.has(name)) more.append(action('Fewer', () => expanded.delete(name)));
  else if (values.length > kFirst) more.append(action('More', () => expanded.add(name)));
  if (more.textContent) body.append(more);
  if (errorMax) body.append(make('p', {}, approximationText(errorMax)));
  if (isLocal && !isOld) {
    const note = make('p', {}, `Counted in ${plural(total, 'loaded record')} only. `);
    if (!facet && canGroupBy(name)) note.append(action('Count all', () => forceCounted.add(name)));
    body.prepend(note);
  }
  return body;
}

function toggleField(name) {
  const [from, to] = isOpen(name) ? [opened, closed] : [closed, opened];
  from.delete(name);
  to.add(name);
  localSetting('opened', JSON.stringify([...opened].slice(-kFieldsMax)));
  localSetting('closed', JSON.stringify([...closed].slice(-kFieldsMax)));
  showFields();
}

function fieldSection(name) {
  const head = make(
    'div',
    {class: 'field-head'},
    make(
      'button',
      {
        'aria-expanded': isOpen(name),
        'data-key': 'open ' + name,
        title: name,
        onclick: () => toggleField(name),
      },
      icon('open'),
      make('span', {class: 'cut'}, name),
    ),
  );
  const tool = (action, title, isOn, onclick) =>
    head.append(
      iconButton(action, title, onclick, {'aria-pressed': isOn, 'data-key': `${action} ${name}`}),
    );
  if (name !== 'level') {
    tool('pin', `Pin ${name} to the top`, pinned.has(name), () => togglePin(name));
    tool('columns', `Show ${name} as a column`, columns.includes(name), () => toggleColumn(name));
  }
  if (fields.get(name)?.isMeasure) {
    if (canGroupBy(name))
      tool('chart', `Plot the percentiles of ${name}`, false, () => plotPercentiles(name));
  } else if (canGroupBy(name)) {
    tool('chart', `Group the chart by ${name}`, state.by === name, () =>
      groupBy(state.by === name ? 'level' : name),
    );
  }
  const {percent = 0} = fields.get(name) || {};
  head.append(
    make(
      'span',
      {class: 'frequency', title: 'The share of the loaded records that have this field'},
      `${percent}%`,
    ),
  );
  return make('div', {'data-field': name}, head, isOpen(name) ? fieldBody(name) : '');
}

function showFields() {
  const find = $('fields-find').value.trim().toLowerCase();
  const names = fields.size ? resultFields().filter(name => name.toLowerCase().includes(find)) : [];
  const isShown = isSideShown && $('fields-toggle').ariaExpanded === 'true';
  const wanted = isShown ? names.filter(name => isOpen(name) && isCountedOnServer(name)) : [];
  refreshFacets(wanted, isTailing() && !isPanelHovered());
  if (!isSideShown) return;
  let none = 'The fields of the records appear here.';
  if (fields.size) none = 'No matching fields in the loaded records.';
  const sections = names.length ? names.map(fieldSection) : [make('p', {}, none)];
  if (fields.size >= kFieldsMax)
    sections.push(make('p', {}, `At most ${kFieldsMax} fields are listed.`));
  updateChildren($('fields'), sections);
  $('fields-find').hidden = fields.size < 8 && !find;
  const times = wanted
    .map(name => facets.get(name))
    .filter(facet => facet?.result?.total && !facet.isOld);
  const at = Math.min(...times.map(facet => facet.at));
  $('fields-time').textContent = isLive() && times.length ? `as of ${clock(at)}` : '';
}
$('fields-find').addEventListener('input', showFields);

// Without the server's `result`, the percentiles are those of the loaded records.
function percentileLines(name, result) {
  const field = fields.get(name);
  const found = result || loadedPercentiles(field);
  if (!found.total) return [make('p', {}, found.total === 0 ? 'No numbers' : 'Counting …')];
  const lines = Object.keys(kPercentiles).map(label => {
    const value = found[label];
    const term = `${quotedName(name)}>=${field.hasUnits ? `${+value.toFixed(6)}ms` : value}`;
    const share =
      (100 * (value - Math.min(0, found.min))) / (found.max - Math.min(0, found.min)) || 0;
    const use = () => {
      if (narrow.matches) showSide(false);
      addTerm(term);
    };
    return make(
      'div',
      {class: 'value percentile', style: `--part: ${share.toFixed(1)}%`},
      make(
        'button',
        {
          'data-action': 'only',
          'data-key': `${label} ${name}`,
          title: `Filter for: ${term}`,
          onclick: use,
        },
        make('span', {class: 'cut'}, label),
        make('span', {class: 'count'}, formatNumber(value) + (field.hasUnits ? ' ms' : '')),
      ),
    );
  });
  return result
    ? lines
    : [make('p', {}, `In ${plural(found.total, 'loaded record')} only.`), ...lines];
}

function plotPercentiles(name) {
  const step = kSteps.find(step => (chart.to - chart.from) / step <= 60) || kSteps.at(-1);
  const operand = fields.get(name).hasUnits ? `duration(${quotedName(name)})` : quotedName(name);
  const functions = ['p50', 'p90', 'p99'].map(label => `${label}(${operand})`).join(', ');
  if (narrow.matches) showSide(false);
  go({query: `${recordQuery()} | stats ${functions} by ${exactDuration(step)}`.trim(), at: null});
}

watch(['tick'], () => {
  const hasNewRows = fieldSample.size !== rows.length || fieldSample.newest !== rows.at(-1);
  if (hasNewRows && !isPanelHovered()) sampleFields();
});
watch(['address', 'status', 'counts', 'fields', 'columns', 'side', 'tick'], showFields);
