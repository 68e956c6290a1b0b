// Leases, and what comes with the etcd API: keys with a leading slash, and untyped or large values.
// The tests share one node and run in order.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before } from 'node:test';
import { inspect, launch, live, open } from './browser.mjs';
import { hasFact, more } from './key-pane.mjs';
import { call, eventually, startNode } from './node.mjs';
import { freePort } from './ports.mjs';
import { test } from './test.mjs';

let node;
let etcd;
let browser;
let page;
let complaints;

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
  ({ page, complaints } = await open(browser, 'about:blank', { bypassCSP: true, allow: [/status of 40[04]/] }));
  page.setDefaultTimeout(15_000);
});

after(async () => {
  await browser?.close();
  await Promise.all([node?.stop(), etcd?.stop()]);
});

const at = (key) => `/api/keys?key=${encodeURIComponent(key)}`;
const by = (testid) => page.getByTestId(testid);
const shows = (testid, hasText) => by(testid).filter({ hasText }).first().waitFor();
const grant = (ttl_ms, id) => call(node, 'POST', '/api/leases', { ttl_ms, id });

async function visit(target, from = node) {
  await page.goto(`${from.url}/ui/${target}`);
  await live(page);
}

/** Opens a key through the palette. */
async function find(text, key) {
  await page.keyboard.press('Control+k');
  await page.locator('dialog[open] input').fill(text);
  await by('command').getByText(key, { exact: true }).click();
  await page.locator('#value-key', { hasText: key }).waitFor();
}

async function create(key, value) {
  await by('folder-top').click();
  await by('key-new').click();
  await by('key-name').fill(key);
  await by('key-value').fill(value);
  await by('key-create').click();
}

test('without leases, the page says how to get one', async () => {
  await visit('keys');
  await page.keyboard.press('Control+k');
  await page.locator('dialog[open] input').fill('leases');
  await by('command').filter({ hasText: 'Go to Leases' }).click();
  await by('leases-how').click();
  await shows('lease-grant', `${node.url}/api/leases`);
  assert.deepEqual(complaints, []);
});

test('a lease is listed with its keys, survives an edit of one, and is revoked', async () => {
  const { id } = await grant(600_000, '7587869753155676165');
  const keys = ['/registry/masterleases/10.0.0.1', 'workers/a', 'workers/b', 'workers/c'];
  for (const key of keys) await call(node, 'PUT', `${at(key)}&lease=${id}`, 'up');
  await shows('lease-row', /694d875696c66805.*10\.0\.0\.1\s*and 3 more.*10 min\s*in 9 min$/);
  await by('lease-key').first().click();
  await shows('value-ttl', `with lease ${id}`);
  await by('value-editor').fill('draining');
  await by('key-save').click();
  await hasFact(page, 'value-version', '2');
  const saved = await fetch(node.url + at(keys[0]));
  assert.deepEqual([await saved.text(), saved.headers.get('conclave-lease')], ['draining', id]);

  await more(page, 'key-delete');
  await by('confirm').click();
  await by('undo-delete').click();
  await by('value-lease').click();
  await shows('lease-count', '4');
  assert.deepEqual(await by('lease-detail').getByTestId('lease-key').allTextContents(), keys);
  await inspect(page, 'leases');
  await by('lease-revoke').click();
  await shows('revoke-count', '4 keys');
  await by('confirm').click();
  await shows('lease-note', 'was revoked');
  await by('leases-empty').waitFor();
  assert.equal((await fetch(node.url + at('workers/c'))).status, 404);
  assert.deepEqual(complaints, []);
});

test('leases come in pages, and one is found by its hexadecimal id', async () => {
  await Promise.all(Array.from({ length: 101 }, (_, index) => grant(600_000, String(index + 1))));
  await visit('leases');
  await shows('leases-note', '100 of 101 leases');
  await by('leases-next').click();
  await shows('leases-note', /^1 of 101 leases/);
  await by('lease-find').fill('000000000000001a');
  await page.keyboard.press('Enter');
  await by('lease-detail').getByRole('heading', { name: '26' }).waitFor();
  await shows('lease-left', /\d m/);
  assert.deepEqual(complaints, []);
});

