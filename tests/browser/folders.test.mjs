// The folder pane: history and rollback, rename, compare, import and export, and space.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { after, afterEach, before } from 'node:test';
import { inspect, launch, live, open } from './browser.mjs';
import { startCluster } from './cluster.mjs';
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
  const options = { allow: [/status of 409/], bypassCSP: true, viewport: { width: 1440, height: 900 } };
  ({ page, complaints } = await open(browser, `${node.url}/ui/keys`, options));
  await live(page);
});

afterEach(() => assert.deepEqual(complaints.splice(0), []));

after(async () => {
  await browser?.close();
  await node?.stop();
});

const by = (testid) => page.getByTestId(testid);
const having = (testid, hasText) => by(testid).filter({ hasText }).first();
const shows = (testid, text) => having(testid, text).waitFor();
const row = (prefix) => page.locator(`[data-prefix="${prefix}"]`);
const choose = (buffer) => by('import-file').setInputFiles({ name: 'a.json', mimeType: 'application/json', buffer });
const conclave = (args, input) =>
  execFileSync(process.env.CONCLAVE_BIN, [...args, '--addr', `localhost:${node.port}`], { input, stdio: 'pipe' });

/** Writes keys as one revision. `null` deletes. */
async function write(prefix, values, client = 'ada') {
  const operations = Object.entries(values).map(([name, value]) =>
    value === null ? { op: 'delete', key: prefix + name } : { op: 'put', key: prefix + name, value });
  const body = `{"then":${JSON.stringify(operations)}}`;
  const answer = await fetch(`${node.url}/api/txn`, { method: 'POST', headers: { 'conclave-client': client }, body });
  assert.ok(answer.ok, await answer.text());
}

async function read(prefix, field = 'value') {
  const { keys } = await call(node, 'GET', `/api/keys?prefix=${prefix}`);
  return Object.fromEntries(keys.map((record) => [record.key.slice(prefix.length), record[field]]));
}

async function select(prefix, tab) {
  await row(prefix).click();
  await shows('folder-name', prefix);
  await by(tab).click();
}

async function confirm(counts) {
  await shows('plan-counts', counts);
  await press(by('confirm'));
  await by('dialog').waitFor({ state: 'detached' });
}

const GOOD = { host: 'db1', pool: '10', tls: 'on' };

test('a bad change of three keys is found and rolled back by keyboard, while somebody edits one', async () => {
  await write('prod/', GOOD);
  await write('prod/', { debug: 'on', pool: '99', tls: null }, 'deploy');
  await press(row('prod/').getByTestId('folder-open'));
  await shows('folder-revision', /deploy.*3 keys changed: debug, pool, tls/);
  await shows('folder-reach', /reaches back to \d{4}-/);
  await press(having('folder-point', 'ada'));
  await shows('changes-summary', '3 keys differ. Changed by deploy.');
  await page.reload();
  await shows('folder-difference', /pool.*10.*99/);
  await inspect(page, 'history');

  await press(by('folder-rollback'));
  await shows('plan-counts', '1 to add, 1 to change, 1 to delete');
  await write('prod/', { pool: '50' }, 'bob');
  await press(by('confirm'));
  await shows('plan-conflict', 'prod/pool');
  assert.deepEqual(await read('prod/'), { debug: 'on', host: 'db1', pool: '50' });
  await shows('changes-summary', 'Changed by bob, deploy.');
  await confirm('3 keys');
  assert.deepEqual(await read('prod/'), GOOD);
  await shows('changes-summary', 'The folder is the same');

  await by('folder-time').fill('2020-01-01T12:00');
  await page.keyboard.press('Enter');
  await shows('folder-changes', 'Changes after 2020-01-01 12:00:00');
  await shows('folder-difference', /host.*added/);
});

test('a folder is renamed, and the rename is undone', async () => {
  await write('old/', GOOD);
  await select('old/', 'folder-keys');
  await shows('folder-key', /host.*db1.*3 B.*ago by ada/);
  await by('folder-rename').click();
  await by('folder-target').fill('old/inner');
  await shows('form-problem', 'contains the other');
  await by('folder-target').fill('new');
  await press(by('folder-preview'));
  await confirm('3 to add, 3 to delete');
  await shows('folder-name', 'new/');
  assert.deepEqual([await read('old/'), await read('new/')], [{}, GOOD]);
  await having('toast', 'Rename old/ to new/').getByTestId('toast-undo').click();
  await confirm('6 keys');
  assert.deepEqual([await read('old/'), await read('new/')], [GOOD, {}]);
  await shows('folder-total', 'no keys');
});

