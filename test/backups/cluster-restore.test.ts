/**
 * Tests the restore of a whole cluster: planning from a backup's state, and running the plan on the new cluster. For
 * real nodes, see test/e2e/cluster-restore.long.test.ts.
 */
import test from 'ava';
import { ApiError } from '#src/api/api-error.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { CONFIG_MAPS, NODES, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { localPathOf } from '#src/api/local-path.ts';
import { AWAITS_RESTORE_ANNOTATION, LOCAL_PATH_EXISTED_MARKER } from '#src/api/volume-binding.ts';
import { restorePlaceholderClaimRef } from '#src/backups/restore/set-aside.ts';
import {
  chooseRestoredNodeName,
  planClusterRestore,
  type ClusterRestorePlan,
} from '#src/backups/restore/cluster-restore-plan.ts';
import {
  CLUSTER_RESTORE_TAINT,
  isRestoreRunning,
  readClusterRestore,
} from '#src/backups/restore/cluster-restore-record.ts';
import { runClusterRestore, type ClusterRestoreResult } from '#src/backups/restore/cluster-restore.ts';
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import { changeLoadedImages } from '#src/client/loaded-images.ts';
import type { BackupVolumeContent } from '#src/backups/restore/restore-claims.ts';
import { putClusterRecord } from '#src/cluster/record-data.ts';
import type { VolumeView } from '#src/volumes/record.ts';
import { listVolumeRecords } from '#src/volumes/records/records.ts';
import { claimText, podSpecText, RestoreWorld } from './restore-world.ts';

const CONTENT = { cutAt: '2026-01-01T00:00:00Z', bytes: 2 ** 30, usedBytes: 5 };
const CLAIMS = ['data', 'broken', 'unsaved', 'files', 'plain', 'cache'];

const propose = async ({ plane }: RestoreWorld, operations: StoreOperation[]): Promise<unknown> =>
  await plane.run(plane.replica.proposer.propose([{ conditions: [], operations }], { deadlineMs: 1000 }));

/** Simulates a lost cluster whose backup has the content of `data` and `files`, and a damaged index for `broken`. */
async function lostCluster(
  beforeBackup?: (world: RestoreWorld) => Promise<void>,
  content: BackupVolumeContent = CONTENT,
): Promise<{ world: RestoreWorld; plan: ClusterRestorePlan }> {
  const world = await RestoreWorld.create();
  await world.apply(
    [
      ...['data', 'broken', 'unsaved'].map((name) => claimText(name, 'replicated')),
      claimText('files', 'local-path', '', 'annotations: { kontiki/backup: files }'),
      claimText('plain', 'local-path'),
      claimText('cache', 'local-path', '', 'annotations: { kontiki/backup: none }'),
      `{ apiVersion: v1, kind: Pod, metadata: { name: alone }, spec: ${podSpecText(CLAIMS)} }`,
      `{ apiVersion: v1, kind: Pod, metadata: { name: pinned }, spec: ${podSpecText([], 'nodeName: n1')} }`,
    ].join('\n---\n'),
  );
  await world.plane.pass(5000);
  const claimOf = new Map<string, string>();
  for (const claim of CLAIMS) {
    const id = await world.volumeOf(claim);
    claimOf.set(id, claim);
    const record = { id, bytes: 2 ** 30, wanted: 3, generation: 1, copies: [], snapshots: [] };
    if (world.copies.has(id)) await propose(world, [putClusterRecord(`/kontiki/volumes/${id}`, record)]);
    else
      await world.patch('PersistentVolume', id, { metadata: { annotations: { [LOCAL_PATH_EXISTED_MARKER]: 'yes' } } });
  }
  const found = { id: 'pvc-found', bytes: 2 ** 30, wanted: 1, generation: 1, copies: [], snapshots: [], isFound: true };
  await propose(world, [putClusterRecord('/kontiki/volumes/pvc-found', found)]);
  await beforeBackup?.(world);
  const plan = await planClusterRestore({
    store: world.plane.replica.store,
    open: (_key, value) => value,
    backup: 'monday.backup',
    async find(id) {
      if (claimOf.get(id) === 'broken') throw new KontikiError('BACKUP_BROKEN', 'not a volume index', 'never');
      return await Promise.resolve(['data', 'files'].includes(claimOf.get(id)!) ? content : undefined);
    },
    node: 'new',
    uuid: world.uuid,
    nowMs: world.plane.clock.wallMs(),
  });
  return { world, plan };
}

