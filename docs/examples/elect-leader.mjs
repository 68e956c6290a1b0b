// @ts-check
// Elects a leader that writes with its fencing token: node elect-leader.mjs LOCK KEY
// Or: import { lead } from './elect-leader.mjs';
import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { hostname } from 'node:os';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

const { CONCLAVE_ADDR = 'localhost:11000', CONCLAVE_TOKEN_FILE: TOKEN_FILE, CONCLAVE_CACERT } = process.env;
const LOGIN = TOKEN_FILE ? { Authorization: `Bearer ${readFileSync(TOKEN_FILE, 'utf8').trim()}` } : {};
const ADDRESSES = CONCLAVE_ADDR.split(',').map((it) => it.trim().replace(/\/$/, ''));
const NODES = ADDRESSES.map((it) => (it.includes('://') ? it : `${TOKEN_FILE ? 'https' : 'http'}://${it}`));
const ca = CONCLAVE_CACERT ? readFileSync(CONCLAVE_CACERT) : undefined;
const OWNER = `${hostname().slice(0, 50)}:${process.pid}`;
const TTL_MS = 10_000;
const TIMEOUT_MS = 3000;
const MARGIN_MS = 4000; // Leading stops this long before the TTL ends. One step of work must take less.

let nodeIndex = 0;

/** @typedef {{token: number, deadline: number}} Grant This process may lead until `deadline`, on the monotonic clock. */
/** @typedef {(key: string, value: unknown) => Promise<'applied' | 'refused' | 'unknown'>} FencedPut Stores a value as JSON. */

/**
 * Returns the status and the answer. After status 0 the outcome is unknown, and the next node is used.
 * @param {string} method @param {string} path @param {unknown} [body] @param {Record<string, string>} [extraHeaders]
 */
async function call(method, path, body, extraHeaders) {
  const index = nodeIndex;
  const headers = { 'Content-Type': 'application/json', ...LOGIN, ...extraHeaders };
  const options = { method, headers, ca, signal: AbortSignal.timeout(TIMEOUT_MS) };
  const [status, answer] = await new Promise((resolve, reject) => {
    const request = (NODES[index].startsWith('https:') ? https : http).request(NODES[index] + path, options);
    request.on('response', (response) => text(response).then((it) => resolve([response.statusCode, it]), reject));
    request.on('error', reject).end(JSON.stringify(body));
  }).catch((error) => [0, error.cause?.message || error.message || error.code]);
  if ([200, 201, 409, 412, 423].includes(status)) return { status, answer: JSON.parse(answer) };
  const message = `${NODES[index]}: ${status || 'no response:'} ${answer}`;
  if (status < 500 && ![0, 408, 429].includes(status) && !answer.includes('"read_only"')) throw new Error(message);
  console.error(message);
  nodeIndex = (index + 1) % NODES.length;
  return { status: 0 };
}

/**
 * Queues for the lock, renews it, and releases it at the end.
 * @param {string} lock escaped for a URL @param {Grant} grant @param {AbortSignal} signal
 */
async function campaign(lock, grant, signal) {
  let session;
  let requestId = randomUUID();
  while (!signal.aborted) {
    const sent = performance.now(); // The TTL can start long before the answer arrives.
    const claim = { owner: OWNER, ttl_ms: TTL_MS, wait_ms: 1000, session };
    // If an answer is lost, Idempotency-Key keeps the retry from creating a second session.
    const { status, answer } = await call('POST', `/api/locks/${lock}`, claim, session ? {} : { 'Idempotency-Key': requestId });
    if (status) {
      // 423 has a waiter's session. After 409 the session is gone.
      session = status === 200 ? answer.session : answer.lock?.session;
      Object.assign(grant, status === 200 ? { token: answer.token, deadline: sent + TTL_MS - MARGIN_MS } : { deadline: 0 });
      requestId = randomUUID();
    }
    await sleep(status === 200 ? 2000 : 250, null, { signal }).catch(() => {});
  }
  for (const _ of NODES) {
    if (!session || (await call('DELETE', `/api/locks/${lock}?session=${session}`)).status) break;
  }
}

/**
 * Calls `work` twice a second while this process holds the lock, until `signal` aborts. Each call must take less than 4 s.
 * `onChange` gets each new fencing token, and 0 when leading stops.
 * @param {string} name @param {(token: number, put: FencedPut) => unknown} work
 * @param {{signal?: AbortSignal, onChange?: (token: number) => void}} options
 */
export async function lead(name, work, { signal, onChange } = {}) {
  const lock = encodeURIComponent(name);
  const grant = { token: 0, deadline: 0 };
  const stopping = new AbortController();
  const election = campaign(lock, grant, stopping.signal);
  election.catch(() => stopping.abort()); // The error is thrown below.
  try {
    for (let previous = 0; !signal?.aborted && !stopping.signal.aborted; await sleep(500)) {
      const token = performance.now() < grant.deadline ? grant.token : 0;
      /** @type {FencedPut} */
      const put = async (key, value) => {
        const fence = { 'Conclave-Lock': `${lock};token=${token}` };
        const { status } = await call('PUT', `/api/keys?key=${encodeURIComponent(key)}`, value, fence);
        if (!status) return 'unknown';
        if (status < 300) return 'applied';
        if (grant.token === token) grant.deadline = 0;
        return 'refused';
      };
      if (token !== previous) onChange?.(token);
      if (token) await work(token, put);
      previous = token;
    }
  } finally {
    stopping.abort(); // The lock is released only after the work has stopped.
    await election;
  }
}

// An import runs nothing.
const script = process.argv[1] ?? '';
if (existsSync(script) && realpathSync(script) === realpathSync(new URL(import.meta.url))) {
  if (process.argv.length !== 4) throw new Error('usage: node elect-leader.mjs LOCK KEY');
  const [lock, key] = process.argv.slice(2);
  const interrupted = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => interrupted.abort());

  /** Does one step of the leader's work. Put yours here. @param {number} token @param {FencedPut} put */
  const work = async (token, put) => {
    if ((await put(key, { owner: OWNER, token })) === 'refused') console.log(`write refused: token ${token} is old`);
  };
  await lead(lock, work, {
    signal: interrupted.signal,
    onChange: (token) => console.log(token ? `leading with token ${token}` : 'stopped leading'),
  });
}
