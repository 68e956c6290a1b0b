// Safe editing on one node: the keys of the value editors, and what guards a save.
import assert from 'node:assert/strict';
import { after, afterEach, before } from 'node:test';
import { eachLook, inspect, launch, live, open } from './browser.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

let node;
let browser;
let page;
let complaints;

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
  ({ page, complaints } = await open(browser, 'about:blank', { allow: [/status of (404|412)/], bypassCSP: true }));
});

afterEach(() => assert.deepEqual(complaints.splice(0), []));

after(async () => {
  await browser?.close();
  await node?.stop();
});

const by = (testid) => page.getByTestId(testid);
const shows = (testid, hasText) => by(testid).filter({ hasText }).first().waitFor();
const focused = (testid) => by(testid).and(page.locator(':focus')).waitFor();
const record = (key) => call(node, 'GET', `/api/keys/${key}?format=json`);

async function strike(...keys) {
  for (const key of keys) await page.keyboard.press(key);
}

async function put(target, body, headers = {}) {
  const answer = await fetch(`${node.url}/api/${target}`, { method: 'PUT', body, headers: { 'content-type': 'text/plain', ...headers } });
  assert.ok(answer.ok, await answer.text());
}

async function visit(key) {
  await page.goto(`${node.url}/ui/keys?key=${key}`);
  await live(page);
  await by('value-editor').waitFor();
}

async function save(text) {
  await by('value-editor').fill(text);
  await by('key-save').click();
  await page.waitForSelector('[data-testid="value-pane"]:not([data-unsaved])');
}

async function undo(result = 'Undid the save') {
  await by('toast-undo').click();
  await shows('toast', result);
}

/** Opens the editor of a multi-master key's first value. */
async function editMulti(key) {
  await visit(key);
  await by('value-multi').click();
  await by('multi-edit').first().click();
  await focused('multi-editor');
}

test('the items of the More menu stay inside it, and inside the window', async () => {
  await put('keys/menu', 'value');
  await visit('menu');
  await by('key-menu').click();
  await eachLook(page, [[375, 740], [1440, 900]], async (look) => {
    const [menu, text] = await page.locator('.menu-items').evaluate((items) => {
      const range = document.createRange();
      range.selectNodeContents(items.querySelector('.value-replace'));
      return [items, range].map((it) => it.getBoundingClientRect().toJSON());
    });
    assert.ok(menu.left >= 0 && text.right <= menu.right && menu.right <= page.viewportSize().width, look);
  });
});

test('the list of shortcuts names the one that saves', async () => {
  await visit('any');
  await page.keyboard.press('?');
  await shows('dialog', /(Ctrl|Cmd)\s*S\s*Save the value/);
  assert.doesNotMatch(await by('dialog').filter({ hasText: 'Save the value' }).textContent(), /No shortcut changes/);
});

test('the keyboard is in the editor after a hit in the palette or in the search of Keys', async () => {
  await put('keys/hit/first-found', 'a: 1\nb: 2\n');
  await put('keys/hit/second-found', 'two');
  await put('keys/hit/password', 'hunter2');
  await put('multi/keys/hit-shared', 'three');
  const viaPalette = async (text, testid) => {
    await strike('Control+k');
    await by('palette-input').fill(text);
    await strike('Enter');
    await page.locator('#value-key', { hasText: text }).waitFor();
    await focused(testid);
  };
  await page.goto(`${node.url}/ui/locks`);
  await live(page);
  await viaPalette('first-found', 'value-editor');
  await page.keyboard.type('#');
  assert.equal(await by('value-editor').inputValue(), '#a: 1\nb: 2\n');
  await by('key-discard').click();
  await viaPalette('hit/password', 'secret-switch');
  await viaPalette('hit-shared', 'multi-edit');
  await viaPalette('first-found', 'value-editor');
  await by('value-history').click();
  await by('key-search').fill('second-found');
  await by('key-match').waitFor();
  await strike('Enter');
  await focused('key-match');
  await strike('Enter');
  await focused('value-editor');
  assert.equal(await by('value-editor').inputValue(), 'two');
  // The start of a name is found in the tree.
  await by('key-search').fill('hit/first');
  await shows('key-scope', 'hit/first: 1 key');
  await by('key-row').filter({ hasText: 'first-found' }).press('Enter');
  await page.locator('#value-key', { hasText: 'first-found' }).waitFor();
  await focused('value-editor');
});

