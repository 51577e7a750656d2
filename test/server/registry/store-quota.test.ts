/** Tests of the store's size quota: which writes a full store rejects, and which it still accepts. */
import test from 'ava';
import type { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import { CONFIG_MAPS, EVENTS, LEASES, PODS } from '#src/api/resources.ts';
import { STORE_RESERVE_FRACTION, type StoreLimit } from '#src/server/registry/store-quota.ts';
import { findLargestStoreUsage } from '#src/server/registry/store-usage.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { runFor } from '#test/support/virtual.ts';

const QUOTA_BYTES = 400_000;
const HERE = { namespace: 'default' };
const REFUSED = { code: 'API_InsufficientStorage' };

const mapOf = (name: string, bytes: number, more = {}): KubeObject =>
  ({ metadata: { name, ...HERE, ...more }, data: { a: 'x'.repeat(bytes) } }) as KubeObject;
const podOf = (name: string): KubeObject =>
  ({ metadata: { name, ...HERE }, spec: { containers: [{ name: 'c', image: 'web' }] } }) as KubeObject;
const merge = (body: object) => ({ type: 'merge' as const, body });

async function limited() {
  const limit: StoreLimit = { quotaBytes: QUOTA_BYTES, reserveFromBytes: QUOTA_BYTES, server: 'n1' };
  const f = await apiFixture({ storeLimit: () => ({ ...limit }) });
  const controller = f.registry.clientFor({ user: 'system:kube-controller-manager', groups: ['system:masters'] });
  let count = 0;
  /** Repeats a write until the store refuses it. */
  const untilRefused = async (write: (name: string) => Promise<unknown>): Promise<void> => {
    for (let error: unknown; error === undefined;) {
      error = await f.run(write(`o${count++}`)).then(
        () => undefined,
        (thrown: unknown) => thrown,
      );
      if (error !== undefined && (error as ApiError).status !== 507) throw error as Error;
      if (count > 2000) throw new Error('nothing is refused');
    }
  };
  const fill = async (): Promise<void> => {
    for (const bytes of [20_000, 1]) await untilRefused((name) => f.admin.create(CONFIG_MAPS, mapOf(name, bytes)));
  };
  return { ...f, limit, controller, untilRefused, fill };
}

test('a full store rejects a new object with its size, the quota and a remedy, and accepts it after a deletion', async (t) => {
  const { run, admin, replica, fill } = await limited();
  await fill();
  t.true(replica.store.storedBytes <= QUOTA_BYTES + 100 && replica.store.storedBytes > QUOTA_BYTES - 1000);
  const error = await t.throwsAsync<ApiError>(run(admin.create(CONFIG_MAPS, mapOf('more', 10_000))), REFUSED);
  t.regex(error.message, /^configmaps "more" was not written: .* of its quota of .*'kontiki status'/);
  t.regex(error.message, /Delete at least 1[01] KiB of objects/);
  await run(admin.delete(CONFIG_MAPS, 'o0', HERE));
  await t.notThrowsAsync(run(admin.create(CONFIG_MAPS, mapOf('more', 10_000))));
});

test('a full store rejects a dry run as it would reject the write, and a dry run reserves no space', async (t) => {
  const { run, admin, fill } = await limited();
  for (let count = 0; count < 30; count += 1)
    await run(admin.create(CONFIG_MAPS, mapOf('a', 20_000), { dryRun: true }));
  await fill();
  await t.throwsAsync(run(admin.create(CONFIG_MAPS, mapOf('more', 10_000), { dryRun: true })), REFUSED);
  await t.notThrowsAsync(run(admin.delete(CONFIG_MAPS, 'o0', { ...HERE, dryRun: true })));
});

test("a full store accepts a user's new Lease, and a flood of Leases leaves room for small changes", async (t) => {
  const { run, admin, fill, untilRefused } = await limited();
  const createLease = (name: string) =>
    admin.create(LEASES, { metadata: { name, ...HERE }, spec: { holderIdentity: 'a'.repeat(1000) } } as KubeObject);
  await fill();
  await t.notThrowsAsync(run(createLease('lock')));
  await untilRefused(createLease);
  await t.notThrowsAsync(run(admin.patch(CONFIG_MAPS, 'o0', merge({ data: { b: 'x'.repeat(3000) } }), HERE)));
});

test('writes in flight count against the store quota, so a burst cannot exceed it', async (t) => {
  const { run, admin, replica } = await limited();
  const writes = Array.from({ length: 60 }, (_, at) => admin.create(CONFIG_MAPS, mapOf(`m${at}`, 20_000)));
  await run(Promise.allSettled(writes));
  t.true(replica.store.storedBytes <= QUOTA_BYTES && replica.store.storedBytes > QUOTA_BYTES / 2);
});

test('a batch in a full store has a result for each write, and only the writes that grow the store are rejected', async (t) => {
  const { run, admin, fill } = await limited();
  await fill();
  const create = (name: string) => ({ verb: 'create' as const, resource: CONFIG_MAPS, object: mapOf(name, 9000) });
  const remove = (name: string) => ({ verb: 'delete' as const, resource: CONFIG_MAPS, name, ...HERE });
  const results = await run(admin.batch([create('a'), remove('o0'), create('b'), remove('o1')]));
  t.deepEqual(
    results.map((one) => (one.ok ? one.object.metadata?.name : (one.error as ApiError).status)),
    [507, 'o0', 507, 'o1'],
  );
});

test('a lagging server does not reject a write for which a deletion has freed space', async (t) => {
  const { run, admin, replica, fill } = await limited();
  await fill();
  replica.lag();
  replica.apply([{ conditions: [], operations: [{ type: 'delete', key: '/registry/core/configmaps/default/o0' }] }]);
  await t.notThrowsAsync(run(admin.create(CONFIG_MAPS, mapOf('more', 10_000))));
});

test("each class of small writes still succeeds after the less important class before it has used up its part of the store's reserve", async (t) => {
  const { run, admin, controller, replica, fill, untilRefused } = await limited();
  await run(admin.create(LEASES, { metadata: { name: 'lock', ...HERE }, spec: { holderIdentity: 'a' } } as KubeObject));
  await run(admin.create(CONFIG_MAPS, mapOf('held', 1, { finalizers: ['example.com/hold'] })));
  await fill();
  const grow = (name: string) => merge({ metadata: { annotations: { [name]: 'x'.repeat(3000) } } });
  const steps = [
    (name: string) => admin.patch(CONFIG_MAPS, 'o0', grow(name), HERE),
    (name: string) => controller.create(PODS, podOf(name)),
    (name: string) => controller.patch(CONFIG_MAPS, 'o1', grow(name), HERE),
  ];
  for (const step of steps) {
    const before = replica.store.storedBytes;
    await untilRefused(step);
    t.true(replica.store.storedBytes > before + 10_000);
  }
  await untilRefused((name) => admin.patch(LEASES, 'lock', merge({ metadata: { labels: { [name]: '' } } }), HERE));
  t.true(replica.store.storedBytes <= QUOTA_BYTES * (1 + STORE_RESERVE_FRACTION) + 100);

  await run(admin.patch(LEASES, 'lock', merge({ spec: { holderIdentity: 'b' } }), HERE));
  await run(admin.delete(CONFIG_MAPS, 'held', HERE));
  await run(admin.patch(CONFIG_MAPS, 'held', merge({ metadata: { finalizers: null } }), HERE));
  await t.throwsAsync(run(admin.get(CONFIG_MAPS, 'held', HERE)), { code: 'API_NotFound' });
});

test("the store's reserve is not available to ServiceAccounts, restores or large controller writes", async (t) => {
  const { run, registry, controller, fill } = await limited();
  await fill();
  const account = registry.clientFor({ user: 'system:serviceaccount:default:app', groups: ['system:masters'] });
  await t.throwsAsync(run(account.create(CONFIG_MAPS, mapOf('a', 2000))), REFUSED);
  await t.throwsAsync(run(controller.create(CONFIG_MAPS, mapOf('a', 2000), { isRestored: true })), REFUSED);
  await t.throwsAsync(run(controller.create(CONFIG_MAPS, mapOf('a', 70_000))), REFUSED);
  await t.notThrowsAsync(run(controller.create(CONFIG_MAPS, mapOf('a', 2000))));
});

test('a store that is far above a newly lowered quota still lets a controller create a Pod, but not a user', async (t) => {
  const { run, world, admin, controller, replica, limit, fill } = await limited();
  await fill();
  Object.assign(limit, { quotaBytes: QUOTA_BYTES / 4, reserveFromBytes: replica.store.storedBytes });
  await runFor(world, 2000);
  await t.notThrowsAsync(run(controller.create(PODS, podOf('replacement'))));
  await t.throwsAsync(run(admin.create(PODS, podOf('new'))), REFUSED);
});

test("a flood of Events is rejected at the store's warning level, leaving space for other objects", async (t) => {
  const { run, admin, untilRefused } = await limited();
  const involvedObject = { kind: 'Pod', name: 'a', ...HERE };
  await untilRefused((name) =>
    admin.create(EVENTS, { metadata: { name, ...HERE }, involvedObject, message: 'x'.repeat(5000) } as KubeObject),
  );
  await t.notThrowsAsync(run(admin.create(CONFIG_MAPS, mapOf('app', 100_000))));
});

test('findLargestStoreUsage finds the kind and namespace that use the most store space', async (t) => {
  const { run, admin, replica, clock } = await limited();
  await run(admin.create(CONFIG_MAPS, mapOf('a', 30_000)));
  for (const name of ['a', 'b'])
    await run(admin.create(CONFIG_MAPS, mapOf(name, 20_000, { namespace: 'kube-public' })));
  const share = await run(findLargestStoreUsage(replica.store, clock));
  t.like(share, { resource: 'configmaps', namespace: 'kube-public' });
  t.true(share!.bytes > 40_000 && share!.bytes < 43_000);
});
