/** Tests the status of PodDisruptionBudgets, which `kubectl get pdb` shows. */
import test from 'ava';
import { findCondition, formatTime, type KubeObject } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import { DEPLOYMENTS, DISRUPTION_BUDGETS, EVENTS, PODS } from '#src/api/resources.ts';
import { createMetrics } from '#src/base/metrics.ts';
import { ADMIN } from '#test/support/api-fixture.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const namespace = 'default';
const selector = { matchLabels: { app: 'web' } };
const spec = { containers: [{ name: 'c', image: 'i' }] };

async function cluster(budget: PodDisruptionBudget['spec']) {
  const metrics = createMetrics();
  const plane = await controlPlane({}, { metrics });
  const { admin, run, pass } = plane;
  plane.controllers.start(1);
  const web: Deployment = {
    metadata: { name: 'web', namespace },
    spec: { replicas: 3, selector, template: { metadata: { labels: { app: 'web' } }, spec } },
  };
  await run(admin.create(DEPLOYMENTS, web));
  await run(admin.create(DISRUPTION_BUDGETS, { metadata: { name: 'web', namespace }, spec: budget } as KubeObject));
  await pass(3000);
  const seen = async (): Promise<PodDisruptionBudget> =>
    await run(admin.get<PodDisruptionBudget & KubeObject>(DISRUPTION_BUDGETS, 'web', { namespace }));
  /** Returns how many times any PodDisruptionBudget was queued for a reconcile. */
  const looks = (): number => metrics.counter('workqueue_adds_total', '', ['name']).value({ name: 'disruption' });
  return { ...plane, seen, looks };
}

const counts = (expectedPods: number, currentHealthy: number, desiredHealthy: number, disruptionsAllowed: number) => ({
  expectedPods,
  currentHealthy,
  desiredHealthy,
  disruptionsAllowed,
});

for (const [name, budget, expected] of [
  ['minAvailable 2 of 3', { selector, minAvailable: 2 }, counts(3, 3, 2, 1)],
  ['minAvailable 50% of 3, rounded up', { selector, minAvailable: '50%' }, counts(3, 3, 2, 1)],
  ['maxUnavailable 2 of 3', { selector, maxUnavailable: 2 }, counts(3, 3, 1, 2)],
  ['minAvailable 3 of 3', { selector, minAvailable: 3 }, counts(3, 3, 3, 0)],
  ['neither minAvailable nor maxUnavailable', { selector }, counts(0, 3, 0, 0)],
  ['nobody', { selector: { matchLabels: { app: 'x' } }, minAvailable: 0 }, counts(0, 0, 0, 0)],
] as const) {
  test(`a PodDisruptionBudget reports the Pod counts and allowed disruptions in its status: ${name}`, async (t) => {
    const { seen } = await cluster(budget);
    const { status } = await seen();
    t.like(status, { ...expected, observedGeneration: 1 });
    const isAllowed = expected.disruptionsAllowed > 0;
    t.like(status?.conditions?.[0], {
      type: 'DisruptionAllowed',
      status: isAllowed ? 'True' : 'False',
      reason: isAllowed ? 'SufficientPods' : 'InsufficientPods',
      observedGeneration: 1,
    });
  });
}

test("a PodDisruptionBudget's status is updated when the Deployment of its Pods is scaled", async (t) => {
  const { seen, admin, run, pass, kubelet } = await cluster({ selector, maxUnavailable: 1 });
  t.like((await seen()).status, counts(3, 3, 2, 1));
  kubelet.accepts = () => false; // New Pods never become ready.
  await run(admin.patch(DEPLOYMENTS, 'web', { type: 'merge', body: { spec: { replicas: 4 } } }, { namespace }));
  await pass(1000);
  t.like((await seen()).status, counts(4, 3, 3, 0));
});

test('a PodDisruptionBudget is not reconciled for Pods it does not select, or for changes that do not affect its counts', async (t) => {
  const { admin, run, pass, looks } = await cluster({ selector, maxUnavailable: 1 });
  const before = looks();
  const other = { matchLabels: { app: 'other' } };
  const template = { metadata: { labels: { app: 'other' } }, spec };
  const metadata = { name: 'other', namespace };
  await run(admin.create<Deployment>(DEPLOYMENTS, { metadata, spec: { replicas: 20, selector: other, template } }));
  const [pod] = (await run(admin.list<Pod>(PODS, { namespace, labelSelector: 'app=web' }))).items;
  const body = { status: { message: 'something that nobody counts' } };
  await run(admin.patch(PODS, pod?.metadata.name ?? '', { type: 'merge', body }, { namespace, subresource: 'status' }));
  await pass(3000);
  // The new Deployment and its ReplicaSet may each cause a reconcile, because they could own the budget's Pods.
  t.true(looks() - before <= 2, `${looks() - before} looks`);
});

