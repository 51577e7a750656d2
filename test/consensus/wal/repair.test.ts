/**
 * Tests the repair of a damaged write-ahead log that other members can refill: which entries are trusted, which files
 * are set aside, and when repair must be refused.
 */
import test from 'ava';
import type { RaftConfiguration, RaftEntry } from '#src/consensus/raft/types.ts';
import { encodeConfiguration } from '#src/consensus/raft/configuration.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createLab, entries, metaAt, type Lab } from '#test/support/wal-lab.ts';
import { decodeWalRecord, encodeWalBatch, readWalRecordAt } from '#src/consensus/wal/format.ts';
import type { WalOptions } from '#src/consensus/wal/wal.ts';
import { runFor } from '#test/support/virtual.ts';

const REPAIR: Partial<WalOptions> = { repair: { distrustSnapshots: false } };
const configuration = (voters: string[]): RaftConfiguration => ({
  voters,
  votersOutgoing: [],
  learners: [],
  addresses: {},
});

/**
 * Writes a log whose entry 1 is the configuration and whose other entries are commands. Each append carries the term
 * and vote, as the replica's do.
 */
async function written(lab: Lab, options: { last: number; voters?: string[]; bytes?: number }): Promise<void> {
  const { wal } = await lab.open();
  const first: RaftEntry = {
    index: 1,
    term: 1,
    type: 'configuration',
    data: encodeConfiguration(configuration(options.voters ?? ['n1', 'n2', 'n3'])),
  };
  await lab.run(wal.append({ entries: [first], hardState: { currentTerm: 1, votedFor: 'n2', commitIndex: 1 } }));
  for (let index = 2; index <= options.last; index += 1) {
    const hardState = { currentTerm: 1, votedFor: 'n2', commitIndex: index - 1 };
    await lab.run(wal.append({ entries: entries(index, index, { bytes: options.bytes ?? 400 }), hardState }));
  }
  await lab.run(wal.close());
}

const SEGMENT = 'wal/segment-0000000000000001';

test('WAL repair keeps the entries before the damage, and records in repairTo how far entries may have been acknowledged', async (t) => {
  const lab = createLab();
  await written(lab, { last: 8 });
  lab.disk.flipBit(SEGMENT, 5 * 512 + 100);
  lab.crash('process');
  const { wal, recovered } = await lab.open(REPAIR);
  const last = recovered.entries.at(-1)?.index ?? 0;
  t.true(last >= 2 && last < 8, `kept up to ${last}`);
  t.is(recovered.repairTo, 8);
  t.like(recovered.hardState, { currentTerm: 1, votedFor: 'n2' });
  t.true(recovered.hardState.commitIndex <= last);
  t.true((await lab.run(lab.disk.list('wal/damaged'))).includes('segment-0000000000000001'), 'kept aside');
  // The leader refills the log, with another crash in between.
  await lab.run(wal.append({ entries: entries(last + 1, 6) }));
  lab.crash('power');
  const again = await lab.open(REPAIR);
  t.like(again.recovered, { repairTo: 8, repairTerm: 1 }, 'still known after a restart');
  t.is(again.recovered.entries.at(-1)?.index, 6);
  await lab.run(again.wal.append({ entries: entries(7, 9) }));
  await lab.run(again.wal.endRepair());
  lab.crash('power');
  const whole = await lab.open(REPAIR);
  t.is(whole.recovered.repairTo, undefined);
  t.is(whole.recovered.entries.length, 9);
  t.deepEqual(await lab.run(lab.disk.list('wal/damaged')), []);
});

test('WAL repair still finishes if the damaged files it set aside were deleted to free space', async (t) => {
  const lab = createLab();
  await written(lab, { last: 8 });
  lab.disk.flipBit(SEGMENT, 5 * 512 + 100);
  lab.crash('process');
  const { wal, recovered } = await lab.open(REPAIR);
  const sync = lab.disk.syncDirectory.bind(lab.disk);
  lab.disk.syncDirectory = (directory) =>
    directory === 'wal/damaged'
      ? Promise.reject(new KontikiError('DISK_NOT_FOUND', 'removed', 'never'))
      : sync(directory);
  await lab.run(wal.endRepair());
  const last = recovered.entries.at(-1)?.index ?? 0;
  await lab.run(wal.append({ entries: entries(last + 1, 9) }));
  t.false(wal.stats().failed);
});

