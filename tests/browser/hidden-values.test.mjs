// The switch "Hide all values", in the views outside the Keys screen.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { FAULTS, launch, live, open } from './browser.mjs';
import { at, shows } from './jobs.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

const VALUE = 'plum 4711';

let node;
let browser;

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
  await call(node, 'PUT', at('shop/fruit'), VALUE);
  await call(node, 'POST', '/api/leases', { ttl_ms: 600_000, id: '10' });
  await call(node, 'PUT', `${at('primary/a')}&lease=10`, VALUE);
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

/** The document with its attributes and its hidden elements. */
const hasValue = async (page) => (await page.content()).includes(VALUE);

test('the switch takes the values out of every view, and is remembered', async (t) => {
  const { page, complaints, close } = await open(browser, `${node.url}/ui/events`);
  t.after(close);
  await shows(page, 'event-row', VALUE);
  await page.getByTestId('event-row').filter({ hasText: 'shop/fruit' }).getByRole('button').click();
  await shows(page, 'diff', VALUE);
  await page.getByTestId('hide-values').click();
  await eventually('the values are gone', async () => !(await hasValue(page)));
  await page.getByRole('button', { name: 'Show value' }).click();
  await shows(page, 'diff', VALUE);

  for (const [path, testid] of [['lab?key=shop/fruit', 'lab-value'], ['locks', 'etcd-contender']]) {
    await page.goto(`${node.url}/ui/${path}`);
    await live(page);
    await shows(page, testid, '(hidden)');
    assert.equal(await hasValue(page), false, path);
  }
  await page.keyboard.press('Control+k');
  await page.getByTestId('palette-input').fill('plum');
  await shows(page, 'match-excerpt', '(hidden)');
  assert.equal(await hasValue(page), false);
  await page.getByTestId('palette-input').fill('stop hiding');
  await page.getByTestId('command').filter({ hasText: 'Stop hiding all values' }).click();
  await shows(page, 'etcd-contender', VALUE);
  assert.deepEqual(complaints.filter((text) => !/ERR_ABORTED/.test(text)), []);
});

test('links to another member pass the switch on, also after a failover', async (t) => {
  const first = await startNode('node0');
  t.after(first.stop);
  const second = await startNode('node1', ['-non-voter', '-join', `localhost:${first.port}`]);
  t.after(second.stop);
  const { page, close } = await open(browser, `${first.url}/ui/nodes`, { allow: FAULTS });
  t.after(close);
  await page.locator('[data-testid=node-row][data-node=node1][data-reachable=true]').waitFor();
  await page.getByTestId('hide-values').click();
  await page.locator(`[data-testid=node-dashboard][href="${second.url}/ui/nodes#hide-values"]`).waitFor();
  await first.kill();
  await page.getByTestId('go-on').click();
  await page.waitForURL(`${second.url}/ui/nodes`);
  await page.locator('[data-testid=hide-values][aria-pressed=true]').waitFor();
  await page.getByTestId('hide-values').click();
  await page.reload();
  await page.locator('[data-testid=hide-values][aria-pressed=false]').waitFor();
});

test('another tab of the same node follows the switch', async (t) => {
  const { page, close } = await open(browser, `${node.url}/ui/lab?key=shop/fruit`);
  t.after(close);
  await shows(page, 'lab-value', VALUE);
  const other = await page.context().newPage();
  await other.goto(`${node.url}/ui/`);
  await other.getByTestId('hide-values').click();
  await shows(page, 'lab-value', '(hidden)');
});
