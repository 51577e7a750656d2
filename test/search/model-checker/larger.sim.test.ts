/** Visits every state of stories with several edits or faults, and samples stories that are too large for that. */
import test from 'ava';
import { usedCpuSeconds } from '#src/cli/sim/search.ts';
import { loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { searchSimWorldsByCoverage } from '#src/search/search.ts';
import { isLong, suiteSeed } from '#test/sim/seeds.ts';
import { assertHolds, storiesOf } from './support.ts';

for (const story of storiesOf('larger.yaml'))
  test.serial(`every guarantee holds in all states of ${story.name}`, async (t) => {
    t.timeout(600_000);
    await assertHolds(t, story);
  });

test.serial('a sample of drawn stories violates no guarantee', async (t) => {
  t.timeout(1_800_000);
  const { finding, searched } = await searchSimWorldsByCoverage([loadActorsSimWorld({})], {
    seed: isLong ? suiteSeed : 1,
    seconds: Infinity,
    usedSeconds: usedCpuSeconds,
    setups: isLong ? 200 : 8,
  });
  t.is(finding?.broken, undefined);
  t.true(searched[0]!.coverage.states > 2000, 'it gets somewhere');
});