/** Returns the used sectors of a segment, excluding the header. Each batch that these tests damage takes one sector. */
async function usedSectors(lab: Lab, segment: string): Promise<number[]> {
  const file = await lab.run(lab.disk.open(segment));
  const bytes = await lab.run(file.read(0, await lab.run(file.size())));
  await lab.run(file.close());
  const sectors = Array.from({ length: bytes.length / 512 }, (_, i) => i);
  return sectors.slice(1).filter((sector) => bytes.subarray(512 * sector, 512 * sector + 4).some((byte) => byte !== 0));
}

for (const [what, idleMs] of [
  ['at once', 0],
  ['after a quiet second', 1000],
] as const) {
  test(`WAL repair learns the extent of a damaged batch from a later vote record; the power is cut ${what}`, async (t) => {
    for (let seed = 1; seed <= 8; seed += 1) {
      const lab = createLab(seed);
      await written(lab, { last: 6 });
      const { wal } = await lab.open();
      await lab.run(
        wal.append({ entries: entries(7, 10), hardState: { currentTerm: 1, votedFor: 'n2', commitIndex: 6 } }),
      );
      // These entries were acknowledged. Their leader commits them with the third member and then dies.
      await lab.run(wal.append({ hardState: { currentTerm: 2, votedFor: 'n3', commitIndex: 6 } }));
      await runFor(lab.world, idleMs);
      lab.crash('power');
      const damaged = (await usedSectors(lab, SEGMENT)).at(-2) ?? 0;
      lab.disk.flipBit(SEGMENT, damaged * 512 + 100);
      const { recovered } = await lab.open(REPAIR);
      t.is(recovered.entries.at(-1)?.index, 6);
      t.is(recovered.repairTo, 10, `seed ${seed}`);
      t.like(recovered.hardState, { currentTerm: 2, votedFor: 'n3' });
    }
  });
}

test('a logEnd record precedes the real hard state in a batch, so an older release that reads both as hard states keeps the real one', (t) => {
  const hardState = { currentTerm: 7, votedFor: 'n3', commitIndex: 5 };
  const records = [{ type: 'logEnd', index: 9 } as const, { type: 'hardState', hardState } as const];
  const { chunks } = encodeWalBatch(records, { seed: 1, epoch: 1, previous: 0 });
  const [bytes = new Uint8Array()] = chunks;
  const first = readWalRecordAt(bytes, 0, 1);
  const second = readWalRecordAt(bytes, first?.end ?? 0, 1);
  t.is(first?.typeCode, second?.typeCode, 'both are hard states, of which the last in a batch counts');
  t.false(first?.last);
  t.true(second?.last);
  t.deepEqual(
    [first, second].map((found) => found && decodeWalRecord(found)),
    records,
  );
});

test('WAL repair survives a power cut at any moment', async (t) => {
  for (let events = 1; events < 400; events += 7) {
    const lab = createLab(events);
    await written(lab, { last: 6 });
    lab.disk.flipBit(SEGMENT, 4 * 512 + 100);
    lab.crash('process');
    const opening = lab.open(REPAIR).catch(() => undefined);
    for (let i = 0; i < events && lab.world.runNext(); i += 1) await new Promise((resolve) => setImmediate(resolve));
    void opening;
    lab.crash('power');
    const { recovered } = await lab.open(REPAIR);
    t.is(recovered.repairTo, 6, `cut after ${events} events`);
    t.true((recovered.entries.at(-1)?.index ?? 0) < 6);
  }
});

test('a single voter with a damaged WAL refuses to start and changes no files, because no member could refill it', async (t) => {
  const lab = createLab();
  await written(lab, { last: 6, voters: ['n1'] });
  lab.disk.flipBit(SEGMENT, 4 * 512 + 100);
  lab.crash('process');
  const before = await lab.run(lab.disk.list('wal'));
  await t.throwsAsync(lab.open(REPAIR), {
    code: 'WAL_CORRUPT',
    message: /No other node votes.*kontiki recover DIR/,
  });
  t.deepEqual(
    (await lab.run(lab.disk.list('wal'))).filter((name) => !name.startsWith('repair')),
    before,
  );
});

test('WAL repair is refused if the newest vote may be lost, because the node could vote twice', async (t) => {
  const lab = createLab();
  await written(lab, { last: 6 });
  lab.disk.flipBit(SEGMENT, 7 * 512 + 100);
  lab.crash('process');
  await t.throwsAsync(lab.open(REPAIR), {
    code: 'WAL_CORRUPT',
    message: /cannot know how it voted.*end its membership/,
  });
});