const volumeOf = async (world: RestoreWorld, claim: string): Promise<PersistentVolume> =>
  (await world.get<PersistentVolume>('PersistentVolume', await world.volumeOf(claim)))!;

test('a cluster restore plan names each volume without data, moves the others to the new node, and unbinds Pods from lost nodes', async (t) => {
  const { world, plan } = await lostCluster();
  t.deepEqual(
    plan.volumes.map(({ claim, fate }) => `${claim} ${fate}`),
    ['broken lost', 'cache empty', 'data filled', 'files filled', 'plain lost', 'unsaved lost'].map(
      (one) => `shop/${one}`,
    ),
  );
  t.regex(plan.notes.join('\n'), /name a lost node in spec.nodeName.*: shop\/pinned$/m);
  const before = await volumeOf(world, 'plain');
  t.like(await world.get<Pod>('Pod', 'alone'), { spec: { nodeName: 'n1' }, status: { phase: 'Running' } });
  await propose(world, plan.operations);

  t.like(await world.get<Pod>('Pod', 'alone'), { spec: { nodeName: undefined }, status: { phase: 'Pending' } });
  t.like(await world.list<Node>('Node'), [{ metadata: { name: 'new' } }, undefined]);
  t.deepEqual(await volumeOf(world, 'plain'), before, 'a lost volume does not start empty');
  const data = await volumeOf(world, 'data');
  t.not(data.spec?.csi?.volumeHandle, data.metadata.name, 'a disk that turns up later is not overwritten');
  t.like(await volumeOf(world, 'files'), {
    metadata: { annotations: { [AWAITS_RESTORE_ANNOTATION]: '', [LOCAL_PATH_EXISTED_MARKER]: 'yes' } },
  });
  t.is(localPathOf(await volumeOf(world, 'files'))?.node, 'new');
  t.like(await volumeOf(world, 'cache'), {
    metadata: { annotations: { [AWAITS_RESTORE_ANNOTATION]: undefined, [LOCAL_PATH_EXISTED_MARKER]: undefined } },
  });
});

test('a volume whose files are missing counts as lacking, but is still tried, so that a repeated restore can fill it', async (t) => {
  const { world, plan } = await lostCluster(undefined, { ...CONTENT, damage: 'a file is missing' });
  const volume = await world.volumeOf('data');
  t.true(plan.lacks.includes(volume));
  t.deepEqual(plan.has, []);
  t.is(plan.volumes.find((one) => one.volume === volume)?.fate, 'filled');
});

test('a cluster restore plan reports a replicated volume that has no PersistentVolume, and drops its volume record', async (t) => {
  const { world, plan } = await lostCluster();
  t.regex(plan.notes.join('\n'), /had no PersistentVolume, and are not restored: pvc-found$/m);
  await propose(world, plan.operations);
  const kept = listVolumeRecords(world.plane.replica.store).map(({ id }) => id);
  t.deepEqual(kept.toSorted(), [await world.volumeOf('broken'), await world.volumeOf('unsaved')].toSorted());
});

test('a cluster restore with a failed volume stays unfinished, and the next run fills only that volume', async (t) => {
  const { world, plan } = await lostCluster();
  await propose(world, plan.operations);
  const { admin: client, clock, run } = world.plane;
  const restore = await run(readClusterRestore(client));
  const { to: replicated } = restore.fills.find(({ claim }) => claim === 'shop/data')!;
  let filled: string[] = [];
  const attempt = async (failing: string): Promise<ClusterRestoreResult> => {
    filled = [];
    const fill = (_id: string, to: { id: string }): Promise<void> =>
      to.id === failing ? Promise.reject(new Error('no room')) : Promise.resolve(void filled.push(to.id));
    const view = { id: replicated.id, copies: [{ node: 'new', state: 'whole', isThere: true }] } as VolumeView;
    return await run(
      runClusterRestore({
        client,
        clock,
        restore,
        progress: { steps: [] },
        contents: () => Promise.resolve({ fill, drop: () => Promise.reject(new Error('no volume is deleted')) }),
        createEmpty: () => Promise.reject(new Error('no volume of this plan is created empty')),
        replicated: () => Promise.resolve([view]),
      }),
    );
  };
  await world.delete('Pod', 'pinned');
  await world.delete('Pod', 'alone');

  t.like(await attempt(replicated.id), { restored: 1, failed: ['shop/data: no room'] });
  t.true(await run(isRestoreRunning(client)));
  t.is((await volumeOf(world, 'data')).metadata.annotations?.[AWAITS_RESTORE_ANNOTATION], '');
  t.false(
    (await world.get<Node>('Node', 'new'))?.spec?.taints?.some(({ key }) => key === CLUSTER_RESTORE_TAINT) ?? false,
  );

  const outcome = await attempt('');
  t.deepEqual(filled, [replicated.id]);
  t.like(outcome, { restored: 2, exposed: ['shop/data'] });
  t.deepEqual(outcome.failed, []);
  t.is(outcome.lost.length, 3);
  t.false(await run(isRestoreRunning(client)));
});

