// @ts-check
// People log in at a real identity provider, through the dashboard and through `conclave login`.
// Three secured nodes are behind nginx, under a path. Each log-in starts on node0 and ends on node2.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { createHash, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test as nodeTest } from 'node:test';
import { promisify } from 'node:util';
import { launch, live, open } from './browser.mjs';
import { CLIENT, makeCertificate, signIn, startProvider } from './identity-provider.mjs';
import { enterNamespace } from './namespace.mjs';
import { startNginx } from './nginx.mjs';
import { eventually, startNode } from './node.mjs';
import { test as browserTest } from './test.mjs';

/** @typedef {import('node:test').TestContext} TestContext */

const [PROXY_PORT, PROVIDER_PORT, CALLBACK_PORT] = [8443, 9443, 11_900];
const ADDRESS = `https://127.0.0.1:${PROXY_PORT}/conclave`;
const CALLBACK = `http://localhost:${CALLBACK_PORT}/callback`;
/** A busy machine must get from a log-in to its last write within this time. */
const TTL_SECONDS = 30;
const BINARY = process.env.CONCLAVE_BIN ?? 'conclave';

const isIsolated = enterNamespace();
/** @type {typeof browserTest} */
const test = isIsolated ? browserTest : (name) => nodeTest.skip(`${name} (needs a network namespace)`);

const folder = mkdtempSync(join(tmpdir(), 'conclave-login-'));
/** @type {Awaited<ReturnType<typeof startNode>>[]} */
const nodes = [];
/** What the end of the tests stops, the latest first. @type {(() => unknown)[]} */
const stops = [() => rmSync(folder, { recursive: true, force: true })];
/** @type {import('playwright-core').Browser} */
let browser;
let admin = '';

const env = { PATH: process.env.PATH, USER: 'user', XDG_CONFIG_HOME: folder, CONCLAVE_ADDR: ADDRESS, CONCLAVE_CACERT: 'authority.pem' };
/**
 * The provider runs in this process, so no command may block it.
 * @type {(program: string, args: string[]) => Promise<string>}
 */
const output = async (program, args) => (await promisify(execFile)(program, args, { env, cwd: folder })).stdout.trim();
/** @type {(...args: string[]) => Promise<string>} */
const conclave = (...args) => output(BINARY, args);
/** @type {(args: string) => Promise<string>} */
const onTerminal = (args) => output('script', ['-qec', `'${BINARY}' ${args}`, '/dev/null']);

/** @type {(path: string, request?: RequestInit, at?: number) => Promise<string>} */
async function api(path, request = {}, at = 0) {
  const response = await fetch(nodes[at].url + path, { ...request, headers: { authorization: `Bearer ${admin}` } });
  const text = await response.text();
  assert.ok(response.ok, text);
  return text;
}

/** @type {(issuer: string) => string} */
const loginFile = (issuer) => `
[provider.company]
kind = "people"
issuer = "${issuer}"
client-id = "${CLIENT.id}"
client-secret-file = "client.secret"
ca-file = "authority.pem"
scopes = ["email", "groups"]
dashboards = ["${ADDRESS}/ui/"]
ttl = "${TTL_SECONDS}s"

[rule.developers]
provider = "company"
when = { groups = "developers" }
allow = ["write:app/", "lock:app/"]
`;

/** @type {(issuer: string) => Promise<void>} */
async function startNodes(issuer) {
  writeFileSync(join(folder, 'client.secret'), `${CLIENT.secret}\n`);
  writeFileSync(join(folder, 'login.toml'), loginFile(issuer));
  await conclave('secret', 'create', 'secret');
  writeFileSync(join(folder, 'nodes.pem'), await conclave('secret', 'certificate', 'secret'));
  admin = await conclave('token', 'create', 'setup', 'admin', '-secret', 'secret');
  const flags = ['-secret', join(folder, 'secret'), '-login', join(folder, 'login.toml')];
  for (const id of ['node0', 'node1', 'node2']) {
    const node = await startNode(id, [...flags, ...(nodes[0] ? ['-join', `localhost:${nodes[0].port}`] : [])]);
    nodes.push(node);
    stops.unshift(node.stop);
  }
  await api('/api/keys/app/draft', { method: 'PUT', body: 'old' });
  for (const at of nodes.keys()) {
    await eventually(`node${at} has format 6`, async () => JSON.parse(await api('/api/status', {}, at)).format >= 6);
    await eventually(`node${at} knows the provider`, async () => JSON.parse(await api('/api/login', {}, at)).people);
  }
}

