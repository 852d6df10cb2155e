// Answers: who holds this message, and since when?

import { minor, number, text } from '../columns.js';
import { h } from '../dom.js';
import { age, count } from '../format.js';
import { current, link } from '../route.js';
import { fullTable } from '../table.js';
import { badge, empty, name, twoLines } from '../widgets.js';

/** @import { Row } from '../api.js' */
/** @import { Page } from '../main.js' */

/** @param {Row} row */
function worker(row) {
  if (!row.kind) return twoLines('unknown', row.id);
  if (!row.kind.endsWith('client')) return twoLines(name(row.worker), `remote, by ${row.kind}`);
  const closed = row.kind !== 'client';
  return twoLines(name(row.worker || 'unnamed', link(closed ? 'closed' : 'connections', { 'is.id': row.id })), row.id, row.address, closed ? 'disconnected' : '');
}

/** @returns {Page} */
export function pending() {
  const { parameters } = current();
  const table = fullTable('messages', {
    source: 'pending', sort: '-age',
    columns: [
      text('worker', 'Worker', worker), number('seq', 'Message', String, 'Sequence in the stream'),
      number('age', 'Age', (nanoseconds) => age(nanoseconds / 1e6), 'Time since the first delivery'), minor(number('attempts', 'Attempts', count)),
      minor(text('state', 'State', (row) => badge(row.state === 'delivered' ? 'plain' : 'warning', row.state))),
    ],
    empty: (answer) => (answer?.missing
      ? empty('This server has no such consumer', 'Check the names. In a cluster, only the leader of a stream has this list.')
      : empty('No message waits for an acknowledgement', 'A message appears here from its delivery until its acknowledgement.')),
  });
  const about = h('p', { class: 'note' }, 'The unacknowledged messages of consumer ', name(parameters.get('consumer') ?? ''), ' of stream ', name(parameters.get('stream') ?? ''), '.');
  return { elements: [about, table.element], refresh: table.refresh };
}
