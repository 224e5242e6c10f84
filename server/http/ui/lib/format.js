// Formats numbers, sizes and durations. Durations are in milliseconds.

export const second = 1000;
export const minute = 60 * second;
export const hour = 60 * minute;
export const day = 24 * hour;

export const formatCount = n => n.toLocaleString('en');
export const plural = (n, noun) => `${formatCount(n)} ${noun}${n === 1 ? '' : 's'}`;
export const padTwo = n => String(n).padStart(2, '0');
export const sum = numbers => numbers.reduce((all, one) => all + one, 0);

// 950, 1.2k, 34M
export function formatCompact(n) {
  for (const [unit, size] of [
    ['G', 1e9],
    ['M', 1e6],
    ['k', 1e3],
  ]) {
    if (n >= size) return (n / size).toFixed(n < 10 * size ? 1 : 0) + unit;
  }
  return n < 10 && n % 1 ? n.toFixed(1) : String(Math.round(n));
}

export function bytes(n) {
  let unit = 0;
  for (; n >= 1024 && unit < 5; ++unit) n /= 1024;
  return n.toFixed(n < 10 && unit ? 1 : 0) + ' ' + ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][unit];
}

export function duration(ms) {
  for (const [unit, size] of [
    ['d', day],
    ['h', hour],
    ['min', minute],
    ['s', second],
  ]) {
    if (ms >= size) return Math.floor(ms / size) + ' ' + unit;
  }
  return Math.max(0, Math.round(ms)) + ' ms';
}

export const formatNumber = n =>
  n.toLocaleString(
    'en',
    Math.abs(n) < 100 ? {maximumSignificantDigits: 4} : {maximumFractionDigits: 1},
  );

function exactly(n, units) {
  const [unit, size] = units.find(([, size]) => n >= size && n % size === 0) || units.at(-1);
  return n / size + unit;
}

// These lose nothing, and the server can parse them: 36h, 1536MiB.
export const exactDuration = ms =>
  exactly(ms, [
    ['d', day],
    ['h', hour],
    ['m', minute],
    ['s', second],
    ['ms', 1],
  ]);

// The server refuses 30m as a retention, because it could mean months.
export const exactRetention = ms => exactDuration(ms).replace(/m$/, 'min');

const kUnits = {ms: 1, s: second, m: minute, h: hour, d: day, w: 7 * day, y: 365 * day};

// Converts a duration of a rule or of LogQL, such as 1h30m.
export const millisecondsOf = text =>
  sum([...text.matchAll(/([\d.]+)(ms|[smhdwy])/g)].map(([, count, unit]) => count * kUnits[unit]));

export const exactBytes = n =>
  exactly(n, [
    ['TiB', 2 ** 40],
    ['GiB', 2 ** 30],
    ['GB', 1e9],
    ['MiB', 2 ** 20],
    ['MB', 1e6],
    ['KiB', 2 ** 10],
    ['kB', 1e3],
    ['B', 1],
  ]);

// Splits a list that the user has typed.
export const listOf = text =>
  text
    .split(',')
    .map(item => item.trim())
    .filter(Boolean);

// Strips ANSI escape sequences.
export const stripAnsi = text => text.replace(/\x1b\[[0-9;?]*[ -/]*[@-~]/g, '');

// Returns a round number that is at least `n`, or 0.
export function roundedUp(n) {
  if (n <= 0) return 0;
  const unit = 10 ** Math.floor(Math.log10(n));
  return unit * ([1, 1.2, 1.6, 2, 3, 4, 5, 6, 8].find(factor => unit * factor >= n) ?? 10);
}

// Joins the lines of a LogQL query, and removes its comments, which would swallow what follows.
export function inOneLine(text) {
  const kStringOrComment = /("(?:\\.|[^"\\])*"|`[^`]*`|\/\*[^]*?\*\/)|(?:#|\/\/).*/g;
  return text.replace(kStringOrComment, '$1').replace(/\s*\n\s*/g, ' ');
}
