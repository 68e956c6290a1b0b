// @ts-check
// An HTTP proxy in front of one node. It can fail and delay the answers of the API, and counts them.
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { freePort } from './ports.mjs';

/**
 * What happens to one request. `status` answers 502, `drop` ends the connection, and `cut` ends it
 * after the headers.
 *
 * @typedef {{ delayMs?: number, failure?: 'status' | 'drop' | 'cut' }} Fault
 */

/** @type {(seed: number) => () => number} */
export function seededRandom(seed) {
  let state = seed;
  return () => {
    state = (state * 48_271) % 2_147_483_647;
    return state / 2_147_483_647;
  };
}

/** @param {{ port: number }} node */
export async function startProxy(node) {
  const port = await freePort();
  const proxy = {
    url: `http://localhost:${port}`,
    /** @type {(target: string) => Fault} */
    fault: () => ({}),
    /** Bytes of the API's answers. */
    bytes: 0,
    /** @type {Set<import('node:http').IncomingMessage>} The API's unfinished requests. */
    waiting: new Set(),
    stop() {
      server.close();
      server.closeAllConnections();
    },
  };
  const server = createServer(async (incoming, outgoing) => {
    const { url: path = '', method, headers } = incoming;
    const isApi = path.startsWith('/api/');
    if (isApi) proxy.waiting.add(incoming);
    outgoing.on('close', () => proxy.waiting.delete(incoming));
    const { delayMs = 0, failure } = isApi ? proxy.fault(path) : {};
    if (failure === 'drop') return void outgoing.destroy();
    if (failure === 'status') return void outgoing.writeHead(502).end('bad gateway');
    const passed = request({ host: 'localhost', port: node.port, path, method, headers }, async (answer) => {
      answer.on('error', () => outgoing.destroy());
      await pause(delayMs);
      outgoing.writeHead(answer.statusCode ?? 502, answer.headers).flushHeaders();
      if (failure === 'cut') return void outgoing.destroy();
      if (isApi) answer.on('data', (bytes) => (proxy.bytes += bytes.length));
      answer.pipe(outgoing);
    });
    passed.on('error', () => outgoing.destroy());
    outgoing.on('close', () => passed.destroy());
    incoming.pipe(passed);
  });
  await once(server.listen(port, 'localhost'), 'listening');
  return proxy;
}
