// Tables whose rows the server filters, sorts and divides into pages. The state is in the URL.

import { Refusal, getRows } from './api.js';
import { bodyRows, classOf, plainTable } from './columns.js';
import { h, render } from './dom.js';
import { count } from './format.js';
import { change, current, link } from './route.js';
import { card, empty, name } from './widgets.js';

/** @import { Rows } from './api.js' */
/** @import { Column } from './columns.js' */
/** @import { Child } from './dom.js' */

/**
 * @typedef {object} Table
 * @property {string} source The name of the table in tables.go.
 * @property {Column[]} columns
 * @property {string} sort The key of a column, after a minus sign for the largest first.
 * @property {(answer?: Rows) => Child} empty Shown if the table has no rows at all.
 */

const pageRows = 50;
const topRows = 5;
/** The time in milliseconds without a key after which the filter applies. */
const typingPause = 150;

/**
 * Returns a function that asks for rows and shows them, unless a later call has overtaken it. It shows
 * a refusal, too. Other failures leave the last rows in place: main.js says that the server is away.
 * @param {string} source
 * @param {(answer: Rows | Refusal) => void} show
 * @returns {(parameters: URLSearchParams) => Promise<void>}
 */
function loader(source, show) {
  let newest = 0;
  return async (parameters) => {
    const own = ++newest;
    const answer = await getRows(source, parameters).catch((error) => (error instanceof Refusal ? error : undefined));
    if (answer && own === newest) show(answer);
  };
}

/**
 * The first rows of a table that have a value in the sorted column, with a link to the whole table.
 * @param {string} title
 * @param {Table} table
 */
export function topList(title, table) {
  const content = h('div', { class: 'top-list' });
  const load = loader(table.source, (answer) => {
    const rows = answer instanceof Refusal ? [] : answer.rows.filter((row) => row[table.sort.slice(1)] > 0);
    render(content, rows.length > 0 ? plainTable(table.columns, rows) : table.empty());
  });
  return {
    element: card(title, h('a', { href: link(table.source, { sort: table.sort }), 'aria-label': `${title}: show all` }, 'Show all'), content),
    refresh: () => load(new URLSearchParams({ sort: table.sort, limit: String(topRows) })),
  };
}

/**
 * Returns the head of a table, and a function that marks the sorted column.
 * @param {Table} table
 * @param {(changes: Record<string, string>) => void} apply
 */
function sortingHead(table, apply) {
  const sort = () => current().parameters.get('sort') ?? table.sort;
  const cells = table.columns.map((column) => {
    const button = h('button', { type: 'button', title: column.help }, column.title);
    const [first, second] = column.numeric ? [`-${column.key}`, column.key] : [column.key, `-${column.key}`];
    button.addEventListener('click', () => apply({ sort: sort() === first ? second : first, offset: '' }));
    return h('th', { class: classOf(column), scope: 'col' }, button);
  });
  const mark = () => table.columns.forEach(({ key }, i) => {
    cells[i].ariaSort = sort() === key ? 'ascending' : sort() === `-${key}` ? 'descending' : null;
  });
  return { element: h('thead', {}, h('tr', {}, ...cells)), mark };
}

/**
 * Returns the buttons for the pages of a table, and a function that shows the position.
 * @param {(changes: Record<string, string>) => void} apply
 */
function pager(apply) {
  const position = h('span', { class: 'position' });
  const [back, forth] = ['Previous', 'Next'].map((label) => h('button', { type: 'button', hidden: true }, label));
  let offset = 0;
  back.addEventListener('click', () => apply({ offset: String(Math.max(offset - pageRows, 0) || '') }));
  forth.addEventListener('click', () => apply({ offset: String(offset + pageRows) }));
  /** @param {Rows} answer */
  function show(answer) {
    offset = answer.offset;
    const end = offset + answer.rows.length;
    const paged = answer.matched > answer.rows.length;
    const total = answer.left_out ? `the oldest ${count(answer.total)} of ${count(answer.total + answer.left_out)}` : `${count(answer.total)} in all`;
    const all = answer.matched < answer.total ? `${count(answer.matched)} matching, ${total}` : total;
    position.textContent = paged ? `${count(offset + 1)}–${count(end)} of ${all}` : all;
    back.hidden = forth.hidden = !paged;
    back.disabled = offset === 0;
    forth.disabled = end >= answer.matched;
  }
  return { element: h('div', { class: 'pager' }, position, back, forth), show };
}

/** Returns a link for each exact filter in the URL that removes the filter. */
function exactFilters() {
  const { page, parameters } = current();
  return [...parameters].filter(([key]) => key.startsWith('is.')).map(([key, value]) => {
    const rest = new URLSearchParams(parameters);
    rest.delete(key);
    return h('a', { class: 'chip', href: link(page, rest), title: 'Remove this filter' }, `${key.slice(3)}: `, name(value), ' ✕');
  });
}

/**
 * A whole table with its filter. A page has at most one.
 * @param {string} label What the rows are, in the plural.
 * @param {Table} table
 * @param {Child} [tabs] Shown before the filter.
 */
export function fullTable(label, table, tabs) {
  const filter = h('input', { type: 'search', placeholder: `Filter ${label}`, 'aria-label': `Filter ${label}`, 'aria-keyshortcuts': '/', spellcheck: 'false' });
  const [head, pages] = [sortingHead(table, apply), pager(apply)];
  const [body, chips, note] = [h('tbody'), h('span', { class: 'chips' }), h('div')];
  const holding = h('span', { class: 'badge plain', role: 'status', hidden: true }, 'Not updated while a row is selected');
  const tools = h('div', { class: 'tools' }, tabs, filter, chips, holding, pages.element);
  const grid = h('div', { class: 'scroll', hidden: true }, h('table', { 'aria-label': label }, head.element, body));

  const load = loader(table.source, (answer) => {
    const rows = answer instanceof Refusal ? { total: 0, matched: 0, offset: 0, rows: [] } : answer;
    head.mark();
    pages.show(rows);
    grid.hidden = rows.matched === 0;
    tools.hidden = !tabs && rows.total === 0 && !(answer instanceof Refusal && filter.value);
    render(chips, ...exactFilters());
    render(body, ...bodyRows(table.columns, rows.rows));
    if (answer instanceof Refusal) render(note, empty('The server refuses this request', `The reason: ${answer.message}.`));
    else if (rows.total === 0) render(note, table.empty(rows));
    else render(note, rows.matched === 0 && empty(`No ${label} match`, 'Shorten the filter, or remove it.'));
  });

  function ask() {
    const { parameters } = current();
    parameters.set('sort', parameters.get('sort') ?? table.sort);
    parameters.set('limit', String(pageRows));
    return load(parameters);
  }

  /** @param {Record<string, string>} changes */
  function apply(changes) {
    change(changes);
    void ask();
  }

  let typing = 0;
  filter.value = current().parameters.get('q') ?? '';
  filter.addEventListener('input', () => {
    clearTimeout(typing);
    typing = setTimeout(() => filter.isConnected && apply({ q: filter.value.trim(), offset: '' }), typingPause);
  });

  // Rows must not move while somebody walks through them with the keyboard, or selects their text.
  const held = () => body.querySelector(':focus-visible') || (getSelection()?.type === 'Range' && body.contains(getSelection()?.anchorNode ?? null));
  async function refresh() {
    holding.hidden = !held();
    if (holding.hidden) await ask();
  }
  return { element: h('section', { class: 'card' }, tools, grid, note), refresh };
}
