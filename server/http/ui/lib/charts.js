// What all charts share, and the chart of series over time.

import {make, makeSvg, updateChildren} from './dom.js';
import {formatCompact, formatCount, formatNumber, minute, roundedUp} from './format.js';
import {axisLabels, barEnd, barStart, clock} from './time.js';

export const kSeriesMax = 8; // series of a chart; the rest are grouped as "others", or omitted

// Returns 'error' or 'warn' if the value of this field stands for a problem.
function problemOf([name, value]) {
  if (/(^|[._])(status|code|status_?code)$/i.test(name) && /^[45](\d\d|xx)$/.test(value)) {
    return value[0] === '5' ? 'error' : 'warn';
  }
  if (/^(err|error|crit|critical|alert|fatal|panic|fail|failed|failure)$/i.test(value))
    return 'error';
  return /^warn(ing)?$/i.test(value) ? 'warn' : undefined;
}

// Returns a color for each series, given its labels as an object. Problems get shades of red and
// amber. Nothing else does, and nothing is green, so no color suggests what is not so.
export function colorsOf(series) {
  const kShades = 3;
  const used = {error: 0, warn: 0, series: 0};
  const problems = series.map(labels => Object.entries(labels).map(problemOf).find(Boolean));
  return problems.map(problem => {
    const kind = problem && used[problem] < kShades ? problem : 'series';
    return `var(--${kind}-${used[kind]++})`;
  });
}

// Returns the horizontal lines of a y axis, with their labels.
export function scaleLines(values, yOf) {
  const label = value =>
    (value < 0 ? '-' : '') +
    (Math.abs(value) < 1000
      ? formatNumber(Math.abs(value))
      : formatCompact(Math.abs(value)).replace('.0', ''));
  return values.map(value =>
    make('div', {style: `top: ${yOf(value).toFixed(1)}px`}, make('span', {}, label(value))),
  );
}

const seriesLabel = ({color, label}) => [
  make('span', {class: 'swatch', style: `background: ${color}`}),
  make('span', {class: 'cut'}, label),
];

// Returns {tops, bars}: the total at each time, and for each series its bars as [time, bottom, top].
function stackOf(series) {
  const tops = new Map();
  const place = ([time, value]) => {
    const bottom = tops.get(time) ?? 0;
    tops.set(time, bottom + value);
    return [time, bottom, bottom + value];
  };
  return {tops, bars: series.map(({points}) => [...points].map(place))};
}

function barPath(bars, color, {at, yOf, step}) {
  const outlines = bars.map(([time, bottom, top]) => {
    const room = at(barEnd(time, step)) - at(time);
    const width = Math.max(1, room > 4 ? room - 1 : room).toFixed(1);
    const [x, y0, y1] = [at(time), yOf(bottom), yOf(top)].map(n => n.toFixed(1));
    return `M${x} ${y0}h${width}V${y1}h-${width}z`;
  });
  return makeSvg('path', {class: 'stacked', d: outlines.join(''), style: `fill: ${color}`});
}

// `above` are the series that are drawn over this one. It is widened for each that would hide it.
function linePaths({points, color}, above, {xOf, yOf, step, width}) {
  const hides = other =>
    [...points].every(([time, value]) => Math.abs(yOf(other.points.get(time)) - yOf(value)) < 2);
  const d = [...points]
    .sort(([a], [b]) => a - b)
    .map(([time, value], i, sorted) => {
      // An interval without a value interrupts the line.
      const continues = i && time - sorted[i - 1][0] < 1.5 * step;
      return `${continues ? 'L' : 'M'}${xOf(time).toFixed(1)} ${yOf(value).toFixed(1)}h0`;
    })
    .join('');
  const isDense = points.size * 8 > width;
  const dots = isDense ? d.match(/M[^ML]+(?=M|$)/g)?.join('') : d.replaceAll('L', 'M');
  const style = `stroke: ${color}; --wider: ${3 * above.filter(hides).length}px`;
  return [
    makeSvg('path', {d, style}),
    makeSvg('path', {d: dots || '', style, class: isDense ? 'specks' : 'dots'}),
  ];
}

// Calls `select` with the intervals that the user drags across. `intervalAt` returns the
// [start, end] below a pointer.
function selectByDragging(area, intervalAt, select) {
  const mark = make('div', {class: 'dragged', hidden: ''});
  let first;
  area.append(mark);
  area.addEventListener('pointerdown', event => {
    if (event.button) return;
    first = event;
    area.setPointerCapture(event.pointerId);
  });
  area.addEventListener('pointermove', ({pointerId, clientX}) => {
    if (!area.hasPointerCapture(pointerId)) return;
    mark.hidden = false;
    mark.style.left = Math.min(first.clientX, clientX) - area.getBoundingClientRect().left + 'px';
    mark.style.width = Math.abs(first.clientX - clientX) + 'px';
  });
  area.addEventListener('pointerup', event => {
    if (mark.hidden) return;
    const times = [first, event].flatMap(intervalAt);
    select(Math.min(...times), Math.max(...times));
  });
  area.addEventListener('lostpointercapture', () => (mark.hidden = true));
}

