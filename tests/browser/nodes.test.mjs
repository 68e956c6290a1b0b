// The screen Nodes against a cluster of real nodes: the table, and real changes of members.
import assert from 'node:assert/strict';
import { after, before, beforeEach } from 'node:test';
import { axe, eachLook, FAULTS, launch, live, noSidewaysScroll, open, smallTargets } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { call, eventually, makeNode, startNode } from './node.mjs';
import { freePort } from './ports.mjs';
import { test } from './test.mjs';

/** Longest time for a page to see what a node knows. */
const SEEN_WITHIN_MS = 15_000;

/**
 * What a browser says of a node that has just started: until it knows the members, their pages may not
 * read its answers.
 */
const STARTING = [/blocked by CORS policy/, /net::ERR_FAILED/];

let cluster;
let browser;
let leader;
let followers;
/** A node that takes another's name. */
let second;

before(async () => {
  [cluster, browser] = await Promise.all([startCluster(), launch()]);
  for (let n = 0; n < 5; n += 1) await cluster.api('PUT', `/api/keys/a${n}`, 'value');
});

beforeEach(async () => {
  leader = await cluster.waitForLeader();
  followers = cluster.ids.filter((id) => id !== leader);
});

after(async () => {
  await browser?.close();
  await Promise.all([cluster?.stop(), second?.stop()]);
});

/** Opens the screen of a node and waits until every member has a role. */
async function screen(id, { query = '', ...options } = {}) {
  const opened = await open(browser, `${cluster.node(id).url}/ui/nodes${query}`, options);
  await live(opened.page);
  await opened.page.waitForFunction(() => {
    const rows = [...document.querySelectorAll('[data-testid="node-row"]')];
    return rows.length >= 2 && rows.every((row) => row.dataset.role !== 'unknown');
  });
  return opened;
}

const row = (page, id) => page.locator(`[data-testid="node-row"][data-node="${id}"]`);
const says = (locator, pattern) =>
  eventually(`${pattern}`, async () => {
    const text = await locator.textContent({ timeout: 1_000 });
    if (pattern.test(text)) return true;
    throw new Error(`it says: ${text}`);
  }, SEEN_WITHIN_MS);
const has = (locator, name, value) =>
  eventually(`${name}=${value}`, async () => {
    const now = await locator.getAttribute(name, { timeout: 1_000 });
    if (now === value) return true;
    throw new Error(`it is ${now}`);
  }, SEEN_WITHIN_MS);

test('every member has a row with its role, lag, version and its own dashboard', async () => {
  const { page, complaints, close } = await screen(followers[0]);
  assert.equal(await page.getByTestId('node-row').count(), 3);
  for (const id of cluster.ids) {
    const status = await cluster.status(id);
    const { http } = status.members.find(({ node }) => node === id);
    await has(row(page, id), 'data-role', status.role);
    await has(row(page, id), 'data-reachable', 'true');
    const part = row(page, id).getByTestId('node-part');
    await says(part, status.role === 'leader' ? /^Leader$/ : /^Follower$/);
    for (const hasText of [http, status.version]) await row(page, id).filter({ hasText }).waitFor();
    const text = await row(page, id).textContent();
    assert.equal(text.match(/Leader|Follower/g).length, 1, text);
    await says(row(page, id).getByTestId('node-applied'), /^Up to date$/);
    const link = row(page, id).getByTestId('node-dashboard');
    assert.equal(await link.getAttribute('href'), `http://${http}/ui/nodes`);
  }
  assert.deepEqual(complaints, []);
  await close();
});

test('a member that is cut off is unreachable, and falls behind', async () => {
  const [cutOff] = followers;
  const { page, complaints, allow, close } = await screen(leader);
  allow(...FAULTS);
  cluster.cut(cutOff);
  try {
    await has(row(page, cutOff), 'data-reachable', 'false');
    await has(row(page, followers[1]), 'data-reachable', 'true');
    for (let n = 0; n < 3; n += 1) await cluster.api('PUT', '/api/keys/while-cut', 'value', leader);
    await says(row(page, cutOff).getByTestId('node-applied'), /^[3-9] changes behind$/);
  } finally {
    cluster.heal();
  }
  await cluster.caughtUp(cutOff);
  await has(row(page, cutOff), 'data-reachable', 'true');
  assert.deepEqual(complaints, []);
  await close();
});