before(async () => {
  if (!isIsolated) return;
  const tls = makeCertificate(folder);
  const groups = { ada: ['staff', 'developers'], bea: ['developers'], cy: ['developers'], guest: ['staff'] };
  const provider = await startProvider({ port: PROVIDER_PORT, tls, groups, redirects: [`${ADDRESS}/ui/login`, CALLBACK] });
  stops.unshift(provider.stop);
  await startNodes(provider.issuer);
  const secured = { ...tls, port: PROXY_PORT, nodesAuthority: join(folder, 'nodes.pem'), loginFrom: nodes[0], loginTo: nodes[2] };
  stops.unshift((await startNginx(nodes, { isUnderPath: true, secured })).stop);
  const key = new X509Certificate(readFileSync(tls.certificate)).publicKey.export({ type: 'spki', format: 'der' });
  browser = await launch([`--ignore-certificate-errors-spki-list=${createHash('sha256').update(key).digest('base64')}`]);
  stops.unshift(() => browser.close());
});

after(async () => {
  for (const stop of stops) await stop();
});

/** @type {(t: TestContext, url: string) => Promise<import('playwright-core').Page>} */
async function visit(t, url) {
  const options = { plain: true, asksName: false };
  const { page, close } = await open(browser, url, options);
  t.after(close);
  return page;
}

/**
 * Starts `conclave login`, and waits for the address that it prints.
 * @param {TestContext} t
 */
async function startLogin(t) {
  const child = spawn(BINARY, ['login'], { env, cwd: folder });
  t.after(() => child.kill());
  let messages = '';
  let isClosed = false;
  child.stderr.on('data', (chunk) => {
    messages += chunk;
  });
  child.on('close', () => {
    isClosed = true;
  });
  const url = await eventually('the address', () => /^(https:\S+)\n/m.exec(messages)?.[1] ?? assert.fail(messages));
  /** Waits for the exit, and returns all messages. @type {(code: number) => Promise<string>} */
  const exits = async (code) => {
    await eventually('the exit', () => isClosed || assert.fail(messages));
    assert.equal(child.exitCode, code, messages);
    return messages;
  };
  return { url, input: child.stdin, exits };
}

test('a person logs in through the dashboard, and a draft survives the expiry and the next log-in', async (t) => {
  const page = await visit(t, `${ADDRESS}/ui/keys?key=app/draft`);
  const [tab] = await Promise.all([page.context().waitForEvent('page'), page.getByTestId('login-provider').click()]);
  await signIn(tab, 'ada');
  await page.getByTestId('login').waitFor({ state: 'detached' });
  await live(page);
  const editor = page.getByTestId('value-editor');
  await eventually('the stored value', async () => (await editor.inputValue()) === 'old');
  await editor.fill('half a thought');
  await page.getByTestId('log-out').filter({ hasText: '(ada)' }).waitFor();
  await page.getByTestId('login-expiry').waitFor();
  await eventually('the tab has closed', () => tab.isClosed());
  const loadedAt = await page.evaluate(() => performance.timeOrigin);

  await page.getByTestId('login-reason').filter({ hasText: 'expired' }).waitFor({ timeout: 2 * TTL_SECONDS * 1000 });
  assert.equal(await editor.count(), 0);
  // The provider still has the person's session, and asks nothing.
  await page.getByTestId('login-provider').click();
  await page.getByTestId('login').waitFor({ state: 'detached' });
  await live(page);
  await eventually('the draft', async () => (await editor.inputValue()) === 'half a thought');
  assert.equal(await api('/api/keys/app/draft'), 'old');
  await page.getByTestId('key-save').click();
  await eventually('the draft is saved', async () => (await api('/api/keys/app/draft')) === 'half a thought');
  assert.equal(await page.evaluate(() => performance.timeOrigin), loadedAt, 'the page was not reloaded');

  const { modified_by: author } = JSON.parse(await api('/api/keys/app/draft?format=json'));
  assert.match(author, /^ada--[a-z2-7]{16}(\/|$)/);
  const hasLogged = nodes.map((node) => node.output().includes('ada@example.com'));
  assert.deepEqual(hasLogged, [false, false, true]);
});

