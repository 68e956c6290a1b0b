// A password in a file hides only itself, in the value and in its diffs, behind one switch.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { inspect, launch, open } from './browser.mjs';
import { keysOf, openKeys } from './folder-jobs.mjs';
import { siteOf } from './jobs.mjs';
import { startNode } from './node.mjs';
import { test } from './test.mjs';

let node;
let browser;

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

const siteAt = (t) => siteOf(t, node.url, (url) => open(browser, url, { allow: [/status of (404|412)/], bypassCSP: true }));
const yaml = (pool, password = 'hunter1') => `db:\n  url: postgres://app:${password}@db/shop\n  pool: ${pool}\n  password: ${password}\n`;

/** Stores the versions of `db` in a folder, and opens that key. */
async function withVersions(t, folder, ...versions) {
  for (const db of versions) await keysOf(siteAt(t)).write(folder, { db });
  const steps = await openKeys(siteAt(t), `?key=${folder}db`);
  const everything = () => document.body.outerHTML + [...document.querySelectorAll('textarea')].map((it) => it.value);
  return {
    ...steps,
    /** The button of the pane, of which only one may be in view. */
    toggle: () => steps.by('secret-switch').filter({ visible: true }).click(),
    /** Waits for a text, and asserts that no password is anywhere in the document. */
    async showsOnly(testid, text) {
      await steps.shows(testid, text);
      assert.doesNotMatch(await steps.page.evaluate(everything), /hunter/);
    },
  };
}

test('History names the changed field of JSON, and does not show its password', async (t) => {
  const json = (pool) => JSON.stringify({ host: 'db1', pool, password: 'hunter1' }, null, 2);
  const { page, by, shows, showsOnly, toggle } = await withVersions(t, 'json/', json(10), json(20));
  await showsOnly('secret-masked', /"host": "db1".*"password": \(hidden\)/s);
  await inspect(page, 'a masked value');
  await by('value-history').click();
  await showsOnly('diff', /"pool": 10.*"pool": 20.*"password": \(hidden\)/s);
  await toggle();
  await shows('diff', 'hunter1');
  await by('value-tab').click();
  assert.equal(await by('value-editor').inputValue(), json(20));
});

test('after "Show secret", "Show changes" shows the edited line, and no mask is saved', async (t) => {
  const { by, shows, showsOnly, toggle, read } = await withVersions(t, 'yaml/', yaml(10));
  await showsOnly('secret-masked', 'postgres://app:(hidden)@db/shop');
  await toggle();
  await by('value-editor').fill(yaml(20, 'hunter2'));
  await by('value-changes').click();
  await shows('diff', /pool: 20.*password: hunter2/s);
  await toggle();
  await showsOnly('diff', /pool: 20.*password: \(hidden, new value\)/s);
  await by('key-save').click();
  await shows('toast', 'Saved');
  assert.deepEqual(await read('yaml/'), { db: yaml(20, 'hunter2') });
});

test('a conflict shows the changes of both sides without the password', async (t) => {
  const { by, shows, showsOnly, toggle, write } = await withVersions(t, 'conflict/', yaml(10));
  await toggle();
  await by('value-editor').fill(yaml(20));
  await toggle();
  await showsOnly('secret-masked', 'pool: 20');
  await write('conflict/', { db: yaml(10, 'hunter2') });
  await by('key-save').click();
  await showsOnly('value-compare', /password: \(hidden, new value\).*Yours.*pool: 20/s);
  await toggle();
  await shows('compare-stretch', 'hunter2');
});

test("a folder's history masks the password, and one that is repeated elsewhere hides all", async (t) => {
  const { page, showsOnly, write } = await withVersions(t, 'folder/', `${yaml(10)}note: hunter1\n`);
  await showsOnly('secret-masked', /^\(hidden\)$/);
  const { revision } = JSON.parse(await write('folder/', { db: yaml(10) }));
  await write('folder/', { db: yaml(20) });
  await page.goto(`${node.url}/ui/keys?folder=folder/&tab=history&since=${revision}`);
  await showsOnly('diff', /pool: 10.*pool: 20.*password: \(hidden\)/s);
});

test('a reopened draft of a new key hides its secret', async (t) => {
  const { page, by, showsOnly, toggle, row } = await withVersions(t, 'draft/', 'plain');
  await page.goto(`${node.url}/ui/keys?key=draft/api_token`);
  await by('value-editor').fill('hunter1');
  await row('draft/').click();
  await by('key-new').click();
  await by('key-name').fill('draft/db_password');
  await by('key-value').fill('hunter2');
  await by('dialog').getByRole('button', { name: 'Cancel' }).click();
  await by('key-new').click();
  await showsOnly('secret-masked', '(hidden)');
  await inspect(page, 'a hidden new key');
  await toggle();
  assert.equal(await by('key-value').inputValue(), 'hunter2');
  await by('dialog').getByRole('button', { name: 'Cancel' }).click();
  await by('draft-link').filter({ hasText: 'api_token' }).click();
  await showsOnly('secret-masked', '(hidden)');
});

test('"Hide all values" covers every view of Keys, and no mask is saved', async (t) => {
  const { page, by, shows, showsOnly, toggle, write, read } = await withVersions(t, 'all/', 'hunter1', 'hunter2');
  await write('other/', { db: 'hunter3' });
  for (const body of ['hunter4', 'hunter5']) {
    await fetch(`${node.url}/api/multi/keys/pair`, { method: 'PUT', body, headers: { 'conclave-context': 'none' } });
  }
  await by('value-editor').fill('hunter6');
  await by('hide-values').first().click();
  await showsOnly('secret-masked', /^\(hidden, new value\)$/);
  await write('all/', { db: 'hunter7' });
  await by('key-save').click();
  await showsOnly('value-compare', /Yours/);
  await toggle();
  await shows('compare-stretch', 'hunter7');
  await toggle();
  await by('save-mine').click();
  await shows('toast', 'Saved');
  assert.deepEqual(await read('all/'), { db: 'hunter6' });
  for (const [query, testid] of [
    ['key=all/db&as=hex', 'secret-masked'],
    ['key=all/db&past=open', 'diff'],
    ['space=multi&key=pair', 'multi-difference'],
    ['folder=all/&tab=compare&with=other/', 'diff'],
    ['folder=all/', 'folder-key'],
  ]) {
    await page.goto(`${node.url}/ui/keys?${query}`);
    await showsOnly(testid, 'hidden');
  }
  await by('folder-menu').click();
  await by('folder-erase').click();
  await showsOnly('plan-key', 'hidden');
});
