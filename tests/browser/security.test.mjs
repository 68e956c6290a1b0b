// The dashboard on a secured cluster, and on an open node that has a stored token. The browser is
// told the keys of node0 and node1, but not that of node2, and ignores no other TLS error.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash, X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { ELSEWHERE, FAULTS, inspect, launch, live, open } from './browser.mjs';
import { fill } from './jobs.mjs';
import { eventually, makeNode, startNode } from './node.mjs';
import { freePort } from './ports.mjs';
import { test } from './test.mjs';

const folder = mkdtempSync(join(tmpdir(), 'conclave-secret-'));
const secret = join(folder, 'secret');
const nodes = [];
let browser;
let admin;

const conclave = (...args) => execFileSync(process.env.CONCLAVE_BIN, args, { encoding: 'utf8', stdio: 'pipe' });
const token = (...args) => conclave('token', 'create', ...args, '-secret', secret).trim();
const https = (node) => `https://localhost:${node.port}`;
const shows = (page, testid, hasText) => page.getByTestId(testid).filter({ hasText }).first().waitFor();
const go = (page, screen) => page.getByTestId(`nav-${screen}`).click();
const kept = (page) => page.evaluate(() => localStorage.getItem('conclave.token'));

function keyDigest(node) {
  const { publicKey } = new X509Certificate(readFileSync(join(node.directory, 'certificate')));
  return createHash('sha256').update(publicKey.export({ type: 'spki', format: 'der' })).digest('base64');
}

before(async () => {
  conclave('secret', 'create', secret);
  writeFileSync(join(folder, 'ca.pem'), conclave('secret', 'certificate', secret));
  admin = token('ada', 'admin');
  for (const id of ['node0', 'node1', 'node2']) {
    nodes.push(await startNode(id, ['-secret', secret, ...(nodes[0] ? ['-join', `localhost:${nodes[0].port}`] : [])]));
  }
  browser = await launch([`--ignore-certificate-errors-spki-list=${nodes.slice(0, 2).map(keyDigest)}`]);
});

after(async () => {
  await browser?.close();
  await Promise.all(nodes.map((node) => node.stop()));
  rmSync(folder, { recursive: true, force: true });
});

async function api(method, path, body) {
  const answer = await fetch(nodes[0].url + path, { method, body, headers: { authorization: `Bearer ${admin}` } });
  const text = await answer.text();
  assert.ok(answer.ok, text);
  return text;
}

/** Opens a page and records its requests. Any 403 is a complaint. */
async function visit(t, url, options) {
  const allow = [/status of 40[14]/, /ERR_CERT_AUTHORITY_INVALID/];
  const opened = await open(browser, 'about:blank', { plain: true, allow, ...options });
  t.after(opened.close);
  const requests = [];
  opened.page.on('request', (request) => requests.push(request));
  opened.page.setDefaultTimeout(15_000);
  await opened.page.goto(url);
  return { ...opened, requests };
}

async function paste(page, text) {
  await page.getByTestId('login-token').fill(text);
  await page.keyboard.press('Enter');
}

async function logIn(page, text) {
  await paste(page, text);
  await page.getByTestId('login').waitFor({ state: 'detached' });
  await live(page);
}

/** Logs in under another name than that of the tab's drafts. */
async function takeOver(page, text) {
  await paste(page, text);
  await page.getByTestId('take-drafts').click();
  await page.getByTestId('login').waitFor({ state: 'detached' });
  await live(page);
}

async function save(page, key, value) {
  await page.getByTestId('key-save').click();
  await eventually(`${key} is saved`, async () => (await api('GET', `/api/keys/${key}`)) === value);
}

/** Context options with a token that is already stored for an origin. */
const storing = (origin, value) => ({
  storageState: { cookies: [], origins: [{ origin, localStorage: [{ name: 'conclave.token', value }] }] },
});

