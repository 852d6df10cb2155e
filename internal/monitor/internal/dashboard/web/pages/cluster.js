// Answers: which servers are connected, and how well? Who leads, and which replica lags?

import { minor, number, text } from '../columns.js';
import { h, render } from '../dom.js';
import { age, bytes, count, duration, none, plural } from '../format.js';
import { now } from '../samples.js';
import { fullTable, topList } from '../table.js';
import { badge, empty, name, twoLines } from '../widgets.js';
import { laggingReplicas } from './streams.js';

/** @import { JetStream, Meta, Peer, Server, Status } from '../api.js' */
/** @import { Page } from '../main.js' */

/**
 * @param {string} title
 * @param {HTMLElement} state
 * @param {[string, string][]} facts
 * @param {string} [dashboard] Its URL.
 */
function member(title, state, facts, dashboard) {
  return h('section', { class: 'card member' }, h('div', { class: 'card-head' }, h('h2', {}, name(title, dashboard)), state),
    h('dl', {}, ...facts.flatMap(([term, value]) => [h('dt', {}, term), h('dd', {}, value)])));
}

/**
 * Returns the facts about a server's part in a JetStream cluster.
 * @param {string} server Its name.
 * @param {JetStream | null} js
 * @returns {[string, string][]}
 */
function leads(server, js) {
  if (!js?.meta) return [];
  const streams = new Map(Object.entries(js.leaders ?? {})).get(server) ?? 0;
  return [['Leads', plural(streams, 'stream') + (js.meta.leader === server ? ', meta group' : '')]];
}

/**
 * @param {Server} server
 * @param {JetStream | null} js
 */
function self(server, js) {
  return member(server.name, badge('plain', 'this server'), [
    ['Cluster', server.cluster], ['Clients', count(server.connections)], ['Up for', age(now() - Date.parse(server.start))], ['Version', server.version],
    ...leads(server.name, js),
  ]);
}

/**
 * @param {Peer} peer
 * @param {JetStream | null} js
 */
function other(peer, js) {
  if (peer.state === 'lost') {
    const seen = peer.last_seen ? `${age(now() - Date.parse(peer.last_seen))} ago` : 'not since this start';
    return member(peer.name, badge('critical', 'lost'), [['Last seen', seen]]);
  }
  const trouble = peer.state === 'silent' ? 'does not answer' : peer.offline && 'JetStream offline';
  return member(peer.name, trouble ? badge('critical', trouble) : badge('good', plural(peer.routes, 'route')), [
    ['Round trip', duration(peer.rtt)], ['Waiting', bytes(peer.pending)], ['Received', bytes(peer.in_bytes)], ['Sent', bytes(peer.out_bytes)],
    ['Address', peer.address ?? none], ['Version', peer.version ?? none], ...leads(peer.name, js),
  ], peer.dashboard);
}

/**
 * @param {JetStream} js
 * @param {Meta} meta
 */
function replication(js, meta) {
  const offline = (meta.replicas ?? []).filter((replica) => replica.offline).length;
  const state = !meta.leader ? badge('critical', 'no leader') : offline ? badge('warning', `${offline} offline`) : badge('good', 'all online');
  return member('JetStream', state, [
    ['Meta leader', meta.leader ?? none], ['Quorum', `${meta.quorum_needed} of ${meta.cluster_size}`],
    ['Streams led here', `${count(js.led)} of ${count(js.streams)}`], ['Elections won', count(js.elections)], ['Repairs', count(js.repairs)],
  ]);
}

/**
 * @param {Status} first
 * @returns {Page}
 */
export function cluster(first) {
  const lists = first.jetstream?.meta ? [topList('Replicas with the most lag', laggingReplicas)] : [];
  const members = h('div', { class: 'members' });
  const table = fullTable('links', {
    source: 'links', sort: 'remote',
    columns: [
      text('remote', 'Other end', (row) => twoLines(name(row.remote), row.address, row.account)), text('kind', 'Kind', (row) => row.kind),
      number('rtt', 'RTT', duration, 'Round-trip time'), minor(number('pending', 'Waiting', bytes, 'Bytes that the other end has not read yet')),
      minor(number('subscriptions', 'Subs', count, 'Subscriptions of the other end')),
      minor(number('in_msgs', 'Messages in', count)), minor(number('in_bytes', 'Data in', bytes)), minor(number('out_msgs', 'Messages out', count)), minor(number('out_bytes', 'Data out', bytes)),
    ],
    empty: () => empty('No other server is connected', 'Routes, gateways and leaf nodes appear here. The blocks cluster, gateway and leafnodes of the configuration set them up.'),
  });
  return {
    elements: [members, ...lists.map((list) => list.element), table.element],
    update({ server, peers, jetstream }) {
      members.hidden = !server.cluster;
      render(members, self(server, jetstream), ...peers.map((peer) => other(peer, jetstream)), jetstream?.meta && replication(jetstream, jetstream.meta));
    },
    refresh: () => Promise.all([table, ...lists].map((part) => part.refresh())),
  };
}
