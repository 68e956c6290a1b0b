// No text is lost, and no write is blind: conflicts, discarded drafts, Undo, and the author's name.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { inspect, launch, open } from './browser.mjs';
import { keysOf, openKeys } from './folder-jobs.mjs';
import { siteOf } from './jobs.mjs';
import { more } from './key-pane.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

let node;
let browser;

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

const siteAt = (t, options) => siteOf(t, node.url, (url) => open(browser, url, { allow: [/status of (404|412)/], bypassCSP: true, ...options }));
const record = (key) => call(node, 'GET', `/api/keys/${key}?format=json`);
const holds = (key, text) => eventually(`${key} is ${text}`, async () => (await record(key)).value === text);
const fieldHas = (field, text) => eventually(`the field has ${text}`, async () => (await field.inputValue()) === text);
const putMulti = (key, body) => fetch(`${node.url}/api/multi/keys/${key}`, { method: 'PUT', body, headers: { 'conclave-context': 'none' } });

/** Stores the versions of a key, and opens it. */
async function withKey(t, key, versions, options) {
  const put = (value) => keysOf(siteAt(t)).write('', { [key]: value });
  for (const version of versions) await put(version);
  const steps = await openKeys(siteAt(t, options), `?key=${key}`);
  await fieldHas(steps.by('value-editor'), versions.at(-1));
  return { ...steps, put, editor: steps.by('value-editor') };
}

test('a conflict keeps both sides, and both are in sight on a phone', async (t) => {
  const { page, by, put, editor } = await withKey(t, 'both', ['pool: 5\nwait: 3\n'], { viewport: { width: 390, height: 844 } });
  await editor.fill('pool: 5\nwait: 9\nmine: 1\n');
  await put('pool: 50\nwait: 3\n');
  await by('key-save').click();
  await by('save-merge').click();
  await holds('both', 'pool: 50\nwait: 9\nmine: 1\n');
  await page.waitForSelector('.value:not([data-unsaved])');
  await editor.fill('pool: 50\nwait: 9\nmine: 1\nb: 2\n');
  await put('pool: 50\nwait: 9\nmine: 1\na: 1\n');
  await by('show-difference').click();
  const yours = await page.locator('[data-side=yours]').boundingBox();
  assert.ok(yours.y + yours.height < 700, `"Yours" ends at ${yours.y + yours.height} px`);
  await inspect(page, 'a conflict');
  await by('take-both').check();
  await by('save-merge').click();
  await holds('both', 'pool: 50\nwait: 9\nmine: 1\na: 1\nb: 2\n');
});

test('a merge is edited without a choice, with both texts in view', async (t) => {
  const { page, by, shows, put, editor } = await withKey(t, 'edited', ['old\n']);
  await editor.fill('mine\n');
  await put('theirs\n');
  await by('show-difference').click();
  await by('edit-merge').click();
  await fieldHas(editor, 'theirs\nmine\n');
  await editor.fill('ours\n');
  await shows('merge-sides', /theirs.*mine/s);
  await inspect(page, 'a merge that is edited');
  await by('key-save').click();
  await holds('edited', 'ours\n');
  await by('merge-sides').waitFor({ state: 'detached' });
});

test('a discarded draft is listed, guards a reload, and meets a later change as a conflict', async (t) => {
  const { page, by, shows, having, put, editor } = await withKey(t, 'kept', ['a\nb\n']);
  const asks = () => page.evaluate(() => !dispatchEvent(new Event('beforeunload', { cancelable: true })));
  await editor.fill('A\nb\n');
  await by('key-discard').click();
  await put('a\nB\n');
  await by('folder-top').click();
  await shows('draft-link', /kept.*discarded/);
  assert.equal(await asks(), true);
  await having('draft-link', 'kept').click();
  await fieldHas(editor, 'a\nB\n');
  await by('fetch-back').click();
  await by('value-changed').waitFor();
  await by('key-save').click();
  await by('save-merge').click();
  await holds('kept', 'A\nB\n');
  await eventually('nothing is unsaved', async () => !(await asks()));
});

