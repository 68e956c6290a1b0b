// Safe editing on one node: the keys of the value editors, and what guards a save.
import assert from 'node:assert/strict';
import { after, afterEach, before } from 'node:test';
import { eachLook, launch, live, open } from './browser.mjs';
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

async function put(target, body, headers = {}) {
  const answer = await fetch(`${node.url}/api/${target}`, { method: 'PUT', body, headers: { 'content-type': 'text/plain', ...headers } });
  assert.ok(answer.ok, await answer.text());
}

async function visit(key) {
  await page.goto(`${node.url}/ui/keys?key=${key}`);
  await live(page);
  await by('value-editor').waitFor();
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
