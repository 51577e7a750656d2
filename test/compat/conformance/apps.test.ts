/**
 * Repeats the checks of Kubernetes' conformance tests for Deployments, ReplicaSets, ReplicationControllers and
 * PodDisruptionBudgets.
 */
import test, { type ExecutionContext } from 'ava';
import { isApiError } from '#src/api/api-error.ts';
import { findCondition, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import {
  type ResourceRef,
  DEPLOYMENTS,
  DISRUPTION_BUDGETS,
  PODS,
  REPLICA_SETS,
  REPLICATION_CONTROLLERS,
} from '#src/api/resources.ts';
import { ADMIN } from '#test/support/api-fixture.ts';
import { made, running, type Plane } from './loops.ts';
import { DEPLOYMENT_ROWS, DISRUPTION_ROWS, REPLICA_ROWS } from './rows-apps.ts';
import type { Row } from './table.ts';

const namespace = 'default';
const labels = { name: 'sample-pod' };
const selector = { matchLabels: labels };
const REVISION = 'deployment.kubernetes.io/revision';
/** This image never becomes ready. */
const BROKEN = 'webserver:404';

const conformance = ({ name }: Row, body: (t: ExecutionContext, plane: Plane) => Promise<void>): void =>
  test(name, async (t) => {
    const plane = await running();
    plane.kubelet.accepts = ({ spec }) => spec?.containers[0]?.image !== BROKEN;
    await body(t, plane);
  });

const template = (image: string) => ({ metadata: { labels }, spec: { containers: [{ name: 'c', image }] } });
const withImage = (image: string) => ({ spec: { template: { spec: { containers: [{ name: 'c', image }] } } } });
const images = async (plane: Plane): Promise<string[]> =>
  (await plane.pods()).map(({ spec }) => spec?.containers[0]?.image ?? '').toSorted();

async function setOf(plane: Plane, image: string): Promise<ReplicaSet | undefined> {
  const { items } = await plane.run(plane.admin.list<ReplicaSet>(REPLICA_SETS, { namespace }));
  return items.find(({ spec }) => spec?.template?.spec?.containers[0]?.image === image);
}

const before = (replicas: number, annotations: Record<string, string> = {}): object => ({
  metadata: { name: 'before', namespace, labels, annotations },
  spec: { replicas, selector, template: template('old') },
});
const deployment = (replicas: number, image: string, spec: object = {}): object => ({
  metadata: { name: 'd', namespace },
  spec: { replicas, selector, template: template(image), ...spec },
});

conformance(DEPLOYMENT_ROWS.rolling, async (t, plane) => {
  await made(plane, REPLICA_SETS, before(1, { [REVISION]: '3546343826724305832' }));
  await made(plane, DEPLOYMENTS, deployment(1, 'new'));
  t.deepEqual(await images(plane), ['new']);
  const old = await plane.read<ReplicaSet>(REPLICA_SETS, 'before');
  t.like(old, { spec: { replicas: 0 }, status: { replicas: 0 } });
  t.is(old.metadata.ownerReferences?.[0]?.name, 'd');
  t.is((await setOf(plane, 'new'))?.metadata.annotations?.[REVISION], '3546343826724305833');
});

conformance(DEPLOYMENT_ROWS.recreate, async (t, plane) => {
  await made(plane, DEPLOYMENTS, deployment(1, 'old', { strategy: { type: 'Recreate' } }));
  const place = { namespace };
  await plane.run(plane.admin.patch(DEPLOYMENTS, 'd', { type: 'merge', body: withImage('new') }, place));
  for (let look = 0; look < 50; look += 1) {
    t.true(new Set(await images(plane)).size <= 1, 'Pods of both templates');
    await plane.pass(50);
  }
  t.deepEqual(await images(plane), ['new']);
});

conformance(DEPLOYMENT_ROWS.history, async (t, plane) => {
  await made(plane, REPLICA_SETS, before(1));
  await made(plane, DEPLOYMENTS, deployment(1, 'new', { revisionHistoryLimit: 0 }));
  t.is(await setOf(plane, 'old'), undefined);
  t.like(await setOf(plane, 'new'), { status: { availableReplicas: 1 } });
});

conformance(DEPLOYMENT_ROWS.rollover, async (t, plane) => {
  await made(plane, REPLICA_SETS, before(1));
  const strategy = { type: 'RollingUpdate', rollingUpdate: { maxUnavailable: 0, maxSurge: 1 } };
  await made(plane, DEPLOYMENTS, deployment(1, BROKEN, { minReadySeconds: 10, strategy }));
  t.deepEqual(await images(plane), ['old', BROKEN]);
  await plane.change(DEPLOYMENTS, 'd', withImage('new'));
  await plane.pass(15_000);
  t.deepEqual(await images(plane), ['new']);
  for (const image of ['old', BROKEN]) t.like(await setOf(plane, image), { spec: { replicas: 0 } });
  t.like((await plane.read<Deployment>(DEPLOYMENTS, 'd')).status, { availableReplicas: 1, replicas: 1 });
});

conformance(DEPLOYMENT_ROWS.proportional, async (t, plane) => {
  const strategy = { type: 'RollingUpdate', rollingUpdate: { maxSurge: 3, maxUnavailable: 2 } };
  await made(plane, DEPLOYMENTS, deployment(10, 'one', { strategy }));
  const sizes = async () => [(await setOf(plane, 'one'))?.spec?.replicas, (await setOf(plane, BROKEN))?.spec?.replicas];
  await plane.change(DEPLOYMENTS, 'd', withImage(BROKEN));
  t.deepEqual(await sizes(), [8, 5]);
  await plane.change(DEPLOYMENTS, 'd', { spec: { replicas: 30 } });
  t.deepEqual(await sizes(), [20, 13]);
});

for (const [row, resource, object] of [
  [DEPLOYMENT_ROWS.status, DEPLOYMENTS, deployment(1, 'one')],
  [REPLICA_ROWS.setStatus, REPLICA_SETS, before(1)],
] as const) {
  conformance(row, async (t, plane) => {
    await made(plane, resource, object);
    const name = (object as KubeObject).metadata?.name ?? '';
    const read = async () => await plane.read<Deployment>(resource, name);
    const mine = (type: string) => ({ type, status: 'True', reason: 'E2E', message: 'Set from e2e test' });
    const { status, ...rest } = await read();
    const conditions = [...(status?.conditions ?? []), mine('StatusUpdate')];
    await plane.run(
      plane.admin.update(resource, { ...rest, status: { ...status, conditions } }, { subresource: 'status' }),
    );
    await plane.pass(2_000);
    t.like(findCondition((await read()).status?.conditions, 'StatusUpdate'), mine('StatusUpdate'));
    const patched = { status: { conditions: [mine('StatusPatched')] } };
    await plane.change(resource, name, patched, 'status');
    t.like(findCondition((await read()).status?.conditions, 'StatusPatched'), mine('StatusPatched'));
  });
}

const controller = (replicas: number): object => ({
  metadata: { name: 'before', namespace },
  spec: { replicas, selector: labels, template: template('old') },
});
const orphan = { metadata: { name: 'orphan', namespace, labels }, spec: { containers: [{ name: 'c', image: 'old' }] } };

for (const [row, resource, object] of [
  [REPLICA_ROWS.setServes, REPLICA_SETS, before(3)],
  [REPLICA_ROWS.controllerServes, REPLICATION_CONTROLLERS, controller(3)],
] as const) {
  conformance(row, async (t, plane) => {
    await made(plane, resource, object);
    const phases = (await plane.pods()).map(({ status }) => status?.phase);
    t.deepEqual(phases, ['Running', 'Running', 'Running']);
  });
}

async function adopts(t: ExecutionContext, plane: Plane, resource: ResourceRef, object: object): Promise<void> {
  await made(plane, PODS, orphan);
  await made(plane, resource, object);
  const [pod, ...others] = await plane.pods();
  t.deepEqual(others, []);
  t.like(pod?.metadata, { name: 'orphan', ownerReferences: [{ name: 'before', controller: true }] });
}

async function releases(t: ExecutionContext, plane: Plane): Promise<void> {
  const [first] = await plane.pods();
  const name = first?.metadata.name ?? '';
  const freed = await plane.change<Pod>(PODS, name, { metadata: { labels: { name: 'not-matching-label' } } });
  t.is(freed.metadata.ownerReferences, undefined);
  t.is((await plane.pods()).length, 2, 'another takes its place');
}

conformance(REPLICA_ROWS.setAdopts, async (t, plane) => {
  await adopts(t, plane, REPLICA_SETS, before(1));
  await releases(t, plane);
});
conformance(REPLICA_ROWS.controllerAdopts, (t, plane) => adopts(t, plane, REPLICATION_CONTROLLERS, controller(1)));
conformance(REPLICA_ROWS.controllerReleases, async (t, plane) => {
  await made(plane, REPLICATION_CONTROLLERS, controller(1));
  await releases(t, plane);
});

conformance(REPLICA_ROWS.setScales, async (t, plane) => {
  await made(plane, REPLICA_SETS, before(1));
  const place = { namespace, subresource: 'scale' };
  const sizeOf = (object: KubeObject) => (object as { spec?: { replicas?: number } }).spec?.replicas;
  const scale = await plane.run(plane.admin.patch(REPLICA_SETS, 'before', { type: 'merge', body: {} }, place));
  t.deepEqual([scale.kind, sizeOf(scale)], ['Scale', 1]);
  const two = { ...scale, spec: { replicas: 2 } };
  t.is(sizeOf(await plane.run(plane.admin.update(REPLICA_SETS, two, { subresource: 'scale' }))), 2);
  await plane.pass(5_000);
  t.is((await plane.pods()).length, 2);
  await plane.change(REPLICA_SETS, 'before', { spec: { replicas: 4 } }, 'scale');
  t.is((await plane.pods()).length, 4);
});

conformance(REPLICA_ROWS.setPatched, async (t, plane) => {
  await made(plane, REPLICA_SETS, before(1));
  await plane.change(REPLICA_SETS, 'before', { spec: { replicas: 2 } });
  const { spec } = template('new');
  const changed = await plane.change<ReplicaSet>(REPLICA_SETS, 'before', {
    metadata: { labels: { 'test-rs': 'patched' } },
    spec: { replicas: 3, template: { spec: { terminationGracePeriodSeconds: 0, ...spec } } },
  });
  t.like(changed, { metadata: { labels: { 'test-rs': 'patched' } }, status: { readyReplicas: 3 } });
  t.deepEqual(await images(plane), ['new', 'old', 'old'], 'Pods that are there stay as they are');
});

conformance(REPLICA_ROWS.controllerQuota, async (t, plane) => {
  const quotas = { group: '', version: 'v1', resource: 'resourcequotas' };
  await made(plane, quotas, { metadata: { name: 'condition-test', namespace }, spec: { hard: { pods: '2' } } });
  await plane.run(plane.registry.quotas.round());
  await made(plane, REPLICATION_CONTROLLERS, controller(3));
  const failure = async () =>
    findCondition(
      (await plane.read<ReplicaSet>(REPLICATION_CONTROLLERS, 'before')).status?.conditions,
      'ReplicaFailure',
    );
  t.is((await plane.pods()).length, 2);
  t.like(await failure(), { status: 'True', reason: 'FailedCreate' });
  t.regex((await failure())?.message ?? '', /is forbidden: exceeded quota: condition-test/);
  await plane.change(REPLICATION_CONTROLLERS, 'before', { spec: { replicas: 2 } });
  t.is(await failure(), undefined);
});

const budget = (minAvailable: number | string): object => ({
  metadata: { name: 'foo', namespace },
  spec: { minAvailable, selector },
});
const allowed = async (plane: Plane): Promise<number | undefined> =>
  (await plane.read<PodDisruptionBudget>(DISRUPTION_BUDGETS, 'foo')).status?.disruptionsAllowed;

conformance(DISRUPTION_ROWS.create, async (t, plane) => {
  await made(plane, DISRUPTION_BUDGETS, budget(1));
  t.is(await allowed(plane), 0);
  const updated = await plane.change<PodDisruptionBudget>(DISRUPTION_BUDGETS, 'foo', { spec: { minAvailable: '2%' } });
  t.is(updated.status?.observedGeneration, 2);
  const patched = await plane.change<PodDisruptionBudget>(DISRUPTION_BUDGETS, 'foo', { spec: { minAvailable: 3 } });
  t.like(patched.status, { observedGeneration: 3, desiredHealthy: 3 });
  await plane.run(plane.admin.delete(DISRUPTION_BUDGETS, 'foo', { namespace }));
  await t.throwsAsync(plane.read(DISRUPTION_BUDGETS, 'foo'), { message: /not found/ });
});

conformance(DISRUPTION_ROWS.observe, async (t, plane) => {
  await made(plane, DISRUPTION_BUDGETS, budget(1));
  await made(plane, REPLICA_SETS, before(3));
  t.is(await allowed(plane), 2);
});

conformance(DISRUPTION_ROWS.status, async (t, plane) => {
  await made(plane, REPLICA_SETS, before(1));
  await made(plane, DISRUPTION_BUDGETS, budget(1));
  const [pod] = await plane.pods();
  const name = pod?.metadata.name ?? '';
  const at = '2040-01-01T00:00:00Z';
  const read = await plane.read<PodDisruptionBudget>(DISRUPTION_BUDGETS, 'foo');
  const updated = { ...read, status: { ...read.status, disruptedPods: { [name]: at } } } as KubeObject;
  const answer = await plane.run(plane.admin.update(DISRUPTION_BUDGETS, updated, { subresource: 'status' }));
  t.like(answer, { status: { disruptedPods: { [name]: at } } });
  const body = { status: { disruptedPods: null } };
  const place = { namespace, subresource: 'status' };
  const patched = await plane.run(plane.admin.patch(DISRUPTION_BUDGETS, 'foo', { type: 'merge', body }, place));
  t.is((patched as PodDisruptionBudget).status?.disruptedPods, undefined);
});

conformance(DISRUPTION_ROWS.block, async (t, plane) => {
  await made(plane, REPLICA_SETS, before(3));
  await made(plane, DISRUPTION_BUDGETS, budget(3));
  const verbs = plane.registry.verbsFor(ADMIN);
  const evict = async (): Promise<string> => {
    const [pod] = await plane.pods();
    const name = pod?.metadata.name ?? '';
    try {
      await plane.run(verbs.write({ verb: 'evict', namespace, name, eviction: { metadata: { name } } }));
    } catch (error) {
      return isApiError(error) ? `${error.status} ${error.details?.causes?.[0]?.reason}` : String(error);
    }
    await plane.pass(5_000);
    return (await plane.pods()).some(({ metadata }) => metadata.uid === pod?.metadata.uid) ? 'still there' : 'gone';
  };
  t.is(await evict(), '429 DisruptionBudget');
  await plane.change(DISRUPTION_BUDGETS, 'foo', { spec: { minAvailable: 2 } });
  t.is(await evict(), 'gone');
  await plane.change(DISRUPTION_BUDGETS, 'foo', { spec: { minAvailable: 3 } });
  t.is(await evict(), '429 DisruptionBudget');
  await plane.change(DISRUPTION_BUDGETS, 'foo', { spec: { minAvailable: null, maxUnavailable: 1 } });
  t.is(await evict(), 'gone');
});
