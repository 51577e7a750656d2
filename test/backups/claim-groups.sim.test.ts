/** Tests how backups and restores keep the claims of a Pod together, with the real API and controllers in virtual time. */
import test from 'ava';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { VOLUME_CLAIMS } from '#src/api/resources.ts';
import { findClaimGroups } from '#src/backups/claim-groups.ts';
import { computeBackupCoverage } from '#src/backups/coverage.ts';
import { betweenRestores } from '#src/backups/restore/restore-lease.ts';
import { planRestore, type RestoreOptions } from '#src/backups/restore/restore.ts';
import { pause } from '#src/base/loop.ts';
import { formatRestorePlan } from '#src/cli/commands/backup/restore.ts';
import { type Backup, claimText, dying, podSpecText, RestoreWorld, workloadText } from './restore-world.ts';

const podText = (name: string, claims: string[]): string =>
  `{ apiVersion: v1, kind: Pod, metadata: { name: ${name} }, spec: ${podSpecText(claims)} }`;

async function worldWith(...texts: string[]): Promise<RestoreWorld> {
  const world = await RestoreWorld.create();
  await world.apply(texts.join('\n---\n'));
  await world.plane.pass(5000);
  await world.write('monday');
  return world;
}

const withDatabase = (): Promise<RestoreWorld> =>
  worldWith(claimText('data', 'replicated'), workloadText('Deployment', 'db', podSpecText(['data'])));

const planned = ({ plane, uuid }: RestoreWorld, saved: Backup, more: Partial<RestoreOptions> = {}) =>
  plane.run(planRestore({ client: plane.admin, clock: plane.clock, to: 'shop', uuid, ...saved, ...more }));

const coverageOf = async (world: RestoreWorld) =>
  computeBackupCoverage(await world.list('PersistentVolumeClaim'), await world.list('PersistentVolume'));

test('Pods that share a claim have one group, without shared, local and excluded claims', async (t) => {
  const world = await worldWith(
    ...['a', 'b', 'c', 'alone'].map((name) => claimText(name, 'replicated')),
    claimText('many', 'replicated').replace('ReadWriteOnce', 'ReadWriteMany'),
    claimText('local', 'local-path'),
    claimText('cache', 'replicated', '', 'annotations: { kontiki/backup: none }'),
    podText('first', ['a', 'b', 'many', 'local', 'cache']),
    podText('second', ['b', 'c']),
    podText('third', ['alone', 'many']),
  );
  const groups = findClaimGroups({
    pods: await world.list('Pod'),
    claims: await world.list('PersistentVolumeClaim'),
    volumes: await world.list('PersistentVolume'),
  });
  const wanted = [await world.volumeOf('a'), await world.volumeOf('b'), await world.volumeOf('c')];
  t.deepEqual(groups, [wanted.toSorted()]);
  t.deepEqual((await coverageOf(world)).excluded, ['shop/cache']);
});

test('a backup that begins at any moment of a restore in place has the old or the new claim', async (t) => {
  const world = await withDatabase();
  const { admin: client, clock } = world.plane;
  const restore = await planned(world, await world.backUp());
  const seen = new Set<string>();
  async function* chunks(): AsyncGenerator<string> {
    const { items } = await client.list<PersistentVolumeClaim>(VOLUME_CLAIMS, { namespace: 'shop' });
    const [claim] = items.filter(({ metadata }) => metadata.deletionTimestamp === undefined);
    yield claim?.spec?.volumeName ?? 'no claim';
  }
  const backUp = async (afterMs: number): Promise<void> => {
    await pause(clock, afterMs);
    for await (const volume of betweenRestores({ client, clock }, chunks)) seen.add(volume);
  };
  const before = await world.volumeOf('data');
  const backups = Array.from({ length: 100 }, (_, at) => backUp(at * 20));
  await world.plane.run(Promise.all([pause(clock, 100).then(() => restore.run(() => undefined)), ...backups]));
  t.deepEqual(seen, new Set([before, await world.volumeOf('data')]));
});

test('a claim that an interrupted restore has left deleted is reported as missing, until the restore is repeated', async (t) => {
  const world = await withDatabase();
  const saved = await world.backUp();
  const { admin } = world.plane;
  const client = {
    ...admin,
    // The restore renews its Lease before each write, so it stops for good once the claim is gone.
    patch: (async (...all: Parameters<typeof admin.patch>) => {
      const { items } = await admin.list(VOLUME_CLAIMS, { namespace: 'shop' });
      return all[0].resource === 'leases' && items.length === 0 ? new Promise(() => undefined) : admin.patch(...all);
    }) as typeof admin.patch,
  };
  void (await planned(world, saved, { client })).run(() => undefined);
  await world.plane.pass(40_000);
  t.like((await coverageOf(world)).unrestored, [{ claim: 'shop/data' }]);
  const backup = betweenRestores({ client: admin, clock: world.plane.clock }, () => ReadableStream.from(['objects']));
  t.deepEqual(await world.plane.run(Array.fromAsync(backup)), ['objects'], 'a dead restore holds no backup up');
  t.deepEqual(await world.plane.run((await planned(world, saved)).run(() => undefined)), []);
  t.is((await coverageOf(world)).unrestored, undefined);
});

test('a single claim is restored beside the live one, and nothing else is written', async (t) => {
  const world = await withDatabase();
  const saved = await world.backUp();
  await world.write('tuesday');
  const client = dying(world.plane.admin);
  const restore = await planned(world, saved, { client, claim: { name: 'data', as: 'then' } });
  t.regex(formatRestorePlan({ plan: restore.plan, backup: 'b' })[0]!, /^shop\/data as then, .*; nothing else changes$/);
  t.deepEqual(await world.plane.run(restore.run(() => undefined)), []);
  await world.plane.pass(5000);
  t.is(world.content.get(await world.volumeOf('then')), 'data monday');
  t.is(world.content.get(await world.volumeOf('data')), 'data tuesday');
  t.is((await world.get<PersistentVolumeClaim>('PersistentVolumeClaim', 'then'))?.status?.phase, 'Bound');
  const volume = await world.volumeOf('then');
  t.deepEqual(
    client.writes.filter((write) => !write.endsWith(`/${volume}`)),
    ['create persistentvolumeclaims shop/then'],
  );
  for (const [claim, message] of [
    [{ name: 'data', as: 'data' }, /shop\/data exists; give --as a name that no claim has/],
    [{ name: 'typo', as: 'new' }, /no claim shop\/typo; its claims there: data; .* --backup$/],
  ] as const)
    await t.throwsAsync(planned(world, saved, { claim }), { code: 'RESTORE_CLAIM', message });
});
