// One rule for JSON and YAML on one node: the colours, the marked line and the question before a save.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { launch, open } from './browser.mjs';
import { keysOf, openKeys } from './folder-jobs.mjs';
import { siteOf } from './jobs.mjs';
import { call, startNode } from './node.mjs';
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

const siteAt = (t) => siteOf(t, node.url, (url) => open(browser, url, { allow: [/status of 404/] }));
const record = (key) => call(node, 'GET', `/api/keys/${key}?format=json`);

/** Stores a value, and opens its editor. */
async function edit(t, key, value) {
  await keysOf(siteAt(t)).write('', { [key]: value });
  return openKeys(siteAt(t), `?key=${key}`);
}

test('"New key" asks before it stores broken JSON under a name that ends in .json', async (t) => {
  const { by, shows } = await openKeys(siteAt(t));
  await by('key-new').click();
  await by('key-name').fill('limits.json');
  await by('key-value').fill('{"a": 1,}');
  await by('key-create').click();
  await shows('create-said', /not valid JSON.*Line 1, column 9/);
  await assert.rejects(record('limits.json'), /404/);
  // The warning is about the name too, so another name takes it away.
  await by('key-name').fill('limits.txt');
  await by('create-said').filter({ hasText: 'not valid' }).waitFor({ state: 'hidden' });
  await by('key-name').fill('limits.json');
  await by('key-create').click();
  await shows('create-said', /not valid JSON/);
  await by('key-create').press('Enter');
  await shows('toast', 'Created limits.json');
  const { value, content_type } = await record('limits.json');
  assert.deepEqual([value, content_type], ['{"a": 1,}', 'application/json']);
});

test('a second block of one name in YAML is marked, and a save asks and names its line', async (t) => {
  const old = '# Payments\nserver:\n  port: 8080\n';
  const { by, shows } = await edit(t, 'payments', old);
  await by('value-colours').locator('.comment', { hasText: '# Payments' }).waitFor();
  await by('value-colours').locator('.name', { hasText: 'port' }).waitFor();
  await by('value-editor').fill(`${old}server:\n  port: 9090\n`);
  await shows('value-fault', /Line 4.*“server” is already set on line 2\./);
  await by('key-save').click();
  await shows('dialog', /not valid YAML.*Line 4.*“server” is already set on line 2\./);
  assert.equal((await record('payments')).value, old);
  await by('confirm').click();
  await shows('toast', 'Saved');
  assert.match((await record('payments')).value, /9090/);
});

test('an empty key of type JSON is checked, also for a name that it has twice', async (t) => {
  const answer = await fetch(`${node.url}/api/keys/typed`, { method: 'PUT', body: '', headers: { 'content-type': 'application/json' } });
  assert.ok(answer.ok, await answer.text());
  const { by, shows } = await openKeys(siteAt(t), '?key=typed');
  await by('value-editor').fill('{"a": 1,\n"a": 2}');
  await by('key-save').click();
  await shows('dialog', /not valid JSON.*Line 2.*“a” is already set on line 1\./);
  assert.equal((await record('typed')).value, '');
});

test('JSON may have comments, and broken TOML gets a question', async (t) => {
  const json = await edit(t, 'tsconfig.json', '{}');
  await json.by('value-editor').fill('// A note\n{"strict": true,}');
  await json.by('key-save').click();
  await json.shows('toast', 'Saved');
  const toml = await edit(t, 'agent.toml', 'port = 1\n');
  await toml.by('value-editor').fill('port = 1\nhost = word\n');
  await toml.by('key-save').click();
  await toml.shows('dialog', /not valid TOML.*Line 2/);
});

test('a template is saved without a question', async (t) => {
  const { by, shows } = await edit(t, 'template.json', '{"port": {{ .Port }}}');
  await by('value-editor').fill('{"port": {{ .Port }}, {{ .More }}}');
  await by('key-save').click();
  await shows('toast', 'Saved');
});
