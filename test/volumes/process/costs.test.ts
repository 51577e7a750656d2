/**
 * Counts what requests cost a copy on the real disk: the calls to other threads, the system calls that they make, and the
 * bytes. A count that rises makes every commit or backup slower.
 */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createChecksumPageCache } from '#src/volumes/process/checksums/checksum-file.ts';
import { sparseWritesOf } from '#src/volumes/process/snapshots/extents.ts';
import { createLinuxVolumeStoragePorts } from '#src/volumes/process/linux.ts';
import { LocalVolumeCopy } from '#src/volumes/process/copies/local-copy.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { type MessageToVolumeCopy, VOLUME_REGION_BYTES as MIB } from '#src/volumes/replication/messages.ts';

const KIB = 1024;
const REGIONS = 16;
/** Every other region, so that the copy marks none in advance. */
const SCATTERED = Array.from({ length: REGIONS / 2 }, (_, index) => 2 * index * MIB + 64 * KIB);
const NOTHING = { hops: 0, reads: 0, writes: 0, syncs: 0, readBytes: 0, writtenBytes: 0 };

/** Opens a copy whose regions are all written, with the mark 1. */
async function openCopy(t: ExecutionContext) {
  const root = mkdtempSync(join(tmpdir(), 'kt-costs-'));
  const folder = join(root, 'copies', 'v');
  const storage = await createLinuxVolumeStoragePorts(createClock());
  let counts = { ...NOTHING };
  const disk: VolumeDisk = {
    ...storage.disk,
    write(calls, done) {
      counts.hops += 1;
      for (const call of calls) {
        counts['isSync' in call ? 'syncs' : 'writes'] += 1;
        counts.writtenBytes += 'data' in call ? call.data.length : 0;
      }
      storage.disk.write(calls, done);
    },
    canSyncWithWrites: () => true,
    // The files have no cached reads, so that all reads are counted.
    async open(path, mode) {
      const file = await storage.disk.open(path, mode);
      const read = file.read.bind(file);
      const sync = file.sync.bind(file);
      file.read = (into, at, done) => {
        counts.hops += 1;
        counts.reads += 1;
        counts.readBytes += into.length;
        read(into, at, done);
      };
      file.sync = (done) => {
        counts.hops += 1;
        counts.syncs += 1;
        sync(done);
      };
      return file;
    },
  };
  let changed = Promise.withResolvers<void>();
  const copy = await LocalVolumeCopy.open(
    { ...storage, disk },
    {
      folder,
      bytes: REGIONS * MIB,
      incarnation: '',
      checksumPages: createChecksumPageCache(),
      holders: { nodesWith: () => [], readRegion: () => ReadableStream.from([]) },
      changed: () => changed.resolve(),
      log: (message) => t.fail(message),
    },
  );
  t.teardown(async () => {
    await copy.close();
    rmSync(root, { recursive: true });
  });
  const send = (message: object): Promise<unknown> =>
    new Promise((resolve) =>
      copy.receive('w', { generation: 1, session: 1, id: 1, ...message } as MessageToVolumeCopy, resolve),
    );
  const write = (mark: number, at: number, length: number): Promise<unknown> =>
    send({ type: 'write', mark, at, length, data: Buffer.alloc(length, mark) });
  await send({ type: 'hello' });
  for (let region = 0; region < REGIONS; region += 1) await write(1, region * MIB, MIB);
  return {
    copy,
    send,
    write,
    heldSnapshots: () => readdirSync(join(folder, 'cuts')),
    snapshot: (name: string, mark: number) =>
      send({ type: 'settle', syncedMark: mark - 1, hot: 0, data: Buffer.from(JSON.stringify({ name, revision: 1 })) }),
    release: async (id: string, mark: number): Promise<void> => {
      changed = Promise.withResolvers();
      copy.snapshots.learn({ revision: 1, snapshots: [{ id, mark, isReleased: true }] } as VolumeRecord);
      await changed.promise;
    },
    costOf: async (work: () => Promise<unknown>): Promise<typeof NOTHING> => {
      counts = { ...NOTHING };
      await work();
      return { ...counts };
    },
  };
}

