// Answers: who would receive a message with this subject?

import { minor, text } from '../columns.js';
import { h } from '../dom.js';
import { change, current, link } from '../route.js';
import { fullTable } from '../table.js';
import { badge, empty, name } from '../widgets.js';

/** @import { Row } from '../api.js' */
/** @import { Page } from '../main.js' */

const leaderless = 'leaderless stream';

/** @param {Row} row */
function receiver(row) {
  if (row.kind === 'client') return name(row.name || `#${row.cid}`, link('connections', { 'is.id': `#${row.cid}` }));
  if (row.kind === 'stream') return name(row.name, link('streams', { 'is.name': row.name, 'is.account': row.account }));
  if (row.kind === leaderless) return name(row.name, link('affected', { 'is.stream': row.name }));
  return name(row.name);
}

/** Returns the answer for the subject in the URL. It is not refreshed, because a search visits every subscription. */
function answer() {
  if (!current().parameters.get('subject')) {
    return h('section', { class: 'card' }, empty('Who would receive a message?',
      'Enter a subject to see the clients, streams, other servers, mappings and imports that match it. Nothing is published.'));
  }
  const table = fullTable('receivers', {
    source: 'receivers', sort: 'kind',
    columns: [
      text('name', 'Receiver', receiver), text('kind', 'Kind', (row) => badge(row.kind === leaderless ? 'critical' : 'plain', row.kind)), minor(text('account', 'Account', (row) => name(row.account))),
      text('subject', 'Listens on', (row) => h('code', {}, name(row.subject))), text('queue', 'Queue group', (row) => name(row.queue)),
    ],
    empty: () => empty('Nobody would receive this message', 'Check the spelling and the account. Subjects are case-sensitive.'),
  });
  void table.refresh();
  return table.element;
}

/** @returns {Page} */
export function subjects() {
  const { parameters } = current();
  const plain = { spellcheck: 'false', autocapitalize: 'off', autocomplete: 'off' };
  const subject = h('input', { ...plain, name: 'subject', placeholder: 'orders.eu.created', required: true, value: parameters.get('subject') ?? '' });
  const account = h('input', { ...plain, name: 'account', placeholder: 'all accounts', value: parameters.get('account') ?? '' });
  const form = h('form', { class: 'card search' }, h('label', {}, 'Subject', subject), h('label', {}, 'Account', account), h('button', { class: 'primary' }, 'Find receivers'));
  const result = h('div', {}, answer());
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    change({ subject: subject.value.trim(), account: account.value.trim(), offset: '', q: '' });
    result.replaceChildren(answer());
  });
  return { elements: [form, result] };
}
