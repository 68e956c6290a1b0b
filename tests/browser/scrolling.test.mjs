// The virtual lists keep a scroll when new rows arrive before its scroll event.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { launch, live, open } from './browser.mjs';
import { call, startNode } from './node.mjs';
import { test } from './test.mjs';

let node;
let browser;

const put = (key) => call(node, 'PUT', `/api/keys/${key}`, 'v');

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
  for (let n = 100; n < 200; n += 1) await put(`k${n}`);
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

/** Scrolls a list, and hides this and all later scroll events from the page. */
const scrollWithoutEvent = (list, top) =>
  list.evaluate((element, offset) => {
    window.addEventListener('scroll', (event) => event.stopPropagation(), true);
    element.scrollTo(0, offset);
  }, top);

/** Writes a key, and waits until the list has grown. Returns the added height in pixels. */
async function addRow(list, key) {
  const height = await list.evaluate((element) => element.scrollHeight);
  await put(key);
  const growth = await list
    .page()
    .waitForFunction(([element, old]) => element.scrollHeight - old, [await list.elementHandle(), height]);
  return growth.jsonValue();
}

const offsetOf = (list) => list.evaluate((element) => element.scrollTop);

test('the event log keeps a scroll that a new event overtakes', async () => {
  const { page, close } = await open(browser, `${node.url}/ui/events`);
  await live(page);
  const log = page.getByTestId('events-log');
  await log.getByText('k199').waitFor();

  await scrollWithoutEvent(log, 500);
  await addRow(log, 'z1');
  assert.equal(await offsetOf(log), 500);

  await scrollWithoutEvent(log, 1_000_000);
  await addRow(log, 'z2');
  await log.getByText('z2').waitFor();
  assert.equal(await log.getAttribute('data-following'), 'true');
  await close();
});

test('the key list keeps a scroll that a new key above the visible rows overtakes', async () => {
  const { page, close } = await open(browser, `${node.url}/ui/keys`);
  await live(page);
  const list = page.getByTestId('key-list');
  await list.locator('[data-key="k101"]').waitFor();
  await list.evaluate((element) => element.scrollTo(0, 1_500));
  await list.locator('[data-key="k101"]').waitFor({ state: 'detached' });

  await scrollWithoutEvent(list, 1_000);
  const row = await addRow(list, 'a1');
  assert.equal(await offsetOf(list), 1_000 + row);

  await scrollWithoutEvent(list, 0);
  await addRow(list, 'a0');
  assert.equal(await offsetOf(list), 0);
  await close();
});

test('the key list draws the rows around a key far down that is opened from elsewhere', async () => {
  const { page, close } = await open(browser, `${node.url}/ui/keys`);
  await live(page);
  await page.locator('[data-key="k101"]').waitFor();
  await page.keyboard.press('Control+k');
  await page.getByTestId('palette-input').fill('k190');
  await page.keyboard.press('Enter');
  for (const key of ['k180', 'k189', 'k190']) await page.locator(`[data-key="${key}"]`).waitFor();
  await close();
});
