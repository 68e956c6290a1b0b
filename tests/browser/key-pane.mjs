// @ts-check
// What a key's pane keeps out of sight: the items of its menu, and the facts in its tab Details.

/** @typedef {import('playwright-core').Page} Page */

/**
 * Chooses an item of the menu More, which a copy button has perhaps left open.
 * @type {(page: Page, testid: string) => Promise<void>}
 */
export async function more(page, testid) {
  if (!(await page.getByTestId('copy-link').isVisible())) await page.getByTestId('key-menu').click();
  await page.getByTestId(testid).click();
}

/**
 * Waits until a fact has a text, whichever tab is open.
 * @type {(page: Page, testid: string, hasText: string | RegExp) => Promise<void>}
 */
export function hasFact(page, testid, hasText) {
  return page.getByTestId(testid).filter({ hasText }).waitFor({ state: 'attached' });
}