test('a page of a node without leader shows what the others say of themselves, and changes nothing', async () => {
  const [served] = followers;
  const { page, complaints, allow, close } = await screen(served, { query: `?node=${leader}` });
  allow(...FAULTS);
  cluster.cut(served);
  try {
    await has(row(page, served), 'data-reachable', 'false');
    await has(row(page, leader), 'data-role', 'leader');
    await says(page.getByTestId('done-by'), new RegExp(`${served} has no leader`));
    for (const id of ['member-remove', 'member-step-down']) {
      assert.equal(await page.getByTestId(id).isDisabled(), true, id);
      assert.match(await page.getByTestId(id).getAttribute('title'), /\w/, 'the reason is said');
    }
  } finally {
    cluster.heal();
  }
  await cluster.caughtUp(served);
  await eventually('changes can be made again', () => page.getByTestId('member-remove').isEnabled(), SEEN_WITHIN_MS);
  assert.deepEqual(complaints, []);
  await close();
});

test('the details of a node have its facts', async () => {
  const { page, complaints, close } = await screen(followers[0]);
  await row(page, leader).getByTestId('node-open').click();
  await page.waitForURL(`**/ui/nodes?node=${leader}`);
  const detail = page.getByTestId('node-detail');
  const status = await cluster.status(leader);
  for (const hasText of [status.state_hash.hash, status.cluster_id]) {
    await detail.getByTestId('node-more').filter({ hasText }).waitFor({ state: 'attached' });
  }
  await says(detail.getByTestId('node-facts'), new RegExp(`Term${status.term}Data.*Disk sync(<|Slow sync )?[\\d.,]+ m?s`));

  await page.reload();
  await page.getByTestId('node-detail').waitFor();
  await page.goBack();
  await detail.waitFor({ state: 'detached' });

  for (const state of ['visible', 'detached']) {
    await row(page, leader).getByTestId('node-part').click();
    await detail.waitFor({ state });
  }
  assert.deepEqual(complaints.filter((text) => !/ERR_ABORTED/.test(text)), []);
  await close();
});

test('j and the arrow keys move through the members, and the palette finds "Add a node"', async (t) => {
  const { page, close } = await screen(leader);
  t.after(close);
  for (const [key, id] of [['j', 'node0'], ['ArrowDown', 'node1'], ['ArrowUp', 'node0']]) {
    await page.keyboard.press(key);
    await row(page, id).locator('[data-testid=node-open]:focus').waitFor();
  }
  await page.getByTestId('nav-locks').click();
  await page.keyboard.press('Control+k');
  await page.getByTestId('palette-input').fill('add node');
  await page.getByTestId('command').filter({ hasText: 'Add a node' }).click();
  await page.getByTestId('join-command').waitFor();
});

test('on a telephone, the details of a node come into sight', async (t) => {
  const { page, close } = await screen(leader, { viewport: { width: 390, height: 500 } });
  t.after(close);
  await page.getByTestId('node-name').filter({ hasText: leader }).waitFor();
  await row(page, 'node2').getByTestId('node-open').click();
  const heading = page.getByTestId('node-member');
  await eventually('they are in sight', () => heading.evaluate((it) => {
    const { x, y } = it.getBoundingClientRect();
    return document.elementFromPoint(x + 5, y + 5) === it;
  }), 5_000);
});

test('a leader steps down and another voter is made to lead, from a page of any node', async () => {
  const [served] = followers;
  const { page, complaints, allow, close } = await screen(served, { query: `?node=${leader}` });
  allow(...FAULTS);
  await says(page.getByTestId('member-step-down'), /^Transfer leadership…$/);
  await page.getByTestId('member-step-down').click();
  await page.getByTestId('confirm').click();
  const next = await cluster.waitForLeader({ not: leader });
  await says(page.getByTestId('toast').last(), new RegExp(`${next} is now the leader`));
  await has(row(page, next), 'data-role', 'leader');
  await has(row(page, leader), 'data-role', 'follower');
  await says(page.getByTestId('node-marks'), new RegExp(`${next} became the leader|The leader changed`));

  // The former leader's row is still open, and a click would close it.
  const other = followers.find((id) => id !== next);
  await row(page, other).getByTestId('node-open').click();
  await page.getByTestId('member-hand').click();
  await page.getByTestId('confirm').click();
  await eventually(`${other} leads`, async () => (await cluster.leader()) === other, SEEN_WITHIN_MS);
  await has(row(page, other), 'data-role', 'leader');
  assert.deepEqual(complaints, []);
  await close();
});