test('a lease is found by a part of the name of its key', async () => {
  await call(node, 'PUT', `${at('services/db/primary')}&lease=77`, 'up');
  await call(node, 'PUT', at('services/db/port'), '5432');
  await visit('leases');
  await by('lease-find').fill('nowhere');
  await shows('load-empty', 'No key under a lease');
  await by('lease-find').fill('db');
  await shows('lease-found', 'services/db/primary');
  await by('lease-found').getByRole('link', { name: 'Open lease' }).click();
  await by('lease-detail').getByRole('heading', { name: '77' }).waitFor();
  await call(node, 'DELETE', '/api/keys/services/?recursive=true');
  assert.deepEqual(complaints, []);
});

test('a key with a leading slash is created, browsed, found and deleted apart from its twin', async () => {
  const key = '/registry/pods/default/a';
  await call(node, 'PUT', at(key.slice(1)), 'twin');
  await visit('keys');
  await create(key, 'slash');
  await hasFact(page, 'value-version', '1');
  await page.reload();
  await page.locator(`[data-key="${key}"][aria-selected=true]`).waitFor();
  assert.equal(await by('value-editor').inputValue(), 'slash');
  await by('key-search').fill('pods/default/');
  await shows('matches-count', '2 keys');
  await by('search-clear').click();
  await page.locator('[data-prefix="/"]').click();
  await by('folder-menu').click();
  await by('folder-erase').click();
  await by('confirm-name').fill('/');
  await by('dialog').locator('[type=submit]').click();
  await shows('toast', '1 deleted.');
  assert.equal(await (await fetch(node.url + at(key.slice(1)))).text(), 'twin');

  await visit('events');
  await page.locator('.ev-row', { hasText: key }).last().getByRole('button').click();
  await shows('diff', 'slash');
  await by('event-restore').click();
  await by('confirm').click();
  await eventually('the key is back', async () => (await fetch(node.url + at(key))).ok);
  assert.deepEqual(complaints, []);
});

/** A protobuf field of up to 127 bytes. */
function field(number, ...parts) {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.concat([Buffer.from([number * 8 + 2, body.length]), body]);
}

function pod(image) {
  const object = [field(1, field(1, 'web-0'), field(3, 'default')), field(2, field(2, field(2, image)))];
  return Buffer.concat([Buffer.from('k8s\0'), field(1, field(1, 'v1'), field(2, 'Pod')), field(2, ...object)]);
}

test('values of the etcd API show as JSON, as Kubernetes fields, and up to 1.5 MiB', async () => {
  const address = `localhost:${await freePort()}`;
  etcd = await startNode('node1', ['-etcd-addr', address]);
  const put = (...pair) => {
    const [key, value] = pair.map((part) => Buffer.from(part).toString('base64'));
    const send = () => fetch(`http://${address}/v3/kv/put`, { method: 'POST', body: JSON.stringify({ key, value }) });
    return eventually('the put', async () => (await send()).ok);
  };
  const large = Buffer.alloc((3 << 19) - 1024, Buffer.from([0, 1, 254, 255]));
  await put('/config', '{"replicas":3}');
  await put('/registry/pods/default/web-0', pod('nginx:1.27'));
  await put('/registry/pods/default/web-0', pod('nginx:1.28'));
  await put('/large', large);

  await visit('nodes?node=node1', etcd);
  const port = address.split(':')[1];
  await shows('node-facts', new RegExp(`etcd API.*${port}`));
  await by('node-more-open').click();
  await shows('node-more', 'Data format6');
  await find('config', '/config');
  await hasFact(page, 'value-guess', 'JSON (application/octet-stream)');
  await find('web-0', '/registry/pods/default/web-0');
  await hasFact(page, 'value-guess', 'Kubernetes protobuf');
  await shows('value-object', 'Pod default/web-0 (v1)');
  await shows('value-hex', 'kind: Pod metadata: name: "web-0"');
  await by('value-history').click();
  await shows('diff', /image: "nginx:1\.27.*nginx:1\.28/);
  await by('value-tab').click();
  await more(page, 'view-strings');
  await shows('value-hex', /[0-9a-f]{8} +web-0/);
  await find('large', '/large');
  await shows('value-hex', '00 01 fe ff');
  await by('key-menu').click();
  const [download] = await Promise.all([page.waitForEvent('download'), by('value-download').click()]);
  assert.ok(readFileSync(await download.path()).equals(large));
  await more(page, 'key-delete');
  await by('confirm').click();
  await by('undo-delete').click();
  await shows('toast', 'Key restored');
  assert.deepEqual(complaints, []);
});
