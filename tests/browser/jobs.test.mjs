// What people do with the dashboard, on three nodes with 5,000 keys. Job 4 is in `outage.test.mjs`,
// job 8 in `security.test.mjs`; `jobs-everywhere.mjs` repeats jobs 1 to 3 in Firefox.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { FAULTS, inspect, launch, open } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { at, edit, fill, find, morning, shows, siteOf } from './jobs.mjs';
import { hasFact } from './key-pane.mjs';
import { press, type } from './keyboard.mjs';
import { startNginx } from './nginx.mjs';
import { eventually, makeNode } from './node.mjs';
import { freePorts } from './ports.mjs';
import { longTest, test } from './test.mjs';

const OPTIONS = { allow: [...FAULTS, /status of (404|409|412)/], permissions: ['clipboard-read', 'clipboard-write'] };

let cluster;
let browser;

const siteAt = (t, url, options) => siteOf(t, url, (address) => open(browser, address, { ...OPTIONS, ...options }));
const clipboard = (page) => page.evaluate(() => navigator.clipboard.readText());

before(async (t) => {
  [cluster, browser] = await Promise.all([startCluster(), launch()]);
  await fill(siteAt(t, cluster.nodes[0].url));
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

async function follower() {
  const leader = await cluster.waitForLeader();
  return cluster.nodes.find(({ id }) => id !== leader);
}

test('job 1: after restarts and a leader change, a new tab shows who changed what, and undoes it', (t) =>
  morning(siteAt(t, cluster.nodes[0].url), async () => {
    for (const id of cluster.ids) {
      await cluster.kill(id);
      await cluster.start(id);
    }
    await cluster.waitForLeader();
  }));

// In CI, jobs 2 and 3 run behind nginx only.
longTest('job 2: a word of its name opens a key', (t) => find(siteAt(t, cluster.nodes[1].url)));

longTest('job 3: a value is saved, merged and deleted', (t) => edit(siteAt(t, cluster.nodes[2].url)));

test('behind nginx under a path, values are edited, copies keep the path, and no node has a warning', async (t) => {
  const proxy = await startNginx(cluster.nodes, { isUnderPath: true });
  t.after(proxy.stop);
  const site = siteAt(t, proxy.url, { plain: true, allow: [...OPTIONS.allow, /CORS policy|ERR_FAILED/] });
  await edit(site);
  const page = await find(site);
  await press(page.getByTestId('key-menu'));
  await press(page.getByTestId('copy-link'));
  assert.ok((await clipboard(page)).startsWith(`${proxy.url}/ui/keys?key=`), await clipboard(page));
  await press(page.getByTestId('copy-curl'));
  assert.ok((await clipboard(page)).includes(`${proxy.url}/api/keys?key=`), await clipboard(page));
  await page.goto(`${proxy.url}/ui`);
  await press(page.getByTestId('nav-nodes'));
  await page.waitForURL(`${proxy.url}/ui/nodes`);
  await shows(page, 'verdict', 'Healthy');
  await shows(page, 'node-row', 'Leader');
  assert.equal(await page.locator('[data-testid="node-warning"]:visible').count(), 0);
});

test('job 5: on a cut-off node, stale shows the old value with its age, and consistent the refusal', async (t) => {
  const node = await follower();
  await cluster.api('PUT', at('motd'), 'old');
  await cluster.caughtUp(node.id);
  const page = await siteAt(t, node.url).visit('keys?key=motd');
  const level = (name) => page.getByTestId('value-levels').selectOption(name);
  await page.getByTestId('value-details').click();
  await hasFact(page, 'value-source', /^Current when node\d served it/);
  cluster.cut(node.id);
  t.after(cluster.heal);
  await cluster.api('PUT', at('motd'), 'new');
  await page.getByTestId('bar').waitFor();
  await level('stale');
  await hasFact(page, 'value-source', new RegExp(`^Served by ${node.id}, [\\d.]+ s old\\.$`));
  assert.equal(await page.getByTestId('value-editor').inputValue(), 'old');
  await level('consistent');
  await shows(page, 'value-failed', /leader/);
  assert.equal(await page.getByTestId('value-editor').count(), 0);
});

test('job 6: a conflict is ended without a majority, and a value written meanwhile stays', async (t) => {
  const [node, other] = cluster.nodes;
  const cart = (via) => `${via.url}/api/multi/keys/cart`;
  const write = (via, body) => fetch(cart(via), { method: 'PUT', body, headers: { 'conclave-context': 'none', 'content-type': 'text/plain' } });
  const holds = (...wanted) =>
    eventually(`the values ${wanted}`, async () => {
      const { values } = await (await fetch(`${cart(node)}?format=json`)).json();
      assert.deepEqual(values.map(({ value }) => value).toSorted(), wanted);
      return true;
    });
  await write(node, 'apples');
  await write(other, 'pears');
  const page = await siteAt(t, node.url, { bypassCSP: true }).visit('');
  await press(page.getByTestId('total-conflicts').filter({ hasText: '1 key' }));
  await press(page.getByTestId('multi-row').filter({ hasText: '2 values' }));
  await shows(page, 'multi-value', 'pears');
  await inspect(page, 'multi-conflict');
  await page.setViewportSize({ width: 1440, height: 900 });
  cluster.cut(node.id);
  t.after(cluster.heal);
  await write(other, 'plums');
  await page.getByTestId('bar').waitFor();
  await press(page.getByTestId('multi-value').filter({ hasText: 'pears' }).getByTestId('multi-keep'));
  await holds('pears');
  await press(page.getByTestId('nav-nodes'));
  await press(page.locator('[data-testid=node-row][data-serving]').getByTestId('node-open'));
  await shows(page, 'node-facts', '1 change only here');
  await page.goBack();
  await page.goBack();
  cluster.heal();
  await holds('pears', 'plums');

  await press(page.getByTestId('multi-value').filter({ hasText: 'plums' }).getByTestId('multi-edit'));
  await write(other, 'quinces');
  await holds('pears', 'plums', 'quinces');
  await type(page.getByTestId('multi-editor'), 'pears and plums');
  await press(page.getByTestId('multi-save'));
  await holds('pears and plums', 'quinces');
});

test('job 7: the holder of a stuck lock is found and released by force', async (t) => {
  const node = await follower();
  const claim = (owner) => fetch(`${node.url}/api/locks/import`, { method: 'POST', body: JSON.stringify({ owner, ttl_ms: 600_000, wait_ms: 1 }) });
  await claim('stuck');
  await claim('next');
  const page = await siteAt(t, node.url).visit('locks');
  await press(page.getByTestId('lock-row').filter({ hasText: 'stuck' }).getByRole('link'));
  await press(page.getByTestId('lock-force'));
  await type(page.getByTestId('force-name'), 'import');
  await press(page.getByTestId('confirm'));
  await shows(page, 'force-result', 'held by next');
  const { token } = await cluster.api('GET', '/api/locks/import');
  await shows(page, 'force-result', `Token ${token} is current`);
  assert.equal(await page.getByTestId('force-name').isVisible(), false, 'the question is gone');
});

longTest('the address of each view opens it', async (t) => {
  const { id } = await cluster.api('POST', '/api/leases', { ttl_ms: 600_000 });
  await cluster.api('POST', '/api/locks/released', { owner: 'job', ttl_ms: 600_000 });
  await cluster.api('PUT', at('users/1'), 'second');
  await cluster.api('PUT', '/api/multi/keys/released', 'apples');
  const page = await siteAt(t, cluster.nodes[0].url).visit('');
  for (const [path, selector] of [
    ['?view=table', 'main table'],
    ['nodes?node=node1', '[data-testid=node-detail]'],
    ['nodes?add=true', '[data-testid=join-command]'],
    ['keys?open=config%2F', '[data-prefix="config/prod/"]'],
    ['keys?prefix=config%2F&view=flat', '[data-key="config/prod/payments/database"]'],
    ['keys?prefix=config%2F&delimiter=y', '[data-prefix="config/prod/pay"]'],
    ['keys?key=users%2F1&level=stale', '[data-testid=value-level]:has-text("stale")'],
    ['keys?key=users%2F1&past=open', '[data-testid=history-restore]'],
    ['keys?space=multi&key=released', '[data-testid=multi-value]'],
    ['locks?lock=released', '[data-testid=lock-queue]'],
    [`leases?lease=${id}`, '[data-testid=lease-revoke]'],
    ['events?prefix=config%2F&types=put&by=setup', '[data-testid=event-row]:has-text("payments")'],
    ['lab?key=users%2F1', '[data-testid=lab-value]:has-text("second")'],
    ['metrics?range=15m&table=keys', '[data-testid=table]'],
  ]) {
    await page.goto(`${cluster.nodes[0].url}/ui/${path}`);
    await page.locator(`${selector}:visible`).first().waitFor();
  }
});

test('job 9: commands copied from the page turn one node into three', async (t) => {
  const [folder, ports] = [mkdtempSync(join(tmpdir(), 'conclave-grow-')), await freePorts(6)];
  symlinkSync(process.env.CONCLAVE_BIN, join(folder, 'conclave'));
  const first = makeNode('node0', { http: ports[0], raft: ports[3] });
  const started = [];
  t.after(async () => {
    await Promise.all([first.stop(), ...started.map((child) => child.kill('SIGKILL') && once(child, 'exit'))]);
    rmSync(folder, { recursive: true, force: true });
  });
  await first.start();
  const site = siteAt(t, first.url, { allow: [...FAULTS, /CORS policy|ERR_FAILED/] });
  const page = await site.visit('');
  await page.getByTestId('first-run').waitFor();
  await fill(site);
  await press(page.getByRole('link', { name: 'Add two more nodes' }));
  for (const name of ['node1', 'node2']) {
    await shows(page, 'join-command', `-id ${name}`);
    await press(page.getByRole('dialog').getByTestId('copy'));
    const env = { PATH: `${folder}:${process.env.PATH}` };
    started.push(spawn('sh', ['-c', `exec ${await clipboard(page)}`], { cwd: folder, env, stdio: 'ignore' }));
    await shows(page, 'join-progress', `${name} has joined, and is a voter`);
  }
  await shows(page, 'verdict', 'Healthy');
});