for (const places of [1, 2])
  test(`with damage in ${places} of the last batches, a repaired WAL has the newest vote, or repair is refused`, async (t) => {
    const outcomes = { opened: 0, refused: 0 };
    for (let seed = 1; seed <= 150; seed += 1) {
      const lab = createLab(seed);
      const { prng } = lab;
      await written(lab, { last: 2 });
      const { wal } = await lab.open();
      let vote = { currentTerm: 1, votedFor: 'n2' };
      for (let index = 3, left = 3 + prng.below(8); left > 0; left -= 1) {
        const count = 1 + prng.below(4);
        const votes = prng.chance(0.5);
        if (votes) vote = { currentTerm: vote.currentTerm + 1, votedFor: 'n3' };
        const batch = entries(index, index + count - 1, { bytes: prng.chance(0.5) ? 20 : 700 });
        await lab.run(wal.append({ entries: batch, ...(votes && { hardState: { ...vote, commitIndex: 1 } }) }));
        index += count;
      }
      await lab.run(wal.close());
      const newest = `wal/${(await lab.run(lab.disk.list('wal'))).findLast((name) => name.startsWith('segment-'))}`;
      const sectors = (await usedSectors(lab, newest)).slice(-8);
      for (let place = 0; place < places; place += 1)
        lab.disk.flipBit(newest, sectors[prng.below(sectors.length)]! * 512 + prng.below(64), prng.below(8));
      lab.crash('process');
      const opened = await lab.open(REPAIR).catch((error: unknown) => {
        t.regex((error as KontikiError).message, /cannot know how it voted/);
      });
      if (opened) t.like(opened.recovered.hardState, vote, `seed ${seed}`);
      outcomes[opened ? 'opened' : 'refused'] += 1;
    }
    t.true(outcomes.opened > 30 && outcomes.refused > 10, JSON.stringify(outcomes));
    t.log(outcomes);
  });

test('WAL repair does not take the vote of a torn batch for that of the damaged batch that replaced it', async (t) => {
  // With one of these sizes the torn batch's vote begins a sector, where salvage looks for records.
  for (let bytes = 360; bytes <= 480; bytes += 8) {
    const lab = createLab();
    await written(lab, { last: 2 });
    const tornAt = ((await usedSectors(lab, SEGMENT)).at(-1)! + 1) * 512;
    const { wal } = await lab.open();
    const torn = { currentTerm: 2, votedFor: 'n2', commitIndex: 1 };
    await lab.run(wal.append({ entries: entries(3, 3, { bytes }), hardState: torn }));
    lab.disk.flipBit(SEGMENT, tornAt + 200);
    lab.crash('process');

    const { wal: next, recovered } = await lab.open();
    t.is(recovered.hardState.currentTerm, 1);
    await lab.run(next.append({ hardState: { currentTerm: 3, votedFor: 'n3', commitIndex: 1 } }));
    await lab.run(next.close());
    lab.disk.flipBit(SEGMENT, tornAt + 30);
    lab.crash('process');
    await t.throwsAsync(lab.open(REPAIR), { message: /cannot know how it voted/ }, `an entry of ${bytes} bytes`);
  }
});

test('any flipped bit in a middle WAL segment is either harmless or repaired to a prefix with the correct repairTo', async (t) => {
  let repaired = 0;
  for (let seed = 1; seed <= 40; seed += 1) {
    const lab = createLab(seed);
    await written(lab, { last: 25, bytes: 600 });
    const segment = `wal/segment-${String(1 + lab.prng.below(2)).padStart(16, '0')}`;
    lab.disk.flipBit(segment, lab.prng.below(8192), lab.prng.below(8));
    lab.crash('process');
    const { recovered } = await lab.open(REPAIR);
    const indexes = recovered.entries.map(({ index }) => index);
    t.deepEqual(
      indexes,
      Array.from(indexes, (_, i) => i + 1),
      `seed ${seed}: without a gap`,
    );
    if (recovered.repairTo === undefined) {
      t.is(indexes.length, 25);
      continue;
    }
    repaired += 1;
    t.is(recovered.repairTo, 25, `seed ${seed}`);
  }
  t.true(repaired > 10);
});

test('WAL repair treats an unreadable sector like any other damage', async (t) => {
  const lab = createLab();
  await written(lab, { last: 25, bytes: 600 });
  lab.disk.loseSector(SEGMENT, 5000);
  lab.crash('process');
  const { recovered } = await lab.open(REPAIR);
  t.is(recovered.repairTo, 25);
  t.deepEqual(
    recovered.entries.map(({ index }) => index),
    [1, 2, 3],
    'what is before the bad place',
  );
});

