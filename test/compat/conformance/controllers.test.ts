/**
 * The parts of Kubernetes' conformance tests that wait for controllers. They run in virtual time with Pods that become
 * ready.
 */
import test, { type ExecutionContext } from 'ava';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import type { Deployment, ReplicationController, StatefulSet } from '#src/api/objects/workloads.ts';
import { DEPLOYMENTS, DISRUPTION_BUDGETS, REPLICATION_CONTROLLERS, STATEFUL_SETS } from '#src/api/resources.ts';
import { made, running, type Plane } from './loops.ts';

const namespace = 'default';
const labels = { 'test-deployment': 'yes' };
const containers = [{ name: 'c', image: 'one' }];
const template = { metadata: { labels }, spec: { containers } };

const withLoops = (title: string, body: (t: ExecutionContext, plane: Plane) => Promise<void>): void =>
  test(`${title}: with its controller`, async (t) => await body(t, await running()));

withLoops('[sig-apps] Deployment should run the lifecycle of a Deployment', async (t, plane) => {
  const spec = { replicas: 1, selector: { matchLabels: labels }, template };
  await made(plane, DEPLOYMENTS, { metadata: { name: 'd', namespace, labels }, spec });
  t.is((await plane.read<Deployment>(DEPLOYMENTS, 'd')).status?.readyReplicas, 1);
  const grown = { spec: { replicas: 2, template: { spec: { containers: [{ name: 'c', image: 'two' }] } } } };
  const changed = await plane.change<Deployment>(DEPLOYMENTS, 'd', grown);
  t.like(changed.status, { readyReplicas: 2, updatedReplicas: 2, observedGeneration: 2 });
  t.deepEqual(
    (await plane.pods()).map(({ spec }) => spec?.containers[0]?.image),
    ['two', 'two'],
  );
  const told = [{ type: 'Mine', status: 'True', reason: 'Test', message: 'set by a test' }];
  const patched = await plane.change<Deployment>(DEPLOYMENTS, 'd', { status: { conditions: told } }, 'status');
  t.true(
    (patched.status?.conditions ?? []).some(({ type }) => type === 'Available'),
    'the loop says it again',
  );
});

const statefulSet = {
  metadata: { name: 's', namespace, labels },
  spec: { replicas: 1, serviceName: 's', selector: { matchLabels: labels }, template },
};
const BASIC = '[sig-apps] StatefulSet Basic StatefulSet functionality [StatefulSetBasic]';

withLoops(`${BASIC} should have a working scale subresource`, async (t, plane) => {
  await made(plane, STATEFUL_SETS, statefulSet);
  t.is((await plane.read<StatefulSet>(STATEFUL_SETS, 's')).status?.readyReplicas, 1);
  for (const replicas of [2, 4]) {
    const set = await plane.change<StatefulSet>(STATEFUL_SETS, 's', { spec: { replicas } }, 'scale');
    t.like(set, { spec: { replicas }, status: { readyReplicas: replicas } });
    t.is((await plane.pods()).length, replicas);
  }
});

withLoops(`${BASIC} should list, patch and delete a collection of StatefulSets`, async (t, plane) => {
  await made(plane, STATEFUL_SETS, statefulSet);
  const grown = { spec: { replicas: 2, template: { spec: { containers: [{ name: 'c', image: 'two' }] } } } };
  const changed = await plane.change<StatefulSet>(STATEFUL_SETS, 's', grown);
  t.like(changed.status, { readyReplicas: 2, updatedReplicas: 2, observedGeneration: 2 });
  t.deepEqual(
    (await plane.pods()).map(({ spec }) => spec?.containers[0]?.image),
    ['two', 'two'],
  );
  await plane.run(plane.admin.delete(STATEFUL_SETS, 's', { namespace }));
  await plane.pass(5_000);
  t.deepEqual(await plane.pods(), []);
});

withLoops('[sig-apps] ReplicationController should test the lifecycle of a ReplicationController', async (t, plane) => {
  const spec = { replicas: 1, selector: labels, template };
  await made(plane, REPLICATION_CONTROLLERS, { metadata: { name: 'rc', namespace, labels }, spec });
  const status = async () => (await plane.read<ReplicationController>(REPLICATION_CONTROLLERS, 'rc')).status;
  t.deepEqual(await status(), {
    replicas: 1,
    fullyLabeledReplicas: 1,
    readyReplicas: 1,
    availableReplicas: 1,
    observedGeneration: 1,
  });
  const [pod] = await plane.pods();
  t.like(pod?.metadata.ownerReferences?.[0], { apiVersion: 'v1', kind: 'ReplicationController', name: 'rc' });
  await plane.change(REPLICATION_CONTROLLERS, 'rc', { status: { readyReplicas: 0, availableReplicas: 0 } }, 'status');
  t.like(await status(), { readyReplicas: 1 });
  await plane.run(plane.admin.delete(REPLICATION_CONTROLLERS, 'rc', { namespace, propagationPolicy: 'Background' }));
  await plane.pass(5_000);
  t.deepEqual(await plane.pods(), []);
});

withLoops('[sig-apps] ReplicationController should get and update a ReplicationController scale', async (t, plane) => {
  const spec = { replicas: 1, selector: labels, template };
  await made(plane, REPLICATION_CONTROLLERS, { metadata: { name: 'rc', namespace, labels }, spec });
  await plane.change(REPLICATION_CONTROLLERS, 'rc', { spec: { replicas: 3 } }, 'scale');
  t.is((await plane.pods()).length, 3);
  await plane.change(REPLICATION_CONTROLLERS, 'rc', { spec: { replicas: 2 } }, 'scale');
  t.is((await plane.pods()).length, 2);
});

withLoops(
  '[sig-apps] DisruptionController Listing PodDisruptionBudgets for all namespaces should list and delete a collection of PodDisruptionBudgets',
  async (t, plane) => {
    const budget = { metadata: { name: 'b', namespace }, spec: { minAvailable: 1, selector: { matchLabels: labels } } };
    await made(plane, DISRUPTION_BUDGETS, budget);
    const status = async () => {
      const { conditions, ...numbers } = (await plane.read<PodDisruptionBudget>(DISRUPTION_BUDGETS, 'b')).status ?? {};
      return { ...numbers, condition: conditions?.map(({ status: is, reason }) => `${is} ${reason}`).join() };
    };
    const none = { expectedPods: 0, currentHealthy: 0, desiredHealthy: 1, disruptionsAllowed: 0 };
    t.deepEqual(await status(), { observedGeneration: 1, ...none, condition: 'False InsufficientPods' });
    const spec = { replicas: 3, selector: { matchLabels: labels }, template };
    await made(plane, DEPLOYMENTS, { metadata: { name: 'd', namespace }, spec });
    const three = { expectedPods: 3, currentHealthy: 3, desiredHealthy: 1, disruptionsAllowed: 2 };
    t.deepEqual(await status(), { observedGeneration: 1, ...three, condition: 'True SufficientPods' });
    // A percentage refers to the Deployment's desired replicas, even while not all of its Pods are ready.
    plane.kubelet.readyAfterMs = undefined;
    await plane.change(DISRUPTION_BUDGETS, 'b', { spec: { minAvailable: '50%' } });
    await plane.change(DEPLOYMENTS, 'd', { spec: { replicas: 10 } });
    t.like(await status(), { expectedPods: 10, currentHealthy: 3, desiredHealthy: 5, disruptionsAllowed: 0 });
  },
);
