// Every screen follows the data or says that it is old, also on a failing or slow connection.
import assert from 'node:assert/strict';
import { after, afterEach, before } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { launch, live, open } from './browser.mjs';
import { at, shows } from './jobs.mjs';
import { call, eventually, startNode } from './node.mjs';
import { seededRandom, startProxy } from './proxy.mjs';
import { IS_LONG, test } from './test.mjs';

const SEED = 20_260_117;
const SETTLED_WITHIN_MS = 5_000;
const LOADED_WITHIN_MS = 10_000;
const TTL_MS = 3_600_000;

/** Each screen's address, and a text that it has after step `n` of the changes. */
const SCREENS = [
  ['keys?key=app/flag', (n) => `value ${n}`],
  ['keys?key=app/flag&past=open', (n) => `value ${n}`],
  ['keys?prefix=needle', (n) => `needle ${n}`],
  ['keys?folder=app/', (n) => `needle ${n}`],
  ['keys?folder=app/&tab=history', (n) => `item-${n}`],
  ['keys?folder=app/&tab=compare&with=copy/', (n) => `item-${n}`],
  ['keys?space=multi&key=cart', (n) => `apples ${n}`],
  ['locks?lock=job', (n) => `worker-${n}`],
  ['leases', (n) => `leased/${n}`],
  ['events', (n) => `needle ${n}`],
  ['lab?key=app/flag', (n) => `value ${n}`],
  ['nodes?node=node0', () => 'Seen by node0'],
  ['metrics', () => 'Measured on node0'],
  ['', (n) => `leased/${n}`],
];

/** Notices of what the page has witnessed, and measurements of the moment. */
const NOT_COMPARED = [
  '[data-testid=value-refreshed]', '[data-testid=lock-handed]', '[data-testid=rate]', '[data-testid=lab-path]',
  '.ev-numbers', '.ov-load', '[data-chart]', '.ov-number', '[data-testid=list-figure]',
  '[data-testid=node-disk]', '[data-testid=node-sync]', '[data-testid=seat-problem]', '.ov-state',
  // Events also draws rows above its frame, out of sight. Their number follows the frame's height, not the data.
  '[data-testid=event-row]:nth-last-child(n + 21)',
].join();

let node;
let proxy;
let browser;
let step = 0;
let lock;
let lease;

/** Changes something on every screen. */
async function change() {
  step += 1;
  if (lock) await call(node, 'DELETE', `/api/locks/job?token=${lock.token}`);
  lock = await call(node, 'POST', '/api/locks/job', { owner: `worker-${step}`, ttl_ms: TTL_MS });
  if (lease) await call(node, 'DELETE', `/api/leases/${lease.id}`);
  lease = await call(node, 'POST', '/api/leases', { ttl_ms: TTL_MS });
  await call(node, 'PUT', `${at(`leased/${step}`)}&lease=${lease.id}`, 'up');
  await call(node, 'PUT', '/api/multi/keys/cart', `apples ${step}`);
  if (step > 2) await call(node, 'DELETE', at(`app/item-${step - 2}`));
  await call(node, 'PUT', at(`app/item-${step}`), `needle ${step}`);
  await call(node, 'PUT', at('app/flag'), `value ${step}`);
}

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
  proxy = await startProxy(node);
  await call(node, 'PUT', at('copy/flag'), 'other');
  await change();
});

afterEach(() => {
  proxy.fault = () => ({});
});

after(async () => {
  await browser?.close();
  proxy?.stop();
  await node?.stop();
});

async function visit(t, address, options) {
  const { page, close } = await open(browser, `${proxy.url}/ui/${address}`, options);
  t.after(close);
  await live(page);
  return page;
}

/** Returns the visible texts and field values of the screen, without durations, ages and free disk space. */
async function textOf(page) {
  const texts = await page.evaluate((skipped) => {
    const main = document.querySelector('main');
    if (!main) return [];
    const walker = document.createTreeWalker(main, NodeFilter.SHOW_TEXT);
    const texts = [...main.querySelectorAll('textarea')].map(({ value }) => value);
    while (walker.nextNode()) {
      const { parentElement: parent, data } = walker.currentNode;
      if (data.trim() && parent.checkVisibility() && !parent.closest(skipped)) texts.push(data);
    }
    return texts;
  }, NOT_COMPARED);
  const text = texts.join('\n').replaceAll('just now', '0 min ago').replace(/(Free disk\n)[\d.]+ \w+/, '$1SIZE');
  return text.replace(/(<?[\d.,]+ (µs|ms|s|m|min|h)\b ?)+/g, 'TIME');
}

