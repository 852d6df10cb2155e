// Answers: is the disk filling, and by which stream?

import { chart } from '../chart.js';
import { minor, number, text } from '../columns.js';
import { h, render } from '../dom.js';
import { age, byteRate, bytes, count, duration, none, rate, signed } from '../format.js';
import { link } from '../route.js';
import { latest, means, surveyed } from '../samples.js';
import { fullTable } from '../table.js';
import { badge, card, empty, gauge, jetStreamOff, meter, name, twoLines } from '../widgets.js';
import { natsCommand } from './connections.js';

/** @import { JetStream, Row, Status } from '../api.js' */
/** @import { Page } from '../main.js' */
/** @import { Table } from '../table.js' */
/** @import { Tone } from '../widgets.js' */

const stream = text('name', 'Stream', (row) =>
  twoLines(name(row.name, link('consumers', { 'is.stream': row.name, 'is.account': row.account })), row.account, row.subjects, row.origins && `copies ${row.origins}`));
const size = number('bytes', 'Size', bytes);
const growth = number('growth', 'Growth', signed(byteRate), 'Change of the size per second');
/** @type {Record<string, Tone>} */
const replicaTones = { current: 'good', degraded: 'warning', leaderless: 'critical' };
const replicas = text('replicas', 'Replicas', (row) => twoLines(badge(replicaTones[row.replicas] ?? 'plain', row.replicas), row.missing > 0 ? `${row.missing} missing` : '', row.behind && `behind: ${row.behind}`, row.leader && `led by ${row.leader}`));
const replicaLag = number('replica_lag', 'Replica lag', count, 'Committed entries that the slowest replica lacks; only the leader knows them');
const shard = { ...number('shard', 'Shard', count, 'The worker of JetStream that runs the stream'), cell: (/** @type {Row} */ row) => `#${row.shard}` };

function noStreams() {
  const js = latest()?.jetstream;
  if (!js) return empty('The streams are unknown', 'JetStream has not answered yet.');
  if (js.meta && !js.meta.leader) return empty('The streams are unknown', 'This server has no meta leader, so it cannot open its streams. Start the servers that are down.');
  if (js.meta) return empty('This server holds no streams', 'The other servers of the cluster may have some.');
  return empty('There are no streams', 'A stream stores the messages of its subjects. Create one:', natsCommand("stream add ORDERS --subjects 'orders.>' --defaults"));
}

/** @type {Table} */
export const largestStreams = {
  source: 'streams', sort: '-bytes', columns: [stream, size, minor(growth)],
  empty: () => empty('No messages are stored', 'Streams appear here when they have messages.'),
};

/** @type {Table} */
export const laggingReplicas = {
  source: 'streams', sort: '-replica_lag', columns: [stream, replicas, replicaLag],
  empty: () => empty('No replica lags', 'This list has the streams that this server leads. The dashboards of the other servers have the rest.'),
};

/** The time in milliseconds over which growth is measured for a forecast. */
const forecastSpan = 10_000;

/**
 * Says when the streams will reach their limit or fill the disk.
 * @param {JetStream} js
 */
function forecast(js) {
  const all = surveyed((survey) => survey.storage);
  // Growth counts from the last purge or other large drop.
  const sizes = all.slice(Math.max(all.findLastIndex((p, i) => i > 0 && p.value < 0.9 * all[i - 1].value), 0));
  const span = (sizes.at(-1)?.time ?? 0) - sizes[0].time;
  if (js.disk?.full) return 'The disk is full. New messages are refused.';
  if (span < forecastSpan) return 'Measuring the growth…';
  const grown = js.storage - sizes[0].value;
  if (grown <= 0) return `Streams have not grown in the last ${age(span)}.`;
  const room = Math.min(js.storage_max - js.storage, js.disk?.free ?? Infinity);
  const left = (room / grown) * span;
  return `Streams grow by ${byteRate((1000 * grown) / span)}. At that rate there is room for ${left > 365 * 864e5 ? 'more than a year' : age(left)}.`;
}

/**
 * @param {JetStream} js
 * @param {string} fsync
 */
function space(js, fsync) {
  return [
    js.disk && meter('Disk', js.disk.size - js.disk.reserved - js.disk.free, js.disk.size - js.disk.reserved, bytes),
    meter('Streams in files', js.storage, js.storage_max, bytes),
    meter('Streams in memory', js.memory, js.memory_max, bytes),
    h('p', { class: 'note' }, forecast(js)),
    h('p', { class: 'note' }, fsync === 'always' ? 'Each acknowledgement waits for an fsync.' : `Acknowledgements do not wait for the fsync, which runs every ${fsync}.`),
  ];
}

/**
 * @param {Status} first
 * @returns {Page}
 */
export function streams(first) {
  if (!first.server.jetstream) return { elements: [h('section', { class: 'card' }, jetStreamOff())] };
  const meters = h('div', { class: 'meters' });
  const syncs = chart('Mean latency of the disk', { format: duration, least: 1e6 }, () => [
    { name: 'Sync', points: means((js) => js.log.syncs) }, { name: 'Commit', points: means((js) => js.log.commits) },
  ]);
  const table = fullTable('streams', {
    source: 'streams', sort: '-bytes', empty: noStreams,
    columns: [
      stream, ...(first.jetstream?.meta ? [replicas, minor(replicaLag)] : []), minor(text('storage', 'Storage', (row) => row.storage)), size, minor(growth),
      minor(number('msgs', 'Messages', count)), minor(number('rate', 'New', rate, 'New messages per second')),
      { ...number('used', 'Of its limit', count, 'Use of max_bytes or max_msgs'), cell: (row) => (row.used < 0 ? h('span', { class: 'faint' }, none) : gauge(row.used, false)) },
      minor(number('origin_lag', 'To copy', count, 'Messages of mirrored or sourced streams that are not copied yet')), minor(number('consumers', 'Consumers', count, 'Only the leader counts them')), minor(shard),
    ],
  });
  return {
    elements: [h('div', { class: 'pair' }, card('Space', null, meters), syncs.element), table.element],
    update({ jetstream, server }) {
      if (jetstream) render(meters, ...space(jetstream, server.fsync));
      syncs.update();
    },
    refresh: table.refresh,
  };
}
