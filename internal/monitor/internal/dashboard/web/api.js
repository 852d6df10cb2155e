// Asks the server. The types follow status.go and table.go; durations are nanoseconds.

/** @typedef {{bounds: number[] | null, counts: number[] | null, sum: number}} Histogram */
/** @typedef {{in_msgs: number, in_bytes: number, out_msgs: number, out_bytes: number}} Traffic */

/**
 * @typedef {object} Worker An event loop or a shard.
 * @property {number} id
 * @property {number} longest_turn
 * @property {number} busy The elapsed time of all turns.
 * @property {Histogram} turns
 * @property {number} cpu The CPU that it is pinned to, or -1.
 * @property {number} connections
 * @property {number} stalls
 */

/**
 * @typedef {Traffic & {
 *   id: string, name: string, version: string, nats_version: string, engine: string, cluster: string, port: number,
 *   start: string, now: string, jetstream: boolean, fsync: string, polling: string, cpu_time: number, memory: number, memory_limit: number,
 *   budget: { size: number, live_heap: number, uses: { class: string, use: string, bytes: number }[] | null },
 *   connections: number, connections_max: number, subscriptions: number, slow_consumers: number,
 *   outbound: number, outbound_limit: number, mqtt: boolean, mqtt_sessions: number, access: ClientAccess, loops: Worker[], shards: Worker[]
 * }} Server
 */

/**
 * @typedef {{
 *   http: boolean, oidc: boolean, rate_limits: boolean, responses: Record<string, number> | null,
 *   open_events: number, refused_tokens: number, slowed_clients: number
 * }} ClientAccess
 */

/**
 * @typedef {object} JetStream
 * @property {string} at The time of the survey.
 * @property {number} streams
 * @property {number} consumers
 * @property {number} msgs
 * @property {number} lag
 * @property {number} stalled
 * @property {number} memory
 * @property {number} memory_max
 * @property {number} storage
 * @property {number} storage_max
 * @property {{size: number, free: number, reserved: number, full: boolean} | null} disk
 * @property {{size: number, written: number, syncs: Histogram, commits: Histogram}} log
 * @property {Meta | null} meta The meta group; null without a cluster.
 * @property {number} led Streams that this server leads.
 * @property {number} elections Elections that this server has won.
 * @property {number} repairs Times that this server has fetched damaged data from its peers.
 * @property {Record<string, number>} [leaders] Streams of the cluster by the name of their leader.
 */

/**
 * @typedef {Traffic & {
 *   name: string, state: string, version?: string, last_seen?: string, address?: string, dashboard?: string,
 *   routes: number, rtt: number, pending: number, offline: boolean
 * }} Peer
 */

/** @typedef {{leader?: string, cluster_size: number, quorum_needed: number, replicas?: {name: string, offline?: boolean}[]}} Meta */
/** @typedef {{account: string, stream: string, consumer?: string, problem: string}} Affected */

/**
 * @typedef {object} Finding
 * @property {string} kind
 * @property {string} [server] The member that reports it. A finding about the whole cluster has none.
 * @property {boolean} critical
 * @property {string} title
 * @property {string} advice
 * @property {string} link A page in the dashboard of that member, or the empty string.
 * @property {Affected[]} [affected] The first few.
 * @property {number} count The number of all affected streams and consumers.
 */

/** @typedef {{server: Server, jetstream: JetStream | null, peers: Peer[], links: number, findings: Finding[]}} Status */

/** @typedef {Record<string, any>} Row Texts and numbers by the keys of the columns in tables.go. */
/** @typedef {{total: number, matched: number, offset: number, rows: Row[], left_out?: number, missing?: boolean}} Rows */

/** The time in milliseconds after which a request has failed. The server waits for its parts for less. */
const patience = 6000;

/** The server has understood a request and refuses it. The message is for the user. */
export class Refusal extends Error {}

/** @param {string} path */
async function get(path) {
  const response = await fetch(path, { signal: AbortSignal.timeout(patience) });
  if (response.status === 400) throw new Refusal((await response.text()).trim());
  if (!response.ok) throw new Error(`HTTP status ${response.status}`);
  return response.json();
}

/** @returns {Promise<Status>} */
export function getStatus() {
  return get('api/status');
}

/**
 * @param {string} table
 * @param {URLSearchParams} parameters
 * @returns {Promise<Rows>}
 */
export function getRows(table, parameters) {
  return get(`api/table/${table}?${parameters}`);
}

/** @typedef {{count: number, p50: number, p99: number, p999: number}} Percentiles */
/** @typedef {'publish' | 'queue' | 'fsync' | 'quorum' | 'api'} Measure */
/** @typedef {{start: string, end: string, cause: string, longest: number, text: string}} SlowEvent */
/** @typedef {{interval: number, history: ({end: string} & Partial<Record<Measure, Percentiles>>)[] | null, events: SlowEvent[] | null}} Latency */

/** @returns {Promise<Latency>} */
export function getLatency() {
  return get('api/latency');
}
