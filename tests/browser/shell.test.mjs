// What is on every screen of the dashboard: the status line, and what it says of the node, the stream
// and the dashboard itself.
import assert from 'node:assert/strict';
import { after, afterEach, before } from 'node:test';
import { axe, eachLook, launch, live, noSidewaysScroll, open } from './browser.mjs';
import { call, eventually, startNode } from './node.mjs';
import { longTest, test } from './test.mjs';

const SCREENS = ['', 'nodes', 'keys', 'locks', 'leases', 'events', 'lab', 'metrics'];
/** Tabs that must load at once. */
const TABS = 8;
/** Longest time that one of them takes on a quiet machine, milliseconds. */
const TABS_WITHIN_MS = 2_000;
/** Times that they are opened, at most. */
const TRIES = 3;

let node;
let browser;
let closing = [];

before(async () => {
  node = await startNode('node0');
  browser = await launch();
});

afterEach(async () => {
  for (const close of closing) await close();
  closing = [];
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

async function openPage(url, options) {
  const opened = await open(browser, url, options);
  closing.push(opened.close);
  return opened;
}

test('the status line is on every screen and says who answers, who leads and how current the data is', async () => {
  const { page, complaints } = await openPage(`${node.url}/ui/`);
  for (const screen of SCREENS) {
    await page.getByTestId(`nav-${screen || 'overview'}`).click();
    await page.waitForURL(`**/ui/${screen}`);
    await live(page, 'node0');
    const line = page.getByTestId('status-line');
    assert.equal((await line.boundingBox()).height, 40 - 1, screen);
    assert.equal(await line.getByTestId('node-name').textContent(), 'node0');
    assert.equal(await line.getByTestId('leader').textContent(), 'node0');
    await line.getByTestId('connection').filter({ hasText: /^Live$/ }).waitFor();
    await page.getByTestId(screen ? 'verdict' : 'headline').getByText('Single node').waitFor();
    await line.getByTestId('verdict').waitFor({ state: screen ? 'visible' : 'hidden' });
    assert.equal(await line.getByText('Environment').isVisible(), false);
    assert.equal(await page.getByTestId('bar').count(), 0);
  }
  assert.deepEqual(complaints, []);
});

test('a write shows on an open page within a heartbeat', async () => {
  const { page, complaints } = await openPage(`${node.url}/ui/`);
  await live(page, 'node0');
  const { revision } = await call(node, 'PUT', '/api/keys/shell', 'value');
  await page.waitForFunction((revision) => Number(document.body.dataset.revision) >= revision, revision);
  await page.getByTestId('recent-row').getByText('shell').waitFor();
  assert.deepEqual(complaints, []);
});

test('a page whose stream is slow to open is in no trouble', async () => {
  const { page, complaints } = await openPage('about:blank');
  let open;
  const held = new Promise((resolve) => (open = resolve));
  await page.route('**/api/events?*', (route) => held.then(() => route.continue()));
  await page.goto(`${node.url}/ui/`);
  await page.getByTestId('node-name').getByText('node0').waitFor();
  // Longer than a break may last unseen.
  await page.waitForFunction((until) => performance.now() > until, await page.evaluate(() => performance.now() + 1_200));
  assert.equal(await page.getByTestId('bar').count(), 0);
  open();
  await live(page, 'node0');
  // Recovery would be told with the second word of the node.
  const { revision } = await call(node, 'PUT', '/api/keys/slow', 'value');
  await page.waitForFunction((revision) => Number(document.body.dataset.revision) >= revision, revision);
  assert.equal(await page.getByTestId('caught-up').textContent(), '');
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  assert.deepEqual(complaints, []);
});

test('a mistake in the program leaves a message and a way to begin anew', async () => {
  const { page } = await openPage(`${node.url}/ui/`);
  await live(page, 'node0');
  await page.evaluate(() => {
    const make = document.createElement;
    document.createElement = function (tag) {
      if (tag === 'div') throw new Error('no such element');
      return make.call(this, tag);
    };
  });
  await page.getByTestId('nav-keys').click();
  const stopped = page.getByTestId('stopped');
  await stopped.waitFor();
  assert.equal(await stopped.locator('h1').textContent(), 'The dashboard crashed');
  assert.match(await stopped.locator('pre').textContent(), /no such element/);
  await stopped.getByRole('button', { name: 'Reload the dashboard' }).click();
  await live(page, 'node0');
  assert.equal(await page.locator('main h1').count(), 1);
});

test('eight tabs at once all load, and the one that is looked at listens', async () => {
  const context = await browser.newContext();
  closing.push(() => context.close());
  // A browser opens them behind the first one; this one takes every page for a visible one.
  await context.addInitScript(() => {
    Object.defineProperty(document, 'hidden', { value: globalThis.name !== 'looked at', configurable: true });
  });
  const load = async () => {
    const page = await context.newPage();
    const began = Date.now();
    await page.goto(`${node.url}/ui/`);
    await page.locator('main h1').waitFor();
    await page.getByTestId('node-name').getByText('node0').waitFor();
    return [page, Date.now() - began];
  };
  const timeAlone = async () => {
    const [page, took] = await load();
    await page.close();
    return took;
  };
  const streams = [];
  context.on('request', (request) => request.url().includes('/api/events') && streams.push(request.url()));
  let tabs;
  // The machine may be busy with another file: the quickest time counts.
  for (let tries = 1; tries <= TRIES; tries += 1) {
    // Other files start and end meanwhile, so the reference time is taken around each try.
    const earlier = await timeAlone();
    tabs = await Promise.all(Array.from({ length: TABS }, load));
    const alone = (earlier + (await timeAlone())) / 2;
    const slowest = Math.max(...tabs.map(([, took]) => took));
    const said = `the slowest of ${TABS} tabs took ${slowest} ms, one alone ${alone} ms`;
    console.log(said);
    // The aim is for a quiet machine; on a busy one all of them may take what one after another would.
    if (slowest < TABS_WITHIN_MS + TABS * alone) break;
    assert.notEqual(tries, TRIES, said);
    await Promise.all(tabs.map(([page]) => page.close()));
  }
  const states = await Promise.all(tabs.map(([page]) => page.getAttribute('body', 'data-stream')));
  assert.deepEqual([...new Set(states)], ['paused']);
  assert.deepEqual(streams, []);
  for (const [page] of [tabs[0], tabs.at(-1)]) {
    await page.evaluate(() => {
      Object.defineProperty(document, 'hidden', { value: false });
      document.dispatchEvent(new Event('visibilitychange'));
    });
    await live(page, 'node0');
  }
});

test('a request that times out beside a live stream advises closing a window', async () => {
  const { page } = await openPage(`${node.url}/ui/lab`);
  await live(page, 'node0');
  // These streams take the connections that five more windows would take.
  await page.evaluate(async () => {
    globalThis.streams = await Promise.all([1, 2, 3, 4, 5].map((n) => fetch(`../api/events?prefix=window${n}`)));
  });
  await page.getByTestId('nav-keys').click();
  await page.getByTestId('starved').getByText('close another window').waitFor();
  assert.equal(await page.getByTestId('connection').textContent(), 'Live');
});

test('another dashboard than this one is offered quietly', async () => {
  const { page, complaints, allow } = await openPage('about:blank');
  let asked = 0;
  await page.route('**/api/status', async (route) => {
    asked += 1;
    const answer = await route.fetch();
    return route.fulfill({ response: answer, json: { ...(await answer.json()), ui_build: 'an earlier one' } });
  });
  // The first look must come before the stream's first word.
  await page.route('**/api/events?*', async (route) => {
    await eventually('the first look', () => page.evaluate(() => document.body.dataset.leader === 'node0'));
    return route.continue();
  });
  await page.goto(`${node.url}/ui/`);
  const news = page.getByTestId('newer');
  await news.waitFor();
  assert.ok(asked >= 1);
  assert.equal(await news.locator('p').textContent(), 'node0 now serves a different version of the dashboard.');
  await page.unroute('**/api/status');
  await page.unroute('**/api/events?*');
  // What is on its way is broken off.
  allow(/ERR_ABORTED/);
  await news.getByRole('button', { name: 'Reload' }).click();
  await live(page, 'node0');
  assert.ok(await news.isHidden());
  assert.deepEqual(complaints, []);
});

test('a read-only node says so, and writes are off with the reason', async () => {
  const reader = await startNode('reader', ['-read-only']);
  closing.push(() => reader.stop());
  const { page, complaints } = await openPage(`${reader.url}/ui/`);
  await live(page, 'reader');
  assert.equal(await page.getByTestId('read-only').textContent(), 'read-only');
  // Nothing is hidden: what writes is there, off, and says why.
  for (const [screen, control] of [['locks', 'lock-new'], ['keys', 'key-new']]) {
    await page.getByTestId(`nav-${screen}`).click();
    await page.getByTestId(control).waitFor();
    assert.equal(await page.getByTestId(control).isDisabled(), true, control);
    assert.match(await page.getByTestId(control).getAttribute('title'), /read-only/, control);
  }
  assert.deepEqual(complaints, []);
});

test('numbers are grouped', async () => {
  const { page, complaints } = await openPage('about:blank');
  await page.route('**/api/status', async (route) => {
    const answer = await route.fetch();
    return route.fulfill({ response: answer, json: { ...(await answer.json()), keys: 48_211 } });
  });
  await page.route('**/api/events?*', () => {});
  await page.goto(`${node.url}/ui/`);
  await page.getByTestId('totals').getByText('48,211', { exact: true }).waitFor();
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  assert.deepEqual(complaints, []);
});

test('an age is calm, and hovering it gives the exact time', async () => {
  await call(node, 'PUT', '/api/keys/aged', 'value');
  const { page, complaints } = await openPage(`${node.url}/ui/keys?key=aged&past=open`);
  const age = page.getByTestId('history-row').locator('time');
  await age.waitFor();
  const exact = await age.getAttribute('title');
  assert.match(exact, /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} UTC([+-][\d:]+)?$/);
  assert.equal(await age.textContent(), 'just now');
  assert.deepEqual(complaints, []);
});

longTest('the status line breaks no rule of accessibility and fits a telephone, in both themes', async () => {
  const { page } = await openPage(`${node.url}/ui/lab`, { bypassCSP: true });
  await live(page, 'node0');
  await eachLook(page, [[1280, 800], [800, 600], [360, 740]], async (name) => {
    assert.deepEqual(await axe(page), [], name);
    await noSidewaysScroll(page);
  });
});
