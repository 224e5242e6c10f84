// Saves records or a result as a file.

import {errorMessageOf} from '../lib/api.js';
import {$, make, makeMenu, makeSwitch, showToast} from '../lib/dom.js';
import {formatCount, minute, plural} from '../lib/format.js';
import {displayDate, isoTime, isUtc, now, offsetText} from '../lib/time.js';
import {columns, followsMessage, kBuiltinColumns, shownFields} from '../model/columns.js';
import {chart} from '../model/counts.js';
import {kFieldsMax} from '../model/fields.js';
import {current} from '../model/reading.js';
import {messageOf, partsOf, readRecords, timeOf, warningsText} from '../model/records.js';
import {shownTable} from '../model/results.js';
import {kCharactersMax, loadedRecords, reach, warnings} from '../model/rows.js';
import {
  activeTab, isByEventTime, isLive, isPartial, queryError, recordQuery, startsAtSince, state,
  timeText,
} from '../model/state.js';

const kDownloadMax = 100000; // records; the user is told if there are more

let extent = 'list';

// Formats the event time, for example 2026-12-01T11:00:00.000+01:00.
function exportedTime(record) {
  const ms = timeOf(record);
  if (Number.isNaN(displayDate(ms).getTime())) return String(record.event_time);
  return displayDate(ms)
    .toISOString()
    .replace('Z', isUtc ? 'Z' : offsetText(ms));
}

// The columns, and the fields that follow the message.
function exportedNames(record) {
  const {fields} = partsOf(record);
  const others = [...fields.keys()].filter(name => !columns.includes(name) && followsMessage(name));
  return [...columns.filter(name => fields.has(name)), ...others];
}

function textLine(record) {
  const {fields, inMessage} = partsOf(record);
  const pair = (name, value) =>
    `${name}=${/^[^\s"\0-\x1f]+$/.test(value) ? value : JSON.stringify(value)}`;
  const pairs = exportedNames(record)
    .filter(name => !inMessage.has(name))
    .flatMap(name => fields.get(name).map(value => pair(name, value)));
  const parts = [
    exportedTime(record),
    record.level,
    record.stream,
    messageOf(record).trimEnd(),
    ...pairs,
  ];
  return parts.filter(Boolean).join(' ') + '\n';
}