test('the page asks for a token, writes, streams and asks another member, also after a restart', async (t) => {
  const { page, complaints, allow, requests } = await visit(t, `${https(nodes[1])}/ui/`);
  await shows(page, 'login', 'conclave token create');
  await logIn(page, ` "Bearer ${admin.slice(0, 30)}\n  ${admin.slice(30)}"\n`);
  await shows(page, 'log-out', 'ada');
  const command = await page.getByTestId('curl').textContent();
  assert.match(command, /^curl --cacert ca.pem -H "Authorization: Bearer \$TOKEN" /);
  await page.getByTestId('first-key').click();
  await page.getByRole('link', { name: 'View key' }).click();
  const useAll = async (value) => {
    await page.getByTestId('value-editor').fill(value);
    await save(page, 'hello', value);
    await api('PUT', `/api/keys/streamed-${value}`, 'x');
    await shows(page, 'key-list', `streamed-${value}`);
    await go(page, 'nodes');
    await page.waitForSelector('[data-node="node0"][data-reachable="true"]');
    assert.equal(await page.locator('a[href^="http:"]').count(), 0);
    await page.goBack();
  };
  await useAll('before');
  allow(...FAULTS);
  await nodes[1].kill();
  await page.getByTestId('bar-details-open').click();
  await page.waitForSelector(`[data-testid="bar-node"][href^="${https(nodes[0])}"]`);
  await shows(page, 'certificate-hint', 'Open node2');
  await nodes[1].start();
  await live(page);
  await useAll('after');
  await page.reload();
  await live(page);
  execFileSync('sh', ['-c', `${command} --fail`], { cwd: folder, env: { PATH: process.env.PATH, TOKEN: admin }, stdio: 'pipe' });
  assert.equal(await page.evaluate(() => document.cookie), '');
  assert.ok(!requests.some((request) => request.url().includes('conclave_')));
  assert.ok(!(await page.content()).includes(admin));
  assert.deepEqual(complaints, []);
});

test('the log-in screen says why a token is refused, and a revocation keeps an unsaved edit', async (t) => {
  const [brief, leaked] = [token('brief', 'status', '-ttl', '1s'), token('leaked', 'write:')];
  const expiry = Date.now() + 2_000;
  await api('PUT', '/api/keys/draft', 'old');
  const { page } = await visit(t, `${https(nodes[0])}/ui/keys?key=draft`, { bypassCSP: true });
  for (const [text, reason] of [['hello', 'not a token'], [admin.slice(0, -5), 'incomplete'], [admin.slice(0, -43) + 'A'.repeat(43), 'Token refused']]) {
    await paste(page, text);
    await shows(page, 'login-reason', reason);
  }
  assert.equal(await kept(page), null);
  await logIn(page, leaked);
  await page.getByTestId('value-editor').fill('unsaved');
  conclave('token', 'revoke', 'leaked', '-at', `localhost:${nodes[0].port}`, '-secret', secret);
  await shows(page, 'login-reason', 'token leaked was revoked');
  assert.equal(await page.locator('main').textContent(), '', 'no value and no name stays behind the log-in screen');
  assert.equal(await page.getByTestId('value-editor').count(), 0);
  await page.keyboard.press('Escape');
  await page.keyboard.press('Escape');
  await inspect(page, 'security-login');
  await eventually('the token has expired', () => Date.now() > expiry);
  await paste(page, brief);
  await shows(page, 'login-reason', 'token brief expired');
  await takeOver(page, admin);
  await save(page, 'draft', 'unsaved');
});

test('a draft waits for a token of the same name, and no other sees it unasked', async (t) => {
  await api('PUT', '/api/keys/owned', 'old');
  const { page } = await visit(t, `${https(nodes[0])}/ui/keys?key=owned`);
  await logIn(page, token('bea', 'admin'));
  await page.getByTestId('value-editor').fill('half a thought');
  await page.waitForFunction(() => document.title.startsWith('●'));
  // Another tab logs out, and the user keeps this one from reloading.
  page.on('dialog', (dialog) => dialog.dismiss());
  const other = await page.context().newPage();
  await other.goto(`${https(nodes[0])}/ui/`);
  await other.getByTestId('log-out').click();
  await paste(page, admin);
  await shows(page, 'login-drafts', 'drafts of “bea”');
  assert.equal(await page.locator('main').textContent(), '');
  await logIn(page, token('bea', 'write:owned'));
  await save(page, 'owned', 'half a thought');
});

test('"Log out" asks once before it drops a draft', async (t) => {
  await api('PUT', '/api/keys/leaving', 'old');
  const { page } = await visit(t, `${https(nodes[0])}/ui/keys?key=leaving`);
  const questions = [];
  page.on('dialog', (dialog) => {
    questions.push(dialog.type());
    return dialog.accept();
  });
  await logIn(page, admin);
  await page.getByTestId('value-editor').fill('unsaved');
  await page.waitForFunction(() => document.title.startsWith('●'));
  await page.getByTestId('log-out').click();
  await shows(page, 'dialog', /drop these drafts.*leaving/);
  await page.getByTestId('cancel').click();
  assert.equal(await page.getByTestId('value-editor').inputValue(), 'unsaved');
  await page.getByTestId('log-out').click();
  await Promise.all([page.waitForEvent('load'), page.getByTestId('confirm').click()]);
  await shows(page, 'login', 'You are logged out');
  await logIn(page, admin);
  await eventually('the stored value', async () => (await page.getByTestId('value-editor').inputValue()) === 'old');
  assert.deepEqual(questions, []);
});

