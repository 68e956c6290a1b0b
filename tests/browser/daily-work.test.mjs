// Finding who changed what, editing in the open folder, one list of results, and hidden passwords.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before } from 'node:test';
import { inspect, launch, open } from './browser.mjs';
import { keysOf, openKeys } from './folder-jobs.mjs';
import { must, siteOf } from './jobs.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

const OPTIONS = { allow: [/status of 404/], bypassCSP: true, viewport: { width: 1440, height: 900 } };

let node;
let browser;

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

const siteAt = (t) => siteOf(t, node.url, (url) => open(browser, url, OPTIONS));

/** Writes keys, and opens Keys with a query. */
async function withKeys(t, values, query) {
  await keysOf(siteAt(t)).write('', values);
  return openKeys(siteAt(t), query);
}

const upload = (page, name, buffer) => page.getByTestId('import-file').setInputFiles({ name, mimeType: 'text/plain', buffer });

test('a bad change keeps its author and its place after many heartbeats', async (t) => {
  const site = siteAt(t);
  const { revision } = JSON.parse(await keysOf(site).write('shop/', { pool: '40', tls: 'on' }));
  await keysOf(site).write('shop/', { pool: '1', tls: null }, 'hotfix');
  for (let n = 0; n < 220; n += 1) await must(site, 'PUT', '/api/keys/shop/alive?ttl=1h', 'yes', 'web-1');
  const { page, by, having, shows } = await openKeys(site, `?folder=shop/&tab=history&since=${revision}`);
  await shows('folder-difference', /pool.*(just now|min ago) by hotfix/);
  await shows('folder-difference', /tls.*deleted.*(just now|min ago) by hotfix/);
  await shows('folder-folded', '220 writes of keys with a TTL or lease, by web-1');
  await by('nav-overview').click();
  await having('recent-row', 'hotfix').click();
  await shows('folder-changes', /What revision \d+ did/);
  await shows('folder-difference', /pool.*by hotfix.*40.*1/);
  await inspect(page, 'one revision');
  await by('folder-folded').click();
  await shows('folder-revision', /web-1.*alive/);
});

test('Events shows short values, and no screen shows a password before it is asked for', async (t) => {
  const { page, by, having, shows, write } = await withKeys(t, { 'db/pool': '40', 'db/Password': 'hunter1' }, '?folder=db/');
  const isHidden = async () => assert.doesNotMatch(await page.content(), /hunter/);
  await shows('folder-key', /Password.*Secret/);
  await isHidden();
  await write('db/', { Password: 'hunter2' });
  await write('db/', { pool: '1' });
  await page.goto(`${node.url}/ui/lab?key=db/Password`);
  await shows('lab-value', '(hidden)');
  await by('nav-events').click();
  await shows('event-row', '40 → 1');
  await having('event-row', 'db/Password').getByRole('button').click();
  await shows('diff', '(hidden, new value)');
  await isHidden();
  await by('secret-switch').click();
  await shows('diff', 'hunter2');
});

test('a new key starts in the open folder', async (t) => {
  const { page, by, select, read } = await withKeys(t, { 'prod/a': '1' }, '');
  await select('prod/');
  await by('key-new').click();
  assert.equal(await by('key-name').inputValue(), 'prod/');
  await page.keyboard.type('db/retries');
  await by('key-create').click();
  await by('value-pane').waitFor();
  assert.deepEqual(await read('prod/'), { a: '1', 'db/retries': '' });
  await by('path-link').last().click();
  await by('key-new').click();
  assert.equal(await by('key-name').inputValue(), 'prod/db/');
});

test('one key is renamed and copied, and chosen keys are exported and deleted', async (t) => {
  const { page, by, having, more, confirm, read } = await withKeys(t, { 'one/a': '1', 'one/ab': '2' }, '?key=one/a');
  for (const [button, name, counts] of [['key-rename', 'one/b', '1 to add, 1 to delete'], ['key-copy', 'one/c', '1 to add']]) {
    await by('key-menu').click();
    await by(button).click();
    await by('key-target').fill(name);
    await by('folder-preview').click();
    await confirm(counts);
    await page.locator('#value-key').filter({ hasText: name }).waitFor();
  }
  await having('path-link', 'one').click();
  await more('folder-select');
  for (const name of ['ab', 'c']) await page.getByLabel(name, { exact: true }).check();
  await inspect(page, 'chosen keys');
  const [download] = await Promise.all([page.waitForEvent('download'), by('chosen-export').click()]);
  const lines = readFileSync(await download.path(), 'utf8').trim().split('\n');
  assert.deepEqual(lines.map((line) => JSON.parse(line).key), ['one/ab', 'one/c']);
  await by('chosen-delete').click();
  await confirm('2 to delete');
  assert.deepEqual(await read('one/'), { b: '1' });
});

