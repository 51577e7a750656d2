/**
 * Tests of kinds with their own lifecycle in several clusters: Jobs that finish, autoscalers, and Pods that cannot
 * start.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { AUTOSCALERS, PODS } from '#src/api/resources.ts';
import { clusters, createPolicy, createWeb, NAMESPACE, type Cluster } from './clusters.ts';

const namespace = NAMESPACE;
const POLICIES = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
const JOBS = { group: 'batch', version: 'v1', resource: 'jobs' };
const EVENTS = { group: '', version: 'v1', resource: 'events' };

const create = async ({ run, admin }: Cluster, resource: typeof JOBS, object: object): Promise<unknown> =>
  await run(admin.create(resource, object as KubeObject));

test('a Job that runs only outside its owner cluster is deleted everywhere when its TTL expires', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const placement = { clusterAffinity: { clusterNames: ['b'] } };
  const resourceSelectors = [{ apiVersion: 'batch/v1', kind: 'Job' }];
  await create(a, POLICIES, { metadata: { name: 'jobs', namespace }, spec: { resourceSelectors, placement } });
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'one' }] } };
  await create(a, JOBS, { metadata: { name: 'sum', namespace }, spec: { template, ttlSecondsAfterFinished: 10 } });
  await c.pass(5_000);
  t.deepEqual(await c.pods(), { a: 0, b: 1 });
  const [pod] = (await b.run(b.admin.list(PODS, { namespace }))).items;
  const status = { phase: 'Succeeded' };
  const name = pod?.metadata?.name ?? '';
  await b.run(b.admin.patch(PODS, name, { type: 'merge', body: { status } }, { namespace, subresource: 'status' }));
  const jobs = async ({ run, admin }: Cluster): Promise<number> =>
    (await run(admin.list(JOBS, { namespace }))).items.length;
  await c.pass(6_000);
  t.deepEqual([await jobs(a), await jobs(b)], [1, 1]);
  await c.pass(15_000);
  t.deepEqual([await jobs(a), await jobs(b)], [0, 0]);
});

test("a Pod failure in another cluster's copy of a Deployment is reported as an Event on the Deployment in the owner cluster", async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  b.kubelet.readyAfterMs = undefined;
  await createPolicy(a, {});
  await createWeb(a, 1);
  await c.pass(5_000);
  const [pod] = (await b.run(b.admin.list(PODS, { namespace }))).items;
  const { name = '', uid = '' } = pod?.metadata ?? {};
  const note = { type: 'Warning', reason: 'Failed', message: 'the image cannot be pulled' };
  const involvedObject = { kind: 'Pod', namespace, name, uid };
  await create(b, EVENTS, { metadata: { name: 'one', namespace }, involvedObject, ...note });
  await c.pass(15_000);
  const { items } = await a.run(a.admin.list<KubeObject & Record<string, unknown>>(EVENTS, { namespace }));
  const told = items.filter(({ reason }) => reason === 'Failed');
  t.is(told.length, 1);
  t.like(told[0], {
    involvedObject: { kind: 'Deployment', name: 'web' },
    message: `cluster b: Pod ${name}: the image cannot be pulled`,
  });
});

test('of the propagated HorizontalPodAutoscalers, only the one in the owner cluster changes the replica count', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const halves = { replicaScheduling: { replicaSchedulingType: 'Divided', replicaDivisionPreference: 'Weighted' } };
  await createPolicy(a, halves);
  const resourceSelectors = [{ apiVersion: 'autoscaling/v2', kind: 'HorizontalPodAutoscaler' }];
  await create(a, POLICIES, { metadata: { name: 'scalers', namespace }, spec: { resourceSelectors } });
  await createWeb(a, 4);
  const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' };
  const spec = { scaleTargetRef, minReplicas: 3, maxReplicas: 6 };
  await create(a, AUTOSCALERS, { metadata: { name: 'web', namespace }, spec });
  for (let passed = 0; passed < 4; passed += 1) {
    await c.pass(15_000);
    t.deepEqual(await c.pods(), { a: 2, b: 2 }, 'a share below the minimum of all clusters is no reason to grow');
  }
});
