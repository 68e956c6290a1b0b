// The preview of actions on several keys: Restore in Events, deleting a prefix, and Undo.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { FAULTS, inspect, launch, live, open } from './browser.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

let node;
let browser;
let page;
let complaints;

const by = (testid) => page.getByTestId(testid);
const shows = (testid, hasText) => by(testid).filter({ hasText }).first().waitFor();
const put = (key, value, more) => ({ op: 'put', key, value_base64: btoa(value), ...more });
const remove = (key) => ({ op: 'delete', key });
const many = (prefix, length) => Array.from({ length }, (_, at) => put(prefix + at, `value ${at}`));
const write = async (operations, at = node) => (await call(at, 'POST', '/api/txn', `{"then":${JSON.stringify(operations)}}`)).revision;
const list = (prefix, at = node) => call(at, 'GET', `/api/keys?prefix=${prefix}&count=true`);
const stored = async (prefix) => (await list(prefix)).keys.map(({ key, value }) => `${key}=${value}`);
const row = (revision) => page.locator(`[data-testid=event-row][data-revision="${revision}"]`);
const expand = (revision) => row(revision).getByRole('button').click();

async function visit(target, at = node) {
  await page.goto(`${at.url}/ui/${target}`);
  await live(page);
}

async function confirm(notice) {
  await by('confirm').click();
  await shows('toast', notice);
}

async function previewDeletion(prefix, at = node) {
  await visit(`keys?prefix=${prefix}`, at);
  await by('prefix-delete').click();
  await shows('plan-counts', 'to delete');
  assert.equal(await by('confirm').isDisabled(), true);
  await by('confirm-name').fill(prefix);
}

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
  const allow = [/status of (409|412)/, ...FAULTS];
  ({ page, complaints } = await open(browser, 'about:blank', { bypassCSP: true, allow }));
});

after(async () => {
  await browser?.close();
  await node?.stop();
  assert.deepEqual(complaints, []);
});

test('only equal values have no differences', async () => {
  const long = (pool, end) => `${`line${end}`.repeat(15_000)}pool=${pool}`;
  await visit('events?prefix=diff');
  for (const [old, change, text] of [
    [long(10, '\n'), put('diff', long(99, '\n')), /pool=10.*pool=99/],
    [long(10, ' '), put('diff', long(99, ' ')), /….{0,70}pool=99/],
    ['\xff\x01', put('diff', '\xff\x02'), /offset 1.*ff 01.*ff 02/],
    ['a\nb\n', put('diff', 'a\r\nb\r\n'), 'from LF to CRLF'],
    ['', remove('diff'), 'The old value is empty.'],
    ['1', put('diff', '1', { content_type: 'application/json' }), 'to application/json'],
    ['1', put('diff', '1'), 'No differences.'],
  ]) {
    await write([put('diff', old)]);
    await expand(await write([change]));
    await shows('event-detail', text);
  }
});

test('a rename is shown and taken back as a whole, whatever the filter', async () => {
  await write([put('mv/old', 'v')]);
  const revision = await write([remove('mv/old'), put('mv/new', 'v')]);
  await visit('events?prefix=mv/old');
  await expand(revision);
  await shows('event-note', '1 change outside the filter');
  await shows('plan-key', 'mv/new');
  await by('event-restore').click();
  await shows('plan-counts', '2 keys: 1 to add, 1 to delete.');
  await confirm('1 added, 1 deleted.');
  assert.deepEqual(await stored('mv/'), ['mv/old=v']);
  await by('toast-undo').click();
  await confirm(`Undo revision ${(await list('mv/')).keys[0].mod_revision}:`);
  assert.deepEqual(await stored('mv/'), ['mv/new=v']);
});

test('a key that is written after the preview is named, and stays', async () => {
  await write([put('tx/a', '1'), put('tx/b', '1')]);
  const revision = await write([put('tx/a', '2'), put('tx/b', '2')]);
  await visit('events?prefix=tx/');
  await expand(revision);
  await by('event-restore').click();
  await shows('plan-counts', '2 to change');
  await write([put('tx/b', '3')]);
  await by('confirm').click();
  await shows('plan-conflict', 'tx/b');
  await shows('confirm', 'Restore only 1 key');
  assert.deepEqual(await stored('tx/'), ['tx/a=2', 'tx/b=3']);
  await inspect(page, 'preview');
  await confirm('1 changed. Skipped 1 key written since.');
  assert.deepEqual(await stored('tx/'), ['tx/a=1', 'tx/b=3']);
});

test('a revision is restored without its newer keys, also if the node cannot name them all', async (t) => {
  const own = await startNode('own');
  t.after(() => page.goto('about:blank').then(own.stop));
  const revision = await write(many('wide/', 1_300), own);
  await visit('keys?folder=wide/&tab=history', own);
  await write(many('wide/', 1_250), own);
  await page.getByRole('button', { name: `Undo revision ${revision}`, exact: true }).click();
  await shows('confirm', 'Restore only 50 keys');
  await confirm('50 deleted. Skipped 1,250 keys written since.');
  assert.equal((await list('wide/', own)).count, 1_250);
});

