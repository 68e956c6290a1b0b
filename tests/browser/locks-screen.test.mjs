// The screen Locks on a real cluster: what it shows of others' locks, and locks that tabs hold.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { axe, eachLook, FAULTS, launch, live, noSidewaysScroll, open, smallTargets } from './browser.mjs';
import { startCluster } from './cluster.mjs';
import { eventually } from './node.mjs';
import { IS_LONG, test } from './test.mjs';
import { timeAppearance } from './timing.mjs';

/** Hand-overs between two tabs. */
const HAND_OVERS = IS_LONG ? 50 : 3;
/** How often the screen is left while news come. */
const LEFT = IS_LONG ? 20 : 7;
/** TTL of a short claim that the dialog offers, milliseconds. */
const SHORT_MS = 5_000;
/** A claim ends this long after its TTL at the latest, when there is a leader. */
const GRACE_MS = 3_500;
/** Longest wait until a lock that was given back is free, far below its TTL. */
const RELEASED_WITHIN_MS = 10_000;

let cluster;
let node;
let browser;

before(async () => {
  [cluster, browser] = await Promise.all([startCluster(), launch()]);
  // The page's node follows, so that its claims are forwarded, and it can be cut off.
  const leader = await cluster.waitForLeader();
  node = cluster.nodes.find(({ id }) => id !== leader);
});

after(async () => {
  await browser?.close();
  await cluster?.stop();
});

const named = (name) => `/api/locks?name=${encodeURIComponent(name)}`;
const api = (method, target, body) => cluster.api(method, target, body);
const lock = (name) => api('GET', named(name));
const claim = (name, owner, ttl_ms = 60_000) => api('POST', named(name), { owner, ttl_ms });
const release = (name, { session }) => api('DELETE', `${named(name)}&session=${session}`);
const breakIt = (name) => api('DELETE', `${named(name)}&force=true`);

/** Waits in a queue; the answer is the refusal with the place. */
async function queue(name, owner, ttl_ms = 60_000) {
  const body = JSON.stringify({ owner, ttl_ms, wait_ms: 1 });
  const headers = { 'content-type': 'application/json', accept: 'application/json' };
  const answer = await fetch(cluster.node(await cluster.leader()).url + named(name), { method: 'POST', body, headers });
  assert.equal(answer.status, 423);
  return (await answer.json()).lock;
}

async function locksPage(query = '', options = {}) {
  const opened = await open(browser, `${node.url}/ui/locks${query}`, options);
  await live(opened.page);
  return opened;
}

const row = (page, name) => page.locator(`[data-testid="lock-row"][data-lock=${JSON.stringify(name)}]`);
const mine = (page, name, standing = '') =>
  page.locator(`[data-testid="claim"][data-lock=${JSON.stringify(name)}]${standing && `[data-standing="${standing}"]`}`);

/** What a browser says of a claim that must wait. */
const LOCKED = /status of 423/;

/** Claims a lock by the dialog. */
async function take(page, name, { ttl = SHORT_MS, who = 'Ada', limit = 1 } = {}) {
  await page.getByTestId('lock-new').click();
  await page.getByTestId('lock-name').fill(name);
  await page.getByTestId('lock-who').fill(who);
  await page.getByTestId('lock-ttl').selectOption(String(ttl));
  await page.getByTestId('lock-limit').fill(String(limit));
  await page.getByTestId('lock-take').click();
}

test('a lock is shown with its holder, its token and the time left, and its token never goes back', async () => {
  const held = await claim('shown/1', 'job-7');
  await queue('shown/1', 'job-8');
  const { page, complaints, close } = await locksPage();
  await row(page, 'shown/1').getByText('1 waiting').waitFor();
  const { holder } = await lock('shown/1');
  const cells = await row(page, 'shown/1').locator('> *').allTextContents();
  assert.deepEqual(cells, ['shown/1', 'job-7', '1 waiting', 'just now', 'within 1 min', String(held.token), '']);
  assert.equal(await row(page, 'shown/1').getAttribute('data-token'), String(held.token));

  // Only the details count the seconds.
  await row(page, 'shown/1').locator('.lk-holder').click();
  await page.getByTestId('queue-session').filter({ hasText: holder.session }).waitFor();
  assert.equal(await page.getByTestId('queue-node').textContent(), holder.node);
  const left = await page.getByTestId('queue-left').textContent();
  assert.match(left, /^(\d+ s|1 min)$/);
  await eventually('the TTL runs down', async () => (await page.getByTestId('queue-left').textContent()) !== left);

  await page.evaluate(() => {
    globalThis.tokens = [];
    const look = () => {
      const token = document.querySelector('[data-lock="shown/1"]')?.dataset.token;
      if (token && globalThis.tokens.at(-1) !== Number(token)) globalThis.tokens.push(Number(token));
    };
    look();
    new MutationObserver(look).observe(document.body, { subtree: true, attributes: true, childList: true });
  });
  let last;
  for (let round = 0; round < 10; round += 1) {
    await breakIt('shown/1').catch(() => {});
    last = (await lock('shown/1')).holder ?? (await claim('shown/1', `job-${round}`));
  }
  await page.waitForFunction((token) => globalThis.tokens.at(-1) === token, last.token);
  const tokens = await page.evaluate(() => globalThis.tokens);
  assert.deepEqual(tokens, tokens.toSorted((a, b) => a - b));
  assert.deepEqual(complaints, []);
  await close();
});

