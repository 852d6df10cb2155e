// Answers: who sends most, who is slow, and why was a client disconnected?

import { ago, minor, number, text } from '../columns.js';
import { h } from '../dom.js';
import { byteRate, bytes, count, duration, rate } from '../format.js';
import { current, link } from '../route.js';
import { latest, values } from '../samples.js';
import { fullTable } from '../table.js';
import { badge, empty, name, twoLines } from '../widgets.js';

/** @import { Page } from '../main.js' */
/** @import { Table } from '../table.js' */

const client = text('name', 'Client', (row) => twoLines(name(row.name || (row.protocol.startsWith('leafnode') ? 'leaf node link' : 'unnamed')), row.id, row.address, row.library));
const account = minor(text('account', 'Account', (row) => twoLines(name(row.account), row.user, row.protocol)));
const sent = number('in_rate', 'Sends', rate, 'Messages per second from the client');
const sentBytes = number('in_byte_rate', 'Data in', byteRate);
const received = number('out_rate', 'Receives', rate, 'Messages per second to the client');
const pending = number('pending', 'Waiting', bytes, 'Bytes that the client has not read yet');

/** @param {string} command A sub-command of nats. */
export const natsCommand = (command) => `nats -s ${location.hostname}:${latest()?.server.port} ${command}`;

/** After this many answers the server has compared two surveys of its connections. */
const samplesForRates = 4;

/** @type {Table} */
export const topSenders = {
  source: 'connections', sort: '-in_rate', columns: [client, sent, minor(sentBytes)],
  empty: () => (values((s) => s.in_msgs).length < samplesForRates
    ? empty('Measuring…', 'The rates of clients need a few seconds.')
    : empty('Nobody is publishing', 'Clients appear here while they send messages.', natsCommand('pub hello world --count 100 --sleep 100ms'))),
};

/** @type {Table} */
export const slowReceivers = {
  source: 'connections', sort: '-pending', columns: [client, pending, minor(received)],
  empty: () => empty('All clients keep up', 'A client appears here when messages wait for it in the server.'),
};

/** @param {string} page */
function tabs(page) {
  return h('div', { class: 'tabs' }, ...[['connections', 'Open'], ['closed', 'Closed']].map(([target, label]) => {
    const tab = h('a', { href: link(target), 'aria-current': target === page && 'page' }, label);
    tab.addEventListener('click', () => { // the other tab keeps the filters
      tab.href = link(target, new URLSearchParams([...current().parameters].filter(([key]) => key === 'q' || key.startsWith('is.'))));
    });
    return tab;
  }));
}

/** @returns {Page} */
export function connections() {
  const table = fullTable('connections', {
    source: 'connections', sort: '-in_rate',
    columns: [
      client, account, sent, minor(sentBytes), received, minor(number('out_byte_rate', 'Data out', byteRate)), pending,
      minor(number('stalls', 'Stalls', count, 'Times that the server stopped reading the client because a receiver was slow')),
      minor(number('rate_pauses', 'Slowed', count, 'Times that a rate limit paused the client')),
      minor(number('subscriptions', 'Subs', count, 'Subscriptions')), minor(number('rtt', 'RTT', duration, 'Round-trip time')), minor(number('opened', 'Opened', ago)),
    ],
    empty: () => empty('No client is connected', 'Connect one, for example with the nats command:', natsCommand('sub hello')),
  }, tabs('connections'));
  return { elements: [table.element], refresh: table.refresh };
}

/** @returns {Page} */
export function closed() {
  const table = fullTable('connections', {
    source: 'closed', sort: '-closed',
    columns: [
      client, account, text('reason', 'Reason', (row) => badge(row.reason === 'Client Closed' ? 'plain' : 'warning', row.reason)),
      minor(number('in_msgs', 'Sent', count, 'Messages from the client')), minor(number('out_msgs', 'Received', count, 'Messages to the client')),
      minor(number('opened', 'Opened', ago)), number('closed', 'Closed', ago),
    ],
    empty: () => empty('No connection was closed yet', 'The last closed connections appear here with their reasons.'),
  }, tabs('closed'));
  return { elements: [table.element], refresh: table.refresh };
}