test('a second click on Restore writes nothing, and Undo takes back a restore and a TTL', async (t) => {
  const { page, by, shows, editor } = await withKey(t, 'undone', ['one', 'two', 'three']);
  await by('value-history').click();
  const { x, y } = await by('history-restore').nth(2).boundingBox();
  await page.mouse.click(x + 9, y + 9);
  await by('history-row').nth(3).waitFor();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await by('toast-undo').click();
  await holds('undone', 'three');
  assert.equal((await record('undone')).version, 5);
  await by('value-tab').click();
  await fieldHas(editor, 'three');
  await editor.fill('four');
  await by('value-unsaved').waitFor();
  assert.equal(await by('value-changed').count(), 0, 'an own Undo is no conflict');
  await more(page, 'ttl-change');
  await by('ttl-field').fill('1h');
  await page.keyboard.press('Enter');
  await shows('toast', 'TTL changed');
  await by('toast-undo').click();
  await eventually('the TTL is gone', async () => (await record('undone')).ttl_ms === undefined);
});

test('each kind of write first asks for the name of its author', async (t) => {
  const { page, by, shows, row, more: inFolder } = await withKey(t, 'signed/a', ['one', 'two'], { asksName: true });
  const sign = async (toast) => {
    await by('user-name').fill('ada');
    const [request] = await Promise.all([page.waitForRequest((it) => it.method() !== 'GET'), page.keyboard.press('Enter')]);
    assert.equal(request.headers()['conclave-client'], 'ada/dashboard');
    await shows('toast', toast);
    await page.evaluate(() => localStorage.removeItem('conclave-claimant'));
  };
  await by('value-history').click();
  await by('history-restore').last().click();
  await sign('Restored');
  await row('signed/').click();
  await by('key-new').click();
  await by('key-name').fill('signed/b');
  await by('key-create').click();
  await sign('Created');
  await by('value-pane').waitFor();
  await row('signed/').click();
  await inFolder('folder-erase');
  await by('confirm-name').fill('signed/');
  await by('confirm').click();
  await sign('2 deleted');
});

test('"New key" warns of a name that is probably a slip', async (t) => {
  const { by, shows, read } = await openKeys(siteAt(t));
  await by('key-new').click();
  for (const [name, warning] of [['slip/', 'like a folder'], ['slip/deploy ', 'slip/deploy␣']]) {
    await by('key-name').fill(name);
    await by('key-create').click();
    await shows('create-said', warning);
  }
  assert.deepEqual(await read('slip/'), {});
  await by('key-create').press('Enter');
  await shows('toast', 'Created');
  assert.deepEqual(await read('slip/'), { 'deploy ': '' });
});

test('Import creates a folder', async (t) => {
  const { by, shows, more: inFolder, choose, confirm, read } = await openKeys(siteAt(t));
  await inFolder('folder-import');
  await by('import-target').fill('brand/new');
  await choose(Buffer.from('{"a": "1"}'));
  await shows('import-summary', 'brand/new/a');
  await by('folder-preview').click();
  await confirm('1 to add');
  await shows('folder-name', 'brand/new/');
  assert.deepEqual(await read('brand/new/'), { a: '1' });
});

test('conflicting multi-master values show their difference, and a discarded draft comes back', async (t) => {
  for (const pool of [5, 6]) await putMulti('text', `the pool is ${pool}`);
  for (const last of [1, 2]) await putMulti('bytes', Buffer.of(255, last));
  const { page, by, shows, having } = await openKeys(siteAt(t), '?space=multi&key=text');
  const marks = by('multi-difference').locator('mark');
  await marks.nth(1).waitFor();
  assert.deepEqual((await marks.allTextContents()).toSorted(), ['5', '6']);
  await inspect(page, 'a multi-master conflict');
  await by('multi-edit').first().click();
  await by('multi-editor').fill('typed');
  await by('multi-discard').click();
  await having('multi-row', 'bytes').click();
  await shows('multi-difference', 'offset 1');
  for (const hex of ['ff 01', 'ff 02']) await shows('multi-value', hex);
  await having('draft-link', 'discarded').click();
  await by('fetch-back').click();
  await fieldHas(by('multi-editor'), 'typed');
});