test('a fault stands on its line, and below the field while that line is out of sight', async () => {
  await put('keys/long.yaml', `a: 1\n${'# note\n'.repeat(100)}`);
  await visit('long.yaml');
  await by('value-editor').press('Control+End');
  await page.keyboard.type('a: 2');
  const line = page.locator('[data-testid=value-fault-line][data-line="102"]');
  await line.getByText('“a” is already set on line 1.').waitFor();
  await page.locator('.value-text[data-told]').waitFor();
  await strike('Control+Home');
  await page.locator('.value-text:not([data-told])').waitFor();
  await shows('value-fault', /^Line 102, column 1: “a” is already set/);
  await by('key-discard').click();
});

test('Tab indents and saves nothing, and the browser undoes it', async () => {
  await put('keys/tab', 'name: a\n');
  await visit('tab');
  const editor = by('value-editor');
  await editor.press('Control+End');
  await page.keyboard.type('limits: [1, 2');
  await strike('Enter', 'Tab');
  await page.keyboard.type('max: 5');
  const typed = 'name: a\nlimits: [1, 2\n  max: 5';
  assert.equal(await editor.inputValue(), typed);
  assert.equal(await (await fetch(`${node.url}/api/keys/tab`)).text(), 'name: a\n');
  await strike('Control+a', 'Tab');
  assert.equal(await editor.inputValue(), '  name: a\n  limits: [1, 2\n    max: 5');
  await strike('Control+z');
  assert.equal(await editor.inputValue(), typed);
  await strike('Control+End', 'Shift+Tab', 'Shift+Tab', 'Enter', 'Tab', 'Shift+Tab');
  assert.equal(await editor.inputValue(), 'name: a\nlimits: [1, 2\nmax: 5\n');
  await shows('tab-hint', 'Esc and then Tab');
  await inspect(page, 'tab-hint');
  await by('key-discard').click();
});

test('Tab leaves a single line, and several lines directly after Esc', async () => {
  await put('keys/leave', 'one');
  await visit('leave');
  const editor = by('value-editor');
  await editor.fill('two');
  await strike('Tab');
  await focused('key-save');
  assert.equal(await by('tab-hint').textContent(), '');
  await editor.fill('a\n');
  await strike('Escape', 'b', 'Tab', 'Escape', 'Tab');
  await focused('key-save');
  await strike('Shift+Tab', 'Escape', 'Shift+Tab');
  await focused('value-tab');
  assert.equal(await editor.inputValue(), 'a\nb  ');
  await by('key-discard').click();
});

test('Tab also indents in "New key", which the first Esc leaves open, and in a multi-master key', async () => {
  await visit('any');
  await by('folder-top').click();
  await by('key-new').click();
  await by('key-value').fill('a:\n');
  await strike('Tab', 'Escape', 'Tab');
  await focused('key-ttl');
  assert.equal(await by('key-value').inputValue(), 'a:\n  ');
  await shows('tab-hint', 'Esc and then Tab');
  await by('dialog').getByRole('button', { name: 'Cancel' }).click();

  await put('multi/keys/lines', 'a:\n');
  await editMulti('lines');
  await shows('tab-hint', 'Esc and then Tab');
  await strike('Control+End', 'Tab', 'Escape', 'Tab');
  await focused('multi-save');
  assert.equal(await by('multi-editor').inputValue(), 'a:\n  ');
  await by('multi-discard').click();
});

