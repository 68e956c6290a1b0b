// @ts-check
// Elects a leader that writes with its fencing token: node elect-leader.mjs LOCK KEY
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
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
if (process.argv.length !== 4) throw new Error('usage: node elect-leader.mjs LOCK KEY');
const [LOCK, KEY] = process.argv.slice(2).map(encodeURIComponent);
const OWNER = `${hostname().slice(0, 50)}:${process.pid}`;
const TTL_MS = 10_000;
const TIMEOUT_MS = 3000;
const MARGIN_MS = 4000; // Leading stops this long before the TTL ends. One step of work must take less.

let nodeIndex = 0;
let grant = { token: 0, deadline: 0 }; // This process may lead until `deadline`, on the monotonic clock.
let isWorking = true;
const stopping = new AbortController();

/**
 * Returns the status and the answer. After status 0 the outcome is unknown, and the next node is used.
 * @param {string} method @param {string} path @param {object} [body] @param {Record<string, string>} [extraHeaders]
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

/** Queues for the lock, renews it, and releases it at the end. */
async function campaign() {
  let session;
  let requestId = randomUUID();
  while (!stopping.signal.aborted) {
    const sent = performance.now(); // The TTL can start long before the answer arrives.
    const claim = { owner: OWNER, ttl_ms: TTL_MS, wait_ms: 1000, session };
    // If an answer is lost, Idempotency-Key keeps the retry from creating a second session.
    const { status, answer } = await call('POST', `/api/locks/${LOCK}`, claim, session ? {} : { 'Idempotency-Key': requestId });
    if (status) {
      // 423 has a waiter's session. After 409 the session is gone.
      session = status === 200 ? answer.session : answer.lock?.session;
      grant = status === 200 ? { token: answer.token, deadline: sent + TTL_MS - MARGIN_MS } : { token: 0, deadline: 0 };
      requestId = randomUUID();
    }
    await sleep(status === 200 ? 2000 : 250, null, { signal: stopping.signal }).catch(() => {});
  }
  for (const _ of NODES) {
    if (!session || (await call('DELETE', `/api/locks/${LOCK}?session=${session}`)).status) break;
  }
}

/** Does one step of the leader's work. Put yours here. @param {number} token */
async function work(token) {
  const { status } = await call('PUT', `/api/keys?key=${KEY}`, { owner: OWNER, token }, { 'Conclave-Lock': `${LOCK};token=${token}` });
  if (status === 412 || status === 423) {
    console.log(`write refused: token ${token} is old`);
    grant.deadline = 0;
  }
}

for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => { isWorking = false; });
const election = campaign(); // An error in it ends the process.
try {
  for (let previous = 0; isWorking; await sleep(500)) {
    const token = performance.now() < grant.deadline ? grant.token : 0;
    if (token !== previous) console.log(token ? `leading with token ${token}` : 'stopped leading');
    if (token) await work(token);
    previous = token;
  }
} finally {
  stopping.abort(); // The lock is released only after the work has stopped.
  await election;
}
