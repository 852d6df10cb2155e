// Keeps the answers of the last ten minutes, and turns them into series for charts.

/** @import { Histogram, JetStream, Server, Status } from './api.js' */
/** @typedef {{time: number, value: number}} Point The time is in Unix milliseconds. */

/** The time in milliseconds for which answers are kept. */
const kept = 600_000;

/** @type {{time: number, status: Status}[]} */
let samples = [];

/** @param {Status} status */
export function record(status) {
  const time = Date.parse(status.server.now);
  // The counters of a restarted server begin at zero.
  samples = samples.filter((s) => s.status.server.id === status.server.id && s.time > time - kept && s.time < time);
  samples.push({ time, status });
}

/** Returns the newest answer. */
export const latest = () => samples.at(-1)?.status;

/** Returns the server's time at the newest answer. The clock of the browser may differ. */
export const now = () => samples.at(-1)?.time ?? Date.now();

/**
 * Returns the values of a figure.
 * @param {(server: Server) => number} pick
 * @returns {Point[]}
 */
export const values = (pick) => samples.map(({ time, status }) => ({ time, value: pick(status.server) }));

/**
 * @template T
 * @param {{time: number, of: T}[]} list
 * @param {(now: T, before: T, seconds: number) => number} compute
 * @returns {Point[]}
 */
function between(list, compute) {
  return list.slice(1).map(({ time, of }, i) => ({ time, value: compute(of, list[i].of, (time - list[i].time) / 1000) }));
}

/**
 * Returns the growth per second of a counter.
 * @param {(server: Server) => number} pick
 */
export function rates(pick) {
  const list = samples.map((s) => ({ time: s.time, of: pick(s.status.server) }));
  return between(list, (after, before, seconds) => Math.max(after - before, 0) / seconds);
}

/** Returns each survey of JetStream once. Several answers may have the same one. */
function surveys() {
  return samples.flatMap(({ status: { jetstream } }, i) =>
    jetstream && jetstream.at !== samples[i - 1]?.status.jetstream?.at ? [{ time: Date.parse(jetstream.at), of: jetstream }] : [],
  );
}

/**
 * Returns the values of a figure of JetStream.
 * @param {(js: JetStream) => number} pick
 * @returns {Point[]}
 */
export const surveyed = (pick) => surveys().map(({ time, of }) => ({ time, value: pick(of) }));

/**
 * Returns the mean of the durations that a histogram has gained from one survey to the next. A period without
 * any has no point.
 * @param {(js: JetStream) => Histogram} pick
 */
export function means(pick) {
  return between(surveys(), (after, before) => {
    const gained = total(pick(after)) - total(pick(before));
    return gained > 0 ? (pick(after).sum - pick(before).sum) / gained : NaN;
  }).filter((p) => !Number.isNaN(p.value));
}

/** @param {Histogram} histogram */
export const total = (histogram) => (histogram.counts ?? []).reduce((sum, n) => sum + n, 0);

/**
 * Returns the newest value of a series.
 * @param {Point[]} points
 */
export const last = (points) => points.at(-1)?.value;
