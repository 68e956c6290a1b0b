// The screen Overview on a real cluster of three, and on a real node without keys.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { FAULTS, axe, eachLook, launch, live, noSidewaysScroll, open, smallTargets } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { call, eventually, startNode } from './node.mjs';
import { IS_LONG, test } from './test.mjs';

const DESK = { width: 1280, height: 900 };
const TELEPHONE = { width: 360, height: 740 };
const THEMES = ['light', 'dark'];

let browser;
let cluster;

before(async () => {
  [browser, cluster] = await Promise.all([launch(), startCluster()]);
  for (let n = 0; n < 40; n += 1) await cluster.api('PUT', `/api/keys/jobs/${n}`, `attempt ${n}`);
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

/** Opens the screen at a node and waits until it shows its members. */
async function overview(id, { query = '', ...options } = {}) {
  const opened = await open(browser, `${cluster.node(id).url}/ui/${query}`, { viewport: DESK, ...options });
  await live(opened.page);
  await opened.page.locator('[data-testid="node-row"]').nth(2).waitFor({ state: 'attached' });
  return opened;
}

/** The leader, and the others. */
async function roles() {
  const leader = await cluster.waitForLeader();
  return [leader, ...cluster.ids.filter((id) => id !== leader)];
}

/** The text of an element of the screen; the status line above it has some of the same names. */
const text = (page, id) => page.locator('.overview').getByTestId(id).textContent();
/** Waits until the text of an element matches. */
const says = (page, id, pattern) =>
  eventually(`${id} says ${pattern}`, async () => {
    const said = await text(page, id);
    if (pattern.test(said)) return said;
    throw new Error(said);
  });
const seat = (page, id) => page.locator(`[data-testid="seat"][data-node="${id}"]`);
const chord = (page, id) => page.locator(`[data-testid="chord"][data-node="${id}"]`);
const beats = async (page, id) => Number(await chord(page, id).getAttribute('data-beats'));
const hasRole = (page, id, role) => page.waitForSelector(`[data-testid="seat"][data-node="${id}"][data-role="${role}"]`);
const hasAttribute = (page, id, name, value) =>
  page.waitForSelector(`[data-testid="${id}"][${name}="${value}"]`, { state: 'attached' });
const line = (page, id, name) => seat(page, id).getByTestId(`seat-${name}`);
const HEALTHY = /^Healthy All 3 voters are up\. The cluster survives 1 failure\.$/;
const write = (n, via) => cluster.api('PUT', `/api/keys/jobs/${n}`, 'again', via);

test('the first sentence says what the cluster can lose', async () => {
  const [leader] = await roles();
  for (const id of cluster.ids) {
    const { page, complaints, close } = await overview(id);
    await says(page, 'headline', HEALTHY);
    assert.equal(await page.getByTestId('headline').getAttribute('data-tone'), 'calm');
    assert.equal(await page.getByText(/healthy|voters up/i).filter({ visible: true }).count(), 1);
    await line(page, leader, 'role').getByText(/^Leader( for \d+ (s|min))?$/).waitFor();
    assert.equal(await page.getByTestId('round-table').getByText(/Up to date|Disk sync/).count(), 0);
    assert.equal(await page.getByTestId('demo-hint').isVisible(), false);
    assert.ok((await page.getByTestId('round-table').boundingBox()).height <= DESK.height / 2);
    await hasRole(page, leader, 'leader');
    assert.deepEqual(complaints, []);
    await close();
  }
});

test('seats stand in the order of names, and each acknowledgement is one tick on its chord', async () => {
  const [leader, shown, other] = await roles();
  const { page, complaints, close } = await overview(shown, { reducedMotion: 'no-preference' });
  await hasRole(page, leader, 'leader');
  const names = await page.getByTestId('seat').evaluateAll((seats) => seats.map(({ dataset }) => dataset.node));
  assert.deepEqual(names, cluster.ids);
  assert.equal(await page.getByTestId('seal').getAttribute('data-shown'), 'true');
  assert.equal(await page.getByTestId('chord').count(), 2, 'chords from the leader only');
  const before = await beats(page, other);
  await eventually('two more ticks', async () => (await beats(page, other)) >= before + 2);
  const animation = await chord(page, other).locator('circle').evaluate((tick) => getComputedStyle(tick).animationName);
  assert.match(animation, /^ov-beat-(odd|even)$/);
  // At most four a second: a sample of this node's heartbeats.
  const [from, begun] = [await beats(page, other), Date.now()];
  await eventually('one more tick', async () => (await beats(page, other)) > from);
  const ticks = (await beats(page, other)) - from;
  assert.ok(ticks <= 1 + (4 * (Date.now() - begun)) / 1_000, `${ticks} ticks in ${Date.now() - begun} ms`);
  assert.deepEqual(complaints, []);
  await close();
});

test('a reader who wants no motion gets none', async () => {
  const [, shown, other] = await roles();
  const { page, close } = await overview(shown, { reducedMotion: 'reduce' });
  await eventually('a tick', async () => (await beats(page, other)) > 0);
  const style = (locator, name) => locator.evaluate((element, name) => getComputedStyle(element)[name], name);
  assert.equal(await style(chord(page, other).locator('circle'), 'animationName'), 'none');
  assert.equal(await style(page.getByTestId('seal'), 'transitionDuration'), '0s');
  await close();
});

test('a follower that is cut off: its ticks stop and its lag grows', async () => {
  const [leader, shown, cut] = await roles();
  const { page, allow, complaints, close } = await overview(shown);
  await hasRole(page, cut, 'follower');
  allow(...FAULTS);
  cluster.cut(cut);
  try {
    for (let n = 0; n < 30; n += 1) await write(n, leader);
    await hasRole(page, cut, 'unreachable');
    await page.getByTestId('bar-text').getByText(new RegExp(`^${cut} (is|has been) unreachable`)).waitFor();
    assert.equal(await page.getByTestId('headline').isVisible(), false, 'the panel replaces the lead');
    await line(page, cut, 'problem').getByText(/^[3-9]\d changes behind$/).waitFor();
    assert.match(await line(page, cut, 'role').textContent(), /^Unreachable for \d+ s$/);

    const stopped = await beats(page, cut);
    const going = await beats(page, shown);
    await eventually('the others go on', async () => (await beats(page, shown)) >= going + 2);
    assert.equal(await beats(page, cut), stopped, 'no tick without an acknowledgement');

    await eventually('5 s old', async () => (await seat(page, cut).getAttribute('data-age')) !== null);
  } finally {
    cluster.heal();
  }
  await hasRole(page, cut, 'follower');
  await line(page, cut, 'problem').getByText('behind').waitFor({ state: 'detached' });
  await says(page, 'headline', HEALTHY);
  assert.deepEqual(complaints, []);
  await close();
});

test('the picture has the rate of writes in its middle', async () => {
  const [leader, shown] = await roles();
  const { page, complaints, close } = await overview(shown);
  // A TTL makes the leader append entries that change nothing.
  await cluster.api('PUT', '/api/keys/session?ttl=1h', 'value');
  await says(page, 'rate', /^0\.\d writes a second$/);
  await says(page, 'rate', /^0 writes a second$/);
  await cluster.api('DELETE', '/api/keys/session');
  const writing = (async () => {
    for (let n = 0; n < 150; n += 1) await write(n % 60, leader);
  })();
  await says(page, 'rate', /^(\d+\.\d|[1-9][\d,]*) writes? a second$/);
  await writing;
  assert.deepEqual(complaints, []);
  await close();
});

test('recent changes stand still under the pointer, and a busy client takes one row', async () => {
  const [leader, shown] = await roles();
  const { page, complaints, close } = await overview(shown);
  const lists = (names) => eventually(`the rows ${names}`, async () => {
    assert.deepEqual((await page.getByTestId('recent-name').allTextContents()).slice(0, names.length), names);
    return true;
  });
  const put = (key) => cluster.api('PUT', `/api/keys/${key}`, 'value', leader);
  const names = ['a', 'b', 'c', 'd', 'e'];
  for (const name of names.toReversed()) await put(name);
  await lists(names);
  const newest = page.getByTestId('recent-row').first();
  assert.match(await newest.textContent(), /^Createda.*just now$/);
  assert.equal(await newest.locator('a').getAttribute('href'), '/ui/keys?key=a');

  await newest.hover();
  await put('e');
  for (let n = 0; n < 20; n += 1) await put(`busy/${n}`);
  await page.getByText('Paused').waitFor();
  assert.deepEqual(await page.getByTestId('recent-name').allTextContents(), names);
  await page.mouse.move(0, 0);
  await lists(['busy/19', 'e', 'a', 'b', 'c']);
  assert.match(await newest.textContent(), /^Createdbusy\/19and more/);
  assert.match(await page.getByTestId('recent-row').nth(1).textContent(), /^Changede/);
  assert.deepEqual(complaints, []);
  await close();
});

test('the same facts stand in a table for screen readers, and the picture has words', async () => {
  const [leader, shown] = await roles();
  const { page, complaints, close } = await overview(shown);
  for (const id of cluster.ids) await hasRole(page, id, id === leader ? 'leader' : 'follower');
  const words = await page.getByTestId('round-table').getAttribute('aria-label');
  for (const id of cluster.ids) assert.match(words, new RegExp(`^${id}: (Leader|Follower)\\.`, 'm'));

  assert.equal(await page.getByRole('table', { name: 'Members of the cluster' }).getByRole('row').count(), 4);
  const rows = page.getByTestId('node-row');
  const facts = await rows.evaluateAll((rows) => rows.map(({ dataset: { node, role, reachable } }) => [node, role, reachable]));
  assert.deepEqual(facts, cluster.ids.map((id) => [id, id === leader ? 'leader' : 'follower', 'true']));
  await eventually('the applied index', async () => {
    const { applied_index: applied } = await cluster.status(leader);
    return (await rows.first().locator('[data-label="Applied"]').textContent()) === applied.toLocaleString('en');
  });
  assert.deepEqual(complaints, []);
  await close();
});

/** Waits until no mark and no text of the picture overlaps another, give or take the room round letters. */
async function noOverlap(page, width) {
  const picture = page.locator('.ov-seat .ov-mark, .ov-label text, .ov-centre text');
  await eventually(`no overlap at ${width} px`, async () => {
    const all = await picture.evaluateAll((all) =>
      all.map((element) => [element.textContent || 'a mark', element.getBoundingClientRect().toJSON()]));
    const shown = all.filter(([, box]) => box.width > 0);
    assert.ok(shown.length > 0);
    for (const [at, [name, a]] of shown.entries()) {
      for (const [other, b] of shown.slice(at + 1)) {
        const isApart = a.right <= b.left + 1 || b.right <= a.left + 1 || a.bottom <= b.top + 3 || b.bottom <= a.top + 3;
        if (!isApart) throw new Error(`${name} and ${other}`);
      }
    }
    return true;
  }, 5_000);
}

test('at any width nothing overlaps and nothing scrolls sideways', async () => {
  const [, shown] = await roles();
  const { page, close } = await overview(shown);
  for (const width of [360, 640, 768, 1024, 1280, 1920, 2560]) {
    await page.setViewportSize({ width, height: 900 });
    await noSidewaysScroll(page);
    const isPicture = width >= 768;
    await eventually(`${width} px drawn`, async () => (await page.getByTestId('round-table').isVisible()) === isPicture);
    if (!isPicture) {
      assert.ok(await page.getByTestId('node-row').first().isVisible(), 'the list stands for the picture');
      continue;
    }
    await noOverlap(page, width);
  }
  await close();
});

/** Replaces the page's stream by heartbeats of `globalThis.heartbeat`, one a second. */
function fakeStream(heartbeat) {
  globalThis.heartbeat = heartbeat;
  const real = globalThis.fetch.bind(globalThis);
  const encoder = new TextEncoder();
  const event = (name, data) => encoder.encode(`event: ${name}\ndata: ${JSON.stringify(data)}\n\n`);
  const start = (controller) => {
    const { node, leader, term, revision } = heartbeat.status;
    controller.enqueue(event('hello', { node, leader, term, revision, oldest: 1 }));
    const tell = () => {
      const { status, cluster } = globalThis.heartbeat;
      const now_ms = Date.now();
      for (const member of cluster.members) if (member.status) member.status.now_ms = now_ms;
      controller.enqueue(event('hb', { status: { ...status, now_ms }, cluster }));
    };
    globalThis.tell = tell;
    tell();
    setInterval(tell, 1_000);
  };
  globalThis.fetch = (request, init) =>
    (request.url ?? request).includes('/api/events')
      ? Promise.resolve(new Response(new ReadableStream({ start }), { headers: { 'content-type': 'text/event-stream' } }))
      : real(request, init);
}

/** Opens the screen on a stream of this heartbeat. */
async function faked(t, heartbeat) {
  const context = await browser.newContext({ viewport: DESK });
  t.after(() => context.close());
  await context.addInitScript(fakeStream, heartbeat);
  await context.route('**/api/status', (route) => route.fulfill({ json: heartbeat.status }));
  const page = await context.newPage();
  await page.goto(`${cluster.nodes[0].url}/ui/`);
  await page.getByTestId('seat').first().waitFor({ state: 'attached' });
  return page;
}

/** Returns the leader's status as the base of faked ones, without the troubles of this machine's disk. */
async function baseStatus() {
  return { ...(await cluster.status(await cluster.waitForLeader())), slow_sync_ms: null, disk_stalled_ms: null };
}

/** What a leader of so many voters and learners would say: one voter is silent, one learner is behind. */
function large(status, voters, learners) {
  const all = Array.from({ length: voters + learners }, (_, at) => ({
    node: `member-${String(at).padStart(2, '0')}`,
    id: at + 1,
    http: `localhost:${11_000 + at}`,
    raft: `localhost:${12_000 + at}`,
    voter: at < voters,
  }));
  const head = 48_211;
  const common = { ...status, term: 8, leader: 'member-02', members: all, last_log_index: head, commit_index: head, applied_index: head, snapshot_index: head - 100 };
  const ack = (at) => (at === voters - 1 ? 38_000 : 20);
  const followers = all.map(({ node, id }, at) => ({ node, id, behind: false, match_index: head, last_ack_ms: ack(at), silent_ms: ack(at) }));
  const members = all.map((member, at) => {
    const isSilent = ack(at) > 1_000;
    const role = at === 2 ? 'leader' : member.voter ? 'follower' : 'learner';
    const own = { ...common, node: member.node, id: member.id, role, followers: role === 'leader' ? followers.filter((_, f) => f !== at) : [] };
    if (role === 'learner') own.applied_index -= 12;
    if (role !== 'leader') own.quorum_ack_age_ms = null;
    return { ...member, role: isSilent ? null : role, read_replica: false, reachable: !isSilent, state: isSilent ? 'dead' : 'ok', status: isSilent ? null : own, error: null, last_heard_ms: isSilent ? null : 0 };
  });
  const cluster = { leader: 'member-02', term: 8, quorum: { voters, healthy: voters - 1, can_lose: 2 }, members };
  return { status: members[0].status, cluster };
}

/** What the first of these members would say as the leader of a healthy cluster. The last `replicas` only read. */
function named(status, names, replicas = 0) {
  const voters = names.length - replicas;
  const all = names.map((node, at) => ({ node, id: at + 1, http: `localhost:${11_000 + at}`, raft: `localhost:${12_000 + at}`, voter: at < voters }));
  const members = all.map((member, at) => {
    const role = at === 0 ? 'leader' : member.voter ? 'follower' : 'learner';
    const own = { ...status, node: member.node, id: member.id, role, leader: names[0], members: all, followers: [], quorum_ack_age_ms: 20, non_voter: !member.voter };
    own.read_replicas = all.slice(voters).map(({ id }) => id);
    return { ...member, role, read_replica: !member.voter, reachable: true, state: 'ok', status: own, error: null, last_heard_ms: 0 };
  });
  const quorum = { voters, healthy: voters, can_lose: Math.floor((voters - 1) / 2) };
  return { status: members[0].status, cluster: { leader: names[0], term: status.term, quorum, members } };
}

test('long names fit the picture and the list, and differ from each other', async (t) => {
  const status = await baseStatus();
  const zones = ['a', 'b', 'c'].map((zone) => `conclave-prod-eu-west-1${zone}`);
  const page = await faked(t, named(status, zones));
  assert.deepEqual(await page.getByTestId('seat-name').allTextContents(), zones);
  const cases = [
    [1, 0, () => 'W'.repeat(128)],
    [2, 0, (n) => `${n}-conclave-production.storage.eu-west.example.com`],
    [5, 0, (n) => `conclave-production-${n}.storage.eu-west.example.com`],
    [7, 2, (n) => `conclave-production.storage.example.com:${12_100 + n}`],
    [11, 4, (n) => `CONCLAVE-ZONE-${n % 3}-PRODUCTION-RACK-${Math.floor(n / 3)}-STORAGE`],
  ];
  for (const [count, replicas, name] of cases) {
    const names = Array.from({ length: count }, (_, n) => name(n));
    await page.evaluate((heartbeat) => Object.assign(globalThis, { heartbeat }).tell(), named(status, names, replicas));
    await seat(page, names.at(-1)).waitFor();
    for (const id of ['seat-name', 'row-name']) {
      await eventually(`${count} different labels`, async () => new Set(await page.getByTestId(id).allTextContents()).size === count);
    }
    await noOverlap(page, DESK.width);
  }
  assert.equal(await page.getByTestId('seat-role').getByText('Read replica').count(), 4);
  await page.setViewportSize(TELEPHONE);
  await noSidewaysScroll(page);
  assert.ok(await page.locator('.ov-members-frame').evaluate((list) => list.scrollWidth <= list.clientWidth));
});

test('a demo says how to kill its leader, and a slow disk is named', async (t) => {
  const page = await faked(t, named({ ...(await baseStatus()), demo: true }, cluster.ids));
  await page.getByText('Try it: press k in the terminal to kill the leader.').waitFor();
  await page.evaluate(() => {
    globalThis.heartbeat.cluster.members[1].status.slow_sync_ms = 2_000;
    globalThis.tell();
  });
  await line(page, 'node1', 'problem').getByText('Slow sync 2 s').waitFor();
});

test('more members than the picture has room for are shown as a table', async (t) => {
  const page = await faked(t, large(await baseStatus(), 7, 5));
  await page.getByTestId('node-row').nth(11).waitFor();
  assert.equal(await page.getByTestId('seat').first().isVisible(), false);
});

test('seven voters and four learners sit without overlap, and a candidate has its mark', async (t) => {
  const page = await faked(t, large(await baseStatus(), 7, 4));
  await page.getByTestId('bar-text').getByText(/^member-06 (is|has been) unreachable/).waitFor();
  await hasRole(page, 'member-06', 'unreachable');
  await hasRole(page, 'member-08', 'learner');
  for (const width of [768, 1280, 2560]) {
    await page.setViewportSize({ width, height: 900 });
    await noSidewaysScroll(page);
    await noOverlap(page, width);
  }
  await page.setViewportSize(TELEPHONE);
  await noSidewaysScroll(page);

  await page.setViewportSize(DESK);
  await page.evaluate(() => Object.assign(globalThis.heartbeat.status, { diverged: [2] }));
  await seat(page, 'member-01').getByText('Data differs').waitFor();
  await page.evaluate(() => {
    const { status, cluster } = globalThis.heartbeat;
    Object.assign(status, { leader: null, role: 'candidate', term: 9, diverged: [] });
    Object.assign(cluster, { leader: null, term: 9 });
    cluster.members[2].status.role = 'follower';
  });
  await hasRole(page, 'member-00', 'candidate');
  await says(page, 'rate', /^6 of 7 voters up, 4 needed$/);
});

test('the screen fits a desk and a telephone in both themes', async () => {
  const [, shown] = await roles();
  const { page, complaints, close } = await overview(shown);
  await page.getByTestId('recent-row').first().waitFor();
  await page.getByTestId('busy-folder').first().waitFor();
  for (const colorScheme of THEMES) {
    await page.emulateMedia({ colorScheme });
    for (const viewport of [DESK, TELEPHONE]) {
      await page.setViewportSize(viewport);
      await noSidewaysScroll(page);
    }
    assert.deepEqual(await smallTargets(page, '.overview :is(a, button)'), [], 'targets of 44 px');
  }
  assert.deepEqual(complaints, []);
  await close();
});

test('the screen breaks no rule of accessibility', async () => {
  const [, shown] = await roles();
  for (const query of IS_LONG ? ['', '?view=table'] : ['']) {
    // The policy would refuse the checker itself; every other test runs under it.
    const { page, close } = await overview(shown, { query, bypassCSP: true });
    const sizes = [DESK, TELEPHONE].map(({ width, height }) => [width, height]);
    await eachLook(page, sizes, async (look) => assert.deepEqual(await axe(page), [], `${query} ${look}`));
    await close();
  }
});

test('an election moves the seal, and begins a tenure', async () => {
  const [leader, shown] = await roles();
  const { page, allow, close } = await overview(shown);
  await hasRole(page, leader, 'leader');
  allow(...FAULTS);
  await cluster.kill(leader);
  try {
    const next = await cluster.waitForLeader({ not: leader });
    await hasRole(page, next, 'leader');
    await line(page, next, 'role').getByText(/^Leader for \d+ s$/).waitFor();
    await hasRole(page, leader, 'unreachable');
    // A new leader can be shown as unconfirmed for one poll, after it was already shown as leader.
    await hasAttribute(page, 'seal', 'data-shown', 'true');
  } finally {
    await cluster.start(leader);
  }
  await close();
});

test('a node that is cut off says so, and the picture agrees', async () => {
  const [leader, shown, other] = await roles();
  const { page, allow, close } = await overview(shown);
  await eventually('a tick', async () => (await beats(page, other)) > 0);
  allow(...FAULTS);
  cluster.cut(shown);
  try {
    await page.getByTestId('bar-text').getByText(`${shown} is cut off`).waitFor();
    await seat(page, shown).getByText('Cut off').waitFor();
    await hasRole(page, shown, 'unreachable');
    await hasRole(page, leader, 'leader');
    await hasRole(page, other, 'follower');
    await hasAttribute(page, 'seal', 'data-shown', 'true');
  } finally {
    cluster.heal();
  }
  await says(page, 'headline', HEALTHY);
  await close();
});

test('without a majority the picture counts the voters, and the old figures are folded', async () => {
  const [shown, ...others] = await roles();
  const { page, allow, close } = await overview(shown, { bypassCSP: true });
  await says(page, 'requests', /^[\d.,]+ requests? a second on this node$/);
  allow(...FAULTS);
  for (const id of others) cluster.freeze(id);
  try {
    await says(page, 'rate', /^1 of 3 voters up, 2 needed$/);
    await line(page, shown, 'role').getByText('Waiting for a majority').waitFor();
    await line(page, others[0], 'role').getByText(/^Unreachable for \d+ s$/).waitFor();
    await page.getByTestId('figures').waitFor();
    assert.equal(await page.getByTestId('memory').isVisible(), false);
    await page.getByTestId('figures').click();
    await page.getByText('Before the outage').waitFor();
    assert.deepEqual(await axe(page), []);
  } finally {
    for (const id of others) cluster.thaw(id);
  }
  await page.getByTestId('figures').waitFor({ state: 'detached' });
  await page.getByTestId('memory').waitFor();
  await close();
});

test('a node without keys says what to do, writes the first key, and when silent says how old all is', async () => {
  const node = await startNode('node0');
  try {
    const { page, allow, complaints, close } = await open(browser, `${node.url}/ui/`, {
      viewport: DESK,
      permissions: ['clipboard-read', 'clipboard-write'],
    });
    await live(page, 'node0');
    const hint = page.getByTestId('first-run');
    await hint.waitFor();
    assert.equal(await hint.locator('li').count(), 3);
    await says(page, 'headline', /^Single node No replicas yet\.$/);
    // The node is seconds old, and its chart already goes from edge to edge.
    await page.locator('.ov-line[d^="M 0 "][d*=" 1000 "]').waitFor({ state: 'attached' });
    assert.match(await text(page, 'curl'), new RegExp(`^curl .* ${node.url}/api/keys/hello$`));
    await hint.getByTestId('copy').click();
    await page.getByText('Copied').waitFor();
    await page.setViewportSize(TELEPHONE);
    await noSidewaysScroll(page);
    // The answer arrives after the heartbeat that removes the button.
    await page.route(/\/api\/keys.*hello/, async (route) => {
      const response = await route.fetch();
      await page.getByTestId('first-key').waitFor({ state: 'detached' });
      await route.fulfill({ response });
    }, { times: 1 });
    await page.getByTestId('first-key').click();
    await page.getByRole('link', { name: 'View key' }).waitFor();
    await hint.locator('li[data-done]').waitFor();
    await page.getByTestId('first-close').click();
    await hint.waitFor({ state: 'detached' });
    const { keys } = await call(node, 'GET', '/api/status');
    assert.equal(keys, 1);
    assert.deepEqual(complaints, []);

    // The same node falls silent: all that is shown says how old it is.
    allow(...FAULTS);
    node.freeze();
    await page.waitForSelector('.overview[data-age="old"]');
    await page.getByTestId('connection').getByText(/Data is \d+ s old/).waitFor();
    node.thaw();
    await page.getByTestId('bar').waitFor({ state: 'detached' });
    await close();
  } finally {
    await node.stop();
  }
});
