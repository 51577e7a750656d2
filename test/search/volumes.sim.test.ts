/** Seeded tests of a replicated volume: one writer, its volume copies, and every fault that can affect them. */
import test from 'ava';

import { runVolumeSimulation, VOLUME_FAULTS, type VolumeFault } from '#src/search/worlds/volumes/run.ts';
import { VOLUME_PLANTED_BUGS, type VolumePlantedBug } from '#src/volumes/replication/safeguards.ts';
import { seedsOf } from '#test/sim/seeds.ts';

test('under random faults a replicated volume keeps flushed data, returns no stale read, and resyncs all copies', async (t) => {
  const seen = new Set<string>();
  let flushes = 0;
  let cuts = 0;
  for (let seed = 1; seed <= seedsOf(3); seed += 1) {
    let result = await runVolumeSimulation({ seed, faultsMs: 60_000 });
    // Faults may overlap for a whole minute. Such a run shows little, so it is repeated with more time.
    if (result.violations.length === 0 && result.acknowledged + result.reads <= 20)
      result = await runVolumeSimulation({ seed, faultsMs: 240_000 });
    t.deepEqual(result.violations, [], `seed ${seed}`);
    t.true(
      result.acknowledged + result.reads > 20,
      `seed ${seed}: ${result.acknowledged} writes, ${result.reads} reads`,
    );
    flushes += result.flushes;
    cuts += result.cuts;
    for (const kind of Object.keys(result.faults)) seen.add(kind);
  }
  t.true(flushes > 100, `${flushes} flushes`);
  t.true(cuts > 5, `${cuts} cuts`);
  t.true(seen.size > VOLUME_FAULTS.length / 2, [...seen].join(', '));
});

/** For each planted bug, the first seed to try and the faults that expose it. */
const SHOWN_BY: Record<VolumePlantedBug, [seed: number, ...faults: VolumeFault[]]> = {
  'old-writer-obeyed': [22, 'no-cluster', 'second-writer', 'link'],
  'late-messages-obeyed': [3, 'reset'],
  'data-before-mark': [1, 'power', 'power-all'],
  'flush-without-sync': [1, 'power-all'],
  'flush-before-write': [41, 'slow-disk', 'power-all'],
  'welcome-before-last-write': [2, 'reset', 'stuck-disk'],
  'power-cut-not-told': [25, 'power'],
  'promise-forgotten-at-start': [351, 'isolated'],
  'silent-copy-left-out-early': [12, 'isolated', 'power'],
  'flush-without-refused-write': [4, 'full-disk'],
  'refused-write-not-told': [2, 'full-disk'],
  'read-without-promise': [478, 'isolated'],
  'takeover-without-waiting': [166, 'isolated'],
  'takeover-without-evening-out': [34, 'process'],
  'overlapping-at-once': [1, 'slow-disk'],
  'own-writes-of-returned-copy-kept': [59, 'isolated'],
  'empty-copy-trusted': [14, 'files-gone'],
  'rolled-back-copy-trusted': [6, 'rolled-back'],
  'joining-copy-not-waited-for': [32, 'power', 'link'],
  'cut-amid-writes': [1, 'slow-disk'],
  'cut-overwritten': [1, 'process'],
};
const SEEDS_MAX = 300;

for (const mutation of VOLUME_PLANTED_BUGS)
  test(`the volume simulation finds the planted bug ${mutation}`, async (t) => {
    const [from, ...faults] = SHOWN_BY[mutation];
    const correct = { faultsMs: 60_000, faults, cuts: mutation.startsWith('cut-') };
    for (let seed = from; seed < from + SEEDS_MAX; seed += 1)
      if ((await runVolumeSimulation({ seed, ...correct, mutation })).violations.length > 0) {
        t.log(`seed ${seed}`);
        const { violations } = await runVolumeSimulation({ seed, ...correct });
        t.deepEqual(violations, [], 'the same run without the bug');
        return;
      }
    t.fail(`not in ${SEEDS_MAX} runs`);
  });