test('a lock opens its queue, and a hand-over moves it one step and is said', async () => {
  const holder = await claim('queue', 'first');
  const { session } = await queue('queue', 'second');
  await queue('queue', 'third');
  const { page, complaints, close } = await locksPage();
  await row(page, 'queue').getByRole('link').click();
  const panel = page.getByTestId('lock-queue');
  await panel.waitFor();
  assert.equal(new URL(page.url()).searchParams.get('lock'), 'queue');
  const waiters = panel.getByTestId('lock-waiter');
  await page.waitForFunction(() => document.querySelectorAll('[data-testid="lock-waiter"]').length === 2);
  assert.match(await waiters.first().textContent(), /^1secondjoined just now$/);
  assert.equal(await waiters.first().getAttribute('data-session'), session);

  await release('queue', holder);
  await page.waitForFunction(() => document.querySelectorAll('[data-testid="lock-waiter"]').length === 1);
  const { token } = await lock('queue');
  const said = panel.getByTestId('lock-handed');
  await page.waitForFunction((e) => e.textContent !== '', await said.elementHandle());
  assert.equal((await said.textContent()).replaceAll(',', ''), `queue passed from first to second token ${token}.`);
  assert.equal(await panel.getByTestId('queue-holder').textContent(), 'second');
  await breakIt('queue');
  await breakIt('queue');
  assert.deepEqual(complaints, []);
  await close();
});

test('a tab takes a lock, renews it, says so on every screen, and can leave a line', async () => {
  const { page, complaints, close } = await locksPage('', { allow: [LOCKED] });
  await take(page, 'tab/own');
  await mine(page, 'tab/own', 'held').waitFor();
  const { holder, token } = await lock('tab/own');
  assert.equal(holder.owner, 'dashboard - Ada');
  assert.equal(await mine(page, 'tab/own').getAttribute('data-token'), String(token));
  await page.waitForFunction(() => document.title === '\u26bf Locks · Conclave');

  await page.getByTestId('nav-events').click();
  await page.waitForFunction(() => document.title === '\u26bf Events · Conclave');
  let lowest = SHORT_MS;
  await eventually('a renewal', async () => {
    const { ttl_ms } = await lock('tab/own');
    lowest = Math.min(lowest, ttl_ms);
    return ttl_ms > lowest + 500;
  });
  assert.equal((await lock('tab/own')).token, token);
  await page.getByTestId('nav-locks').click();
  await mine(page, 'tab/own', 'held').waitFor();

  await claim('tab/line', 'somebody');
  await queue('tab/line', 'second');
  await queue('tab/line', 'third');
  await take(page, 'tab/line');
  await mine(page, 'tab/line', 'waiting').waitFor();
  assert.match(await mine(page, 'tab/line').textContent(), /you are 3rd in the queue/);
  assert.equal((await lock('tab/line')).next.length, 3);
  await mine(page, 'tab/line').getByTestId('lock-leave').click();
  await eventually('it has left', async () => (await lock('tab/line')).next.length === 2);
  await mine(page, 'tab/line', 'over').waitFor();
  assert.deepEqual(complaints, []);
  await close();
});

test('locks of any name are taken and given back', async () => {
  const { page, complaints, close } = await locksPage();
  for (const name of ['a/../b', '..', '<img src=x onerror=alert(1)>', 'it\'s "100%" + ключ', '?name=x&force=true']) {
    await take(page, name);
    await mine(page, name, 'held').waitFor();
    await row(page, name).waitFor();
    assert.equal((await lock(name)).holder.owner, 'dashboard - Ada', name);
    await mine(page, name).getByTestId('lock-release').click();
    await mine(page, name, 'over').waitFor();
    await eventually(`${name} is free`, async () => (await lock(name)).holder === null);
  }
  assert.deepEqual(complaints, []);
  await close();
});

