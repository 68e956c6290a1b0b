// The screen Events on a real cluster: the log of changes, through everything that breaks its stream.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before } from 'node:test';
import { axe, eachLook, FAULTS, launch, live, longTasks, noSidewaysScroll, open } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { call, eventually, startNode } from './node.mjs';
import { longTest, test } from './test.mjs';

const BURST_S = 30;
const PER_SECOND = 1_000;
/** Changes of one transaction. */
const BATCH = 100;
/** Longest task while 1,000 changes a second come, milliseconds. */
const LONGEST_TASK_MS = 100;
/** Events that the page keeps, and rows that stand in the document. */
const [KEPT, IN_DOCUMENT] = [20_000, 80];

let cluster;
let node;
let browser;

before(async () => {
  [cluster, browser] = await Promise.all([startCluster(), launch()]);
  const leader = await cluster.waitForLeader();
  node = cluster.nodes.find(({ id }) => id !== leader);
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

const put = (key, body = 'value', via) => cluster.api('PUT', `/api/keys?key=${encodeURIComponent(key)}`, body, via);

async function eventsPage(query = '', options = {}, at = node) {
  const opened = await open(browser, `${at.url}/ui/events${query}`, options);
  await live(opened.page);
  return opened;
}

const rows = (page) => page.getByTestId('event-row');
const keysOf = (page) => rows(page).locator('.ev-name').allTextContents();
const log = (page) => page.getByTestId('events-log');
/** Waits until the newest row is of this key. */
const newest = (page, key) =>
  page.waitForFunction(
    (key) => [...document.querySelectorAll('[data-testid="event-row"] .ev-name')].at(-1)?.textContent === key,
    key,
  );
const following = (page) => page.waitForSelector('[data-testid="events-log"][data-following="true"]');
const paused = (page) => page.waitForSelector('[data-testid="events-log"][data-following="false"]');
const newBelow = (page, count) => page.getByTestId('events-below').filter({ hasText: new RegExp(`^${count} new below$`) }).waitFor();

/** What the page exports, as objects. */
async function exported(page) {
  await page.getByTestId('events-menu').click();
  const [download] = await Promise.all([page.waitForEvent('download'), page.getByTestId('events-export').click()]);
  const lines = readFileSync(await download.path(), 'utf8').trimEnd().split('\n');
  return lines.map((line) => JSON.parse(line));
}

/** Makes the page believe that its tab is hidden, or seen again. */
const hide = (page, isHidden) =>
  page.evaluate((isHidden) => {
    Object.defineProperty(document, 'hidden', { configurable: true, get: () => isHidden });
    Object.defineProperty(document, 'visibilityState', { configurable: true, get: () => (isHidden ? 'hidden' : 'visible') });
    document.dispatchEvent(new Event('visibilitychange'));
  }, isHidden);

/** Sees to it that the page's node does not lead: it can be killed without an election then. */
const follow = () =>
  eventually('another node leads', async () => {
    if ((await cluster.leader()) !== node.id) return true;
    await cluster.api('POST', '/api/cluster/transfer', {});
    return false;
  });

test('the log follows its end, stops when the reader scrolls up, and is paused, cleared and exported', async () => {
  const { page, complaints, close } = await eventsPage();
  for (let n = 0; n < 60; n += 1) await put(`follow/${n}`);
  await newest(page, 'follow/59');
  const bottom = () => log(page).evaluate((e) => e.scrollHeight - e.clientHeight - e.scrollTop);
  await eventually('it stands at its end', async () => (await bottom()) < 2);

  await log(page).evaluate((e) => e.scrollTo(0, 100));
  await paused(page);
  assert.equal(await page.getByTestId('events-pause').textContent(), 'Resume', 'scrolling up is a pause');
  for (let n = 60; n < 67; n += 1) await put(`follow/${n}`);
  await newBelow(page, 7);
  assert.equal(await log(page).evaluate((e) => e.scrollTop), 100, 'what is being read stays in place');
  // A reader who nears the last row reads on into the new ones, and follows again at their end.
  await log(page).evaluate((e) => e.scrollTo(0, e.scrollHeight - e.clientHeight - 50));
  await newest(page, 'follow/66');
  await paused(page);
  await log(page).evaluate((e) => e.scrollTo(0, e.scrollHeight));
  await following(page);

  await page.getByTestId('events-pause').click();
  for (let n = 67; n < 70; n += 1) await put(`follow/${n}`);
  await newBelow(page, 3);
  assert.equal((await keysOf(page)).at(-1), 'follow/66');
  await page.getByTestId('events-below').click();
  await newest(page, 'follow/69');
  await following(page);

  await page.getByTestId('events-menu').click();
  await page.getByTestId('events-clear').click();
  await page.waitForFunction(() => document.querySelectorAll('[data-testid="event-row"]').length === 0);
  await page.getByTestId('load-empty').filter({ hasText: 'The list is cleared' }).waitFor();
  assert.equal(await page.getByTestId('events-kept').textContent(), '');
  const keys = (await exported(page)).filter(({ type }) => type === 'put').map(({ key }) => key);
  assert.deepEqual(keys, Array.from({ length: 70 }, (_, n) => `follow/${n}`));
  await put('follow/after');
  await newest(page, 'follow/after');
  assert.equal(await rows(page).count(), 1);
  await page.getByTestId('events-unclear').click();
  await rows(page).nth(1).waitFor();
  assert.deepEqual(complaints, []);
  await close();
});

test('filters stand in the address, the node applies them, and what they left out comes back without them', async () => {
  const { page, complaints, close } = await eventsPage();
  const streams = [];
  page.on('request', (request) => {
    if (request.url().includes('/api/events')) streams.push(new URL(request.url()).searchParams);
  });
  await put('app/before');
  await newest(page, 'app/before');
  await page.getByTestId('events-prefix').fill('app/');
  await page.waitForFunction(() => new URL(location.href).searchParams.get('prefix') === 'app/');
  await eventually('the node is asked for it', () => streams.some((query) => query.get('prefix') === 'app/'));
  await live(page);
  await put('other/1');
  await put('app/1');
  await newest(page, 'app/1');
  assert.deepEqual(await keysOf(page), ['app/before', 'app/1']);

  await page.getByTestId('events-filters').click();
  await page.getByTestId('events-type-delete').check();
  await page.waitForFunction(() => new URL(location.href).searchParams.get('types') === 'delete');
  await eventually('the node is asked for it', () => streams.some((query) => query.get('types')?.includes('delete')));
  await put('app/2');
  await cluster.api('DELETE', '/api/keys/app/1');
  await newest(page, 'app/1');
  const kinds = await rows(page).evaluateAll((all) => all.map((e) => e.dataset.kind));
  assert.deepEqual(kinds, ['delete']);

  await page.getByTestId('events-no-filter').click();
  await page.waitForFunction(() => location.search === '');
  const wanted = ['app/before', 'other/1', 'app/1', 'app/2', 'app/1'];
  await page.waitForFunction(
    (wanted) => [...document.querySelectorAll('[data-testid="event-row"] .ev-name')].map((e) => e.textContent).slice(-5).join() === wanted,
    wanted.join(),
  );

  await page.getByTestId('events-by').fill('scribe');
  await page.waitForFunction(() => new URL(location.href).searchParams.get('by') === 'scribe');
  const headers = { 'conclave-client': 'scribe-7' };
  assert.ok((await fetch(`${node.url}/api/keys/by/them`, { method: 'PUT', body: 'x', headers })).ok);
  await put('by/others');
  await newest(page, 'by/them');
  assert.deepEqual(await keysOf(page), ['by/them']);
  await page.reload();
  await page.getByTestId('events-by').waitFor();
  assert.equal(await page.getByTestId('events-by').inputValue(), 'scribe');
  assert.deepEqual(complaints, []);
  await close();
});

test('a row says when, what, which key, the size and by whom, and opens to what changed', async () => {
  const { page, complaints, close } = await eventsPage();
  const key = 'row/<b>"ключ"</b>';
  // A row would replace the size of a short value by the value.
  const start = 'a line that makes the value long\n';
  await put(key, `${start}two\n`);
  const headers = { 'conclave-client': 'editor' };
  const url = `${node.url}/api/keys?key=${encodeURIComponent(key)}`;
  const answer = await fetch(url, { method: 'PUT', body: `${start}three\n`, headers });
  const { revision } = await answer.json();
  const row = page.locator(`[data-testid="event-row"][data-revision="${revision}"]`);
  await row.waitFor();
  assert.equal(await row.getAttribute('data-kind'), 'put');
  const cells = await row.locator('> :not(button)').allTextContents();
  assert.match(cells[0], /^(Yesterday )?\d\d:\d\d:\d\d$/);
  assert.deepEqual(cells.slice(1), ['Changed', key, '+2 B', 'editor']);
  assert.equal(await rows(page).filter({ hasText: key }).first().locator('.ev-verb').textContent(), 'Created');
  await row.locator('.ev-words').click();
  const detail = page.getByTestId('event-detail');
  await page.waitForFunction((e) => /two[\s\S]*three/.test(e.textContent), await detail.elementHandle());
  assert.match((await detail.textContent()).replaceAll(',', ''), new RegExp(`Revision ${revision} `));
  const link = new URL(await row.getByRole('link').evaluate((e) => e.href));
  assert.equal(link.pathname, '/ui/keys');
  assert.deepEqual(Object.fromEntries(link.searchParams), { key });
  await row.getByRole('link').click();
  await page.waitForFunction(() => location.pathname === '/ui/keys');
  assert.deepEqual(complaints, []);
  await close();
});

test('times name their zone', async () => {
  await put('zone');
  const { page, complaints, close } = await eventsPage('?prefix=zone', { timezoneId: 'Asia/Kolkata' });
  await newest(page, 'zone');
  assert.equal(await page.locator('.ev-heads > :first-child').textContent(), 'Time (UTC+5:30)');
  const [, local] = /^(.+) UTC\+5:30$/.exec(await rows(page).last().locator('time').getAttribute('title'));
  assert.ok(Math.abs(Date.parse(`${local.replace(' ', 'T')}+05:30`) - Date.now()) < 60_000, local);
  await page.getByTestId('events-about').click();
  await page.getByTestId('events-limits').filter({ hasText: /Oldest change .* UTC\+5:30\./ }).waitFor();
  assert.deepEqual(complaints, []);
  await close();
});

test('leaving the screen and coming back loses nothing', async () => {
  const { page, complaints, close } = await eventsPage();
  await put('away/1');
  await newest(page, 'away/1');
  await page.getByTestId('nav-locks').click();
  await page.getByTestId('lock-new').waitFor();
  await put('away/2');
  await page.getByTestId('nav-keys').click();
  await put('away/3');
  await page.getByTestId('nav-events').click();
  await newest(page, 'away/3');
  assert.deepEqual((await keysOf(page)).slice(-3), ['away/1', 'away/2', 'away/3']);
  assert.deepEqual(complaints, []);
  await close();
});

longTest(`${PER_SECOND} changes a second for ${BURST_S} s leave the page responsive and its memory bounded`, async () => {
  const { page, complaints, close } = await eventsPage('?prefix=burst/');
  const at = await cluster.leader();
  let written = 0;
  const write = async () => {
    const then = Array.from({ length: BATCH }, (_, n) => ({ op: 'put', key: `burst/${n}`, value: String(written + n) }));
    written += BATCH;
    return (await cluster.api('POST', '/api/txn', { then }, at)).revision;
  };
  const shown = (revision) => page.locator(`[data-testid="event-row"][data-revision="${revision}"]`).waitFor();
  // The page's log is filled first; from then on nothing may grow.
  while (written < KEPT) await write();
  await shown(await write());
  const tasks = await longTasks(page);
  const heap = () => page.evaluate(() => performance.memory.usedJSHeapSize);
  const [early, began] = [await heap(), Date.now()];
  let [mostRows, last] = [0, 0];
  for (written = 0; written < BURST_S * PER_SECOND; ) {
    last = await write();
    if (written % PER_SECOND === 0) mostRows = Math.max(mostRows, await rows(page).count());
    const due = began + (written / PER_SECOND) * 1_000;
    if (due > Date.now()) await new Promise((resolve) => setTimeout(resolve, due - Date.now()));
  }
  const took = (Date.now() - began) / 1_000;
  await shown(last);
  const longest = Math.max(0, ...(await tasks()));
  const late = await heap();
  console.log(`    ${Math.round(written / took)} changes/s for ${took.toFixed(1)} s: longest task ${Math.round(longest)} ms, most rows ${mostRows}, heap ${(early / 2 ** 20).toFixed(1)} to ${(late / 2 ** 20).toFixed(1)} MiB`);
  assert.ok(mostRows <= IN_DOCUMENT + 1, `${mostRows} rows in the document`);
  assert.equal(await log(page).getAttribute('data-rows'), String(KEPT / BATCH));
  assert.ok(longest <= LONGEST_TASK_MS, `a task of ${longest} ms`);
  assert.ok(late <= early * 1.5 + 8 * 2 ** 20, `the heap grows from ${early} to ${late} bytes`);
  assert.equal((await exported(page)).length, KEPT);
  assert.deepEqual(complaints, []);
  await close();
});

/** The first row in view: its key and its offset. Waits until the list has come to rest. */
function firstInView(page) {
  return log(page).evaluate(async (frame) => {
    for (let [last, still] = [NaN, 0]; still < 5; last = frame.scrollTop) {
      await new Promise(requestAnimationFrame);
      still = frame.scrollTop === last ? still + 1 : 0;
    }
    const { top } = frame.getBoundingClientRect();
    const row = [...frame.querySelectorAll('.ev-row')].find((it) => it.getBoundingClientRect().bottom > top);
    return [row.querySelector('.ev-name').textContent, row.getBoundingClientRect().top - top];
  });
}

/** The ways to stop a log that follows. */
const STOPS = {
  wheel: (page) => log(page).hover().then(() => page.mouse.wheel(0, -400)),
  keyboard: (page) => log(page).press('ArrowUp'),
  // A scrollbar sets the offset and sends no other event.
  scrollbar: (page) => log(page).evaluate((e) => e.scrollTo(0, e.scrollHeight / 3)),
  'open row': async (page) => {
    await rows(page).filter({ hasText: 'read/50' }).getByRole('button').click();
    await page.getByTestId('diff').waitFor();
  },
  button: (page) => page.getByTestId('events-pause').click(),
};

test('the rows being read stay, however the log was stopped, while more events come than the page keeps', async (t) => {
  const busy = await startNode('busy');
  t.after(() => busy.stop());
  for (let n = 0; n < 60; n += 1) await call(busy, 'PUT', `/api/keys/read/${n}`, 'v');
  const readers = [];
  for (const [way, stop] of Object.entries(STOPS)) {
    const opened = await eventsPage('', {}, busy);
    t.after(opened.close);
    await newest(opened.page, 'read/59');
    await stop(opened.page);
    await paused(opened.page);
    readers.push({ way, ...opened, place: await firstInView(opened.page) });
  }
  let sent = 0;
  // The first round is more than a following log keeps, and both are more than a paused one does.
  for (const [transactions, length] of [[5, 5_000], [25, 1_000]]) {
    const then = Array.from({ length }, (_, n) => ({ op: 'put', key: `load/${n}`, value: 'v' }));
    for (let n = 0; n < transactions; n += 1) await call(busy, 'POST', '/api/txn', { then });
    sent += transactions;
    for (const { way, page, place } of readers) {
      await newBelow(page, sent);
      assert.deepEqual(await firstInView(page), place, `${way}, after ${sent} transactions`);
    }
  }
  for (const { page } of readers) {
    await page.getByTestId('events-kept').filter({ hasText: 'at this limit' }).waitFor();
    await page.getByTestId('events-pause').click();
    await following(page);
  }
  await call(busy, 'PUT', '/api/keys/after', 'v');
  for (const { page, complaints } of readers) {
    await newest(page, 'after');
    assert.deepEqual(complaints, []);
  }
});

test('changes of the members are sentences, and an address with the type leader still opens', async () => {
  const { page, complaints, close } = await eventsPage('?types=member,leader');
  await rows(page).filter({ hasText: 'node2 became a voter' }).getByRole('button').click();
  await page.getByTestId('event-detail').filter({ hasText: `node2 at localhost:${cluster.node('node2').port}, voter` }).waitFor();
  await rows(page).filter({ hasText: 'node1 joined without a vote' }).waitFor();
  assert.ok(await page.getByTestId('events-type-member').isChecked());
  await put('unfiltered');
  await page.goto(`${node.url}/ui/events?types=leader`);
  await newest(page, 'unfiltered');
  assert.deepEqual(complaints, []);
  await close();
});

longTest('500 writes come once each and in order, whatever becomes of the stream meanwhile', async () => {
  const { page, allow, close } = await eventsPage('?prefix=whole/');
  allow(...FAULTS, /503/);
  await follow();
  const via = cluster.ids.find((id) => id !== node.id);
  const written = [];
  const write = async (count) => {
    const keys = Array.from({ length: count }, (_, n) => `whole/${written.length + n}`);
    while (keys.length > 0) {
      const some = await Promise.all(keys.splice(0, 10).map(async (key) => [key, (await put(key, 'v', via)).revision]));
      written.push(...some.toSorted(([, a], [, b]) => a - b));
    }
  };
  await write(100);
  await cluster.kill(node.id);
  await page.waitForSelector('body:not([data-stream="live"])');
  await write(100);
  await cluster.start(node.id);
  await live(page);
  await write(50);

  // A proxy in between that answers 503 for a while.
  await page.route('**/api/events*', (route) => route.fulfill({ status: 503, body: 'busy' }));
  await cluster.kill(node.id);
  await cluster.start(node.id);
  await page.waitForSelector('body[data-stream="reconnecting"]');
  await write(50);
  await page.unroute('**/api/events*');
  await live(page);

  await hide(page, true);
  await page.waitForSelector('body[data-stream="paused"]');
  await write(100);
  await hide(page, false);
  await live(page);
  await write(100);
  await newest(page, written.at(-1)[0]);
  const told = (await exported(page)).filter(({ key }) => key?.startsWith('whole/'));
  assert.deepEqual(told.map(({ key, revision }) => [key, revision]), written);
  await close();
});

test('changes that nobody keeps any more are a row that says so', async () => {
  // A node in memory keeps changes of a few dozen MiB at most.
  const forgetful = await startNode('forgetful', ['-inmem']);
  try {
    const { page, close, allow } = await eventsPage('', {}, forgetful);
    allow(...FAULTS, /status of 410/);
    await call(forgetful, 'PUT', '/api/keys/gap/before', 'v');
    await newest(page, 'gap/before');
    const { revision } = await call(forgetful, 'GET', '/api/status');
    await hide(page, true);
    await page.waitForSelector('body[data-stream="paused"]');
    const large = 'x'.repeat(1 << 20);
    await eventually('changes are forgotten', async () => {
      await Promise.all(Array.from({ length: 16 }, () => call(forgetful, 'PUT', '/api/keys/large', large)));
      return (await call(forgetful, 'GET', '/api/status')).oldest_revision > revision + 2;
    }, 30_000);
    await hide(page, false);
    const gap = page.locator('[data-testid="event-row"][data-kind="gap"]:visible');
    // What is kept came behind it, and the log follows its end.
    await newest(page, 'large');
    // One call finds and reads the row: changes that are still arriving may scroll it away again.
    let text;
    await eventually('the gap is a row above', async () => {
      await log(page).evaluate((e) => e.scrollTo(0, 0));
      [text] = await gap.allTextContents();
      return text !== undefined;
    });
    assert.match(text, /^Changes between revision [\d,]+ and [\d,]+ are no longer kept\.$/);
    await call(forgetful, 'PUT', '/api/keys/gap/after', 'v');
    // What is kept may be less than a screen: then the log has never stopped following.
    await log(page).evaluate((e) => e.scrollTo(0, e.scrollHeight));
    await newest(page, 'gap/after');
    await close();
  } finally {
    await forgetful.stop();
  }
});

test('the log is read aloud on demand only, and has rows of leaders that come and go', async () => {
  const { page, allow, close } = await eventsPage();
  allow(...FAULTS);
  assert.equal(await log(page).getAttribute('role'), 'log');
  assert.equal(await log(page).getAttribute('aria-live'), 'off');
  for (const manner of ['polite', 'off']) {
    await page.getByTestId('events-menu').click();
    await page.getByTestId('events-aloud').click();
    await page.waitForSelector(`[data-testid="events-log"][aria-live="${manner}"]`);
  }

  const leaderRow = (text) => page.locator('[data-testid="event-row"][data-kind="leader"]').filter({ hasText: text });
  await follow();
  cluster.cut(node.id);
  try {
    await leaderRow('no leader').first().waitFor();
  } finally {
    cluster.heal();
  }
  const leader = await cluster.waitForLeader();
  await leaderRow(`${leader} is the leader`).first().waitFor();
  await close();
});

test('the screen breaks no rule of accessibility and fits a desk and a telephone', async () => {
  // The policy would refuse the checker itself; every other test runs under it.
  const { page, close } = await eventsPage('?prefix=look', { bypassCSP: true });
  for (const [n, size] of [12, 4_000, 80].entries()) await put(`look/app/settings/${n}`, 'x'.repeat(size));
  await cluster.api('DELETE', '/api/keys/look/app/settings/1');
  await cluster.api('POST', '/api/locks/look', { owner: 'job-7', ttl_ms: 60_000 });
  await cluster.api('DELETE', '/api/locks/look?force=true');
  await put('look/tail', 'first line\n');
  await put('look/tail', 'second line\n');
  await newest(page, 'look/tail');
  assert.match(await rows(page).filter({ hasText: 'by force' }).textContent(), /Released.*by force, held by job-7/);
  await page.getByTestId('events-filters').click();
  const opener = rows(page).last().getByRole('button');
  await eachLook(page, [[1280, 800], [360, 740]], async (look) => {
    await following(page);
    await noSidewaysScroll(page);
    assert.deepEqual(await axe(page), [], look);
    await opener.click();
    await page.getByTestId('event-detail').waitFor();
    await noSidewaysScroll(page);
    assert.deepEqual(await axe(page), [], `opened, ${look}`);
    await opener.click();
    await page.getByTestId('event-detail').waitFor({ state: 'detached' });
    await log(page).evaluate((e) => e.scrollTo(0, e.scrollHeight));
  });
  await close();
});
