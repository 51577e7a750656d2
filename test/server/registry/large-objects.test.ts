/**
 * Tests of the cost of lists, pages and batches of large objects: how many bytes are decrypted, held in memory, and
 * applied at once.
 */
import test from 'ava';
import { deleteNamespaceContent } from '#actors/namespace/namespace-content.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { CONFIG_MAPS, SECRETS } from '#src/api/resources.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { ListOptions, Write } from '#src/client/client.ts';
import { indexByType } from '#src/client/indices.ts';
import { stripToCoreMetadata } from '#src/client/metadata-only.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { WRITE_BATCH_BYTES_MAX } from '#src/server/registry/writes/commit.ts';
import { LIST_PAGE_BYTES_MAX } from '#src/server/registry/reads/read.ts';
import { ADMIN } from '#test/support/api-fixture.ts';
import { sealedFixture } from './encryption/fixture.ts';

const HERE = { namespace: 'default' };
const RELEASE_BYTES = 800_000;
/** The number of large Secrets, which is more than the cache of decrypted values holds. */
const RELEASES = 24;

async function withReleases() {
  const real = createCrypto();
  const decrypted = { count: 0 };
  const openNow: typeof real.openNow = (key, sealed, ...rest) => {
    if (sealed.length > RELEASE_BYTES) decrypted.count += 1;
    return real.openNow(key, sealed, ...rest);
  };
  const f = sealedFixture({ crypto: { ...real, openNow } });
  await f.begin();
  const data = { release: 'A'.repeat(RELEASE_BYTES) };
  for (let at = 0; at < RELEASES; at += 1) {
    const metadata = { name: `r${at}`, ...HERE, labels: { owner: 'helm', version: `${at}` } };
    await f.run(f.admin.create(SECRETS, { metadata, type: 'helm.sh/release.v1', data } as KubeObject));
  }
  return { ...f, decrypted };
}

const shared = withReleases();

test.serial('a repeated list of Secrets decrypts only the Secrets that it returns', async (t) => {
  const { run, admin, decrypted } = await shared;
  await run(admin.list(SECRETS, { ...HERE, labelSelector: 'none' }));
  const selections: [ListOptions, string[]][] = [
    [{ labelSelector: 'owner=helm,version=new' }, []],
    [{ labelSelector: 'owner=other', limit: 500 }, []],
    [{ fieldSelector: 'type=Opaque' }, []],
    [{ fieldSelector: 'metadata.name=r1' }, ['r1']],
    [{ labelSelector: 'version in (2,3)', fieldSelector: 'type=helm.sh/release.v1' }, ['r2', 'r3']],
  ];
  for (const [options, names] of selections) {
    decrypted.count = 0;
    const { items } = await run(admin.list(SECRETS, options));
    t.deepEqual(
      items.map(({ metadata }) => metadata?.name),
      names,
    );
    t.true(decrypted.count <= names.length, `${decrypted.count} were decrypted for ${JSON.stringify(options)}`);
  }
});

for (const labelSelector of ['', 'owner=helm'])
  test.serial(
    `list pages of large objects respect the byte limit and together contain each object once (selector '${labelSelector}')`,
    async (t) => {
      const { run, admin } = await shared;
      const names: unknown[] = [];
      let next: string | undefined = '';
      while (next !== undefined) {
        const options: ListOptions = { ...HERE, labelSelector, limit: 500, continue: next };
        const { items, metadata } = await run(admin.list(SECRETS, options));
        t.true((items.length - 1) * RELEASE_BYTES < LIST_PAGE_BYTES_MAX);
        names.push(...items.map((item) => item.metadata?.name));
        next = metadata.continue;
        if (next !== undefined && labelSelector === '') t.is(metadata.remainingItemCount, RELEASES - names.length);
      }
      t.deepEqual(names, Array.from({ length: RELEASES }, (_, at) => `r${at}`).toSorted());
    },
  );

test.serial('a batch and a deletecollection remove large objects in proposals of about a megabyte', async (t) => {
  const { run, admin, replica, sealing, registryOf } = await shared;
  const sizes: number[] = [];
  const propose = replica.proposer.propose.bind(replica.proposer);
  replica.proposer.propose = (transactions, options) => {
    sizes.push(transactions.length);
    return propose(transactions, options);
  };
  const names = Array.from({ length: RELEASES / 2 }, (_, at) => `r${at}`);
  const results = await run(admin.batch(names.map((name) => ({ verb: 'delete', resource: SECRETS, name, ...HERE }))));
  t.deepEqual(
    results.map((one) => one.ok && one.object.metadata?.name),
    names,
  );
  t.true(results.every((one) => one.ok && !('data' in one.object)));

  const verbs = registryOf(sealing).verbsFor(ADMIN);
  const { items } = await run(verbs.deleteCollection(findKindByResource(SECRETS)!, HERE, {}));
  t.is(items.filter(({ bytes }) => bytes.length > RELEASE_BYTES).length, RELEASES / 2);
  t.deepEqual((await run(admin.list(SECRETS, HERE))).items, []);
  t.is(Math.max(...sizes), Math.ceil(WRITE_BATCH_BYTES_MAX / RELEASE_BYTES));
});

