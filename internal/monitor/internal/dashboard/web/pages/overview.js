// Answers: is the server healthy, and if not, why?

import { chart } from '../chart.js';
import { h, render, svg } from '../dom.js';
import { byteRate, bytes, compact, count, none, percent, plural, rate } from '../format.js';
import { link } from '../route.js';
import { last, rates } from '../samples.js';
import { topList } from '../table.js';
import { name, tile } from '../widgets.js';
import { slowReceivers, topSenders } from './connections.js';
import { mostBehind } from './consumers.js';
import { largestStreams } from './streams.js';

/** @import { ClientAccess, Finding, Status } from '../api.js' */
/** @import { Child } from '../dom.js' */
/** @import { Page } from '../main.js' */

const icons = { good: 'm6.5 10.2 2.5 2.5 4.5-5', warning: 'M10 6v4.5M10 13.6v.1', critical: 'm7.3 7.3 5.4 5.4m0-5.4-5.4 5.4' };

/**
 * @param {keyof typeof icons} tone
 * @param {string} title
 * @param {string} advice
 * @param {{reporter?: Child, list?: Child, details?: string}} more details is a URL.
 */
function verdict(tone, title, advice, { reporter, list, details } = {}) {
  return h('li', { class: tone },
    svg('svg', { viewBox: '0 0 20 20', role: 'img', 'aria-label': tone }, svg('circle', { cx: 10, cy: 10, r: 8 }), svg('path', { d: icons[tone] })),
    h('div', {}, h('strong', {}, title), h('p', {}, advice), list, reporter),
    details && h('a', { href: details }, 'Details'));
}

/**
 * Names the first streams or consumers of a finding, with a link to all.
 * @param {Finding} finding
 */
function affectedList({ affected = [], count: all, kind, server = '' }) {
  return all > 0 && h('div', { class: 'affected' },
    ...affected.map((a) => h('div', {}, name([a.account, a.stream, a.consumer].filter(Boolean).join(' > ')), h('span', {}, `: ${a.problem}`))),
    all > affected.length && h('a', { href: link('affected', { 'is.kind': kind, ...(server && { 'is.server': server }) }) }, `Show all ${count(all)}`));
}

/**
 * The details of a finding are on the dashboard of the member that reports it.
 * @param {Finding} finding
 * @param {Status} status
 */
function findingItem(finding, { server, peers }) {
  const peer = peers.find((p) => p.name === finding.server);
  const dashboard = peer ? peer.dashboard : '';
  return verdict(finding.critical ? 'critical' : 'warning', finding.title, finding.advice, {
    reporter: server.cluster && finding.server && h('small', {}, 'Reported by ', name(finding.server, dashboard), peer?.address && ` at ${peer.address}`),
    list: affectedList(finding),
    details: dashboard !== undefined && finding.link.startsWith('#/') ? dashboard + finding.link : '',
  });
}

/** @param {Status} status */
function verdicts(status) {
  const { findings, peers } = status;
  if (findings.length > 0) return findings.map((finding) => findingItem(finding, status));
  const unchecked = peers.filter((peer) => peer.state !== 'answering').map((peer) => peer.name).join(', ');
  if (unchecked) return [verdict('good', 'The servers that report are in order', `These run a release that does not report: ${unchecked}.`)];
  return [verdict('good', 'Everything is in order', 'The health check passes, no link is lost, nobody is stalled, and no limit is near.')];
}

/** @param {Status} status */
function tiles({ server, jetstream }) {
  const cpu = server.cpu_time > 0 ? last(rates((s) => s.cpu_time / 1e9)) : undefined;
  const received = last(rates((s) => s.in_msgs));
  return [
    tile('Connections', count(server.connections), server.mqtt ? plural(server.mqtt_sessions, 'MQTT session') : plural(server.subscriptions, 'subscription'), link('connections')),
    tile('Messages in', received === undefined ? none : rate(received), `${compact(server.in_msgs)} since the start`, link('connections')),
    tile('Slow consumers', count(server.slow_consumers), 'since the start', link('closed', { q: 'slow' })),
    tile('Streams', jetstream ? count(jetstream.streams) : none, jetstream ? plural(jetstream.consumers, 'consumer') : !server.jetstream && 'JetStream is off', link('streams')),
    tile('CPU', cpu === undefined ? none : percent(cpu), 'of one core', link('loops')),
    tile('Memory', bytes(server.memory), server.memory_limit > 0 ? `limit ${bytes(server.memory_limit)}` : 'resident', link('loops')),
  ];
}

/**
 * Returns the tiles of the parts that are off by default.
 * @param {Status} status
 */
function accessTiles({ server: { access } }) {
  const requests = last(rates((s) => responses(s.access, 0)));
  return [
    access.http && tile('HTTP requests', requests === undefined ? none : rate(requests), `${compact(responses(access, 0))} since the start, ${compact(responses(access, 400))} refused`),
    access.http && tile('Open events', count(access.open_events), 'readers over HTTP', link('connections', { q: 'http' })),
    access.oidc && tile('Refused tokens', count(access.refused_tokens), 'the log has the reasons'),
    access.rate_limits && tile('Slowed clients', count(access.slowed_clients), 'by rate_limits, since the start'),
  ];
}

/**
 * Counts the responses of the HTTP API.
 * @param {ClientAccess} access
 * @param {number} least The lowest status that counts.
 */
const responses = (access, least) => Object.entries(access.responses ?? {}).reduce((sum, [status, n]) => sum + (Number(status) >= least ? n : 0), 0);

/**
 * @param {Status} first
 * @returns {Page}
 */
export function overview(first) {
  const [findings, figures] = [h('ul', { class: 'findings' }), h('div', { class: 'tiles' })];
  const charts = [
    chart('Messages', { format: rate, least: 10 }, () => [{ name: 'In', points: rates((s) => s.in_msgs) }, { name: 'Out', points: rates((s) => s.out_msgs) }]),
    chart('Data', { format: byteRate, least: 1024, binary: true }, () => [{ name: 'In', points: rates((s) => s.in_bytes) }, { name: 'Out', points: rates((s) => s.out_bytes) }]),
  ];
  const lists = [topList('Top senders', topSenders), topList('Slow receivers', slowReceivers)];
  if (first.server.jetstream) lists.push(topList('Consumers with the most lag', mostBehind), topList('Largest streams', largestStreams));
  return {
    elements: [findings, figures, h('div', { class: 'pair' }, ...[...charts, ...lists].map((part) => part.element))],
    update(status) {
      render(findings, ...verdicts(status));
      render(figures, ...tiles(status), ...accessTiles(status));
      for (const c of charts) c.update();
    },
    refresh: () => Promise.all(lists.map((list) => list.refresh())),
  };
}
