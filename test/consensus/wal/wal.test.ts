/**
 * Tests of the write-ahead log's guarantees: acknowledged writes are never lost, damaged data is never accepted, and a
 * full disk is survived.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { deflateSync } from 'node:zlib';

import test from 'ava';

import { crc32c } from '#src/base/crc32c.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';

import type { HardState } from '#src/consensus/raft/types.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import { KontikiError } from '#src/base/errors.ts';
import { encodeWalBatch, readWalRecordAt, walSegmentCrcSeed } from '#src/consensus/wal/format.ts';
import { createSimLog } from '#src/sim/log.ts';
import { repairSnapshotFile, verifySnapshotFile, writeSnapshotFile } from '#src/consensus/wal/snapshot-file.ts';
import { openWal } from '#src/consensus/wal/wal.ts';
import { createLab, type Lab, entries, metaAt, readAll, walOptions } from '#test/support/wal-lab.ts';
import { runEvents, runFor } from '#test/support/virtual.ts';
import { isLong } from '#test/sim/seeds.ts';

const hard = (commitIndex: number, currentTerm = 1): HardState => ({ currentTerm, votedFor: 'n2', commitIndex });
const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);

test('a new write-ahead log is empty, and appended entries and the hard state are recovered after a restart', async (t) => {
  const lab = createLab();
  const first = await lab.open();
  t.deepEqual(first.recovered.entries, []);
  t.deepEqual(first.recovered.hardState, { currentTerm: 0, votedFor: undefined, commitIndex: 0 });
  await lab.run(first.wal.append({ entries: entries(1, 3), hardState: hard(0) }));
  await lab.run(first.wal.append({ entries: entries(4, 4, { bytes: 5000 }), hardState: hard(3) }));
  t.is(first.wal.lastIndex, 4);
  await lab.run(first.wal.close());
  lab.crash();
  const { recovered } = await lab.open();
  t.deepEqual(recovered.entries, [...entries(1, 3), ...entries(4, 4, { bytes: 5000 })]);
  t.deepEqual(recovered.hardState, hard(3));
});

test('the write-ahead log recovers entries of every type unchanged, including entries without data', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  const written = [
    { index: 1, term: 1, type: 'noop' as const, data: new Uint8Array(0) },
    { index: 2, term: 1, type: 'configuration' as const, data: bytesOf('c') },
    { index: 3, term: 2 ** 40, type: 'command' as const, data: new Uint8Array(4097).fill(7) },
  ];
  await lab.run(wal.append({ entries: written }));
  lab.crash();
  t.deepEqual((await lab.open()).recovered.entries, written);
});

test('appends in one event-loop turn share one fsync, and appends made during that fsync share the next one', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  const before = wal.stats().syncs;
  const calls = [1, 2, 3].map((index) => wal.append({ entries: entries(index, index) }));
  await runEvents(lab.world, 1);
  calls.push(...[4, 5, 6].map((index) => wal.append({ entries: entries(index, index) })));
  await lab.run(Promise.all(calls));
  t.is(wal.stats().syncs - before, 2);
  t.true(wal.lastSyncMs > 0);
});

test('appending an entry at or below the last index replaces that entry and all later ones', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 5), hardState: hard(2) }));
  await lab.run(wal.append({ entries: entries(3, 4, { term: 2 }), hardState: hard(2, 2) }));
  t.is(wal.lastIndex, 4);
  lab.crash();
  t.deepEqual((await lab.open()).recovered.entries, [...entries(1, 2), ...entries(3, 4, { term: 2 })]);
});

test('the write-ahead log throws on an append that leaves a gap, lowers the term or commits past the last entry', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  await t.throwsAsync(wal.append({ entries: entries(2, 2) }), { message: /append at index 2 leaves a gap behind 0$/ });
  await t.throwsAsync(wal.append({ hardState: hard(9) }), { message: /past the log end 0/ });
  await lab.run(wal.append({ hardState: hard(0, 5) }));
  await t.throwsAsync(wal.append({ hardState: hard(0, 4) }), { message: /term 4 is below 5/ });
});

test('the write-ahead log recovers entries across many segments, including an entry larger than a segment', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  for (let index = 1; index <= 60; index += 1) {
    const bytes = index === 30 ? 20_000 : 700;
    await lab.run(wal.append({ entries: entries(index, index, { bytes }), hardState: hard(index) }));
  }
  t.true(wal.stats().segments > 5);
  lab.crash();
  const { recovered } = await lab.open();
  t.deepEqual(recovered.entries, [
    ...entries(1, 29, { bytes: 700 }),
    ...entries(30, 30, { bytes: 20_000 }),
    ...entries(31, 60, { bytes: 700 }),
  ]);
});

test('a snapshot replaces the entries it covers; their segments are recycled and the old contents are never recovered', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  for (let round = 0; round < 6; round += 1) {
    const base = round * 30;
    await lab.run(wal.append({ entries: entries(base + 1, base + 30, { bytes: 700 }), hardState: hard(base + 30) }));
    await lab.run(wal.saveSnapshot(metaAt(base + 25), [bytesOf('state of '), bytesOf(String(base + 25))]));
  }
  const names = await lab.run(lab.disk.list('wal'));
  t.is(names.filter((name) => name.startsWith('snapshot-')).length, 1);
  t.true(wal.stats().segments <= 2, `${wal.stats().segments} segments are held for 5 entries`);
  lab.crash();
  const { wal: next, recovered } = await lab.open();
  t.deepEqual(recovered.snapshot, metaAt(175));
  t.deepEqual(recovered.entries, entries(176, 180, { bytes: 700 }));
  const snapshot = await lab.run(next.openSnapshot());
  const content = bytesOf('state of 175');
  t.is(snapshot?.bytes, content.length);
  t.is(snapshot?.sha256, toHex(sha256(content)));
  t.deepEqual(snapshot && (await lab.run(readAll(snapshot.read()))), content);
});

test('closing the write-ahead log does not wait for files that are only being preallocated', async (t) => {
  const syncMs = 100;
  const lab = createLab(1, { syncMs });
  const { wal } = await lab.open({ segmentBytes: 16 * 1024 * 1024 });
  await lab.run(wal.append({ entries: entries(1, 1), hardState: hard(1) }));
  const began = lab.world.nowMs();
  await lab.run(wal.close());
  t.true(lab.world.nowMs() - began <= 4 * syncMs, `it took ${lab.world.nowMs() - began} ms`);
  t.deepEqual(await lab.run(lab.disk.list('wal')), ['segment-0000000000000001', 'synced']);
  t.false(lab.log.lines.some(({ level }) => level === 'warn' || level === 'error'));
  lab.crash();
  t.deepEqual((await lab.open()).recovered.entries, entries(1, 1));
});

test('spare segment files are reused after a clean shutdown but not after a crash, when one may hold the start of a segment', async (t) => {
  const lab = createLab();
  const spares = async (): Promise<string[]> =>
    (await lab.run(lab.disk.list('wal'))).filter((name) => name.startsWith('spare-'));
  const first = await lab.open();
  await lab.run(first.wal.append({ entries: entries(1, 30, { bytes: 700 }), hardState: hard(30) }));
  await lab.run(first.wal.append({ entries: entries(31, 60, { bytes: 700 }), hardState: hard(60) }));
  await lab.run(first.wal.saveSnapshot(metaAt(60), [bytesOf('state')]));
  await lab.run(first.wal.close());
  const left = await spares();
  t.true(left.length > 0 && left.every((name) => name.endsWith('.unused')), left.join());
  lab.crash('process');
  const marks: string[] = [];
  const second = await lab.open({ mark: (mark) => marks.push(mark) });
  t.is(marks.filter((mark) => mark === 'wal: spare of the last life used again').length, left.length);
  t.true((await spares()).every((name) => !name.endsWith('.unused')));
  for (let index = 61; index <= 120; index += 1)
    await lab.run(second.wal.append({ entries: entries(index, index, { bytes: 700 }), hardState: hard(index) }));
  lab.crash();
  marks.length = 0;
  const third = await lab.open({ mark: (mark) => marks.push(mark) });
  t.deepEqual(third.recovered.entries, entries(61, 120, { bytes: 700 }));
  t.false(marks.includes('wal: spare of the last life used again'));
  await lab.run(third.wal.close());
  lab.crash('process');
  await lab.open({ segmentBytes: 16_384, mark: (mark) => marks.push(mark) });
  t.false(marks.includes('wal: spare of the last life used again'), 'of another size');
});

test('a snapshot saved after a restart keeps the entries after its index and replaces the previous snapshot', async (t) => {
  const lab = createLab();
  const first = await lab.open();
  for (let index = 1; index <= 60; index += 1)
    await lab.run(first.wal.append({ entries: entries(index, index, { bytes: 700 }), hardState: hard(index) }));
  lab.crash();
  const { wal } = await lab.open();
  await lab.run(wal.append({ hardState: hard(60, 2) }));
  for (const index of [5, 10]) await lab.run(wal.saveSnapshot(metaAt(index), [bytesOf(`state at ${index}`)]));
  const saved = (await lab.run(lab.disk.list('wal'))).filter((name) => name.startsWith('snapshot-'));
  t.is(saved.length, 1);
  await lab.run(wal.compact(50));
  lab.crash();
  const { recovered } = await lab.open();
  t.deepEqual(recovered.entries, entries(11, 60, { bytes: 700 }));
  t.deepEqual(recovered.hardState, hard(60, 2));
});

test("a leader's snapshot clears a log that lacks the snapshot's last entry, and advances the commit index", async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 10), hardState: hard(4) }));
  await lab.run(wal.saveSnapshot(metaAt(7, 3), [bytesOf('x')]));
  t.is(wal.lastIndex, 7);
  lab.crash();
  const next = await lab.open();
  t.deepEqual(next.recovered.entries, [], 'entries 8 to 10 belong to another history');
  await lab.run(next.wal.append({ entries: entries(8, 8, { term: 3 }) }));
  lab.crash();
  const { recovered } = await lab.open();
  t.deepEqual(recovered.entries, entries(8, 8, { term: 3 }));
  t.is(recovered.hardState.commitIndex, 7);
});

test('saveSnapshot ignores a snapshot that is not newer, and rejects a second concurrent save with WAL_BUSY', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 10), hardState: hard(10) }));
  const first = wal.saveSnapshot(metaAt(8), [bytesOf('eight')]);
  await t.throwsAsync(wal.saveSnapshot(metaAt(9), []), { code: 'WAL_BUSY' });
  await lab.run(first);
  // The space reserved for an ignored snapshot is released, so the log can allocate a new segment again.
  wal.keepForSnapshot(2 ** 50);
  await lab.run(wal.saveSnapshot(metaAt(5), [bytesOf('five')]));
  await lab.run(wal.append({ entries: entries(11, 40, { bytes: 1000 }) }));
  t.is((await wal.openSnapshot())?.meta.index, 8);
});

test('an open snapshot can be read to the end while a newer snapshot replaces it', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 10), hardState: hard(10) }));
  await lab.run(wal.saveSnapshot(metaAt(5), [bytesOf('one'), bytesOf('two')]));
  const reader = (await wal.openSnapshot())?.read()[Symbol.asyncIterator]();
  t.deepEqual(await lab.run(reader!.next()), { done: false, value: bytesOf('one') });
  await lab.run(wal.saveSnapshot(metaAt(9), [bytesOf('new')]));
  t.deepEqual(await lab.run(reader!.next()), { done: false, value: bytesOf('two') });
});

test('opening the log directory of another cluster or node fails with WAL_FOREIGN and names both ids', async (t) => {
  const lab = createLab();
  await lab.open();
  lab.crash('process');
  await t.throwsAsync(lab.open({ clusterId: 'c2' }), { code: 'WAL_FOREIGN', message: /cluster c1.*cluster c2/ });
  await t.throwsAsync(lab.open({ nodeId: 'n7' }), { code: 'WAL_FOREIGN', message: /node n1.*node n7/ });
});

test('corruption in the middle of the log fails the start with an error that names segment, offset and index', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  for (const index of [1, 2, 3]) await lab.run(wal.append({ entries: entries(index, index, { bytes: 400 }) }));
  await lab.run(wal.close());
  // Remove the `synced` marker file: the intact batch after the damage is enough to prove corruption.
  await lab.run(lab.disk.remove('wal/synced'));
  // The segment holds the header sector, the first batch (the hard state), then batches of one sector each.
  lab.disk.flipBit('wal/segment-0000000000000001', 3 * 512 + 100);
  lab.crash('process');
  await t.throwsAsync(lab.open(), {
    code: 'WAL_CORRUPT',
    message: /segment-0000000000000001 is damaged at offset 1536, index 2: .*batch 4 behind it/,
  });
});

test('corruption in the last batch is detected because the synced marker records that batch as durable', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  for (const index of [1, 2, 3]) await lab.run(wal.append({ entries: entries(index, index, { bytes: 400 }) }));
  await lab.run(wal.close());
  lab.disk.flipBit('wal/segment-0000000000000001', 4 * 512 + 100);
  lab.crash('process');
  await t.throwsAsync(lab.open(), { code: 'WAL_CORRUPT', message: /index 3: batch 4 up to index 3 was on the disk/ });
});

test('a damaged first batch of a segment is corruption, not a torn tail, because it was synced before the segment file got its name', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  const before = wal.stats().segments;
  for (let index = 1; wal.stats().segments === before; index += 1)
    await lab.run(wal.append({ entries: entries(index, index, { bytes: 700 }) }));
  // The power fails before the `synced` marker is updated.
  lab.crash();
  const segment = `wal/segment-${String(before + 1).padStart(16, '0')}`;
  lab.disk.flipBit(segment, 512 + 100);
  lab.crash('process');
  await t.throwsAsync(lab.open(), { code: 'WAL_CORRUPT', message: /its first batch is damaged/ });
});

test('an append larger than the batch size limit is written as a batch of its own', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  const large = entries(1, 1, { bytes: 9 * 1024 * 1024 });
  await lab.run(Promise.all([wal.append({ entries: large }), wal.append({ entries: entries(2, 2) })]));
  lab.crash();
  t.is((await lab.open()).recovered.entries.length, 2);
});

test('recovery marks the last batch as synced even without a further append, so later damage to it is not taken for a torn tail', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  for (const index of [1, 2, 3]) await lab.run(wal.append({ entries: entries(index, index, { bytes: 400 }) }));
  lab.crash();
  await lab.open();
  await runFor(lab.world, 200);
  lab.crash();
  lab.disk.flipBit('wal/segment-0000000000000001', 4 * 512 + 100);
  lab.crash('process');
  await t.throwsAsync(lab.open(), { code: 'WAL_CORRUPT', message: /index 3: batch 4 up to index 3 was on the disk/ });
});

for (const restarts of [false, true])
  test(`the log stays consistent when its last write is lost at any point while a snapshot is saved${restarts ? ', also after a restart' : ''}`, async (t) => {
    const segment = 'wal/segment-0000000000000001';
    for (let events = 0, isSaved = false; !isSaved; events += 1) {
      const lab = createLab();
      const { wal } = await lab.open();
      await lab.run(wal.append({ entries: entries(1, 9), hardState: hard(9) }));
      await lab.run(wal.saveSnapshot(metaAt(3), [bytesOf('older')]));
      await lab.run(wal.append({ hardState: hard(9) }));
      const saving = { isDone: false };
      wal.saveSnapshot(metaAt(6), [bytesOf('newer')]).then(
        () => (saving.isDone = true),
        () => undefined, // The process was killed.
      );
      await runEvents(lab.world, events);
      isSaved = saving.isDone;
      lab.crash('process');
      if (restarts) {
        await lab.open();
        lab.crash('process');
      }
      // Remove the `synced` marker, because a missing write that the marker records counts as corruption, not as a lost
      // write.
      await lab.run(lab.disk.remove('wal/synced'));
      const bytes = await lab.run((await lab.run(lab.disk.open(segment))).read(0, 8192));
      lab.disk.flipBit(
        segment,
        bytes.findLastIndex((byte) => byte !== 0),
      );
      lab.crash('process');
      const { snapshot, entries: kept } = (await lab.open()).recovered;
      t.deepEqual(kept, entries((snapshot?.index ?? 0) + 1, 9), `killed after ${events} events`);
    }
  });

for (const [how, disturb] of Object.entries({
  'the sync of its note fails': async (lab: Lab, append: () => Promise<void>) => {
    await append();
    lab.disk.faults.failSyncs = 6;
  },
  'the note before it is still being written': async (lab: Lab, append: () => Promise<void>) => {
    lab.disk.faults.syncDelayMs = 500;
    await runFor(lab.world, 120);
    lab.disk.faults.syncDelayMs = 0;
    await append();
  },
}))
  test(`the synced marker eventually records the last batch, even when ${how}`, async (t) => {
    const lab = createLab();
    const { wal } = await lab.open();
    const append = (index: number) => lab.run(wal.append({ entries: entries(index, index, { bytes: 400 }) }));
    for (const index of [1, 2]) await append(index);
    await disturb(lab, () => append(3));
    await runFor(lab.world, 5000);
    lab.crash();
    lab.disk.flipBit('wal/segment-0000000000000001', 4 * 512 + 100);
    lab.crash('process');
    await t.throwsAsync(lab.open(), { code: 'WAL_CORRUPT', message: /batch 4 up to index 3 was on the disk/ });
  });

test('repeated failures to write the synced marker are reported as a node problem until a write succeeds', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 1) }));
  lab.disk.faults.failSyncs = 1000;
  await runFor(lab.world, 10_000);
  t.like(lab.log.problems.list(), [{ part: 'log-end' }]);
  lab.disk.faults.failSyncs = 0;
  await runFor(lab.world, 2000);
  t.deepEqual(lab.log.problems.list(), []);
});

test('a flipped bit in a header, record or older segment is either detected or does not affect recovery', async (t) => {
  for (let seed = 1; seed <= 60; seed += 1) {
    const lab = createLab(seed);
    const { wal } = await lab.open();
    for (let i = 1; i <= 25; i += 1) {
      await lab.run(wal.append({ entries: entries(i, i, { bytes: 600 }), hardState: hard(i) }));
    }
    await lab.run(wal.close());
    const segment = `wal/segment-${String(1 + lab.prng.below(3)).padStart(16, '0')}`;
    lab.disk.flipBit(segment, lab.prng.below(8192), lab.prng.below(8));
    lab.crash('process');
    const outcome = await lab.open().catch((error: unknown) => error);
    if (outcome instanceof Error) t.like(outcome, { code: 'WAL_CORRUPT' }, `seed ${seed}: ${outcome.message}`);
    else t.is((outcome as Awaited<ReturnType<typeof lab.open>>).recovered.entries.length, 25, `seed ${seed}`);
  }
});

test('saveSnapshot rejects and discards data that does not match the offered checksum, but keeps an interrupted transfer', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  const whole = [bytesOf('one'), bytesOf('two')];
  const offer = { bytes: 6, sha256: toHex(sha256(bytesOf('onetwo'))) };
  async function* cut(): AsyncGenerator<Uint8Array> {
    yield await Promise.resolve(whole[0]!);
    throw new Error('the link was lost');
  }
  await t.throwsAsync(lab.run(wal.saveSnapshot(metaAt(5), cut(), offer)), { message: 'the link was lost' });
  const kept = await lab.run(wal.partialSnapshot(offer));
  t.is(kept.bytes, 3);
  t.deepEqual(await lab.run(readAll(kept.read())), bytesOf('one'));
  const wrong = { code: 'WAL_SNAPSHOT_MISMATCH', message: /offered as 6 bytes with SHA-256 .*, and 6 bytes with/ };
  await t.throwsAsync(lab.run(wal.saveSnapshot(metaAt(5), [whole[0]!, bytesOf('xxx')], offer)), wrong);
  t.is((await lab.run(wal.partialSnapshot(offer))).bytes, 0);
  await lab.run(wal.saveSnapshot(metaAt(5), whole, offer));
  t.is((await wal.openSnapshot())?.sha256, offer.sha256);
  t.false((await lab.run(lab.disk.list('wal'))).some((name) => name.startsWith('partial-')));
});

test('repairSnapshotFile repairs a flipped bit in a block header of a snapshot file', async (t) => {
  const { disk, run } = createLab();
  const sizes = [256 * 1024, 256 * 1024, 1000];
  const blocks = sizes.map((size, n) => new Uint8Array(size).map((_, i) => i * 7 + n));
  const facts = await run(writeSnapshotFile(disk, 'x', blocks));
  for (let block = 0, at = 0; block < sizes.length; at += 8 + sizes[block]!, block += 1) {
    // Flip at least one bit of each byte.
    for (let bit = 0; bit < 64; bit += isLong ? 1 : 7) {
      disk.flipBit('x', at + (bit >> 3), bit & 7);
      t.true(await run(repairSnapshotFile(disk, 'x', facts)), `bit ${bit} in front of block ${block}`);
    }
  }
  await run(verifySnapshotFile(disk, 'x', facts));
});

test('reading a damaged snapshot fails with WAL_CORRUPT, and a missing snapshot file fails the start', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 9), hardState: hard(9) }));
  await lab.run(wal.saveSnapshot(metaAt(9), [bytesOf('the state')]));
  await lab.run(wal.close());
  const file = (await lab.run(lab.disk.list('wal'))).find((name) => name.startsWith('snapshot-')) ?? '';
  lab.disk.flipBit(`wal/${file}`, 12);
  lab.crash('process');
  const snapshot = await (await lab.open()).wal.openSnapshot();
  await t.throwsAsync(lab.run(readAll(snapshot!.read())), { code: 'WAL_CORRUPT', message: /snapshot/ });
  await lab.run(lab.disk.remove(`wal/${file}`));
  lab.crash('process');
  await t.throwsAsync(lab.open(), { code: 'WAL_CORRUPT', message: /the file is missing/ });
});

test('on a full disk an append fails with DISK_FULL, earlier entries are kept, and appends resume when space is free', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  lab.disk.faults.full = true;
  let index = 0;
  const refused = await (async () => {
    for (;;) {
      try {
        await lab.run(wal.append({ entries: entries(index + 1, index + 1, { bytes: 700 }) }));
      } catch (error) {
        return error;
      }
      index += 1;
    }
  })();
  t.like(refused, { code: 'DISK_FULL', retry: 'later' });
  t.is(wal.lastIndex, index);
  lab.disk.faults.full = false;
  await lab.run(wal.append({ entries: entries(index + 1, index + 1, { bytes: 700 }) }));
  lab.crash();
  t.deepEqual((await lab.open()).recovered.entries, entries(1, index + 1, { bytes: 700 }));
});

const noSpace = new KontikiError('DISK_FULL', 'no space left on this copy-on-write file system', 'later');

test('on a full copy-on-write file system, a failed segment creation leaks no open file and leaves no extra file', async (t) => {
  const lab = createLab();
  const { disk } = lab;
  let held = 0;
  let isFull = false;
  const open = disk.open.bind(disk);
  disk.open = async (path, options) => {
    const file = await open(path, options);
    held += 1;
    const write = (offset: number, chunks: Uint8Array[]): Promise<void> =>
      isFull ? Promise.reject(noSpace) : file.write(offset, chunks);
    return { ...file, write, close: () => ((held -= 1), file.close()) };
  };
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 8, { bytes: 700 }) }));
  await runFor(lab.world, 100); // The next spare file is created.
  const heldBefore = held;
  const names = await lab.run(disk.list('wal'));
  isFull = true;
  for (let i = 0; i < 5; i += 1)
    await t.throwsAsync(lab.run(wal.append({ entries: entries(9, 16, { bytes: 700 }) })), { code: 'DISK_FULL' });
  t.is(held, heldBefore);
  t.true((await lab.run(disk.list('wal'))).length <= names.length);
  isFull = false;
  await lab.run(wal.append({ entries: entries(9, 16, { bytes: 700 }) }));
  lab.crash();
  t.is((await lab.open()).recovered.entries.length, 16);
});

test('a failed directory sync for a new segment fails the append and loses no acknowledged entry, even if the disk is full', async (t) => {
  const lab = createLab();
  const { disk } = lab;
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 6, { bytes: 700 }) }));
  const sync = disk.syncDirectory.bind(disk);
  disk.syncDirectory = () => Promise.reject(noSpace);
  await t.throwsAsync(lab.run(wal.append({ entries: entries(7, 12, { bytes: 700 }) })));
  disk.syncDirectory = sync;
  const [next] = await lab.run(Promise.allSettled([wal.append({ entries: entries(7, 7, { term: 2 }) })]));
  lab.crash('process');
  const { recovered } = await lab.open();
  if (next?.status === 'fulfilled') t.is(recovered.entries.at(-1)?.term, 2, 'it was acknowledged');
  t.deepEqual(recovered.entries.slice(0, 6), entries(1, 6, { bytes: 700 }));
});

test('when creating a file needs free space (XFS), the reserve file is deleted so that a snapshot can be saved', async (t) => {
  const lab = createLab();
  const { disk } = lab;
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 9), hardState: hard(9) }));
  const open = disk.open.bind(disk);
  disk.open = async (path, options) => {
    if (options?.create === true && (await disk.exists('wal/reserve'))) throw noSpace;
    return await open(path, options);
  };
  await lab.run(wal.saveSnapshot(metaAt(9), [bytesOf('the state')]));
  t.is(wal.snapshotIndex, 9);
});

test('the reserve file is incompressible, so it also reserves its space on compressing file systems', async (t) => {
  const lab = createLab();
  await lab.open();
  const reserve = await lab.run(lab.disk.open('wal/reserve'));
  const bytes = await lab.run(reserve.read(0, await lab.run(reserve.size())));
  t.is(bytes.length, 8192);
  t.true(deflateSync(bytes).length >= 8192);
});

test('appends queued behind one that failed on a full disk are rejected too, even if they would fit', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  lab.disk.faults.full = true;
  const calls = [wal.append({ entries: entries(1, 1, { bytes: 20_000 }) })];
  await runEvents(lab.world, 1);
  calls.push(wal.append({ entries: entries(2, 2) }));
  for (const { status } of await lab.run(Promise.allSettled(calls))) t.is(status, 'rejected');
  t.is(wal.lastIndex, 0);
  t.is(wal.stats().queuedBytes, 0);
  await runFor(lab.world, 100);
  lab.crash();
  t.deepEqual((await lab.open()).recovered.entries, []);
});

test('appends queued for a stalled disk are limited by total bytes, and further ones fail with WAL_BUSY', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  lab.disk.faults.syncDelayMs = Infinity;
  const [large] = entries(1, 1, { bytes: 8 * 1024 * 1024 });
  for (let index = 1; index <= 8; index += 1) void wal.append({ entries: [{ ...large!, index }] });
  await t.throwsAsync(wal.append({ entries: [{ ...large!, index: 9 }] }), { code: 'WAL_BUSY' });
});

test('the reserve file lets a snapshot be saved on a full disk, which frees space for the log', async (t) => {
  const lab = createLab(1, { capacityBytes: 60_000 });
  const { wal } = await lab.open();
  let index = 0;
  const append = (): Promise<void> =>
    lab.run(wal.append({ entries: entries(index + 1, index + 1, { bytes: 700 }), hardState: hard(index + 1) }));
  await t.throwsAsync(
    (async () => {
      for (;;) {
        await append();
        index += 1;
      }
    })(),
    { code: 'DISK_FULL' },
  );
  await lab.run(wal.saveSnapshot(metaAt(index), [new Uint8Array(3000)]));
  for (let i = 0; i < 8; i += 1) {
    await append();
    index += 1;
  }
  lab.crash();
  t.is((await lab.open()).recovered.entries.length, 8);
});

test('after a failed fsync all appends fail with WAL_FAILED, and a restart recovers what is on disk', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  await lab.run(wal.append({ entries: entries(1, 3) }));
  lab.disk.faults.failSyncs = 1;
  const first = wal.append({ entries: entries(4, 4) });
  const second = wal.append({ entries: entries(5, 5) });
  const outcomes = await lab.run(Promise.allSettled([first, second]));
  for (const one of outcomes) t.like(one, { status: 'rejected', reason: { code: 'WAL_FAILED' } });
  await t.throwsAsync(wal.append({ entries: entries(4, 4) }), { code: 'WAL_FAILED', message: /restart this node/ });
  t.true(wal.stats().failed);
  lab.crash();
  const { recovered } = await lab.open();
  t.deepEqual(recovered.entries.slice(0, 3), entries(1, 3));
});

test('entries recovered by a restart after a failed fsync survive a later power failure', async (t) => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const lab = createLab(seed);
    const { wal } = await lab.open();
    await lab.run(wal.append({ entries: entries(1, 1) }));
    lab.disk.faults.failSyncs = 1;
    await t.throwsAsync(lab.run(wal.append({ entries: entries(2, 2, { bytes: 3000 }) })));
    // Only the process crashes, so the page cache still serves data that never reached the disk.
    lab.crash('process');
    const second = await lab.open();
    const read = second.recovered.entries.length;
    await lab.run(second.wal.append({ entries: entries(read + 1, read + 1) }));
    lab.crash('power');
    t.is((await lab.open()).recovered.entries.length, read + 1, `seed ${seed}`);
  }
});

test("the write-ahead log's statistics show a hanging fsync while it hangs", async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  lab.disk.faults.syncDelayMs = 5000;
  const pending = wal.append({ entries: entries(1, 1) });
  await runFor(lab.world, 1000);
  t.is(typeof wal.stats().syncSinceMs, 'number');
  await lab.run(pending);
  t.true(wal.lastSyncMs >= 5000);
  t.is(wal.stats().syncSinceMs, undefined);
});

test('crc32c and sha256 match their published test vectors, also when computed incrementally', (t) => {
  const digits = bytesOf('123456789');
  t.is(crc32c(digits), 0xe3069283, 'RFC 3720 appendix B.4 polynomial, the usual check value');
  t.is(crc32c(digits.subarray(4), crc32c(digits.subarray(0, 4))), 0xe3069283);
  const million = new Uint8Array(1_000_000).fill(0x61);
  t.is(
    toHex(sha256(million)),
    'cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0',
    'FIPS 180 long vector',
  );
});

test('old records in a recycled segment file never pass the checksum of the new segment, even when aligned', (t) => {
  const [old, fresh] = [1, 2].map((segmentId) => walSegmentCrcSeed({ segmentId, clusterId: 'c1', nodeId: 'n1' }));
  const records = entries(1, 2).map((entry) => ({ type: 'entry' as const, entry }));
  const batch = encodeWalBatch(records, { seed: old!, epoch: 1, previous: 0 });
  const segment = new Uint8Array(batch.chunks.flatMap((chunk) => [...chunk]));
  t.is(segment.length, batch.bytes);
  t.is(readWalRecordAt(segment, 0, old!)?.epoch, 1);
  t.is(readWalRecordAt(segment, 0, fresh!), undefined);
});

test('the write-ahead log appends, saves a snapshot and recovers on the real file system', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-wal-'));
  t.teardown(() => rm(root, { recursive: true }));
  const disk = createDisk(root);
  const options = { ...walOptions({ disk, log: createSimLog({ monotonicMs: () => 0 }) }), segmentBytes: 64 * 1024 };
  const { wal } = await openWal(options);
  for (let base = 0; base < 200; base += 20) {
    await wal.append({ entries: entries(base + 1, base + 20, { bytes: 5000 }), hardState: hard(base + 20) });
    await wal.saveSnapshot(metaAt(base + 10), [bytesOf(`state of ${base + 10}`)]);
  }
  t.true(wal.stats().segments <= 3);
  await wal.close();
  await t.throwsAsync(wal.append({ hardState: hard(200, 2) }), { code: 'WAL_CLOSED' });
  const again = await openWal(options);
  t.deepEqual(again.recovered.entries, entries(191, 200, { bytes: 5000 }));
  t.deepEqual(await readAll((await again.wal.openSnapshot())!.read()), bytesOf('state of 190'));
  await again.wal.close();
});
