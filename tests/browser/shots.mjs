// Takes pictures of the dashboard: every screen in every state of a cluster, in both themes.
//
//   node shots.mjs FOLDER [--only=WORD]...    those whose file names contain a WORD, or all
//   node shots.mjs FOLDER --readme            those of the README and the manual
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { FAULTS, launch, live, open } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { eventually, startNode } from './node.mjs';

const SCREENS = {
  overview: '',
  nodes: 'nodes',
  member: 'nodes?node=node0',
  keys: 'keys?key=config/prod/payments/application.yaml',
  secret: 'keys?key=config/prod/payments/app.env',
  conflict: 'keys?key=config/prod/payments/pool.yaml',
  folder: 'keys?folder=config/prod/payments/',
  history: 'keys?folder=config/prod/&tab=history',
  locks: 'locks',
  lock: 'locks?lock=nightly-import',
  'shared-lock': 'locks?lock=render-pool',
  space: 'keys?folder=config/&tab=space',
  leases: 'leases',
  'lease-search': 'leases?lease=worker',
  'add-node': 'nodes?add=true',
  events: 'events',
  lab: 'lab?key=features/new-checkout',
  metrics: 'metrics',
};
/** The state and the file of each screen that the manual shows. */
const IN_MANUAL = {
  keys: ['healthy', 'keys.png'],
  folder: ['healthy', 'folder.png'],
  events: ['healthy', 'events.png'],
  lab: ['cut-off', 'read-levels.png'],
  nodes: ['degraded', 'nodes.png'],
};
/** `hidden` has the switch "Hide all values" on. In `lost`, the page's own node has died during the outage. */
const STATES = ['empty', 'healthy', 'hidden', 'cut-off', 'degraded', 'outage', 'lost'];
/** The screens that are taken in some states only, and the states that have some screens only. */
const STATES_OF = { secret: ['healthy', 'hidden'], conflict: ['healthy'], lock: ['healthy'], 'shared-lock': ['healthy'], space: ['healthy'], 'lease-search': ['healthy'], 'add-node': ['healthy', 'outage'] };
const SCREENS_OF = { hidden: ['keys', 'secret', 'folder', 'events', 'lab'], lost: ['overview', 'nodes', 'locks', 'events'] };
const THEMES = ['light', 'dark'];
const DESK = { width: 1440, height: 900 };
const TELEPHONE = { width: 390, height: 844 };
const CONFLICTING = '/config/prod/payments/pool.yaml';
const LOCK_TTL_MS = 3_600_000;
/** For a page to hear of its cluster: a heartbeat comes every two seconds. */
const HEARD_MS = 2_500;
/** For a node to notice that a member is gone. */
const NOTICED_MS = 6_000;
/** For a change of theme or width to be drawn. */
const DRAWN_MS = 150;
/** For the charts in the README to have a dozen points. */
const TRAFFIC_MS = 60_000;

const APPLICATION_YAML = `# Payments service, production
server:
  port: 8080
  shutdown: graceful

spring:
  datasource:
    url: jdbc:postgresql://db-prod.internal:5432/payments
    username: payments
    hikari:
      maximum-pool-size: 60  # raised for the January sale
      connection-timeout: 2500

payments:
  capture: automatic
  retries:
    attempts: 3
    backoff: "250ms"
  three-d-secure: true
  providers:
    - cards
    - sepa
    - wallets
`;
const PAYMENTS = {
  'app.env': 'PORT=8080\nREGION=eu-west-1\nDB_PASS=only-an-example\nTZ=UTC\n',
  'application.yaml': APPLICATION_YAML,
  'canary-percent': '10',
  'circuit-breaker-thresholds.json': '{ "failureRate": 0.25, "window": "30s", "halfOpenCalls": 5 }',
  image: 'registry.example.com/payments:4.18.2',
  'log-level?ttl=45m': 'debug',
  'providers/cards': 'on',
  'providers/sepa': 'on',
  'queues/refunds': '4',
  'webhook-secret': 'only-an-example',
};

const options = process.argv.slice(2).filter((argument) => argument.startsWith('--'));
const [folder] = process.argv.slice(2).filter((argument) => !argument.startsWith('--'));
assert.ok(folder, 'usage: node shots.mjs FOLDER [--only=WORD]... [--readme]');
const isForReadme = options.includes('--readme');
const words = options.filter((option) => option.startsWith('--only=')).map((option) => option.slice('--only='.length));
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** The pictures of one screen in one state: file names by theme and size. */
function namesOf(screen, state) {
  if (isForReadme) {
    if (screen === 'overview' && state === 'healthy') return THEMES.map((theme) => ({ theme, size: DESK, name: `overview-${theme}.png` }));
    const [shownState, name] = IN_MANUAL[screen] ?? [];
    return state === shownState ? [{ theme: 'light', size: DESK, name }] : [];
  }
  if (STATES_OF[screen]?.includes(state) === false || SCREENS_OF[state]?.includes(screen) === false) return [];
  const all = THEMES.map((theme) => ({ theme, size: DESK, name: `${screen}-${state}-${theme}.png` }));
  for (const theme of THEMES) all.push({ theme, size: TELEPHONE, name: `${screen}-${state}-${theme}-390.png` });
  return all.filter(({ name }) => words.length === 0 || words.some((word) => name.includes(word)));
}

