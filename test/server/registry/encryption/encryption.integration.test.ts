/** Tests of encryption at rest, as seen from the API and from the store. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { CONFIG_MAPS, SECRETS } from '#src/api/resources.ts';
import type { KubeObject } from '#src/api/object.ts';
import { ENCRYPTION_SETTINGS_KEY, putEncryptionRecord } from '#src/server/registry/encryption/keyring.ts';
import { ENCRYPTION_MARKER_KEY } from '#src/base/store/command.ts';
import { MARKER, PLACE, sealedFixture, secretKey, secretOf } from './fixture.ts';

type Secret = KubeObject & { data: Record<string, string>; metadata: { resourceVersion: string } };
const ENCODED = btoa(MARKER);

test('a Secret is stored encrypted and every verb works on it, while other kinds are stored in plain text', async (t) => {
  const { run, admin, begin, create, raw, replica } = sealedFixture();
  await begin();
  const watch = await run(admin.watch<Secret>(SECRETS, { namespace: 'default' }));
  const made = (await create()) as Secret;
  t.false(raw().includes(ENCODED) || raw().includes('password'));
  const read = await run(admin.get<Secret>(SECRETS, 'db', PLACE));
  t.is(read.data['password'], ENCODED);
  t.is(read.metadata.resourceVersion, made.metadata.resourceVersion);
  t.like(await run(watch.next()), { type: 'ADDED', object: { data: { password: ENCODED } } });

  const patch = { type: 'merge' as const, body: { metadata: { labels: { app: 'x' } }, data: { user: 'YQ==' } } };
  await run(admin.patch(SECRETS, 'db', patch, PLACE));
  t.like(await run(watch.next()), { type: 'MODIFIED', object: { data: { password: ENCODED, user: 'YQ==' } } });
  await t.throwsAsync(run(admin.update(SECRETS, read)), { message: /the object has been modified/ });
  const { items } = await run(admin.list<Secret>(SECRETS, { labelSelector: 'app=x' }));
  t.deepEqual(
    items.map(({ data }) => data),
    [{ password: ENCODED, user: 'YQ==' }],
  );
  await run(admin.delete(SECRETS, 'db', PLACE));
  t.like(await run(watch.next()), { type: 'DELETED', object: { data: { password: ENCODED } } });
  watch.cancel();

  const map = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'c', namespace: 'default' }, data: { a: 'b' } };
  await run(admin.create(CONFIG_MAPS, map as KubeObject));
  const stored = replica.store.get('/registry/core/configmaps/default/c');
  t.regex(new TextDecoder().decode(stored?.bytes), /^\{"apiVersion":"v1".*"data":\{"a":"b"\}/);
});

test('reading a Secret keeps no old version of it in memory once the store has dropped it', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const { run, admin, begin, create, replica } = sealedFixture();
  await begin();
  await create();
  const versions: WeakRef<object>[] = [];
  for (let round = 0; round < 50; round += 1) {
    await run(admin.patch(SECRETS, 'db', { type: 'merge', body: { data: { round: btoa(`${round}`) } } }, PLACE));
    versions.push(new WeakRef(replica.store.get(secretKey('db')) as object));
  }
  replica.compact(replica.store.revision);
  // The target of a WeakRef stays alive until the end of the event-loop turn.
  await new Promise<void>((resolve) => void setImmediate(resolve));
  collect();
  const held = versions.filter((version) => version.deref() !== undefined).length;
  t.true(held <= 5, `${held} of 50 versions are held`);
  t.is((await run(admin.get<Secret>(SECRETS, 'db', PLACE))).data['round'], btoa('49'));
});

test('a Secret created before a new cluster has its first encryption key is never stored in plain text', async (t) => {
  const { create, begin, raw, setVersion, world } = sealedFixture();
  setVersion(1);
  const created = create();
  void begin();
  world.after(500, () => setVersion(3));
  await created.catch(() => undefined); // The create may fail, because its namespace may be created later.
  t.false(raw().includes('password'));
});

test('a new leader finishes an interrupted key rotation, and the old key is dropped once the history is compacted', async (t) => {
  const fixture = sealedFixture();
  const { run, begin, create, sealing, report, replica, raw, admin, make } = fixture;
  await begin();
  for (let i = 0; i < 150; i += 1) await create(`s${i}`);
  const before = await report();
  t.like(before, { state: 'done', oldKeys: [] });
  const oldForm = raw('s7');

  await run(sealing.admin.submit({ action: 'rotate' }));
  let half = await report();
  // 150 objects need more than one batch.
  while (half.resources[0]!.right === 0) {
    await fixture.runFor(10);
    half = await report();
  }
  sealing.reconciler.stop();
  t.is(half.state, 'rewriting');
  t.is(half.oldKeys[0]?.id, before.key?.id);
  t.true(half.resources[0]!.right > 0 && half.resources[0]!.other > 0, 'the first leader died in the middle');

  const next = make({ isNew: false });
  next.reconciler.start(2);
  await fixture.runFor(10_000);
  t.like(await report(), { state: 'waiting for history', resources: [{ right: 150, other: 0 }] });
  t.not(raw('s7'), oldForm);
  // Make another write, so that the old history can be compacted.
  await run(admin.create(CONFIG_MAPS, { ...secretOf('x'), kind: 'ConfigMap', data: {} } as KubeObject));
  replica.compact(replica.store.revision);
  await fixture.runFor(10_000);
  const after = await report();
  t.like(after, { state: 'done', oldKeys: [] });
  t.not(after.key?.id, before.key?.id);
  t.true(next.cleanIndex() > 0, 'each node removes its older logs');
  t.is((await run(admin.get<Secret>(SECRETS, 's7', PLACE))).data['password'], ENCODED);
  next.reconciler.stop();
});

test('an older cluster encrypts nothing until all members support encryption, and then encrypts everything', async (t) => {
  const fixture = sealedFixture({ isNew: false });
  const { sealing, begin, create, raw, setVersion, report, run } = fixture;
  setVersion(2);
  await begin();
  await create();
  t.true(raw().includes(ENCODED));
  t.is((await report()).state, 'waiting for upgrade');
  await t.throwsAsync(run(sealing.admin.submit({ action: 'rotate' })), { code: 'SEALING_REFUSED' });
  setVersion(3);
  await fixture.runFor(6000);
  t.false(raw().includes('password'));
  t.is((await report()).state, 'waiting for history');
  await run(sealing.admin.submit({ action: 'purge' }));
  await fixture.runFor(6000);
  t.is((await report()).state, 'done');
  sealing.reconciler.stop();
});

test('a lagging node never stores a Secret in plain text or with a replaced key', async (t) => {
  const fixture = sealedFixture({ isNew: false });
  const { sealing, begin, create, raw, setVersion, replica, report, run } = fixture;
  setVersion(2);
  await begin();
  setVersion(3);
  replica.lag();
  fixture.make().reconciler.start(1);
  // The node's own view does not have the key yet, so the write fails its condition and is planned again.
  replica.interfere(() => fixture.runFor(0).then(() => undefined));
  await fixture.runFor(6000);
  await create();
  t.false(raw().includes('password'));
  const { key } = await report();
  replica.lag();
  await run(sealing.admin.submit({ action: 'rotate' }));
  await create('later');
  t.false(raw('later').includes(key!.id));
});

test('after a resource is included in encryption, plain text that a lagging node still writes is encrypted within seconds', async (t) => {
  const { sealing, begin, replica, run, report, ...fixture } = sealedFixture();
  await begin();
  await run(sealing.admin.submit({ action: 'include', resource: 'configmaps' }));
  await fixture.runFor(5000);
  t.is((await report()).state, 'waiting for history');
  const key = '/registry/core/configmaps/default/late';
  const head = new TextEncoder().encode(`{"apiVersion":"v1","kind":"ConfigMap","data":{"a":"${MARKER}"},"revision":`);
  const tail = new TextEncoder().encode('}');
  replica.apply([{ conditions: [], operations: [{ type: 'put', key, head, tail }] }]);
  const stored = (): string => new TextDecoder('latin1').decode(replica.store.get(key)?.bytes);
  t.true(stored().includes(MARKER));
  await fixture.runFor(5000);
  t.false(stored().includes(MARKER));
  await fixture.create();
  replica.compact(replica.store.revision);
  await fixture.runFor(5000);
  t.is((await report()).state, 'done', 'the looks come to an end');
});

test('an undecryptable Secret is reported by name, does not hide other Secrets, and can be deleted', async (t) => {
  const { begin, create, replica, run, admin, report, lines, sealing } = sealedFixture();
  await begin();
  for (const name of ['a', 'b', 'c']) await create(name, name);
  const bytes = (name: string): Uint8Array => replica.store.get(secretKey(name))!.bytes;
  const halves = (name: string) => ({
    head: bytes(name).slice(0, 9),
    tail: bytes(name).slice(9 + String(replica.store.get(secretKey(name))!.modRevision).length),
  });
  // Corrupt two Secrets: one gets another Secret's value, and one gets a wrong byte.
  const swapped = halves('a');
  const damaged = halves('c');
  damaged.tail[20]! ^= 1;
  replica.apply([
    { conditions: [], operations: [{ type: 'put', key: secretKey('b'), ...swapped }] },
    { conditions: [], operations: [{ type: 'put', key: secretKey('c'), ...damaged }] },
  ]);
  const { items } = await run(admin.list(SECRETS, { namespace: 'default' }));
  t.deepEqual(
    items.map(({ metadata }) => metadata?.name),
    ['a'],
  );
  await t.throwsAsync(run(admin.get(SECRETS, 'b', PLACE)), {
    message: /^secrets\/default\/b is encrypted and cannot be read/,
  });
  t.deepEqual((await report()).unreadable, ['secrets/default/b', 'secrets/default/c']);
  t.is(lines.filter((line) => line.includes('cannot be read') && line.includes('secrets/default/c')).length, 1);
  await t.throwsAsync(run(sealing.admin.submit({ action: 'remove', object: 'secrets/default/a' })), {
    code: 'SEALING_REFUSED',
  });
  await run(sealing.admin.submit({ action: 'remove', object: 'secrets/default/c' }));
  await create('c', 'new');
  t.deepEqual((await report()).unreadable, ['secrets/default/b']);
});

test("a node with another cluster's key can read no Secret, but can read all other objects", async (t) => {
  const { begin, create, make, registryOf, run, admin } = sealedFixture();
  await begin();
  await create();
  const other = registryOf(make({ clusterKeys: () => [new Uint8Array(32).fill(6)] })).clientFor(admin.identity);
  await t.throwsAsync(run(other.get(SECRETS, 'db', PLACE)), { message: /another key, another context, or damage/ });
  t.is((await run(other.list(CONFIG_MAPS))).items.length, 0);
});

test('turning encryption off decrypts everything before older releases are allowed again, and it can be turned back on', async (t) => {
  const fixture = sealedFixture();
  const { begin, create, sealing, raw, replica, run, report, admin } = fixture;
  await begin();
  await create();
  t.not(replica.store.get(ENCRYPTION_MARKER_KEY), undefined);
  await run(sealing.admin.submit({ action: 'off' }));
  await create('during');
  t.true(raw('during').includes(ENCODED));
  await fixture.runFor(12_000);
  t.true(raw().includes(ENCODED));
  t.is((await report()).state, 'off');
  t.is(replica.store.get(ENCRYPTION_MARKER_KEY), undefined);

  await run(sealing.admin.submit({ action: 'on' }));
  await run(sealing.admin.submit({ action: 'include', resource: 'configmaps' }));
  const map = { ...secretOf('m'), kind: 'ConfigMap' } as KubeObject;
  await run(admin.create(CONFIG_MAPS, map));
  await fixture.runFor(12_000);
  const text = (key: string): string => new TextDecoder('latin1').decode(replica.store.get(key)?.bytes);
  t.false(raw().includes(ENCODED) || text('/registry/core/configmaps/default/m').includes(ENCODED));
  await run(sealing.admin.submit({ action: 'exclude', resource: 'configmaps' }));
  await fixture.runFor(12_000);
  t.true(text('/registry/core/configmaps/default/m').includes(ENCODED));
  t.false(raw().includes(ENCODED));
});

test('with encryption off, older releases stay blocked while an undecryptable value remains', async (t) => {
  const fixture = sealedFixture();
  const { begin, create, sealing, replica, run, report } = fixture;
  await begin();
  await create();
  const { bytes, modRevision } = replica.store.get(secretKey('db'))!;
  const tail = bytes.slice(9 + String(modRevision).length);
  tail[20]! ^= 1;
  const put = { type: 'put' as const, key: secretKey('db'), head: bytes.slice(0, 9), tail };
  replica.apply([{ conditions: [], operations: [put] }]);
  await run(sealing.admin.submit({ action: 'off' }));
  await fixture.runFor(12_000);
  t.deepEqual((await report()).unreadable, ['secrets/default/db']);
  t.not(replica.store.get(ENCRYPTION_MARKER_KEY), undefined);
  await run(sealing.admin.submit({ action: 'remove', object: 'secrets/default/db' }));
  await fixture.runFor(12_000);
  t.is(replica.store.get(ENCRYPTION_MARKER_KEY), undefined);
});

test("encryption cannot be turned on while the cluster's command version allows older releases", async (t) => {
  const { begin, create, sealing, raw, replica, run, runFor, setVersion } = sealedFixture();
  await begin();
  await run(sealing.admin.submit({ action: 'off' }));
  await runFor(12_000);
  setVersion(2);
  const message = /command version of the cluster is 2, .*'kontiki cluster-version 3' comes first/;
  await t.throwsAsync(run(sealing.admin.submit({ action: 'on' })), { code: 'SEALING_REFUSED', message });
  await create();
  t.true(raw().includes(ENCODED));
  t.is(replica.store.get(ENCRYPTION_MARKER_KEY), undefined);
});

test("an encryption command that races with another operator's change fails with SEALING_BUSY", async (t) => {
  const { begin, sealing, replica, run } = sealedFixture();
  await begin();
  replica.interfere(async () => {
    replica.apply([
      { conditions: [], operations: [putEncryptionRecord(ENCRYPTION_SETTINGS_KEY, { resources: { secrets: true } })] },
    ]);
  });
  await t.throwsAsync(run(sealing.admin.submit({ action: 'rotate' })), { code: 'SEALING_BUSY' });
});
