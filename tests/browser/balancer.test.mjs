// The dashboard behind the manual's nginx, in a browser that cannot reach the members themselves.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { after, before } from 'node:test';
import { launch, live, open } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { shows } from './jobs.mjs';
import { startNginx } from './nginx.mjs';
import { eventually } from './node.mjs';
import { test } from './test.mjs';

let cluster;
let browser;

before(async () => {
  [cluster, browser] = await Promise.all([startCluster(), launch()]);
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

test('the files of the dashboard load while one node has those of another version', async (t) => {
  const older = createServer(({ url }, response) => response.writeHead(url === '/readyz' ? 200 : 404).end());
  await once(older.listen(0, '127.0.0.1'), 'listening');
  t.after(() => older.close());
  const [script] = /conclave-ui-\w+\.js/.exec(await (await fetch(`${cluster.nodes[0].url}/ui/`)).text());
  for (const isUnderPath of [false, true]) {
    const proxy = await startNginx([cluster.nodes[0], older.address(), cluster.nodes[2]], { isUnderPath });
    t.after(proxy.stop);
    for (let load = 0; load < 6; load += 1) assert.equal((await fetch(`${proxy.url}/ui/${script}`, { method: 'HEAD' })).status, 200);
  }
});

test('the list of outages stays with one node and names it, until that node dies', async (t) => {
  const leader = await cluster.waitForLeader();
  const cutOff = cluster.ids.find((id) => id !== leader);
  const isOutage = async (id) => (await cluster.api('GET', '/api/cluster/changes', undefined, id)).changes.some((it) => it.kind === 'unreachable' && it.ongoing);
  const outages = () => Promise.all(cluster.ids.map(isOutage));
  cluster.cut(cutOff);
  t.after(() => cluster.heal());
  // The node that is cut off blames nobody: it lists its own lack of a majority.
  await eventually('the other nodes have noted an outage', async () => (await outages()).every((is, at) => is || cluster.ids[at] === cutOff));
  // A shorter time without a leader would count as a pause, which has no row.
  const isLong = (it) => it.kind === 'no_quorum' && it.ongoing && it.duration_ms > 5_000;
  await eventually('its own outage is long enough', async () => (await cluster.api('GET', '/api/cluster/changes', undefined, cutOff)).changes.some(isLong));
  cluster.heal();
  await eventually('the outages are over', async () => !(await outages()).some(Boolean));

  const proxy = await startNginx(cluster.nodes, { isUnderPath: false });
  t.after(proxy.stop);
  const { page, close } = await open(browser, 'about:blank');
  t.after(close);
  await page.goto(`${proxy.url}/ui/nodes`);
  const anyRow = /was unreachable|had no majority|restarted/;
  await shows(page, 'node-marks', anyRow);
  const source = page.getByTestId('node-marks-since');
  const [, chosen] = /^Seen by (\w+)/.exec(await source.textContent());
  await source.evaluate((line) => {
    globalThis.sources = new Set();
    new MutationObserver(() => globalThis.sources.add(line.textContent)).observe(line, { characterData: true, childList: true, subtree: true });
  });
  // Two reads, each of which passes the two other nodes.
  let responses = 0;
  await page.waitForResponse((response) => {
    if (response.url().endsWith('/api/cluster/changes')) responses += 1;
    return responses === 6;
  });
  assert.deepEqual((await page.evaluate(() => [...globalThis.sources])).filter((text) => !text.startsWith(`Seen by ${chosen} `)), []);
  await shows(page, 'node-marks', anyRow);

  await cluster.kill(chosen);
  try {
    await shows(page, 'node-marks-since', new RegExp(`^Seen by (?!${chosen})`));
  } finally {
    await cluster.start(chosen);
  }
  await cluster.caughtUp(chosen);
});

test('the page leaves a cut-off node, keeps its draft, and links to no address that it cannot reach', async (t) => {
  await cluster.api('PUT', '/api/keys/flag', 'on');
  const proxy = await startNginx(cluster.nodes, { isUnderPath: false });
  t.after(proxy.stop);
  const { page, close } = await open(browser, `${proxy.url}/ui/keys?key=flag`);
  t.after(close);
  await page.route(/\/\/localhost:/, (route) => route.abort());
  await live(page);
  await page.getByTestId('value-editor').fill('draft');
  await page.evaluate(() => {
    globalThis.links = [];
    const note = () => globalThis.links.push(...[...document.querySelectorAll('[data-testid=bar] a[href]:not([hidden])')].map(({ href }) => href));
    new MutationObserver(note).observe(document.body, { attributes: true, childList: true, subtree: true });
  });
  const serving = await page.getByTestId('node-name').textContent();
  cluster.cut(serving);
  t.after(() => cluster.heal());
  await eventually('another node serves the page', async () => (await page.getByTestId('node-name').textContent()) !== serving);
  await shows(page, 'bar-text', new RegExp(`^${serving} (is|has been) unreachable`));
  assert.equal(await page.getByTestId('value-editor').inputValue(), 'draft');
  assert.deepEqual(await page.evaluate(() => globalThis.links), []);
  await page.getByTestId('key-save').click();
  await shows(page, 'toast', 'Saved as revision');
});