test('after failed and delayed answers, every screen equals a fresh load within 5 s', async (t) => {
  const random = seededRandom(SEED);
  const [page, fresh] = [await visit(t, 'lab'), await visit(t, 'lab')];
  for (const [address, textAfter] of SCREENS) {
    await fresh.goto('about:blank');
    proxy.fault = () => ({ delayMs: random() * 900, failure: ['status', 'drop', 'cut'][Math.floor(random() * 8)] });
    await page.goto(`${proxy.url}/ui/${address}`);
    await live(page);
    for (let changes = 0; changes < 4; changes += 1) await change().then(() => pause(300));
    // The reads that the last change causes all fail.
    proxy.fault = () => ({ failure: 'status' });
    await change();
    await pause(500);
    proxy.fault = () => ({});
    const deadline = Date.now() + SETTLED_WITHIN_MS;

    let [shown, expected, isEqual] = [await textOf(page), undefined, false];
    const watching = (async () => {
      while (!isEqual && Date.now() < deadline) shown = await textOf(page).finally(() => pause(100));
    })();
    await fresh.goto(`${proxy.url}/ui/${address}`);
    // A fresh load counts once it has the last change, and has stayed the same for a while.
    for (const end = deadline + LOADED_WITHIN_MS; !isEqual && Date.now() < end;) {
      const earlier = expected;
      expected = await pause(600).then(() => textOf(fresh));
      isEqual = expected === earlier && expected.includes(textAfter(step)) && shown === expected;
    }
    await watching;
    assert.ok(isEqual, `/ui/${address} shows:\n${shown}\n\nA fresh load shows:\n${expected}`);
  }
});

test('a value that cannot be read again says so, and a draft stays', async (t) => {
  await call(node, 'PUT', at('prod/flag'), 'on');
  const page = await visit(t, 'keys?key=prod/flag');
  const editor = page.getByTestId('value-editor');
  await editor.waitFor();
  proxy.fault = () => ({ failure: 'status' });
  await call(node, 'PUT', at('prod/flag'), 'off');
  await shows(page, 'value-outdated', 'This may be out of date. The node returned HTTP 502');
  await editor.fill('draft');
  proxy.fault = () => ({});
  await page.getByTestId('value-outdated').waitFor({ state: 'detached' });
  await shows(page, 'value-changed', 'wrote revision');
  assert.equal(await editor.inputValue(), 'draft');
  await page.getByTestId('key-discard').click();
  await eventually('the new value', async () => (await editor.inputValue()) === 'off');
});

test('a change between the first read and the start of the stream is not missed', async (t) => {
  await call(node, 'PUT', at('early'), 'first');
  proxy.fault = (target) => (/^\/api\/(status|events)/.test(target) ? { failure: 'status' } : {});
  const { page, close } = await open(browser, `${proxy.url}/ui/keys?key=early`);
  t.after(close);
  await page.getByTestId('value-editor').waitFor();
  await call(node, 'PUT', at('early'), 'second');
  proxy.fault = () => ({});
  await eventually('the change', async () => (await page.getByTestId('value-editor').inputValue()) === 'second');
});

test('a key that changes 20 times a second has at most two reads waiting', async (t) => {
  await call(node, 'PUT', at('busy'), '0');
  let most = 0;
  proxy.fault = () => {
    most = Math.max(most, [...proxy.waiting].filter(({ url }) => url.startsWith('/api/keys?key=busy')).length);
    return { delayMs: 300 };
  };
  const page = await visit(t, 'keys?key=busy');
  const writes = IS_LONG ? 800 : 100;
  for (let n = 1; n <= writes; n += 1) await Promise.all([call(node, 'PUT', at('busy'), `${n}`), pause(50)]);
  await eventually('the last value', async () => (await page.getByTestId('value-editor').inputValue()) === `${writes}`);
  t.diagnostic(`at most ${most} reads waiting`);
  assert.ok(most >= 1 && most <= 2, `${most}`);
});

