// Finding one's way in Keys: its addresses, a phone, and the way back to unsaved drafts.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { axe, launch, live, noSidewaysScroll, open, smallTargets } from './browser.mjs';
import { call, eventually, startNode } from './node.mjs';
import { test } from './test.mjs';

const [PHONE, WIDE] = [{ width: 390, height: 844 }, { width: 1440, height: 900 }];
const DEEP = 'config/prod/payments/pool';
const OTHER = 'config/staging/pool';

let node;
let browser;

before(async () => {
  [node, browser] = await Promise.all([startNode('node0'), launch()]);
  for (const key of [DEEP, OTHER, 'config/prod/a', 'config/prod/b', 'motd']) await call(node, 'PUT', `/api/keys/${key}`, '10');
  for (const body of ['apples', 'pears']) {
    await fetch(`${node.url}/api/multi/keys/cart`, { method: 'PUT', body, headers: { 'conclave-context': 'none', 'content-type': 'text/plain' } });
  }
});

after(async () => {
  await browser?.close();
  await node?.stop();
});

async function visit(t, query, viewport) {
  const { page, complaints, close } = await open(browser, `${node.url}/ui/keys${query}`, { viewport, bypassCSP: true });
  t.after(async () => {
    await close();
    assert.deepEqual(complaints, []);
  });
  await live(page);
  const by = (testid) => page.getByTestId(testid);
  return { page, by, having: (testid, hasText) => by(testid).filter({ hasText }) };
}

test('each parameter of the address opens its view', async (t) => {
  const { page } = await visit(t, '', WIDE);
  for (const [query, ...selectors] of [
    ['open=config/%0Aconfig/prod/', '[data-key="config/prod/a"]'],
    ['prefix=config/prod/', '[data-key="config/prod/a"]', '#folder-name:has-text("config/prod/")'],
    ['prefix=config/&view=flat', `[data-key="${DEEP}"]`, '[data-testid=folder-key]:has-text("prod/payments/pool")'],
    ['prefix=config/&delimiter=y', '[data-prefix="config/prod/pay"]'],
    ['delimiter=', `[data-key="${DEEP}"]`],
    ['folder=config/prod/payments/', '[data-prefix="config/prod/payments/"][aria-selected=true]', '[data-testid=folder-key]'],
    ['folder=config/prod/&start=config/prod/b', '[data-testid=folder-child] + [data-testid=folder-key]:has([title=b])'],
    ['folder=config/&tab=history', '[data-testid=folder-revision]'],
    ['folder=config/prod/&tab=compare&with=config/staging/', '[data-testid=folder-difference]'],
    ['folder=&tab=space', '[data-testid=folder-total]:has-text("5 keys")', '[data-testid=folder-top][aria-current]'],
    [`folder=config/&key=${DEEP}`, `[data-key="${DEEP}"][aria-selected=true]`, '[data-testid=value-editor]'],
    ['space=multi&conflicts=true&prefix=ca', '[data-testid=multi-row]:has-text("2 values")'],
    ['space=multi&key=cart', '[data-testid=multi-value]'],
  ]) {
    await page.goto(`${node.url}/ui/keys?${query}`);
    for (const selector of selectors) await page.locator(selector).first().waitFor();
  }
});

test('a phone browses, searches, reaches multi-master keys, and comes back', async (t) => {
  const { page, by, having } = await visit(t, '', PHONE);
  await page.locator('[data-prefix="config/"]').click();
  await having('folder-child', 'prod/').getByRole('link').click();
  await having('folder-child', 'payments/').getByRole('link').click();
  await having('folder-key', 'pool').waitFor();
  assert.deepEqual(await smallTargets(page, 'main :is(a, button, summary)'), []);
  await noSidewaysScroll(page);
  await having('folder-key', 'pool').getByRole('link').click();
  await by('value-editor').waitFor();
  await by('pane-close').click();
  await having('folder-name', 'config/prod/payments/').waitFor();
  await by('pane-close').click();
  // The tree takes the focus after one timer, which must not fall between the two steps of `fill`.
  await page.evaluate(() => new Promise((resolve) => setTimeout(resolve)));

  await by('key-search').fill('staging');
  await having('key-match', OTHER).click();
  await having('value-key', OTHER).waitFor();
  await by('pane-close').click();
  await having('space-multi', '1 conflict').click();
  await by('multi-row').click();
  await by('multi-value').first().waitFor();
  await by('pane-close').click();
  await by('space-agreed').click();
  await page.locator('[data-key="motd"]').waitFor();
});

for (const viewport of [WIDE, PHONE]) {
  test(`after Locks, every unsaved draft is named and one click away, at ${viewport.width} px`, async (t) => {
    const { page, by, having } = await visit(t, `?key=${DEEP}`, viewport);
    const away = async (drafts) => {
      await page.locator('[data-testid=nav-locks]:visible').click();
      await page.waitForURL(/locks$/);
      await page.locator('[data-testid=nav-keys]:visible').click();
      await by('draft-link').nth(drafts - 1).waitFor();
    };
    const holds = (testid, text) => eventually(text, async () => (await by(testid).inputValue()) === text);
    await holds('value-editor', '10');
    await by('value-editor').fill('first');
    await away(1);
    await page.locator('[data-prefix="config/"] [data-testid=draft-dot]').waitFor();
    await page.locator('[data-key="motd"]').click();
    await by('value-editor').fill('second');
    await away(2);
    await by('space-multi').click();
    await by('multi-row').click();
    await by('multi-edit').first().click();
    await by('multi-editor').fill('third');
    await away(3);
    await by('folder-top').click();
    await by('key-new').click();
    await by('key-name').fill('unborn');
    await by('key-value').fill('fourth');
    await page.keyboard.press('Escape');
    await page.keyboard.press('Escape');
    await by('key-value').waitFor({ state: 'detached' });

    for (const [name, field, text] of [
      [DEEP, 'value-editor', 'first'],
      ['motd', 'value-editor', 'second'],
      ['cart', 'multi-editor', 'third'],
      ['unborn', 'key-value', 'fourth'],
    ]) {
      await away(4);
      if (name === DEEP) assert.deepEqual(await axe(page), []);
      await having('draft-link', name).click();
      await holds(field, text);
    }
  });
}
