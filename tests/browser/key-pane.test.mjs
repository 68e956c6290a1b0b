// The key pane on one node: its tabs, the diff before a save, the TTL, exact bytes and kept drafts.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, afterEach, before } from 'node:test';
import { axe, inspect, launch, live, open } from './browser.mjs';
import { hasFact, more } from './key-pane.mjs';
import { press } from './keyboard.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

let node;
let browser;
let page;
let complaints;

before(async () => {
  node = await startNode('node0');
  browser = await launch();
  ({ page, complaints } = await open(browser, `${node.url}/ui/keys`, {
    allow: [/status of (404|412)/],
    bypassCSP: true,
    permissions: ['clipboard-read'],
    viewport: { width: 1440, height: 900 },
  }));
  await live(page);
});

afterEach(() => assert.deepEqual(complaints.splice(0), []));

after(async () => {
  await browser?.close();
  await node?.stop();
});

const by = (testid) => page.getByTestId(testid);
const shows = (testid, hasText) => by(testid).filter({ hasText }).first().waitFor();
const focused = (testid) => by(testid).and(page.locator(':focus')).waitFor();
const saved = () => page.waitForSelector('.value:not([data-unsaved])');
const record = (key) => call(node, 'GET', `/api/keys/${key}?format=json`);
const clipboard = () => page.evaluate(() => navigator.clipboard.readText());
const choose = (buffer) => by('value-replace').setInputFiles({ name: 'a.json', mimeType: 'application/json', buffer });

async function put(target, body, space = 'keys', headers = {}) {
  const answer = await fetch(`${node.url}/api/${space}/${target}`, { method: 'PUT', body, headers: { 'content-type': 'text/plain', ...headers } });
  assert.ok(answer.ok, await answer.text());
}

/** Opens a key without loading the page again. */
async function visit(key, query = '') {
  await page.evaluate((href) => {
    const link = document.body.appendChild(Object.assign(document.createElement('a'), { href }));
    link.click();
    link.remove();
  }, `keys?key=${key}${query}`);
  await page.locator('.value:not([data-state=loading]) #value-key', { hasText: key }).waitFor();
}

async function bottomOf(testid) {
  const { y, height } = await by(testid).boundingBox();
  return y + height;
}

test('value and Save are in sight, and the changes can be seen before the save', async () => {
  const rest = 'line\n'.repeat(200);
  await put('long', `pool=10\n${rest}`);
  await visit('long');
  // `fill` sends two input events for each line, and can block the page until its stream counts as lost.
  await by('value-editor').click();
  await by('value-editor').evaluate((editor) => editor.setSelectionRange(5, 7));
  await page.keyboard.insertText('99');
  const [end, save] = [await bottomOf('value-editor'), await bottomOf('key-save')];
  assert.ok(end > 800 && end < save && save < 900, `the value ends at ${end} px, and Save at ${save} px`);
  await by('value-unsaved').waitFor();
  await page.setViewportSize({ width: 360, height: 740 });
  const value = await by('value-editor').boundingBox();
  assert.ok(value.y < 370 && (await bottomOf('key-save')) < 740, `the value starts at ${value.y} px`);
  await by('value-changes').click();
  await shows('diff', /pool=10.*pool=99/);
  await inspect(page, 'changes');
  await press(by('key-save'));
  await by('value-editor').waitFor();
  await focused('value-tab');
  await page.keyboard.press('ArrowRight');
  await shows('history-difference', /pool=10.*pool=99/);
  await focused('value-history');
  assert.match(page.url(), /past=open/);
  assert.ok(await by('value-editor').isHidden());
});

test('a TTL is set and removed, and a draft stays a draft', async () => {
  await put('timed', 'stored');
  await visit('timed');
  await by('value-editor').fill('draft');
  await more(page, 'ttl-change');
  await by('ttl-field').fill('soon');
  await page.keyboard.press('Enter');
  await shows('ttl-problem', 'Enter a TTL');
  await by('ttl-field').fill('10m');
  await page.keyboard.press('Enter');
  await shows('value-ttl', /^Expires in (9|10) min/);
  assert.equal((await record('timed')).value, 'stored');
  await by('key-save').click();
  await saved();
  const { value, ttl_ms } = await record('timed');
  assert.ok(value === 'draft' && ttl_ms > 500_000);
  await more(page, 'ttl-change');
  await by('ttl-remove').click();
  await shows('value-ttl', 'Never expires');
  assert.equal((await record('timed')).ttl_ms, undefined);
});

test('a file or a merge that would break JSON asks first', async () => {
  await put('json', '[\n1,\n2,\n3\n]');
  await visit('json');
  for (const [bytes, why] of [[[255], 'not text'], ['{"pool":20,', 'Line 1']]) {
    await choose(Buffer.from(bytes));
    await shows('value-file', `${bytes.length} B`);
    await by('key-save').click();
    await shows('dialog', why);
    await page.keyboard.press('Escape');
  }
  assert.equal(await by('value-editor').inputValue(), '{"pool":20,');
  await by('value-editor').fill('[\n1\n2,\n3\n]');
  await put('json', '[\n1,\n2,\n4\n]');
  await by('show-difference').click();
  await press(by('save-merge'));
  await press(by('confirm'));
  await saved();
  await focused('value-tab');
  assert.equal((await record('json')).value, '[\n1\n2,\n4\n]');
});

