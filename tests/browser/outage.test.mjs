// Job 4: in each outage, one screen says what is wrong, what works and what to do. The tests run in
// order on one cluster, and leave pictures of both themes at 360 and 1,440 px.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, before } from 'node:test';
import { FAULTS, inspect, launch, open, readBar } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { fill, shows, siteOf } from './jobs.mjs';
import { call, startNode } from './node.mjs';
import { freePort } from './ports.mjs';
import { test } from './test.mjs';

const OPTIONS = { allow: [...FAULTS, /CORS policy|ERR_FAILED/], bypassCSP: true };

let cluster;
let browser;

const siteAt = (t, url) => siteOf(t, url, (address) => open(browser, address, OPTIONS));

before(async (t) => {
  [cluster, browser] = await Promise.all([startCluster(), launch()]);
  await fill(siteAt(t, cluster.nodes[0].url));
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

/** Returns the leader, then the followers. */
async function roles() {
  const leader = await cluster.waitForLeader();
  return [leader, ...cluster.ids.filter((id) => id !== leader)];
}

async function overview(t, id) {
  const page = await siteAt(t, cluster.node(id).url).visit('');
  await shows(page, 'headline', 'Healthy');
  return page;
}

/** Waits until the picture shows these roles. */
async function drawn(page, seats) {
  for (const [id, role] of Object.entries(seats)) await page.locator(`[data-testid=seat][data-node=${id}][data-role=${role}]`).waitFor({ state: 'attached' });
}

/** Checks that only the panel and the tab title give the verdict. */
async function says(page, name, { label, problem, works, advice }) {
  await shows(page, 'bar-text', problem);
  await shows(page, 'bar-advice', advice);
  await shows(page, 'bar-works', works);
  assert.doesNotMatch(await page.getByTestId('bar').innerText(), /`|os error|[0-9a-f]{32}/);
  assert.equal(await page.locator('.verdict:visible').count(), 0);
  assert.equal(await page.getByTestId('verdict').textContent(), label);
  assert.ok((await page.title()).includes(label), await page.title());
  await inspect(page, `outage-${name}`);
}

/** Checks in both themes that the panel is red, and that every notice is grey. */
async function isLoudest(page) {
  for (const colorScheme of ['light', 'dark']) {
    await page.emulateMedia({ colorScheme });
    const [[red, green, blue], ...notices] = await page.evaluate(() => {
      const pen = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
      return [document.querySelector('[data-testid=bar]'), ...document.querySelectorAll('.notice')].map((element) => {
        pen.fillStyle = getComputedStyle(element).backgroundColor;
        pen.fillRect(0, 0, 1, 1);
        return [...pen.getImageData(0, 0, 1, 1).data].slice(0, 3);
      });
    });
    assert.ok(red > 100 && red > 3 * Math.max(green, blue), `${colorScheme}: ${[red, green, blue]}`);
    for (const colour of notices) assert.ok(Math.max(...colour) - Math.min(...colour) < 16, `${colorScheme}: ${colour} is not grey`);
  }
}

test('one node down, then the majority, then the node that serves the page', async (t) => {
  const [leader, one, other] = await roles();
  const page = await overview(t, leader);
  await cluster.kill(one);
  await says(page, 'one-down', {
    label: `${one} is unreachable`,
    problem: new RegExp(`^${one} has been unreachable for \\d+ s$`),
    works: 'Reads and writes work. One more failure stops all writes.',
    advice: `Start it again. Its address is localhost:${cluster.node(one).port}.`,
  });
  await cluster.kill(other);
  await says(page, 'majority-down', {
    label: 'No majority',
    problem: 'No majority: writes are refused',
    works: /^Since \d\d:\d\d, only stale reads and multi-master keys work\.$/,
    advice: new RegExp(`^Start ${one} or ${other}\\. One is enough\\.$`),
  });
  await isLoudest(page);
  await shows(page, 'recent-problem', 'This may be out of date');
  await page.getByTestId('figures').click();
  await shows(page, 'activity-problem', 'This may be out of date');
  assert.equal(await page.getByTestId('load-empty').count(), 0);
  await page.setViewportSize({ width: 1280, height: 800 });
  assert.ok((await page.locator('#ov-activity').boundingBox()).height < 30, 'the heading is one line');
  await shows(page, 'connection', /^Data is \d+ (s|min) old$/);
  await page.getByText('Details', { exact: true }).click();
  await shows(page, 'bar-details', new RegExp(`${leader} reaches 1 of 3 voters.*${one} is unreachable: `, 's'));
  await page.getByText('If the nodes are running').click();
  await shows(page, 'bar-network', `${leader} is cut off from them: check the network.`);
  await page.getByText('If their disks are lost for good').click();
  await inspect(page, 'outage-folds');
  await shows(page, 'bar-recover', 'conclave recover --dry-run');
  // The page announces no end of an outage that it has shown for under a second.
  await readBar(page);
  // One node ends the outage, and the notice may be gone before the other is ready.
  await Promise.all([cluster.start(one), cluster.start(other), shows(page, 'caught-up', 'The outage is over.')]);
  await cluster.kill(leader);
  const next = await cluster.waitForLeader({ not: leader });
  await says(page, 'serving-dead', {
    label: 'Node unreachable',
    problem: `${leader} is unreachable`,
    works: `${next} is the leader, and the cluster works. This page shows the last known state`,
    advice: `Start ${leader}`,
  });
  await shows(page, 'go-on', `Continue on ${next}`);
  await drawn(page, { [next]: 'leader', [leader]: 'unreachable' });
  await cluster.start(leader);
});

test('the node that serves the page dies, and one more', async (t) => {
  const [leader, one, other] = await roles();
  const page = await siteAt(t, cluster.node(one).url).visit('nodes');
  const adding = await siteAt(t, cluster.node(other).url).visit('nodes?add=true');
  await shows(page, 'node-applied', 'Up to date');
  await Promise.all([cluster.kill(one), cluster.kill(leader)]);
  try {
    await shows(page, 'bar-text', `${one} is unreachable, and ${other} has no majority`);
    await shows(page, 'go-on', `Continue on ${other}`);
    assert.deepEqual(await page.getByTestId('node-applied').allTextContents(), Array(3).fill('Lag unknown'));
    await shows(adding, 'join-obstacle', 'No node can join');
  } finally {
    await Promise.all([cluster.start(one), cluster.start(leader)]);
  }
});

test('a page that was opened before the other members joined leads to one of them', async (t) => {
  const first = await startNode('node0');
  t.after(first.stop);
  await call(first, 'PUT', '/api/keys/flag', 'on');
  const page = await siteAt(t, first.url).visit('lab?key=flag');
  await shows(page, 'lab-behind', 'newest');
  const second = await startNode('node1', ['-non-voter', '-join', `localhost:${first.port}`]);
  t.after(second.stop);
  await shows(page, 'lab-later', 'Reload');
  assert.equal(await page.getByTestId('lab-indirect').textContent(), '');
  await page.getByTestId('nav-nodes').click();
  await page.locator('[data-testid=node-row][data-node=node1][data-reachable=true]').waitFor();
  await first.kill();
  await shows(page, 'go-on', 'Continue on node1');
  assert.equal(await page.getByTestId('go-on').getAttribute('href'), `${second.url}/ui/nodes`);
});

test('a leader that is cut off, and then removed', async (t) => {
  const [leader] = await roles();
  const page = await overview(t, leader);
  cluster.cut(leader);
  const next = await cluster.waitForLeader({ not: leader });
  await says(page, 'cut-off', {
    label: 'Cut off',
    problem: `${leader} is cut off`,
    works: `${next} is the leader, and the cluster works. On ${leader}, only stale reads and multi-master keys work.`,
    advice: 'Use another node',
  });
  assert.equal(await page.getByTestId('leader').textContent(), next);
  await shows(page, 'seat', new RegExp(`${leader}Cut off`));
  await drawn(page, { ...Object.fromEntries(cluster.ids.map((id) => [id, 'follower'])), [next]: 'leader', [leader]: 'unreachable' });
  cluster.heal();
  await cluster.caughtUp(leader);
  await cluster.api('DELETE', `/api/cluster/members/${leader}`, undefined, next);
  await says(page, 'removed', {
    label: 'Removed',
    problem: `${leader} is no longer a member`,
    works: 'Its data is no longer updated',
    advice: 'Use another node',
  });
  await shows(page, 'go-on', `Continue on ${next}`);
  assert.equal(await page.getByText(/no response/i).count(), 0);
  assert.doesNotMatch(await page.getByTestId('rate').textContent(), /voters/);
});

test('"Add a node" passes the settings on, and the verdict names a node that lacks them', async (t) => {
  const first = await startNode('node0', ['-env', 'prod', '-round-trip', '60ms', '-etcd-addr', `localhost:${await freePort()}`]);
  t.after(first.stop);
  const page = await siteAt(t, first.url).visit('nodes?add=true');
  await shows(page, 'join-command', /-etcd-addr localhost:\d+ -env prod -round-trip 60ms node1/);
  await page.getByTestId('env').filter({ hasText: /^prod$/ }).waitFor();
  await page.waitForFunction(() => document.title.endsWith('prod · Nodes · Conclave'));
  const second = await startNode('node1', ['-join', `localhost:${first.port}`]);
  t.after(second.stop);
  const problem = /-env is prod on node0, but not set on node1.*-round-trip is 60ms on node0, but 50ms on node1.*etcd API is off on node1/;
  await shows(page, 'bar', problem);
  await shows(page, 'join-progress', 'is a voter');
  assert.equal(await page.getByTestId('verdict').textContent(), 'Settings differ');
  // This throws unless the exit code is 0.
  execFileSync(process.env.CONCLAVE_BIN, ['status', '--addr', `localhost:${first.port}`]);
});

test('the checks of the browser call a read replica by that name', async (t) => {
  const voter = await startNode('node0');
  t.after(voter.stop);
  const replica = await startNode('far', ['-non-voter', '-join', `localhost:${voter.port}`]);
  t.after(replica.stop);
  const page = await siteAt(t, voter.url).visit('locks');
  await shows(page, 'verdict', 'Single voter');
  await voter.kill();
  await page.getByTestId('bar-details-open').click();
  await shows(page, 'bar-checks', /From your browser.*far: read replica/);
});

test('a full disk', async (t) => {
  const node = await startNode('node0', ['-disk-reserve-bytes', String(2 ** 50)]);
  t.after(node.stop);
  await says(await siteAt(t, node.url).visit(''), 'disk-full', {
    label: 'Disk full',
    problem: 'Writes are refused: no disk space on node0',
    works: 'Reads work.',
    advice: 'Free disk space on node0',
  });
});
