// @ts-check
// Does a job with the recipes in the folder RECIPES, for the table in `tests/faults/clients`: node javascript.mjs JOB NAME ID
// `tests/faults/clients/adapter.rs` describes the output.
import { writeSync } from 'node:fs';
import { pathToFileURL } from 'node:url';

const [job, name, id] = process.argv.slice(2);
const WORK_FAILED = new Error('the work has failed');
const stop = new AbortController();
let mustFail = false;
process.on('SIGTERM', () => stop.abort());
process.on('SIGUSR2', () => {
  mustFail = true;
});

/** @param {string} text */
const say = (text) => writeSync(1, `${id} ${text}\n`);
/** @param {string} file */
const recipe = (file) => import(pathToFileURL(`${process.env.RECIPES}/${file}`).href);

async function follow() {
  const updates = (await recipe('follow-config.mjs')).follow(name, { signal: stop.signal });
  for await (const { revision, config } of updates) {
    const entries = [...config].map(([key, value]) => [key.slice(name.length), value]);
    const marks = entries.filter(([key]) => !key.startsWith('f'));
    const words = marks.map(([key, value]) => `${key}=${Buffer.from(value).toString('hex')}`);
    say(['state', revision, config.size, ...words.sort()].join(' '));
  }
}

async function lead() {
  let isWriting = false;
  /** Does not await the write, so that a silent node cannot delay the stop. @param {number} token @param {Function} put */
  const work = (token, put) => {
    if (mustFail) throw WORK_FAILED;
    if (isWriting) return;
    isWriting = true;
    /** @param {unknown} outcome */
    const note = (outcome) => {
      isWriting = false;
      if (outcome === 'applied') say('wrote');
      if (outcome === 'refused') say('refused');
    };
    put(name, token).then(note, note);
  };
  /** @param {number} token */
  const onChange = (token) => {
    if (!token && (mustFail || stop.signal.aborted)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
    say(token ? `leading ${token}` : 'stopped');
  };
  const limit = Number(process.env.LOCK_LIMIT ?? 1);
  await (await recipe('elect-leader.mjs')).lead(name, work, { signal: stop.signal, onChange, limit });
}

try {
  await (job === 'lead' ? lead() : follow());
} catch (error) {
  if (error !== WORK_FAILED) {
    say(`error ${JSON.stringify(String(error))}`);
    throw error;
  }
  process.exitCode = 3;
}