test('the key of a released etcd lock does not come back', async () => {
  const { id } = await call(node, 'POST', '/api/leases', { ttl_ms: 600_000 });
  await write([put('job/1', '', { lease: id })]);
  await visit('events?prefix=job/');
  await expand(await write([remove('job/1')]));
  await by('event-restore').click();
  await shows('plan-skipped', 'job/1');
  assert.equal(await by('confirm').isDisabled(), true);
});

test('a deletion names what stays and what has changed, and survives lost responses', async () => {
  await write([...many('del/', 3), put('del/ttl', 'v', { ttl_ms: 600_000 })]);
  await call(node, 'POST', '/api/locks/del%2Flock', { owner: 'job-7', ttl_ms: 600_000 });
  await previewDeletion('del/');
  await shows('plan-skipped', 'del/ttl');
  await shows('plan-locks', 'del/lock is held by job-7');
  await write([put('del/1', 'newer')]);
  await by('confirm').click();
  assert.equal(await by('plan-conflict').locator('pre').textContent(), 'del/1');
  await shows('diff', 'newer');
  await by('plan-temporary').check();
  await shows('plan-counts', '4 to delete');
  const lose = (route) => route.fetch().then(() => route.abort('connectionreset'));
  await page.route('**/api/txn', lose, { times: 1 });
  await page.route('**/api/rollback', lose, { times: 1 });
  await confirm('4 deleted.');
  await by('toast-undo').click();
  await confirm('4 added.');
  assert.deepEqual(await stored('del/'), ['del/0=value 0', 'del/1=newer', 'del/2=value 2', 'del/ttl=v']);
});

test('parts ask before leaving, can be stopped, and are undone together', async (t) => {
  const own = await startNode('own');
  t.after(() => page.goto('about:blank').then(own.stop));
  for (const folder of 'abc') await write(many(`parts/${folder}`, 6_700), own);
  await previewDeletion('parts/', own);
  await shows('confirm', 'in 3 parts');
  const parts = [];
  await page.route('**/api/txn', (route) => parts.push(route));
  await by('confirm').click();
  await (await eventually('the first part', () => parts[0])).continue();
  await shows('plan-progress', '10,000 deleted');
  const asks = () => page.evaluate(() => !dispatchEvent(new Event('beforeunload', { cancelable: true })));
  await page.keyboard.press('Escape');
  assert.equal(await asks(), true);
  await by('plan-stop').click();
  await parts[1].continue();
  await shows('toast', /^Stopped.*20,000 deleted/);
  await page.unroute('**/api/txn');
  assert.deepEqual([await asks(), (await list('parts/', own)).count], [false, 100]);
  await by('toast-undo').click();
  await confirm('20,000 added.');
  assert.equal((await list('parts/', own)).count, 20_100);
});

test('a deletion of large values is restored in parts', async (t) => {
  const own = await startNode('own');
  t.after(() => page.goto('about:blank').then(own.stop));
  for (let at = 0; at < 9; at += 1) await write([put(`large/${at}`, 'v'.repeat(1_000_000))], own);
  const { revision } = await call(own, 'DELETE', '/api/keys/large/?recursive=true');
  await visit('events', own);
  await expand(revision);
  await by('event-restore').click();
  await shows('confirm', 'in 2 parts');
  await confirm('9 added.');
  assert.equal((await list('large/', own)).count, 9);
});

test('an open row stays while more events arrive than the page keeps', async () => {
  await visit('events?prefix=load/');
  const revision = await write([put('load/read', 'being read')]);
  await expand(revision);
  await shows('diff', 'being read');
  const place = await row(revision).boundingBox();
  for (let batch = 0; batch < 42; batch += 1) await write(many('load/', 500));
  await shows('events-below', '42 new below');
  await shows('diff', 'being read');
  assert.deepEqual(await row(revision).boundingBox(), place);
});

test('a row cannot be opened before the history has replaced it, or has failed', async () => {
  for (const answer of ['late', 'broken']) {
    let release;
    const released = new Promise((resolve) => { release = resolve; });
    await page.route('**/api/history?*', (route) => released.then(() => (answer === 'late' ? route.continue() : route.abort('connectionreset'))));
    await visit(`events?prefix=${answer}/`);
    await shows('events-kept', 'loading');
    const revision = await write([put(`${answer}/key`, 'early')]);
    await shows('events-kept', '1 event; loading');
    assert.equal(await row(revision).count(), 0);
    release();
    await expand(revision);
    await by('event-restore').waitFor();
    await page.unrouteAll({ behavior: 'wait' });
  }
});

test('the filter By finds what the rows show', async () => {
  await write([put('by/short', 'v', { ttl_ms: 1_000 })]);
  await eventually('the expiry', async () => (await list('by/')).count === 0);
  await visit('events?prefix=by/');
  await shows('event-row', 'Expired');
  await by('events-filters').click();
  for (const text of await page.locator('.ev-by').allTextContents()) {
    await by('events-by').fill(text);
    await eventually(text, async () => (await page.locator('.ev-by').allTextContents()).join() === text);
  }
});
