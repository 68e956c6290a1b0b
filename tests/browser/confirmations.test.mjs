// A confirmation acts only on what it has shown, and the verdict rests only on what the page knows.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { launch, live, open } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { shows } from './jobs.mjs';
import { startNginx } from './nginx.mjs';
import { eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

let cluster;
let browser;

before(async () => {
  [cluster, browser] = await Promise.all([startCluster(), launch()]);
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

async function visit(t, path) {
  const { page, close } = await open(browser, `${cluster.nodes[0].url}/ui/${path}`);
  t.after(close);
  await live(page);
  return page;
}

async function askToForce(page, name) {
  await page.getByTestId('lock-force').click();
  await page.getByTestId('force-name').fill(name);
}

test('a forced release spares the next holder', async (t) => {
  const name = 'guarded';
  const take = (owner) => cluster.api('POST', `/api/locks/${name}`, { owner, ttl_ms: 600_000 });
  const first = await take('first');
  const page = await visit(t, `locks?lock=${name}`);
  await askToForce(page, name);
  await cluster.api('DELETE', `/api/locks/${name}?token=${first.token}`);
  const second = await take('second');
  await shows(page, 'lock-row', 'second');
  await page.getByTestId('confirm').click();
  await shows(page, 'force-result', /Nothing was released.*held by second/);
  await page.getByTestId('cancel').click();
  await askToForce(page, name);
  await page.getByTestId('confirm').click();
  await shows(page, 'force-result', `Token ${second.token} is now invalid. Nobody holds`);
});

test('a lease is not revoked with more keys than were shown', async (t) => {
  const { id } = await cluster.api('POST', '/api/leases', { ttl_ms: 600_000 });
  const page = await visit(t, `leases?lease=${id}`);
  await page.getByTestId('lease-revoke').click();
  await cluster.api('PUT', `/api/keys/added?lease=${id}`, '1');
  await shows(page, 'lease-count', '1');
  await page.getByTestId('confirm').click();
  await shows(page, 'problem', 'number of keys');
  await page.getByTestId('lease-revoke').click();
  await page.getByTestId('confirm').click();
  await shows(page, 'toast', 'Revoked');
});

test('only the leader that was named steps down', async (t) => {
  const leader = await cluster.waitForLeader();
  const page = await visit(t, `nodes?node=${leader}`);
  await page.getByTestId('member-step-down').click();
  const next = (await cluster.api('POST', '/api/cluster/transfer', {})).leader;
  await live(page, next);
  await page.getByTestId('confirm').click();
  await shows(page, 'member-problem', 'is not the leader');
  assert.equal(await cluster.leader(), next);
});

test('the event of a broken lock names who broke it', async (t) => {
  const { token } = await cluster.api('POST', '/api/locks/stuck', { owner: 'cron', ttl_ms: 600_000 });
  await fetch(`${cluster.nodes[0].url}/api/locks/stuck?force=true&token=${token}`, { method: 'DELETE', headers: { 'conclave-client': 'ada' } });
  await shows(await visit(t, 'events?by=ada'), 'event-row', /stuck.*by force, held by cron.*ada/);
});

test('behind nginx, the verdict of a cut-off node stays the same', async (t) => {
  const leader = await cluster.waitForLeader();
  const cutOff = cluster.nodes.find(({ id }) => id !== leader);
  // Every new stream reaches the same node, so the page cannot leave it.
  const proxy = await startNginx(cluster.nodes, { isUnderPath: false, streamsTo: cutOff });
  const { page, close } = await open(browser, 'about:blank');
  t.after(() => close().finally(() => Promise.all([proxy.stop(), cluster.heal()])));
  await page.route(/\/\/localhost:/, (route) => route.abort());
  await page.goto(`${proxy.url}/ui/nodes`);
  await page.locator(`[data-testid=node-row][data-serving][data-node=${cutOff.id}]`).waitFor();
  cluster.cut(cutOff.id);
  await shows(page, 'bar', 'the cluster works');
  const flip = page.waitForFunction(() => !document.querySelector('[data-testid=bar]').textContent.includes('the cluster works'), null, { timeout: 8_000 });
  await assert.rejects(flip, /Timeout/);
});

test('the dry run of a removal follows the cluster', async (t) => {
  const page = await visit(t, 'nodes?node=node1');
  await page.getByTestId('member-remove').click();
  await shows(page, 'plan-after', '2 of 2 voters up');
  await cluster.kill('node2');
  try {
    await shows(page, 'plan-after', '1 of 2 voters up: no majority');
    await page.getByTestId('member-force').check();
  } finally {
    await cluster.start('node2');
  }
  await shows(page, 'plan-after', '2 of 2 voters up');
  assert.equal(await page.getByTestId('member-force').count(), 0);
});

test('a removal spares a new member of the same name', async (t) => {
  const join = async () => {
    const node = await startNode('extra', ['-join', `localhost:${cluster.nodes[0].port}`]);
    t.after(() => node.stop());
    await eventually('it votes', async () => (await cluster.status('node0')).members.filter(({ voter }) => voter).length === 4);
    return node;
  };
  const first = await join();
  const pages = [await visit(t, 'nodes?node=extra'), await visit(t, 'nodes?node=extra', true)];
  for (const page of pages) {
    await shows(page, 'node-member', 'voter');
    await page.getByTestId('member-remove').click();
    await page.getByTestId('member-name').fill('extra');
    await shows(page, 'plan-after', '3 of 3');
  }
  await cluster.api('DELETE', '/api/cluster/members/extra');
  await first.kill();
  await join();
  for (const page of pages) {
    await page.getByTestId('confirm').click();
    await page.getByTestId('member-problem').waitFor();
  }
  assert.equal((await cluster.status('node0')).members.length, 4);
});
