/** Tests of new objects that a policy selects: they start no Pods until they are placed, but do not wait forever. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { DEPLOYMENTS, PODS } from '#src/api/resources.ts';
import { FEDERATION_LOCAL_SHARE_ANNOTATION } from '#src/api/well-known.ts';
import { FEDERATION_PLACEMENT_WAIT_MS } from '#src/federation/workloads/home-objects.ts';
import { clusters, createPolicy, createWeb, NAMESPACE, type Cluster } from './clusters.ts';

const EVENTS = { group: '', version: 'v1', resource: 'events' };

/** Returns a function that counts all Pods created in the cluster from now on, including deleted ones. */
async function podsEver({ run, admin }: Cluster): Promise<() => Promise<number>> {
  const { metadata } = await run(admin.list(PODS, { namespace: NAMESPACE }));
  const resourceVersion = (metadata as { resourceVersion?: string }).resourceVersion ?? '';
  const watch = await run(admin.watch(PODS, { namespace: NAMESPACE, resourceVersion }));
  const names = new Set<string>();
  void (async () => {
    for (;;) {
      const event = await watch.next();
      if (event === undefined) return;
      if (event.type === 'ADDED') names.add(event.object.metadata?.name ?? '');
    }
  })().catch(() => undefined);
  return async () => {
    await run(Promise.resolve());
    return names.size;
  };
}

test('a new Deployment that is placed in another cluster never starts Pods in its owner cluster', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const ever = await podsEver(a);
  await createPolicy(a, { clusterAffinity: { clusterNames: ['b'] } });
  await createWeb(a, 2);
  t.is((await c.deployment('a')).metadata.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION], '{"spec":{"replicas":0}}');
  await c.pass(5_000);
  t.deepEqual(await c.pods(), { a: 0, b: 2 });
  t.is(await ever(), 0);
  const home = await c.deployment('a');
  t.is(home.spec?.replicas, 2);
  t.is(home.status?.readyReplicas, 2);
});

test('kubectl replace of a Deployment placed in another cluster starts no Pods in its owner cluster', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  await createPolicy(a, { clusterAffinity: { clusterNames: ['b'] } });
  await createWeb(a, 2);
  await c.pass(5_000);
  const ever = await podsEver(a);
  const { spec } = await c.deployment('a');
  const sent = { metadata: { name: 'web', namespace: NAMESPACE }, spec: { ...spec, replicas: 3 } };
  await a.run(a.admin.update(DEPLOYMENTS, sent as KubeObject));
  await c.pass(5_000);
  t.deepEqual(await c.pods(), { a: 0, b: 3 });
  t.is(await ever(), 0);
});

test('without a federation majority, a new workload starts in its owner cluster after a timeout if its policy allows that cluster', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const b = c.by['b']!;
  await createPolicy(b, { clusterAffinity: { clusterNames: ['a'] } });
  const own = { apiVersion: 'batch/v1', kind: 'Job' };
  const policies = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
  const spec = { resourceSelectors: [own], placement: {} };
  await b.run(b.admin.create(policies, { metadata: { name: 'jobs', namespace: NAMESPACE }, spec } as KubeObject));
  b.cut(true);
  await createWeb(b, 2);
  const jobs = { group: 'batch', version: 'v1', resource: 'jobs' };
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'one' }] } };
  await b.run(
    b.admin.create(jobs, { metadata: { name: 'sum', namespace: NAMESPACE }, spec: { template } } as KubeObject),
  );
  await c.pass(FEDERATION_PLACEMENT_WAIT_MS - 2_000);
  t.deepEqual(await c.pods(), { a: 0, b: 0 });
  await c.pass(8_000);
  t.deepEqual(await c.pods(), { a: 0, b: 1 }, 'the Job runs, and not the Deployment that may only run in a');
  const { items } = await b.run(
    b.admin.list<KubeObject & { reason: string; message: string }>(EVENTS, { namespace: NAMESPACE }),
  );
  const told = items.filter(({ reason }) => reason === 'NotPlaced');
  t.is(told.length, 2);
  for (const { message } of told) t.regex(message, /^no majority of the clusters/);
  b.cut(false);
  await c.pass(8_000);
  t.is((await c.pods())['a'], 3, 'two of the Deployment, and the Job of all clusters');
});

