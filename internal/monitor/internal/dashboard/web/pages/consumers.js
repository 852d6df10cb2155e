// Answers: which consumer is falling behind?

import { chart } from '../chart.js';
import { ago, minor, number, text } from '../columns.js';
import { h } from '../dom.js';
import { age, compact, count, rate, signed } from '../format.js';
import { link } from '../route.js';
import { latest, surveyed } from '../samples.js';
import { fullTable } from '../table.js';
import { badge, empty, jetStreamOff, name, twoLines } from '../widgets.js';
import { natsCommand } from './connections.js';

/** @import { Status } from '../api.js' */
/** @import { Page } from '../main.js' */
/** @import { Table } from '../table.js' */
/** @import { Tone } from '../widgets.js' */

/** @type {Record<string, Tone>} */
const tones = { stalled: 'critical', 'gave up': 'warning', 'falling behind': 'warning', 'up to date': 'good' };

const consumer = text('name', 'Consumer', (row) =>
  twoLines(name(row.name, link('pending', { account: row.account, stream: row.stream, consumer: row.name })), row.stream, row.account, row.mode));
const state = text('state', 'State', (row) => twoLines(badge(tones[row.state] ?? 'plain', row.state), row.given_up > 0 ? `${count(row.given_up)} at max_deliver` : ''));
const lag = number('lag', 'Lag', count, 'Messages that are not delivered or not acknowledged');

/** @type {Table} */
export const mostBehind = {
  source: 'consumers', sort: '-lag', columns: [consumer, state, lag],
  empty: () => empty('No consumer is behind', 'A consumer appears here when messages wait for it.'),
};

function noConsumers() {
  if (latest()?.jetstream?.meta) return empty('This server leads no consumers', 'The consumers of a stream are on the dashboard of its leader.');
  return empty('There are no consumers', 'A consumer reads a stream and remembers its place. Create one:', natsCommand('consumer add ORDERS kitchen --pull --defaults'));
}

/**
 * @param {Status} first
 * @returns {Page}
 */
export function consumers(first) {
  if (!first.server.jetstream) return { elements: [h('section', { class: 'card' }, jetStreamOff())] };
  const total = chart('Lag of all consumers', { format: compact, least: 10 }, () => [{ name: 'Messages', points: surveyed((js) => js.lag) }]);
  const table = fullTable('consumers', {
    source: 'consumers', sort: '-lag',
    columns: [
      consumer, state, lag, minor(number('growth', 'Trend', signed(rate), 'Change of the lag per second')), minor(number('rate', 'Delivers', rate, 'Deliveries per second')),
      minor(number('ack_pending', 'Unacked', count, 'Delivered messages that are not acknowledged')),
      minor(number('oldest', 'Oldest', (nanoseconds) => age(nanoseconds / 1e6), 'Age of the oldest unacknowledged message')), minor(number('redelivered', 'Redelivered', count)),
      minor(number('waiting', 'Pulls', count, 'Pull requests that wait for messages')), minor(number('last_ack', 'Last ack', ago)),
    ],
    empty: noConsumers,
  });
  const about = h('p', { class: 'note', hidden: !first.jetstream?.meta }, 'This page has the consumers of the streams that this server leads. Streams names the leaders of the others.');
  return { elements: [total.element, about, table.element], update: total.update, refresh: table.refresh };
}
