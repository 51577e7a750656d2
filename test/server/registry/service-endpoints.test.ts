/** Tests that the Endpoints with a Service's name are deleted with the Service. No controller runs here. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { ENDPOINTS, SERVICES } from '#src/api/resources.ts';
import { apiFixture } from '#test/support/api-fixture.ts';

const place = { namespace: 'default' };
const HELD = { finalizers: ['example.com/hold'] };
const RELEASE = { type: 'merge', body: { metadata: { finalizers: null } } } as const;

async function withBoth(metadata: { service?: object; endpoints?: object } = {}) {
  const { run, admin } = await apiFixture();
  const service = { metadata: { name: 'db', ...place, ...metadata.service }, spec: { ports: [{ port: 5432 }] } };
  await run(admin.create(SERVICES, { apiVersion: 'v1', kind: 'Service', ...service }));
  for (const own of [{ name: 'db', ...metadata.endpoints }, { name: 'other' }])
    await run(admin.create(ENDPOINTS, { apiVersion: 'v1', kind: 'Endpoints', metadata: { ...own, ...place } }));
  const left = async (): Promise<string[]> =>
    (await run(admin.list<KubeObject>(ENDPOINTS, place))).items.map(
      ({ metadata: { name, deletionTimestamp } = {} }) => `${name}${deletionTimestamp ? ' (deleted)' : ''}`,
    );
  return { run, admin, left };
}

test('hand-written Endpoints are deleted with their Service', async (t) => {
  const { run, admin, left } = await withBoth();
  await run(admin.delete(SERVICES, 'db', { ...place, dryRun: true }));
  t.deepEqual(await left(), ['db', 'other']);
  await run(admin.delete(SERVICES, 'db', place));
  t.deepEqual(await left(), ['other']);
});

test("a Service's Endpoints remain as long as a finalizer holds the Service", async (t) => {
  const { run, admin, left } = await withBoth({ service: HELD });
  await run(admin.delete(SERVICES, 'db', place));
  t.deepEqual(await left(), ['db', 'other']);
  await run(admin.patch(SERVICES, 'db', RELEASE, place));
  t.deepEqual(await left(), ['other']);
});

test('Endpoints with their own finalizer are marked as deleted with their Service, and removed with the finalizer', async (t) => {
  const { run, admin, left } = await withBoth({ endpoints: HELD });
  await run(admin.delete(SERVICES, 'db', place));
  t.deepEqual(await left(), ['db (deleted)', 'other']);
  await run(admin.patch(ENDPOINTS, 'db', RELEASE, place));
  t.deepEqual(await left(), ['other']);
});
