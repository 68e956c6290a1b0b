// The search of the palette and of Keys: exact names, several words, values and multi-master keys.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { inspect, launch, live, open } from './browser.mjs';
import { at, shows } from './jobs.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

const DATABASE = 'config/prod/payments/database';
const KEYS = {
  timeout: '5',
  [DATABASE]: 'pool: 20\nhost: db-1.internal\n',
  'config/staging/database': 'host: db-1.internal',
  '/registry/secrets/default/login': 'postgres://hunter2@db-1.internal',
  'ws/db': '8080',
  'ws/db ': '8080 ',
  'ws/db\u200b': '8080',
  motto: 'go to events',
};

let node;
let browser;
let page;
let complaints;

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
  for (const [key, value] of Object.entries(KEYS)) await call(node, 'PUT', at(key), value);
  // More than a page of keys has some of the words, and comes first.
  for (let from = 0; from < 600; from += 100) {
    const then = Array.from({ length: 100 }, (_, n) => ({ op: 'put', key: `apps/prod/cart${from + n}/timeout`, value: 'host' }));
    await call(node, 'POST', '/api/txn', { then });
  }
  await call(node, 'PUT', '/api/multi/keys/cart', 'apples');
  await call(node, 'PUT', '/api/multi/keys/shop/basket', 'pears');
  ({ page, complaints } = await open(browser, `${node.url}/ui/`, { allow: [/ERR_ABORTED/], bypassCSP: true }));
  await live(page);
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

async function ask(text) {
  await page.keyboard.press('Control+k');
  await page.getByTestId('palette-input').fill(text);
}

test('Enter opens the exact name, else a name with all words, a command, or a value', async () => {
  for (const [text, target] of [
    ['timeout', 'keys?key=timeout'],
    ['prod database', `keys?key=${DATABASE}`],
    ['cart', 'keys?space=multi&key=cart'],
    ['host POOL', `keys?key=${DATABASE}`],
    ['BASK', 'keys?space=multi&key=shop/basket'],
    ['host staging config', 'keys?key=config/staging/database'],
    ['apples', 'keys?space=multi&key=cart'],
    ['go to events', 'events'],
  ]) {
    await ask(text);
    await page.keyboard.press('Enter');
    await page.waitForFunction((end) => decodeURIComponent(location.href).endsWith(end), target);
  }
  assert.deepEqual(complaints, []);
});

test('the palette says that more keys match', async () => {
  await ask('host');
  await shows(page, 'palette-note', 'More keys match');
  await inspect(page, 'search-palette');
  await page.keyboard.press('Escape');
});

test('Keys shows the matching line of each value, but nothing of a Secret', async () => {
  await page.getByTestId('nav-keys').click();
  await page.getByTestId('key-search').fill('DB-1.int');
  await shows(page, 'matches-count', '3 keys match');
  assert.deepEqual(await page.getByTestId('match-excerpt').allTextContents(), ['Secret: the value is hidden', 'host: db-1.internal', 'host: db-1.internal']);
  assert.doesNotMatch(await page.content(), /hunter2/);
  await inspect(page, 'search-keys');
});

test('names and values that differ by invisible characters look different', async () => {
  await page.getByTestId('key-search').fill('ws/d');
  await shows(page, 'key-row', 'db‹U+200B›');
  await page.getByTestId('key-row').filter({ hasText: 'db␣' }).click();
  await page.locator('#value-key').getByText('ws/db␣').waitFor();
  await shows(page, 'value-invisible', 'a space at the end of line 1');
  assert.deepEqual(complaints, []);
});

test('Enter before the results focuses the first, and Down and j move through them', async () => {
  await page.getByTestId('key-search').fill('db-1.internal');
  await page.keyboard.press('Enter');
  for (const [at, key] of ['ArrowDown', 'j', 'k'].entries()) {
    await page.getByTestId('key-match').nth(at).and(page.locator(':focus')).waitFor();
    await page.keyboard.press(key);
  }
});

test('a text that is typed during a slow search is searched too', async () => {
  const isValueSearch = (url) => url.pathname === '/api/multi/keys' && url.searchParams.has('after');
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await page.goto(`${node.url}/ui/keys`);
  await live(page);
  await page.route(isValueSearch, (route) => released.then(() => route.continue()));
  const held = page.waitForRequest((request) => isValueSearch(new URL(request.url())));
  await page.getByTestId('key-search').fill('mott');
  await held;
  await page.getByTestId('key-search').fill('DB-1.int');
  await shows(page, 'matches-count', 'Searching');
  release();
  await shows(page, 'matches-count', '3 keys match');
});

test('results follow the keys, and a failed search is repeated', async () => {
  const hits = (names) => eventually(`hits: ${names}`, async () => `${await page.getByTestId('key-match').allTextContents()}`.replace(/(old|new)-host/g, '') === names);
  for (const key of ['hosts/a', 'hosts/b']) await call(node, 'PUT', at(key), 'old-host');
  await page.goto(`${node.url}/ui/keys?prefix=old-host&key=hosts/a`);
  await hits('hosts/a,hosts/b');
  await page.getByTestId('value-editor').fill('new-host');
  await page.getByTestId('key-save').click();
  await call(node, 'PUT', at('hosts/c'), 'old-host');
  await hits('hosts/b,hosts/c');

  await page.route(/contains=/, (route) => route.fulfill({ status: 502, body: 'bad gateway' }));
  await call(node, 'DELETE', at('hosts/b'));
  await shows(page, 'matches-count', '2 keys match by name or value. This may be out of date.');
  await page.getByTestId('key-search').fill('new-host');
  await shows(page, 'matches-count', /^The search in names has failed/);
  assert.equal(await page.getByTestId('keys-empty').count(), 0);
  await page.unroute(/contains=/);
  await hits('hosts/a');
});
