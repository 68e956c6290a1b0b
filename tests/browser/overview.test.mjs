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
const write = (n, via) => cluster.api('PUT', `/api/keys/jobs/${n}`, 'again', via);

test('the first sentence says what the cluster can lose', async () => {
  const [leader] = await roles();
  for (const id of cluster.ids) {
    const { page, complaints, close } = await overview(id);
    await says(page, 'headline', /^Healthy: 3 of 3 voters up, 1 may fail\.$/);
    assert.equal(await page.getByTestId('headline').getAttribute('data-tone'), 'calm');
    assert.equal(await page.getByText(/healthy|voters up/i).filter({ visible: true }).count(), 1);
    await page.getByTestId('seat').filter({ hasText: /Up to date(Disk|Slow) sync <?\d/ }).nth(2).waitFor();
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
  const animation = await chord(page, other).locator('rect').evaluate((tick) => getComputedStyle(tick).animationName);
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
  assert.equal(await style(chord(page, other).locator('rect'), 'animationName'), 'none');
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
    await says(page, 'headline', new RegExp(`^${cut} is unreachable\\. One more failure stops all writes\\.$`));
    assert.equal(await page.getByTestId('headline').getAttribute('data-tone'), 'warn');
    const lag = () => seat(page, cut).locator('.ov-arc').getAttribute('data-lag');
    await eventually('a lag of 30', async () => Number(await lag()) >= 30);
    const arc = seat(page, cut).locator('.ov-arc');
    const share = Number((await arc.getAttribute('stroke-dasharray')).split(' ')[0]);
    const expected = (Math.log10(Number(await lag()) + 1) / 3) * 100;
    assert.ok(Math.abs(share - expected) < 2, `${share} is the logarithm's ${expected}`);
    assert.match(await seat(page, cut).getByTestId('lag').textContent(), /^\d+ behind$/);
    assert.match(await seat(page, cut).locator('.ov-label-role').textContent(), /^Unreachable \d/);

    const stopped = await beats(page, cut);
    const going = await beats(page, shown);
    await eventually('the others go on', async () => (await beats(page, shown)) >= going + 2);
    assert.equal(await beats(page, cut), stopped, 'no tick without an acknowledgement');

    await eventually('5 s old', async () => (await seat(page, cut).getAttribute('data-age')) !== null);
  } finally {
    cluster.heal();
  }
  await hasRole(page, cut, 'follower');
  await seat(page, cut).getByText('Up to date').waitFor();
  await says(page, 'headline', /^Healthy: 3 of 3 voters up/);
  assert.deepEqual(complaints, []);
  await close();
});

test('the picture says term, rate, and since when the leader leads', async () => {
  const [leader, shown] = await roles();
  const { page, complaints, close } = await overview(shown);
  const { term } = await cluster.status(leader);
  await says(page, 'term', new RegExp(`^Term ${term}$`));
  await says(page, 'reign', new RegExp(`^${leader} leader for (over )?[<\\d]`));
  // A TTL makes the leader append entries that change nothing.
  await cluster.api('PUT', '/api/keys/session?ttl=1h', 'value');
  await says(page, 'rate', /^0\.\d writes\/s$/);
  await says(page, 'rate', /^0 writes\/s$/);
  await cluster.api('DELETE', '/api/keys/session');
  const writing = (async () => {
    for (let n = 0; n < 150; n += 1) await write(n % 60, leader);
  })();
  await says(page, 'rate', /^(\d+\.\d|[1-9][\d,]*) writes\/s$/);
  await writing;
  assert.deepEqual(complaints, []);
  await close();
});

test('the last eight events and the node\'s figures stand at the side', async () => {
  const [leader, shown] = await roles();
  const { page, complaints, close } = await overview(shown);
  for (let n = 0; n < 10; n += 1) await write(`seen-${n}`, leader);
  await eventually('the newest eight', async () => {
    const said = await page.locator('[data-testid="recent-row"] .ov-event-what').allTextContents();
    const wanted = Array.from({ length: 8 }, (_, at) => `jobs/seen-${9 - at}`);
    assert.deepEqual(said, wanted);
    return true;
  });
  const newest = page.getByTestId('recent-row').first();
  assert.match(await newest.textContent(), /^put/);
  assert.equal(await newest.locator('a').getAttribute('href'), '/ui/keys?key=jobs%2Fseen-9');
  await page.getByTestId('nav-keys').click();
  await page.getByTestId('nav-overview').click();
  await page.getByTestId('recent-row').nth(7).waitFor();
  assert.equal(await page.locator('[data-testid="spark"]:visible').count(), 4, 'a follower has no figures of a leader');
  for (const series of ['applied_per_s', 'watchers']) {
    const figure = page.locator(`[data-testid="spark"][data-series="${series}"]`);
    await eventually(`a line of ${series}`, async () => /^M/.test(await figure.locator('path').getAttribute('d')));
    assert.match(await figure.locator('.ov-figure-now').textContent(), /^\d/);
  }
  assert.deepEqual(complaints, []);
  await close();
});

