import test from 'ava';
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import { findCondition } from '#src/api/object.ts';
import type { StorageVersionMigration } from '#src/api/objects/storage.ts';
import { CUSTOM_RESOURCE_DEFINITIONS as DEFINITIONS, STORAGE_VERSION_MIGRATIONS } from '#src/api/resources.ts';
import { decodeStoredObject } from '#src/server/registry/bytes.ts';
import { objectStoreKey } from '#src/server/registry/keys.ts';
import { type ControlPlane, controlPlane } from '#test/support/control-plane.ts';

const group = 'example.com';
const NAME = `apples.${group}`;
const schema = { openAPIV3Schema: { type: 'object' } };
const versions = (stored: string) =>
  ['v1', 'v2'].map((name) => ({ name, served: true, storage: name === stored, schema }));

async function migrate({ admin, run, pass }: ControlPlane, resource: string) {
  const migration = { metadata: { name: 'm' }, spec: { resource: { group, resource } } };
  await run(admin.create(STORAGE_VERSION_MIGRATIONS, migration));
  await pass(2000);
  return (await run(admin.get<StorageVersionMigration>(STORAGE_VERSION_MIGRATIONS, 'm'))).status?.conditions;
}

test('a migration stores all objects in the storage version, and leaves only that in storedVersions', async (t) => {
  const plane = await controlPlane();
  const { admin, run } = plane;
  plane.controllers.start(1);
  const spec = { group, scope: 'Cluster', names: { plural: 'apples', kind: 'Apple' }, versions: versions('v1') };
  const definition = { metadata: { name: NAME }, spec };
  await run(admin.create(DEFINITIONS, definition));
  const kind = admin.kinds().find(({ apiVersion }) => apiVersion === `${group}/v1`)!;
  const names = Array.from({ length: 120 }, (_, i) => `a${i}`);
  await run(admin.batch(names.map((name) => ({ verb: 'create', resource: kind, object: { metadata: { name } } }))));
  await run(admin.patch(DEFINITIONS, NAME, { type: 'merge', body: { spec: { versions: versions('v2') } } }));
  const storedAs = () => {
    const view = plane.replica.reader.local();
    return new Set(
      names.map((name) => decodeStoredObject(view.get(objectStoreKey(kind, undefined, name))!).apiVersion),
    );
  };
  t.deepEqual(storedAs(), new Set([`${group}/v1`]));

  const conditions = await migrate(plane, 'apples');
  t.like(findCondition(conditions, 'Succeeded'), { status: 'True', message: '120 objects are in the storage version' });
  t.is(findCondition(conditions, 'Running')?.status, 'False');
  t.deepEqual(storedAs(), new Set([`${group}/v2`]));
  t.deepEqual((await run(admin.get<CustomResourceDefinition>(DEFINITIONS, NAME))).status?.storedVersions, ['v2']);
});

test('a migration of a resource that is not served fails, and names it', async (t) => {
  const plane = await controlPlane();
  plane.controllers.start(1);
  const message = 'pears.example.com is no stored resource of this cluster';
  t.like(findCondition(await migrate(plane, 'pears'), 'Failed'), { status: 'True', message });
});