test('a dead node keeps its row and its last figures, and blanks nobody', async () => {
  const [dead] = followers;
  const { page, complaints, allow, close } = await screen(leader);
  allow(...FAULTS, ...STARTING);
  await cluster.kill(dead);
  try {
    await has(row(page, dead), 'data-reachable', 'false');
    await has(row(page, dead), 'data-role', 'unreachable');
    await row(page, dead).getByTestId('node-open').click();
    await says(page.getByTestId('node-detail'), /These facts are \d.* old\./);
    assert.equal(await page.getByTestId('member-hand').count(), 0);
    assert.equal(await page.getByTestId('node-row').count(), 3);
    for (const id of [leader, followers[1]]) await has(row(page, id), 'data-reachable', 'true');

    // With one dead, another one can only be removed by force, and only the reader can say so.
    await row(page, followers[1]).getByTestId('node-open').click();
    await page.getByTestId('member-remove').click();
    await says(page.getByTestId('plan-refusal'), new RegExp(`Without ${followers[1]} the cluster would lose its quorum`));
    await says(page.getByTestId('plan-after'), /1 of 2 voters up: no majority/);
    await page.getByTestId('member-name').fill(followers[1]);
    assert.equal(await page.getByTestId('confirm').isDisabled(), true);
    await page.getByTestId('member-force').check();
    assert.equal(await page.getByTestId('confirm').isEnabled(), true);
    await page.getByTestId('cancel').click();
    await page.getByTestId('confirm').waitFor({ state: 'detached' });
    assert.equal((await cluster.status(leader)).members.length, 3);
  } finally {
    await cluster.start(dead);
  }
  await has(row(page, dead), 'data-reachable', 'true');
  assert.deepEqual(complaints, []);
  await close();
});

test('earlier outages are listed by day, five at first, and repeats are merged', async (t) => {
  const { page, close } = await open(browser, 'about:blank', { timezoneId: 'Etc/GMT-1', bypassCSP: true });
  t.after(close);
  const [minute, day] = [60_000, 86_400_000];
  // At 12:00 in the page's zone, so long ago that no day is named by its distance from today.
  const noon = Date.UTC(2020, 2, 10, 11);
  const change = (time_ms, kind, node, duration_ms, more) => ({ time_ms, kind, node, duration_ms, term: null, text: kind, ongoing: false, found_at_start: false, ...more });
  const changes = [
    change(noon - 3 * day, 'member', 'node1', null),
    change(noon - 3 * day, 'leader', 'node0', day, { term: 4, found_at_start: true }),
    change(noon - 2 * day, 'unreachable', 'node2', 9_000),
    change(noon - 2 * day + 60 * minute, 'no_quorum', null, 48_000),
    change(noon - day, 'no_quorum', null, 1_000),
    change(noon - day + 1_000, 'leader', 'node1', day, { term: 5, ongoing: true }),
    change(noon - 120 * minute, 'unreachable', 'node2', 2 * minute),
    change(noon - 60 * minute, 'unreachable', 'node0', 3_000),
    ...[0, 2, 5].map((at) => change(noon + at * minute, 'unreachable', 'node2', 7_000)),
    change(noon + day, 'unreachable', 'node1', 9_500, { ongoing: true }),
  ];
  await page.route('**/api/cluster/changes', (route) => route.fulfill({ json: { node: leader, since_ms: noon - 3 * day, changes } }));
  await page.goto(`${cluster.node(leader).url}/ui/nodes`);
  const rows = page.getByTestId('node-marks').locator('li');
  const lines = () => rows.evaluateAll((all) => all.map((it) => [...it.children].map((cell) => cell.textContent.trim()).join('|')));
  // Until the page has the node's clock, every day is today.
  await says(rows.first(), /^10 Mar 2020/);
  assert.deepEqual(await lines(), [
    '10 Mar 2020|12:05|node2 was unreachable 3 times in 5 min|Away for 21 s in all. Show each',
    '|11:00|node0 was unreachable|Away for 3 s',
    '|10:00|node2 was unreachable|Away for 2 min',
    '9 Mar 2020|12:00|node1 became the leader|Writes paused for 1 s',
    `8 Mar 2020|13:00|${leader} had no majority|It refused writes for 48 s`,
  ]);
  await says(page.getByTestId('node-marks-since'), new RegExp(`^Seen by ${leader} since 7 Mar 2020[.] Times in UTC[+]1[.]$`));
  await page.getByRole('button', { name: 'Show 1 older' }).click();
  await page.getByRole('button', { name: 'Show each' }).click();
  await rows.nth(8).waitFor();
  const all = await lines();
  assert.deepEqual(all.slice(1, 4), ['12:05', '12:02', '12:00'].map((time) => `|${time}|node2 was unreachable|Away for 7 s`));
  assert.deepEqual(all.slice(8), ['|12:00|node2 was unreachable|Away for 9 s']);
  await page.setViewportSize({ width: 360, height: 740 });
  await noSidewaysScroll(page);
  assert.deepEqual(await smallTargets(page, 'main :is(a, button)'), []);
  assert.deepEqual(await axe(page), []);
});

