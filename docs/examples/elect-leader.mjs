// @ts-check
// Elects a leader that writes with its fencing token: node elect-leader.mjs LOCK KEY [LIMIT]
// Or: import { lead } from './elect-leader.mjs';
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { hostname } from 'node:os';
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
const OWNER = `${hostname().slice(0, 50)}:${process.pid}`;
const TTL_MS = 10_000;
const TIMEOUT_MS = 3000;
const HEAD_START_MS = 150;
const MARGIN_MS = 4000; // Leading stops this long before the TTL ends. One step of work must take less.

const ownersInUse = new Set();
/** @type {AsyncLocalStorage<{lock: string, validToken: () => number}[]>} The `lead` calls whose `work` has led here. */
const surrounding = new AsyncLocalStorage();
let untried = NODES; // A node that has failed would win against a more distant one that works.
/** @type {Promise<string> | undefined} The node in use. */
let choice;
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

/** @typedef {{token: number, deadline: number}} Grant This process may lead until `deadline`, on the monotonic clock. */
/** @typedef {(key: string, value: unknown) => Promise<'applied' | 'refused' | 'unknown'>} FencedPut Stores a value as JSON. */

/** Returns the error code of a node's answer. A proxy's answer has none. @param {string} answer */
function codeOf(answer) {
  try {
    return JSON.parse(answer).code;
  } catch {
    return undefined;
  }
}

/**
 * Returns the status and the text of the response, or 0 and the reason why there is none.
 * @param {string} url @param {http.RequestOptions} options @param {unknown} [body]
 */
function send(url, options, body) {
  return new Promise((resolve, reject) => {
    const request = (url.startsWith('https:') ? https : http).request(url, { ...options, ca });
    request.on('response', (response) => text(response).then((it) => resolve([response.statusCode, it]), reject));
    request.on('error', reject).end(JSON.stringify(body));
  }).catch((error) => [0, error.cause?.message || error.message || error.code]);
}

/** Returns the first node that answers, or else `nodes[0]`. Each has a head start over the next. @param {string[]} nodes */
async function firstToAnswer(nodes) {
  if (nodes.length === 1) return nodes[0];
  const race = new AbortController();
  const { signal } = race;
  setMaxListeners(0, signal);
  const timer = setTimeout(() => race.abort(), TIMEOUT_MS / 2);
  const answers = nodes.map(async (node, position) => {
    await sleep(position * HEAD_START_MS, null, { signal });
    const [status, reason] = await send(`${node}/api/status`, { headers: login(), signal });
    if (!status) throw new Error(reason);
    return node;
  });
  const first = await Promise.any(answers).catch(() => nodes[0]);
  clearTimeout(timer);
  race.abort();
  return first;
}

/**
 * Returns the status and the answer. After a `failure` the outcome is unknown, and another node is used.
 * @param {string} method @param {string} path @param {unknown} [body] @param {Record<string, string>} [extraHeaders]
 */
async function call(method, path, body, extraHeaders) {
  choice ??= firstToAnswer(untried);
  const used = choice;
  const node = await used;
  const headers = { 'Content-Type': 'application/json', ...login(), ...extraHeaders };
  const [status, answer] = await send(node + path, { method, headers, signal: AbortSignal.timeout(TIMEOUT_MS) }, body);
  const code = codeOf(answer);
  if ([200, 201, 409, 412, 422, 423].includes(status) && code !== 'format_held_back') {
    untried = NODES;
    return { status, answer: JSON.parse(answer) };
  }
  const failure = explain(node, `${status || 'no response:'} ${answer}`);
  if (status < 500 && ![0, 408, 429].includes(status) && code !== 'read_only') throw new Error(failure);
  if (choice === used) {
    const others = untried.filter((it) => it !== node);
    [choice, untried] = [undefined, others.length > 0 ? others : NODES];
  }
  return { status: 0, failure, code };
}

/** Returns a function that notes each outcome. It reports trouble once when it begins, and once when it ends. @param {string} action */
function troubleOf(action) {
  const failingSince = new Map();
  let isReported = false;
  return (/** @type {'claim' | 'put'} */ kind, /** @type {string | undefined} */ failure) => {
    if (!failure) failingSince.delete(kind);
    else if (!failingSince.has(kind)) failingSince.set(kind, performance.now());
    if (!isReported && failure && performance.now() - failingSince.get(kind) >= TROUBLE_AFTER_MS) {
      isReported = true;
      console.error(`warning: cannot ${action}; still trying: ${failure}`);
    } else if (isReported && failingSince.size === 0) {
      isReported = false;
      console.error(`can ${action} again`);
    }
  };
}

/**
 * Queues for the lock, renews it, and releases it at the end.
 * @param {string} lock escaped for a URL @param {number} limit @param {Grant} grant
 * @param {ReturnType<typeof troubleOf>} note @param {AbortSignal} signal
 */