test('a copy and an edit keep every line ending', async () => {
  await put('ends', 'A=1\r\nB=2\nC=3\rD=4\r\n');
  await visit('ends');
  await more(page, 'copy-value');
  await page.keyboard.press('Escape');
  assert.equal(await clipboard(), 'A=1\r\nB=2\nC=3\rD=4\r\n');
  await by('value-editor').fill('A=1\nB=22\nC=3\nD=4\n');
  await by('key-save').click();
  await saved();
  assert.equal((await record('ends')).value, 'A=1\r\nB=22\nC=3\rD=4\r\n');
});

test('Copy value and Download take the draft, and never a mask', async () => {
  const copied = async () => {
    await more(page, 'copy-value');
    await page.keyboard.press('Escape');
    return clipboard();
  };
  await put('rescue.yaml', 'pool: 1\r\npassword: hunter2\r\n');
  await visit('rescue.yaml');
  await shows('secret-masked', '(hidden)');
  await page.getByText('Show the secret to edit the value.').waitFor();
  assert.equal(await by('value-editor').count(), 0);
  assert.equal(await copied(), 'pool: 1\r\npassword: hunter2\r\n');
  await by('secret-switch').click();
  await by('value-editor').fill('pool: 2\npassword: hunter3\n');
  const draft = 'pool: 2\r\npassword: hunter3\r\n';
  assert.equal(await copied(), draft);
  await by('secret-switch').click();
  await shows('secret-masked', 'pool: 2');
  await by('key-menu').click();
  await shows('copy-curl', 'stored value');
  const [download] = await Promise.all([page.waitForEvent('download'), by('value-download').click()]);
  assert.equal(readFileSync(await download.path(), 'utf8'), draft);
  await by('key-save').click();
  await saved();
  assert.equal((await record('rescue.yaml')).value, draft);

  await put('rescue', 'old', 'multi/keys');
  await visit('rescue', '&space=multi');
  await by('multi-edit').click();
  await by('multi-editor').fill('typed');
  await by('value-unsaved').waitFor();
  assert.equal(await copied(), 'typed');
  await by('multi-discard').click();
  await saved();
});

test('the question before a save quotes nothing of a hidden value', async () => {
  await put('tokens.json', '{}');
  await visit('tokens.json');
  await choose(Buffer.from('{"sk_live_1":"a","sk_live_1":"b"}'));
  await by('key-save').click();
  await shows('dialog', /not valid JSON.*Line 1, column 18\./);
  assert.doesNotMatch(await page.content(), /sk_live/);
  await page.keyboard.press('Escape');
  await by('key-discard').click();
});

test('History says "No differences" only of equal values', async () => {
  const large = 'a line of text\n'.repeat(5_000);
  const pairs = [['a', 'a'], ['a\n', 'a\r\n'], [Buffer.of(255, 1), Buffer.of(255, 2)], [`${large}1`, `${large}2`], ['', null]];
  for (const [n, [old, next]] of pairs.entries()) {
    await put(`pair${n}`, old);
    await (next === null ? call(node, 'DELETE', `/api/keys/pair${n}`) : put(`pair${n}`, next));
    await visit(`pair${n}`, '&past=open');
    assert.equal(/No differences/.test(await by('history-difference').textContent()), old === next, `pair ${n}`);
  }
});

test('a restored version keeps its deadline, and one whose lease has ended is refused', async () => {
  const { id } = await call(node, 'POST', '/api/leases', { ttl_ms: 600_000 });
  await put('job?ttl=1h', 'timed');
  await put(`job?lease=${id}`, 'leased');
  await call(node, 'DELETE', `/api/leases/${id}`);
  await visit('job', '&past=open');
  await by('history-restore').first().click();
  await shows('value-refused', 'lease has ended');
  await assert.rejects(record('job'), /404/);
  await by('history-restore').last().click();
  await shows('value-refreshed', 'Restored');
  const restored = await record('job');
  assert.equal(restored.value, 'timed');
  assert.ok(restored.ttl_ms > 3_000_000 && restored.ttl_ms <= 3_600_000);
});

test('a write keeps the loaded versions and the chosen pair', async () => {
  await Promise.all(Array.from({ length: 60 }, (_, n) => put('busy', `${n}`)));
  await visit('busy', '&past=open');
  await by('history-more').click();
  await by('history-row').nth(59).getByRole('radio').first().check();
  await by('value-tab').click();
  await put('busy', 'new');
  await by('value-history').click();
  await by('history-row').nth(60).waitFor();
  assert.ok(await by('history-row').nth(60).getByRole('radio').first().isChecked());
  assert.ok((await bottomOf('history-difference')) < 900);
});

