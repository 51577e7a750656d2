/**
 * Checks that a new leader's controllers continue the previous leader's work from caches as current as the store, and
 * do nothing twice.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { createControllers } from '#actors/controllers/controllers.ts';
import { PODS, REPLICA_SETS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Transaction } from '#src/base/store/command.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';

const namespace = 'default';
const replicaSet = (replicas: number): KubeObject & { spec: object } => {
  const template = { metadata: { labels: { app: 'a' } }, spec: { containers: [{ name: 'c', image: 'i' }] } };
  const spec = { replicas, selector: { matchLabels: { app: 'a' } }, template };
  return { apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata: { name: 'web', namespace }, spec };
};

/** Returns a set that collects every Pod ever created. */
async function countPods({ admin, run }: ControlPlane): Promise<Set<string>> {
  const seen = new Set<string>();
  const watch = await run(admin.watch<Pod>(PODS, { resourceVersion: '0' }));
  void (async () => {
    for (let event = await watch.next(); event !== undefined; event = await watch.next())
      if (event.type === 'ADDED') seen.add(event.object.metadata.uid ?? '');
  })();
  return seen;
}

test('a new leader whose informer caches are far behind creates no surplus Pod', async (t) => {
  const plane = await controlPlane();
  const { admin, clock, controllers, log, pass, registry, replica, run } = plane;
  const made = await countPods(plane);
  const client = registry.clientFor({ user: 'system:kube-controller-manager', groups: ['system:authenticated'] });
  // Simulates a busy node that takes 10 ms for each Pod event it receives.
  const busy: Client = {
    ...client,
    async watch(resource, options) {
      const watch = await client.watch<never>(resource, options);
      if (resource.resource !== 'pods') return watch;
      const next = async () => {
        await new Promise<void>((resolve) => void clock.after(10, resolve));
        return await watch.next();
      };
      return { ...watch, next };
    },
  };
  const successor = createControllers({ client: busy, clock, log, random: createSimRandom(createPrng(3)) });
  successor.warm();
  controllers.start(1);
  await pass(500);
  await run(admin.create(REPLICA_SETS, replicaSet(80)));
  await pass(500);
  t.is(made.size, 80);
  controllers.close();
  replica.setTerm(2);
  successor.start(2);
  await pass(5_000);
  t.is(made.size, 80);
  // Checks that the new leader's controller is running: scaling up creates one more Pod.
  await run(admin.patch(REPLICA_SETS, 'web', { type: 'merge', body: { spec: { replicas: 81 } } }, { namespace }));
  await pass(5_000);
  t.is(made.size, 81);
  successor.close();
});

for (const [what, becomes] of [
  ['applied late', true],
  ['lost', false],
] as const) {
  test(`a ReplicaSet's Pods are created only once when the outcome of the first write is unknown and that write is ${what}`, async (t) => {
    const plane = await controlPlane();
    const { admin, controllers, pass, replica, run } = plane;
    const made = await countPods(plane);
    controllers.start(1);
    await pass(500);
    const propose = replica.proposer.propose.bind(replica.proposer);
    let late: Transaction[] | undefined;
    let isUnheard = true;
    replica.proposer.propose = async (transactions, options) => {
      const isOfPods = transactions.some(({ operations }) =>
        operations.some((one) => one.type === 'put' && one.key.includes('/pods/')),
      );
      if (isUnheard && isOfPods) {
        isUnheard = false;
        late = transactions;
        throw new KontikiError('REPLICA_OUTCOME_UNKNOWN', 'the write may or may not happen', 'later');
      }
      // If the write with the unknown outcome commits after all, it precedes this write in the log.
      if (isOfPods && becomes && late !== undefined) replica.apply(late);
      if (isOfPods) late = undefined;
      return await propose(transactions, options);
    };
    await run(admin.create(REPLICA_SETS, replicaSet(20)));
    await pass(10_000);
    t.false(isUnheard);
    t.is(made.size, 20);
    t.is((await run(admin.list(PODS, { namespace }))).items.length, 20);
  });
}

test('a Pod creation with an unknown outcome does not block later creations once its Pods have been observed', async (t) => {
  const plane = await controlPlane();
  const { admin, controllers, pass, replica, run } = plane;
  const made = await countPods(plane);
  controllers.start(1);
  await pass(500);
  const propose = replica.proposer.propose.bind(replica.proposer);
  let isUnheard = true;
  replica.proposer.propose = async (transactions, options) => {
    const results = await propose(transactions, options);
    const isOfPods = transactions.some(({ operations }) =>
      operations.some((one) => one.type === 'put' && one.key.includes('/pods/')),
    );
    if (!isUnheard || !isOfPods) return results;
    isUnheard = false;
    throw new KontikiError('REPLICA_OUTCOME_UNKNOWN', 'the write may or may not happen', 'later');
  };
  await run(admin.create(REPLICA_SETS, replicaSet(20)));
  await pass(10_000);
  t.is(made.size, 20);
  await run(admin.patch(REPLICA_SETS, 'web', { type: 'merge', body: { spec: { replicas: 21 } } }, { namespace }));
  await pass(1_000);
  t.is(made.size, 21);
});
