// Puts similar functions of the dashboard's program side by side, so that brotli makes it smaller.
// This script only chooses the order. It gives each function its rank as a name, and wasm-opt sorts by name.
import { execFileSync } from 'node:child_process';
import { appendFileSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const HEADER_BYTES = 8;
const CODE_SECTION = 10;
// Functions are similar when they share runs of this many bytes.
const RUN_BYTES = 6;
// A run in more functions than this says little, and takes long to count.
const MOST_OWNERS = 5000;
// Brotli also refers to earlier functions. Each counts this much as the one after it.
const DECAY = 0.5;

/** Returns the LEB128 number at `start`, and where it ends. @param {Buffer} bytes @param {number} start */
function readNumber(bytes, start) {
  let value = 0;
  for (let at = start; ; at++) {
    value |= (bytes[at] & 127) << (7 * (at - start));
    if (bytes[at] < 128) return { value, end: at + 1 };
  }
}

/** Returns the length-prefixed item at `start`, and where it ends. @param {Buffer} bytes @param {number} start */
function readItem(bytes, start) {
  const length = readNumber(bytes, start);
  const end = length.end + length.value;
  return { contents: bytes.subarray(length.end, end), end };
}

/** @type {(value: number) => number[]} */
const number = (value) => (value < 128 ? [value] : [(value & 127) | 128, ...number(value >> 7)]);
/** @param {Buffer | number[]} bytes */
const item = (bytes) => [...number(bytes.length), ...bytes];

/** @param {Buffer} program */
function functionBodies(program) {
  let at = HEADER_BYTES;
  while (program.readUInt8(at) !== CODE_SECTION) at = readItem(program, at + 1).end;
  const section = readItem(program, at + 1).contents;
  const count = readNumber(section, 0);
  let next = count.end;
  return Array.from({ length: count.value }, () => {
    const body = readItem(section, next);
    next = body.end;
    return body.contents;
  });
}

/** Returns the rank of each function. The next is the most similar to the latest ones. @param {Buffer[]} bodies */
function ranksOf(bodies) {
  const owners = new Map();
  const runs = bodies.map((body, index) => {
    const lists = [];
    for (let at = 0; at + RUN_BYTES <= body.length; at++) {
      const run = body.readUIntLE(at, RUN_BYTES);
      const list = owners.get(run) ?? owners.set(run, []).get(run);
      if (list.at(-1) === index) continue;
      list.push(index);
      lists.push(list);
    }
    return lists;
  });
  const ranks = new Int32Array(bodies.length).fill(-1);
  const shared = new Float64Array(bodies.length);
  for (let rank = 0, last = 0; rank < bodies.length; rank++) {
    ranks[last] = rank;
    for (let other = 0; other < shared.length; other++) shared[other] *= DECAY;
    for (const list of runs[last]) if (list.length <= MOST_OWNERS) for (const other of list) shared[other]++;
    let [best, bestScore] = [0, -1];
    for (let step = 1; step < bodies.length; step++) {
      const other = (last + step) % bodies.length;
      if (ranks[other] >= 0) continue;
      const score = shared[other] / (runs[last].length + runs[other].length + 1);
      if (score > bestScore) [best, bestScore] = [other, score];
    }
    last = best;
  }
  return ranks;
}

const dist = process.argv[2];
const file = readdirSync(dist).find((name) => name.endsWith('.wasm'));
if (!file) throw new Error(`${dist} has no .wasm file`);
const path = join(dist, file);
const program = readFileSync(path);
const imports = WebAssembly.Module.imports(new WebAssembly.Module(program));
const imported = imports.filter((it) => it.kind === 'function').length;
const ranks = [...ranksOf(functionBodies(program))];
const names = ranks.flatMap((rank, index) => [...number(imported + index), ...item(Buffer.from(`f${1e6 + rank}`))]);
const nameSection = [...item(Buffer.from('name')), 1, ...item([...number(ranks.length), ...names])];
appendFileSync(path, Buffer.from([0, ...item(nameSection)]));
execFileSync('wasm-opt', [path, '--output', path, '--reorder-functions-by-name', '--strip-producers'], { stdio: 'inherit' });