const screensOf = (state) => Object.keys(SCREENS).filter((screen) => namesOf(screen, state).length > 0);
const wanted = (state) => screensOf(state).length > 0;

/** Changes keys as the client of that name. */
async function send(node, client, method, path, body) {
  const headers = { 'conclave-client': client, 'content-type': body?.startsWith('{') ? 'application/json' : 'text/plain' };
  assert.ok((await fetch(`${node.url}/api/keys${path}`, { method, body, headers })).ok, path);
}

/** Lets three services write, each at a pace that rises and falls. */
function traffic(node) {
  const end = Date.now() + TRAFFIC_MS;
  const services = [['shop', 'sessions/', 150], ['scheduler', 'jobs/import/', 400], ['registry', 'services/web/', 600]];
  return Promise.all(services.map(async ([client, prefix, pauseMs]) => {
    for (let n = 0; Date.now() < end; n += 1) {
      await send(node, client, 'PUT', `/${prefix}${4100 + n}`, 'active');
      await pause(pauseMs * (1 + Math.sin(n / 25) / 2));
    }
  }));
}

/** Fills a cluster with what a small company might keep in it. */
async function fill(cluster) {
  const put = (key, value, at, query = '') => send(cluster.nodes[at % 3], 'setup', 'PUT', `/${key}${query}`, value);
  const regions = ['eu-north', 'eu-west', 'us-east'];
  for (const [at, region] of regions.entries()) {
    await put(`config/${region}/limits`, JSON.stringify({ requests: 500 * (at + 1), burst: 50 }), at);
    await put(`config/${region}/log-level`, 'info', at);
    for (const service of ['billing', 'mail', 'search']) {
      await put(`services/${service}/${region}`, JSON.stringify({ host: `${service}.${region}.example`, port: 8080 + at }), at);
    }
  }
  for (const [name, value] of Object.entries(PAYMENTS)) await send(cluster.nodes[0], 'terraform', 'PUT', `/config/prod/payments/${name}`, value);
  await put('features/new-checkout', 'on', 0);
  await put('features/dark-mode', 'off', 1);
  await put('motd', 'Welcome back. The nightly import runs at 02:00.', 2);
  await put('sessions/4711', 'ada', 0, '?ttl=1h');
  for (let n = 0; n < 60; n += 1) await put(`jobs/import/${4100 + n}`, 'done', n);

  const claim = (owner, via) =>
    fetch(`${cluster.node(via).url}/api/locks/nightly-import`, {
      method: 'POST',
      body: JSON.stringify({ owner, ttl_ms: LOCK_TTL_MS, wait_ms: 500 }),
    });
  const [held, ...queued] = [await claim('worker-1', 'node0'), await claim('worker-2', 'node1'), await claim('worker-3', 'node2')];
  assert.deepEqual([held.status, ...queued.map(({ status }) => status)], [200, 423, 423], 'a held lock with two waiters');
  await cluster.api('POST', '/api/locks/deploy', { owner: 'ada', ttl_ms: LOCK_TTL_MS });
  for (const owner of ['render-1', 'render-2', 'render-3']) await cluster.api('POST', '/api/locks/render-pool', { owner, ttl_ms: LOCK_TTL_MS, limit: 3 });
  await cluster.api('PUT', '/api/quotas?prefix=config/', { limit_bytes: 64 << 10 });
  const lease = await cluster.api('POST', '/api/leases', { ttl_ms: LOCK_TTL_MS });
  await put('workers/worker-1', 'up', 0, `?lease=${lease.id}`);
}

/** Makes the newest changes, by clients with names. */
async function change(node) {
  const database = (pool) => JSON.stringify({ host: 'db-1.internal', port: 5432, database: 'payments', pool, tls: true }, null, 2);
  const changes = [
    ['deploy', 'PUT', '/config/prod/payments/database', database(20)],
    ['deploy', 'PUT', '/config/prod/payments/timeout', '30s'],
    ['cleanup', 'DELETE', '/jobs/import/?recursive=true'],
    ['registry', 'PUT', '/services/mail/eu-west', JSON.stringify({ host: 'mail-2.eu-west.example', port: 8081 })],
    ['ada', 'PUT', '/features/dark-mode', 'on'],
    ['hotfix', 'PUT', '/config/prod/payments/timeout', '30ms'],
    ['hotfix', 'PUT', '/config/prod/payments/debug', 'on'],
    ['ada', 'PUT', '/config/prod/payments/database', database(50)],
  ];
  for (const request of changes) {
    await send(node, ...request);
    await pause(100);
  }
}