test('an unreadable sector after the end of the WAL needs no repair, and is overwritten by later appends', async (t) => {
  const lab = createLab();
  await written(lab, { last: 3 });
  lab.disk.loseSector(SEGMENT, 4096);
  lab.crash('process');
  const { wal, recovered } = await lab.open(REPAIR);
  t.is(recovered.repairTo, undefined);
  t.is(recovered.entries.length, 3);
  await lab.run(wal.append({ entries: entries(4, 12, { bytes: 400 }) }));
  lab.crash('power');
  t.is((await lab.open(REPAIR)).recovered.entries.length, 12);
});

test('an unreadable newest batch is not treated as a torn tail, because it may contain the vote', async (t) => {
  const lab = createLab();
  await written(lab, { last: 7 });
  const { wal } = await lab.open();
  await lab.run(wal.append({ hardState: { currentTerm: 2, votedFor: 'n3', commitIndex: 6 } }));
  t.is((await usedSectors(lab, SEGMENT)).at(-1), 9, 'in the second page, and no note tells of it yet');
  lab.disk.loseSector(SEGMENT, 4096);
  lab.crash('power');
  await t.throwsAsync(lab.open(REPAIR), { code: 'WAL_CORRUPT', message: /cannot read what follows.*how it voted/ });
});

test('WAL repair keeps the earlier entries when the last batch of a segment is damaged', async (t) => {
  const lab = createLab();
  await written(lab, { last: 25, bytes: 600 });
  const last = (await usedSectors(lab, SEGMENT)).at(-1) ?? 0;
  lab.disk.flipBit(SEGMENT, last * 512 + 30);
  lab.crash('process');
  const { recovered } = await lab.open(REPAIR);
  t.is(recovered.repairTo, 25);
  t.true(recovered.entries.length > 3, `${recovered.entries.length} entries are left`);
  t.is(recovered.entries[0]?.index, 1);
});

test('with an uncorrectable snapshot, WAL repair starts with an empty log for the leader to fill', async (t) => {
  const lab = createLab();
  await written(lab, { last: 9 });
  const { wal } = await lab.open();
  const meta = { index: 9, term: 1, configuration: configuration(['n1', 'n2']), configurationIndex: 1 };
  await lab.run(wal.saveSnapshot(meta, [new TextEncoder().encode('the state')]));
  await lab.run(
    wal.append({ entries: entries(10, 12), hardState: { currentTerm: 1, votedFor: 'n2', commitIndex: 11 } }),
  );
  await lab.run(wal.close());
  const file = (await lab.run(lab.disk.list('wal'))).find((name) => name.startsWith('snapshot-')) ?? '';
  for (const at of [10, 12]) lab.disk.flipBit(`wal/${file}`, at);
  lab.crash('process');
  const { recovered } = await lab.open({ repair: { distrustSnapshots: true } });
  t.deepEqual(recovered.entries, []);
  t.is(recovered.snapshot, undefined);
  t.is(recovered.repairTo, 12);
});

test('a flipped bit anywhere in repair.json stops the start, because only it records how far this node acknowledged', async (t) => {
  for (let bit = 0; bit < 8 * 60; bit += 7) {
    const lab = createLab();
    await written(lab, { last: 8 });
    lab.disk.flipBit(SEGMENT, 5 * 512 + 100);
    lab.crash('process');
    await lab.open(REPAIR);
    lab.disk.flipBit('wal/repair.json', bit >> 3, bit & 7);
    lab.crash('process');
    await t.throwsAsync(lab.open(REPAIR), { code: 'WAL_CORRUPT', message: /repair\.json is damaged/ }, `bit ${bit}`);
  }
});

test('a single node corrects one wrong byte in its snapshot at startup, and reports an error for two', async (t) => {
  for (const wrong of [1, 2]) {
    const lab = createLab(wrong);
    await written(lab, { last: 9, voters: ['n1'] });
    const { wal } = await lab.open();
    const meta = { index: 9, term: 1, configuration: configuration(['n1']), configurationIndex: 1 };
    const state = new TextEncoder().encode('the state of this cluster');
    await lab.run(wal.saveSnapshot(meta, [state]));
    await lab.run(wal.close());
    const file = (await lab.run(lab.disk.list('wal'))).find((name) => name.startsWith('snapshot-')) ?? '';
    for (let at = 0; at < wrong; at += 1) lab.disk.flipBit(`wal/${file}`, 12 + at * 7, 5);
    lab.crash('process');
    const opening = lab.open({ repair: { distrustSnapshots: true } });
    if (wrong === 2) {
      await t.throwsAsync(opening, {
        code: 'WAL_CORRUPT',
        message: /the newest snapshot is damaged.*nobody could refill/,
      });
      continue;
    }
    const opened = await opening;
    t.is(opened.recovered.repairTo, undefined, 'it lacks nothing');
    const saved = await lab.run(opened.wal.openSnapshot());
    const read = lab.run((async () => Buffer.concat(await Array.fromAsync(saved?.read() ?? [])))());
    t.deepEqual(new Uint8Array(await read), state);
  }
});

