// @ts-check
// What etcd's clients store: locks, elections, Kubernetes objects and Secrets. The tests share one page.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { inspect, launch, live, open } from './browser.mjs';
import { at, shows } from './jobs.mjs';
import { call, eventually, startNode } from './node.mjs';
import { freePort } from './ports.mjs';
import { longTest, test } from './test.mjs';

/** @type {Awaited<ReturnType<typeof startNode>>} */
let node;
/** @type {import('playwright-core').Browser} */
let browser;
/** @type {import('playwright-core').Page} */
let page;
/** @type {string[]} */
let complaints;
const etcd = { url: '' };

before(async () => {
  const address = `localhost:${await freePort()}`;
  etcd.url = `http://${address}`;
  [node, browser] = await Promise.all([startNode('node0', ['-etcd-addr', address]), launch()]);
  const options = { bypassCSP: true, allow: [/status of 40[49]/, /status of 412/] };
  ({ page, complaints } = await open(browser, `${node.url}/ui/locks`, /** @type {object} */ (options)));
  await live(page);
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

/** @param {string} testid */
const by = (testid) => page.getByTestId(testid).filter({ visible: true });
/** @param {number} id */
const grant = (id) => call(node, 'POST', '/api/leases', { ttl_ms: 600_000, id: String(id) });
/** @type {(key: string, value: string, lease?: number) => Promise<unknown>} */
const put = (key, value, lease) => call(etcd, 'POST', '/v3/kv/put', { key: btoa(key), value: btoa(value), lease });

/** A protobuf field of up to 127 bytes. @type {(number: number, body: string) => string} */
const field = (number, body) => String.fromCharCode(number * 8 + 2, body.length) + body;
/** @type {(number: number, key: string, value: string) => string} */
const entry = (number, key, value) => field(number, field(1, key) + field(2, value));
const APPLIED = 'kubectl.kubernetes.io/last-applied-configuration';

/** @param {string} password */
function protobufSecret(password) {
  const metadata = field(1, field(1, 'db') + field(3, 'shop') + entry(12, APPLIED, btoa(password)));
  return `k8s\0${entry(1, 'v1', 'Secret')}${field(2, metadata + entry(2, 'password', password) + entry(2, 'user', 'app'))}`;
}

/** @param {string} password */
function jsonSecret(password) {
  const data = { password: btoa(password), user: btoa('app') };
  const metadata = { name: 'db', namespace: 'shop', annotations: { [APPLIED]: JSON.stringify({ data }) } };
  return JSON.stringify({ apiVersion: 'v1', data, kind: 'Secret', metadata });
}

/** The password as text, in base64 and in hex. */
const PASSWORD = /hunter|aHVudGVy|68 +75 +6e|74 +65 +72/;
/** The document with its attributes, its hidden elements and the content of its text fields. */
const everything = () => page.evaluate(() => document.body.outerHTML + [...document.querySelectorAll('textarea')].map((it) => it.value));

/** @type {(testid: string, text: string | RegExp) => Promise<void>} */
async function showsOnly(testid, text) {
  await shows(page, testid, text);
  assert.equal(PASSWORD.exec(await everything())?.[0], undefined, `the password is in ${page.url()}`);
}

async function showAndHide() {
  await by('secret-switch').press('Enter');
  await eventually('the password is shown', async () => PASSWORD.test(await everything()));
  await page.keyboard.press('Enter');
  await eventually('the password is hidden', async () => !PASSWORD.test(await everything()));
}

/** Follows a link, which is faster than loading the page again. @param {string} target */
function go(target) {
  return page.evaluate((href) => {
    const link = document.body.appendChild(Object.assign(document.createElement('a'), { href }));
    link.click();
    link.remove();
  }, target);
}

test('Locks lists the locks and elections of etcd in the order of their queues', async () => {
  await Promise.all([0xa, 0xb, 0xc].map(grant));
  // These keys come first in their lease, so the list of leases does not name the election.
  for (const key of ['a/1', 'a/2', 'a/3']) await put(key, 'up', 0xc);
  await call(etcd, 'POST', '/v3/lock/lock', { name: btoa('job'), lease: 0xb });
  await put('job/a', '', 0xa);
  await call(etcd, 'POST', '/v3/election/campaign', { name: btoa('primary'), lease: 0xc, value: btoa('<b>web-1') });
  await put('stuck/old', '');
  await put('stuck/a', '', 0xa);
  await put('\xff/a', '', 0xa);
  await shows(page, 'etcd-queue', /^\\xff \(binary key\)Lock\s*Holder/);
  await shows(page, 'etcd-queue', /^jobLock1 waiting.*Holder\s*job\/b.*joined just now.*Waiter 1\s*job\/a/);
  await shows(page, 'etcd-queue', /^primaryElection\s*Leader<b>web-1/);
  await shows(page, 'etcd-contender', /^Holder\s*stuck\/old.*has no lease/);
  assert.equal(await by('etcd-queue').count(), 4);
  assert.equal(await page.getByText('No locks are held').count(), 0);
  await page.setViewportSize({ width: 390, height: 844 });
  const { x = -1, width = 0 } = (await by('etcd-waiting').first().boundingBox()) ?? {};
  assert.ok(x >= 0 && x + width <= 390, 'a phone shows that somebody waits');
  await page.getByText('Waiter 1').first().waitFor();
  await inspect(page, 'etcd-locks');
  await call(node, 'DELETE', '/api/leases/11');
  await shows(page, 'etcd-queue', /^jobLock\s*Holder\s*job\/a/);
  await shows(page, 'etcd-release', 'revoke');
  await page.getByRole('link', { name: 'Open lease' }).first().click();
  await shows(page, 'lease-hex', '000000000000000a');
  await by('lease-revoke').click();
  await shows(page, 'revoke-locks', /^job, stuck, /);
  await by('cancel').click();
  assert.deepEqual(complaints, []);
});

for (const [form, secret] of Object.entries({ protobuf: protobufSecret, JSON: jsonSecret })) {
  test(`the data of a Secret in ${form} is nowhere in the page until it is asked for`, async () => {
    const key = `${form}/db`;
    const changed = /password"?: \(hidden, new value\).*user"?: \(hidden\)/;
    for (const password of ['hunter2', 'hunter3']) await put(key, secret(password));
    await go(`keys?key=${key}${form === 'JSON' ? '' : '&as=hex'}`);
    await shows(page, 'value-object', 'Secret shop/db (v1)');
    await showsOnly('secret-masked', /namespace"?: "shop"/);
    await showAndHide();
    await by('value-history').click();
    await showsOnly('diff', changed);
    await showAndHide();
    await by('nav-events').click();
    await page.locator('.ev-row', { hasText: key }).nth(1).getByRole('button').click();
    await showsOnly('diff', changed);
    await by('event-restore').click();
    await showsOnly('plan-key', changed);
    await page.keyboard.press('Escape');
    await go(`keys?folder=${form}/`);
    await showsOnly('folder-key', 'Secret');
    await put('other/db', secret('hunter4'));
    await go(`keys?folder=${form}/&tab=compare&with=other/`);
    await showsOnly('folder-difference', changed);
    await go(`keys?prefix=${form}%20password`);
    await showsOnly('match-excerpt', 'hidden');
    assert.deepEqual(complaints, []);
  });
}

test('a Secret stays hidden in a chosen file, a conflict and a multi-master key', async () => {
  await put('/registry/secrets/shop/plain', 'hunter1');
  await put('edited', jsonSecret('hunter2'));
  await go('keys?key=/registry/secrets/shop/plain');
  await showsOnly('secret-masked', '(hidden)');
  await by('secret-switch').click();
  await go('keys?key=edited');
  await showsOnly('secret-masked', 'shop');
  await page.getByTestId('value-replace').setInputFiles({ name: 'db.json', mimeType: 'application/json', buffer: Buffer.from(jsonSecret('hunter4')) });
  await by('value-changes').click();
  await showsOnly('diff', 'new value');
  await put('edited', jsonSecret('hunter5'));
  await by('key-save').click();
  await showsOnly('value-compare', '(hidden)');
  await showAndHide();
  await by('save-mine').click();
  await eventually('the file is stored unmasked', async () => (await (await fetch(node.url + at('edited'))).text()) === jsonSecret('hunter4'));
  await call(node, 'PUT', '/api/multi/keys/db', jsonSecret('hunter2'));
  await go('keys?space=multi&key=db');
  await showsOnly('multi-value', '(hidden)');
  assert.deepEqual(complaints, []);
});

longTest('the search for locks of etcd names its limit, and a prefix reaches past it', async () => {
  await grant(0xd);
  const keys = Array.from({ length: 2_500 }, (_, n) => ({ op: 'put', key: `events/${n}`, value: '', lease: '13' }));
  await call(node, 'POST', '/api/txn', `{"then":${JSON.stringify(keys)}}`);
  await put('late/d', '', 0xd);
  await by('nav-locks').click();
  await shows(page, 'etcd-note', 'some may be missing');
  await by('locks-prefix').fill('late');
  await page.keyboard.press('Enter');
  await shows(page, 'etcd-queue', /^lateLock/);
  assert.equal(await by('etcd-queue').count(), 1);
  assert.deepEqual(complaints, []);
});
