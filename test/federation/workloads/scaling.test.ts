/** Tests that replicas added by scaling a workload keep running while its placement is updated. */
import test from 'ava';
import { DEPLOYMENTS } from '#src/api/resources.ts';
import { clusters, createPolicy, createWeb, NAMESPACE } from './clusters.ts';

const STEP_MS = 250;
const STEPS = 24;
/** The number of steps for which the first cluster, which decides placements, is disconnected. */
const UNPLACED_STEPS = 8;

interface Scaled {
  home: string;
  /** The cluster in which the workload is scaled. */
  at: string;
  clusterNames: string[];
}

const CASES: Scaled[] = [
  { home: 'a', at: 'a', clusterNames: ['a'] },
  { home: 'b', at: 'a', clusterNames: ['a'] },
  { home: 'b', at: 'b', clusterNames: ['b'] },
  { home: 'c', at: 'b', clusterNames: ['b', 'c'] },
];

for (const { home, at, clusterNames } of CASES) {
  test(`replicas added in cluster ${at} keep running when the workload is owned by ${home} and runs in ${clusterNames.join(', ')}`, async (t) => {
    const c = await clusters(t, ['a', 'b', 'c']);
    await createPolicy(c.by[home]!, {
      clusterAffinity: { clusterNames },
      replicaScheduling: { replicaSchedulingType: 'Divided', replicaDivisionPreference: 'Weighted' },
    });
    await createWeb(c.by[home]!, 2);
    await c.pass(5_000);
    const { run, admin } = c.by[at]!;
    const body = { spec: { replicas: 5 } };
    await run(admin.patch(DEPLOYMENTS, 'web', { type: 'merge', body }, { namespace: NAMESPACE }));
    if (at !== 'a') c.by['a']!.cut(true);
    const counts: number[] = [];
    for (let step = 0; step < STEPS; step += 1) {
      if (step === UNPLACED_STEPS) c.by['a']!.cut(false);
      await c.pass(STEP_MS);
      counts.push(Object.values(await c.pods()).reduce((sum, count) => sum + count, 0));
    }
    const most = counts.findIndex((count) => count >= 5);
    t.true(most !== -1 && counts.slice(most).every((count) => count >= 5), counts.join(' '));
    t.is(counts.at(-1), 5, counts.join(' '));
  });
}
