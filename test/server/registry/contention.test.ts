/** Writes that compete without their clients having asked for a condition. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { core, object } from './admission/support.ts';

const MAPS = core('configmaps');
const DEFINITIONS = { group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' };
const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

test('100 patches of one object at the same time all take effect', async (t) => {
  const f = await apiFixture();
  await f.run(f.admin.create(MAPS, object('v1', 'ConfigMap', 'm')));
  const patch = (i: number) =>
    f.admin.patch(MAPS, 'm', { type: 'merge', body: { data: { [`k${i}`]: '' } } }, { namespace: 'default' });
  await f.run(Promise.all(times(100, patch)));
  const { data } = await f.run(f.admin.get<KubeObject & { data: object }>(MAPS, 'm', { namespace: 'default' }));
  t.is(Object.keys(data).length, 100);
});

test('40 definitions of one group are created at the same time', async (t) => {
  const f = await apiFixture();
  const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }];
  const definition = (i: number) => ({
    metadata: { name: `k${i}s.example.com` },
    spec: { group: 'example.com', scope: 'Namespaced', names: { plural: `k${i}s`, kind: `K${i}` }, versions },
  });
  t.is((await f.run(Promise.all(times(40, (i) => f.admin.create(DEFINITIONS, definition(i)))))).length, 40);
});

test('of updates from one version, one wins and the others conflict', async (t) => {
  const f = await apiFixture();
  const made = await f.run(f.admin.create(MAPS, object('v1', 'ConfigMap', 'm')));
  const outcomes = await f.run(
    Promise.allSettled(times(20, (i) => f.admin.update(MAPS, { ...made, data: { k: `${i}` } }))),
  );
  const codes = outcomes.map((one) => (one.status === 'fulfilled' ? 200 : (one.reason as { status: number }).status));
  t.deepEqual(codes, [200, ...times(19, () => 409)]);
});
