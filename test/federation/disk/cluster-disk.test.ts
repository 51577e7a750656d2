import test from 'ava';

import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import {
  openStoreBackedDisk,
  storeBackedDiskRemovalOps,
  type StoreBackedDisk,
} from '#src/federation/disk/cluster-disk.ts';
import { diskContract } from '#test/base/ports/contracts/disk.ts';
import { memoryReplica, type MemoryReplica } from '#test/support/memory-replica.ts';

const PREFIX = '/kontiki/federation/disk/';
const text = (value: string): Uint8Array => new TextEncoder().encode(value);
const read = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

function open(
  { proposer, reader }: MemoryReplica,
  term = 1,
  isLate?: (path: string) => boolean,
): Promise<StoreBackedDisk> {
  const late = isLate === undefined ? {} : { isLate };
  return openStoreBackedDisk({ proposer, reader, term, prefix: PREFIX, ...late });
}

diskContract(test, 'cluster disk', async () => ({ disk: await open(memoryReplica()), run: (promise) => promise }), {
  isDirectory: false,
});

test("when a new leader opens the federation's store-backed disk, it finds only the data that was synced", async (t) => {
  const cluster = memoryReplica();
  const disk = await open(cluster);
  await disk.makeDirectory('log');
  const file = await disk.open('log/a', { create: true });
  await file.write(0, [text('kept')]);
  await file.sync();
  await file.write(4, [text(' lost')]);
  const again = await open(cluster);
  t.deepEqual(await again.list('log'), ['a']);
  t.is(read(await (await again.open('log/a')).read(0, 99)), 'kept');
});

test("a deposed leader cannot write to the federation's store-backed disk", async (t) => {
  const cluster = memoryReplica();
  const disk = await open(cluster);
  const file = await disk.open('vote', { create: true });
  await file.write(0, [text('for me')]);
  cluster.setTerm(2);
  const { revision } = cluster.store;
  await t.throwsAsync(file.sync(), { code: 'DISK_LOCKED', message: /no longer leads the cluster in term 1/ });
  t.is(cluster.store.revision, revision);
  await t.throwsAsync(open(cluster), { code: 'DISK_LOCKED' });
  await t.throwsAsync(file.write(0, [text('x')]), { code: 'DISK_IO' }, 'the disk stays failed');
});

test("an earlier handle of the federation's store-backed disk cannot write after the disk is reopened in the same term", async (t) => {
  const cluster = memoryReplica();
  const former = await open(cluster);
  t.true(await former.isHeld());
  const first = await former.open('a', { create: true });
  const disk = await open(cluster);
  const second = await disk.open('a', { create: true });
  t.true(await disk.isHeld());
  t.false(await former.isHeld());
  await first.write(0, [text('first')]);
  await t.throwsAsync(first.sync(), { code: 'DISK_LOCKED' });
  await second.write(0, [text('second')]);
  await second.sync();
  t.is(read(await (await (await open(cluster)).open('a')).read(0, 99)), 'second');
});

test("after random writes, truncations, renames and reopenings, a file on the federation's store-backed disk matches a plain byte array", async (t) => {
  const cluster = memoryReplica({ keepsLog: false });
  let disk = await open(cluster);
  let expected = new Uint8Array(0);
  let seed = 1;
  const below = (bound: number): number => {
    seed = (seed * 48_271) % 2_147_483_647;
    return seed % bound;
  };
  let name = 'a';
  let file = await disk.open(name, { create: true });
  for (let step = 0; step < 600; step += 1) {
    const offset = below(20_000);
    const length = below(4) === 0 ? below(9000) : below(200);
    const bytes = below(5) === 0 ? new Uint8Array(length) : Uint8Array.from({ length }, () => below(256));
    if (length > 0) {
      const size = Math.max(expected.length, offset + length);
      const grown = new Uint8Array(size);
      grown.set(expected);
      grown.set(bytes, offset);
      expected = grown;
      await file.write(offset, [bytes]);
    }
    if (below(40) === 0) {
      const size = below(20_000);
      const cut = new Uint8Array(size);
      cut.set(expected.subarray(0, size));
      expected = cut;
      await file.truncate(size);
    }
    if (below(3) === 0) await file.sync();
    if (below(20) === 0) {
      await file.sync();
      const next = name === 'a' ? 'b' : 'a';
      await disk.rename(name, next);
      await disk.syncDirectory('');
      name = next;
      disk = await open(cluster);
      file = await disk.open(name);
    }
    t.true(Buffer.from(expected).equals(await file.read(0, 50_000)), `step ${step}`);
  }
});