test('the dashboard ignores a redirect that it has not begun, and shows a refusal', async (t) => {
  const page = await visit(t, `${ADDRESS}/ui/login?code=planted&state=wrong`);
  const problem = page.getByTestId('login-page-problem');
  await problem.filter({ hasText: 'was not started in this browser' }).waitFor();
  await page.getByTestId('login-page-again').click();
  await signIn(page, 'guest');
  await problem.filter({ hasText: 'no rule gives access to guest--' }).waitFor();
});

test('a dashboard that is not listed links to the first that is', async (t) => {
  const page = await visit(t, `${nodes[1].url}/ui/`);
  assert.equal(await page.getByTestId('login-elsewhere').getAttribute('href'), `${ADDRESS}/ui/`);
});

test('a person logs in through the command, and later commands use the token until the log-out', async (t) => {
  const login = await startLogin(t);
  login.input.end();
  const stray = await fetch(`http://127.0.0.1:${CALLBACK_PORT}/callback?code=planted&state=wrong`);
  assert.equal(stray.status, 400);
  const page = await visit(t, login.url);
  await signIn(page, 'bea');
  await page.getByText('Close this tab').waitFor();
  const messages = await login.exits(0);
  const name = /logged in as (bea--[a-z2-7]{16}) for 30s, with write:app\//.exec(messages)?.[1] ?? assert.fail(messages);

  await conclave('put', 'app/flag', 'on');
  await assert.rejects(conclave('put', 'other/flag', 'on'), { code: 77 });
  assert.match(await conclave('history', 'app/flag', '--by', name), new RegExp(`\t${name}/user@`));
  assert.match(await onTerminal('history app/flag'), / bea…\/user@/);
  assert.match(await onTerminal('history --prefix app/ --whole-names'), new RegExp(` ${name}/user@`));
  assert.match(await onTerminal('ls -l app/flag'), / bea…\/user@/);
  const file = await conclave('lock', 'app/job', '--', 'printenv', 'CONCLAVE_TOKEN_FILE');
  assert.equal(statSync(file).mode & 0o777, 0o600);

  await conclave('logout');
  assert.throws(() => statSync(file), { code: 'ENOENT' });
  await assert.rejects(conclave('get', 'app/flag'), { code: 77, stderr: /run conclave login/ });
});

test('the command takes a pasted address when the browser cannot reach it', async (t) => {
  const other = createServer((_request, response) => response.end('another program'));
  await once(other.listen(CALLBACK_PORT), 'listening');
  t.after(() => {
    other.close();
    other.closeAllConnections();
  });
  const login = await startLogin(t);
  const page = await visit(t, login.url);
  await signIn(page, 'cy');
  await page.getByText('another program').waitFor();
  login.input.write(`${page.url().replace('state=', 'state=x')}\n${page.url()}\r\n`);
  assert.match(await login.exits(0), /cannot listen on port 11900.*belongs to another log-in.*logged in as cy--/s);
  await conclave('put', 'app/pasted', 'yes');
  await conclave('logout');
});

test('a person whom no rule matches gets no token', async (t) => {
  const login = await startLogin(t);
  await signIn(await visit(t, login.url), 'guest');
  assert.match(await login.exits(77), /cannot log in: .*rule/);
  await assert.rejects(conclave('get', 'app/draft'), { code: 77, stderr: /run conclave login/ });
});
