// @ts-check
// One member goes through each kind of problem. `conclave status`, a peer's page and the member's own
// page must name the same one. The tests run in order on one cluster.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { FAULTS, inspect, launch, live, open } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { shows } from './jobs.mjs';
import { eventually } from './node.mjs';
import { artefacts, test } from './test.mjs';

const NAMED_WITHIN_MS = 15_000;
/** A healing waits for 10 s of silence, and for a join that the cut link has held up. */
const HEALED_WITHIN_MS = 45_000;
/** @type {object} */
const OPTIONS = { allow: [...FAULTS, /CORS policy|ERR_FAILED/], bypassCSP: true };
/** The first node has no `-join`, so an empty directory makes it a cluster of its own. */
const [MEMBER, PEER, LEADER] = ['node0', 'node1', 'node2'];

/** @typedef {import('playwright-core').Page} Page */

/** @type {any} */
let cluster;
/** @type {import('playwright-core').Browser} */
let browser;
/** @type {Page} */
let peerPage;

before(async () => {
  [cluster, browser] = await Promise.all([startCluster(), launch()]);
  await cluster.api('POST', '/api/cluster/transfer', { to: LEADER });
  for (let n = 0; n < 20; n += 1) await cluster.api('PUT', `/api/multi/keys/order/${n}`, 'value', MEMBER);
  ({ page: peerPage } = await open(browser, `${cluster.node(PEER).url}/ui/nodes?node=${MEMBER}`, OPTIONS));
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

/** @type {(...names: string[]) => string} */
const inDirectory = (...names) => join(cluster.node(MEMBER).directory, ...names);

/** @type {() => Promise<string>} */
function status() {
  // The links between the nodes run in this process, which therefore must not block.
  return new Promise((resolve) => {
    execFile(process.env.CONCLAVE_BIN ?? '', ['status', '--addr', `localhost:${cluster.node(PEER).port}`], (_, stdout) => resolve(stdout));
  });
}

/** @type {(what: string, read: () => Promise<string | null>, pattern: RegExp) => Promise<string>} */
function names(what, read, pattern) {
  const check = async () => {
    const text = (await read()) ?? '';
    if (pattern.test(text)) return text;
    throw new Error(text);
  };
  return eventually(`${what} has ${pattern}`, check, NAMED_WITHIN_MS);
}

/** @type {(page: Page) => () => Promise<string | null>} */
const barOf = (page) => () => page.getByTestId('bar').textContent({ timeout: 1_000 });

/**
 * Checks that all places name a problem, and returns the member's own page if the member runs. The
 * member's details have only the `cause`, and no advice.
 *
 * @type {(t: import('node:test').TestContext, pattern: RegExp, options?: { isRunning?: boolean, cause?: RegExp }) => Promise<Page>}
 */
async function allName(t, pattern, { isRunning = true, cause = pattern } = {}) {
  const note = peerPage.getByTestId('node-note');
  const ownPage = async () => {
    const { url } = cluster.node(MEMBER);
    await eventually('the member listens', async () => (await fetch(`${url}/livez`)).ok);
    const { page, close } = await open(browser, `${url}/ui/`, OPTIONS);
    t.after(close);
    await names('the own page', barOf(page), pattern);
    return page;
  };
  // For 2 s after a kill, the leader's last contact still counts.
  const unhealthy = new RegExp(`^(?!.*Healthy).*${pattern.source}`, 's');
  const [, , , page] = await Promise.all([
    names('conclave status', status, unhealthy),
    names("the peer's banner", barOf(peerPage), pattern),
    names("the member's details", () => note.textContent({ timeout: 1_000 }), cause),
    isRunning ? ownPage() : peerPage,
  ]);
  return page;
}

/** @type {() => Promise<void>} */
async function healthy() {
  await names('conclave status', status, /^Healthy: 3 of 3/);
  await peerPage.getByTestId('bar').waitFor({ state: 'detached' });
}

test('a healthy member has its free disk space and memory, and the title has the environment', async () => {
  await healthy();
  await shows(peerPage, 'node-disk', /^[\d.]+ [KMGT]iB$/);
  await shows(peerPage, 'node-memory', /^[\d.]+ [KMGT]iB$/);
  assert.equal(await peerPage.title(), 'Nodes · Conclave');
});

test('a long task of the page is not a silence of its node', async () => {
  await live(peerPage);
  const streams = await peerPage.evaluate(async () => {
    const seen = new Set([document.body.dataset.stream]);
    new MutationObserver(() => seen.add(document.body.dataset.stream)).observe(document.body, { attributes: true });
    for (const until = performance.now() + 5_500; performance.now() < until; );
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    return [...seen];
  });
  assert.deepEqual(streams, ['live']);
});

test('dead, which Nodes still lists afterwards', async (t) => {
  await cluster.kill(MEMBER);
  await allName(t, /node0 is unreachable/, { isRunning: false });
  const outages = async () => (await cluster.api('GET', '/api/cluster/changes', undefined, PEER)).changes;
  await eventually('the peer has noted it', async () => (await outages()).some((/** @type {any} */ it) => it.kind === 'unreachable' && it.ongoing));
  await cluster.start(MEMBER);
  await healthy();
  await shows(peerPage, 'node-marks', /node0 restarted.*Away for (at least )?[\d.]+ s/);
  await shows(peerPage, 'node-marks-since', /^Seen by node1 since .* Times in UTC/);
});

test('cut off', async (t) => {
  cluster.cut(MEMBER);
  await allName(t, /node0 is .*cut off/s);
  cluster.heal();
  await healthy();
});

test('behind', async (t) => {
  cluster.choke(MEMBER);
  await cluster.api('PUT', '/api/keys/large', randomBytes(400_000).toString('hex'), LEADER);
  await allName(t, /node0 is behind/);
  cluster.heal();
  await healthy();
});

test('disk full', async (t) => {
  await cluster.kill(MEMBER);
  cluster.node(MEMBER).spawn(['-disk-reserve-bytes', String(2 ** 50)]);
  await allName(t, /No disk space on node0/);
  await cluster.kill(MEMBER);
  await cluster.start(MEMBER);
  await healthy();
});

test('healing, and then healed', async (t) => {
  // Only the leader can add the new id, so the member waits while this link is cut.
  cluster.cut(MEMBER, LEADER);
  await cluster.kill(MEMBER);
  rmSync(inDirectory('raft'), { recursive: true });
  cluster.node(MEMBER).spawn(['-join', `localhost:${cluster.node(PEER).port}`]);
  const page = await allName(t, /has lost data/);
  await page.getByTestId('no-data').waitFor();
  await page.screenshot({ path: join(artefacts, 'member-healing.png') });
  cluster.heal();
  await eventually('the member has healed', async () => (await cluster.status(MEMBER)).healed, HEALED_WITHIN_MS);
  await allName(t, /node0 has healed from its peers.*conclave reset/s, { cause: /node0 has healed from its peers/ });
  await shows(page, 'total-keys', /^1$/);
  await peerPage.locator(`[data-testid=node-row][data-node=${MEMBER}]`).getByTestId('node-warning').waitFor();
  await inspect(peerPage, 'member-healed');
  rmSync(inDirectory('left-1'), { recursive: true });
  await healthy();
});

test('multi-master files closed', async (t) => {
  await cluster.kill(MEMBER);
  for (const name of readdirSync(inDirectory('multi'))) {
    const bytes = readFileSync(inDirectory('multi', name));
    if (bytes.length > 100) bytes[60] ^= 1;
    writeFileSync(inDirectory('multi', name), bytes);
  }
  await cluster.start(MEMBER);
  await allName(t, /multi-master files of node0 are closed/);
  assert.match(await (await fetch(`${cluster.node(MEMBER).url}/metrics`)).text(), /^conclave_multi_closed 1$/m);
});

test('suspended, which shows no empty store', async (t) => {
  await cluster.kill(MEMBER);
  for (const name of readdirSync(inDirectory())) rmSync(inDirectory(name), { recursive: true });
  cluster.node(MEMBER).spawn();
  await eventually('the member is suspended', async () => (await cluster.status(MEMBER)).suspended);
  const page = await allName(t, /node0 (is|runs).* suspended/s);
  await page.getByTestId('no-data').waitFor();
  assert.doesNotMatch((await page.locator('body').textContent()) ?? '', /unreachable|no contact|first key/);
  await inspect(page, 'member-suspended');
});