test("an append to the federation's store-backed disk proposes little more than its own bytes, and zeros are not stored", async (t) => {
  const cluster = memoryReplica();
  let bytes = 0;
  const proposer: MemoryReplica['proposer'] = {
    propose: (transactions, options) => {
      for (const { operations } of transactions)
        for (const operation of operations) if (operation.type === 'put') bytes += operation.head.length;
      return cluster.proposer.propose(transactions, options);
    },
  };
  const disk = await openStoreBackedDisk({ proposer, reader: cluster.reader, term: 1, prefix: PREFIX });
  const file = await disk.open('segment', { create: true });
  await file.write(0, [new Uint8Array(65_536)]);
  await file.sync();
  t.true(bytes < 200, `${bytes} bytes for a file of zeros`);
  for (let entry = 0; entry < 20; entry += 1) {
    bytes = 0;
    const sector = new Uint8Array(512);
    sector.set(text('an entry of thirty characters!'));
    await file.write(512 * entry, [sector]);
    await file.sync();
    t.is(bytes, 30);
  }
});

test("on the federation's store-backed disk, a file whose sync may be deferred is committed with the next sync of another file", async (t) => {
  const cluster = memoryReplica();
  const disk = await open(cluster, 1, (path) => path === 'note');
  const note = await disk.open('note', { create: true });
  const log = await disk.open('log', { create: true });
  const { proposed } = cluster.counts;
  await note.write(0, [text('up to 1')]);
  await note.sync();
  t.is(cluster.counts.proposed, proposed);
  await log.write(0, [text('2')]);
  await log.sync();
  t.is(cluster.counts.proposed, proposed + 1);
  t.is(read(await (await (await open(cluster)).open('note')).read(0, 99)), 'up to 1');
});

test("removing a file or all of the federation's store-backed disk leaves none of its keys in the store", async (t) => {
  const cluster = memoryReplica();
  const disk = await open(cluster);
  const keys = (): string[] =>
    cluster.store.range({ from: PREFIX, to: `${PREFIX}~`, ...UNLIMITED_RANGE_READ }).items.map(({ key }) => key);
  const file = await disk.open('a', { create: true });
  await file.write(0, [new Uint8Array(2_000_000).fill(7)]);
  await file.sync();
  t.true(keys().length > 400);
  await disk.remove('a');
  await disk.syncDirectory('');
  t.deepEqual(keys(), [`${PREFIX}owner`]);
  await file.write(0, [text('nameless')]);
  await file.sync();
  t.deepEqual(keys(), [`${PREFIX}owner`], 'a handle outlives the name, and is kept nowhere');
  cluster.apply([{ conditions: [], operations: storeBackedDiskRemovalOps(cluster.store, PREFIX) }]);
  t.deepEqual(keys(), []);
});

test("the federation's store-backed disk rejects writes when it is full, and accepts them again after a file is removed", async (t) => {
  const disk = await open(memoryReplica({ keepsLog: false }));
  const file = await disk.open('a', { create: true });
  const free = await disk.freeBytes();
  const part = new Uint8Array(8 * 1024 * 1024).fill(1);
  await t.throwsAsync(
    async () => {
      for (let at = 0; at <= free; at += part.length) await file.write(at, [part]);
    },
    { code: 'DISK_FULL' },
  );
  await disk.remove('a');
  await file.close();
  t.is(await disk.freeBytes(), free);
  const next = await disk.open('b', { create: true });
  await next.write(0, [part]);
  t.true((await disk.freeBytes()) < free);
});