test('the same facts stand in a table for screen readers, and the picture has words', async () => {
  const [leader, shown] = await roles();
  const { page, complaints, close } = await overview(shown);
  await hasRole(page, leader, 'leader');
  const words = await page.getByTestId('round-table').getAttribute('aria-label');
  for (const id of cluster.ids) assert.match(words, new RegExp(`^${id}: (Leader|Follower), applied \\d`, 'm'));

  assert.equal(await page.getByRole('table', { name: 'Members of the cluster' }).getByRole('row').count(), 4);
  const rows = page.getByTestId('node-row');
  const facts = await rows.evaluateAll((rows) => rows.map(({ dataset: { node, role, reachable } }) => [node, role, reachable]));
  assert.deepEqual(facts, cluster.ids.map((id) => [id, id === leader ? 'leader' : 'follower', 'true']));
  const { applied_index: applied } = await cluster.status(leader);
  await eventually('the applied index', async () =>
    (await rows.first().locator('[data-label="Applied"]').textContent()) === applied.toLocaleString('en'));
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
  for (const width of [360, 639, 640, 768, 1024, 1280, 1920, 2560]) {
    await page.setViewportSize({ width, height: 900 });
    await noSidewaysScroll(page);
    const isPicture = width >= 640;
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
    tell();
    setInterval(tell, 1_000);
  };
  globalThis.fetch = (request, init) =>
    (request.url ?? request).includes('/api/events')
      ? Promise.resolve(new Response(new ReadableStream({ start }), { headers: { 'content-type': 'text/event-stream' } }))
      : real(request, init);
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
  const followers = all.map(({ node }, at) => ({ node, match_index: head, last_ack_ms: ack(at), silent_ms: ack(at) }));
  const members = all.map((member, at) => {
    const isSilent = ack(at) > 1_000;
    const role = at === 2 ? 'leader' : member.voter ? 'follower' : 'learner';
    const own = { ...common, node: member.node, id: member.id, role, followers: role === 'leader' ? followers.filter((_, f) => f !== at) : [] };
    if (role === 'learner') own.applied_index -= 12;
    if (role !== 'leader') own.quorum_ack_age_ms = null;
    return { ...member, role: isSilent ? null : role, reachable: !isSilent, state: isSilent ? 'dead' : 'ok', status: isSilent ? null : own, error: null, last_heard_ms: isSilent ? null : 0 };
  });
  const cluster = { leader: 'member-02', term: 8, quorum: { voters, healthy: voters - 1, can_lose: 2 }, members };
  return { status: members[0].status, cluster };
}

test('more members than the picture has room for are shown as a table', async (t) => {
  const [leader] = await roles();
  const heartbeat = large(await cluster.status(leader), 7, 5);
  const context = await browser.newContext({ viewport: DESK });
  t.after(() => context.close());
  await context.addInitScript(fakeStream, heartbeat);
  await context.route('**/api/status', (route) => route.fulfill({ json: heartbeat.status }));
  const page = await context.newPage();
  await page.goto(`${cluster.node(leader).url}/ui/`);
  await page.getByTestId('node-row').nth(11).waitFor();
  assert.equal(await page.getByTestId('seat').first().isVisible(), false);
});

test('seven voters and four learners sit without overlap, and a candidate has its mark', async () => {
  const [leader] = await roles();
  const heartbeat = large(await cluster.status(leader), 7, 4);
  const context = await browser.newContext({ viewport: DESK });
  await context.addInitScript(fakeStream, heartbeat);
  await context.route('**/api/status', (route) => route.fulfill({ json: heartbeat.status }));
  const page = await context.newPage();
  await page.goto(`${cluster.node(leader).url}/ui/`);
  await page.getByTestId('seat').nth(10).waitFor();
  await says(page, 'headline', /^member-06 is unreachable\. 6 of 7 voters up, 2 more may fail\.$/);
  await hasRole(page, 'member-06', 'unreachable');
  await hasRole(page, 'member-08', 'learner');
  for (const width of [640, 820, 1280, 2560]) {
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
  await says(page, 'reign', /^Electing, \d\.\d s$/);
  await says(page, 'term', /^Term 9$/);
  await says(page, 'headline', /^No leader: 6 of 7 voters are electing one\. Writes wait\.$/);
  await context.close();
});

test('the screen fits a desk and a telephone in both themes', async () => {
  const [, shown] = await roles();
  const { page, complaints, close } = await overview(shown);
  for (let n = 0; n < 8; n += 1) await write(n);
  await eventually('events', async () => (await page.getByTestId('recent-row').count()) === 8);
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

test('an election is told with its term and its time, and its end moves the seal', async () => {
  const [leader, shown] = await roles();
  const { page, allow, close } = await overview(shown);
  await hasRole(page, leader, 'leader');
  const { term } = await cluster.status(leader);
  allow(...FAULTS);
  await cluster.kill(leader);
  try {
    const next = await cluster.waitForLeader({ not: leader });
    await hasRole(page, next, 'leader');
    await says(page, 'reign', new RegExp(`^${next} leader for [<\\d]`));
    await eventually('a later term', async () => Number((await text(page, 'term')).slice('Term '.length)) > term);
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
    await says(page, 'headline', new RegExp(`^${shown} is cut off\\. ${leader} is the leader, the cluster works\\.$`));
    await hasAttribute(page, 'headline', 'data-tone', 'warn');
    await seat(page, shown).getByText('Cut off').waitFor();
    await hasRole(page, shown, 'unreachable');
    await hasRole(page, leader, 'leader');
    await hasRole(page, other, 'follower');
    await hasAttribute(page, 'seal', 'data-shown', 'true');
  } finally {
    cluster.heal();
  }
  await says(page, 'headline', /^Healthy: 3 of 3 voters up/);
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
    await says(page, 'headline', /^Single node: no replicas yet\.$/);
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
