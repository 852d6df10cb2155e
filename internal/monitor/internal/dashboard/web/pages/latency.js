// Answers: when was the server slow in the last hour, and why?

import { getLatency } from '../api.js';
import { chart } from '../chart.js';
import { minor, number, plainTable, text } from '../columns.js';
import { h, render } from '../dom.js';
import { clock, duration, length, none } from '../format.js';
import { now } from '../samples.js';
import { badge, card, empty } from '../widgets.js';

/** @import { Latency, Measure, SlowEvent, Status } from '../api.js' */
/** @import { Period, Series } from '../chart.js' */
/** @import { Page } from '../main.js' */
/** @import { Point } from '../samples.js' */

/** @type {Record<string, string>} */
const causes = { paused: 'Process paused', throttled: 'CPU quota', disk: 'Slow disk', quorum: 'Slow followers', shard: 'Busy shard' };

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

/**
 * @param {SlowEvent} event
 * @returns {Period}
 */
const periodOf = (event) => ({ from: Date.parse(event.start), to: Date.parse(event.end) });

/**
 * Returns a series for each cause that has occurred. An event is a step as wide as the event, and as high as its longest delay.
 * @param {SlowEvent[]} events
 * @returns {Series[]}
 */
function delays(events) {
  return Object.entries(causes).flatMap(([cause, name]) => {
    const steps = events.filter((event) => event.cause === cause).flatMap((event) => {
      const { from, to } = periodOf(event);
      return [{ time: from, value: 0 }, { time: from, value: event.longest }, { time: to, value: event.longest }, { time: to, value: 0 }];
    });
    return steps.length > 0 ? [{ name, points: [...steps, { time: now(), value: 0 }] }] : [];
  });
}

/** @param {SlowEvent[]} events */
function eventTable(events) {
  if (events.length === 0) {
    return empty('Nothing was slow in the last hour', 'This list shows publishes that took 100 ms or more, and times in which the process stood still.');
  }
  return plainTable([
    text('start', 'Began', (row) => clock(Date.parse(row.start))),
    minor(text('end', 'Lasted', (row) => length(Date.parse(row.end) - Date.parse(row.start)))),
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
  const marked = () => (figures.events ?? []).map(periodOf);
  // A publish that waits in its socket during a pause is not timed yet, so only this chart has the length of the pause.
  const longest = chart('Longest delays', { ...scale, peaks: true }, () => delays(figures.events ?? []));
  const rows = !first.server.jetstream ? [] : [
    [chart('Publishes', scale, percentiles('publish'), marked), chart('API requests', scale, percentiles('api'), marked)],
    [chart('Stages of a publish, p50', scale, stages('p50'), marked), chart('Stages of a publish, p99', scale, stages('p99'), marked)],
  ];
  const events = h('div', { class: 'events' });
  const about = h('span', { class: 'note' }, 'Of this server. A publish counts on the leader of its stream.');
  const bands = h('p', { class: 'note' }, 'The bands below mark the slow events. The percentiles leave out the time for which a message has waited unread during a pause.');
  longest.element.hidden = bands.hidden = true;
  return {
    elements: [longest.element, card('Slow events', about, events), bands, ...rows.map((charts) => h('div', { class: 'pair' }, ...charts.map((c) => c.element)))],
    async refresh() {
      try {
        figures = await getLatency();
      } catch {
        return; // the request for the status reports that the server does not answer
      }
      longest.element.hidden = !figures.events?.length;
      bands.hidden = !figures.events?.length || rows.length === 0;
      for (const c of [longest, ...rows.flat()]) c.update();
      render(events, eventTable(figures.events ?? []));
    },
  };
}
