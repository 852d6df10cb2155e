// Answers: which account causes the traffic?

import { minor, number, text } from '../columns.js';
import { bytes, count } from '../format.js';
import { link } from '../route.js';
import { latest } from '../samples.js';
import { fullTable } from '../table.js';
import { empty, name, twoLines } from '../widgets.js';

/** @import { Row } from '../api.js' */
/** @import { Page } from '../main.js' */

/**
 * A column with the use of JetStream and its limit.
 * @param {string} key
 * @param {string} title
 */
const usage = (key, title) => ({
  ...number(key, title, bytes, 'Size of the streams, and the limit of the account'),
  cell: (/** @type {Row} */ row) => bytes(row[key]) + (row[`${key}_max`] > 0 ? ` of ${bytes(row[`${key}_max`])}` : ''),
});

/** @returns {Page} */
export function accounts() {
  const table = fullTable('accounts', {
    source: 'accounts', sort: '-connections',
    columns: [
      text('name', 'Account', (row) => twoLines(name(row.name, link('connections', { 'is.account': row.name })), row.id === row.name ? '' : row.id)),
      number('connections', 'Connections', count), minor(number('leaf_nodes', 'Leaf nodes', count)), minor(number('subscriptions', 'Subs', count, 'Subscriptions')),
      ...(latest()?.server.jetstream ? [usage('storage', 'In files'), minor(usage('memory', 'In memory'))] : []),
      number('in_msgs', 'Messages in', count, 'Since the start'), minor(number('in_bytes', 'Data in', bytes, 'Since the start')),
      minor(number('out_msgs', 'Messages out', count, 'Since the start')), minor(number('out_bytes', 'Data out', bytes, 'Since the start')),
      minor(number('slow_consumers', 'Slow consumers', count, 'Since the start')),
    ],
    empty: () => empty('No account is loaded', 'An account appears here when its first client connects.'),
  });
  return { elements: [table.element], refresh: table.refresh };
}