test('a cluster restore outlasts a silent leader, says what it waits for, and names an image that is lost', async (t) => {
  const image = { name: 'docker.io/library/own:1', digest: 'd', imageId: 'd', loadedAt: '' };
  const { world, plan } = await lostCluster(async ({ plane }) => {
    await plane.run(changeLoadedImages(plane.admin, () => [image]));
  });
  t.deepEqual(plan.images, [image]);
  await propose(world, plan.operations);
  const { admin, clock, run } = world.plane;
  let calls = 0;
  const silence = new ApiError(503, 'ServiceUnavailable', 'the leader was silent');
  const sometimes = <T>(request: () => Promise<T>): Promise<T> =>
    (calls += 1) % 2 === 1 ? Promise.reject(silence) : request();
  const waiting = new Set<string>();
  const outcome = await run(
    runClusterRestore({
      client: {
        ...admin,
        get: (...all) => sometimes(() => admin.get(...all)),
        list: (...all) => sometimes(() => admin.list(...all)),
        patch: (...all) => sometimes(() => admin.patch(...all)),
      },
      clock,
      restore: await run(readClusterRestore(admin)),
      progress: {
        steps: [],
        set waiting(lines: string[] | undefined) {
          for (const line of lines ?? []) waiting.add(line);
        },
      },
      contents: () => Promise.resolve({ fill: () => Promise.resolve(), drop: () => Promise.resolve() }),
      images: () => Promise.resolve({ install: () => Promise.reject(new Error('the backup does not have it')) }),
      createEmpty: () => Promise.resolve(),
      replicated: () => sometimes(() => Promise.resolve([])),
    }),
  );
  t.deepEqual(outcome.lostImages, [`${image.name}: the backup does not have it`]);
  t.false(await run(isRestoreRunning(admin)));
  t.true(waiting.has('waiting for the cluster: the leader was silent'));
  t.true(waiting.has('Pod shop/pinned: Pending'));
});

const fateOf = ({ volumes }: ClusterRestorePlan, claim: string): string | undefined =>
  volumes.find((one) => one.claim === `shop/${claim}`)?.fate;

/** Deletes claims so that they are still terminating, and their volumes still exist, when the backup is taken. */
async function beginDeleting(world: RestoreWorld, claims: string[]): Promise<void> {
  await world.delete('Pod', 'alone');
  for (const claim of claims) {
    await world.patch('PersistentVolumeClaim', claim, { metadata: { finalizers: ['example.com/slow'] } });
    await world.delete('PersistentVolumeClaim', claim);
  }
}

test('a cluster restore plan removes a volume whose claim was being deleted, unless its policy is Retain', async (t) => {
  const { world, plan } = await lostCluster(async (lost) => {
    const retain = { spec: { persistentVolumeReclaimPolicy: 'Retain' } };
    await lost.patch('PersistentVolume', await lost.volumeOf('files'), retain);
    await beginDeleting(lost, ['data', 'unsaved', 'files']);
  });
  t.deepEqual(
    ['data', 'unsaved', 'files', 'broken'].map((claim) => fateOf(plan, claim)),
    ['deleted', 'deleted', 'filled', 'lost'],
  );
  await propose(world, plan.operations);
  t.is(await world.get('PersistentVolume', await world.volumeOf('data')), undefined);
  t.deepEqual(
    listVolumeRecords(world.plane.replica.store).map(({ id }) => id),
    [await world.volumeOf('broken')],
  );
});