test('a tab that is cut off says loudly that it no longer holds its lock, and which token is current', async () => {
  const { page, allow, complaints, close } = await locksPage();
  await take(page, 'lost');
  await mine(page, 'lost', 'held').waitFor();
  const { token } = await lock('lost');
  // The lost claim's renewal is refused, which the page expects and the console tells.
  allow(...FAULTS, /the server responded with a status of 409/);
  await eventually('another node leads', async () => {
    if ((await cluster.leader()) !== node.id) return true;
    await api('POST', '/api/cluster/transfer', {});
    return false;
  });
  const lostAt = await timeAppearance(page, '[data-testid="lock-lost"]');
  cluster.cut(node.id);
  const cutAt = Date.now();
  try {
    await page.getByTestId('lock-lost').waitFor();
    assert.equal(await mine(page, 'lost', 'held').count(), 0);
    assert.ok((await lostAt()) - cutAt <= SHORT_MS + 1_000, 'not held longer than its TTL');
    assert.match(await page.title(), /Locks · Conclave$/);
    assert.match(await page.getByTestId('lock-lost').textContent(), /You no longer hold lost \(expired .* ago\)/);
    const newer = await eventually('the lock is free for others', () => claim('lost', 'other').catch(() => {}));
    assert.ok(newer.token > token);
    cluster.heal();
    const said = new RegExp(`Token ${token} is stale, ${newer.token} is current\\.`);
    await page.waitForFunction(
      ([e, said]) => new RegExp(said).test(e.textContent.replaceAll(',', '').replace('stale ', 'stale, ')),
      [await page.getByTestId('lock-lost').elementHandle(), said.source],
    );
  } finally {
    cluster.heal();
  }
  await page.getByTestId('nav-keys').click();
  await page.getByTestId('lock-lost').waitFor();
  await breakIt('lost');
  await live(page, await cluster.waitForLeader());
  assert.deepEqual(complaints, []);
  await close();
});

test('a lock is given back by the button, by leaving the page, and by its TTL', async () => {
  const crashed = await locksPage();
  await take(crashed.page, 'crashed');
  await mine(crashed.page, 'crashed', 'held').waitFor();
  // The renderer dies at once, as with a crash of the browser: nothing is sent any more.
  const crash = crashed.page.waitForEvent('crash');
  crashed.page.goto('chrome://crash').catch(() => {});
  await crash;
  assert.notEqual((await lock('crashed')).holder, null);
  // It is asked for while the others are given back.
  const ended = eventually('ended by its TTL', async () => (await lock('crashed')).holder === null, SHORT_MS + GRACE_MS);

  const { page, allow, complaints, close } = await locksPage();
  await take(page, 'back', { ttl: 60_000 });
  await mine(page, 'back', 'held').waitFor();
  await mine(page, 'back').getByTestId('lock-release').click();
  assert.equal(await mine(page, 'back', 'held').count(), 0, 'it is not said to be held from the click on');
  await eventually('released by the button', async () => (await lock('back')).holder === null, RELEASED_WITHIN_MS);

  await take(page, 'back', { ttl: 60_000 });
  await mine(page, 'back', 'held').waitFor();
  // What the page was asking for ends with it.
  allow(...FAULTS);
  await page.goto('about:blank');
  await eventually('released by leaving', async () => (await lock('back')).holder === null, RELEASED_WITHIN_MS);
  assert.deepEqual(complaints, []);
  await close();

  await ended;
  // The routes of a crashed page cannot be removed first.
  await crashed.page.context().close();
});

