// Answers: are the loops and shards evenly used, and on which CPUs? Where does the memory go?

import { chart } from '../chart.js';
import { minor, number, plainTable, text } from '../columns.js';
import { h, render } from '../dom.js';
import { bytes, count, duration, percent, rate } from '../format.js';
import { link } from '../route.js';
import { last, rates, total, values } from '../samples.js';
import { card, gauge } from '../widgets.js';

/** @import { Server, Status } from '../api.js' */
/** @import { Page } from '../main.js' */
/** @typedef {'loops' | 'shards'} Kind */

/** With more workers than this, the chart shows only the busiest, the mean and the idlest. */
const linesMax = 6;
/** A turn counts as long from this many nanoseconds on. */
const longTurn = 2e6;

/**
 * @param {Kind} kind
 * @param {number} i
 */
const use = (kind, i) => rates((s) => (s[kind][i]?.busy ?? 0) / 1e9).map((p) => ({ ...p, value: Math.min(p.value, 1) }));

/**
 * @param {Kind} kind
 * @param {Server} server
 */
function useSeries(kind, server) {
  const all = server[kind].map((worker, i) => ({ name: `#${worker.id}`, points: use(kind, i) }));
  if (all.length <= linesMax) return all;
  /** @type {[string, (uses: number[]) => number][]} */
  const summaries = [['Busiest', (uses) => Math.max(...uses)], ['Mean', (uses) => uses.reduce((a, b) => a + b) / uses.length], ['Idlest', (uses) => Math.min(...uses)]];
  return summaries.map(([name, combine]) => ({ name, points: all[0].points.map(({ time }, k) => ({ time, value: combine(all.map((s) => s.points[k].value)) })) }));
}

/**
 * @param {Kind} kind
 * @param {Server} server
 */
function workerTable(kind, server) {
  const ofLoops = kind === 'loops';
  const rows = server[kind].map((worker, i) => ({
    ...worker,
    use: last(use(kind, i)) ?? 0,
    rate: last(rates((s) => (s[kind][i] ? total(s[kind][i].turns) : 0))),
    long: total({ ...worker.turns, counts: worker.turns.counts?.filter((_, k) => (worker.turns.bounds?.[k - 1] ?? 0) >= longTurn) ?? null }),
  }));
  return plainTable([
    text('id', ofLoops ? 'Loop' : 'Shard', (row) => (ofLoops ? `#${row.id}` : h('a', { href: link('streams', { 'is.shard': `${row.id}`, sort: '-rate' }), title: 'The streams of this shard' }, `#${row.id}`))),
    ...(ofLoops || rows.some((row) => row.cpu >= 0) ? [text('cpu', 'CPU', (row) => (row.cpu < 0 ? 'any' : `CPU ${row.cpu}`))] : []),
    { ...number('use', 'Busy', percent, 'Share of the time in turns'), cell: (row) => gauge(row.use) },
    ...(ofLoops ? [minor(number('connections', 'Connections', count)), minor(number('stalls', 'Stalls', count, 'Times that a publisher was not read because a receiver was slow'))] : []),
    minor(number('rate', 'Turns', rate)), minor(number('long', 'Turns of 2 ms or more', count, 'Since the start')), number('longest_turn', 'Longest turn', duration, 'Since the start'),
  ], rows);
}

/** @param {Server} server */
function memoryTable({ budget }) {
  const rows = (budget.uses ?? []).filter((u) => u.bytes > 0 || u.class === 'unaccounted').map((u) => ({ ...u, share: Math.min(u.bytes / budget.size, 1) }));
  return plainTable([
    text('use', 'Use', (row) => row.use.replaceAll('_', ' ')), text('class', 'Class', (row) => row.class), number('bytes', 'Memory', bytes),
    { ...number('share', 'Share', percent, `Of the budget of ${bytes(budget.size)}`), cell: (row) => gauge(row.share) },
  ], rows);
}

/**
 * @param {Status} first
 * @returns {Page}
 */
export function loops(first) {
  let { server } = first;
  const share = { format: percent, least: 0.1 };
  const charts = [
    chart('Use of the event loops', share, () => useSeries('loops', server)),
    server.jetstream
      ? chart('Use of the shards', share, () => useSeries('shards', server))
      : chart('Memory', { format: bytes, least: 1024, binary: true }, () => [{ name: 'Resident', points: values((s) => s.memory) }, { name: 'Outbound', points: values((s) => s.outbound) }]),
  ];
  const [loopTable, shardTable, budgetTable] = [h('div'), h('div'), h('div')];
  const pinned = server.loops.some((loop) => loop.cpu >= 0);
  const about = h('span', { class: 'note' }, `Engine ${server.engine}. Polling: ${server.polling}.`,
    first.links > 0 && ' Links to other servers have loops of their own, with the highest numbers.', !pinned && ' --pin-cpus pins each loop to a CPU.');
  return {
    elements: [
      h('div', { class: 'pair' }, ...charts.map((c) => c.element)), card('Event loops', about, loopTable),
      ...(server.jetstream ? [card('Shards of JetStream', null, shardTable)] : []),
      card('Memory budget', null, budgetTable),
    ],
    update(status) {
      server = status.server;
      for (const c of charts) c.update();
      render(loopTable, workerTable('loops', server));
      render(shardTable, workerTable('shards', server));
      render(budgetTable, memoryTable(server));
    },
  };
}
