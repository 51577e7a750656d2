/**
 * Tests of taints and labels that users set on Cluster objects: workloads move away without downtime, and can return
 * once the taint or label is removed.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { KARMADA_CLUSTERS } from '#src/federation/workloads/cluster-objects.ts';
import { clusters, createPolicy, createWeb, type Cluster } from './clusters.ts';

interface Tainted extends KubeObject {
  spec: { taints?: { key: string; effect: string; timeAdded?: string }[] };
}

const DIVIDED = {
  replicaScheduling: {
    replicaSchedulingType: 'Divided',
    replicaDivisionPreference: 'Weighted',
    weightPreference: { dynamicWeight: 'AvailableReplicas' },
  },
};
const sum = (pods: Record<string, number>): number => Object.values(pods).reduce((all, one) => all + one, 0);
const taint = async ({ run, admin }: Cluster, name: string, taints: object[]): Promise<unknown> =>
  await run(admin.patch(KARMADA_CLUSTERS, name, { type: 'merge', body: { spec: { taints } } }));
const taintsIn = async ({ run, admin }: Cluster, name: string): Promise<Tainted['spec']['taints']> =>
  (await run(admin.get<Tainted>(KARMADA_CLUSTERS, name))).spec.taints;

test('a NoExecute taint set from another cluster drains a cluster, which gets replicas again once the taint is removed', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const { a, b } = c.by as Record<'a' | 'b', Cluster>;
  await createPolicy(b, DIVIDED);
  await createWeb(b, 6);
  await c.pass(10_000);
  t.deepEqual(await c.pods(), { a: 2, b: 2, c: 2 });

  await taint(b, 'c', [{ key: 'maintenance', effect: 'NoExecute' }]);
  for (let passed = 0; passed < 20; passed += 1) {
    await c.pass(1_000);
    t.true(sum(await c.pods()) >= 6, 'never fewer than wanted');
  }
  t.deepEqual(await c.pods(), { a: 3, b: 3, c: 0 });
  const [seen] = (await taintsIn(a, 'c')) ?? [];
  t.like(seen, { key: 'maintenance', effect: 'NoExecute' });
  t.regex(seen?.timeAdded ?? '', /^\d{4}-/, 'tolerations with seconds count from it');

  await a.run(a.admin.delete(KARMADA_CLUSTERS, 'c'));
  await c.pass(2_000);
  t.is((await taintsIn(a, 'c'))?.length, 1, 'an object that somebody deletes comes back whole');

  // Two users edit taints in two clusters at the same time.
  await Promise.all([taint(a, 'c', []), taint(b, 'a', [{ key: 'full', effect: 'NoSchedule' }])]);
  await c.pass(5_000);
  t.is(await taintsIn(b, 'c'), undefined);
  t.like(await taintsIn(a, 'a'), [{ key: 'full', effect: 'NoSchedule' }]);
  await b.run(
    b.admin.patch(
      { group: 'apps', version: 'v1', resource: 'deployments' },
      'web',
      { type: 'merge', body: { spec: { replicas: 9 } } },
      { namespace: 'default' },
    ),
  );
  await c.pass(15_000);
  const grown = await c.pods();
  t.is(sum(grown), 9);
  t.true((grown['c'] ?? 0) > 0, 'the taint is gone');
});

test("a taint set in a disconnected cluster is merged with the other clusters' taints when it reconnects", async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const { a, b } = c.by as Record<'a' | 'b', Cluster>;
  b.cut(true);
  await taint(b, 'b', [{ key: 'here', effect: 'NoSchedule' }]);
  await taint(a, 'b', [{ key: 'there', effect: 'NoSchedule' }]);
  await c.pass(5_000);
  t.like(await taintsIn(b, 'b'), [{ key: 'here' }]);
  b.cut(false);
  await c.pass(5_000);
  for (const one of [a, b])
    t.deepEqual((await taintsIn(one, 'b'))?.map(({ key }) => key).toSorted(), ['here', 'there']);
});

test('a label set on a Cluster from any member cluster is matched by policies until it is removed', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const { a, b } = c.by as Record<'a' | 'b', Cluster>;
  const label = async ({ run, admin }: Cluster, tier: string | null): Promise<unknown> =>
    await run(admin.patch(KARMADA_CLUSTERS, 'b', { type: 'merge', body: { metadata: { labels: { tier } } } }));
  await createPolicy(a, { clusterAffinity: { labelSelector: { matchLabels: { tier: 'gold' } } } });
  await createWeb(a, 2);
  await c.pass(5_000);
  t.deepEqual(await c.pods(), { a: 0, b: 0 });
  await label(a, 'gold');
  await c.pass(5_000);
  t.deepEqual(await c.pods(), { a: 0, b: 2 });
  await label(b, null);
  await c.pass(5_000);
  t.is((await a.run(a.admin.get(KARMADA_CLUSTERS, 'b'))).metadata?.labels?.['tier'], undefined);
  t.deepEqual(await c.pods(), { a: 0, b: 0 });
});