test("the node's cache reads only the Secrets of the type that it holds whole", async (t) => {
  const { run, runFor, admin, clock, decrypted } = await withReleases();
  const held = { metadata: { name: 'held', ...HERE }, type: 'held', data: { a: 'AAAA' } };
  await run(admin.create(SECRETS, held));
  await run(admin.list(SECRETS, { labelSelector: 'none' }));
  const log = createSimLog(clock, () => undefined);
  const cache = createServerCache({ client: admin, clock, log, random: createSimRandom(createPrng(1)) });
  const whole = cache.whole(SECRETS, { only: { index: indexByType, key: 'held' } });
  const all = cache.metadata(SECRETS);
  decrypted.count = 0;
  all.start();
  await run(all.synced());
  t.is(decrypted.count, 0);
  t.is(all.list().length, RELEASES + 1);
  t.like(whole.get('default', 'held'), held);

  await run(admin.update(SECRETS, { ...held, data: { a: 'BBBB' } }));
  await run(admin.delete(SECRETS, 'r0', HERE));
  await runFor(100);
  t.like(whole.get('default', 'held'), { data: { a: 'BBBB' } });
  t.is(all.get('default', 'r0'), undefined);
});

for (const resource of [SECRETS, CONFIG_MAPS])
  test(`a metadata-only list of ${resource.resource} has the same core metadata as a full list`, async (t) => {
    const { run, admin, begin } = sealedFixture();
    await begin();
    const ownerReferences = [{ apiVersion: 'v1', kind: 'Pod', name: 'p', uid: 'u', controller: true }];
    const metadata = { name: 'a', ...HERE, ownerReferences, finalizers: ['a.b/c'], annotations: { uid: '"type":"x"' } };
    await run(admin.create(resource, { metadata, data: { type: 'AAAA' } }));
    await run(admin.delete(resource, 'a', HERE));
    const { items } = await run(admin.list(resource, { ...HERE, metadataOnly: {} }));
    t.deepEqual(items, [stripToCoreMetadata(await run(admin.get(resource, 'a', HERE)))]);
    t.truthy(items[0]?.metadata?.deletionTimestamp);
  });

test('one sweep empties a namespace, although its deletions push its list out of the history', async (t) => {
  const { run, admin, replica } = await withReleases();
  async function write(writes: readonly Write[]): Promise<void> {
    await admin.batch([...writes]);
    replica.compact(replica.store.revision);
  }
  const swept = await run(deleteNamespaceContent({ client: admin, ...HERE, write }));
  t.deepEqual([swept.remaining, swept.failures], [{}, []]);
});

test('a batch that removes large objects pauses between its proposals for as long as it has worked', async (t) => {
  const { run, admin, replica, clock } = await withReleases();
  const proposedMs: number[] = [];
  clock.busyMs = () => 30 * proposedMs.length;
  const propose = replica.proposer.propose.bind(replica.proposer);
  replica.proposer.propose = (...given) => {
    proposedMs.push(clock.monotonicMs());
    return propose(...given);
  };
  await run(
    admin.batch(['r0', 'r1', 'r2', 'r3'].map((name) => ({ verb: 'delete', resource: SECRETS, name, ...HERE }))),
  );
  t.is(Math.round(proposedMs[1]! - proposedMs[0]!), 30);
});

test.serial('a large apply reads its configuration over several turns, and is checked as a small one is', async (t) => {
  const { run, admin, clock } = await shared;
  let turn = 0;
  const countTurns = (): void => {
    turn += 1;
    if (turn < 50) clock.soon(countTurns);
  };
  const readInTurns = new Set<number>();
  const apply = (value: unknown): Promise<KubeObject> => {
    const body = {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name: 'large' },
      get data() {
        readInTurns.add(turn);
        return { value };
      },
    };
    const options = { ...HERE, fieldManager: 'test', bodyBytes: RELEASE_BYTES };
    return admin.patch(CONFIG_MAPS, 'large', { type: 'apply', body }, options);
  };
  countTurns();
  t.like(await run(apply('first')), { data: { value: 'first' } });
  t.true(readInTurns.size > 1, 'the check of types and the decoding have their own turns');
  t.like(await run(apply('second')), { data: { value: 'second' } });
  await t.throwsAsync(run(apply(1)), { message: /\.data\.value: expected string/ });
});