test('a PodDisruptionBudget with maxUnavailable emits an UnmanagedPods Event for a Pod without a controller', async (t) => {
  const { seen, admin, run, pass } = await cluster({ selector, maxUnavailable: 1 });
  const alone = { metadata: { name: 'alone', namespace, labels: { app: 'web' } }, spec: { ...spec, nodeName: 'n1' } };
  await run(admin.create(PODS, alone as Pod));
  await pass(2000);
  t.like((await seen()).status, counts(3, 4, 2, 2));
  const events = (await run(admin.list<Event>(EVENTS, { namespace }))).items;
  t.regex(events.find(({ reason }) => reason === 'UnmanagedPods')?.message ?? '', /alone/);
});

test('a PodDisruptionBudget keeps an existing Pod in disruptedPods until a timeout, and drops a missing Pod at once', async (t) => {
  const { seen, admin, run, pass } = await cluster({ selector, maxUnavailable: 1 });
  const [pod] = (await run(admin.list<Pod>(PODS, { namespace }))).items;
  const name = pod?.metadata.name ?? '';
  const since = (await seen()).status?.conditions?.[0]?.lastTransitionTime ?? '';
  const body = { status: { disruptedPods: { [name]: since, gone: since } } };
  await run(admin.patch(DISRUPTION_BUDGETS, 'web', { type: 'merge', body }, { namespace, subresource: 'status' }));
  await pass(3000);
  t.deepEqual((await seen()).status?.disruptedPods, { [name]: since });
  await pass(150_000);
  t.is((await seen()).status?.disruptedPods, undefined);
});

test('a stale DisruptionTarget condition is set to False on a Pod that was never deleted', async (t) => {
  const { admin, run, pass, clock } = await cluster({ selector, maxUnavailable: 1 });
  const podsNow = async () => (await run(admin.list<Pod>(PODS, { namespace }))).items;
  const [first, second] = await podsNow();
  const say = async (pod: Pod | undefined, reason: string) => {
    const condition = {
      type: 'DisruptionTarget',
      status: 'True',
      reason,
      lastTransitionTime: formatTime(clock.wallMs()),
    };
    const body = { status: { conditions: [condition] } };
    const options = { namespace, subresource: 'status' };
    await run(admin.patch(PODS, pod?.metadata.name ?? '', { type: 'strategic', body }, options));
  };
  await say(first, 'PreemptionByScheduler');
  await say(second, 'TerminationByKubelet');
  const told = async () =>
    (await podsNow()).map(({ status }) => findCondition(status?.conditions, 'DisruptionTarget')?.status);
  await pass(110_000);
  t.deepEqual(await told(), ['True', 'True', undefined]);
  await pass(20_000);
  t.deepEqual(await told(), ['False', 'True', undefined]);
});

test('a PodDisruptionBudget takes the expected Pod count from the scale subresource of a custom resource', async (t) => {
  const { seen, admin, run, pass, registry } = await cluster({
    selector: { matchLabels: { app: 'own' } },
    maxUnavailable: 1,
  });
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  const subresources = { scale: { specReplicasPath: '.spec.size', statusReplicasPath: '.status.size' } };
  const definition = {
    metadata: { name: 'fleets.example.com' },
    spec: {
      group: 'example.com',
      scope: 'Namespaced',
      names: { plural: 'fleets', kind: 'Fleet' },
      versions: [{ name: 'v1', served: true, storage: true, schema, subresources }],
    },
  } as KubeObject;
  await run(
    admin.create({ group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' }, definition),
  );
  const fleets = { group: 'example.com', version: 'v1', resource: 'fleets' };
  const owned = { metadata: { name: 'f', namespace }, spec: { size: 3 } } as KubeObject;
  const fleet = await run(admin.create(fleets, owned));
  const head = { apiVersion: 'example.com/v1', kind: 'Fleet' };
  const ownerReferences = [{ ...head, name: 'f', uid: fleet.metadata?.uid ?? '', controller: true }];
  for (const name of ['f-0', 'f-1', 'f-2']) {
    const metadata = { name, namespace, labels: { app: 'own' }, ownerReferences };
    await run(admin.create(PODS, { metadata, spec: { ...spec, nodeName: 'n1' } } as Pod));
  }
  await pass(3_000);
  t.like((await seen()).status, counts(3, 3, 2, 1));
  const verbs = registry.verbsFor(ADMIN);
  const evict = (name: string) =>
    run(verbs.write({ verb: 'evict', namespace, name, eviction: { metadata: { name } } }));
  await evict('f-0');
  await t.throwsAsync(evict('f-1'), { message: /disruption budget/ });
});
