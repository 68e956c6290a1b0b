// The screen Keys on one real node: the list, the search, making and deleting keys. The value pane has
// tests of its own.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { axe, eachLook, launch, live, longTasks, noSidewaysScroll, open } from '../browser.mjs';
import { call, startNode } from '../node.mjs';
import { IS_LONG, test } from '../test.mjs';

const THOUSANDS = IS_LONG ? 100 : 20;
const MANY = THOUSANDS * 1_000;
/** Operations of one transaction. */
const OPS = 128;
/** Transactions that are sent at a time. */
const LANES = 16;
/** From the click on a folder of 100,000 keys to its first rows. */
const FIRST_ROWS_MS = 400;
/** Longest time without rows while the list is scrolled. */
const BLANK_MS = 100;
/** From Enter to a key among many. The long tier has an optimised server and an idle machine. */
const FOUND_MS = IS_LONG ? 1_000 : 3_000;
/** Leaps in which the list is scrolled to its end. */
const LEAPS = IS_LONG ? 100 : 10;
/** Most elements for rows; one more may hold the focus. */
const MOST_ROWS = 80;

const HOSTILE = [
  '<img src=x onerror=alert(1)>',
  'a/../b',
  `long/${'x'.repeat(200)}end`,
  'שלום/עולם',
  '🗝/👩‍👩‍👧',
  'a//b',
  './.',
  'tab\there\nand "quotes" & <b>',
];

let node;
let browser;

