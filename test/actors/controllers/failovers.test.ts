/**
 * Checks that the cluster reaches the same end state no matter at which lifecycle transition the leader crashes. By
 * default the leader crashes at the first occurrence of each distinct transition, many times in one run. With
 * KONTIKI_SEEDS (`npm run test:long`) it crashes at every single transition, once per run.
 */
import test from 'ava';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { liveThrough, type EndState } from '#test/support/all-kinds.ts';
import { isLong } from '#test/sim/seeds.ts';

/** The maximum number of runs. Transitions that only a failover causes appear in the later runs. */
const RUNS_MAX = isLong ? 10 : 2;
const KINDS = [
  ...['CronJob', 'DaemonSet', 'Deployment', 'Endpoints', 'Job', 'Namespace', 'Node', 'PersistentVolume'],
  ...['PersistentVolumeClaim', 'ReplicaSet', 'ReplicationController', 'Service', 'StatefulSet'],
];

let undisturbed: EndState = {};
let transitions = 0;
const kinds = new Set<string>();

test.before('without a failover', async () => {
  const { end } = await liveThrough(({ kind }) => {
    transitions += 1;
    kinds.add(kind);
    return false;
  });
  undisturbed = end;
});

test("the failover test's workload causes at least one lifecycle transition for every kind", (t) => {
  t.deepEqual(
    KINDS.filter((kind) => !kinds.has(kind)),
    [],
  );
});

test('the controllers reach the same end state when the leader crashes at the first occurrence of each distinct lifecycle transition', async (t) => {
  const survived = new Set<string>();
  for (let run = 1, before = -1; run <= RUNS_MAX && survived.size > before; run += 1) {
    before = survived.size;
    const { end, leaders } = await liveThrough(({ kind, from, to }) => {
      const sort = `${kind}: ${from} → ${to}`;
      if (survived.has(sort)) return false;
      survived.add(sort);
      return true;
    });
    t.deepEqual(end, undisturbed, `run ${run}`);
    t.log(`run ${run}: ${leaders} leaders`);
  }
  t.true(survived.size >= 40, `${survived.size} sorts of transitions`);
});

/**
 * The resources whose informer caches the test delays. Nodes and Leases are left out, because a delay would make nodes
 * look unresponsive. Volumes are left out, because the claim would be deleted before it has one.
 */
const LATE = [
  ...['pods', 'replicasets', 'deployments', 'statefulsets', 'daemonsets', 'controllerrevisions', 'jobs', 'cronjobs'],
  ...['services', 'endpoints', 'endpointslices', 'namespaces', 'persistentvolumeclaims', 'configmaps'],
];

/** How long the test delays caches. Work that starts near the end of this period still needs time to finish. */
const LATE_MS = 45_000;

test('the controllers reach the same end state when informer caches stall for seconds, each at a different time', async (t) => {
  for (let seed = 1; seed <= (isLong ? RUNS_MAX : 1); seed += 1) {
    const random = createSimRandom(createPrng(seed));
    const { end } = await liveThrough(
      () => false,
      ({ behind, clock }) => {
        const endMs = clock.monotonicMs() + LATE_MS;
        const hold = (): void => {
          if (clock.monotonicMs() > endMs) return;
          const late = LATE[random.below(LATE.length)] ?? '';
          behind.add(late);
          clock.after(200 + random.below(4_000), () => {
            behind.delete(late);
            clock.after(random.below(1_000), hold);
          });
        };
        for (let held = 0; held < 3; held += 1) clock.after(random.below(1_000), hold);
      },
    );
    t.deepEqual(end, undisturbed, `seed ${seed}`);
  }
});

if (isLong) {
  test('the controllers reach the same end state when the leader crashes once, at any one lifecycle transition', async (t) => {
    for (let at = 1; at <= transitions; at += 1) {
      let count = 0;
      let where = '';
      const { end } = await liveThrough(({ kind, key, from, to }) => {
        count += 1;
        if (count === at) where = `${kind} ${key}: ${from} → ${to}`;
        return count === at;
      });
      t.deepEqual(end, undisturbed, `transition ${at}, ${where}`);
    }
  });
}