test('one difference is copied from staging/ to prod/', async () => {
  await write('prod/', GOOD);
  await write('staging/', { cache: 'on', host: 'db1', pool: '20' });
  await select('prod/', 'folder-compare');
  await having('compare-offer', 'staging/').click();
  await shows('compare-summary', '3 keys differ');
  assert.equal(new URL(page.url()).searchParams.get('with'), 'staging/');
  await page.getByRole('checkbox', { name: 'pool' }).check();
  await write('staging/', { host: 'db2' });
  await shows('compare-summary', '4 keys differ');
  await inspect(page, 'compare');
  await by('compare-copy').click();
  await confirm('1 key: 1 to change');
  assert.deepEqual(await read('prod/'), { ...GOOD, pool: '20' });
  await shows('compare-copy', 'Copy 0 keys');
  await by('compare-all').check();
  await shows('compare-copy', 'Copy 3 keys');
});

test('import and export give what the commands give, after a preview', async () => {
  const text = '\ufeff{\r\n"db": {"id": 9007199254740993, "name": "Zoë"},\r\n"no": null, "list": [1.50, {"b": "\\u0041", "a": true}]}\r\n';
  const file = Buffer.from(text, 'utf16le');
  conclave(['apply', '-', 'applied/'], file);
  await write('', { 'in/extra': '1', 'twin/list': '1' });
  await select('in/', 'folder-keys');
  await by('folder-import').click();
  await choose(Buffer.from('db:\n  id: 1\n'));
  await shows('form-problem', 'neither a Conclave export nor a JSON object');
  await choose(file);
  await shows('import-summary', '3 keys to import, such as in/db/id. 1 null value');
  await by('import-prune').check();
  await by('folder-preview').click();
  await shows('plan-key', 'in/db/id');
  assert.deepEqual(await read('in/'), { extra: '1' });
  await confirm('3 to add, 1 to delete');

  const [download] = await Promise.all([page.waitForEvent('download'), by('folder-export').click()]);
  const exported = readFileSync(await download.path());
  assert.equal(String(exported), String(conclave(['export', 'in/'])));
  await select('twin/', 'folder-keys');
  await by('folder-import').click();
  await choose(exported);
  await by('folder-preview').click();
  await confirm('2 to add, 1 to change');
  for (const field of ['value', 'content_type']) {
    for (const prefix of ['in/', 'twin/']) assert.deepEqual(await read(prefix, field), await read('applied/', field));
  }
});

test('the folder that fills the memory is found, and follows many writes with few requests', async () => {
  await write('var/', { 'a/small': '1', 'logs/huge': 'x'.repeat(500_000) });
  await by('folder-top').click();
  await shows('space-key', 'var/logs/huge');
  await inspect(page, 'keys');
  for (const prefix of ['var/', 'var/logs/']) {
    await by('space-folder').first().getByRole('link').click();
    await shows('folder-name', prefix);
  }
  await shows('folder-key', /huge.*488\.2 KiB/);

  const began = Date.now();
  let scans = 0;
  page.on('request', (request) => {
    if (request.url().includes('/api/usage')) scans += 1;
  });
  for (let at = 100; at < 160; at += 1) await write('var/logs/', { [at]: 'line' });
  await shows('folder-total', '61 keys');
  assert.ok(scans <= 2 + (Date.now() - began) / 1_000, `${scans} scans`);
  await by('folder-next').click();
  await having('folder-key', 'huge').getByRole('link').click();
  await by('value-pane').waitFor();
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
  await balanced.route(/\/api\/keys\?.*delimiter=/, toOtherNode, { times: 1 });
  await balanced.goto(`${leader.url}/ui/keys?prefix=n3/`);
  await live(balanced);
  assert.equal(await eventually('the first listing', () => status), 503);
  await balanced.locator('[data-key="n3/x"]').waitFor();
});
