// Safe editing on one node: the keys of the value editors, and what guards a save.
import assert from 'node:assert/strict';
import { after, afterEach, before } from 'node:test';
import { eachLook, inspect, launch, live, open } from './browser.mjs';
import { startNode } from './node.mjs';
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
  await focused('view-hex');
  assert.equal(await editor.inputValue(), 'a\nb  ');
  await by('key-discard').click();
});

test('Tab also indents in "New key", which the first Esc leaves open, and in a multi-master key', async () => {
  await visit('any');
  await by('key-new').click();
  await by('key-value').fill('a:\n');
  await strike('Tab', 'Escape', 'Tab');
  await focused('key-ttl');
  assert.equal(await by('key-value').inputValue(), 'a:\n  ');
  await shows('tab-hint', 'Esc and then Tab');
  await by('dialog').getByRole('button', { name: 'Cancel' }).click();

  await put('multi/keys/lines', 'a:\n');
  await editMulti('lines');
  await strike('Control+End', 'Tab', 'Escape', 'Tab');
  await focused('multi-save');
  assert.equal(await by('multi-editor').inputValue(), 'a:\n  ');
  await shows('tab-hint', 'Esc and then Tab');
  await page.getByRole('button', { name: 'Discard changes' }).click();
});
