// @ts-check
// Follows a folder of configuration in Conclave: node follow-config.mjs app/
// Or: import { follow } from './follow-config.mjs';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

const { CONCLAVE_ADDR = 'localhost:11000', CONCLAVE_TOKEN_FILE: TOKEN_FILE, CONCLAVE_CACERT } = process.env;
const LOGIN = TOKEN_FILE ? { Authorization: `Bearer ${readFileSync(TOKEN_FILE, 'utf8').trim()}` } : {};
const ADDRESSES = CONCLAVE_ADDR.split(',').map((it) => it.trim().replace(/\/$/, ''));
const NODES = ADDRESSES.map((it) => (it.includes('://') ? it : `${TOKEN_FILE ? 'https' : 'http'}://${it}`));
const ca = CONCLAVE_CACERT ? readFileSync(CONCLAVE_CACERT) : undefined;
const TIMEOUT_MS = 8000; // A healthy stream sends `progress` every 5 s.

/** @typedef {Map<string, string | Buffer>} Config A value that is not UTF-8 is a Buffer. */

/** @param {string} url @param {Record<string, string>} query @returns {Promise<http.IncomingMessage>} */
async function get(url, query = {}) {
  const response = await new Promise((resolve, reject) => {
    const options = { headers: LOGIN, ca, timeout: TIMEOUT_MS, agent: false };
    const request = (url.startsWith('https:') ? https : http).get(`${url}?${new URLSearchParams(query)}`, options, resolve);
    request.on('error', reject).on('timeout', () => request.destroy(new Error('timed out')));
    // Node.js can double `timeout` during a TLS handshake.
    const timer = setTimeout(() => request.emit('timeout'), TIMEOUT_MS).unref();
    request.on('response', () => clearTimeout(timer));
  });
  if (response.statusCode === 200) return response.setEncoding('utf8');
  throw Object.assign(new Error(`${response.statusCode} ${await text(response)}`), { status: response.statusCode });
}

/** @param {{value?: string, value_base64: string}} record */
const decode = (record) => record.value ?? Buffer.from(record.value_base64, 'base64');

/**
 * @param {string} node @param {string} prefix @param {string} level
 * @returns {Promise<{cluster: string, revision: number, config: Config}>}
 */
async function listFolder(node, prefix, level) {
  const cluster = JSON.parse(await text(await get(`${node}/api/status`))).cluster_id;
  const config = new Map();
  const query = { prefix, level };
  for (;;) {
    const page = JSON.parse(await text(await get(`${node}/api/keys`, query)));
    for (const record of page.keys) config.set(record.key, decode(record));
    if (!page.next) return { cluster, revision: page.revision, config };
    Object.assign(query, { cursor: page.next });
  }
}

/** @param {string} node @param {string} prefix @param {number} since */
async function* events(node, prefix, since) {
  const stream = await get(`${node}/api/events`, { prefix, since: `${since}`, types: 'put,delete,expire', require_leader: 'true' });
  console.error(`following ${node}`);
  let rest = '';
  for await (const chunk of stream) {
    const blocks = `${rest}${chunk}`.split('\n\n');
    rest = blocks.pop() ?? '';
    for (const block of blocks) {
      const { event, id, data } = Object.fromEntries(block.split('\n').map((line) => line.split(/: (.*)/s)));
      if (data) yield { event, id, data: JSON.parse(data) };
    }
  }
}

/** Yields the revision and the whole folder: at the start, and after each change. @param {string} prefix */
export async function* follow(prefix) {
  let state; // Unset to force a new listing.
  let hasResult = false;
  for (let attempt = 0; ; attempt += 1) {
    const index = attempt % NODES.length;
    try {
      if (!state) {
        // Old values are better than none, but a later listing must not go back in time.
        const level = hasResult || attempt < NODES.length ? 'consistent' : 'stale';
        state = await listFolder(NODES[index], prefix, level);
        hasResult = true;
        yield { revision: state.revision, config: new Map(state.config) };
      }
      const changes = []; // Dropped if the stream ends inside a revision.
      for await (const { event, id, data } of events(NODES[index], prefix, state.revision)) {
        if (event === 'lagged' || (event === 'hello' && data.cluster_id !== state.cluster)) {
          state = undefined;
          break;
        }
        if (['put', 'delete', 'expire'].includes(event)) changes.push(data);
        if (id) state.revision = Number(id); // Only the last change of a revision has its own `id` line.
        if (!id || changes.length === 0) continue;
        for (const { key, record } of changes.splice(0)) {
          if (record) state.config.set(key, decode(record));
          else state.config.delete(key);
        }
        yield { revision: state.revision, config: new Map(state.config) };
      }
    } catch (error) {
      const { status, code, message } = /** @type {NodeJS.ErrnoException & {status?: number}} */ (error);
      if (status === 410) state = undefined;
      else if (status && status < 500 && ![408, 429].includes(status)) throw new Error(`${NODES[index]}: ${message}`);
      console.error(`${NODES[index]}: ${message || code}`);
    }
    await sleep(500);
  }
}

// An import runs nothing.
const script = process.argv[1] ?? '';
if (existsSync(script) && realpathSync(script) === realpathSync(new URL(import.meta.url))) {
  if (process.argv.length !== 3) throw new Error('usage: node follow-config.mjs PREFIX');
  for await (const { revision, config } of follow(process.argv[2])) {
    const shown = [...config].map(([key, value]) => [key, typeof value === 'string' ? value : [...value]]);
    console.log(`${revision} ${JSON.stringify(Object.fromEntries(shown))}`); // Use the configuration here.
  }
}
