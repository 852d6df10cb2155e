// Answers: which streams and consumers of the cluster have a problem?

import { minor, text } from '../columns.js';
import { h } from '../dom.js';
import { fullTable } from '../table.js';
import { badge, empty, name, twoLines } from '../widgets.js';

/** @import { Page } from '../main.js' */

/** @returns {Page} */
export function affected() {
  const table = fullTable('streams', {
    source: 'affected', sort: 'severity',
    columns: [
      text('stream', 'Stream', (row) => twoLines(name(row.stream), row.account, row.consumer && `consumer ${row.consumer}`)),
      text('problem', 'Problem', (row) => h('span', { class: 'sentence' }, row.problem)),
      minor(text('severity', 'Severity', (row) => badge(row.severity, row.severity))),
      minor(text('server', 'Reported by', (row) => name(row.server))),
    ],
    empty: () => empty('No stream has a problem', 'This list has the streams and consumers that the findings of the whole cluster name.'),
  });
  return { elements: [table.element], refresh: table.refresh };
}
