// Small parts of pages.

import { h, svg } from './dom.js';
import { percent } from './format.js';

/** @import { Child } from './dom.js' */
/** @typedef {'good' | 'warning' | 'critical' | 'plain'} Tone */

/**
 * @param {string} title
 * @param {Child} action Shown beside the title.
 * @param {Child[]} children
 */
export function card(title, action, ...children) {
  return h('section', { class: 'card' }, h('div', { class: 'card-head' }, h('h2', {}, title), action), ...children);
}

/**
 * One large figure.
 * @param {string} label
 * @param {string} value
 * @param {Child} note
 * @param {string} [href]
 */
export function tile(label, value, note, href) {
  return h(href ? 'a' : 'div', { class: 'tile', href }, h('span', {}, label), h('strong', {}, value), h('small', {}, note));
}

/**
 * @param {Tone} tone
 * @param {string} text
 */
export function badge(tone, text) {
  return h('span', { class: `badge ${tone}` }, text);
}

/**
 * A bar that is filled by a share from 0 to 1. A text beside it must tell the same.
 * @param {number} share
 * @param {boolean} alarms Whether a full bar is a problem.
 */
export function bar(share, alarms = true) {
  const tone = alarms && share >= 0.9 ? 'critical' : alarms && share >= 0.75 ? 'warning' : '';
  const width = `${(100 * Math.min(Math.max(share, 0), 1)).toFixed(1)}%`;
  return svg('svg', { class: `bar ${tone}`, 'aria-hidden': 'true' }, svg('rect', { width, height: '100%' }));
}

/**
 * A share as a bar with its percentage, for a cell of a table.
 * @param {number} share
 * @param {boolean} [alarms]
 */
export function gauge(share, alarms) {
  return h('span', { class: 'gauge' }, bar(share, alarms), h('span', {}, percent(share)));
}

/**
 * The use of something with a limit.
 * @param {string} label
 * @param {number} used
 * @param {number} limit
 * @param {(n: number) => string} format
 */
export function meter(label, used, limit, format) {
  const text = limit > 0 ? `${format(used)} of ${format(limit)}` : format(used);
  return h('div', { class: 'meter' }, h('span', {}, label), h('span', {}, text), bar(limit > 0 ? used / limit : 0));
}

/**
 * A name that a stranger has chosen. It cannot change the direction of the text around it.
 * @param {string} text
 * @param {string} [href]
 */
export function name(text, href) {
  const isolated = h('bdi', { title: text }, text);
  return href ? h('a', { href }, isolated) : isolated;
}

/**
 * A cell with a second, smaller line.
 * @param {Child} first
 * @param {string[]} details Empty ones are left out.
 */
export function twoLines(first, ...details) {
  const parts = details.filter(Boolean).flatMap((text, i) => [i > 0 && ' · ', name(text)]);
  return h('div', { class: 'lines' }, h('div', {}, first), h('small', {}, ...parts));
}

/**
 * Says that there is nothing to show, and what to do next.
 * @param {string} title
 * @param {string} advice
 * @param {string} [command]
 */
export function empty(title, advice, command) {
  return h('div', { class: 'empty' }, h('strong', {}, title), h('p', {}, advice), command && h('code', {}, command));
}

/** The empty state of the pages that need JetStream. */
export function jetStreamOff() {
  return empty('JetStream is off', 'Start the server with -js, or add a block jetstream to its configuration.', 'peregrine -js -sd data -m 8222');
}
