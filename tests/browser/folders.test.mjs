// The folder pane: history and rollback, rename, compare, import and export, and space.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { after, afterEach, before } from 'node:test';
import { inspect, launch, live, open } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { FOLDER_JOBS, keysOf, openKeys } from './folder-jobs.mjs';
import { must, siteOf } from './jobs.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

let node;
let browser;
let page;
let complaints;

before(async () => {
  node = await startNode('node0');
  browser = await launch();
  const options = { allow: [/status of (409|503)/], bypassCSP: true, viewport: { width: 1440, height: 900 } };
  ({ page, complaints } = await open(browser, 'about:blank', options));
});

afterEach(() => assert.deepEqual(complaints.splice(0), []));

after(async () => {
  await browser?.close();
  await node?.stop();
});

/** Returns the site of a node. All tests share one page. */
const siteAt = (t, { url } = node) => ({
  ...siteOf(t, url),
  inspect,
  async visit(path) {
    await page.goto(`${url}/ui/${path}`);
    await live(page);
    return page;
  },
});

for (const [title, job] of FOLDER_JOBS) test(title, (t) => job(siteAt(t)));

test('an export is that of the command, and is imported into another folder with its types', async (t) => {
  const conclave = (args, input) =>
    execFileSync(process.env.CONCLAVE_BIN, [...args, '--addr', `localhost:${node.port}`], { input, stdio: 'pipe' });
  conclave(['apply', '-', 'applied/'], '{"db": {"id": 1}, "list": [1.50]}');
  const { by, select, more, choose, confirm, write, read } = await openKeys(siteAt(t), '?folder=applied/');
  const [download] = await Promise.all([page.waitForEvent('download'), more('folder-export')]);
  const exported = readFileSync(await download.path());
  assert.equal(String(exported), String(conclave(['export', 'applied/'])));
  await write('twin/', { list: '1' });
  await select('twin/');
  await more('folder-import');
  await choose(exported);
  await by('folder-preview').click();
  await confirm('1 to add, 1 to change');
  for (const field of ['value', 'content_type']) assert.deepEqual(await read('twin/', field), await read('applied/', field));
});

test('a folder lists its children, subfolders first, and nothing of a value with a secret', async (t) => {
  const site = siteAt(t);
  await keysOf(site).write('kids/', { a: 'one', 'b/deep': 'two', 'b/er/est': '', c: '{"pool": 7, "password": "hunter2"}', d: 'a\0b', e: '' });
  await must(site, 'PUT', '/api/keys/kids/f?ttl=10m', 'brief', 'on-call');
  const { by, shows, more, row } = await openKeys(site, '?folder=kids/');
  const hasRows = (...rows) =>
    eventually(`the rows ${rows}`, async () => {
      const texts = await page.locator('.folder-table tbody tr').allInnerTexts();
      assert.deepEqual(texts.map((text) => text.replace(/\s+/g, ' ').replace(/ just now| by ada/g, '').trim()), rows);
      return true;
    });
  const keys = ['c Secret', 'd Binary, 3 B', 'e Empty', 'f 9 min left brief by on-call'];
  await hasRows('b/ 2 keys', 'a one', ...keys);
  assert.doesNotMatch(await page.content(), /hunter2|"pool"/);
  await more('folder-view');
  await hasRows('a one', 'b/deep two', 'b/er/est Empty', ...keys);
  await more('folder-view');
  await by('folder-child').getByRole('link').click();
  await shows('folder-name', 'kids/b/');
  await row('kids/b/').and(page.locator('[aria-selected=true]')).waitFor();
});

test('Space shows the quota of a folder', async (t) => {
  await call(node, 'PUT', '/api/keys/limited/a', 'x');
  await call(node, 'PUT', '/api/quotas?prefix=limited/', { limit_bytes: 4096 });
  const { shows } = await openKeys(siteAt(t), '?folder=limited/&tab=space');
  await shows('space-quota', /limited\/.*\d+ B of 4\.0 KiB/);
});

test('a busy folder is followed with few requests, and its keys and revisions come in pages', async (t) => {
  const { by, having, shows, confirm, write, list } = await openKeys(siteAt(t), '?folder=busy/&tab=space');
  const began = Date.now();
  let scans = 0;
  page.on('request', (request) => {
    if (request.url().includes('/api/usage')) scans += 1;
  });
  for (let at = 100; at < 203; at += 1) await write('busy/', { [at]: 'line' });
  await shows('folder-total', '103 keys');
  assert.ok(scans <= 2 + (Date.now() - began) / 1_000, `${scans} scans`);
  await shows('space-key', '12 B');
  await write('busy/', { 'sub/a': '1' });
  await by('folder-keys').click();
  await shows('folder-child', /sub\/.*1 key/);
  assert.equal(await by('folder-key').count(), 50);
  await by('folder-next').click();
  await shows('folder-key', /^\s*199/);
  assert.equal(await by('folder-child').count(), 0, 'a subfolder is listed once, on the first page');
  await having('folder-key', /^\s*199/).getByRole('link').click();
  await by('value-pane').waitFor();
  await page.goBack();

  await by('folder-history').click();
  await by('folder-older').click();
  await having('folder-revision', 'added: 101').getByTestId('revision-undo').click();
  assert.equal(await by('folder-revision').count(), 4);
  await confirm('1 key: 1 to delete');
  assert.equal((await list('busy/101')).count, 0);
  await by('folder-time').fill('2020-01-01T12:00');
  await page.keyboard.press('Enter');
  await shows('folder-changes', 'Changes after 2020-01-01 12:00:00 UTC');
  await page.reload();
  await shows('changes-summary', 'At least 100 keys differ');
});

