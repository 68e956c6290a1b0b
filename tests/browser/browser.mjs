// Opens pages in Debian's Chromium and keeps what the browser complains about.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { chromium } from 'playwright-core';
import { serveFrom } from './dist.mjs';
import { browsers, IS_LONG } from './test.mjs';

// The sandbox needs rights that a container's root lacks. The next three flags save the processor time
// of an emulated GPU, and the rest keeps the browser off the network.
const FLAGS = [
  '--no-sandbox',
  '--disable-gpu',
  '--disable-software-rasterizer',
  '--in-process-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
];

/** Without a GPU, each frame of an animation takes much processor time. The long tier has them all. */
const MOTION = IS_LONG ? 'no-preference' : 'reduce';

/** A name that the browser takes for a host elsewhere. It is this machine. */
export const ELSEWHERE = 'conclave.test';

/** What a browser says of a node that is down, frozen or cut off, and of one without a leader. */
export const FAULTS = [
  /net::ERR_(ABORTED|CONNECTION_\w+|EMPTY_RESPONSE|INCOMPLETE_CHUNKED_ENCODING|TIMED_OUT|SOCKET_NOT_CONNECTED)/,
  /the server responded with a status of 50[34]/,
];

/**
 * Starts the browser. With CONCLAVE_UI_DIST the pages of every context come from that folder (see
 * `dist.mjs`), except of a `plain` one, in which nothing stands between the browser and the node.
 */
export async function launch(flags = []) {
  const executablePath = process.env.CONCLAVE_CHROMIUM ?? '/usr/bin/chromium-headless-shell';
  const args = [...FLAGS, ...flags, `--host-resolver-rules=MAP ${ELSEWHERE} 127.0.0.1`];
  const browser = await chromium.launch({ executablePath, headless: true, args });
  browsers.push(browser);
  const folder = process.env.CONCLAVE_UI_DIST;
  const newContext = browser.newContext.bind(browser);
  browser.newContext = async ({ plain, ...options } = {}) => {
    const context = await newContext(options);
    if (folder && !plain) await serveFrom(context, folder);
    return context;
  };
  return browser;
}

/** Runs in the page. */
function declineName() {
  try {
    localStorage['conclave-claimant'] ??= '';
  } catch {
    // A blank page has no storage, and neither has one for which a test has turned it off.
  }
}

/**
 * Opens a page in a fresh profile. `complaints` fills with errors of the console and the page, without
 * those that match a pattern of `allow`. Unless `asksName` is set, the profile has declined to give a
 * name, so that the first save does not ask. The other options are those of a context.
 */
export async function open(browser, url, { allow = [], asksName = false, ...options } = {}) {
  const context = await browser.newContext({ reducedMotion: MOTION, ...options });
  if (!asksName) await context.addInitScript(declineName);
  const page = await context.newPage();
  const allowed = [...allow];
  const complaints = [];
  const complain = (text) => {
    if (!allowed.some((pattern) => pattern.test(text))) complaints.push(text);
  };
  page.on('console', (message) => {
    if (['error', 'warning'].includes(message.type())) complain(message.text());
  });
  page.on('pageerror', (error) => complain(String(error)));
  page.on('requestfailed', (request) => {
    const why = request.failure()?.errorText;
    // A page breaks off what it no longer wants to know: a stream when it wants other news, and what
    // a screen had asked for when that is left.
    if (why === 'net::ERR_ABORTED' && request.method() === 'GET') return;
    complain(`${request.url()}: ${why}`);
  });
  await page.goto(url);
  return {
    page,
    complaints,
    /** Allows complaints from now on: `allow(...FAULTS)` before a fault. */
    allow: (...patterns) => allowed.push(...patterns),
    async close() {
      // An answer that a test changes may be under way: its handler would fail after the page has gone.
      await context.unrouteAll({ behavior: 'ignoreErrors' });
      await page.unrouteAll({ behavior: 'ignoreErrors' });
      await context.close();
    },
  };
}