test('a lock is broken with its name typed, and the answer has the old and the new token', async () => {
  const { token } = await claim('force', 'victim');
  await queue('force', 'heir');
  const { page, complaints, close } = await locksPage('?lock=force');
  await page.getByTestId('lock-waiter').waitFor();
  const [button, waiter] = await Promise.all(['lock-force', 'lock-waiter'].map((id) => page.getByTestId(id).boundingBox()));
  assert.ok(button.y < waiter.y, 'a long queue does not hide the button');
  await page.getByTestId('lock-force').click();
  const dialog = page.getByTestId('dialog').filter({ visible: true });
  assert.match(await dialog.textContent(), /victim is not notified.*Only the fencing token protects/);
  assert.ok(await page.getByTestId('confirm').isDisabled(), 'without its name nothing is broken');
  await page.getByTestId('force-name').fill('for');
  await page.getByTestId('force-name').press('Enter');
  assert.ok(await page.getByTestId('confirm').isDisabled());
  assert.equal((await lock('force')).token, token);
  await page.getByTestId('force-name').fill('force');
  // The second click lands on whatever has taken the button's place.
  await page.getByTestId('confirm').dblclick({ delay: 50 });
  const result = page.getByTestId('force-result');
  await page.waitForFunction((e) => /is now invalid/.test(e.textContent), await result.elementHandle());
  const now = await lock('force');
  assert.ok(now.token > token);
  const said = `Token ${token} is now invalid. Token ${now.token} is current held by heir.`;
  assert.equal((await result.textContent()).replaceAll(',', ''), said);
  await page.getByTestId('cancel').click();
  await breakIt('force');
  assert.deepEqual(complaints, []);
  await close();
});

test('a tab shares a lock, and a forced release ends one holder', async () => {
  const { page, complaints, close } = await locksPage('?lock=pool');
  await take(page, 'pool', { ttl: 60_000, limit: 3 });
  await mine(page, 'pool', 'held').waitFor();
  const share = (owner) => api('POST', named('pool'), { owner, ttl_ms: 60_000, limit: 3 });
  const { token } = await share('second');
  await share('third');
  await row(page, 'pool').filter({ hasText: 'and 2 more' }).waitFor();
  assert.ok(await row(page, 'pool').locator('.lk-token').evaluate((cell) => cell.scrollWidth <= cell.clientWidth), 'a token fits');
  const second = page.getByTestId('lock-holder').filter({ hasText: `Token ${token}, limit 3` });
  await second.getByTestId('holder-force').click();
  await page.getByTestId('force-name').fill('pool');
  await page.getByTestId('confirm').click();
  await page.getByTestId('force-result').filter({ hasText: `Token ${token} is now invalid. The lock has 2 holders now.` }).waitFor();
  assert.deepEqual((await lock('pool')).holders.map(({ owner }) => owner), ['dashboard - Ada', 'third']);
  assert.equal(await mine(page, 'pool', 'held').count(), 1);
  assert.deepEqual(complaints, []);
  await close();
});

test(`of two tabs never both hold, in ${HAND_OVERS} hand-overs, and tokens rise`, async () => {
  const tabs = [await locksPage('', { allow: [LOCKED] }), await locksPage('', { allow: [LOCKED] })];
  for (const { page } of tabs) {
    await page.evaluate(() => {
      globalThis.spans = [];
      const look = () => {
        const held = document.querySelector('[data-testid="claim"][data-lock="contended"][data-standing="held"]');
        // What `performance` says is counted from when each page was opened: the two would drift apart.
        const now = Date.now();
        const last = globalThis.spans.at(-1);
        if (held && !(last && last.until === undefined)) globalThis.spans.push({ from: now, token: Number(held.dataset.token) });
        else if (!held && last && last.until === undefined) last.until = now;
      };
      new MutationObserver(look).observe(document.body, { subtree: true, attributes: true, childList: true });
    });
  }
  let [holder, waiter] = tabs;
  await take(holder.page, 'contended', { ttl: 60_000 });
  await mine(holder.page, 'contended', 'held').waitFor();
  for (let round = 0; round < HAND_OVERS; round += 1) {
    await take(waiter.page, 'contended', { ttl: 60_000 });
    await mine(waiter.page, 'contended', 'waiting').waitFor();
    // A click of the browser waits for frames; this one does not.
    await mine(holder.page, 'contended').getByTestId('lock-release').evaluate((button) => button.click());
    await mine(waiter.page, 'contended', 'held').waitFor();
    [holder, waiter] = [waiter, holder];
  }
  const spans = (await Promise.all(tabs.map(({ page }) => page.evaluate(() => globalThis.spans)))).flat();
  spans.sort((a, b) => a.from - b.from);
  assert.equal(spans.length, HAND_OVERS + 1);
  for (const [at, span] of spans.slice(1).entries()) {
    const before = spans[at];
    assert.ok(before.until <= span.from, `two hold: ${JSON.stringify([before, span])}`);
    assert.ok(before.token < span.token, `tokens rise: ${JSON.stringify([before, span])}`);
  }
  for (const { complaints, close } of tabs) {
    assert.deepEqual(complaints, []);
    await close();
  }
});