test('import proposes the folder whose keys match, and reads .env files', async (t) => {
  const { page, by, having, shows, more, confirm, read } = await withKeys(t, { 'envs/staging/db/host': 'new', 'live/db/host': 'old' }, '?folder=live/');
  const exported = await fetch(`${node.url}/api/keys?prefix=envs/staging/`, { headers: { accept: 'application/x-ndjson' } });
  await more('folder-import');
  await upload(page, 'saved.jsonl', Buffer.from(await exported.arrayBuffer()));
  await shows('import-summary', 'such as live/db/host');
  await inspect(page, 'import');
  await having('import-offer', 'envs/ gives').click();
  await shows('import-summary', 'such as live/staging/db/host');
  await upload(page, '.env', Buffer.from('A=1\nB="open'));
  await shows('form-problem', 'line 2');
  await upload(page, '.env.local', Buffer.from('\ufeff# note\r\nexport A="x y"\r\nB=$HOME # home\r\n', 'utf16le'));
  await by('folder-preview').click();
  await confirm('2 to add');
  assert.deepEqual(await read('live/'), { A: 'x y', B: '$HOME', 'db/host': 'old' });
});

test('the button of Compare names deletions', async (t) => {
  const { by, shows } = await withKeys(t, { 'here/a': '1', 'here/b': '1', 'there/a': '2' }, '?folder=here/&tab=compare&with=there/');
  await by('compare-all').check();
  await shows('compare-copy', 'Copy 1 key to here/ and delete 1');
});

test('a search has one list and one count', async (t) => {
  const { by, shows } = await withKeys(t, { queue: '1', 'mail/queue': '1', note: 'a queue' }, '?prefix=queue');
  await shows('matches-count', '3 keys match');
  assert.deepEqual([await by('key-list').isVisible(), await by('key-scope').isVisible()], [false, false]);
  await by('search-prefix').click();
  await shows('key-scope', 'Keys starting with queue: 1 key');
  await shows('key-row', 'queue');
});

test('a wait for a lock does not appear as a response time', async (t) => {
  const { page } = await openKeys(siteAt(t));
  await call(node, 'POST', '/api/locks/slow', { ttl_ms: 5_000 });
  await call(node, 'POST', '/api/locks/slow', { wait_ms: 30_000 });
  const grantedAt = Date.now();
  await eventually('the request is in a sample', () => Date.now() > grantedAt + 2_000);
  await page.goto(`${node.url}/ui/metrics?table=answers`);
  const table = page.locator('[data-chart=answers] table').filter({ hasText: /\d ms/ });
  assert.doesNotMatch(await table.innerText(), /\b[4-9](\.\d+)? s\b|[4-9],\d{3} ms/);
});

test('the preview of a copied password hides its value', async (t) => {
  const { page, by, shows } = await withKeys(t, { 'vault/password': 'hunter2' }, '?key=vault/password');
  await by('key-menu').click();
  await by('key-copy').click();
  await by('key-target').fill('vault/old');
  await by('folder-preview').click();
  await shows('plan-key', '(hidden)');
  assert.doesNotMatch(await page.content(), /hunter2/);
});

test('a chosen key is deleted although it has a TTL', async (t) => {
  await must(siteAt(t), 'PUT', '/api/keys/brief/alive?ttl=1h', 'yes');
  const { page, by, more, confirm, read } = await openKeys(siteAt(t), '?folder=brief/');
  await more('folder-select');
  await page.getByLabel('alive', { exact: true }).check();
  await by('chosen-delete').click();
  await confirm('1 to delete');
  assert.deepEqual(await read('brief/'), {});
});