test('restarts are listed with the time away, and repeats are merged', async (t) => {
  const { page, close } = await open(browser, 'about:blank');
  t.after(close);
  const [minute, noon] = [60_000, Date.UTC(2020, 2, 10, 11)];
  const change = (time_ms, kind, node, duration_ms) => ({ time_ms, kind, node, duration_ms, term: null, text: kind, ongoing: false, found_at_start: false });
  const crash = (at, node, away) => [change(at, 'unreachable', node, away), change(at + away - 1_000, 'restart', node, null)];
  const changes = [
    change(noon - 60 * minute, 'restart', 'node0', null),
    ...crash(noon - 30 * minute, 'node1', 9_000),
    ...[0, 2, 5].flatMap((at) => crash(noon + at * minute, 'node2', 7_000)),
  ];
  await page.route('**/api/cluster/changes', (route) => route.fulfill({ json: { node: leader, since_ms: noon - 90 * minute, changes } }));
  await page.goto(`${cluster.node(leader).url}/ui/nodes`);
  await page.getByRole('heading', { name: 'Earlier outages and restarts' }).waitFor();
  const rows = page.getByTestId('node-marks').locator('li');
  await rows.nth(2).waitFor();
  // Without the day and the time, which depend on the page's zone.
  const lines = await rows.evaluateAll((all) => all.map((it) => [...it.children].slice(2).map((cell) => cell.textContent.trim()).join('|')));
  assert.deepEqual(lines, ['node2 restarted 3 times in 5 min|Away for 21 s in all. Show each', 'node1 restarted|Away for 9 s', 'node0 restarted|']);
});

test('in a full cluster, each member has the free memory of its own limit', async (t) => {
  const nodes = [];
  t.after(() => Promise.all(nodes.map((node) => node.stop())));
  for (const [id, limit] of [['large0', '1GiB'], ['large1', '1GiB'], ['small', '64MiB']]) {
    const join = nodes.length > 0 ? ['-join', `localhost:${nodes[0].port}`] : [];
    nodes.push(await startNode(id, ['-memory-limit', limit, ...join]));
  }
  const memory = async () => (await call(nodes[0], 'GET', '/api/status')).memory;
  await eventually('the small limit counts', async () => (await memory()).limited_by === 'small');
  for (let n = 0; !(await memory()).full; n += 1) await call(nodes[0], 'PUT', `/api/keys/fill/${n}`, 'x'.repeat(1_000_000));
  const { page, close } = await open(browser, `${nodes[0].url}/ui/nodes?node=small`);
  t.after(close);
  await says(row(page, 'small').getByTestId('node-memory'), /^0 B$/);
  for (const id of ['large0', 'large1']) await says(row(page, id).getByTestId('node-memory'), /^31\d MiB$/);
  await says(page.getByTestId('node-facts'), /of 8\.0 MiB in use; the limit is 64 MiB/);
});

