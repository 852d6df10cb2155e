// Answers: which servers are connected, and how well?

import { minor, number, text } from '../columns.js';
import { h, render } from '../dom.js';
import { age, bytes, count, duration, none, plural } from '../format.js';
import { now } from '../samples.js';
import { fullTable } from '../table.js';
import { badge, empty, name, twoLines } from '../widgets.js';

/** @import { JetStream, Meta, Peer, Server } from '../api.js' */
/** @import { Page } from '../main.js' */

/**
 * @param {string} title
 * @param {HTMLElement} state
 * @param {[string, string][]} facts
 */
function member(title, state, facts) {
  return h('section', { class: 'card member' }, h('div', { class: 'card-head' }, h('h2', {}, name(title)), state),
    h('dl', {}, ...facts.flatMap(([term, value]) => [h('dt', {}, term), h('dd', {}, value)])));
}

/** @param {Server} server */
function self(server) {
  return member(server.name, badge('plain', 'this server'), [
    ['Cluster', server.cluster], ['Clients', count(server.connections)], ['Up for', age(now() - Date.parse(server.start))], ['Version', server.version],
  ]);
}

/** @param {Peer} peer */
function other(peer) {
  if (peer.routes === 0) return member(peer.name, badge('critical', 'lost'), [['Last seen', `${age(now() - Date.parse(peer.seen))} ago`]]);
  return member(peer.name, badge('good', plural(peer.routes, 'route')), [
    ['Round trip', duration(peer.rtt)], ['Waiting', bytes(peer.pending)], ['Received', bytes(peer.in_bytes)], ['Sent', bytes(peer.out_bytes)],
  ]);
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
    ['Streams led here', `${count(js.led)} of ${count(js.streams)}`], ['Elections won', count(js.elections)],
  ]);
}

/** @returns {Page} */
export function cluster() {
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
    elements: [members, table.element],
    update({ server, peers, jetstream }) {
      members.hidden = !server.cluster;
      render(members, self(server), ...peers.map(other), jetstream?.meta && replication(jetstream, jetstream.meta));
    },
    refresh: table.refresh,
  };
}