test('a folder of large values is copied, and all keys rolled back, in parts', async (t) => {
  const own = await startNode('own');
  t.after(() => page.goto('about:blank').then(own.stop));
  const { write, list } = keysOf(siteAt(t, own));
  // Eight of these fill a part.
  const large = 'v'.repeat(1_000_000);
  await write('a/', Array(8).fill(large));
  await write('a/', { last: large });
  const { by, having, shows, more, confirm } = await openKeys(siteAt(t, own), '?folder=a/');
  await more('folder-copy');
  await by('folder-target').fill('b');
  await by('folder-preview').click();
  await shows('confirm', 'Copy in 2 parts');
  await confirm('9 keys: 9 to add');
  assert.equal((await list('b/')).count, 9);

  await write('c/', { mark: 'v' });
  await call(own, 'DELETE', '/api/keys/b/?recursive=true');
  await having('path-link', 'All keys').click();
  await shows('folder-name', 'All keys');
  await by('folder-history').click();
  await having('folder-point', 'c/mark').click();
  await by('folder-later').click();
  await by('folder-rollback').click();
  await shows('confirm', 'in 2 parts');
  await confirm('9 keys: 9 to add');
  assert.deepEqual([(await list('a/')).count, (await list('b/')).count], [9, 9]);
});

test('a rename keeps the bytes of a binary key, and is refused in the preview if a name gets too long', async (t) => {
  const name = '\xff'.repeat(4_090);
  await call(node, 'POST', '/api/txn', `{"then":[{"op":"put","key_base64":"${btoa(`bin/${name}`)}","value":"v"}]}`);
  const { by, shows, more, confirm, list } = await openKeys(siteAt(t), '?folder=bin/');
  const preview = async (target) => {
    await more('folder-rename');
    await by('folder-target').fill(target);
    await by('folder-preview').click();
  };
  await preview('too-long');
  await shows('dialog', /too-long\/.*is longer than 4,096 bytes/);
  await by('plan-close').click();
  await preview('raw');
  await confirm('1 to add, 1 to delete');
  assert.equal((await list('raw/')).keys[0].key_base64, btoa(`raw/${name}`));
});

test('the Keys tab shows a failure once, and recovers', async (t) => {
  const reads = /\/api\/keys\?.*prefix=failing/;
  await keysOf(siteAt(t)).write('failing/', { a: '1' });
  let refusals = 0;
  await page.route(reads, (route) => route.fulfill({ status: 503, body: `refusal ${++refusals}` }));
  const { by, shows } = await openKeys(siteAt(t), '?folder=failing/');
  // The tree's reads are refused too, and come before those of the tab.
  await shows('folder-problem', '503');
  const refusedSoFar = refusals;
  await eventually('the read is repeated', () => refusals > refusedSoFar);
  assert.equal(await by('folder-problem').filter({ hasText: '503' }).count(), 1);
  await page.unroute(reads);
  await shows('folder-key', /a.*1.*by ada/);
  await by('folder-problem').waitFor({ state: 'detached' });
});

test('a listing from a node that is behind the stream is not shown', async (t) => {
  const cluster = await startCluster();
  t.after(cluster.stop);
  const leader = cluster.node(await cluster.waitForLeader());
  const behind = cluster.nodes.find((one) => one !== leader);
  cluster.cut(behind.id);
  await call(leader, 'PUT', '/api/keys/n3/x', '1');
  const { page: balanced, close } = await open(browser, 'about:blank');
  t.after(close);
  let status;
  const toOtherNode = async (route) => {
    const response = await route.fetch({ url: route.request().url().replace(leader.url, behind.url) });
    status = response.status();
    await route.fulfill({ response });
  };
  await balanced.route(/\/api\/keys\?.*delimiter=.*count=true/, toOtherNode, { times: 1 });
  await balanced.goto(`${leader.url}/ui/keys?prefix=n3/`);
  await live(balanced);
  assert.equal(await eventually('the first listing', () => status), 503);
  await balanced.locator('[data-key="n3/x"]').waitFor();
});
