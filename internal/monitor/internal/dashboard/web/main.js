// Shows the page that the URL names, and asks the server again and again while the page is visible.

import { getStatus } from './api.js';
import { find, h, render } from './dom.js';
import { age, clock, plural } from './format.js';
import { accounts } from './pages/accounts.js';
import { affected } from './pages/affected.js';
import { cluster } from './pages/cluster.js';
import { closed, connections } from './pages/connections.js';
import { consumers } from './pages/consumers.js';
import { latency } from './pages/latency.js';
import { loops } from './pages/loops.js';
import { overview } from './pages/overview.js';
import { pending } from './pages/pending.js';
import { sources } from './pages/sources.js';
import { streams } from './pages/streams.js';
import { subjects } from './pages/subjects.js';
import { current, link } from './route.js';
import { latest, now, record } from './samples.js';
import { startTheme } from './theme.js';
import { empty } from './widgets.js';

/** @import { Status } from './api.js' */

/**
 * @typedef {object} Page
 * @property {HTMLElement[]} elements
 * @property {(status: Status) => void} [update] Shows a new status.
 * @property {() => Promise<unknown>} [refresh] Asks for the rows of its tables.
 */

/** @type {Map<string, {title: string, make: (status: Status) => Page, section?: string}>} */
const pages = new Map([
  ['', { title: 'Overview', make: overview }],
  ['affected', { title: 'Affected streams', make: affected, section: '' }],
  ['connections', { title: 'Connections', make: connections }],
  ['closed', { title: 'Connections', make: closed, section: 'connections' }],
  ['streams', { title: 'Streams', make: streams }],
  ['consumers', { title: 'Consumers', make: consumers }],
  ['pending', { title: 'Pending messages', make: pending, section: 'consumers' }],
  ['sources', { title: 'Sources', make: sources }],
  ['cluster', { title: 'Cluster', make: cluster }],
  ['latency', { title: 'Latency', make: latency }],
  ['loops', { title: 'Loops and shards', make: loops }],
  ['accounts', { title: 'Accounts', make: accounts }],
  ['subjects', { title: 'Subjects', make: subjects }],
]);
const unknown = { title: 'Not found', section: undefined, make: () => ({ elements: [empty('There is no such page', 'Choose one from the menu.')] }) };

/** Pauses in milliseconds between two requests for the status, and for the rows of tables. */
const statusPause = 1000;
const tablePause = 2000;

/** @type {Page | undefined} */
let page;
let paused = false;

function open() {
  const name = current().page;
  const { title, make, section = name } = pages.get(name) ?? unknown;
  const status = latest();
  find('h1').textContent = title;
  document.title = [title, status?.server.name, 'Peregrine'].filter(Boolean).join(' · ');
  for (const item of find('nav').querySelectorAll('a')) {
    item.ariaCurrent = item.hash === link(section) ? 'page' : null;
    if (item.ariaCurrent) find('nav').scrollLeft = item.offsetLeft - 100; // on a phone the menu is one line
  }
  if (!status) return;
  page = make(status);
  find('#page').replaceChildren(...page.elements);
  page.update?.(status);
  void page.refresh?.();
}

/**
 * @param {string} tone
 * @param {string} text
 */
function showHealth(tone, text) {
  find('#health').className = `badge ${tone}`;
  render(find('#health'), text);
}

/** @param {Status} status */
function show(status) {
  const { server, findings } = status;
  const restarted = latest()?.server.id !== server.id;
  record(status);
  find('#offline').hidden = true;
  find('#page').classList.remove('stale');
  render(find('#server'), server.name);
  find('#server').title = server.name;
  render(find('#about'), ...[`Version ${server.version}`, `NATS ${server.nats_version}`, `Up for ${age(now() - Date.parse(server.start))}`].map((line) => h('span', {}, line)));
  if (findings.length === 0) showHealth('good', 'Healthy');
  else if (findings[0].critical) showHealth('critical', 'Unhealthy');
  else showHealth('warning', plural(findings.length, 'warning'));
  if (restarted) open();
  else page?.update?.(status);
}

function showOffline() {
  const since = latest() ? `The figures below are from ${clock(now())}. ` : '';
  showHealth('critical', 'Unreachable');
  find('#offline').hidden = false;
  find('#page').classList.add('stale');
  render(find('#offline'), h('strong', {}, 'The server does not answer.'), ` ${since}Check that it runs and that the network reaches it. This page keeps trying.`);
}

/**
 * Runs a task again and again, except while nobody looks.
 * @param {number} pause
 * @param {() => Promise<unknown> | undefined} task
 */
async function repeat(pause, task) {
  try {
    if (!paused && !document.hidden) await task();
  } finally {
    setTimeout(() => repeat(pause, task), pause);
  }
}

startTheme(find('#theme'));
find('#skip').addEventListener('click', () => find('main').focus());
find('#pause').addEventListener('click', () => {
  paused = !paused;
  find('#pause').textContent = paused ? 'Resume' : 'Pause';
  if (paused) showHealth('plain', 'Paused');
});
addEventListener('hashchange', () => {
  open();
  find('main').focus({ preventScroll: true });
  scrollTo(0, 0);
});
addEventListener('keydown', (event) => {
  const field = find('#page').querySelector('input');
  if (event.key === '/' && field && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    field.focus();
  }
});
open();
void repeat(statusPause, () => getStatus().then((status) => paused || show(status), showOffline));
void repeat(tablePause, () => page?.refresh?.());
