/**
 * Tests the node's shared cache: one list and one watch per resource however many readers there are, and what each
 * reader receives.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { indexByNodeName } from '#src/client/indices.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { runFor } from '#test/support/virtual.ts';

const PODS: ResourceRef = { group: '', version: 'v1', resource: 'pods' };
const SECRETS: ResourceRef = { group: '', version: 'v1', resource: 'secrets' };

const pod = (name: string, nodeName = ''): Pod => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, namespace: 'default' },
  spec: { containers: [{ name: 'c', image: 'i' }], ...(nodeName === '' ? {} : { nodeName }) },
});

async function fixture() {
  const f = await apiFixture();
  const asked: string[] = [];
  const client: Client = {
    ...f.admin,
    list: (resource, options) => {
      asked.push(`list ${resource.resource}`);
      return f.admin.list(resource, options);
    },
    watch: (resource, options) => {
      asked.push(`watch ${resource.resource}`);
      return f.admin.watch(resource, options);
    },
  };
  const cache = createServerCache({ client, clock: f.clock, log: f.log, random: createSimRandom(createPrng(1)) });
  return { ...f, cache, asked, pass: (ms: number) => runFor(f.world, ms) };
}

test('many cache readers share one list, one watch and the same objects, and the watch stops with the last reader', async (t) => {
  const f = await fixture();
  const readers = [f.cache.whole<Pod>(PODS), f.cache.whole<Pod>(PODS), f.cache.metadata(PODS)] as const;
  for (const reader of readers) reader.start();
  const labels = { app: 'a', managedFields: 'mine' };
  await f.run(f.admin.create(PODS, { ...pod('a'), metadata: { ...pod('a').metadata, labels } }));
  await f.pass(100);
  t.deepEqual(f.asked, ['list pods', 'watch pods']);
  const [one, other, metadata] = readers.map((reader) => reader.get('default', 'a') as KubeObject);
  t.true(one !== undefined && one === other && one === metadata);
  t.is(one?.metadata?.managedFields, undefined, 'half of an object, and nobody reads it');
  t.deepEqual(one?.metadata?.labels, labels, 'but for a label of that name');

  const heard: string[] = [];
  readers[0].onChange((type, { metadata: { name } }) => heard.push(`first ${type} ${name}`));
  readers[1].onChange((type, { metadata: { name } }) => heard.push(`second ${type} ${name}`));
  readers[0].stop();
  await f.run(f.admin.create(PODS, pod('b')));
  await f.pass(100);
  t.deepEqual(heard, ['first ADDED a', 'second ADDED a', 'second ADDED b'], 'who has stopped hears nothing');
  readers[1].stop();
  readers[2].stop();
  await f.run(f.admin.create(PODS, pod('c')));
  await f.pass(100);
  t.deepEqual(
    readers[1].list().map(({ metadata: { name } }) => name),
    ['a', 'b'],
  );
});

test('updating an object from the cache leaves its managedFields intact', async (t) => {
  const f = await fixture();
  const pods = f.cache.whole<Pod>(PODS);
  pods.start();
  await f.run(f.admin.create(PODS, pod('a')));
  await f.pass(100);
  const held = pods.get('default', 'a') as Pod;
  const labels = { seen: 'yes' };
  const written = await f.run(f.admin.update(PODS, { ...held, metadata: { ...held.metadata, labels } }));
  const managed = JSON.stringify(written.metadata?.managedFields);
  t.regex(managed, /f:containers/);
  t.regex(managed, /f:seen/);
});

test('a cache reader with a selection gets events for objects that enter and leave it', async (t) => {
  const f = await fixture();
  const mine = f.cache.whole<Pod>(PODS, { only: { index: indexByNodeName, key: 'n1' } });
  const all = f.cache.whole<Pod>(PODS, { indices: { node: indexByNodeName } });
  const heard: string[] = [];
  mine.onChange((type, { metadata: { name } }) => heard.push(`${type} ${name}`));
  mine.start();
  all.start();
  for (const [name, node] of [
    ['bound', ''],
    ['own', 'n1'],
    ['other', 'n2'],
  ] as const)
    await f.run(f.admin.create(PODS, pod(name, node)));
  const { uid = '' } = (await f.run(f.admin.get<Pod>(PODS, 'bound', { namespace: 'default' }))).metadata;
  await f.run(f.admin.batch([{ verb: 'bind', namespace: 'default', name: 'bound', uid, node: 'n1' }]));
  const body = { metadata: { labels: { a: 'b' } } };
  for (const name of ['own', 'other'])
    await f.run(f.admin.patch(PODS, name, { type: 'merge', body }, { namespace: 'default' }));
  await f.run(f.admin.delete(PODS, 'own', { namespace: 'default', gracePeriodSeconds: 0 }));
  await f.pass(100);
  t.deepEqual(heard, ['ADDED own', 'ADDED bound', 'MODIFIED own', 'DELETED own']);
  const names = (pods: Pod[]) => pods.map(({ metadata: { name } }) => name);
  t.deepEqual(names(mine.list()), ['bound']);
  t.is(mine.get('default', 'other'), undefined);
  t.deepEqual(names(all.byIndex('node', 'n2')), ['other']);
  t.deepEqual(names(all.byIndex('node', '')), []);
});

test('with one watch, the cache stores selected Secrets in full and only the metadata of the others', async (t) => {
  const f = await fixture();
  const byType = ({ type }: Secret) => [type ?? ''];
  const tokens = f.cache.whole<Secret>(SECRETS, { only: { index: byType, key: 'example.org/token' } });
  const every = f.cache.metadata(SECRETS);
  tokens.start();
  every.start();
  for (const [name, type] of [
    ['token', 'example.org/token'],
    ['other', 'Opaque'],
  ] as const) {
    const metadata = { name, namespace: 'default' };
    const secret: Secret = { apiVersion: 'v1', kind: 'Secret', metadata, type, data: { word: 'aHVudGVyMg==' } };
    await f.run(f.admin.create(SECRETS, secret));
  }
  await f.pass(100);
  t.deepEqual(f.asked, ['list secrets', 'watch secrets']);
  t.deepEqual(
    tokens.list().map(({ metadata, data }) => [metadata.name, data?.['word']]),
    [['token', 'aHVudGVyMg==']],
  );
  t.deepEqual(
    every.list().map((secret) => [secret.metadata?.name, 'data' in secret]),
    [
      ['token', true],
      ['other', false],
    ],
  );
});

test('requesting full objects of a resource that the cache already holds as metadata throws at once', async (t) => {
  const f = await fixture();
  f.cache.metadata(PODS).start();
  t.throws(() => f.cache.whole(PODS), { message: /only metadata is held; ask for all of it before the cache starts/ });
  t.notThrows(() => f.cache.whole(SECRETS));
});
