// The three jobs that must work in every browser and behind every proxy, each with the keyboard alone.
//
// A job gets a site: `visit(path)` opens a live page, and `send(method, path, body, client)` makes a
// request as a client of that name.
import assert from 'node:assert/strict';
import { hasFact } from './key-pane.mjs';
import { press, tabTo, type } from './keyboard.mjs';
import { eventually } from './node.mjs';

export const KEYS = 5_000;
/** Operations of one transaction. */
const OPS = 125;
const DATABASE = 'config/prod/payments/database';

export const at = (key) => `/api/keys?key=${encodeURIComponent(key)}`;
export const shows = (page, testid, hasText) => page.getByTestId(testid).filter({ hasText }).first().waitFor();

/** Sends a request that must succeed. */
export async function must(site, ...request) {
  const answer = await site.send(...request);
  const text = await answer.text();
  assert.ok(answer.ok, `${request[0]} ${request[1]}: ${answer.status} ${text}`);
  return text;
}

async function putMany(site, prefix, count) {
  for (let from = 0; from < count; from += OPS) {
    const then = Array.from({ length: OPS }, (_, n) => ({ op: 'put', key: `${prefix}${from + n}`, value: `value ${from + n}` }));
    await must(site, 'POST', '/api/txn', JSON.stringify({ then }));
  }
}

/** Writes the keys that every job finds. */
export async function fill(site) {
  await putMany(site, 'users/', KEYS);
  await must(site, 'PUT', at(DATABASE), '{"host": "db-1.internal", "pool": 20}');
}

/** Job 1: sees who changed what while the cluster was `disturb`ed, and undoes two deletions. */
export async function morning(site, disturb) {
  await must(site, 'PUT', at('flags/checkout'), 'on');
  await putMany(site, 'sessions/', 1_000);
  await must(site, 'DELETE', '/api/keys/sessions/?recursive=true', undefined, 'cleanup');
  await must(site, 'PUT', at('sessions/7'), 'written since');
  await must(site, 'DELETE', at('flags/checkout'), undefined, 'deploy');
  await disturb();

  const page = await site.visit('');
  await shows(page, 'recent-row', /Deleted.*flags\/checkout.*deploy/);
  await press(page.getByTestId('nav-events'));
  const deletion = (text) => page.locator('[data-testid="event-row"][data-kind="delete"]').filter({ hasText: text }).last();
  assert.equal(await deletion('flags/checkout').locator('.ev-by').textContent(), 'deploy');
  await press(deletion('flags/checkout').getByRole('button'));
  await press(page.getByTestId('event-restore'));
  await press(page.getByTestId('confirm'));
  await shows(page, 'toast', '1 added.');
  assert.equal(await must(site, 'GET', at('flags/checkout')), 'on');

  assert.equal(await deletion('1,000 keys').locator('.ev-by').textContent(), 'cleanup');
  await press(deletion('1,000 keys').getByRole('button'));
  await press(page.getByTestId('event-restore').filter({ hasText: '1,000 keys' }));
  await shows(page, 'plan-newer', 'sessions/7');
  await press(page.getByTestId('confirm'));
  await shows(page, 'toast', '999 added. Skipped 1 key written since.');
  const { count } = JSON.parse(await must(site, 'GET', '/api/keys?prefix=sessions/&count=true&limit=1'));
  const values = [await must(site, 'GET', at('sessions/7')), await must(site, 'GET', at('sessions/999'))];
  assert.deepEqual([count, values], [1_000, ['written since', 'value 999']]);
}

/** Job 2: opens a key by a word in the middle of its name. */
export async function find(site) {
  const page = await site.visit('');
  await page.keyboard.press('Control+k');
  await tabTo(page.getByTestId('palette-input'));
  await page.keyboard.type('Payments');
  await page.keyboard.press('Enter');
  await page.locator('#value-key').getByText(DATABASE).waitFor();
  await shows(page, 'value-author', /^Changed (just now|.* ago) by /);
  await type(page.getByTestId('key-search'), 'DATAB');
  await shows(page, 'key-match', DATABASE);
  return page;
}

/** Job 3: saves, merges a concurrent change, and deletes. */
export async function edit(site) {
  // Long enough for a proxy to compress it.
  const middle = 'unchanged\n'.repeat(3);
  for (const key of ['a%41', 'a/../b']) {
    await must(site, 'PUT', at(key), `one\n${middle}two`);
    const page = await site.visit(`keys?key=${encodeURIComponent(key)}`);
    const editor = page.getByTestId('value-editor');
    const holds = (text) => eventually(`${key} is ${text}`, async () => (await must(site, 'GET', at(key))) === text);
    const append = async (text) => {
      await tabTo(editor);
      await page.keyboard.press('Control+End');
      await page.keyboard.type(text);
    };
    await page.waitForSelector('[data-testid="value-pane"][data-state="here"]');
    await append(' saved');
    await press(page.getByTestId('key-save'));
    await holds(`one\n${middle}two saved`);
    await hasFact(page, 'value-version', /^2$/);

    await append(' again');
    await must(site, 'PUT', at(key), `theirs\n${middle}two saved`, 'deploy');
    await shows(page, 'value-changed', 'deploy wrote revision');
    await press(page.getByTestId('key-save'));
    await press(page.getByTestId('save-merge'));
    await holds(`theirs\n${middle}two saved again`);
    await hasFact(page, 'value-version', /^4$/);

    await press(page.getByTestId('key-menu'));
    await press(page.getByTestId('key-delete'));
    await press(page.getByTestId('confirm'));
    await page.getByTestId('value-deleted').waitFor();
    assert.equal((await site.send('GET', at(key))).status, 404);
  }
}

/** Returns the site at `url`, whose pages are closed and must not have complained after test `t`. */
export function siteOf(t, url, openPage) {
  return {
    send: (method, path, body, client = 'setup') =>
      fetch(url + path, { method, body, headers: { 'conclave-client': client, 'content-type': 'text/plain' } }),
    async visit(path) {
      const { page, complaints, close } = await openPage(`${url}/ui/${path}`);
      t.after(async () => {
        await close();
        assert.deepEqual(complaints, []);
      });
      await page.waitForSelector('body[data-stream="live"]');
      return page;
    },
  };
}