test("WAL repair does not bring back entries that a leader's snapshot had replaced", async (t) => {
  const lab = createLab();
  await written(lab, { last: 8 });
  const { wal } = await lab.open();
  const hardState = { currentTerm: 3, votedFor: 'n2', commitIndex: 4 };
  await lab.run(wal.append({ hardState }));
  const damaged = (await usedSectors(lab, SEGMENT)).at(-1) ?? 0;
  const meta = { index: 5, term: 3, configuration: configuration(['n1', 'n2', 'n3']), configurationIndex: 1 };
  await lab.run(wal.saveSnapshot(meta, [new Uint8Array(10)]));
  await lab.run(wal.append({ entries: entries(6, 6, { term: 3 }), hardState: { ...hardState, commitIndex: 5 } }));
  await lab.run(wal.close());
  lab.disk.flipBit(SEGMENT, damaged * 512 + 30);
  lab.crash('process');
  const { recovered } = await lab.open(REPAIR);
  t.like(recovered.snapshot, { index: 5, term: 3 });
  t.deepEqual(recovered.entries, [], 'entries 6 to 8 of term 1 were of another history');
  t.is(recovered.repairTo, 8);
});

test('WAL repair derives repairTo from the records after the damage, including a snapshot record that kept the log', async (t) => {
  const lab = createLab();
  const { wal } = await lab.open();
  const meta = { ...metaAt(4), configuration: configuration(['n1', 'n2', 'n3']) };
  const hardState = { currentTerm: 1, votedFor: 'n2', commitIndex: 1 };
  for (let index = 1; index <= 8; index += 1)
    await lab.run(wal.append({ entries: entries(index, index, { bytes: 400 }), hardState }));
  await lab.run(wal.saveSnapshot(meta, [new Uint8Array(10)]));
  // The power is cut before the `synced` marker could be written.
  lab.crash();
  const file = await lab.run(lab.disk.open(SEGMENT));
  const bytes = await lab.run(file.read(0, await lab.run(file.size())));
  const newest = bytes.findIndex((_, at) => bytes.subarray(at, at + 400).every((byte) => byte === 8));
  lab.disk.flipBit(SEGMENT, newest + 100);
  lab.crash('process');
  const { recovered } = await lab.open(REPAIR);
  t.is(recovered.entries.at(-1)?.index, 7);
  t.is(recovered.repairTo, 8);
});

test('WAL repair salvages the segments after a batch that was torn long ago, as a normal start would read them', async (t) => {
  let torn = 0;
  for (let seed = 1; seed <= 30; seed += 1) {
    const lab = createLab(seed);
    await written(lab, { last: 5 });
    const { wal } = await lab.open();
    void wal.append({ entries: entries(6, 8, { bytes: 500 }) });
    await runFor(lab.world, 0.1);
    lab.crash('power');
    const { wal: next, recovered } = await lab.open();
    if (
      recovered.entries.length > 5 ||
      !lab.log.lines.some(({ message }) => message.startsWith('truncated an incomplete write'))
    )
      continue;
    torn += 1;
    // The first of these entries does not fit in the rest of the segment, so the torn batch is not overwritten.
    for (let index = 6; index <= 30; index += 1) {
      const hardState = { currentTerm: 1, votedFor: 'n2', commitIndex: index - 1 };
      const bytes = index === 6 ? 6000 : 600;
      await lab.run(next.append({ entries: entries(index, index, { bytes }), hardState }));
    }
    await lab.run(next.close());
    const segments = (await lab.run(lab.disk.list('wal'))).filter((name) => name.startsWith('segment-'));
    lab.disk.flipBit(`wal/${segments.at(-2)}`, 700);
    lab.crash('process');
    const { recovered: repaired } = await lab.open(REPAIR);
    t.true(repaired.entries.length > 12, `seed ${seed}: ${repaired.entries.length} of 30 are left`);
    t.is(repaired.repairTo, 30);
  }
  t.true(torn > 2, `${torn} were torn`);
});
