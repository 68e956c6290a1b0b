// @ts-check
// Follows a folder of configuration in Conclave: node follow-config.mjs app/
// Or: import { follow } from './follow-config.mjs';
import { setMaxListeners } from 'node:events';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

const { CONCLAVE_ADDR, CONCLAVE_TOKEN_FILE: TOKEN_FILE, CONCLAVE_CACERT } = process.env;
const SECRET = /PRIVATE KEY-----|LS0tLS1CRUdJTi/; // The second is PEM in Base64, as Kubernetes stores it.
if ([SECRET, /conclave_eyJ[\w-]{16}/].some((it) => it.test(`${CONCLAVE_ADDR} ${TOKEN_FILE} ${CONCLAVE_CACERT}`))) {
  throw new Error('a token or secret was given in place of an address or the name of a file');
}
const ADDRESSES = (CONCLAVE_ADDR || 'localhost:11000').split(',').map((it) => it.trim().replace(/\/$/, ''));
const NODES = ADDRESSES.map((it) => (it.includes('://') ? it : `${TOKEN_FILE ? 'https' : 'http'}://${it}`));
const ca = CONCLAVE_CACERT ? readText(CONCLAVE_CACERT) : undefined;
const TROUBLE_AFTER_MS = 3000; // An election or a move to another node is shorter.
const TIMEOUT_MS = 8000; // A healthy stream sends `progress` every 5 s.
const HEAD_START_MS = 150;

let accessToken = '';
login();

/** Decodes a file by its byte order mark. @param {string} path */
function readText(path) {
  const bytes = readFileSync(path);
  const mark = bytes.toString('hex', 0, 2);
  if (mark === 'feff') bytes.subarray(0, bytes.length & ~1).swap16();
  return bytes.toString(['fffe', 'feff'].includes(mark) ? 'utf16le' : 'utf8').trim(); // `trim` also drops the mark.
}

/** Reads the token's file for each request, and keeps the last token while the file has none. */
function login() {
  try {
    const found = TOKEN_FILE ? readText(TOKEN_FILE) : '';
    if (/[^!-~]/.test(found) || SECRET.test(found)) throw new Error(`the token file ${TOKEN_FILE} must have one token, and no secret`);
    accessToken = found || accessToken;
  } catch (error) {
    if (!accessToken) throw error;
  }
  return accessToken ? { Authorization: `Bearer ${accessToken}` } : {};
}

/** Returns an address without its password. @param {string} node */
const shown = (node) => node.replace(/\/\/.*@/, '//');

/** Returns the text of a failure. @param {string} node @param {string} reason */
const explain = (node, reason) => `${shown(node)}: ${reason.trim()}${TOKEN_FILE && !accessToken ? `; the token file ${TOKEN_FILE} is empty` : ''}`;

/** @typedef {Map<string, string | Buffer>} Config A value that is not UTF-8 is a Buffer. */

/**
 * @param {string} url @param {Record<string, string>} query @param {AbortSignal} [signal] @param {Record<string, string>} [headers]
 * @returns {Promise<http.IncomingMessage>}
 */
async function get(url, query, signal, headers) {
  const response = await new Promise((resolve, reject) => {
    const options = { headers: { ...login(), ...headers }, ca, timeout: TIMEOUT_MS, agent: false, signal };
    const request = (url.startsWith('https:') ? https : http).get(`${url}?${new URLSearchParams(query)}`, options, resolve);
    request.on('error', reject).on('timeout', () => request.destroy(new Error('timed out')));
    // Node.js can double `timeout` during a TLS handshake.
    const timer = setTimeout(() => request.emit('timeout'), TIMEOUT_MS).unref();
    request.on('response', () => clearTimeout(timer));
  });
  if (response.statusCode === 200) return response.setEncoding('utf8');
  throw Object.assign(new Error(`${response.statusCode} ${await text(response)}`), { status: response.statusCode });
}

/** @param {string} url @param {Record<string, string>} query @param {AbortSignal} [signal] */
const getJson = async (url, query, signal) => JSON.parse(await text(await get(url, query, signal)));

/**
 * Returns the first node that reports its status. Each has a head start over the next, so a silent one costs little.
 * @param {string[]} nodes @param {AbortSignal} [signal]
 * @returns {Promise<{node: string, cluster: string}>}
 */
async function firstToAnswer(nodes, signal) {
  const race = new AbortController();
  const end = () => race.abort();
  setMaxListeners(0, race.signal);
  signal?.addEventListener('abort', end);
  const answers = nodes.map(async (node, position) => {
    await sleep(position * HEAD_START_MS, null, { signal: race.signal });
    return { node, cluster: (await getJson(`${node}/api/status`, {}, race.signal)).cluster_id };
  });
  try {
    return await Promise.any(answers).catch(() => answers[0]);
  } finally {
    signal?.removeEventListener('abort', end);
    end();
  }
}

/** Yields the parts of a stream that each end with `separator`. @param {AsyncIterable<string>} stream @param {string} separator */
async function* split(stream, separator) {
  let rest = '';
  for await (const chunk of stream) {
    const parts = `${rest}${chunk}`.split(separator);
    rest = parts.pop() ?? '';
    yield* parts;
  }
  if (rest) throw new Error('the stream has broken off');
}

/** @param {{value?: string, value_base64: string}} record */
const decode = (record) => record.value ?? Buffer.from(record.value_base64, 'base64');