/** Saves a draft after a colleague has changed the same line. */
async function makeConflict(page, node) {
  await page.getByTestId('value-editor').fill('pool: 50\ntimeout: 30\nretries: 5\n');
  await send(node, 'grace', 'PUT', CONFLICTING, 'pool: 20\ntimeout: 90\nretries: 3\n');
  await page.getByTestId('value-changed').waitFor();
  await page.getByTestId('key-save').click();
  await page.getByTestId('value-compare').waitFor();
}

async function openScreen(browser, node, screen, state) {
  if (screen === 'conflict') await send(node, 'terraform', 'PUT', CONFLICTING, 'pool: 5\ntimeout: 30\nretries: 3\n');
  const { page, close } = await open(browser, `${node.url}/ui/${SCREENS[screen]}`, { viewport: DESK, allow: FAULTS });
  await live(page);
  await page.evaluate(() => document.fonts.ready);
  if (state === 'hidden') await page.getByTestId('hide-values').click();
  if (screen === 'events' && ['healthy', 'hidden'].includes(state)) await page.getByTestId('event-row').filter({ hasText: 'payments' }).last().getByRole('button').click();
  if (screen === 'keys' && state === 'healthy') await page.getByTestId('value-editor').fill(`${APPLICATION_YAML}\nserver:\n  max-connections: 4096\n`);
  if (screen === 'history' && state === 'healthy') await page.getByTestId('folder-point').filter({ hasText: 'hotfix' }).last().click();
  if (screen === 'conflict') await makeConflict(page, node);
  if (screen === 'overview' && state === 'outage') await page.getByTestId('figures').click();
  await page.mouse.move(0, 0);
  return { page, close };
}

async function takePictures({ page, close }, screen, state) {
  for (const { theme, size, name } of namesOf(screen, state)) {
    await page.emulateMedia({ colorScheme: theme });
    await page.setViewportSize(size);
    await pause(DRAWN_MS);
    await page.screenshot({ path: join(folder, name), animations: 'disabled' });
    console.log(join(folder, name));
  }
  await close();
}

/** Takes the pictures of all screens of one node in one state. */
async function takeState(browser, node, state) {
  for (const screen of screensOf(state)) {
    const opened = await openScreen(browser, node, screen, state);
    if (isForReadme && screen === 'overview') {
      await traffic(node);
      await change(node);
    }
    await pause(HEARD_MS);
    await takePictures(opened, screen, state);
  }
}

/** Kills a node under its open pages, while another one is down. Then starts it again. */
async function takeLost(browser, cluster, node) {
  const screens = screensOf('lost');
  const pages = await Promise.all(screens.map((screen) => openScreen(browser, node, screen, 'lost')));
  await pause(HEARD_MS);
  await cluster.kill(node.id);
  await pause(NOTICED_MS);
  for (const [at, opened] of pages.entries()) await takePictures(opened, screens[at], 'lost');
  await cluster.start(node.id);
}

async function takeEmpty(browser) {
  const node = await startNode('node0');
  try {
    await takeState(browser, node, 'empty');
  } finally {
    await node.stop();
  }
}

async function takeCluster(browser) {
  const backups = mkdtempSync(join(tmpdir(), 'conclave-shots-'));
  const cluster = await startCluster({ flags: ['-backup-dir', backups] });
  try {
    await fill(cluster);
    if (!isForReadme) await change(cluster.nodes[0]);
    const leader = await cluster.waitForLeader();
    const shown = cluster.nodes.find(({ id }) => id !== leader);
    const hasLost = async () => (await cluster.status(shown.id)).leader === null;
    if (wanted('healthy')) await takeState(browser, shown, 'healthy');
    if (wanted('hidden')) await takeState(browser, shown, 'hidden');
    if (wanted('cut-off')) {
      cluster.cut(shown.id);
      await eventually('it has lost its leader', hasLost);
      await cluster.api('PUT', '/api/keys/features/new-checkout', 'off');
      await takeState(browser, shown, 'cut-off');
      cluster.heal();
      await cluster.caughtUp(shown.id);
    }
    const others = cluster.ids.filter((id) => id !== shown.id);
    await cluster.kill(others[0]);
    if (wanted('degraded')) {
      await cluster.waitForLeader({ not: others[0] });
      await change(shown);
      await pause(NOTICED_MS);
      await takeState(browser, shown, 'degraded');
    }
    if (wanted('lost')) await takeLost(browser, cluster, shown);
    if (wanted('outage')) {
      await cluster.kill(others[1]);
      await eventually('it has lost its leader', hasLost);
      await pause(NOTICED_MS);
      await takeState(browser, shown, 'outage');
    }
  } finally {
    await cluster.stop();
    rmSync(backups, { recursive: true });
  }
}

mkdirSync(resolve(folder), { recursive: true });
const begun = Date.now();
const browser = await launch(['--font-render-hinting=none']);
try {
  assert.ok(STATES.some(wanted), `no picture is named like ${words.join(' or ')}`);
  if (wanted('empty')) await takeEmpty(browser);
  if (STATES.slice(1).some(wanted)) await takeCluster(browser);
} finally {
  await browser.close();
}
console.log(`in ${((Date.now() - begun) / 1_000).toFixed(1)} s`);
