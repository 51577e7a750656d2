/** Seeded tests of a replicated volume, with an operator's actions injected as faults. */
import test from 'ava';

import {
  VOLUME_OPERATOR_ACTIONS,
  runVolumeOperatorSim,
  type VolumeOperatorAction,
} from '#src/lab/sim/volumes/operator.ts';
import { VOLUME_RECORD_PLANTED_BUGS, type VolumeRecordPlantedBug } from '#src/volumes/replication/safeguards.ts';
import { seedsOf } from './seeds.ts';

const FAULTS_MS = 150_000;

test("under any operator actions, flushed data stays in use or is set aside, and 'kontiki volume' matches the disks", async (t) => {
  const seen = new Set<string>();
  let setAside = 0;
  for (let seed = 1; seed <= seedsOf(25); seed += 1) {
    const result = await runVolumeOperatorSim({ seed, faultsMs: FAULTS_MS });
    t.deepEqual(result.violations, [], `seed ${seed}`);
    setAside += result.setAside;
    for (const kind of Object.keys(result.actions)) seen.add(kind);
  }
  t.is(seen.size, VOLUME_OPERATOR_ACTIONS.length);
  t.true(setAside > 0);
});

/** The operator actions that expose each planted bug. */
const SHOWN_BY: Record<VolumeRecordPlantedBug, VolumeOperatorAction[]> = {
  'flush-under-the-old-mark': ['recover'],
  'unknown-writes-overwritten': ['recover'],
  'recorded-size-believed': ['grow', 'restore'],
  'idle-empty-copy-stays-whole': ['idle', 'replace-disk'],
  'whole-without-confirmation': ['replace-disk'],
};
const SEEDS_MAX = 300;

for (const mutation of VOLUME_RECORD_PLANTED_BUGS)
  test(`the volume operator simulation finds the planted bug ${mutation}`, async (t) => {
    const run = { faultsMs: FAULTS_MS, actions: SHOWN_BY[mutation] };
    for (let seed = 1; seed <= SEEDS_MAX; seed += 1) {
      if ((await runVolumeOperatorSim({ seed, ...run, mutation })).violations.length === 0) continue;
      t.deepEqual((await runVolumeOperatorSim({ seed, ...run })).violations, [], `seed ${seed} without the mistake`);
      return;
    }
    t.fail(`not in ${SEEDS_MAX} runs`);
  });