async function campaign(lock, limit, grant, note, signal) {
  // Before data format 6, only the owner tells two sessions apart after a cluster has restarted empty.
  let owner = OWNER;
  for (let number = 2; ownersInUse.has(`${lock} ${owner}`); number += 1) owner = `${OWNER}#${number}`;
  ownersInUse.add(`${lock} ${owner}`);
  let session;
  let heldToken = 0;
  let requestId = randomUUID();
  while (!signal.aborted) {
    const sent = performance.now(); // The TTL can start long before the answer arrives.
    const isNested = surrounding.getStore()?.some((it) => it.lock === lock && it.validToken());
    const claim = { owner, ttl_ms: TTL_MS, wait_ms: isNested ? 0 : 1000, session, limit };
    // If an answer is lost, Idempotency-Key keeps the retry from creating a second session.
    const { status, answer, failure, code } = await call('POST', `/api/locks/${lock}`, claim, session ? {} : { 'Idempotency-Key': requestId });
    note('claim', failure);
    if (isNested && status === 423) {
      ownersInUse.delete(`${lock} ${owner}`);
      throw new Error(`a surrounding lead holds the lock ${lock}, so a wait might never end; take the lock only once, or use another name`);
    }
    // The refusal of a full queue is stored under the request id, and would be repeated for ever.
    if (status || code === 'overloaded') requestId = randomUUID();
    if (status) {
      // 423 has a waiter's session. After a loss, the session's number may be somebody else's.
      const isLost = heldToken && (status !== 200 || answer.token !== heldToken);
      heldToken = status === 200 && !isLost ? answer.token : 0;
      session = isLost ? undefined : (answer.session ?? answer.lock?.session);
      Object.assign(grant, heldToken ? { token: heldToken, deadline: sent + TTL_MS - MARGIN_MS } : { deadline: 0 });
    }
    // A request that has waited is repeated at once, so that no grant goes unnoticed.
    const pause = status && heldToken ? 2000 : Math.max(sent + 250 - performance.now(), 0);
    await sleep(pause, null, { signal }).catch(() => {});
  }
  const token = heldToken ? `&token=${heldToken}` : '';
  for (const _ of NODES) {
    if (!session || (await call('DELETE', `/api/locks/${lock}?session=${session}${token}`)).status) break;
  }
  ownersInUse.delete(`${lock} ${owner}`);
}

/**
 * Calls `work` twice a second while this process holds the lock, until `signal` aborts. Each call must take less than 4 s.
 * `onChange` gets each new fencing token, and 0 when leading stops. Before the release, each of its promises gets up to 4 s.
 * `limit` is the most holders that this process accepts, itself included. Each holder has its own fencing token.
 * @param {string} name @param {(token: number, put: FencedPut) => unknown} work
 * @param {{signal?: AbortSignal, onChange?: (token: number) => unknown, limit?: number}} options
 */
export async function lead(name, work, { signal, onChange, limit = 1 } = {}) {
  if (!Number.isInteger(limit) || limit < 1 || limit > 1000) throw new RangeError(`limit is ${limit}; it must be an integer from 1 to 1000`);
  const lock = encodeURIComponent(name);
  const grant = { token: 0, deadline: 0 };
  const note = troubleOf(`use the lock ${name}`);
  const stopping = new AbortController();
  const election = campaign(lock, limit, grant, note, stopping.signal);
  election.catch(() => stopping.abort()); // The error is thrown below.
  const validToken = () => (!stopping.signal.aborted && performance.now() < grant.deadline ? grant.token : 0);

  let announced = 0;
  /** @type {unknown} What the last call of `onChange` has returned. */
  let changing;
  /** @param {number} token */
  const announce = (token) => {
    if (token === announced) return;
    if (announced) {
      announced = 0;
      changing = onChange?.(0);
    }
    announced = token;
    if (token) changing = onChange?.(token);
  };

  /** @param {number} token @returns {FencedPut} */
  const fencedPut = (token) => async (key, value) => {
    const fence = { 'Conclave-Lock': `${lock};token=${token}` };
    const { status, failure } = await call('PUT', `/api/keys?key=${encodeURIComponent(key)}`, value, fence);
    note('put', failure);
    if (!status) return 'unknown';
    if (status < 300) return 'applied';
    if (grant.token === token) grant.deadline = 0;
    return 'refused';
  };

  /** Calls `work` once. A slow call does not delay `onChange(0)`. @param {number} token */
  const step = async (token) => {
    const locks = [...(surrounding.getStore() ?? []), { lock, validToken }];
    const done = Promise.resolve(surrounding.run(locks, () => work(token, fencedPut(token)))).then(() => true);
    try {
      while (!(await Promise.race([done, sleep(100)]))) if (validToken() !== token) announce(0);
    } finally {
      await done;
    }
  };

  try {
    for (; !signal?.aborted && !stopping.signal.aborted; await sleep(500)) {
      const token = validToken();
      announce(token);
      if (token) await step(token);
      else note('put', undefined);
    }
  } finally {
    const changed = () => Promise.race([changing, sleep(MARGIN_MS, null, { signal: stopping.signal }).catch(() => {})]);
    try {
      // A start that is still under way must not overtake the stop.
      await changed().finally(() => announce(0));
      await changed();
    } finally {
      stopping.abort(); // The lock is released only after the work has stopped.
      await election;
    }
  }
}

// An import runs nothing.
const script = process.argv[1] ?? '';
if (existsSync(script) && realpathSync(script) === realpathSync(new URL(import.meta.url))) {
  if (![4, 5].includes(process.argv.length)) throw new Error('usage: node elect-leader.mjs LOCK KEY [LIMIT]');
  const [lock, key, limit = '1'] = process.argv.slice(2);
  const interrupted = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => interrupted.abort());

  /** Does one step of the leader's work. Put yours here. @param {number} token @param {FencedPut} put */
  const work = async (token, put) => {
    if ((await put(key, { owner: OWNER, token })) === 'refused') console.log(`write refused: token ${token} is old`);
  };
  await lead(lock, work, {
    limit: Number(limit),
    signal: interrupted.signal,
    onChange: (token) => console.log(token ? `leading with token ${token}` : 'stopped leading'),
  });
}