test("Pods that already run in the owner cluster keep running until the new cluster's Pods are ready", async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await createWeb(a, 2);
  await c.pass(5_000);
  b.kubelet.readyAfterMs = undefined;
  await createPolicy(a, { clusterAffinity: { clusterNames: ['b'] } });
  await c.pass(10_000);
  t.deepEqual(await c.pods(), { a: 2, b: 2 });
  const { items } = await b.run(b.admin.list(PODS, { namespace: NAMESPACE }));
  for (const { metadata = {} } of items) {
    const status = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] };
    const options = { namespace: NAMESPACE, subresource: 'status' };
    await b.run(b.admin.patch(PODS, metadata.name ?? '', { type: 'merge', body: { status } }, options));
  }
  await c.pass(8_000);
  t.deepEqual(await c.pods(), { a: 0, b: 2 });
});

test('an object is not propagated until the dependentOverrides of its policy exist', async (t) => {
  const c = await clusters(t, ['a']);
  const a = c.by['a']!;
  await createPolicy(a, {}, { dependentOverrides: ['tags'] });
  await createWeb(a, 1);
  await c.pass(FEDERATION_PLACEMENT_WAIT_MS + 8_000);
  t.deepEqual(await c.pods(), { a: 0 });
  const events = await a.run(a.admin.list<KubeObject & { reason: string; message: string }>(EVENTS));
  const told = events.items.find(({ reason }) => reason === 'NotPlaced');
  t.is(told?.message, 'its policy web waits for overrides that are not there: tags', 'and no majority is missing');
  const overrides = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'overridepolicies' };
  const overriders = { imageOverrider: [{ component: 'Tag', operator: 'replace', value: 'two' }] };
  const spec = { overrideRules: [{ overriders }] };
  await a.run(a.admin.create(overrides, { metadata: { name: 'tags', namespace: NAMESPACE }, spec } as KubeObject));
  await c.pass(5_000);
  const { items } = await a.run(a.admin.list<KubeObject & { spec?: { containers: { image: string }[] } }>(PODS));
  t.deepEqual(
    items.map(({ spec: pod }) => pod?.containers[0]?.image),
    ['one:two'],
  );
});

test('while a policy suspends dispatching, its object is neither started nor updated in any cluster, including the owner cluster', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  await createPolicy(a, {}, { suspension: { dispatching: true } });
  await createWeb(a, 2);
  await c.pass(FEDERATION_PLACEMENT_WAIT_MS + 5_000);
  t.deepEqual(await c.pods(), { a: 0, b: 0 });
  const policies = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
  const suspend = async (dispatching: boolean): Promise<unknown> =>
    await a.run(
      a.admin.patch(
        policies,
        'web',
        { type: 'merge', body: { spec: { suspension: { dispatching } } } },
        { namespace: NAMESPACE },
      ),
    );
  await suspend(false);
  await c.pass(5_000);
  t.deepEqual(await c.pods(), { a: 2, b: 2 });
  await suspend(true);
  await c.pass(1_000);
  const container = { name: 'c', image: 'two' };
  const body = { spec: { replicas: 3, template: { spec: { containers: [container] } } } };
  await a.run(a.admin.patch(DEPLOYMENTS, 'web', { type: 'strategic', body }, { namespace: NAMESPACE }));
  await c.pass(10_000);
  const images = async (): Promise<Record<string, string[]>> => {
    const found: Record<string, string[]> = {};
    for (const { name, run, admin } of Object.values(c.by)) {
      const { items } = await run(admin.list<KubeObject & { spec: { containers: { image: string }[] } }>(PODS));
      found[name] = items.map(({ spec }) => spec.containers[0]?.image ?? '');
    }
    return found;
  };
  t.deepEqual(await images(), { a: ['one', 'one'], b: ['one', 'one'] });
  await suspend(false);
  await c.pass(15_000);
  t.deepEqual(await images(), { a: ['two', 'two', 'two'], b: ['two', 'two', 'two'] });
});

test('a PropagationPolicy whose resource selector names another namespace is rejected', async (t) => {
  const { run, admin } = (await clusters(t, ['a'])).by['a']!;
  const policies = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
  const policy = (namespace: string): KubeObject => {
    const resourceSelectors = [{ apiVersion: 'apps/v1', kind: 'Deployment', namespace }];
    return { metadata: { name: 'p', namespace: NAMESPACE }, spec: { resourceSelectors } } as KubeObject;
  };
  const error = await t.throwsAsync(run(admin.create(policies, policy('kube-system'))));
  t.regex(
    error.message,
    /spec\.resourceSelectors\[0\]\.namespace: Invalid value: "kube-system": a PropagationPolicy selects/,
  );
  await run(admin.create(policies, policy(NAMESPACE)));
  const clusterWide = await run(
    admin.create(
      { ...policies, resource: 'clusterpropagationpolicies' },
      { ...policy('shop'), metadata: { name: 'p' } },
    ),
  );
  t.like(clusterWide, { spec: { resourceSelectors: [{ namespace: 'shop' }] } });
});
