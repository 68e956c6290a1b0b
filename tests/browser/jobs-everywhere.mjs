// Jobs 1 to 3 and the folder jobs in Firefox and Chromium: on an open and a secured cluster, with a token
// for one folder, and behind nginx at `/` and under a path. Not part of CI: `node --test jobs-everywhere.mjs`.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
// Newer versions of Playwright send a command that Firefox ESR does not know.
import { firefox } from 'playwright-firefox-driver';
import { FAULTS, launch, open } from './browser.mjs';
import { FOLDER_JOBS } from './folder-jobs.mjs';
import { edit, fill, find, morning, siteOf } from './jobs.mjs';
import { startNginx } from './nginx.mjs';
import { startNode } from './node.mjs';

const BROWSERS = {
  firefox: () => firefox.launch({ channel: 'moz-firefox', executablePath: process.env.CONCLAVE_FIREFOX ?? '/usr/bin/firefox-esr' }),
  chromium: launch,
};
const WAYS = ['open', 'secured', 'limited token', 'nginx', 'nginx under a path'];
const OWN_FOLDER = 'team/';
const OPTIONS = { plain: true, ignoreHTTPSErrors: true, viewport: { width: 1440, height: 900 }, allow: [...FAULTS, /status of 4(01|04|09|12)/, /NS_BINDING_ABORTED/] };

const conclave = (...args) => execFileSync(process.env.CONCLAVE_BIN, args, { encoding: 'utf8', stdio: 'pipe' }).trim();

async function startThree(t, flags) {
  const nodes = [];
  t.after(() => Promise.all(nodes.map((node) => node.stop())));
  for (const id of ['node0', 'node1', 'node2']) {
    nodes.push(await startNode(id, [...flags, ...(nodes[0] ? ['-join', `localhost:${nodes[0].port}`] : [])]));
  }
  return nodes;
}

/** Starts three nodes, and returns them with their site. */
async function startSite(t, browser, way) {
  if (way === 'open' || way.startsWith('nginx')) {
    const nodes = await startThree(t, []);
    const proxy = way === 'open' ? undefined : await startNginx(nodes, { isUnderPath: way !== 'nginx' });
    t.after(() => proxy?.stop());
    return [nodes, (t) => siteOf(t, (proxy ?? nodes[0]).url, (url) => open(browser, url, OPTIONS))];
  }
  const folder = mkdtempSync(join(tmpdir(), 'conclave-secret-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const secret = join(folder, 'secret');
  conclave('secret', 'create', secret);
  const nodes = await startThree(t, ['-secret', secret]);
  const [root, permission] = way === 'secured' ? ['', 'admin'] : [OWN_FOLDER, `write:${OWN_FOLDER}`];
  const token = (name, allowed = 'admin') => conclave('token', 'create', name, allowed, '-secret', secret);
  const logIn = async (url) => {
    const opened = await open(browser, url.replace('http:', 'https:'), OPTIONS);
    await opened.page.getByTestId('login-token').fill(token('ada', permission));
    await opened.page.keyboard.press('Enter');
    return opened;
  };
  const send = (method, path, body, client = 'setup') =>
    fetch(nodes[0].url + path, { method, body, headers: { authorization: `Bearer ${token(client)}`, 'content-type': 'text/plain' } });
  return [nodes, (t) => ({ ...siteOf(t, nodes[0].url, logIn), send, root })];
}

for (const [name, start] of Object.entries(BROWSERS)) {
  for (const way of WAYS) {
    test(`${name}, ${way}`, async (t) => {
      const browser = await start();
      t.after(() => browser.close());
      const [nodes, site] = await startSite(t, browser, way);
      const restart = async () => {
        for (const node of nodes) {
          await node.kill();
          await node.start();
        }
      };
      await fill(site(t));
      for (const [title, job] of FOLDER_JOBS) await t.test(title, (t) => job(site(t)));
      if (way === 'limited token') return;
      await t.test('job 1', (t) => morning(site(t), restart));
      await t.test('job 2', (t) => find(site(t)));
      await t.test('job 3', (t) => edit(site(t)));
    });
  }
}