test('the costs of a read, a write, a flush and a commit do not rise', async (t) => {
  const { send, write, costOf } = await openCopy(t);
  await write(2, 0, 4 * KIB);
  t.deepEqual(await costOf(() => send({ type: 'read', at: 0, length: 4 * KIB })), {
    ...NOTHING,
    hops: 1,
    reads: 1,
    readBytes: 4096,
  });
  // The block between the two halves of its checksum, and then the progress.
  t.deepEqual(await costOf(() => write(2, 0, 4 * KIB)), { ...NOTHING, hops: 1, writes: 4, writtenBytes: 4224 });
  // The first flush follows many writes, so its progress is written separately.
  const flush = { ...NOTHING, writes: 1, syncs: 1, writtenBytes: 96 };
  t.deepEqual(await costOf(() => send({ type: 'flush' })), { ...flush, hops: 2 });
  t.deepEqual(await costOf(() => send({ type: 'flush' })), { ...flush, hops: 1 });
  const commit = (): Promise<unknown> => {
    const data = Buffer.alloc(4 * KIB, 2);
    for (const at of [0, 64 * KIB]) void send({ type: 'write', mark: 2, at, length: data.length, data, mayWait: true });
    return send({ type: 'flush' });
  };
  t.deepEqual(await costOf(commit), { ...NOTHING, hops: 1, writes: 7, syncs: 1, writtenBytes: 8352 });
  // A region's new mark is synced first.
  t.deepEqual(await costOf(() => write(2, 8 * MIB, 4 * KIB)), {
    ...NOTHING,
    hops: 2,
    writes: 6,
    syncs: 1,
    writtenBytes: 4744,
  });
});

test('a write that waits for a flush begins at once when the copy is hurried', async (t) => {
  const { copy, send, write, costOf } = await openCopy(t);
  await write(2, 0, 4 * KIB);
  const message = { type: 'write', mark: 2, at: 0, length: KIB * 4, data: Buffer.alloc(4 * KIB), mayWait: true };
  // No timer can fire between these two counts.
  t.like(await costOf(() => Promise.resolve(void send(message))), { hops: 0 });
  t.like(await costOf(() => Promise.resolve(copy.hurry())), { hops: 1 });
});

test('scattered writes cost twice their bytes more under a snapshot, and nothing more between backups', async (t) => {
  const { copy, write, snapshot, release, costOf, heldSnapshots } = await openCopy(t);
  const scatter = (mark: number) =>
    costOf(async () => {
      for (const at of SCATTERED) await write(mark, at, 8 * KIB);
    });
  const usual = await scatter(2);
  await snapshot('backup-1', 4);
  const held = await scatter(4);
  t.is(held.writtenBytes - usual.writtenBytes, 2 * SCATTERED.length * 8 * KIB);
  await snapshot('backup-2', 6);
  await release('backup-2', 6);
  await write(6, MIB, 4 * KIB);
  await write(7, MIB, 4 * KIB);
  t.deepEqual(copy.snapshots.names, ['backup-2']);
  const between = await scatter(8);
  t.is(between.writtenBytes, usual.writtenBytes);
  await copy.close();
  t.deepEqual(heldSnapshots(), []);
});

test('a backup reads the blocks that have changed, and a page of checksums for each of their regions', async (t) => {
  const { copy, write, snapshot, release, costOf } = await openCopy(t);
  await snapshot('backup-1', 3);
  await release('backup-1', 3);
  for (const at of SCATTERED) await write(3, at, 8 * KIB);
  await snapshot('backup-2', 5);
  const pieces: number[][] = [];
  const { readBytes } = await costOf(async () => {
    for await (const { offset, bytes } of copy.snapshots.read('backup-2', { name: 'backup-1', mark: 3 }))
      pieces.push([offset, bytes.length, bytes[0]!]);
  });
  t.deepEqual(
    pieces,
    SCATTERED.map((at) => [at, 8 * KIB, 3]),
  );
  t.is(readBytes, SCATTERED.length * 12 * KIB);
});

test('a backup whose volume is deleted while it reads fails, and reports no block as lost', async (t) => {
  const { copy, snapshot } = await openCopy(t);
  await snapshot('backup-1', 3);
  const readAll = async (): Promise<void> => {
    let closed: Promise<void> | undefined;
    for await (const { isLost } of copy.snapshots.read('backup-1', undefined, { reportsLost: true })) {
      t.is(isLost, undefined);
      await (closed ??= copy.close());
    }
  };
  await t.throwsAsync(readAll, { code: 'VOLUME_CLOSED' });
});

test('sparse writes cover content whose length is no multiple of 64 KiB', (t) => {
  const content = Buffer.concat([Buffer.alloc(64 * KIB), Buffer.alloc(68 * KIB, 1)]);
  const writes = sparseWritesOf(undefined as never, MIB, content).map(({ file: _file, ...write }) => write);
  t.deepEqual(writes, [
    { at: MIB, zeros: 64 * KIB },
    { at: MIB + 64 * KIB, data: content.subarray(64 * KIB) },
  ]);
});
