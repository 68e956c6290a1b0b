// @ts-check
// Node's `test`, with a picture of every open page when a test fails, and with the long tier.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test as nodeTest } from 'node:test';
import { fileURLToPath } from 'node:url';

/** Set by `cargo xtask long`, which runs one file at a time against an optimised server. */
export const IS_LONG = ['long', 'full'].includes(process.env.CONCLAVE_TEST_TIER ?? '');

/** Where pictures go: CONCLAVE_ARTEFACTS, or `target/browser`. */
export const artefacts =
  process.env.CONCLAVE_ARTEFACTS ?? fileURLToPath(new URL('../../target/browser', import.meta.url));
mkdirSync(artefacts, { recursive: true });

const PICTURE_TIMEOUT_MS = 5_000;

/** @type {import('playwright-core').Browser[]} */
export const browsers = [];

/** @typedef {(context: import('node:test').TestContext) => Promise<void>} TestBody */

/** @type {(name: string, body: TestBody) => void} */
export function test(name, body) {
  nodeTest(name, async (context) => {
    try {
      await body(context);
    } catch (error) {
      const pages = browsers.flatMap((browser) => browser.contexts()).flatMap((profile) => profile.pages());
      for (const [number, page] of pages.entries()) {
        const path = join(artefacts, `${name.replace(/\W+/g, '-').slice(0, 80)}-${number}.png`);
        const taken = page.screenshot({ path, timeout: PICTURE_TIMEOUT_MS });
        context.diagnostic(await taken.then(() => `picture: ${path}`, (cause) => `no picture: ${cause}`));
      }
      throw error;
    }
  });
}

/** @type {(name: string, body: TestBody) => void} */
export function longTest(name, body) {
  if (IS_LONG) test(name, body);
}
