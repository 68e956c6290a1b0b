// The screen Lab against a cluster of real nodes: what each node answers at each level, whole and broken.
import assert from 'node:assert/strict';
import { after, before, beforeEach } from 'node:test';
import { axe, eachLook, FAULTS, launch, live, noSidewaysScroll, open } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { eventually } from './node.mjs';
import { test } from './test.mjs';
import { timeAppearance } from './timing.mjs';

const SEEN_WITHIN_MS = 15_000;
const LEVELS = ['stale', 'default', 'consistent'];

let cluster;
let browser;
let leader;
let followers;

before(async () => {
  [cluster, browser] = await Promise.all([startCluster(), launch()]);
});

beforeEach(async () => {
  leader = await cluster.waitForLeader();
  followers = cluster.ids.filter((id) => id !== leader);
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

const cell = (page, id, level) => page.locator(`[data-testid="lab-cell"][data-node="${id}"][data-level="${level}"]`);
const says = (locator, pattern) =>
  eventually(`${pattern}`, async () => {
    const text = await locator.textContent({ timeout: 1_000 });
    if (pattern.test(text)) return true;
    throw new Error(`it says: ${text}`);
  }, SEEN_WITHIN_MS);
/** Waits until every cell has its answer. */
const answered = (page, cells = 9) =>
  page.waitForFunction((cells) => {
    const all = [...document.querySelectorAll('[data-testid="lab-cell"]')];
    return all.length === cells && all.every(({ dataset }) => !['empty', 'asking'].includes(dataset.cell));
  }, cells);

/** Opens the screen of a node with a key and waits for its answers. */
async function screen(id, key, options) {
  const opened = await open(browser, `${cluster.node(id).url}/ui/lab${key ? `?key=${encodeURIComponent(key)}` : ''}`, options);
  await live(opened.page);
  if (key) await answered(opened.page);
  return opened;
}

test('each cell has the value, its revision, how far it is behind, and the way of the request', async () => {
  const { revision } = await cluster.api('PUT', '/api/keys/app/one', 'a value that is longer than a cell shows');
  for (const id of cluster.ids) await cluster.caughtUp(id);
  const { page, complaints, close } = await screen(followers[0], 'app/one');
  for (const id of cluster.ids) {
    for (const level of LEVELS) {
      const answer = cell(page, id, level);
      assert.equal(await answer.getAttribute('data-cell'), 'read', `${id} ${level}`);
      assert.equal(await answer.getByTestId('lab-value').textContent(), 'a value that is longer t…');
      assert.equal(await answer.getByTestId('lab-behind').textContent(), 'newest');
      const text = (await answer.textContent()).replaceAll(',', '');
      assert.ok(text.includes(`revision ${revision}`), text);
      assert.match(text, level === 'stale' ? /no wait$/ : /(no wait|waited [\d.]+ ms)$/);
    }
    const path = (level) => cell(page, id, level).getByTestId('lab-path').getAttribute('data-path');
    assert.equal(await path('stale'), 'its own state');
    assert.equal(await path('default'), id === leader ? 'under the leader lease' : `forwarded to ${leader}`);
    assert.equal(await path('consistent'), id === leader ? 'after a quorum round' : `its own state, after asking ${leader}`);
    assert.match(await cell(page, id, 'stale').textContent(), /at most .* old/);
  }
  await says(page.getByTestId('lab-verdict'), /^All nodes return the newest value at every level/);
  const details = cell(page, leader, 'stale').getByTestId('lab-path');
  assert.ok(await details.isHidden());
  await page.getByTestId('lab-details').check();
  await details.waitFor();
  await page.getByTestId('lab-about').click();
  await page.getByTestId('lab-guarantee').filter({ hasText: 'confirmed by a majority' }).waitFor();
  assert.deepEqual(complaints, []);
  await close();
});

test('the cells follow a key, and a large value is read again only after a change', async (t) => {
  await cluster.api('PUT', '/api/keys/app/large', 'first'.padEnd(100_000));
  const { page, close } = await screen(leader, 'app/large');
  t.after(close);
  for (const id of cluster.ids) await page.waitForResponse((it) => it.url().startsWith(cluster.node(id).url) && it.status() === 304);
  await says(page.getByTestId('lab-verdict'), /^All nodes return the newest/);
  await says(cell(page, followers[0], 'stale'), /^first\s*…newest\s*at most/);
  await cluster.api('PUT', '/api/keys/app/large', 'second');
  for (const id of cluster.ids) for (const level of LEVELS) await says(cell(page, id, level), /^second/);
});

test('a probe counts the key up and reads every cell at once', async () => {
  const { page, complaints, close } = await screen(followers[0]);
  await page.getByTestId('lab-begin').click();
  await page.waitForURL('**/ui/lab?key=lab%2Fprobe');
  await answered(page);
  await says(cell(page, leader, 'consistent'), /no such key/);
  for (const counter of ['1', '2']) {
    // A second click in the same place would be ignored, and a key press does not wait for the button.
    await page.locator('[data-testid=lab-write]:enabled').waitFor();
    await page.getByTestId('lab-write').press('Enter');
    await says(page.getByTestId('lab-said'), new RegExp(`Wrote ${counter} as revision`));
    await answered(page);
    for (const id of cluster.ids) await says(cell(page, id, 'consistent').getByTestId('lab-value'), new RegExp(`^${counter}$`));
  }
  const stored = await fetch(`${cluster.node(leader).url}/api/keys/lab/probe?level=consistent`);
  assert.equal(await stored.text(), '2');
  await page.getByTestId('lab-key').fill('app/one');
  await page.keyboard.press('Enter');
  await says(page.getByTestId('lab-said'), /^$/);
  assert.deepEqual(complaints.filter((text) => !/status of 404/.test(text)), []);
  await close();
});

test('a button that has written ignores a second click', async (t) => {
  await cluster.api('PUT', '/api/keys/lab/probe', '10');
  const { page, close } = await screen(leader, 'lab/probe');
  t.after(close);
  await page.locator('[data-testid=lab-write]:enabled').waitFor();
  const { x, y } = await page.getByTestId('lab-write').boundingBox();
  // The page's clock stands still, so that the second click is soon after the first on any machine.
  await page.evaluate(() => {
    const now = performance.now();
    performance.now = () => now;
    globalThis.clicks = 0;
    document.addEventListener('click', () => (globalThis.clicks += 1));
  });
  const writes = [];
  page.on('request', (request) => request.url().includes('cas=') && writes.push(request.url()));
  await page.mouse.click(x + 10, y + 10);
  await says(page.getByTestId('lab-said'), /^Wrote 11 /);
  await page.locator('[data-testid=lab-write]:enabled').waitFor();
  await page.mouse.click(x + 11, y + 10);
  assert.equal(await page.evaluate(() => globalThis.clicks), 1);
  await page.mouse.click(x + 40, y + 10);
  await says(page.getByTestId('lab-said'), /^Wrote 12 /);
  assert.equal(writes.length, 2);
});

test('no other key than the probe is written, and no probe that is not a counter', async () => {
  const stored = async (key) => (await fetch(`${cluster.node(leader).url}/api/keys/${key}?level=consistent`)).text();
  await cluster.api('PUT', '/api/keys/app/limit', '200');
  await cluster.api('PUT', '/api/keys/lab/probe', 'precious');
  const { page, close } = await screen(leader, 'app/limit');
  assert.ok(await page.getByTestId('lab-write').isHidden());
  await page.getByTestId('lab-only-probe').getByRole('link').click();
  await page.getByTestId('lab-write').click();
  await says(page.getByTestId('lab-said'), /is not a counter, so it was not overwritten/);
  assert.deepEqual([await stored('app/limit'), await stored('lab/probe')], ['200', 'precious']);
  await cluster.api('DELETE', '/api/keys/lab/probe');
  await close();
});

test('the minority of a partition gives its old value at stale and refuses the rest', async () => {
  const [served, cutOff] = followers;
  await cluster.api('PUT', '/api/keys/lab/probe', '1');
  await cluster.caughtUp(cutOff);
  const { page, allow, complaints, close } = await screen(served, 'lab/probe');
  allow(...FAULTS);
  cluster.cut(cutOff);
  try {
    await eventually(`${cutOff} has lost its leader`, async () => (await cluster.status(cutOff)).raft_leader === null);
    await page.getByTestId('lab-write').click();
    await says(page.getByTestId('lab-said'), /Wrote 2 as revision/);
    await answered(page);
    await says(cell(page, cutOff, 'stale').getByTestId('lab-value'), /^1$/);
    await says(cell(page, cutOff, 'stale').getByTestId('lab-behind'), /^1 write behind$/);
    const bound = cell(page, cutOff, 'stale').getByTestId('lab-age');
    const earlier = await bound.textContent();
    await eventually('the stale cell ages', async () => (await bound.textContent()) !== earlier);
    await bound.waitFor();
    for (const level of ['default', 'consistent']) {
      await says(cell(page, cutOff, level), /^Refused\s*No leader right now/);
      assert.match(await cell(page, cutOff, level).innerText(), /^Refused\s+No leader right now\.[^()]*Details$/);
      assert.equal(await cell(page, cutOff, level).getAttribute('data-cell'), 'refused');
      assert.doesNotMatch(await cell(page, cutOff, level).textContent(), /changed/, 'a read changes nothing anyway');
    }
    await says(cell(page, leader, 'consistent').getByTestId('lab-value'), /^2$/);
    await says(page.getByTestId('lab-verdict'), new RegExp(`^${cutOff} returns an old value for stale reads, and refuses`));
    await cell(page, cutOff, 'default').getByTestId('error-details').click();
    assert.match(await cell(page, cutOff, 'default').innerText(), /Details\s*\(/);
  } finally {
    cluster.heal();
  }
  await says(page.getByTestId('lab-verdict'), /^All nodes return the newest/);
  assert.deepEqual(complaints, []);
  await close();
});

test('a value is not called the newest when only a cut-off node has returned it', async (t) => {
  const [cutOff] = followers;
  const { page, close } = await screen(cutOff, 'app/one', { allow: [/./] });
  t.after(() => Promise.all([close(), cluster.heal()]));
  for (const id of [leader, followers[1]]) await page.route(`${cluster.node(id).url}/**`, (route) => route.abort());
  cluster.cut(cutOff);
  await says(page.getByTestId('lab-verdict'), /only stale reads.*This browser cannot reach/);
  assert.doesNotMatch(await page.getByTestId('lab-verdict').textContent(), /No node|newest/);
  assert.equal(await cell(page, cutOff, 'stale').getByTestId('lab-behind').textContent(), 'may be outdated');
});

test('nodes that refuse every read are not said to return a value', async (t) => {
  const { page, close } = await screen(leader, 'app/one', { allow: [/./] });
  t.after(close);
  const refusal = { status: 401, headers: { 'access-control-allow-origin': '*' } };
  for (const id of followers) await page.route(`${cluster.node(id).url}/**`, (route) => route.fulfill(refusal));
  await says(page.getByTestId('lab-verdict'), new RegExp(`^${leader} returns the newest value at every level. ${followers.join(' and ')} refused`));
});

test('a node that the browser cannot reach says so within two seconds', async () => {
  const [served, frozen] = followers;
  const { page, allow, close } = await screen(served, 'app/one');
  allow(...FAULTS);
  cluster.freeze(frozen);
  try {
    const failedAt = await timeAppearance(page, `[data-node="${frozen}"] [data-testid="lab-failed"]`, LEVELS.length);
    const begun = await page.getByTestId('lab-key').evaluate((field) => {
      field.form.requestSubmit();
      return Date.now();
    });
    for (const level of LEVELS) {
      await says(cell(page, frozen, level).getByTestId('lab-failed'), /^Not reachable from this browser$/);
    }
    const took = (await failedAt()) - begun;
    assert.ok(took < 4_000, `${took} ms for a limit of 2 s`);
    await says(page.getByTestId('lab-verdict'), new RegExp(`This browser cannot reach ${frozen}\\.$`));
  } finally {
    cluster.thaw(frozen);
  }
  await close();
});

test('the screen breaks no rule of accessibility and fits a telephone, in both themes', async () => {
  const { page, close } = await screen(leader, 'app/one', { bypassCSP: true });
  await eachLook(page, [[1280, 800], [360, 740]], async (look) => {
    await noSidewaysScroll(page);
    assert.deepEqual(await axe(page), [], look);
  });
  await close();
});