test('the dialog offers the open lock, says what is wrong with a name, and gives the focus back', async () => {
  const { page, complaints, close } = await locksPage('?lock=offered');
  await page.getByTestId('lock-new').click();
  assert.equal(await page.getByTestId('lock-name').inputValue(), 'offered');
  for (const [name, reason] of [['', 'Enter a lock name'], ['x'.repeat(257), 'the limit is 256']]) {
    await page.getByTestId('lock-name').fill(name);
    await page.keyboard.press('Enter');
    await page.getByTestId('lock-why-not').filter({ hasText: reason }).waitFor();
  }
  await page.getByTestId('lock-name').fill('typed');
  await page.keyboard.press('Enter');
  await mine(page, 'typed', 'held').waitFor();
  await page.locator('[data-testid="lock-new"]:focus').waitFor();
  assert.deepEqual(complaints, []);
  await close();
});

test('a name with a space at its end is not taken for the lock without it, and the filter follows typing', async () => {
  await claim('deploy', 'somebody');
  await claim('unrelated', 'somebody');
  const { page, complaints, close } = await locksPage();
  await page.getByTestId('lock-new').click();
  await page.getByTestId('lock-name').fill('deploy ');
  await page.getByTestId('lock-name-warning').filter({ hasText: 'a different lock' }).waitFor();
  await page.getByTestId('lock-take').click();
  await mine(page, 'deploy ', 'held').filter({ hasText: 'You hold deploy␣ with' }).waitFor();
  await row(page, 'unrelated').waitFor();
  await page.getByTestId('locks-prefix').fill('dep');
  await row(page, 'unrelated').waitFor({ state: 'detached' });
  await row(page, 'deploy').waitFor();
  assert.deepEqual(complaints, []);
  await close();
});

test('on a phone, the row of a lock shows that somebody waits', async () => {
  const name = 'phone/payments/settlement/eu-west-1/nightly-reconciliation';
  await claim(name, 'a-worker-with-a-name-that-is-longer-than-the-row-7d9f8b');
  await queue(name, 'second');
  const { page, complaints, close } = await locksPage('?prefix=phone', { viewport: { width: 390, height: 844 } });
  const waiting = row(page, name).getByText('1 waiting');
  await waiting.waitFor();
  const { x, width } = await waiting.boundingBox();
  assert.ok(x >= 0 && x + width <= 390, `${width} px at ${x}`);
  await noSidewaysScroll(page);
  assert.deepEqual(await smallTargets(page, 'main :is(a, button, input)'), []);
  assert.deepEqual(complaints, []);
  await close();
});

test('the screen is left again and again while news of locks come, and the dashboard goes on', async () => {
  const { page, complaints, close } = await locksPage();
  let isOver = false;
  const changes = (async () => {
    while (!isOver) {
      await claim('busy', 'job');
      await breakIt('busy');
    }
  })();
  try {
    for (let round = 0; round < LEFT; round += 1) {
      for (const [place, title] of [['nav-keys', 'Keys'], ['nav-locks', 'Locks']]) {
        // A click of the browser waits for frames; this one does not.
        await page.getByTestId(place).evaluate((link) => link.click());
        await page.waitForFunction((title) => document.title === `${title} · Conclave`, title);
      }
      // What the screen does of itself when news come, it has begun.
      await row(page, 'busy').waitFor();
    }
  } finally {
    isOver = true;
    await changes;
  }
  assert.deepEqual(complaints, []);
  await close();
});

test('the screen breaks no rule of accessibility and fits a desk and a telephone', async () => {
  await claim('jobs/nightly', 'job-7');
  await queue('jobs/nightly', 'job-8');
  await claim('backup', 'host-12');
  // The policy would refuse the checker itself; every other test runs under it.
  const { page, close } = await locksPage('?lock=jobs%2Fnightly', { bypassCSP: true });
  await take(page, 'mine', { ttl: 60_000 });
  await mine(page, 'mine', 'held').waitFor();
  await row(page, 'mine').waitFor();
  await eachLook(page, [[1280, 800], [360, 740]], async (look) => {
    await noSidewaysScroll(page);
    assert.deepEqual(await axe(page), [], look);
  });
  await page.getByTestId('lock-new').click();
  await page.getByTestId('lock-name').waitFor();
  assert.deepEqual(await axe(page), [], 'the dialog');
  await close();
});
