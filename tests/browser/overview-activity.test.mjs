// Overview's activity, memory and backups, on a node that is being secured. The tests run in order.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before } from 'node:test';
import { launch, open } from './browser.mjs';
import { shows } from './jobs.mjs';
import { press } from './keyboard.mjs';
import { eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

const folder = mkdtempSync(join(tmpdir(), 'conclave-browser-'));
const backups = mkdtempSync(join(folder, 'backups-'));

let browser;
let node;
let page;
let complaints;

/** Writes hundreds of keys, each hundred as one revision. */
async function write(client, prefix, hundreds) {
  const puts = Array.from({ length: 100 }, (_, n) => ({ op: 'put', key: prefix + n, value: 'value' }));
  const request = { method: 'POST', headers: { 'conclave-client': client }, body: `{"then":${JSON.stringify(puts)}}` };
  for (let n = 0; n < hundreds; n += 1) assert.ok((await fetch(`${node.url}/api/txn`, request)).ok);
}

const ranking = (kind) => page.getByTestId(`busy-${kind}`).filter({ visible: true }).allTextContents();

before(async () => {
  const secret = join(folder, 'secret');
  execFileSync(process.env.CONCLAVE_BIN, ['secret', 'create', secret], { stdio: 'pipe' });
  const flags = ['-backup-dir', backups, '-backup-every', '1s', '-secret', secret, '-securing'];
  [browser, node] = await Promise.all([launch(), startNode('node0', flags)]);
  await write('deploy', 'prod/db/', 14);
  await write('ada', 'a&<b>/', 9);
  ({ page, complaints } = await open(browser, `${node.url}/ui/`));
});

afterEach(() => assert.deepEqual(complaints.splice(0), []));

after(async () => {
  await browser?.close();
  await node?.stop();
  rmSync(folder, { recursive: true });
});

test('a new page ranks earlier changes, adds new ones, and links to folders, writers and space', async () => {
  await shows(page, 'busy-folder', 'prod/ 1,400');
  await write('ada', 'prod/', 1);
  await shows(page, 'busy-folder', 'prod/ 1,500');
  assert.deepEqual(await ranking('folder'), ['prod/ 1,500', 'a&<b>/ 900']);
  await press(page.getByRole('button', { name: 'Writers' }));
  await shows(page, 'busy-writer', 'deploy');
  assert.deepEqual(await ranking('writer'), ['deploy 1,400', 'ada 1,000']);
  assert.equal(await page.getByRole('link', { name: 'ada 1,000' }).getAttribute('href'), '/ui/events?by=ada');
  await press(page.getByRole('button', { name: 'Folders' }));
  await press(page.getByRole('link', { name: 'a&<b>/ 900' }));
  await shows(page, 'folder-revision', 'ada');
  await page.goBack();
  await shows(page, 'memory', /\d KiB of .*memory in use/);
  await press(page.getByRole('link', { name: 'Space by folder' }));
  await page.getByRole('tab', { name: 'Space', selected: true }).waitFor();
  await shows(page, 'folder-total', '300 keys');
  await page.goBack();
});

test('the last backup has an age, and a failing one has its cause', async () => {
  await shows(page, 'last-backup', 'just now');
  renameSync(backups, join(folder, 'moved'));
  await page.getByTestId('bar-details-open').click();
  await shows(page, 'bar-details', /^The backups of node0 are failing: .*backups-/);
});

test('the window shrinks when the page cannot keep all changes', async () => {
  const began = Date.now();
  await write('import', 'bulk/', 52);
  await shows(page, 'busy-folder', 'bulk/ 5,000');
  // The count is reached two revisions before the last one.
  await eventually('the window begins within these writes', async () => {
    const text = await page.locator('.ov-activity > header > .hint').textContent();
    const seconds = Number(/^Changes in ([\d.]+) s$/.exec(text)?.[1]);
    assert.ok(seconds <= (Date.now() - began) / 1_000 + 0.1, text);
    return true;
  });
});

test('a node with -securing warns that it needs no token, and passes the flag on to a new node', async () => {
  await shows(page, 'securing', 'anyone on the private network can still read, change and delete');
  await page.getByTestId('nav-nodes').click();
  await page.getByTestId('member-add').click();
  await shows(page, 'join-command', '-secret FILE -securing node1');
});
