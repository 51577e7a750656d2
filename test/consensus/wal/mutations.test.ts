/** Tests the planted WAL bugs that show only on a disk that fails or corrupts data. crash.test.ts has the others. */
import test from 'ava';
import { WAL_PLANTED_BUGS } from '#src/consensus/wal/mutations.ts';
import { runFor } from '#test/support/virtual.ts';
import { createLab, entries } from '#test/support/wal-lab.ts';

/** Returns the seeds in which data acknowledged after a failed sync is missing after a power cut. */
async function lostAfterFailedSync(mutations: ReadonlySet<string>): Promise<number[]> {
  const lost: number[] = [];
  for (let seed = 1; seed <= 30; seed += 1) {
    const lab = createLab(seed);
    const { wal } = await lab.open({ mutations });
    await lab.run(wal.append({ entries: entries(1, 3) }));
    lab.disk.faults.failSyncs = 1;
    const [outcome] = await lab.run(Promise.allSettled([wal.append({ entries: entries(4, 6, { bytes: 500 }) })]));
    lab.crash('power');
    const acknowledged = outcome?.status === 'fulfilled' ? 6 : 3;
    const after = await lab.open({ mutations }).catch(() => undefined);
    if ((after?.recovered.entries.length ?? 0) < acknowledged) lost.push(seed);
  }
  return lost;
}

test('A3.17: after a failed sync the WAL acknowledges nothing that may be missing from the disk', async (t) => {
  t.deepEqual(await lostAfterFailedSync(new Set()), []);
  t.true((await lostAfterFailedSync(new Set(['retry-failed-sync']))).length > 0, 'retry-failed-sync');
});

/** Opens a log that is damaged in the middle, and returns the number of recovered entries or the error code. */
async function afterDamage(mutations: ReadonlySet<string>): Promise<number | string> {
  const lab = createLab();
  const { wal } = await lab.open({ mutations });
  for (const index of [1, 2, 3]) await lab.run(wal.append({ entries: entries(index, index, { bytes: 400 }) }));
  await lab.run(wal.close());
  lab.disk.flipBit('wal/segment-0000000000000001', 3 * 512 + 100);
  lab.crash('process');
  return await lab.open({ mutations }).then(
    ({ recovered }) => recovered.entries.length,
    (error: { code?: string }) => error.code ?? '',
  );
}

test('A3.18: the WAL distinguishes damage in the middle of the log from a torn tail', async (t) => {
  t.is(await afterDamage(new Set()), 'WAL_CORRUPT');
  t.is(
    await afterDamage(new Set(['damage-cut-like-torn-tail'])),
    1,
    'two acknowledged entries are gone, and nobody knows',
  );
});

/**
 * Returns the seeds in which damage to the newest batch, a short idle time after its acknowledgement, is mistaken for a
 * torn tail.
 */
async function forgottenAfterPowerCut(mutations: ReadonlySet<string>): Promise<number[]> {
  const forgotten: number[] = [];
  for (let seed = 1; seed <= 20; seed += 1) {
    const lab = createLab(seed);
    const { wal } = await lab.open({ mutations });
    for (const index of [1, 2]) await lab.run(wal.append({ entries: entries(index, index, { bytes: 400 }) }));
    await runFor(lab.world, 150);
    lab.crash('power');
    lab.disk.flipBit('wal/segment-0000000000000001', 3 * 512 + 100);
    const opened = await lab.open({ mutations }).catch(() => undefined);
    if (opened !== undefined) forgotten.push(seed);
  }
  return forgotten;
}

test('A3.18: after a short idle time the WAL distinguishes damage in the newest batch from a torn tail, even after a power cut', async (t) => {
  t.deepEqual(await forgottenAfterPowerCut(new Set()), []);
  t.true((await forgottenAfterPowerCut(new Set(['note-not-synced']))).length > 0, 'note-not-synced');
});

test('every bug that can be planted in the WAL is detected by a test', (t) => {
  const here = ['retry-failed-sync', 'damage-cut-like-torn-tail', 'note-not-synced'];
  const byHistories = ['rename-without-directory-sync', 'release-before-snapshot-durable', 'hard-state-not-written'];
  t.deepEqual([...WAL_PLANTED_BUGS].toSorted(), [...here, ...byHistories].toSorted());
});