// Turns `box` into a line chart, and returns the function that draws it. That takes
// {from, to, step, series, description} and optionally {omitted, threshold, bands}. A series is
// {label, labels, points}, where `points` maps the start of each interval to a value. `omitted`
// counts further series, and `bands` are the time ranges [from, to] to mark. With `isStacked`, the
// series are stacked bars, and with `isMissingZero`, an interval without a point has the value 0.
// With `isTrailing`, the keys of `points` are the ends of the intervals, and the last is `to`.
// The optional `select` receives the time range that the user drags across.
export function makeLineChart(box, select) {
  const [legend, scale, tip, axis] = ['legend', 'scale', 'tip', 'axis'].map(name =>
    make('div', {class: name}),
  );
  const svg = makeSvg('svg', {role: 'img'});
  const area = make('div', {class: 'area'}, scale, svg, tip);
  tip.hidden = true;
  box.classList.add('line-chart');
  box.append(legend, area, axis);
  let shown = null;

  function draw() {
    if (!shown || !area.clientWidth) return;
    const {from, to, step, series, description, omitted, threshold = null, bands = []} = shown;
    const {clientWidth: width, clientHeight: height} = area;
    const stack = shown.isStacked && stackOf(series);
    const scaled = stack ? [{points: stack.tops}] : series;
    const values = [threshold ?? 0, ...scaled.flatMap(({points}) => [...points.values()])];
    // There can be more values than a call may have arguments.
    const low = -roundedUp(-values.reduce((a, b) => Math.min(a, b), 0)) || 0;
    const high = roundedUp(values.reduce((a, b) => Math.max(a, b), 0)) || (low ? 0 : 1);
    const at = time => ((Math.min(to, Math.max(from, time)) - from) / (to - from)) * width;
    const xOf = time => (at(time) + at(shown.isTrailing ? time - step : time + step)) / 2;
    const yOf = value => ((high - value) / (high - low)) * height;
    const marks = bands.map(
      ([start, end]) =>
        `M${at(start).toFixed(1)} 0v${height}h${Math.max(2, at(end) - at(start)).toFixed(1)}V0z`,
    );
    updateChildren(svg, [
      makeSvg('path', {class: 'bands', d: marks.join('')}),
      stack
        ? series.map(({color}, i) => barPath(stack.bars[i], color, {at, yOf, step}))
        : series
            .map((one, i) => linePaths(one, series.slice(0, i), {xOf, yOf, step, width}))
            .reverse(),
      threshold !== null &&
        makeSvg('path', {class: 'threshold', d: `M0 ${yOf(threshold).toFixed(1)}H${width}`}),
    ]);
    svg.setAttribute('aria-label', description);
    updateChildren(scale, scaleLines([high, (high + low) / 2, low], yOf));
    updateChildren(axis, axisLabels(from, to, width));
    updateChildren(legend, [
      series.map(one => make('span', {}, seriesLabel(one))),
      omitted > 0 && make('span', {class: 'soft'}, `and ${formatCount(omitted)} more series`),
      threshold !== null &&
        make('span', {class: 'soft'}, make('span', {class: 'swatch threshold'}), 'threshold'),
      bands.length > 0 &&
        make('span', {class: 'soft'}, make('span', {class: 'swatch bands'}), 'firing'),
    ]);
  }

  function intervalAt({clientX}) {
    const {left, width} = area.getBoundingClientRect();
    const part = Math.min(0.9999, Math.max(0, (clientX - left) / width));
    const {from, to, step, isTrailing} = shown;
    const time = from + part * (to - from);
    const start = isTrailing ? to - Math.ceil((to - time) / step) * step : barStart(time, step);
    return [start, isTrailing ? start + step : barEnd(start, step)];
  }
  if (select) selectByDragging(area, intervalAt, select);

  area.addEventListener('pointermove', event => {
    if (!shown) return;
    const {left, width} = area.getBoundingClientRect();
    const x = event.clientX - left;
    const pixel = (shown.to - shown.from) / width;
    const time = shown.from + x * pixel + (shown.isTrailing ? shown.step : 0);
    // An interval can be narrower than a pixel.
    const reach = Math.max(1.05 * shown.step, pixel);
    const keys = shown.series.flatMap(({points}) => [...points.keys()]);
    const key = shown.isMissingZero
      ? intervalAt(event)[0]
      : Math.max(...keys.filter(key => key <= time && time < key + reach));
    const found = shown.series.filter(({points}) => shown.isMissingZero || points.has(key));
    tip.hidden = !found.length;
    if (tip.hidden) return;
    tip.replaceChildren(
      make('b', {}, clock(key, {seconds: shown.isTrailing || shown.step % minute > 0})),
      ...found.map(one =>
        make(
          'div',
          {},
          seriesLabel(one),
          make('span', {class: 'count'}, formatNumber(one.points.get(key) ?? 0)),
        ),
      ),
    );
    tip.style.left =
      Math.max(0, x + 12 + tip.offsetWidth > width ? x - 12 - tip.offsetWidth : x + 12) + 'px';
  });
  area.addEventListener('pointerleave', () => (tip.hidden = true));
  new ResizeObserver(draw).observe(area);
  return data => {
    const colors = colorsOf(data.series.map(({labels}) => labels));
    shown = {...data, series: data.series.map((one, i) => ({color: colors[i], ...one}))};
    draw();
  };
}