test('Undo brings back the bytes, the type and the TTL, also from another screen', async () => {
  await put('keys/undone?ttl=10m', 'one\r\ntwo', { 'content-type': 'application/x-thing' });
  await visit('undone');
  await save('wrong');
  await by('nav-nodes').first().click();
  await undo();
  const answer = await fetch(`${node.url}/api/keys/undone`);
  assert.deepEqual([await answer.text(), answer.headers.get('content-type')], ['one\r\ntwo', 'application/x-thing']);
  assert.ok((await record('undone')).ttl_ms > 500_000);
  assert.equal(await by('toast-undo').count(), 0);
});

test('Undo spares a later write, and can be repeated after a refusal', async () => {
  await put('keys/raced', 'one');
  await visit('raced');
  await save('two');
  await page.route(/\/api\/keys.*cas=/, (route) => route.fulfill({ status: 404, body: 'no such route' }), { times: 1 });
  await undo('Undoing the save of raced');
  await put('keys/raced', 'theirs');
  await undo('Not undone: raced has changed');
  assert.equal((await record('raced')).value, 'theirs');
});

test('Undo removes a key that the save created', async () => {
  await visit('fresh');
  await save('first');
  await undo();
  await assert.rejects(record('fresh'), /404/);
  await by('folder-top').click();
  await by('key-new').click();
  await by('key-name').fill('born');
  await by('key-create').click();
  await shows('toast', 'Created born');
  await undo('Undid the save of born');
  await assert.rejects(record('born'), /404/);
});

test('Undo brings back all values of a multi-master key, and spares a later write', async () => {
  const values = async () => (await call(node, 'GET', '/api/multi/keys/cart?format=json')).values.map(({ value }) => value).toSorted();
  const merge = async () => {
    await editMulti('cart');
    await by('multi-editor').fill('merged');
    await by('multi-save').click();
    await eventually('the save', async () => `${await values()}` === 'merged');
  };
  for (const fruit of ['apples', 'pears']) await put('multi/keys/cart', fruit, { 'conclave-context': 'none' });
  await merge();
  await undo();
  assert.deepEqual(await values(), ['apples', 'pears']);
  await merge();
  await put('multi/keys/cart', 'theirs');
  await undo('Not undone');
  assert.deepEqual(await values(), ['theirs']);
  await merge();
  await put('multi/keys/cart', 'concurrent', { 'conclave-context': 'none' });
  await by('toast-undo').click();
  await eventually('the second refusal', async () => (await by('toast').filter({ hasText: 'Not undone' }).count()) > 0 && !(await by('toast-undo').count()));
  assert.deepEqual(await values(), ['concurrent', 'merged']);
});

test('broken YAML is stored only after a warning, and other text without one', async () => {
  const broken = 'name: a\nlimits: [1, 2';
  await put('keys/settings', 'name: a\nport: 1\n');
  await visit('settings');
  await by('value-editor').fill(broken);
  await by('key-save').click();
  await shows('dialog', /not valid YAML.*Line \d+, column \d+/);
  assert.equal((await record('settings')).value, 'name: a\nport: 1\n');
  await by('confirm').click();
  await shows('toast', 'Saved as revision');
  assert.equal((await record('settings')).value, broken);
  for (const [number, old] of ['Note: call Ada', '[db]\nhost = a', 'name: {{ .Name }}\nport: 1'].entries()) {
    await put(`keys/text${number}`, old);
    await visit(`text${number}`);
    await save(broken);
  }
});

test('"New key" and a multi-master key also warn of broken YAML', async () => {
  await visit('any');
  await by('folder-top').click();
  await by('key-new').click();
  await by('key-name').fill('new.yaml');
  await by('key-value').fill('a: [1');
  await by('key-create').click();
  await shows('create-said', 'not valid YAML');
  await assert.rejects(record('new.yaml'), /404/);
  await by('key-create').filter({ hasText: 'Create anyway' }).press('Enter');
  await shows('toast', 'Created new.yaml');

  await put('multi/keys/shared', 'a: 1\nb: 2');
  await editMulti('shared');
  await by('multi-editor').fill('a: [1');
  await by('multi-save').click();
  await shows('dialog', 'not valid YAML');
  await by('confirm').click();
  await shows('toast', 'Saved.');
});
