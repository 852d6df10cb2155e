// A line chart over time. The legend shows the newest values, or those at the pointer; the arrow
// keys move along the time, too.

import { h, render, svg } from './dom.js';
import { clock, none } from './format.js';
import { now } from './samples.js';
import { card } from './widgets.js';

/** @import { Point } from './samples.js' */
/** @typedef {{name: string, points: Point[]}} Series */
/** @typedef {{from: number, to: number}} Period The times are in Unix milliseconds. */
/** @typedef {{from: number, span: number, top: number}} Axes */

/**
 * @typedef {object} Scale
 * @property {(n: number) => string} format
 * @property {number} least The lowest top of the axis.
 * @property {boolean} [binary] Whether units are powers of 1024.
 * @property {boolean} [peaks] The series are mostly 0, so the legend shows the highest value, or the peak next to the pointer.
 */

/** The shortest time on the axis, in milliseconds. */
const spanMin = 30_000;
/** The number of colours in style.css. */
const colours = 6;

/**
 * Returns a round number that is not less than n, and whose half is round, too.
 * @param {number} n
 * @param {boolean} binary Whether units are powers of 1024.
 */
function roundUp(n, binary) {
  const unit = binary ? 1024 ** Math.floor(Math.log2(n) / 10) : 1;
  const power = 10 ** Math.floor(Math.log10(n / unit));
  const top = power * ([1, 2, 3, 4, 6, 8].find((step) => step * power * unit >= n) ?? 10);
  return unit * (binary && top >= 1000 ? 1024 : top);
}

/**
 * @param {Point[]} points
 * @param {number} time
 */
function nearest(points, time) {
  return points.reduce((best, p) => (Math.abs(p.time - time) < Math.abs(best.time - time) ? p : best), points[0]);
}

/**
 * Returns the text of a series in the legend.
 * @param {Point[]} points
 * @param {Scale} scale
 * @param {number | undefined} time At the pointer.
 */
function reading(points, scale, time) {
  const shown = scale.peaks ? points.filter((p) => p.value > 0) : points;
  if (shown.length === 0) return none;
  return scale.format(scale.peaks && time === undefined ? Math.max(...shown.map((p) => p.value)) : nearest(shown, time ?? now()).value);
}

/**
 * Returns a band that marks a period. Its outline keeps a short one visible.
 * @param {Period} period
 * @param {Axes} axes
 */
function band(period, { from, span }) {
  const [left, right] = [period.from, period.to].map((time) => Math.min((1000 * (time - from)) / span, 1000).toFixed(1));
  return svg('path', { class: 'band', d: `M${left},0H${right}V100H${left}Z` });
}

/**
 * Returns the line of a series and the area below it, in a box of 1000 by 100.
 * @param {Point[]} points
 * @param {Axes} axes
 * @param {string} colour
 */
function paths(points, { from, span, top }, colour) {
  const xs = points.map((p) => ((1000 * (p.time - from)) / span).toFixed(1));
  const line = `M${points.map((p, i) => `${xs[i]},${(100 - (100 * p.value) / top).toFixed(1)}`).join('L')}`;
  return [svg('path', { class: `area ${colour}`, d: `${line}V100H${xs[0]}Z` }), svg('path', { class: `line ${colour}`, d: line })];
}

/**
 * @param {string} title
 * @param {Scale} scale
 * @param {() => Series[]} getSeries
 * @param {() => Period[]} [getMarked] Periods to point out.
 */
export function chart(title, scale, getSeries, getMarked) {
  const legend = h('div', { class: 'legend' });
  const yAxis = h('div', { class: 'y-axis', 'aria-hidden': 'true' });
  const xAxis = h('div', { class: 'x-axis', 'aria-hidden': 'true' });
  const plot = svg('svg', { class: 'plot', viewBox: '0 0 1000 100', preserveAspectRatio: 'none', tabindex: 0, role: 'img', 'aria-label': title });
  /** @type {number | undefined} The place of the pointer, from 0 at the left to 1. */
  let pointer;

  function update() {
    const series = getSeries();
    const all = series.flatMap((s) => s.points);
    const marked = getMarked?.() ?? [];
    const span = [...all.map((p) => p.time), ...marked.map((m) => m.from)].reduce((longest, t) => Math.max(longest, now() - t), spanMin);
    const top = roundUp(all.reduce((most, p) => Math.max(most, p.value), scale.least), scale.binary ?? false);
    const axes = { from: now() - span, span, top };
    const time = pointer === undefined ? undefined : axes.from + span * pointer;
    render(legend, ...series.map(({ name, points }, i) => h('span', { class: `c${i % colours}` }, name, h('strong', {}, reading(points, scale, time)))));
    render(yAxis, ...[top, top / 2, 0].map((n) => h('span', {}, n === 0 ? '0' : scale.format(n))));
    render(xAxis, h('span', {}, clock(axes.from)), time === undefined ? h('span', {}, clock(axes.from + span / 2)) : h('strong', {}, `at ${clock(time)}`), h('span', {}, clock(now())));
    render(plot,
      svg('path', { class: 'grid', d: 'M0,0H1000M0,50H1000M0,100H1000' }),
      ...marked.map((period) => band(period, axes)),
      ...series.flatMap(({ points }, i) => (points.length > 1 ? paths(points, axes, `c${i % colours}`) : [])),
      pointer !== undefined && svg('path', { class: 'pointer', d: `M${1000 * pointer},0V100` }));
  }

  /** @param {number | undefined} place */
  function point(place) {
    pointer = place === undefined ? undefined : Math.min(Math.max(place, 0), 1);
    update();
  }
  plot.addEventListener('pointermove', (event) => {
    const box = plot.getBoundingClientRect();
    if (event instanceof PointerEvent) point((event.clientX - box.left) / box.width);
  });
  plot.addEventListener('keydown', (event) => {
    const step = event instanceof KeyboardEvent && { ArrowLeft: -0.02, ArrowRight: 0.02 }[event.key];
    if (step) point((pointer ?? 1) + step);
  });
  for (const type of ['pointerleave', 'blur']) plot.addEventListener(type, () => point(undefined));

  return { element: card(title, legend, h('div', { class: 'chart' }, yAxis, plot, xAxis)), update };
}
