// The screen Access on three secured nodes. Their identity provider is a file of keys, so they call nobody.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, sign } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { FAULTS, inspect, launch, live, open } from './browser.mjs';
import { eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

const ISSUER = 'https://issuer.invalid';
const LOGIN_FILE = `
[provider.pods]
kind = "kubernetes"
issuer = "${ISSUER}"
audience = "conclave-test"
keys-file = "keys.json"

[rule.operators]
provider = "pods"
when = { sub = "system:serviceaccount:ops:*" }
allow = ["admin"]
`;

const folder = mkdtempSync(join(tmpdir(), 'conclave-access-'));
const secret = join(folder, 'secret');
const providerKeys = generateKeyPairSync('rsa', { modulusLength: 2048 });
const nodes = [];
let browser;
let admin;

const conclave = (...args) => execFileSync(process.env.CONCLAVE_BIN, args, { encoding: 'utf8', stdio: 'pipe' });
const offline = (...args) => conclave('token', 'create', ...args, '-secret', secret).trim();
const recorded = async (name, ...allow) => (await api('POST', '/api/tokens', { name, allow })).token;
const shows = (page, testid, hasText) => page.getByTestId(testid).filter({ hasText }).first().waitFor();
const row = (page, name, hasText = '') => page.locator(`tr[data-name="${name}"]`, { hasText });
const names = (page) => page.locator('tr[data-name]').evaluateAll((rows) => rows.map((it) => it.dataset.name));
const status = async (token) => (await send(token, 'GET', '/api/whoami')).status;
const whoami = async (token) => (await send(token, 'GET', '/api/whoami')).json();

function send(token, method, path, body) {
  const headers = token ? { authorization: `Bearer ${token}` } : {};
  return fetch(nodes[0].url + path, { method, headers, body: body && JSON.stringify(body) });
}

async function api(method, path, body) {
  const response = await send(admin, method, path, body);
  const text = await response.text();
  assert.ok(response.ok, text);
  return JSON.parse(text);
}

/** Logs a service account in, and returns its token and name. */
async function logIn(account) {
  const claims = { iss: ISSUER, aud: 'conclave-test', sub: `system:serviceaccount:ops:${account}`, exp: Math.floor(Date.now() / 1000) + 600 };
  const signed = [{ alg: 'RS256', kid: 'one' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  const jwt = `${signed}.${sign('sha256', Buffer.from(signed), providerKeys.privateKey).toString('base64url')}`;
  const response = await send(undefined, 'POST', '/api/login', { jwt });
  assert.ok(response.ok, await response.clone().text());
  return response.json();
}

before(async () => {
  conclave('secret', 'create', secret);
  admin = offline('setup', 'admin');
  const key = { ...providerKeys.publicKey.export({ format: 'jwk' }), kid: 'one', alg: 'RS256' };
  writeFileSync(join(folder, 'keys.json'), JSON.stringify({ keys: [key] }));
  writeFileSync(join(folder, 'login.toml'), LOGIN_FILE);
  const flags = ['-secret', secret, '-login', join(folder, 'login.toml')];
  for (const id of ['node0', 'node1', 'node2']) {
    nodes.push(await startNode(id, [...flags, ...(nodes[0] ? ['-join', `localhost:${nodes[0].port}`] : [])]));
  }
  await eventually('three voters', async () => (await api('GET', '/api/status')).members.filter((it) => it.voter).length === 3);
  browser = await launch();
});

after(async () => {
  await browser?.close();
  await Promise.all(nodes.map((node) => node.stop()));
  rmSync(folder, { recursive: true, force: true });
});

/** Opens a screen with a stored token. */
async function visit(t, token, path = 'access', origin = nodes[0].url) {
  const storageState = { cookies: [], origins: [{ origin, localStorage: [{ name: 'conclave.token', value: token }] }] };
  const opened = await open(browser, `${origin}/ui/${path}`, { allow: [/status of 401/], bypassCSP: true, storageState });
  t.after(opened.close);
  opened.page.setDefaultTimeout(15_000);
  await live(opened.page);
  return opened;
}

async function create(page, name, permissions, ttl = '') {
  await page.getByTestId('token-name').fill(name);
  await page.getByTestId('token-permissions').fill(permissions);
  await page.getByTestId('token-ttl').fill(ttl);
  await page.getByTestId('token-ttl').press('Enter');
}

/** Returns the token that the dialog shows, and closes the dialog. */
async function takeToken(page) {
  const token = await page.getByTestId('token-text').textContent();
  await page.getByRole('button', { name: 'Done' }).click();
  await page.getByTestId('dialog').waitFor({ state: 'detached' });
  return token;
}

test('a new token is shown once, works, and is listed with its creator', async (t) => {
  const { page, complaints } = await visit(t, admin, '');
  await page.getByTestId('nav-access').click();
  await page.getByTestId('token-create').click();
  await inspect(page, 'access-form');
  await create(page, 'web', 'read:web/\nlock:web/', '90d');
  await page.getByTestId('token-text').waitFor();
  await page.keyboard.press('Escape');
  await page.keyboard.press('Escape');
  await inspect(page, 'access-new-token');
  const token = await takeToken(page);
  const { name, kind, allow } = await whoami(token);
  assert.deepEqual({ name, kind, allow }, { name: 'web', kind: 'recorded', allow: ['read:web/', 'lock:web/'] });

  await row(page, 'web', /Recorded.*read:web\/, lock:web\/.*Expires in/).click();
  await shows(page, 'access-detail', /Created by\s*setup/);
  assert.ok(!(await page.content()).includes(token));
  await inspect(page, 'access');
  assert.deepEqual(complaints, []);
});

test('a refused token keeps its form, and the dialog says why', async (t) => {
  await recorded('taken', 'status');
  const { page } = await visit(t, admin);
  await page.getByTestId('token-create').click();
  for (const [name, permissions, ttl, reason] of [
    ['fresh', '', '', 'at least one permission'],
    ['fresh', 'wrte:a/', '', '“wrte:a/” is not a permission'],
    ['fresh', 'read:a/ write:b/', '', 'its own line'],
    ['fresh', 'status', 'soon', 'Enter a TTL'],
    ['Not a name', 'status', '', /Nothing was changed: .*name/],
    ['taken', 'status', '', '“taken” is recorded'],
  ]) {
    await create(page, name, permissions, ttl);
    await shows(page, 'token-problem', reason);
    assert.equal(await page.getByTestId('token-name').inputValue(), name);
  }
});

test('a row changes, replaces, revokes and deletes its token', async (t) => {
  const first = await recorded('jobs', 'write:jobs/');
  const { page, complaints } = await visit(t, admin);
  await row(page, 'jobs').click();
  await page.getByTestId('token-change').click();
  assert.equal(await page.getByTestId('token-permissions').inputValue(), 'write:jobs/');
  await page.getByTestId('token-permissions').fill('read:jobs/');
  await page.getByTestId('confirm').click();
  await row(page, 'jobs', 'read:jobs/').waitFor();
  assert.deepEqual((await whoami(first)).allow, ['read:jobs/']);

  await page.getByTestId('token-replace').click();
  await page.getByTestId('confirm').click();
  const second = await takeToken(page);
  assert.equal(await status(first), 401);
  assert.deepEqual((await whoami(second)).allow, ['read:jobs/']);

  await page.getByTestId('token-revoke').click();
  await page.getByTestId('confirm').click();
  await row(page, 'jobs', 'Revoked').waitFor();
  assert.equal(await status(second), 401);

  await page.getByTestId('token-delete').click();
  await page.getByTestId('confirm').click();
  await row(page, 'jobs').waitFor({ state: 'detached' });
  assert.deepEqual(complaints, []);
});

test('an offline token is listed after its use, and a replacement records it', async (t) => {
  const old = offline('legacy', 'read:legacy/');
  assert.equal(await status(old), 200);
  const { page } = await visit(t, admin);
  await row(page, 'legacy', 'Offline').click();
  await page.getByTestId('token-replace').click();
  await page.getByTestId('confirm').click();
  assert.deepEqual((await whoami(await takeToken(page))).allow, ['read:legacy/']);
  await row(page, 'legacy', /Offline.*Replaced/).waitFor();
  await row(page, 'legacy', /Recorded.*Active/).waitFor();
  assert.equal(await status(old), 401);
});

test('the filter finds who can write a part of a folder, and a rule shows its conditions', async (t) => {
  await recorded('shop-db', 'write:shop/db/');
  await recorded('shop-reader', 'read:shop/');
  const { page } = await visit(t, admin);
  await row(page, 'shop-reader').waitFor();
  await page.getByTestId('access-write').fill('shop/');
  await row(page, 'shop-reader').waitFor({ state: 'detached' });
  const writers = await names(page);
  for (const name of ['operators', 'shop-db', 'setup']) assert.ok(writers.includes(name), `${name} in ${writers}`);

  await page.getByTestId('access-rule').click();
  await shows(page, 'access-detail', /sub = system:serviceaccount:ops:\*.*node0, node1, node2/s);
  assert.equal(await page.getByTestId('access-detail').getByRole('button').count(), 0);
  await page.getByTestId('access-name').fill('shop');
  await eventually('one row', async () => (await names(page)).join() === 'shop-db');
  await page.reload();
  await eventually('the same row', async () => (await names(page)).join() === 'shop-db');
});

test('a log-in creates no token that outlives it, and its revocation names what it has created', async (t) => {
  const grant = await logIn('leaver');
  const own = (await visit(t, grant.token)).page;
  await own.getByTestId('token-create').click();
  await shows(own, 'token-warning', 'Your own access ends in');
  await create(own, 'left-behind', 'status');
  await shows(own, 'token-problem', 'outlives');
  await create(own, 'left-behind', 'status', '10m');
  const created = await takeToken(own);

  const { page } = await visit(t, admin);
  assert.equal(await row(page, grant.name).getByTitle(grant.name).textContent(), 'pods');
  await row(page, grant.name).click();
  await shows(page, 'access-detail', grant.name);
  await page.getByTestId('token-revoke').click();
  await shows(page, 'token-warning', 'stay valid: left-behind');
  await page.getByTestId('confirm').click();
  await shows(own, 'login-reason', 'revoked');
  assert.equal(await status(created), 200);
});

test('a page follows the permissions of its recorded token, and without admin shows only these', async (t) => {
  const token = await recorded('demoted', 'admin');
  const { page } = await visit(t, token);
  await row(page, 'demoted').click();
  assert.ok(await page.getByTestId('token-replace').isDisabled());
  await api('PUT', '/api/tokens/demoted', { allow: ['read:docs/'] });
  await shows(page, 'access-own', /demoted.*Recorded.*read:docs\/.*Never/s);
  await shows(page, 'token-limit', 'needs admin');
  assert.deepEqual(await names(page), []);
  assert.equal(await page.getByTestId('token-create').count(), 0);
  await live(page);
  await inspect(page, 'access-own');

  await api('PUT', '/api/tokens/demoted', { allow: ['admin'] });
  await row(page, 'demoted').waitFor();
  await api('POST', '/api/tokens', { name: 'demoted', replace: true });
  await page.getByTestId('login-reason').waitFor();
  assert.equal(await page.locator('main').textContent(), '');
});

test('an open node offers no Access', async (t) => {
  const node = await startNode('open');
  t.after(node.stop);
  const { page } = await visit(t, admin, 'access', node.url);
  await shows(page, 'access-open', 'everybody who reaches it');
  assert.equal(await page.getByTestId('nav-access').count(), 0);
});

test('the list and a change name the member that is down', async (t) => {
  await recorded('late', 'status');
  const { page, allow } = await visit(t, admin);
  allow(...FAULTS);
  await nodes[2].kill();
  await shows(page, 'access-gaps', 'missing from node2');
  await row(page, 'late').click();
  await page.getByTestId('token-revoke').click();
  await page.getByTestId('confirm').click();
  await page.getByText('Revoked late. Not yet applied on node2.').first().waitFor();
});