/** @typedef {(node: string, prefix: string, level: string, signal?: AbortSignal) => Promise<{revision: number, config: Config}>} List */

/** Lists a folder with one request. @type {List} */
async function listStream(node, prefix, level, signal) {
  const stream = await get(`${node}/api/keys`, { prefix, level }, signal, { Accept: 'application/x-ndjson' });
  const config = new Map();
  let lines = 0;
  for await (const line of split(stream, '\n')) {
    const record = JSON.parse(line);
    config.set(record.key, decode(record));
    lines += 1;
  }
  // Behind a proxy that uses HTTP/1.0, only the count shows a break.
  const { 'conclave-revision': revision, 'conclave-count': count } = stream.headers;
  if (!revision || lines !== Number(count)) throw new Error('the listing is incomplete');
  return { revision: Number(revision), config };
}

/** Lists a folder with one request for each page, for a link on which streams break. @type {List} */
async function listPages(node, prefix, level, signal) {
  const config = new Map();
  /** @type {Record<string, string>} */
  const query = { prefix, level, limit: '1000' };
  const read = () => getJson(`${node}/api/keys`, query, signal);
  for (let page = await read(); ; ) {
    for (const record of page.keys) config.set(record.key, decode(record));
    if (!page.next) return { revision: page.revision, config };
    query.cursor = page.next;
    page = await read().catch((error) => {
      if (error.status !== 410 || query.revision) throw error;
      // Behind a load balancer, another node continues from its history.
      query.revision = `${page.revision}`;
      return read();
    });
  }
}

/** @param {string} node @param {string} prefix @param {number} since @param {AbortSignal} [signal] */
async function* events(node, prefix, since, signal) {
  const query = { prefix, since: `${since}`, types: 'put,delete,expire', require_leader: 'true' };
  for await (const block of split(await get(`${node}/api/events`, query, signal), '\n\n')) {
    const { event, id, data } = Object.fromEntries(block.split('\n').map((line) => line.split(/: (.*)/s)));
    if (data) yield { event, id, data: JSON.parse(data) };
  }
  throw new Error('the stream has ended');
}

/** Reports trouble once when it begins, and once when it ends. @param {string} action */
function troubleOf(action) {
  let since = Infinity;
  let isReported = false;
  return {
    /** @param {string} reason */
    noteFailure(reason) {
      since = Math.min(since, performance.now());
      if (isReported || performance.now() - since < TROUBLE_AFTER_MS) return;
      isReported = true;
      console.error(`warning: cannot ${action}; still trying: ${reason}`);
    },
    noteSuccess() {
      if (isReported) console.error(`can ${action} again`);
      [since, isReported] = [Infinity, false];
    },
  };
}

/**
 * Yields the revision and the whole folder: at the start, and after each change, until `signal` aborts.
 * @param {string} prefix @param {{signal?: AbortSignal}} options
 */
export async function* follow(prefix, { signal } = {}) {
  const trouble = troubleOf(`follow ${prefix || 'all keys'}`);
  let followed;
  let state; // Unset to force a new listing.
  let hasResult = false;
  let list = listStream;
  let untried = NODES; // A node that has failed would win against a more distant one that works.
  for (let attempt = 0; !signal?.aborted; attempt += 1) {
    let [node] = untried;
    try {
      const first = await firstToAnswer(untried, signal);
      node = first.node;
      if (!state) {
        // Old values are better than none, but a later listing must not go back in time.
        const level = hasResult || attempt < NODES.length ? 'consistent' : 'stale';
        const listing = await list(node, prefix, level, signal).catch((error) => {
          if (!error.status) list = listPages;
          throw error;
        });
        state = { cluster: first.cluster, ...listing };
        [hasResult, list] = [true, listStream];
        yield { revision: state.revision, config: new Map(state.config) };
      }
      const changes = []; // Dropped if the stream ends inside a revision.
      for await (const { event, id, data } of events(node, prefix, state.revision, signal)) {
        if (signal?.aborted) return;
        if (event === 'lagged' || (event === 'hello' && data.cluster_id !== state.cluster)) {
          state = undefined;
          break;
        }
        if (event === 'hello') {
          trouble.noteSuccess();
          if (followed !== node) console.error(`following ${shown(node)}`);
          [followed, untried] = [node, NODES];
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
      if (signal?.aborted) return;
      const { status, code, message } = /** @type {NodeJS.ErrnoException & {status?: number}} */ (error);
      const reason = explain(node, message || `${code}`);
      if (status === 410) state = undefined;
      else if (status && status < 500 && ![408, 429].includes(status)) throw new Error(reason);
      trouble.noteFailure(reason);
    }
    untried = untried.filter((it) => it !== node);
    if (untried.length === 0) untried = NODES;
    await sleep(500, null, { signal }).catch(() => {});
  }
}

// An import runs nothing.
const script = process.argv[1] ?? '';
if (existsSync(script) && realpathSync(script) === realpathSync(new URL(import.meta.url))) {
  if (process.argv.length !== 3) throw new Error('usage: node follow-config.mjs PREFIX');
  for await (const { revision, config } of follow(process.argv[2])) {
    const entries = [...config].map(([key, value]) => [key, typeof value === 'string' ? value : [...value]]);
    console.log(`${revision} ${JSON.stringify(Object.fromEntries(entries))}`); // Use the configuration here.
  }
}
