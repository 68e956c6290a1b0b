// Uses the npm package etcd3. The arguments are the addresses of the nodes.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

// Unlike `import`, `require` looks in NODE_PATH.
const { Etcd3, EtcdLeaseInvalidError, EtcdLockFailedError } = createRequire(import.meta.url)('etcd3');

const SERIALIZABLE = 1;
const hosts = process.argv.slice(2);
const one = new Etcd3({ hosts });
const other = new Etcd3({ hosts: hosts.at(-1) });
after(() => {
  one.close();
  other.close();
});

async function eventually(read, expected) {
  const deadline = Date.now() + 15_000;
  while (Date.now() < deadline && String(await read()) !== String(expected)) await sleep(100);
  assert.deepEqual(await read(), expected);
}

test('keys', async () => {
  const binary = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  await one.put('binary').value(binary);
  assert.deepEqual(await other.get('binary').buffer(), binary);
  const keys = one.namespace('k/');
  for (const key of ['b', 'a', 'c']) await keys.put(key).value(`${key}1`);
  assert.equal(await keys.get('absent'), null);
  assert.deepEqual(await keys.getAll().strings(), { a: 'a1', b: 'b1', c: 'c1' });
  assert.equal(await keys.getAll().count(), 3);
  assert.deepEqual(await keys.getAll().sort('Create', 'Descend').limit(2).keys(), ['c', 'a']);
  const previous = await keys.put('a').value('a2').getPrevious();
  assert.equal(String(previous.value), 'a1');
  assert.equal(await keys.get('a').revision(previous.mod_revision), 'a1');
  await keys.put('a').touch();
  const [touched] = (await keys.get('a').exec()).kvs;
  assert.deepEqual([String(touched.value), touched.version], ['a2', '3']);
  assert.equal((await keys.delete().all()).deleted, '3');
});

test('transactions', async () => {
  const create = (value) =>
    one.if('t/a', 'Create', '==', 0).then(one.put('t/a').value(value)).else(one.get('t/a')).commit();
  assert.equal((await create('100')).succeeded, true);
  const second = await create('0');
  assert.equal(second.succeeded, false);
  assert.equal(String(second.responses[0].response_range.kvs[0].value), '100');

  await one.put('t/b').value(0);
  // The default isolation of this client never commits here, on etcd either: the keys' revisions differ.
  const transfer = (client) =>
    client.stm({ retries: 100, isolation: SERIALIZABLE }).transact(async (txn) => {
      const [a, b] = [await txn.get('t/a').number(), await txn.get('t/b').number()];
      await txn.put('t/a').value(a - 1);
      await txn.put('t/b').value(b + 1);
    });
  await Promise.all(Array.from({ length: 10 }, (_, n) => transfer(n % 2 ? one : other)));
  assert.deepEqual(await one.getAll().prefix('t/').numbers(), { 't/a': 90, 't/b': 10 });
});

test('watches that share a stream', async () => {
  const record = async (builder) => {
    const watcher = await builder.withPreviousKV().create();
    const events = [];
    watcher.on('put', (kv, previous) => events.push(`${kv.key} ${previous?.value ?? ''}>${kv.value}`));
    watcher.on('delete', (kv, previous) => events.push(`${kv.key} ${previous.value}>`));
    return { watcher, events };
  };
  const { header } = await one.put('w/a').value(1);
  const all = await record(other.watch().prefix('w/').startRevision(header.revision));
  const single = await record(other.watch().key('w/b'));
  const deletes = await record(other.watch().prefix('w/').only('delete'));
  await one.put('w/b').value(1);
  await eventually(() => single.events, ['w/b >1']);
  await single.watcher.cancel();
  await one.put('w/b').value(2);
  await one.delete().prefix('w/');
  await eventually(() => all.events, ['w/a >1', 'w/b >1', 'w/b 1>2', 'w/a 1>', 'w/b 2>']);
  await eventually(() => deletes.events, ['w/a 1>', 'w/b 2>']);
  await Promise.all([all.watcher.cancel(), deletes.watcher.cancel()]);
});

test('leases', async () => {
  const kept = one.lease(4);
  const abandoned = one.lease(2, { autoKeepAlive: false });
  await kept.put('l/kept').value(1);
  await abandoned.put('l/abandoned').value(1);
  await sleep(6_000);
  await eventually(() => other.getAll().prefix('l/').keys(), ['l/kept']);
  const id = await kept.grant();
  const lost = once(kept, 'lost');
  await other.leaseClient.leaseRevoke({ ID: id });
  assert.ok((await lost)[0] instanceof EtcdLeaseInvalidError);
  assert.equal(await one.get('l/kept'), null);
  await assert.rejects(one.put('l/late').value(1).lease(id).exec(), EtcdLeaseInvalidError);
});

test('locks', async () => {
  const held = await one.lock('lock').acquire();
  await assert.rejects(other.lock('lock').acquire(), EtcdLockFailedError);
  await held.release();
  assert.equal(await other.lock('lock').do(() => 'next'), 'next');
  assert.equal(await one.get('lock'), null);
});

test('an election', async () => {
  const observer = await other.election('vote').observe();
  const first = one.election('vote').campaign('first');
  await once(first, 'elected');
  await eventually(() => observer.leader(), 'first');
  const second = other.election('vote').campaign('second');
  let isElected = false;
  second.on('elected', () => {
    isElected = true;
  });
  await eventually(() => one.getAll().prefix('election/vote/').count(), 2);
  await first.proclaim('still first');
  await eventually(() => observer.leader(), 'still first');
  assert.equal(isElected, false);
  await first.resign();
  await eventually(() => [isElected, observer.leader()], [true, 'second']);
  await observer.cancel();
  await second.resign();
});
