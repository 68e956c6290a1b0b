// The Keys screen with a token for one folder.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { launch, live, open } from './browser.mjs';
import { shows } from './jobs.mjs';
import { startNode } from './node.mjs';
import { test } from './test.mjs';

const folder = mkdtempSync(join(tmpdir(), 'conclave-secret-'));
const secret = join(folder, 'secret');
let node;
let browser;
let admin;

const conclave = (...args) => execFileSync(process.env.CONCLAVE_BIN, args, { encoding: 'utf8', stdio: 'pipe' });
const token = (...args) => conclave('token', 'create', ...args, '-secret', secret).trim();

before(async () => {
  conclave('secret', 'create', secret);
  admin = token('ada', 'admin');
  [node, browser] = await Promise.all([startNode('node0', ['-secret', secret]), launch()]);
});

after(async () => {
  await browser?.close();
  await node?.stop();
  rmSync(folder, { recursive: true, force: true });
});

async function api(method, path, body, headers = {}) {
  const answer = await fetch(node.url + path, { method, body, headers: { authorization: `Bearer ${admin}`, ...headers } });
  const text = await answer.text();
  assert.ok(answer.ok, text);
  return text;
}

async function visit(t, query) {
  const localStorage = [{ name: 'conclave.token', value: token('prod', 'write:prod/') }];
  const storageState = { cookies: [], origins: [{ origin: node.url, localStorage }] };
  const { page, close } = await open(browser, `${node.url}/ui/keys?${query}`, { storageState });
  t.after(close);
  await live(page);
  return page;
}

test('only the conflicts that the token may list are counted', async (t) => {
  const conflict = async (key) => {
    for (const value of 'ab') await api('PUT', `/api/multi/keys/${key}`, value, { 'conclave-context': 'none' });
  };
  await conflict('other/cart');
  const page = await visit(t, 'space=multi&conflicts=true');
  await shows(page, 'load-empty', 'No key that starts with prod/ has a conflict.');
  assert.doesNotMatch(await page.getByTestId('space-multi').textContent(), /conflict/);
  await conflict('prod/cart');
  await shows(page, 'space-multi', /\D1 conflict$/);
  await page.getByTestId('nav-overview').click();
  await shows(page, 'total-conflicts', '2 keys in all prefixes');
});

test('a revision is restored as far as the token may write', async (t) => {
  // biome-ignore lint/suspicious/noThenProperty: the API's name for a transaction's operations
  const write = (value) => api('POST', '/api/txn', JSON.stringify({ then: ['prod/a', 'other/a'].map((key) => ({ op: 'put', key, value })) }));
  await write('old');
  await write('new');
  const page = await visit(t, 'folder=prod/&tab=history');
  await page.getByTestId('revision-undo').first().click();
  await shows(page, 'dialog', 'keys that this token may not write');
  await page.getByTestId('confirm').click();
  await shows(page, 'toast', '1 changed');
  assert.deepEqual([await api('GET', '/api/keys/prod/a'), await api('GET', '/api/keys/other/a')], ['old', 'new']);
});
