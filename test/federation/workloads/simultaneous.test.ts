/**
 * Tests that every edit of an object takes effect when several clusters edit it concurrently or while one is
 * disconnected.
 */
import test from 'ava';
import { DEPLOYMENTS } from '#src/api/resources.ts';
import { PROPAGATED_EDITS_ANNOTATION } from '#src/api/well-known.ts';
import { clusters, createPolicy, createWeb, NAMESPACE, type Cluster } from './clusters.ts';

const namespace = NAMESPACE;
const POLICIES = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
const HALVES = { replicaScheduling: { replicaSchedulingType: 'Divided', replicaDivisionPreference: 'Weighted' } };

async function change({ run, admin }: Cluster, container: object, spec: object = {}): Promise<void> {
  const template = { spec: { containers: [{ name: 'c', ...container }] } };
  await run(
    admin.patch(DEPLOYMENTS, 'web', { type: 'strategic', body: { spec: { ...spec, template } } }, { namespace }),
  );
}

test('concurrent edits of a Deployment in three clusters all take effect', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const third = c.by['c']!;
  await createPolicy(a, {});
  await createWeb(a, 1);
  await c.pass(5_000);
  await change(b, { image: 'two' });
  await change(third, { env: [{ name: 'X', value: '1' }] });
  await change(a, { workingDir: '/tmp' });
  await b.run(
    b.admin.patch(
      DEPLOYMENTS,
      'web',
      { type: 'merge', body: { spec: { replicas: 2 } } },
      { namespace, subresource: 'scale' },
    ),
  );
  await c.pass(6_000);
  for (const name of ['a', 'b', 'c']) {
    const { spec, metadata } = await c.deployment(name);
    const container = spec?.template?.spec?.containers[0];
    t.like(container, { image: 'two', env: [{ name: 'X', value: '1' }], workingDir: '/tmp' }, name);
    t.is(spec?.replicas, 2, name);
    t.is(metadata.annotations?.[PROPAGATED_EDITS_ANNOTATION], undefined, name);
  }
});

test("an edit made in a disconnected cluster is merged with the other clusters' edits when it reconnects", async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await createPolicy(a, {});
  await createWeb(a, 1);
  await c.pass(5_000);
  b.cut(true);
  await change(b, { env: [{ name: 'X', value: '1' }] });
  await change(b, { image: 'two' });
  await change(a, { workingDir: '/tmp' });
  await c.pass(5_000);
  b.leadAnew();
  b.cut(false);
  await c.pass(6_000);
  for (const name of ['a', 'b']) {
    const container = (await c.deployment(name)).spec?.template?.spec?.containers[0];
    t.like(container, { image: 'two', env: [{ name: 'X', value: '1' }], workingDir: '/tmp' }, name);
  }
  // Later edits in the owner cluster override the merged edit.
  await change(a, { image: 'three' });
  await c.pass(5_000);
  t.is((await c.deployment('b')).spec?.template?.spec?.containers[0]?.image, 'three');
});

test('a cluster sends its pending edits to the owner cluster before its propagated copy is deleted', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await createPolicy(a, {});
  await createWeb(a, 1);
  await c.pass(5_000);
  b.cut(true);
  await change(b, { env: [{ name: 'X', value: '1' }] });
  const spec = { placement: { clusterAffinity: { clusterNames: ['a'] } } };
  await a.run(a.admin.patch(POLICIES, 'web', { type: 'merge', body: { spec } }, { namespace }));
  await c.pass(5_000);
  b.cut(false);
  await c.pass(6_000);
  t.like((await c.deployment('a')).spec?.template?.spec?.containers[0], { env: [{ name: 'X', value: '1' }] });
  t.is((await c.deployment('a')).spec?.replicas, 1);
  await t.throwsAsync(c.deployment('b'), { message: /not found/ });
});

test('scaling a propagated copy to its current local replica count sets the total replica count across all clusters', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await createPolicy(a, HALVES);
  await createWeb(a, 4);
  await c.pass(5_000);
  t.is((await c.deployment('b')).spec?.replicas, 2);
  const body = { spec: { replicas: 2 } };
  await b.run(b.admin.patch(DEPLOYMENTS, 'web', { type: 'merge', body }, { namespace, subresource: 'scale' }));
  await c.pass(6_000);
  t.is((await c.deployment('a')).spec?.replicas, 2);
  t.deepEqual(await c.pods(), { a: 1, b: 1 });
});