test('a cluster restore plan removes a volume that was saved for --undo, since its data is lost', async (t) => {
  const { world, plan } = await lostCluster(async (lost) => {
    const claimRef = { ...restorePlaceholderClaimRef('saved', 'shop', 'unsaved'), uid: null };
    await lost.patch('PersistentVolume', await lost.volumeOf('unsaved'), { spec: { claimRef } });
  });
  await propose(world, plan.operations);
  t.deepEqual(
    listVolumeRecords(world.plane.replica.store).map(({ id }) => id),
    [await world.volumeOf('broken')],
  );
});

test('a restored node gets the name that its machine had', async (t) => {
  const { plane } = await RestoreWorld.create();
  const status = { addresses: [{ type: 'InternalIP', address: '192.0.2.7' }] };
  for (const node of [{ metadata: { name: 'a' }, status }, { metadata: { name: 'b' } }])
    await plane.run(plane.admin.create(NODES, node));
  const nameAt = (address: string, hostName: string): string =>
    chooseRestoredNodeName(
      { store: plane.replica.store, open: (_key, value) => value },
      { address, hostName, writer: 'c' },
    );
  t.deepEqual([nameAt('192.0.2.7', 'b'), nameAt('192.0.2.9', 'b'), nameAt('192.0.2.9', 'new')], ['a', 'b', 'c']);
  const record = { metadata: { name: 'backups-status' }, data: { settings: '{"schedule":"@daily","node":"c"}' } };
  await plane.run(plane.admin.create(CONFIG_MAPS, record, { namespace: 'kube-system' }));
  t.is(nameAt('192.0.2.7', 'b'), 'c', "the schedule's node must still fit");
});

test('a cluster restore plan keeps the data of a terminating claim or volume that a Pod still used', async (t) => {
  const { world, plan } = await lostCluster(async (lost) => {
    await lost.delete('PersistentVolumeClaim', 'data');
    await lost.delete('PersistentVolume', await lost.volumeOf('files'));
  });
  t.deepEqual([fateOf(plan, 'data'), fateOf(plan, 'files')], ['filled', 'filled']);
  t.regex(plan.notes.join('\n'), /while a Pod still used them, and are kept: shop\/data$/m);
  // The controllers of the lost cluster never see the restored state.
  world.plane.controllers.stop();
  await propose(world, plan.operations);
  t.like(await world.get<PersistentVolumeClaim>('PersistentVolumeClaim', 'data'), {
    metadata: { name: 'data', deletionTimestamp: undefined },
  });
});

test('a cluster restore drops a volume whose claim is deleted while it is filled, and finishes', async (t) => {
  const { world, plan } = await lostCluster();
  await propose(world, plan.operations);
  await world.delete('Pod', 'pinned');
  await world.delete('Pod', 'alone');
  const { admin: client, clock, run } = world.plane;
  const restore = await run(readClusterRestore(client));
  const { to: replicated } = restore.fills.find(({ claim }) => claim === 'shop/data')!;
  const dropped: string[] = [];
  async function fill(_id: string, to: { id: string }): Promise<void> {
    if (to.id !== replicated.id) return;
    await client.delete(VOLUME_CLAIMS, 'data', { namespace: 'shop' });
    await pause(clock, 10_000);
  }
  const outcome = await run(
    runClusterRestore({
      client,
      clock,
      restore,
      progress: { steps: [] },
      contents: () => Promise.resolve({ fill, drop: (id) => Promise.resolve(void dropped.push(id)) }),
      createEmpty: () => Promise.reject(new Error('no volume of this plan is created empty')),
      replicated: () => Promise.resolve([]),
    }),
  );
  t.deepEqual(outcome.failed, []);
  t.deepEqual(dropped, [replicated.id]);
  t.false(await run(isRestoreRunning(client)));
});

test('a cluster restore plan says that agents remain members, and how to remove a lost one', async (t) => {
  const { plan } = await lostCluster(async (lost) => {
    await propose(lost, [
      putClusterRecord('/kontiki/nodes/n1', { role: 'agent' }),
      putClusterRecord('/kontiki/nodes/removed', { role: 'agent', left: true }),
      putClusterRecord('/kontiki/nodes/server', {}),
    ]);
  });
  t.regex(plan.notes.join('\n'), /agents remain members, .*: n1; remove a lost one with 'kontiki member remove NAME'/);
});
