/** Tests of propagated objects over time: reverted edits, leader changes, clusters that leave, and rejected objects. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { CONFIG_MAPS, DEPLOYMENTS, NAMESPACES, type ResourceRef } from '#src/api/resources.ts';
import { FEDERATION_LOCAL_SHARE_ANNOTATION } from '#src/api/well-known.ts';
import { KARMADA_CLUSTERS } from '#src/federation/workloads/cluster-objects.ts';
import { clusters, createPolicy, createWeb, NAMESPACE, type Cluster } from './clusters.ts';

const namespace = NAMESPACE;
const POLICIES = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
const HALVES = { replicaScheduling: { replicaSchedulingType: 'Divided', replicaDivisionPreference: 'Weighted' } };

const imagesOf = ({ spec }: Deployment): unknown => spec?.template?.spec?.containers.map(({ image }) => image);

async function patch({ run, admin }: Cluster, resource: ResourceRef, name: string, body: object): Promise<void> {
  await run(admin.patch(resource, name, { type: 'strategic', body }, { namespace }));
}

const create = async ({ run, admin }: Cluster, resource: ResourceRef, object: object): Promise<unknown> =>
  await run(admin.create(resource, object as KubeObject));

test('a field added to a propagated copy can be removed again in the owner cluster, and a leader change does not restore it', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await createPolicy(a, {});
  await createWeb(a, 1);
  await c.pass(5_000);
  const env = (value: object): object => ({
    spec: { template: { spec: { containers: [{ name: 'c', env: [value] }] } } },
  });
  await patch(b, DEPLOYMENTS, 'web', env({ name: 'X', value: '1' }));
  await c.pass(5_000);
  const envOf = async (name: string): Promise<unknown> =>
    (await c.deployment(name)).spec?.template?.spec?.containers[0]?.env ?? [];
  t.deepEqual([await envOf('a'), await envOf('b')], [[{ name: 'X', value: '1' }], [{ name: 'X', value: '1' }]]);
  await patch(a, DEPLOYMENTS, 'web', env({ name: 'X', $patch: 'delete' }));
  await c.pass(5_000);
  b.leadAnew();
  await c.pass(5_000);
  t.deepEqual([await envOf('a'), await envOf('b')], [[], []]);
});

test("an edit of a propagated copy that the owner cluster rejects is reverted, and the owner's later edits still propagate", async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await createPolicy(a, {});
  await createWeb(a, 1);
  const group = { group: 'admissionregistration.k8s.io', version: 'v1' };
  const rules = [{ apiGroups: ['apps'], apiVersions: ['v1'], operations: ['UPDATE'], resources: ['deployments'] }];
  const validations = [{ expression: "object.spec.template.spec.containers[0].image != 'bad'" }];
  const spec = { matchConstraints: { resourceRules: rules }, validations };
  await create(a, { ...group, resource: 'validatingadmissionpolicies' }, { metadata: { name: 'p' }, spec });
  const binding = { metadata: { name: 'p' }, spec: { policyName: 'p', validationActions: ['Deny'] } };
  await create(a, { ...group, resource: 'validatingadmissionpolicybindings' }, binding);
  await c.pass(5_000);
  const image = (name: string): object => ({
    spec: { template: { spec: { containers: [{ name: 'c', image: name }] } } },
  });
  await patch(b, DEPLOYMENTS, 'web', image('bad'));
  await c.pass(5_000);
  t.deepEqual([imagesOf(await c.deployment('a')), imagesOf(await c.deployment('b'))], [['one'], ['one']]);
  await patch(a, DEPLOYMENTS, 'web', image('two'));
  await c.pass(5_000);
  t.deepEqual(imagesOf(await c.deployment('b')), ['two']);
});

test('conflictResolution Overwrite replaces an existing Deployment without keeping any of its fields', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await createWeb(b, 1, { name: 'old', image: 'old' });
  await createPolicy(a, {}, { conflictResolution: 'Overwrite' });
  await createWeb(a, 1);
  await c.pass(5_000);
  t.deepEqual(imagesOf(await c.deployment('b')), ['one']);
  b.leadAnew();
  await c.pass(5_000);
  t.deepEqual(imagesOf(await c.deployment('a')), ['one']);
});

test('when an owner cluster is removed, the other clusters keep its propagated objects as their own', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const b = c.by['b']!;
  await createPolicy(b, HALVES);
  await createWeb(b, 3);
  await c.pass(8_000);
  t.deepEqual(await c.pods(), { a: 1, b: 1, c: 1 });
  c.remove('b');
  await c.pass(8_000);
  t.deepEqual(await c.pods(), { a: 1, b: 1, c: 1 });
  const kept = await c.deployment('c');
  t.deepEqual(kept.metadata.labels ?? {}, {});
  const { run, admin } = c.by['c']!;
  await run(admin.delete(DEPLOYMENTS, 'web', { namespace, propagationPolicy: 'Background' }));
  await c.pass(8_000);
  t.deepEqual(await c.pods(), { a: 1, b: 1, c: 0 }, 'it does not come back');
});

test('a cluster that leaves the federation runs its objects as ordinary ones, and propagates them again when it rejoins', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const b = c.by['b']!;
  await createPolicy(b, HALVES);
  await createWeb(b, 3);
  await create(b, CONFIG_MAPS, { metadata: { name: 'own', namespace } });
  await c.pass(8_000);
  c.remove('b');
  await b.leave();
  await c.pass(8_000);
  t.deepEqual(await c.pods(), { a: 1, b: 3, c: 1 });
  const web = await c.deployment('b');
  t.is(web.metadata.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION], undefined);
  t.is(web.status?.readyReplicas, 3);
  t.deepEqual((await b.run(b.admin.list(KARMADA_CLUSTERS))).items, []);
  c.joinAgain('b');
  await c.pass(10_000);
  t.deepEqual(await c.pods(), { a: 1, b: 1, c: 1 });
});

test('a ConfigMap deleted while a cluster was out of the federation is not propagated back when that cluster rejoins', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const resourceSelectors = [{ apiVersion: 'v1', kind: 'ConfigMap' }];
  // Both clusters have a policy that propagates all their ConfigMaps.
  for (const one of [a, b])
    await create(one, POLICIES, { metadata: { name: 'all', namespace }, spec: { resourceSelectors } });
  for (const name of ['old', 'kept']) await create(a, CONFIG_MAPS, { metadata: { name, namespace } });
  await c.pass(5_000);
  // Simulate a restore from a backup: `b` is removed and later rejoins with its old objects.
  c.remove('b');
  await b.leave();
  await c.pass(5_000);
  await a.run(a.admin.delete(CONFIG_MAPS, 'old', { namespace }));
  await create(b, CONFIG_MAPS, { metadata: { name: 'new', namespace } });
  await c.pass(5_000);
  c.joinAgain('b');
  await c.pass(25_000);
  const mapsIn = async ({ run, admin }: Cluster): Promise<unknown[]> =>
    (await run(admin.list(CONFIG_MAPS, { namespace }))).items.map(({ metadata }) => metadata?.name);
  for (const name of ['a', 'c']) t.deepEqual(await mapsIn(c.by[name]!), ['kept', 'new'], name);
  t.deepEqual(await mapsIn(b), ['kept', 'new', 'old'], 'people look at it there');
  const events = { group: '', version: 'v1', resource: 'events' };
  const { items } = await b.run(b.admin.list<KubeObject & { reason: string; message: string }>(events));
  const told = items.filter(({ reason }) => reason === 'FormerCopies').map(({ message }) => message);
  t.is(told.length, 1);
  t.regex(told[0] ?? '', /\(a\) no longer has them: ConfigMap\.\/default\/old;/);
});

test("deleting a Namespace in the owner cluster keeps other owners' objects in it", async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const policies = { ...POLICIES, resource: 'clusterpropagationpolicies' };
  const resourceSelectors = [{ apiVersion: 'v1', kind: 'Namespace', labelSelector: { matchLabels: {} } }];
  await create(a, policies, { metadata: { name: 'all' }, spec: { resourceSelectors } });
  for (const name of ['full', 'empty']) await create(a, NAMESPACES, { metadata: { name } });
  await c.pass(5_000);
  await create(b, CONFIG_MAPS, { metadata: { name: 'own', namespace: 'full' } });
  for (const name of ['full', 'empty']) await a.run(a.admin.delete(NAMESPACES, name));
  await c.pass(10_000);
  const names = (await b.run(b.admin.list(NAMESPACES))).items.map(({ metadata }) => metadata?.name);
  t.deepEqual([names.includes('full'), names.includes('empty')], [true, false]);
  t.is((await b.run(b.admin.list(CONFIG_MAPS, { namespace: 'full' }))).items.length > 0, true);
});

test('an immutable ConfigMap, or one whose binding name is too long, does not block the propagation of others', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const resourceSelectors = [{ apiVersion: 'v1', kind: 'ConfigMap' }];
  await create(a, POLICIES, { metadata: { name: 'all', namespace }, spec: { resourceSelectors } });
  await create(a, CONFIG_MAPS, { metadata: { name: 'fixed', namespace }, immutable: true, data: { x: '1' } });
  await create(a, CONFIG_MAPS, { metadata: { name: 'free', namespace }, data: { x: '1' } });
  // The name of this ConfigMap's binding would be too long.
  await create(a, CONFIG_MAPS, { metadata: { name: 'n'.repeat(250), namespace }, data: { x: '1' } });
  await c.pass(5_000);
  // Delete the copy of the immutable ConfigMap. It must be recreated, since it cannot be updated either.
  await b.run(b.admin.delete(CONFIG_MAPS, 'fixed', { namespace }));
  await create(b, CONFIG_MAPS, { metadata: { name: 'other', namespace }, data: { x: '1' } });
  await patch(a, CONFIG_MAPS, 'free', { data: { x: '2' } });
  await c.pass(5_000);
  const free = await b.run(b.admin.get<KubeObject & { data: unknown }>(CONFIG_MAPS, 'free', { namespace }));
  t.deepEqual(free.data, { x: '2' });
});

test('a propagated HorizontalPodAutoscaler keeps its local status, because only workloads get an aggregated status', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const autoscalers = { group: 'autoscaling', version: 'v2', resource: 'horizontalpodautoscalers' };
  const resourceSelectors = [{ apiVersion: 'autoscaling/v2', kind: 'HorizontalPodAutoscaler' }];
  await create(a, POLICIES, { metadata: { name: 'all', namespace }, spec: { resourceSelectors } });
  await createWeb(a, 1);
  const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' };
  await create(a, autoscalers, { metadata: { name: 'web', namespace }, spec: { scaleTargetRef, maxReplicas: 3 } });
  await c.pass(20_000);
  const { metadata, status } = await a.run(
    a.admin.get<KubeObject & { status?: { conditions?: unknown[] } }>(autoscalers, 'web', { namespace }),
  );
  t.is(metadata?.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION], undefined);
  t.true((status?.conditions ?? []).length > 0);
});