test('a folder of large values with a heartbeat key loads at most 1 MB in 15 heartbeats', async (t) => {
  for (let n = 0; n < 30; n += 1) await call(node, 'PUT', at(`large/${n}`), 'x'.repeat(100_000));
  proxy.bytes = 0;
  const page = await visit(t, 'keys?folder=large/');
  for (let beat = 1; beat <= 15; beat += 1) {
    await call(node, 'PUT', at('large/heartbeat'), `beat ${beat}.`);
    await Promise.all([shows(page, 'folder-key', `beat ${beat}.`), pause(IS_LONG ? 2_000 : 0)]);
  }
  t.diagnostic(`${proxy.bytes} bytes`);
  assert.ok(proxy.bytes <= 1_000_000, `${proxy.bytes} bytes`);
});

test('a large value is read and saved on a link that needs more than 10 s for it', async (t) => {
  const bytes = Buffer.alloc(900_000);
  await fetch(node.url + at('blob'), { method: 'PUT', body: bytes });
  const page = await visit(t, 'keys?prefix=blob');
  const session = await page.context().newCDPSession(page);
  const throttle = (downloadThroughput, uploadThroughput) =>
    session.send('Network.emulateNetworkConditions', { offline: false, latency: 0, downloadThroughput, uploadThroughput });
  await session.send('Network.enable');
  await throttle(80_000, -1);
  await page.getByTestId('key-row').click();
  await page.getByTestId('value-hex').waitFor();
  await throttle(-1, 80_000);
  await page.getByTestId('value-replace').setInputFiles({ name: 'a.bin', mimeType: '', buffer: bytes.fill(1) });
  await page.getByTestId('key-save').click();
  await shows(page, 'toast', 'Saved as revision');
});

test('a hidden tab loads nothing, and catches up when it is shown', async (t) => {
  const pages = await Promise.all(['lab?key=app/flag', 'locks', 'keys?key=app/flag'].map((address) => visit(t, address)));
  const hide = (isHidden) => Promise.all(pages.map((page) => page.evaluate((value) => {
    Object.defineProperty(document, 'hidden', { value, configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
  }, isHidden)));
  const haveChange = () => Promise.all(pages.map((page) =>
    eventually('the change', async () => new RegExp(`(value |worker-)${step}\\b`).test(await textOf(page)))));
  await haveChange();
  await hide(true);
  // A read that has begun goes on, and may have several requests.
  await pause(1_000);
  const requests = [];
  proxy.fault = (target) => requests.push(target) && {};
  await change();
  await pause(3_000);
  assert.deepEqual(requests, []);
  await hide(false);
  await haveChange();
});

test('no text is below 12 px, and no field on a touch screen below 16 px', async (t) => {
  const page = await visit(t, 'lab', { hasTouch: true, isMobile: true });
  for (const [address, textAfter] of SCREENS) {
    await page.goto(`${proxy.url}/ui/${address}`);
    await page.locator('main h1').waitFor({ state: 'attached' });
    if (address.startsWith('keys?key')) await eventually(address, async () => (await textOf(page)).includes(textAfter(step)));
    else await live(page).then(() => eventually(address, async () => !/Loading|Reading|Searching/.test(await textOf(page))));
    for (const width of [360, 1440]) {
      await page.setViewportSize({ width, height: 900 });
      const small = await page.evaluate(() => [...document.body.querySelectorAll('*')].filter((element) => {
        const size = Number.parseFloat(getComputedStyle(element).fontSize);
        const hasText = [...element.childNodes].some((child) => child.nodeType === Node.TEXT_NODE && child.data.trim());
        // Labels for screen readers have the size 0.
        return element.matches('input, select, textarea') ? size < 16 : hasText && size > 0 && size < 12;
      }).map((element) => element.cloneNode(false).outerHTML));
      assert.deepEqual(small, [], `/ui/${address} at ${width} px`);
    }
  }
});
