/**
 * End-to-end tests of propagated workloads: a policy and a Deployment in one cluster lead to Pods in all clusters and
 * to one aggregated status.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { CONFIG_MAPS, DEPLOYMENTS } from '#src/api/resources.ts';
import { KARMADA_CLUSTERS } from '#src/federation/workloads/cluster-objects.ts';
import { clusters, createPolicy, createWeb, GRACE_MS, NAMESPACE } from './clusters.ts';

const namespace = NAMESPACE;
const BINDINGS = { group: 'work.karmada.io', version: 'v1alpha2', resource: 'resourcebindings' };
const DIVIDED = {
  replicaScheduling: {
    replicaSchedulingType: 'Divided',
    replicaDivisionPreference: 'Weighted',
    weightPreference: { dynamicWeight: 'AvailableReplicas' },
  },
};
const merge = (body: object) => ({ type: 'merge', body }) as const;
const sum = (pods: Record<string, number>): number => Object.values(pods).reduce((all, one) => all + one, 0);

test("a Deployment divided among clusters keeps its Pods spread through scaling and a cluster's loss and return, and is deleted everywhere", async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const b = c.by['b']!;
  const { items } = await b.run(b.admin.list(KARMADA_CLUSTERS));
  t.deepEqual(
    items.map(({ metadata }) => metadata?.name),
    ['a', 'b', 'c'],
  );
  await createPolicy(b, DIVIDED);
  await createWeb(b, 6);
  await c.pass(10_000);
  t.deepEqual(await c.pods(), { a: 2, b: 2, c: 2 });
  const home = await c.deployment('b');
  t.is(home.spec?.replicas, 6);
  const observedGeneration = home.metadata.generation ?? -1;
  t.like(home.status, { replicas: 6, readyReplicas: 6, updatedReplicas: 6, observedGeneration });
  const copy = await c.deployment('a');
  t.is(copy.spec?.replicas, 2);
  t.is(copy.metadata.labels?.['kontiki/home'], 'b');
  const binding = await b.run(b.admin.get<KubeObject & { spec: object }>(BINDINGS, 'web-deployment', { namespace }));
  t.like(binding.spec, { replicas: 6, clusters: [{ name: 'a', replicas: 2 }, { name: 'b' }, { name: 'c' }] });

  await b.run(b.admin.patch(DEPLOYMENTS, 'web', merge({ spec: { replicas: 9 } }), { namespace }));
  await c.pass(10_000);
  t.deepEqual(await c.pods(), { a: 3, b: 3, c: 3 });

  // An edit in any cluster applies to all clusters.
  const a = c.by['a']!;
  const image = { spec: { replicas: 12, template: { spec: { containers: [{ name: 'c', image: 'two' }] } } } };
  await a.run(a.admin.patch(DEPLOYMENTS, 'web', { type: 'strategic', body: image }, { namespace }));
  await c.pass(15_000);
  t.deepEqual(await c.pods(), { a: 4, b: 4, c: 4 });
  for (const name of ['a', 'b', 'c']) {
    t.is((await c.deployment(name)).spec?.template?.spec?.containers[0]?.image, 'two', name);
  }
  await b.run(b.admin.patch(DEPLOYMENTS, 'web', merge({ spec: { replicas: 9 } }), { namespace }));
  await c.pass(10_000);
  t.deepEqual(await c.pods(), { a: 3, b: 3, c: 3 });

  // A disconnected cluster keeps its Pods, and the other clusters start replacements.
  c.by['c']!.cut(true);
  await c.pass(GRACE_MS - 5_000);
  t.deepEqual(await c.pods(), { a: 3, b: 3, c: 3 });
  await c.pass(15_000);
  const { c: kept, ...others } = await c.pods();
  t.deepEqual([kept, sum(others)], [3, 9]);

  c.by['c']!.cut(false);
  for (let passed = 0; passed < 20; passed += 1) {
    await c.pass(1_000);
    t.true(sum(await c.pods()) >= 9, 'never fewer than wanted');
  }
  const returned = await c.pods();
  t.is(sum(returned), 9);
  t.true((returned['c'] ?? 0) > 0, JSON.stringify(returned));

  await b.run(b.admin.delete(DEPLOYMENTS, 'web', { namespace, propagationPolicy: 'Background' }));
  await c.pass(10_000);
  t.deepEqual(await c.pods(), { a: 0, b: 0, c: 0 });
});

test('a cluster gets a Deployment with its overrides applied and its dependencies, without overwriting existing objects', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const overrides = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'overridepolicies' };
  const rule = (name: string, value: string): object => ({
    targetCluster: { clusterNames: [name] },
    overriders: { imageOverrider: [{ component: 'Tag', operator: 'replace', value }] },
  });
  const spec = { overrideRules: [rule('a', 'for-a'), rule('b', 'for-b')] };
  await a.run(a.admin.create(overrides, { metadata: { name: 'tags', namespace }, spec } as KubeObject));
  await a.run(
    a.admin.create(CONFIG_MAPS, { metadata: { name: 'settings', namespace }, data: { x: '1' } } as KubeObject),
  );
  // An existing object of the same name that belongs to another user must remain unchanged.
  await b.run(
    b.admin.create(CONFIG_MAPS, { metadata: { name: 'taken', namespace }, data: { mine: 'yes' } } as KubeObject),
  );
  await a.run(a.admin.create(CONFIG_MAPS, { metadata: { name: 'taken', namespace }, data: { x: '2' } } as KubeObject));
  await createPolicy(a, { clusterAffinity: { clusterNames: ['b'] } }, { propagateDeps: true });
  const envFrom = ['settings', 'taken'].map((name) => ({ configMapRef: { name } }));
  await createWeb(a, 2, { envFrom });
  await c.pass(10_000);

  t.deepEqual(await c.pods(), { a: 0, b: 2 }, 'nothing runs where it was only written');
  const copy = await c.deployment('b');
  t.is(copy.spec?.template?.spec?.containers[0]?.image, 'one:for-b');
  const data = async (name: string): Promise<unknown> =>
    (await b.run(b.admin.get<KubeObject & { data: unknown }>(CONFIG_MAPS, name, { namespace }))).data;
  t.deepEqual([await data('settings'), await data('taken')], [{ x: '1' }, { mine: 'yes' }]);
});

test('an object that is no longer propagated loses its ResourceBinding, and bindings of other programs stay', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const bound = async (): Promise<unknown[]> =>
    (await a.run(a.admin.list(BINDINGS, { namespace }))).items.map(({ metadata }) => metadata?.name);
  await a.run(a.admin.create(CONFIG_MAPS, { metadata: { name: 'settings', namespace } }));
  await createPolicy(a, { clusterAffinity: { clusterNames: ['b'] } }, { propagateDeps: true });
  await createWeb(a, 1, { envFrom: [{ configMapRef: { name: 'settings' } }] });
  await c.pass(10_000);
  t.deepEqual(await bound(), ['settings-configmap', 'web-deployment']);

  const { metadata } = await a.run(a.admin.get(CONFIG_MAPS, 'settings', { namespace }));
  const ownerReferences = [{ apiVersion: 'v1', kind: 'ConfigMap', name: 'settings', uid: metadata?.uid }];
  const spec = { resource: { apiVersion: 'v1', kind: 'ConfigMap', name: 'settings', namespace } };
  await a.run(
    a.admin.create(BINDINGS, { metadata: { name: 'foreign', namespace, ownerReferences }, spec } as KubeObject),
  );
  const template = { spec: { containers: [{ name: 'main', image: 'one' }] } };
  await a.run(a.admin.patch(DEPLOYMENTS, 'web', merge({ spec: { template } }), { namespace }));
  await c.pass(10_000);
  t.deepEqual(await bound(), ['foreign', 'web-deployment']);
});

test('a refused deletion of a stale ResourceBinding is reported, and retried until it succeeds', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const bound = async (): Promise<unknown[]> =>
    (await a.run(a.admin.list(BINDINGS, { namespace }))).items.map(({ metadata }) => metadata?.name);
  await a.run(a.admin.create(CONFIG_MAPS, { metadata: { name: 'settings', namespace } }));
  await createPolicy(a, { clusterAffinity: { clusterNames: ['b'] } }, { propagateDeps: true });
  await createWeb(a, 1, { envFrom: [{ configMapRef: { name: 'settings' } }] });
  const admission = { group: 'admissionregistration.k8s.io', version: 'v1' };
  const policyBindings = { ...admission, resource: 'validatingadmissionpolicybindings' };
  const rule = { apiGroups: [BINDINGS.group], apiVersions: ['*'], operations: ['DELETE'], resources: ['*'] };
  const policy = {
    metadata: { name: 'keep' },
    spec: { matchConstraints: { resourceRules: [rule] }, validations: [{ expression: 'false', message: 'it stays' }] },
  };
  const policyBinding = { metadata: { name: 'keep' }, spec: { policyName: 'keep', validationActions: ['Deny'] } };
  await a.run(a.admin.create({ ...admission, resource: 'validatingadmissionpolicies' }, policy));
  await a.run(a.admin.create(policyBindings, policyBinding));
  await c.pass(10_000);

  const template = { spec: { containers: [{ name: 'main', image: 'one' }] } };
  await a.run(a.admin.patch(DEPLOYMENTS, 'web', merge({ spec: { template } }), { namespace }));
  await c.pass(90_000);
  t.deepEqual(await bound(), ['settings-configmap', 'web-deployment']);
  t.regex(JSON.stringify(a.log.problems.list()), /it stays/);

  await a.run(a.admin.delete(policyBindings, 'keep'));
  await c.pass(10_000);
  t.deepEqual(await bound(), ['web-deployment']);
});
