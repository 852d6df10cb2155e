// A line chart over time. The legend shows the newest values, or those at the pointer; the arrow
// keys move along the time, too.

import { h, render, svg } from './dom.js';
import { age, clock, none } from './format.js';
import { now } from './samples.js';
import { card } from './widgets.js';

/** @import { Point } from './samples.js' */
/** @typedef {{name: string, points: Point[]}} Series */
/** @typedef {{format: (n: number) => string, least: number, binary?: boolean}} Scale least is the lowest top of the axis. */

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
 * Returns the line of a series and the area below it, in a box of 1000 by 100.
 * @param {Point[]} points
 * @param {{from: number, span: number, top: number}} axes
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
 */
export function chart(title, scale, getSeries) {
  const legend = h('div', { class: 'legend' });
  const yAxis = h('div', { class: 'y-axis', 'aria-hidden': 'true' });
  const xAxis = h('div', { class: 'x-axis', 'aria-hidden': 'true' });
  const plot = svg('svg', { class: 'plot', viewBox: '0 0 1000 100', preserveAspectRatio: 'none', tabindex: 0, role: 'img', 'aria-label': title });
  /** @type {number | undefined} The place of the pointer, from 0 at the left to 1. */
  let pointer;

  function update() {
    const series = getSeries();
    const all = series.flatMap((s) => s.points);
    const span = all.reduce((longest, p) => Math.max(longest, now() - p.time), spanMin);
    const top = roundUp(all.reduce((most, p) => Math.max(most, p.value), scale.least), scale.binary ?? false);
    const axes = { from: now() - span, span, top };
    const time = axes.from + span * (pointer ?? 1);
    render(legend, ...series.map(({ name, points }, i) =>
      h('span', { class: `c${i % colours}` }, name, h('strong', {}, points.length > 0 ? scale.format(nearest(points, time).value) : none))));
    render(yAxis, ...[top, top / 2, 0].map((n) => h('span', {}, n === 0 ? '0' : scale.format(n))));
    render(xAxis, h('span', {}, `${age(span)} ago`), h('span', {}, pointer === undefined ? 'now' : clock(time)));
    render(plot,
      svg('path', { class: 'grid', d: 'M0,0H1000M0,50H1000M0,100H1000' }),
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