before(async () => {
  node = await startNode('node0');
  browser = await launch();
  for (const key of ['app/config/a', 'app/config/b', 'app/main', 'lone', 'zoo/ant']) await put(key, `value of ${key}`);
  for (const key of HOSTILE) await put(`hostile/${key}`, 'x');
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

/** A text as a string of CSS. */
const css = (text) => `"${text.replace(/["\\\n\t]/g, (character) => `\\${character.charCodeAt(0).toString(16)} `)}"`;
const at = (key) => `/api/keys?key=${encodeURIComponent(key)}`;
const put = (key, value) => call(node, 'PUT', at(key), value);
const remove = (key) => call(node, 'DELETE', at(key));
const list = (prefix) => call(node, 'GET', `/api/keys?keys=true&limit=1000&prefix=${encodeURIComponent(prefix)}`);
const transact = (then) => call(node, 'POST', '/api/txn', { then });

/** Puts many keys below a prefix, as fast as the node takes them. */
async function fill(prefix, count) {
  const began = Date.now();
  let next = 0;
  const lane = async () => {
    while (next < count) {
      const from = next;
      next += OPS;
      const numbers = Array.from({ length: Math.min(OPS, count - from) }, (_, at) => from + at);
      await transact(numbers.map((at) => ({ op: 'put', key: `${prefix}${String(at).padStart(6, '0')}`, value: 'v' })));
    }
  };
  await Promise.all(Array.from({ length: LANES }, lane));
  return Date.now() - began;
}

/** A pane that is left ends what it was reading: its value, or who holds its lock. */
const LEFT = /\/api\/(keys|locks)\?(key|name)=\S*: net::ERR_ABORTED$/;

async function openKeys(query = '', options = {}) {
  const usual = { viewport: { width: 1280, height: 800 }, allow: [LEFT] };
  const opened = await open(browser, `${node.url}/ui/keys${query}`, { ...usual, ...options });
  await live(opened.page);
  const { page } = opened;
  return {
    ...opened,
    async switchView() {
      await page.getByTestId('folder-menu').click();
      await page.getByTestId('folder-view').click();
    },
    key: (name) => page.locator(`[data-testid="key-row"][data-key=${css(name)}]`),
    folder: (prefix) => page.locator(`[data-testid="folder-row"][data-prefix=${css(prefix)}]`),
    scope: (pattern) => page.waitForFunction(
      (source) => new RegExp(source).test(document.querySelector('[data-testid="key-scope"]')?.textContent), pattern.source),
    /** What the rows say, in their order. */
    rows: () => page.evaluate(() => [...document.querySelectorAll('[data-testid="key-list"] [role=row]')]
      .toSorted((a, b) => a.ariaRowIndex - b.ariaRowIndex)
      .map((row) => row.dataset.key ?? row.dataset.prefix ?? 'more')),
  };
}

const query = (page) => new URL(page.url()).searchParams;

test('keys are a tree by the delimiter of the address, or a flat list', async () => {
  const { page, complaints, close, key, folder, rows, switchView } = await openKeys();
  await folder('app/').waitFor();
  assert.deepEqual(await rows(), ['app/', 'hostile/', 'zoo/', 'lone']);
  await folder('app/').click();
  await folder('app/config/').click();
  await key('app/config/b').waitFor();
  assert.deepEqual(
    (await rows()).slice(0, 5),
    ['app/', 'app/config/', 'app/config/a', 'app/config/b', 'app/main'],
  );
  assert.equal(await folder('app/config/').getAttribute('aria-level'), '2');
  assert.deepEqual([(await folder('app/').textContent()).trim(), await folder('app/').getAttribute('title')], ['app/', 'app/ (3 keys)']);

  await key('app/config/b').click();
  await page.getByTestId('value-pane').waitFor();
  assert.equal(query(page).get('key'), 'app/config/b');
  const [left, right] = [await page.getByTestId('key-list').boundingBox(), await page.getByTestId('value-pane').boundingBox()];
  assert.ok(left.x + left.width <= right.x, 'the pane is at the right of the list');

  // All of it is in the address.
  await page.reload();
  await key('app/config/b').waitFor();
  assert.equal(await key('app/config/b').getAttribute('aria-selected'), 'true');

  await page.getByTestId('folder-top').click();
  await switchView();
  await key('zoo/ant').waitFor();
  assert.equal(query(page).get('view'), 'flat');
  assert.equal(await page.getByTestId('folder-row').count(), 0);

  await page.goto(`${node.url}/ui/keys?delimiter=.`);
  await folder('hostile/a/.').waitFor();
  await page.getByTestId('folder-child').filter({ hasText: 'hostile/a/.' }).waitFor();
  assert.deepEqual(complaints, []);
  await close();
});

test('the screen opens on all keys, and on a narrow page on the list alone', async () => {
  const { page, complaints, close, key } = await openKeys();
  const pane = page.getByTestId('folder-pane');
  await page.getByTestId('folder-name').filter({ hasText: 'All keys' }).waitFor();
  await page.getByTestId('folder-child').filter({ hasText: 'app/' }).waitFor();
  assert.equal(new URL(page.url()).search, '');
  await page.setViewportSize({ width: 360, height: 740 });
  await pane.waitFor({ state: 'detached' });
  await key('lone').waitFor();
  await page.setViewportSize({ width: 1280, height: 800 });
  await pane.waitFor();
  await key('lone').click();
  await page.getByTestId('value-pane').waitFor();
  await pane.waitFor({ state: 'detached' });
  assert.deepEqual(complaints, []);
  await close();
});

test('on a narrow page the pane takes the place of the list', async () => {
  const { page, complaints, close, key } = await openKeys('', { viewport: { width: 360, height: 740 } });
  await key('lone').click();
  const pane = page.locator('.keys-right');
  await page.getByTestId('value-pane').waitFor();
  const verdict = await page.locator('.top').boundingBox();
  assert.ok(verdict.y + verdict.height <= (await pane.boundingBox()).y, 'the verdict stays in sight');
  await noSidewaysScroll(page);
  const isBack = () => document.activeElement?.dataset.testid === 'pane-close';
  await page.waitForFunction(isBack);
  assert.equal(await page.getByTestId('key-list').isVisible(), false);
  await page.keyboard.press('Escape');
  await page.getByTestId('key-list').waitFor();
  await page.waitForFunction(() => document.activeElement?.dataset.key === 'lone');
  assert.equal(query(page).get('key'), null);
  assert.deepEqual(complaints, []);
  await close();
});

test('the scope is said, and the search asks the node', async () => {
  const { page, complaints, close, key, scope, rows } = await openKeys();
  await page.getByTestId('key-total').filter({ hasText: /^\d+$/ }).waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('app/con');
  await scope(/^Keys starting with app\/con: 2 keys/);
  assert.equal(query(page).get('prefix'), 'app/con');
  assert.deepEqual(await rows(), ['app/config/']);

  await page.getByTestId('key-search').fill('nowhere/');
  const empty = page.getByTestId('keys-empty');
  await empty.waitFor();
  assert.match(await empty.textContent(), /No key found for nowhere\/.*node0 has \d+ keys\./);
  await page.keyboard.press('Escape');
  await key('lone').waitFor();
  assert.equal(query(page).get('prefix'), null);
  assert.deepEqual(complaints, []);
  await close();
});

test('puts and deletes appear in place, and nothing else moves', async () => {
  for (let at = 0; at < 60; at += 1) await put(`live/${String(at).padStart(2, '0')}`, 'v');
  const { page, complaints, close, key, folder } = await openKeys();
  await folder('live/').click();
  await key('live/05').waitFor();
  await page.getByTestId('key-list').evaluate((list) => list.scrollTo(0, 500));
  const first = () => page.getByTestId('key-list').evaluate((list) => {
    const top = list.getBoundingClientRect().top;
    const rows = [...list.querySelectorAll('[role=row]')].toSorted((a, b) => a.ariaRowIndex - b.ariaRowIndex);
    const row = rows.find((row) => row.getBoundingClientRect().bottom > top);
    return [row.dataset.key, Math.round(row.getBoundingClientRect().top - top)];
  });
  await page.waitForFunction(() => document.querySelector('[data-key="live/25"]'));
  const before = await first();
  assert.match(before[0], /^live\//);
  await key('live/20').click();

  // Above what is in sight: it stays.
  await put('live/005', 'new');
  await page.waitForFunction(() => document.querySelector('[data-key="live/20"]').ariaPosInSet === '22');
  assert.deepEqual(await first(), before);
  await put('live/20-new', 'new');
  await key('live/20-new').waitFor();
  assert.ok(await key('live/20-new').getAttribute('data-flash'), 'the row flashes');
  assert.deepEqual(await first(), before);
  await page.waitForFunction(() => !document.querySelector('[data-flash]'));
  await put('live/20-new', 'changed');
  await page.waitForSelector('[data-key="live/20-new"][data-flash]');
  await remove('live/20-new');
  await remove('live/00');
  await key('live/20-new').waitFor({ state: 'detached' });
  await page.waitForFunction(() => document.querySelector('[data-key="live/20"]').ariaSetSize === '60');
  assert.deepEqual(await first(), before);
  assert.equal(query(page).get('key'), 'live/20');
  assert.equal(await key('live/20').getAttribute('tabindex'), '0');

  // A folder comes with its first key and goes with its last.
  await page.getByTestId('key-list').evaluate((list) => list.scrollTo(0, 0));
  await put('aaa/one', 'v');
  await folder('aaa/').waitFor();
  await remove('aaa/one');
  await folder('aaa/').waitFor({ state: 'detached' });
  assert.equal(await folder('live/').getAttribute('aria-expanded'), 'true');
  assert.deepEqual(complaints, []);
  await close();
});

test('a long name keeps its end, and is whole as title and in the clipboard', async () => {
  const long = `services/${'very-long-segment/'.repeat(8)}instance-17`;
  await put(long, 'x');
  const { page, complaints, close, key } = await openKeys('?view=flat&prefix=services/', { permissions: ['clipboard-read'] });
  await key(long).waitFor();
  assert.equal(await key(long).getAttribute('title'), long);
  const name = key(long).locator('.one-line');
  assert.equal(await name.getAttribute('data-end'), 'nstance-17');
  assert.ok(await name.evaluate(({ firstElementChild: start }) => start.scrollWidth > start.clientWidth), 'the middle is cut');
  const [box, row] = [await name.boundingBox(), await key(long).boundingBox()];
  assert.ok(box.x + box.width <= row.x + row.width, 'the end is in sight');
  await key(long).focus();
  await page.keyboard.press('ControlOrMeta+c');
  await page.getByTestId('toast').waitFor();
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), long);
  assert.deepEqual(complaints, []);
  await close();
});

test('a new key is completed and checked while it is typed, and created once', async () => {
  const { page, complaints, close, key } = await openKeys();
  await page.getByTestId('key-new').click();
  const name = page.getByTestId('key-name');
  await name.fill('app/con');
  await page.getByTestId('key-offer').getByText('app/config/', { exact: true }).click();
  assert.equal(await name.inputValue(), 'app/config/');
  await page.getByTestId('key-offer').getByText('app/config/a', { exact: true }).click();
  const { mod_revision: revision } = (await list('app/config/a')).keys[0];
  const said = page.getByTestId('key-name-said');
  await page.waitForFunction(() => /Exists/.test(document.querySelector('[data-testid="key-name-said"]').textContent));
  assert.match((await said.textContent()).replaceAll(',', ''), new RegExp(`Exists at revision ${revision}\\. Open it`));
  assert.equal(await page.getByTestId('key-create').isDisabled(), true);

  await name.fill('app/config/born');
  await page.waitForFunction(() => /This name is free/.test(document.querySelector('[data-testid="key-name-said"]').textContent));
  await page.getByTestId('key-value').fill('{"big":9007199254740993}');
  await page.getByTestId('key-ttl').fill('2h');
  await page.getByTestId('key-create').click();
  await key('app/config/born').waitFor();
  assert.equal(query(page).get('key'), 'app/config/born');
  const made = await fetch(node.url + at('app/config/born'));
  assert.equal(await made.text(), '{"big":9007199254740993}');
  assert.match(made.headers.get('content-type'), /^application\/json/);
  assert.ok(Number(made.headers.get('conclave-ttl-ms')) > 7_000_000);

  await page.getByTestId('path-link').last().click();
  await page.getByTestId('key-new').click();
  assert.equal(await name.inputValue(), 'app/config/');
  await name.fill('lone');
  await page.getByTestId('key-open').click();
  await page.waitForFunction(() => new URL(location).searchParams.get('key') === 'lone');
  assert.deepEqual(complaints, []);
  await close();
  await remove('app/config/born');
});

test('hostile names are listed, selected and deleted, and run nothing', async () => {
  const { page, complaints, close, key, folder, switchView } = await openKeys('?view=flat&prefix=hostile/');
  let dialogs = 0;
  page.on('dialog', (dialog) => {
    dialogs += 1;
    dialog.dismiss();
  });
  for (const name of HOSTILE.map((name) => `hostile/${name}`)) {
    await key(name).click();
    await page.waitForFunction((name) => new URL(location).searchParams.get('key') === name, name);
    assert.equal(await key(name).getAttribute('aria-selected'), 'true', name);
    assert.equal(await key(name).getAttribute('title'), name.replace('\t', '‹tab›').replace('\n', '‹LF›'));
  }
  assert.equal(await page.locator('img').count(), 0);
  await page.getByTestId('path-link').nth(1).click();
  await switchView();
  await folder('hostile/a/').waitFor();
  await page.goto(`${node.url}/ui/keys?key=${encodeURIComponent('hostile/a//b')}`);
  await key('hostile/a//b').waitFor();
  await page.goto(`${node.url}/ui/keys?prefix=${encodeURIComponent('hostile/')}`);
  await page.getByTestId('prefix-delete').click();
  await page.getByTestId('confirm-name').fill('hostile/');
  await page.getByTestId('confirm').click();
  await page.getByTestId('toast-undo').waitFor();
  assert.deepEqual((await list('hostile/')).keys, []);
  assert.equal(dialogs, 0);
  assert.deepEqual(complaints, []);
  await close();
});

test(`a list of ${MANY} keys`, async () => {
  const filled = await fill('bulk/', MANY);
  const { page, complaints, close, folder, key } = await openKeys();
  await folder('bulk/').waitFor();
  const tasks = await longTasks(page);
  const firstRows = await page.evaluate(() => new Promise((resolve) => {
    const began = performance.now();
    document.querySelector('[data-prefix="bulk/"]').click();
    const look = () => (document.querySelector('[data-key="bulk/000000"]') ? resolve(performance.now() - began) : requestAnimationFrame(look));
    look();
  }));
  const loading = Date.now();
  await page.waitForFunction((rows) => {
    const list = document.querySelector('[data-testid="key-list"]');
    return list.scrollHeight > rows * 32 && Number(list.ariaRowCount) > rows;
  }, MANY);
  await key('bulk/000003').and(page.locator(':not([aria-setsize="-1"])')).waitFor();
  const loaded = Date.now() - loading;
  const set = await key('bulk/000003').evaluate(({ ariaSetSize, ariaPosInSet }) => [ariaSetSize, ariaPosInSet]);
  assert.deepEqual(set, [String(MANY), '4']);
  const rowCount = await page.getByTestId('key-list').getAttribute('aria-rowcount');
  assert.ok(Number(rowCount) > MANY, rowCount);

  // To the end and back, a screen at a time and in leaps, looking at every frame.
  const scrolled = await page.evaluate((leaps) => new Promise((resolve) => {
    const list = document.querySelector('[data-testid="key-list"]');
    const end = list.scrollHeight - list.clientHeight;
    const steps = [];
    for (let step = 1; step <= leaps / 5; step += 1) steps.push(step * list.clientHeight);
    for (let step = 1; step <= leaps; step += 1) steps.push((end * step) / leaps);
    const all = [...steps, ...steps.toReversed(), 0];
    let [blankSince, blank, rows, last, slowest] = [undefined, 0, 0, performance.now(), 0];
    const look = () => {
      const now = performance.now();
      slowest = Math.max(slowest, now - last);
      last = now;
      const box = list.getBoundingClientRect();
      const made = [...list.querySelectorAll('[role=row]')].map((row) => row.getBoundingClientRect());
      rows = Math.max(rows, made.length);
      const covers = (y) => made.some(({ top, bottom }) => top <= y && bottom >= y);
      const isWhole = [box.top + 4, (box.top + box.bottom) / 2, box.bottom - 4].every(covers);
      if (isWhole) blankSince = undefined;
      else {
        blankSince ??= now;
        blank = Math.max(blank, now - blankSince);
      }
      if (all.length === 0) return resolve({ blank, rows, slowest });
      list.scrollTop = all.shift();
      requestAnimationFrame(look);
    };
    requestAnimationFrame(look);
  }), LEAPS);

  // The keyboard: one row is in the order of the Tab key, and it moves.
  const active = () => page.evaluate(() => document.activeElement?.dataset.key ?? document.activeElement?.dataset.prefix);
  const is = (name) => page.waitForFunction((name) => (document.activeElement?.dataset.key ?? document.activeElement?.dataset.prefix) === name, name);
  await folder('bulk/').focus();
  await page.keyboard.press('ArrowDown');
  await is('bulk/000000');
  await page.keyboard.press('j');
  await page.keyboard.press('j');
  await page.keyboard.press('k');
  await is('bulk/000001');
  await page.keyboard.press('PageDown');
  await page.waitForFunction(() => Number(document.activeElement?.dataset.key?.slice(5)) > 5);
  const paged = await active();
  await page.keyboard.press('PageUp');
  await is('bulk/000001');
  assert.equal(await page.locator('[role=row][tabindex="0"]').count(), 1);
  await page.keyboard.press('End');
  await is('lone');
  await page.keyboard.press('ArrowUp');
  await is('zoo/');
  await page.keyboard.press('Home');
  await is('app/');
  const most = await page.getByTestId('key-list').evaluate((list) => list.querySelectorAll('[role=row]').length);

  const slow = Math.max(0, ...(await tasks()));
  console.log(`${MANY} keys put in ${filled} ms; first rows after ${firstRows.toFixed(0)} ms, all loaded after ${loaded} ms; ` +
    `at most ${Math.max(scrolled.rows, most)} rows; blank for at most ${scrolled.blank.toFixed(0)} ms, slowest frame ${scrolled.slowest.toFixed(0)} ms; ` +
    `longest task ${slow.toFixed(0)} ms; PageDown went to ${paged}`);
  assert.ok(firstRows < FIRST_ROWS_MS, `first rows after ${firstRows} ms`);
  assert.ok(scrolled.rows <= MOST_ROWS && most <= MOST_ROWS, `${scrolled.rows} rows`);
  assert.ok(scrolled.blank <= BLANK_MS, `blank for ${scrolled.blank} ms`);
  assert.deepEqual(complaints, []);
  await close();
});

test(`a link to one of the last of ${MANY} keys does not load the names before it`, async () => {
  const name = `bulk/${String(MANY - 2_000).padStart(6, '0')}`;
  for (const view of ['', '&view=flat']) {
    const { page, complaints, close, key } = await openKeys(`?key=${name}${view}`);
    await key(name).waitFor();
    assert.equal(await key(name).getAttribute('aria-selected'), 'true');
    const pages = await page.evaluate(() => performance.getEntriesByType('resource').filter((it) => it.name.includes('delimiter=')).length);
    assert.ok(pages <= 8, `${pages} pages`);
    await key(name).focus();
    await page.keyboard.press('ArrowUp');
    const earlier = page.getByTestId('more-row').filter({ hasText: 'Earlier keys' });
    await earlier.click();
    await earlier.waitFor({ state: 'detached' });
    await page.getByTestId('key-list').evaluate((list) => list.scrollTo(0, 0));
    await key('bulk/000000').waitFor();
    assert.deepEqual(complaints, []);
    await close();
  }
});

test(`job 2: a key is found among ${MANY}`, async () => {
  await put('config/prod/payments/database', 'x');
  const { page, complaints, close } = await open(browser, `${node.url}/ui/`);
  await live(page);
  await page.keyboard.press('Control+k');
  await page.getByTestId('palette-input').fill('payments');
  const began = Date.now();
  await page.keyboard.press('Enter');
  await page.waitForFunction(() => new URL(location).searchParams.get('key') === 'config/prod/payments/database');
  const took = Date.now() - began;
  console.log(`a key among ${MANY} was found in ${took} ms`);
  assert.ok(took < FOUND_MS, `${took} ms`);
  assert.deepEqual(complaints, []);
  await close();
});

test('the screen breaks no rule of accessibility and fits, in either theme', async () => {
  const { page, close, key } = await openKeys('?open=app/', { bypassCSP: true });
  /** Checks what the page shows at both sizes, in both themes. */
  const check = async (name) => {
    await eachLook(page, [[1280, 800], [360, 740]], async (look) => {
      await noSidewaysScroll(page);
      await page.waitForFunction(() => document.getAnimations().every(({ playState }) => playState === 'finished'));
      assert.deepEqual(await axe(page), [], `${name} ${look}`);
    });
  };
  await key('app/main').waitFor();
  await check('list');
  await page.getByTestId('folder-top').click();
  await page.getByTestId('folder-key').first().waitFor();
  await check('folder');
  await page.getByTestId('key-new').click();
  await page.locator('dialog[open]').waitFor();
  await check('create');
  await page.keyboard.press('Escape');
  await page.getByTestId('pane-close').click();
  await page.getByTestId('key-search').fill('app/');
  await page.getByTestId('prefix-delete').click();
  await page.locator('dialog[open]').waitFor();
  await check('erase');
  await close();
});
