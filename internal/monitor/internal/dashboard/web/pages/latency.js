// Answers: when was the server slow in the last hour, and why?

import { getLatency } from '../api.js';
import { chart } from '../chart.js';
import { minor, number, plainTable, text } from '../columns.js';
import { h, render } from '../dom.js';
import { age, clock, duration, none } from '../format.js';
import { now } from '../samples.js';
import { badge, card, empty } from '../widgets.js';

/** @import { Latency, Measure, SlowEvent, Status } from '../api.js' */
/** @import { Page } from '../main.js' */
/** @import { Point } from '../samples.js' */

/** @type {Record<string, string>} */
const causes = { disk: 'Slow disk', quorum: 'Slow followers', shard: 'Busy shard', throttled: 'CPU quota', paused: 'Process paused' };

/**
 * Returns one percentile of a measure over time. The server leaves idle intervals out, and the line falls to 0 there.
 * @param {Latency} figures
 * @param {Measure} measure
 * @param {'p50' | 'p99' | 'p999'} percentile
 * @returns {Point[]}
 */
function points({ history, interval }, measure, percentile) {
  const step = interval / 1e6;
  const known = (history ?? []).map((point) => ({ time: Date.parse(point.end), value: point[measure]?.[percentile] ?? 0 }));
  return known.flatMap((point, i) => {
    const idleBefore = i === 0 || point.time - known[i - 1].time > 2 * step;
    const idleAfter = (known[i + 1]?.time ?? now()) - point.time > 2 * step;
    return [...(idleBefore ? [{ time: point.time - step, value: 0 }] : []), point, ...(idleAfter ? [{ time: point.time + step, value: 0 }] : [])];
  });
}

/** @param {SlowEvent[]} events */
function eventTable(events) {
  if (events.length === 0) {
    return empty('Nothing was slow in the last hour', 'This list shows publishes that took 100 ms or more, and times in which the process stood still.');
  }
  return plainTable([
    text('start', 'Began', (row) => clock(Date.parse(row.start))),
    minor(text('end', 'Lasted', (row) => age(Math.max(Date.parse(row.end) - Date.parse(row.start), 1000)))),
    text('cause', 'Cause', (row) => badge('warning', causes[row.cause] ?? row.cause)),
    minor(number('longest', 'Longest delay', duration)),
    text('text', 'Worst case', (row) => h('span', { class: 'sentence' }, row.text)),
  ], [...events].reverse());
}

/**
 * @param {Status} first
 * @returns {Page}
 */
export function latency(first) {
  /** @type {Latency} */
  let figures = { interval: 0, history: null, events: null };
  // A time of 0 means that nothing was measured.
  const scale = { format: (/** @type {number} */ n) => (n === 0 ? none : duration(n)), least: 1e5 };
  /** @param {Measure} measure */
  const percentiles = (measure) => () => [
    { name: 'p50', points: points(figures, measure, 'p50') },
    { name: 'p99', points: points(figures, measure, 'p99') },
    { name: 'p99.9', points: points(figures, measure, 'p999') },
  ];
  /** @param {'p50' | 'p99'} percentile */
  const stages = (percentile) => () => [
    { name: 'Queue', points: points(figures, 'queue', percentile) },
    { name: 'Fsync', points: points(figures, 'fsync', percentile) },
    { name: 'Quorum', points: points(figures, 'quorum', percentile) },
  ];
  const rows = !first.server.jetstream ? [] : [
    [chart('Publishes', scale, percentiles('publish')), chart('API requests', scale, percentiles('api'))],
    [chart('Stages of a publish, p50', scale, stages('p50')), chart('Stages of a publish, p99', scale, stages('p99'))],
  ];
  const events = h('div');
  const about = h('span', { class: 'note' }, 'Of this server. A publish counts on the leader of its stream.');
  return {
    elements: [...rows.map((charts) => h('div', { class: 'pair' }, ...charts.map((c) => c.element))), card('Slow events', about, events)],
    async refresh() {
      try {
        figures = await getLatency();
      } catch {
        return; // the request for the status reports that the server does not answer
      }
      for (const c of rows.flat()) c.update();
      render(events, eventTable(figures.events ?? []));
    },
  };
}
