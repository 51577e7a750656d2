/** Tests of the dashboard's delete preview, which lists the dependents that would be deleted with an object. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { countDependents, findDependents } from '#src/dashboard/delete-preview.ts';
import { apiFixture } from '#test/support/api-fixture.ts';

const ownedOf = (name: string, ...owners: string[]): KubeObject => ({
  kind: 'ConfigMap',
  metadata: {
    name,
    uid: name,
    ownerReferences: owners.map((uid) => ({ apiVersion: 'v1', kind: 'ConfigMap', name: uid, uid })),
  },
});

test('the delete preview includes indirect dependents, and omits an object that has another owner', (t) => {
  const objects = [ownedOf('c', 'b'), ownedOf('b', 'a'), ownedOf('shared', 'a', 'other'), ownedOf('both', 'a', 'c')];
  t.deepEqual(findDependents(['a'], objects), { kinds: [{ kind: 'ConfigMap', count: 3, names: ['b', 'c', 'both'] }] });
  t.deepEqual(findDependents(['other'], objects), { kinds: [] });
});

test('the delete preview covers all kinds including custom resources, and is marked partial if the user may not list some', async (t) => {
  const f = await apiFixture();
  const place = { namespace: 'default' };
  const create = (resource: string, object: object) =>
    f.run(f.admin.create({ group: '', version: 'v1', resource }, object, place));
  const owner = (await create('configmaps', { metadata: { name: 'owner' } })) as KubeObject;
  const { uid = '' } = owner.metadata ?? {};
  const ownerReferences = [{ apiVersion: 'v1', kind: 'ConfigMap', name: 'owner', uid }];
  await f.run(
    f.admin.create(
      { group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' },
      {
        metadata: { name: 'boats.sea.example' },
        spec: {
          group: 'sea.example',
          scope: 'Namespaced',
          names: { plural: 'boats', kind: 'Boat' },
          versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }],
        },
      },
    ),
  );
  await create('secrets', { metadata: { name: 'key', ownerReferences } });
  await f.run(
    f.admin.create(
      { group: 'sea.example', version: 'v1', resource: 'boats' },
      { apiVersion: 'sea.example/v1', kind: 'Boat', metadata: { name: 'raft', ownerReferences } },
      place,
    ),
  );
  const ask = (user: string, ...groups: string[]) =>
    f.run(countDependents(f.registry, { user, groups }, { uids: [uid], namespace: 'default' }));
  const { kinds, isInPart } = await ask('root', 'system:masters');
  t.deepEqual(
    [kinds.map(({ kind, names }) => [kind, names]), isInPart],
    [
      [
        ['Secret', ['key']],
        ['Boat', ['raft']],
      ],
      undefined,
    ],
  );
  t.deepEqual(await ask('ann'), { kinds: [], isInPart: true });
});
