// Binary and long keys. A text key looks like the binary key's displayed name, and must stay apart from it.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { inspect, launch, live, open } from './browser.mjs';
import { more } from './key-pane.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

const BINARY = 'k/inode\xff\x00';
const TWIN = 'k/inode\\xff\\x00';
const LONG = `k/${'z'.repeat(4094)}`;

let node;
let browser;
let page;
let complaints;

const by = (testid) => page.getByTestId(testid);
const having = (testid, hasText) => by(testid).filter({ hasText }).first();
const put = (key, value, lease) => ({ op: 'put', key_base64: btoa(key), value, lease });
const write = (operations) => call(node, 'POST', '/api/txn', `{"then":${JSON.stringify(operations)}}`);
const hasValue = (text) => eventually(text, async () => (await by('value-editor').inputValue()) === text);

async function visit(target) {
  await page.goto(`${node.url}/ui/${target}`);
  await live(page);
}

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
  ({ page, complaints } = await open(browser, 'about:blank', { bypassCSP: true, allow: [/status of 404/] }));
  page.setDefaultTimeout(30_000);
  await write([put(BINARY, 'first'), put(TWIN, 'text'), put(LONG, 'long')]);
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

test('binary and long keys are marked, and can be deleted and restored but not edited', async () => {
  await visit('keys?prefix=k/');
  await having('key-row', 'binary').click();
  await hasValue('first');
  await write([put(BINARY, 'second'), put('k/\x80/no-folder', '')]);
  await hasValue('second');
  await having('key-row', 'no-folder').waitFor();
  assert.equal(await by('key-row').count(), 4);
  await by('value-history').click();
  await having('diff', /first.*second/).waitFor();
  await by('value-tab').click();
  for (const [row, note, value] of [['binary', 'Binary key', 'second'], ['zzz', 'Long key', 'long']]) {
    await having('key-row', row).click();
    await having('value-key-note', note).waitFor();
    assert.equal(await by('value-editor').isEditable(), false);
    await inspect(page, note);
    await more(page, 'key-delete');
    await by('confirm').click();
    await by('undo-delete').click();
    await hasValue(value);
  }
  await by('key-row').first().click();
  await hasValue('text');
  assert.equal(await by('value-editor').isEditable(), true);
  assert.deepEqual(complaints, []);
});

test('leases, events and the search lead to the binary key', async () => {
  const { id } = await call(node, 'POST', '/api/leases', { ttl_ms: 600_000 });
  await write([put(BINARY, 'leased', id)]);
  for (const screen of ['leases', 'events', 'keys?prefix=inode']) {
    await visit(screen);
    await page.getByRole('link').filter({ hasText: `${TWIN} (binary key)` }).first().click();
    await hasValue('leased');
  }
  await page.reload();
  await hasValue('leased');
  assert.deepEqual(complaints, []);
});

test('a folder of binary keys loads page by page, and is deleted in parts', async () => {
  await write(Array.from({ length: 10_001 }, (_, at) => put(`many/\x80${at}`, '')));
  await visit('keys?prefix=many/');
  await page.locator('[data-testid=key-row][aria-setsize="10001"]').first().waitFor();
  await by('key-row').first().focus();
  await eventually('the last key', async () => {
    await page.keyboard.press('End');
    return having('key-row', '\\x809999').isVisible();
  });
  await visit('keys');
  await having('folder-row', 'many/').click();
  await having('folder-name', 'many/').waitFor();
  await by('folder-menu').click();
  await by('folder-erase').click();
  await having('plan-parts', '2 parts').waitFor();
  await by('dialog').getByRole('textbox').fill('many/');
  await page.keyboard.press('Enter');
  await having('toast', '10,001 deleted.').waitFor();
  assert.deepEqual((await call(node, 'GET', '/api/keys?prefix=many/')).keys, []);
  assert.deepEqual(complaints, []);
});