test('what a token may not read is called refused, and not empty', async (t) => {
  const origin = https(nodes[0]);
  const { page } = await visit(t, `${origin}/ui/events?prefix=pay/&types=put`, storing(origin, token('part', 'read:prod/')));
  await shows(page, 'problem', 'needs a token with read:pay/');
  assert.equal(await page.getByTestId('load-empty').count(), 0);
  await page.goto(`${origin}/ui/locks?lock=pay/run`);
  await shows(page, 'lock-problem', 'Not allowed');
  assert.doesNotMatch(await page.getByTestId('lock-queue').textContent(), /Loading/);
  await shows(page, 'token-limit', 'prod/');
  await page.getByText('There may be some that this token cannot see').waitFor();
});

test('a token for the status is not told that nothing has changed, and sees when a certificate ends', async (t) => {
  const origin = https(nodes[0]);
  const { page } = await visit(t, `${origin}/ui/`, storing(origin, token('monitor', 'status')));
  await shows(page, 'recent-problem', 'read access to all keys');
  assert.equal(await page.getByText('No changes are kept').count(), 0);
  await page.goto(`${origin}/ui/nodes?node=node0`);
  await shows(page, 'node-facts', /Certificate valid until.*\d/);
});

test('a token for one folder searches without a refusal', async (t) => {
  for (const name of ['host', 'pool']) await api('PUT', `/api/keys/prod/db/${name}`, '1');
  const { page, complaints } = await visit(t, `${https(nodes[0])}/ui/keys`);
  await logIn(page, token('prod', 'write:prod/'));
  for (const [text, found] of [['pool', '1 key matches'], ['db/', '2 keys match']]) {
    await page.getByTestId('key-search').fill(text);
    await shows(page, 'matches-count', found);
    assert.doesNotMatch(await page.locator('.keys-left').innerText(), /not allowed/i);
  }
  assert.deepEqual(complaints, []);
});

test('Metrics offers a command with the token, and no link that would be refused', async (t) => {
  const { page } = await visit(t, `${https(nodes[0])}/ui/metrics`);
  await logIn(page, admin);
  await page.getByTestId('copy-prometheus').waitFor();
  assert.equal(await page.locator('main a[href$="/metrics"][rel=external]').count(), 0);
});

test('a value leaves the page when a token logs in that may not read it', async (t) => {
  await api('PUT', '/api/keys/pay/ada', 'confidential');
  const { page, allow } = await visit(t, `${https(nodes[0])}/ui/keys?key=pay/ada`);
  allow(...FAULTS);
  await logIn(page, token('wide', 'admin'));
  await page.getByTestId('value-editor').fill('confidential draft');
  conclave('token', 'revoke', 'wide', '-at', `localhost:${nodes[0].port}`, '-secret', secret);
  await shows(page, 'login-reason', 'revoked');
  await takeOver(page, token('narrow', 'read:prod/'));
  await page.getByTestId('value-editor').waitFor({ state: 'detached' });
  await shows(page, 'value-denied', 'read:pay/ada');
});

test('a token for some prefixes asks only for these; logging out releases locks and reaches all tabs', async (t) => {
  await api('PUT', '/api/keys/docs/readme', 'x');
  const { page, complaints } = await visit(t, `${https(nodes[0])}/ui/keys`);
  await logIn(page, token('jobs', 'write:jobs/', 'read:docs/', 'lock:cron/'));
  await shows(page, 'keys-empty', 'jobs/');
  await api('PUT', '/api/keys/jobs/first', 'x');
  await shows(page, 'key-list', 'first');
  await page.getByTestId('key-search').fill('other');
  await shows(page, 'keys-empty', 'Only the keys that this token may read');
  await go(page, 'locks');
  await page.getByTestId('lock-new').click();
  await page.getByTestId('lock-name').fill('cron/a');
  await page.getByTestId('lock-take').click();
  await page.getByTestId('lock-release').waitFor();
  assert.match(await api('GET', '/api/locks'), /jobs\/dashboard/);
  await go(page, 'events');
  await shows(page, 'event-row', 'jobs/first');
  assert.deepEqual(complaints, []);

  const other = await page.context().newPage();
  await other.goto(`${https(nodes[0])}/ui/keys?key=docs/readme`);
  await shows(other, 'key-list', 'readme');
  await shows(other, 'why-off', 'needs a token with write:docs/readme');
  assert.equal(await other.getByTestId('value-editor').isEditable(), false);
  for (const control of ['key-save', 'key-delete']) assert.ok(await other.getByTestId(control).isDisabled(), control);
  await Promise.all([page.waitForEvent('load'), page.getByTestId('log-out').click()]);
  for (const tab of [page, other]) await tab.getByTestId('login').waitFor();
  assert.equal(await kept(page), null);
  await eventually('the lock is released', async () => !(await api('GET', '/api/locks')).includes('jobs/dashboard'), 5_000);
});