test('a read replica is named as one, cannot be promoted, and is no danger when it is dead', async (t) => {
  const { page, allow, close } = await screen(leader, { query: '?add=true' });
  allow(...FAULTS, ...STARTING);
  const ports = { http: await freePort(), raft: await freePort() };
  const replica = makeNode('office', ports, ['-non-voter', '-join', `localhost:${cluster.node(leader).port}`]);
  t.after(() => Promise.all([close(), replica.stop()]));
  await replica.start();
  await says(page.getByTestId('join-progress'), /^office has joined as a read replica/);
  await page.getByTestId('cancel').click();
  await says(row(page, 'office').getByTestId('node-part'), /^Read replica$/);
  await row(page, 'office').getByTestId('node-open').click();
  await page.getByTestId('member-remove').waitFor();
  assert.equal(await page.getByTestId('member-promote').count(), 0);
  const lab = await open(browser, `${cluster.node(leader).url}/ui/lab?key=absent`);
  await says(lab.page.locator('[data-testid=lab-row][data-node=office]'), /read replica.*its own state, after asking/);
  await lab.close();

  await replica.kill();
  await has(row(page, 'office'), 'data-reachable', 'false');
  await says(page.getByTestId('node-member'), /^read replica, id/);
  await page.getByTestId('member-remove').click();
  await says(page.getByTestId('plan-after'), /3 of 3 voters up, survives 1 failure/);
  await page.getByTestId('confirm').click();
  await row(page, 'office').waitFor({ state: 'detached' });
});

test('a voter is removed by its name, and another directory takes its place', async () => {
  const [served, gone] = followers;
  const { page, complaints, allow, close } = await screen(served, { query: `?node=${gone}` });
  allow(...FAULTS, ...STARTING, /status of 409/);
  const { id: oldId } = await cluster.status(gone);
  await page.getByTestId('member-remove').click();
  await says(page.getByTestId('plan-before'), /3 of 3 voters up, survives 1 failure/);
  await says(page.getByTestId('plan-after'), /2 of 2 voters up, any failure stops writes/);
  const confirm = page.getByTestId('confirm');
  assert.equal(await confirm.isDisabled(), true, 'before the name is typed');
  await page.getByTestId('member-name').fill(gone.slice(0, -1));
  assert.equal(await confirm.isDisabled(), true, 'half a name is none');
  await page.getByTestId('member-name').fill(gone);
  await page.keyboard.press('Enter');
  await says(page.getByTestId('toast').last(), new RegExp(`${gone} was removed: 2 of 2 voters`));
  await eventually('it is no member', async () => (await cluster.status(leader)).members.length === 2, SEEN_WITHIN_MS);
  await row(page, gone).waitFor({ state: 'detached' });
  await says(page.getByTestId('node-gone'), /is not a member/);

  // Its address is taken by a node with an empty directory.
  await cluster.kill(gone);
  await page.getByTestId('member-add').click();
  await says(page.getByTestId('join-progress'), /^Waiting for the node/);
  await says(page.getByTestId('join-command'), / node3$/);
  const ports = { http: cluster.node(gone).port, raft: await freePort() };
  second = makeNode(gone, ports, ['-join', `localhost:${cluster.node(leader).port}`]);
  await second.start();
  await says(page.getByTestId('join-progress'), new RegExp(`${gone} has joined, and is a voter`));
  await says(page.getByTestId('join-advice'), /Four voters survive 1 failure/);
  await page.getByTestId('cancel').click();
  await eventually('it votes', async () => (await cluster.status(leader)).members.filter(({ voter }) => voter).length === 3, SEEN_WITHIN_MS);
  assert.equal(await page.getByTestId('node-row').count(), 3, 'one row for both ids');
  await says(page.getByTestId('node-member'), new RegExp(`voter, id (?!${oldId}$)`));
  assert.deepEqual(complaints, []);
  await close();
});

test('the screen breaks no rule of accessibility and fits a telephone, in both themes', async () => {
  const { page, close } = await screen(leader, { query: `?node=${leader}`, bypassCSP: true, allow: FAULTS });
  await page.getByTestId('node-detail').waitFor();
  const looks = (check) => eachLook(page, [[1280, 800], [360, 740]], check);
  await looks(async (look) => {
    await noSidewaysScroll(page);
    assert.deepEqual(await axe(page), [], look);
  });
  await page.getByTestId('member-remove').click();
  await page.getByTestId('plan-after').waitFor();
  await looks(async (look) => assert.deepEqual(await axe(page), [], `${look}, dialog`));
  await close();
});
