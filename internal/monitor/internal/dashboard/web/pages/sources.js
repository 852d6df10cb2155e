// Answers: which edge is not being copied, and why?

import { minor, number, text } from '../columns.js';
import { h } from '../dom.js';
import { age, count } from '../format.js';
import { fullTable } from '../table.js';
import { badge, empty, jetStreamOff, name, twoLines } from '../widgets.js';
import { natsCommand } from './connections.js';

/** @import { Status } from '../api.js' */
/** @import { Page } from '../main.js' */
/** @import { Tone } from '../widgets.js' */

/** @type {Record<string, Tone>} */
const tones = { blocked: 'critical', 'not connected': 'warning', 'up to date': 'good' };

/** @param {number} nanoseconds */
const since = (nanoseconds) => age(nanoseconds / 1e6);

/**
 * @param {Status} first
 * @returns {Page}
 */
export function sources(first) {
  if (!first.server.jetstream) return { elements: [h('section', { class: 'card' }, jetStreamOff())] };
  const table = fullTable('sources', {
    source: 'sources', sort: '-lag',
    columns: [
      text('name', 'Origin', (row) => twoLines(name(row.name), row.place, row.filter)),
      text('stream', 'Copied into', (row) => twoLines(name(row.stream), row.account, row.kind)),
      text('state', 'State', (row) => twoLines(badge(tones[row.state] ?? 'plain', row.state), row.error, row.gap && `missed ${row.gap}`)),
      number('lag', 'Lag', count, 'Messages that the origin had left to copy when it was last heard'),
      minor(number('age', 'Newest', since, 'Age of the newest copied message, by the clock of the origin')),
      minor(number('silent', 'Silent', since, 'Time since the origin was last heard')),
      minor(number('missed', 'Missed', count, 'Sequences that the origin has removed before they were copied')),
    ],
    empty: () => empty('No stream copies another', 'This list has the mirrors and sources of the streams that this server leads. Create one:', natsCommand('stream add ALL --source ORDERS --defaults')),
  });
  return { elements: [table.element], refresh: table.refresh };
}
