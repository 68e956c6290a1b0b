// @ts-check
// Times changes inside the page. Playwright's waits cannot do that: they poll as rarely as every 500 ms,
// and each of their round trips queues behind the page's rendering.

/**
 * Starts to look for `count` elements that match `selector`. Returns a function that waits for them, and
 * returns the `Date.now()` of their first appearance.
 *
 * @type {(page: import('playwright-core').Page, selector: string, count?: number) => Promise<() => Promise<number>>}
 */
export async function timeAppearance(page, selector, count = 1) {
  const record = await page.evaluateHandle(({ selector, count }) => {
    const isThere = () => document.querySelectorAll(selector).length >= count;
    if (isThere()) throw new Error(`${selector} has appeared already`);
    const record = { at: 0 };
    new MutationObserver((_, observer) => {
      if (!isThere()) return;
      record.at = Date.now();
      observer.disconnect();
    }).observe(document.body, { attributes: true, childList: true, subtree: true });
    return record;
  }, { selector, count });
  return async () => (await page.waitForFunction((record) => record.at, record)).jsonValue();
}