test('job 8: with a narrow token, no enabled control leads to 403', async (t) => {
  const headers = { authorization: `Bearer ${admin}` };
  await fill({ send: (method, path, body) => fetch(nodes[0].url + path, { method, body, headers }) });
  for (const body of ['one', 'two']) await api('PUT', '/api/keys/users/1', body);
  await api('PUT', '/api/multi/keys/users/cart', 'apples');
  await api('POST', '/api/locks/users%2Flock', JSON.stringify({ owner: 'job', ttl_ms: 60_000 }));
  const origin = https(nodes[0]);
  const reader = token('reader', 'status', 'read:users/', 'read:config/');
  const { page, complaints } = await visit(t, 'about:blank', storing(origin, reader));
  const screens = {
    'keys?key=users/1': 'value-editor',
    'keys?key=users/cart': 'value-multi',
    'keys?key=users/1&past=open': 'history-restore',
    'keys?space=multi&key=users/cart': 'multi-value',
    'locks?lock=users/lock': 'lock-queue',
    'events?prefix=users/': 'event-row',
    'lab?key=users/1': 'lab-value',
    'nodes?node=node1': 'node-detail',
    '': 'recent-row',
  };
  for (const [path, awaited] of Object.entries(screens)) {
    await page.goto(`${origin}/ui/${path}`);
    await live(page);
    await page.getByTestId(awaited).first().waitFor();
    if (awaited === 'event-row') await page.getByTestId(awaited).last().locator('.ev-words').click();
    // Presses every enabled button. None may ask to confirm a change.
    const asked = await page.evaluate(async () => {
      const questions = [];
      for (const button of [...document.querySelectorAll('main button:enabled')].toReversed()) {
        button.closest('.menu')?.setAttribute('open', '');
        if (!button.checkVisibility() || /export|download/.test(button.dataset.testid)) continue;
        button.click();
        await new Promise((resolve) => setTimeout(resolve, 20));
        if (document.querySelector('dialog[open] :is(.primary, .danger-button)')) questions.push(button.textContent);
      }
      return questions;
    });
    assert.deepEqual(asked, [], path);
    assert.doesNotMatch(await page.getByTestId('announcer').textContent(), /\w/);
  }
  await page.keyboard.press('Control+k');
  await page.getByTestId('palette-input').fill('payments');
  await shows(page, 'command', 'config/prod/payments/database');
  assert.deepEqual(complaints, []);
});

for (const [permission, refused] of [['status', ['keys', 'locks', 'leases', 'lab']], ['lock:', ['keys', 'leases', 'lab']]]) {
  test(`with only ${permission} the screens say what is not allowed`, async (t) => {
    const { page, complaints } = await visit(t, `${https(nodes[0])}/ui/`);
    await logIn(page, token('narrow', permission));
    for (const screen of ['keys', 'locks', 'leases', 'lab', 'events', 'metrics']) {
      await go(page, screen);
      await page.locator('main h1', { hasText: screen === 'lab' ? 'Read levels' : screen }).waitFor();
      assert.equal(await page.getByTestId('not-allowed').count(), Number(refused.includes(screen)), screen);
    }
    await live(page);
    assert.deepEqual(complaints, []);
  });
}

test('over plain HTTP to a name that is not loopback, the page sends no token', async (t) => {
  const origin = `http://${ELSEWHERE}:${nodes[0].port}`;
  const { page, requests } = await visit(t, `${origin}/ui/`, storing(origin, admin));
  await page.getByRole('link', { name: 'Continue with HTTPS' }).waitFor();
  assert.equal(await page.getByTestId('login-token').count(), 0);
  assert.ok(!requests.some((request) => request.headers().authorization));
});

test('an open node that others can reach gets no token', async (t) => {
  const raft = await freePort();
  const node = makeNode('open', { http: await freePort(), raft, listen: raft, raftHost: 'n0.test' });
  t.after(node.stop);
  await node.start();
  const { page, requests, complaints } = await visit(t, `${node.url}/ui/`, { bypassCSP: true, ...storing(node.url, admin) });
  await live(page);
  assert.equal(await page.getByTestId('log-out').count(), 0);
  assert.ok(!requests.some((request) => request.headers().authorization));
  assert.deepEqual(complaints, []);
});
