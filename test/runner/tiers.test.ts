import { join } from 'node:path';
import test from 'ava';
import { planJobs } from './jobs.ts';
import { listTestFiles, tierOf } from './tiers.ts';

for (const [file, tier] of [
  ['test/api/patch.test.ts', 'quick'],
  ['test/sim/nodes.test.ts', 'quick'],
  ['test/api/patch.sim.test.ts', 'sim'],
  ['test/api/patch.integration.test.ts', 'integration'],
  ['test/api/patch.e2e.test.ts', 'e2e'],
  ['test/e2e/pods.test.ts', 'e2e'],
  ['test/e2e/pods.long.test.ts', 'long'],
  ['test/tour/readme.test.ts', 'tour'],
  ['test/api/patch.slow.test.ts', undefined],
  ['test/api/patch.sim.long.test.ts', undefined],
  ['test/api/patch.spec.ts', undefined],
  ['test/api/patch.test.js', undefined],
] as const)
  test(`${file} is in ${tier === undefined ? 'no tier' : `the tier ${tier}`}`, (t) => {
    t.is(tierOf(file), tier);
  });

test('the jobs of the tiers hold each test file of the project exactly once', (t) => {
  const files = listTestFiles(join(import.meta.dirname, '../..'));
  const planned = [...Map.groupBy(files, tierOf)]
    .flatMap(([tier, ofTier]) => (tier === undefined ? [] : planJobs(tier, ofTier)))
    .flatMap((job) => job.files ?? [job.name]);
  t.deepEqual(planned.toSorted(), files);
});
