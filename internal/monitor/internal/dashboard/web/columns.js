// Columns of tables, and the cells that they make.

import { h } from './dom.js';
import { age, none } from './format.js';
import { now } from './samples.js';

/** @import { Row } from './api.js' */
/** @import { Child } from './dom.js' */

/**
 * @typedef {object} Column
 * @property {string} key The key by which the server sorts.
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {boolean} [numeric]
 * @property {boolean} [minor] A phone does not show the column.
 * @property {string} [help]
 */

/**
 * @param {string} key
 * @param {string} title
 * @param {(row: Row) => Child} cell
 * @returns {Column}
 */
export const text = (key, title, cell) => ({ key, title, cell });

/**
 * A column of numbers. Zero is a faint dash, so that the other values stand out.
 * @param {string} key
 * @param {string} title
 * @param {(n: number) => Child} format
 * @param {string} [help]
 * @returns {Column}
 */
export const number = (key, title, format, help) => ({
  key, title, help, numeric: true, cell: (row) => (row[key] ? format(row[key]) : h('span', { class: 'faint' }, none)),
});

/**
 * @param {Column} column
 * @returns {Column}
 */
export const minor = (column) => ({ ...column, minor: true });

/** @param {number} nanoseconds Unix time. */
export const ago = (nanoseconds) => `${age(now() - nanoseconds / 1e6)} ago`;

/** @param {Column} column */
export const classOf = (column) => [column.numeric && 'numeric', column.minor && 'minor'].filter(Boolean).join(' ');

/**
 * @param {Column[]} columns
 * @param {Row[]} rows
 */
export function bodyRows(columns, rows) {
  return rows.map((row) => h('tr', {}, ...columns.map((column) => h('td', { class: classOf(column) }, column.cell(row)))));
}

/**
 * A table that cannot be sorted.
 * @param {Column[]} columns
 * @param {Row[]} rows
 */
export function plainTable(columns, rows) {
  const head = h('tr', {}, ...columns.map((column) => h('th', { class: classOf(column), scope: 'col', title: column.help }, column.title)));
  return h('div', { class: 'scroll' }, h('table', {}, h('thead', {}, head), h('tbody', {}, ...bodyRows(columns, rows))));
}