/** Waits until the page of the dashboard hears its node; with a name also that this node leads. */
export function live(page, leader) {
  const leads = leader ? `[data-leader="${leader}"]` : '';
  return page.waitForSelector(`body[data-stream="live"]${leads}`);
}

/**
 * Waits until the bar of a page that is cut off has been there long enough to be read: the end of
 * trouble that is over in a moment is not worth a word.
 */
export function readBar(page) {
  return page.waitForFunction(() => {
    const said = document.querySelector('[data-testid="connection"]')?.textContent;
    return Number(/([\d.]+) s old/.exec(said)?.[1]) >= 6;
  });
}

const AXE = createRequire(import.meta.url).resolve('axe-core/axe.min.js');

/**
 * Returns the rules of accessibility that the page breaks, each with its elements. The page must have
 * been opened with `bypassCSP`: its policy would refuse the checker.
 */
export async function axe(page) {
  if (!(await page.evaluate(() => 'axe' in globalThis))) await page.evaluate(readFileSync(AXE, 'utf8'));
  // A colour that is on its way from one theme to the other is neither's, and a text of a dialog that
  // is fading in is neither there nor not. What goes on for ever has no end to be brought to.
  await page.evaluate(() => {
    for (const animation of document.getAnimations()) {
      if (Number.isFinite(animation.effect.getComputedTiming().endTime)) animation.finish();
    }
  });
  // Only what is wrong is wanted, and no rule in use reads style sheets or media by itself.
  const options = { resultTypes: ['violations'], preload: false };
  const { violations } = await page.evaluate((options) => globalThis.axe.run(options), options);
  return violations.map(({ id, nodes }) => [id, nodes.map(({ html }) => html)]);
}

/**
 * Calls `look` with a name for each of these sizes of the window. The themes alternate; the long tier
 * has both themes at each size.
 */
export async function eachLook(page, sizes, look) {
  const themes = ['light', 'dark'];
  for (const [number, [width, height]] of sizes.entries()) {
    for (const colorScheme of IS_LONG ? themes : [themes[number % 2]]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height });
      await look(`${colorScheme}-${width}`);
    }
  }
}

/** Asserts that the page is not wider than its window. */
export async function noSidewaysScroll(page) {
  const [width, content, wide] = await page.evaluate(() => {
    // A text may be wider than its element.
    const isWide = (element) => {
      const { left, right } = element.getBoundingClientRect();
      return Math.max(right, left + element.scrollWidth) > innerWidth + 0.5;
    };
    const wide = [...document.body.querySelectorAll('*')].filter(isWide);
    const names = wide.slice(-5).map((element) => element.cloneNode(false).outerHTML);
    return [innerWidth, document.documentElement.scrollWidth, names];
  });
  assert.ok(content <= width, `${content} px of content in ${width} px; too wide:\n${wide.join('\n')}`);
}

/** Checks fit and accessibility at 360 and 1,440 px. */
export async function inspect(page, name) {
  await eachLook(page, [[360, 740], [1440, 900]], async (look) => {
    await noSidewaysScroll(page);
    assert.deepEqual(await axe(page), [], `${name} ${look}`);
  });
}

/**
 * Watches for tasks of more than 50 ms, in which the page answers nobody. Returns what asks for their
 * lengths so far, milliseconds.
 */
export async function longTasks(page) {
  await page.evaluate(() => {
    globalThis.longTasks = [];
    const note = (list) => globalThis.longTasks.push(...list.getEntries().map(({ duration }) => duration));
    globalThis.longTaskObserver = new PerformanceObserver(note);
    globalThis.longTaskObserver.observe({ type: 'longtask' });
  });
  return () => page.evaluate(() => globalThis.longTasks);
}

/**
 * Returns the text and the height of each visible element of `selector` that is too small for a finger.
 * It finds and measures them in one task: a live list may replace a row between two calls to the page.
 */
export function smallTargets(page, selector) {
  return page.evaluate((selector) => {
    const visible = [...document.querySelectorAll(selector)].filter((element) => element.checkVisibility());
    const heights = visible.map((element) => [element.textContent, element.getBoundingClientRect().height]);
    return heights.filter(([, height]) => height < 44);
  }, selector);
}
