// @ts-check
// A page watches a secured etcd port over a WebSocket, as docs/reference/etcd.md describes.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { launch, open } from './browser.mjs';
import { startNode } from './node.mjs';
import { freePort } from './ports.mjs';
import { test } from './test.mjs';

const OPEN_WITHIN_MS = 30_000;

/** @param {string[]} args */
const conclave = (...args) => execFileSync(process.env.CONCLAVE_BIN ?? '', args, { encoding: 'utf8', stdio: 'pipe' });

/**
 * Runs in the page. Returns the first message of a watch, or why there is none.
 * @param {{ address: string, token: string, withinMs: number }} watch
 * @returns {Promise<string>}
 */
function firstMessage({ address, token, withinMs }) {
  return new Promise((resolve) => {
    const socket = new WebSocket(`wss://${address}/v3/watch`, ['Bearer', token]);
    socket.onopen = () => socket.send(JSON.stringify({ create_request: { key: btoa('/app/a') } }));
    socket.onmessage = ({ data }) => resolve(data);
    socket.onclose = ({ code }) => resolve(`closed with ${code}`);
    setTimeout(() => resolve('no message'), withinMs);
  });
}

test("after the manual's request, Chrome opens a WebSocket with a token", async (t) => {
  const manual = readFileSync(new URL('../../docs/reference/etcd.md', import.meta.url), 'utf8');
  const request = /`await (fetch\(.*?\))`/.exec(manual)?.[1];
  assert.ok(request, 'the manual has the request');

  const folder = mkdtempSync(join(tmpdir(), 'conclave-secret-'));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  const secret = join(folder, 'secret');
  conclave('secret', 'create', secret);
  const token = conclave('token', 'create', 'app', 'read:/app/', '-secret', secret).trim();
  const address = `localhost:${await freePort()}`;
  const node = await startNode('node0', ['-secret', secret, '-etcd-addr', address]);
  t.after(node.stop);
  const browser = await launch(['--ignore-certificate-errors']);
  t.after(() => browser.close());

  const { page } = await open(browser, `${node.url}/livez`, /** @type {object} */ ({ plain: true, bypassCSP: true }));
  await page.evaluate(`${request.replace('n0:2379', address)}.then(() => {})`);
  assert.match(await page.evaluate(firstMessage, { address, token, withinMs: OPEN_WITHIN_MS }), /"created":true/);
});