test('a deletion leaves the focus on Undo, and spares a value written during the question', async () => {
  await put('doomed', 'one');
  await visit('doomed');
  await by('key-menu').press('Enter');
  await press(by('key-delete'));
  await press(by('confirm'));
  await focused('undo-delete');
  await page.keyboard.press('Enter');
  await focused('value-tab');
  await more(page, 'key-delete');
  await put('doomed', 'two');
  await hasFact(page, 'value-version', '2');
  await by('confirm').click();
  await shows('value-refused', 'Not deleted');
});

test('a multi-master key is found by its name, and its draft survives another screen', async () => {
  const write = (body) => put('cart', body, 'multi/keys', { 'conclave-context': 'none' });
  await write('[\r\n1\n]');
  await visit('cart');
  await by('value-multi').click();
  await by('multi-edit').click();
  await focused('multi-editor');
  await page.keyboard.press('Control+Home');
  await page.keyboard.type('ab');
  await by('nav-nodes').first().click();
  await page.waitForFunction(() => document.title.startsWith('● Nodes'));
  await write('unseen');
  await page.goBack();
  await by('multi-save').press('Enter');
  await shows('dialog', 'not valid JSON');
  await press(by('confirm'));
  await saved();
  await page.locator('#value-key:focus').waitFor();
  const { values } = await call(node, 'GET', '/api/multi/keys/cart?format=json');
  assert.deepEqual(values.map(({ value }) => value).toSorted(), ['ab[\r\n1\n]', 'unseen']);
});

test('"New key" keeps its text until the key is created or the user deletes the draft', async () => {
  await visit('long');
  await by('folder-top').click();
  const begin = () => by('key-new').press('Enter');
  const leave = [() => page.mouse.click(5, 500), () => by('dialog').getByRole('button', { name: 'Cancel' }).click()];
  await begin();
  for (const [number, end] of ['draft-delete', 'key-create'].entries()) {
    assert.equal(await by('key-value').inputValue(), '');
    await by('key-name').fill('born');
    await by('key-value').fill('typed');
    await leave[number]();
    await shows('draft-link', 'born');
    await by('nav-nodes').first().click();
    await page.waitForFunction(() => document.title.startsWith('● Nodes'));
    await page.goBack();
    await begin();
    assert.equal(await by('key-value').inputValue(), 'typed');
    await by(end).click();
    await by('draft-link').filter({ hasText: 'born' }).waitFor({ state: 'detached' });
  }
  await eventually('the key is created', async () => (await record('born')).value === 'typed');
});

test('Enter keeps the indentation, and undo takes it back', async () => {
  await put('yaml', 'db:\n  host: a');
  await visit('yaml');
  await by('value-editor').press('Control+End');
  await page.keyboard.press('Enter');
  assert.equal(await by('value-editor').inputValue(), 'db:\n  host: a\n  ');
  await page.keyboard.press('Control+z');
  assert.equal(await by('value-editor').inputValue(), 'db:\n  host: a');
  await page.keyboard.type('\nport: 1');
  await by('key-save').click();
  await saved();
  assert.equal((await record('yaml')).value, 'db:\n  host: a\n  port: 1');
});

test('the menu works with the keyboard, and gets the focus back', async () => {
  await put('rare', 'value');
  await visit('rare');
  await press(by('key-menu'));
  assert.deepEqual(await axe(page), []);
  await press(by('copy-link'));
  await shows('copy-link', 'Copied');
  await page.keyboard.press('Escape');
  await focused('key-menu');
  assert.ok(await by('copy-link').isHidden());
  await press(by('key-menu'));
  await press(by('key-rename'));
  await focused('key-target');
  await page.keyboard.press('Escape');
  await focused('key-menu');
  await by('key-menu').click();
  await by('value-editor').click({ position: { x: 5, y: 5 } });
  assert.ok(await by('copy-link').isHidden());
});

test('the view of a value belongs to its key, and leaves a flat list flat', async () => {
  for (const key of ['mode/a', 'mode/b']) await put(key, 'plain');
  await visit('mode/a', '&view=flat&prefix=mode/');
  await more(page, 'view-hex');
  await by('value-hex').waitFor();
  await page.locator('[data-key="mode/b"]').click();
  await page.locator('#value-key').filter({ hasText: 'mode/b' }).waitFor();
  await by('value-editor').waitFor();
  assert.equal(new URL(page.url()).searchParams.get('view'), 'flat');
});

test('the first save asks for a name, which is recorded as typed, from a header of only ASCII', async () => {
  await put('signed', 'old');
  await visit('signed');
  await page.evaluate(() => localStorage.removeItem('conclave-claimant'));
  await by('value-editor').fill('new');
  await by('key-save').click();
  await focused('user-name');
  await page.keyboard.press('Escape');
  assert.equal((await record('signed')).value, 'old');
  await by('key-save').click();
  await by('user-name').fill('Zoë 山');
  const [request] = await Promise.all([page.waitForRequest((it) => it.method() === 'PUT'), page.keyboard.press('Enter')]);
  assert.match(request.headers()['conclave-client'], /^[ -~]+$/);
  await shows('value-author', 'by Zoë 山/dashboard');
  await by('value-editor').fill('newer');
  await by('key-save').click();
  await eventually('a save without a question', async () => (await record('signed')).value === 'newer');
});
