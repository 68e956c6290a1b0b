// A key's History when the key was last written before the node's history starts.
import assert from 'node:assert/strict';
import { after, afterEach, before } from 'node:test';
import { inspect, launch, live, open } from './browser.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

let node;
let browser;
let page;
let complaints;
let allow;

const by = (testid) => page.getByTestId(testid);
const shows = (testid, hasText) => by(testid).filter({ hasText }).first().waitFor();
const put = (key, value) => call(node, 'PUT', `/api/keys/${key}`, value);
const stored = async (key) => (await call(node, 'GET', `/api/keys/${key}?format=json`)).value;

async function visit(key) {
  await page.goto(`${node.url}/ui/keys?key=${key}&past=open`);
  await live(page);
  await page.locator('.value:not([data-state=loading]) #value-key').waitFor();
  await shows('history-end', 'History starts');
}

before(async () => {
  [node, browser] = await Promise.all([startNode('node0', ['-history-revisions', '20']), launch()]);
  await put('changed', 'pool=10');
  await put('deleted', 'pool=20');
  const { revision } = await put('timed?ttl=1h', 'pool=30');
  await eventually('the first writes are no longer kept', async () => {
    // Whole pages are trimmed, and this value fills one.
    await put('filler', 'x'.repeat(20_000));
    return (await fetch(`${node.url}/api/keys/timed?revision=${revision}&format=json`)).status === 410;
  });
  ({ page, complaints, allow } = await open(browser, 'about:blank', { bypassCSP: true, allow: [/status of (404|410)/] }));
});

afterEach(() => assert.deepEqual(complaints.splice(0), []));

after(async () => {
  await browser?.close();
  await node?.stop();
});

test('the value that a mistake replaced can be compared and restored', async () => {
  await visit('changed');
  await shows('value-author', /^Changed .+ by /);
  assert.equal(await by('history-row').count(), 0);

  await put('changed', 'pool=99');
  await shows('history-difference', /pool=10.*pool=99/);
  await shows('history-replaced', 'the oldest kept change replaced');
  assert.equal(await by('history-row').count(), 2);
  const cells = await by('history-row').last().locator('th, td').allTextContents();
  assert.deepEqual(cells.slice(3, 5), ['Earlier value', '7 B']);
  assert.ok(!cells.includes('unknown'), 'the record has its author and time');
  await inspect(page, 'a replaced value');

  await by('history-restore').last().click();
  await shows('value-refreshed', 'Restored');
  assert.equal(await stored('changed'), 'pool=10');
  await by('history-row').nth(2).waitFor();
  assert.equal(await by('history-row').filter({ hasText: 'earlier value' }).count(), 1);
});

test('a deleted value can be restored', async () => {
  await call(node, 'DELETE', '/api/keys/deleted');
  await visit('deleted');
  await by('history-restore').click();
  await eventually('the key is back', async () => (await stored('deleted')) === 'pool=20');
});

test('a replaced value that had a TTL is restored with it', async () => {
  await put('timed', 'pool=99');
  await visit('timed');
  await by('history-restore').last().click();
  await shows('value-refreshed', 'Restored');
  const restored = await call(node, 'GET', '/api/keys/timed?format=json');
  assert.equal(restored.value, 'pool=30');
  assert.ok(restored.ttl_ms > 0);
});

test('a creation has replaced no value', async () => {
  await put('created', 'new');
  await visit('created');
  assert.equal(await by('history-row').count(), 1);
  assert.equal(await by('history-replaced').filter({ hasText: 'replaced' }).count(), 0);
});

test("the node's part of a history does not pass for all while a member is busy", async () => {
  const atDefaultLevel = /history=true&limit=\d+&$/;
  allow(/status of 503/);
  await put('busy', 'new');
  await page.route(atDefaultLevel, (route) => route.fulfill({ status: 503, body: 'busy' }));
  await page.goto(`${node.url}/ui/keys?key=busy&past=open`);
  await shows('history-failed', '503');
  assert.equal(await by('history-row').count(), 0);
  await page.unroute(atDefaultLevel);
  await shows('history-end', 'History starts');
});

test("a key's last change is restored after other keys have trimmed it", async () => {
  await put('kept', 'good');
  const { revision } = await put('kept', 'wrong');
  await eventually('that change is trimmed', async () => {
    await put('filler', 'x'.repeat(20_000));
    return (await call(node, 'GET', '/api/keys/kept?history=true')).oldest > revision;
  });
  await visit('kept');
  await shows('history-end', "only this key's last change is kept");
  await shows('history-difference', 'good');
  assert.equal(await by('history-row').count(), 2);
});

test('after an erasure, a key has its author and no earlier value', async () => {
  await put('erased', 'by mistake');
  await fetch(`${node.url}/api/keys/erased`, { method: 'PUT', body: 'clean', headers: { 'conclave-client': 'ada' } });
  await call(node, 'POST', '/api/history/erase');
  await visit('erased');
  await shows('value-author', /^Changed .+ by ada/);
  assert.equal(await by('history-row').count(), 0);
});