function csvCell(text) {
  // Prevent spreadsheets from evaluating the cell as a formula.
  if (/^[\t\r]|^\s*[=+\-@]/.test(text) && !/^-\d+(\.\d+)?$/.test(text)) text = "'" + text;
  return /[",;\t\r\n]|^ | $/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

// Adds a sentence to `notes` if fields are left out.
function csvLines(records, notes) {
  const all = new Set([...shownFields(), ...records.flatMap(exportedNames)]);
  const names = [...all].slice(0, kFieldsMax);
  if (names.length < all.size)
    notes.push(`The file has the first ${kFieldsMax} fields. Use NDJSON for all fields.`);
  const line = cells => cells.map(csvCell).join(',') + '\r\n';
  const cellsOf = record => [
    exportedTime(record),
    record.level || '',
    record.stream,
    messageOf(record),
    ...names.map(name => partsOf(record).fields.get(name)?.join(', ') ?? ''),
  ];
  // Without a byte order mark, Excel does not read UTF-8.
  return [
    '\ufeff',
    line([...kBuiltinColumns, 'message', ...names]),
    ...records.map(cellsOf).map(line),
  ];
}

const formats = {
  txt: ['text/plain', records => records.map(textLine)],
  ndjson: ['application/x-ndjson', records => records.map(record => JSON.stringify(record) + '\n')],
  csv: ['text/csv', csvLines],
};

// Reads the records in the chart's time range, up to the download limits. Returns
// {records, isTruncated, warned}.
async function recordsInTime(format, signal) {
  const parameters = {
    query: recordQuery(),
    since: isoTime(chart.from),
    until: isoTime(chart.to),
    derived: format !== 'ndjson',
    limit: kDownloadMax + 1,
    order: isByEventTime() && state.order,
  };
  const full = new AbortController();
  const records = [];
  let size = 0;
  const warned = new Set();
  const take = read => {
    for (const row of read) {
      if (records.length >= kDownloadMax || size > kCharactersMax) return full.abort();
      records.push(row.record);
      size += row.size;
    }
    $('download-text').textContent = `Reading … ${plural(records.length, 'record')}`;
  };
  try {
    await readRecords(state.streams, parameters, AbortSignal.any([signal, full.signal]), {
      take,
      warn: text => warned.add(text),
    });
  } catch (error) {
    if (!full.signal.aborted) throw error;
  }
  return {records, isTruncated: full.signal.aborted, warned};
}

let isDownloading = false;
async function download(format) {
  const {signal} = current;
  isDownloading = true;
  showDownload();
  try {
    const table = shownTable();
    const {records, isTruncated, warned = warnings} =
      table || extent === 'list'
        ? {records: table?.rows ?? loadedRecords()}
        : await recordsInTime(format, signal);
    const all = plural(records.length, table ? 'row' : 'record');
    const notes = [
      isTruncated
        ? `The file has only the first ${all}. Narrow the time range.`
        : `Downloaded ${all}.`,
    ];
    notes.push(...(table?.warnings || [warningsText(warned)]));
    const [type, linesOf] = formats[format];
    const lines = table?.columns.length ? tableLines(format, table) : linesOf(records, notes);
    const href = URL.createObjectURL(new Blob(lines, {type}));
    showToast(notes.filter(Boolean).join(' '));
    const name = state.streams.replace(/[^\w.-]+/g, '-').replace(/^[-.]+|-+$/g, '') || 'lignum';
    const time = displayDate(now()).toISOString().slice(0, 19).replaceAll(':', '');
    make('a', {href, download: `${name}-${time}${isPartial() ? '-partial' : ''}.${format}`}).click();
    setTimeout(() => URL.revokeObjectURL(href), minute);
    $('download').hidePopover();
  } catch (error) {
    showToast(`Not downloaded: ${signal.aborted ? 'the view changed' : errorMessageOf(error)}`);
  }
  isDownloading = false;
  showDownload();
}

function showDownload() {
  $('extent').hidden = activeTab() !== 'records';
  if ($('extent').hidden) {
    const count = shownTable()?.rows.length ?? 0;
    $('download-text').textContent = `${plural(count, 'row')} in the table.`;
    for (const button of $('formats').children) button.disabled = isDownloading || !count;
    return;
  }
  const loaded = loadedRecords().length;
  const hasMore =
    !(startsAtSince() || reach.top === 'end') || !(isLive() || reach.bottom === 'end');
  $('download-text').textContent =
    extent === 'list'
      ? `${plural(loaded, 'record')} in the list.${hasMore && loaded ? ' More are loaded when you scroll.' : ''}`
      : `${timeText()}: all records that match, up to ${formatCount(kDownloadMax)}.`;
  const isPossible = !queryError && (extent === 'list' ? loaded : chart.hasRange);
  for (const button of $('formats').children) button.disabled = isDownloading || !isPossible;
}

for (const button of $('formats').children) button.onclick = () => download(button.value);
makeMenu($('download'), $('download-button'), showDownload);
makeSwitch($('extent'), extent, value => {
  extent = value;
  showDownload();
});

// Returns the lines of a file with the table, in one of `formats`.
function tableLines(format, {columns, rows}) {
  if (format === 'ndjson') return rows.map(row => JSON.stringify(row) + '\n');
  const names = columns.map(({name}) => name);
  const lines = [names, ...rows.map(row => names.map(name => String(row[name] ?? '')))];
  if (format === 'csv')
    return ['\ufeff', ...lines.map(cells => cells.map(csvCell).join(',') + '\r\n')];
  const escaped = text => text.replace(/[\t\r\n]/g, c => JSON.stringify(c).slice(1, -1));
  return lines.map(cells => cells.map(escaped).join('\t') + '\n');
}
