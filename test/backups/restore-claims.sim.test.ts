/**
 * Tests how a restore handles claims, snapshots and the states it saves for undo, and that a rehearsal does not touch
 * the original namespace.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Client } from '#src/client/client.ts';
import { formatRestorePlan } from '#src/cli/commands/backup/restore.ts';
import { computeBackupCoverage } from '#src/backups/coverage.ts';
import { restorableKinds } from '#src/backups/restore/namespace.ts';
import { rehearseRestore } from '#src/backups/check/rehearsals.ts';
import {
  planPreRestoreStateDeletion,
  planRestore,
  planRestoreUndo,
  type RestorePlan,
  type PreparedRestore,
  type RestoreOptions,
} from '#src/backups/restore/restore.ts';
import type { RestoreService } from '#src/backups/restore/restores.ts';
import {
  claimText,
  dying,
  handMadeText,
  podSpecText,
  RestoreWorld,
  setText,
  snapshotText,
  workloadText,
  type Backup,
} from './restore-world.ts';

async function worldWith(...texts: string[]): Promise<RestoreWorld> {
  const world = await RestoreWorld.create();
  await world.apply(texts.join('\n---\n'));
  await world.plane.pass(5000);
  await world.write('monday');
  return world;
}

const localOf = ({ plane }: RestoreWorld) => ({ client: plane.admin, clock: plane.clock, to: 'shop' });
const planned = (world: RestoreWorld, saved: Backup, more: Partial<RestoreOptions> = {}): Promise<PreparedRestore> =>
  planRestore({ ...localOf(world), ...saved, uuid: world.uuid, ...more });

async function done({ plane }: RestoreWorld, planning: Promise<PreparedRestore>): Promise<RestorePlan> {
  const restore = await plane.run(planning);
  const troubles = await plane.run(restore.run(() => undefined));
  if (troubles.length > 0) throw new Error(troubles.join('; '));
  await plane.pass(8000);
  return restore.plan;
}

const contentOf = async (world: RestoreWorld, claim: string): Promise<string | undefined> =>
  world.content.get(await world.volumeOf(claim));
const fatesOf = ({ volumes }: RestorePlan): string[] =>
  volumes.map(({ claim, fate, volume = '' }) => `${claim} ${fate} ${volume}`.trim());

test("a namespace restore keeps a claim that its preview promised to keep, even if the StatefulSet's retention policy is Delete", async (t) => {
  const world = await worldWith(
    setText('s', 'persistentVolumeClaimRetentionPolicy: { whenDeleted: Delete, whenScaled: Delete }'),
  );
  const saved = await world.backUp();
  await world.write('friday');
  const plan = await done(world, planned(world, saved));
  t.deepEqual(
    [await contentOf(world, 'data-s-0'), await contentOf(world, 'files-s-0')],
    ['data-s-0 monday', 'files-s-0 friday'],
  );
  const words = formatRestorePlan({ plan, backup: 'it' }).join('\n');
  t.regex(
    words,
    /^files-s-0 +stays as it is +a local-path claim is in backups only with the annotation kontiki\/backup=files$/m,
  );
  t.regex(
    words,
    /^stopped meanwhile: StatefulSet s\n\nsaved first, as state 1: the objects, and the current volumes of data-s-0$/m,
  );
});

test('a namespace restore rebinds claims to their static PersistentVolumes unless it creates a copy, and does not re-create VolumeSnapshots', async (t) => {
  const world = await worldWith(
    ...[handMadeText('one'), handMadeText('two'), snapshotText('monday', 'orders')],
    ...[claimText('orders', 'hand', 'volumeName: one'), claimText('cache', 'hand', 'volumeName: two')],
    claimText('clone', 'local-path', 'dataSource: { kind: PersistentVolumeClaim, name: orders }'),
  );
  const saved = await world.backUp();
  const copy = await done(world, planned(world, saved, { to: 'copy' }));
  t.deepEqual(fatesOf(copy), ['cache waiting two-copy', 'clone empty', 'orders waiting one-copy']);
  await world.delete('Namespace', 'shop');
  await world.plane.pass(30_000);
  await world.patch('PersistentVolume', 'two', { spec: { claimRef: null } });
  const plan = await done(world, planned(world, saved));
  t.deepEqual(fatesOf(plan), ['cache attached two', 'clone empty', 'orders attached one']);
  const claims = await world.list<PersistentVolumeClaim>('PersistentVolumeClaim');
  t.deepEqual(
    claims.map(({ spec, status }) => [spec?.volumeName, status?.phase, spec?.dataSource]),
    [
      ['two', 'Bound', undefined],
      [undefined, 'Pending', undefined],
      ['one', 'Bound', undefined],
    ],
  );
  t.deepEqual(plan.notes, [
    'VolumeSnapshot monday is not restored: a backup has no content of snapshots',
    'shop does not exist yet, so its objects and Pods were not tried against policies and quotas',
  ]);
  t.deepEqual(await world.list('VolumeSnapshot'), []);
});

test('each restore saves its own undo state; undo goes back one restore at a time, and only --forget deletes data', async (t) => {
  const world = await worldWith(claimText('data', 'replicated'));
  const saved = await world.backUp();
  for (const day of ['tuesday', 'friday']) {
    await world.write(day);
    await done(world, planned(world, saved));
  }
  await world.write('sunday');
  const seen: (string | undefined)[] = [];
  for (const number of [undefined, undefined, 3]) {
    await done(world, planRestoreUndo({ ...localOf(world), number }));
    seen.push(await contentOf(world, 'data'));
  }
  t.deepEqual(seen, ['data friday', 'data tuesday', 'data sunday']);
  await t.throwsAsync(world.plane.run(planRestoreUndo(localOf(world))), {
    message:
      /^no restore in place of shop is left to undo; --saved NUMBER returns to one of 1 \(\S+, before a restore\), .* 5 \(\S+, before the undo to 3\)$/,
  });
  const { forgets } = await done(world, planPreRestoreStateDeletion(localOf(world)));
  t.deepEqual(
    [forgets?.saved, forgets?.volumes.map(({ isDeleted }) => isDeleted)],
    [
      [1, 2, 3, 4, 5],
      [true, true],
    ],
  );
  t.deepEqual([...world.content.values()], ['data sunday']);
});

test('a restore is rejected before its first write if the namespace has changed since the plan', async (t) => {
  const world = await worldWith(claimText('data', 'replicated'));
  const client = dying(world.plane.admin);
  const saved = await world.backUp();
  const restore = await world.plane.run(planned(world, saved, { client }));
  await world.apply('{ apiVersion: v1, kind: ConfigMap, metadata: { name: late } }');
  await t.throwsAsync(world.plane.run(restore.run(() => undefined)), { code: 'RESTORE_CHANGED' });
  t.deepEqual(client.writes, []);

  const late = () =>
    world.plane.admin.create(world.kind('PersistentVolumeClaim'), JSON.parse(LATE_CLAIM) as KubeObject, {
      namespace: 'shop',
    });
  const volumes = { ...saved.volumes, fill: async () => void (await late()) };
  await t.throwsAsync(done(world, planned(world, saved, { volumes })), { message: /the claims of shop changed/ });
  t.is(await contentOf(world, 'data'), 'data monday');
  t.truthy(await world.get('ConfigMap', 'late'));
});

test('a restore that the place has interrupted goes on with its volume, unless other content is asked for', async (t) => {
  const world = await worldWith(claimText('data', 'replicated'));
  const saved = await world.backUp();
  await world.write('tuesday');
  const begun: string[] = [];
  const interrupted = (cutAt: string): Promise<unknown> => {
    const volumes: Backup['volumes'] = {
      ...saved.volumes,
      find: async (id) => ({ ...(await saved.volumes.find(id))!, cutAt }),
      fill: (_id, to) => (
        begun.push(to.id),
        Promise.reject(new KontikiError('BACKUP_S3', 'the bucket is away', 'later'))
      ),
    };
    return t.throwsAsync(done(world, planned(world, saved, { volumes })), { code: 'BACKUP_S3' });
  };
  for (const cutAt of ['2025-01-01T00:00:00Z', '2026-01-01T00:00:00Z']) await interrupted(cutAt);
  await done(world, planned(world, saved));
  t.not(begun[0], begun[1]);
  t.is(await world.volumeOf('data'), begun[1]!);
  t.is(await contentOf(world, 'data'), 'data monday');
  t.is(await world.get('PersistentVolume', begun[0]!), undefined);
});

test('a volume that is being deleted with its claim belongs into no backup, unlike one that is retained', (t) => {
  const released = (volumeHandle: string, persistentVolumeReclaimPolicy: string): PersistentVolume => ({
    metadata: {},
    spec: { persistentVolumeReclaimPolicy, claimRef: { uid: 'gone' }, csi: { driver: 'd', volumeHandle } },
    status: { phase: 'Released' },
  });
  t.deepEqual(computeBackupCoverage([], [released('a', 'Delete'), released('b', 'Retain')]).released, ['a']);
});

const LATE_CLAIM =
  '{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"name":"late"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}}';

const quiet = (): void => undefined;
const RUNNING = { code: 'RESTORE_RUNNING' };

/** Starts a restore whose node freezes after saving the undo state, until `wake` is called. */
async function frozen(world: RestoreWorld, saved: Backup): Promise<{ wake: () => void; end: Promise<unknown> }> {
  const { admin, run, pass } = world.plane;
  const { promise: awake, resolve: wake } = Promise.withResolvers<void>();
  let gate = Promise.resolve();
  const client: Client = { ...admin, patch: (...all) => gate.then(() => admin.patch(...all)) };
  const restore = await run(planned(world, saved, { client }));
  const end = restore
    .run((step) => void (step.startsWith('has saved') && (gate = awake)))
    .catch((error: unknown) => error);
  await pass(1000);
  return { wake, end };
}

test('a running restore blocks any other restore, --undo or --forget of the namespace, however long it takes', async (t) => {
  const world = await worldWith(claimText('data', 'replicated'));
  const { run, pass, clock } = world.plane;
  const saved = await world.backUp();
  await done(world, planned(world, saved));
  const fill: Backup['volumes']['fill'] = (...all) => pause(clock, 60_000).then(() => saved.volumes.fill(...all));
  const first = (await run(planned(world, saved, { volumes: { ...saved.volumes, fill } }))).run(quiet);
  await pass(35_000);
  await t.throwsAsync(done(world, planPreRestoreStateDeletion(localOf(world))), RUNNING);
  await t.throwsAsync(done(world, planRestoreUndo(localOf(world))), RUNNING);
  await t.throwsAsync(done(world, planned(world, saved)), RUNNING);
  await done(world, planPreRestoreStateDeletion({ ...localOf(world), to: 'other' }));
  t.deepEqual(await run(first), []);
  t.deepEqual(await world.list('Lease', 'kube-system'), []);
  t.deepEqual((await done(world, planPreRestoreStateDeletion(localOf(world)))).forgets?.saved, [1, 2]);
});

test('while a namespace restore waits for its Pods, `restore --forget` is rejected and `restore --undo` is allowed', async (t) => {
  const world = await worldWith(claimText('data', 'replicated'));
  const { run, pass, clock } = world.plane;
  const saved = await world.backUp();
  await world.write('friday');
  const first = (await run(planned(world, saved))).run(quiet, () => pause(clock, 40_000));
  await pass(10_000);
  await t.throwsAsync(done(world, planPreRestoreStateDeletion(localOf(world))), RUNNING);
  await done(world, planRestoreUndo(localOf(world)));
  t.is(await contentOf(world, 'data'), 'data friday');
  t.deepEqual(await run(first), []);
});

test('a restore on a frozen node is taken over by another, and writes nothing when that node resumes', async (t) => {
  const world = await worldWith(claimText('data', 'replicated'));
  const { run, pass } = world.plane;
  const saved = await world.backUp();
  await world.write('friday');
  const { wake, end } = await frozen(world, saved);
  const steps: string[] = [];
  const again = await run(planned(world, saved));
  // The first restore resumes while the second holds the Lease.
  const say = (step: string): void => void (steps.push(step), step.startsWith('has saved') && wake());
  t.deepEqual(await run(again.run(say)), []);
  t.regex(steps[0]!, /^waits 30 s for the Lease/);
  t.like(await run(end), { code: 'RESTORE_REPLACED' });
  await pass(8000);
  t.is(await contentOf(world, 'data'), 'data monday');
  await done(world, planRestoreUndo(localOf(world)));
  t.is(await contentOf(world, 'data'), 'data friday');
});

test('a stale plan of `restore --forget` does not delete a newer undo state that has the same number', async (t) => {
  const world = await worldWith('{ apiVersion: v1, kind: ConfigMap, metadata: { name: c } }');
  const saved = await world.backUp();
  const restoreOver = async (word: string): Promise<void> => {
    await world.patch('ConfigMap', 'c', { data: { word } });
    await done(world, planned(world, saved));
  };
  await restoreOver('tuesday');
  const stale = await world.plane.run(planPreRestoreStateDeletion(localOf(world)));
  await done(world, planPreRestoreStateDeletion(localOf(world)));
  await restoreOver('friday');
  await t.throwsAsync(world.plane.run(stale.run(quiet)), { code: 'RESTORE_CHANGED' });
  await done(world, planRestoreUndo(localOf(world)));
  t.like(await world.get('ConfigMap', 'c'), { data: { word: 'friday' } });
});

test("an undo plan marks a local-path volume's content as unchecked, and reports the state of its node", async (t) => {
  const world = await worldWith(claimText('data', 'replicated'));
  const saved = await world.backUp();
  await world.apply(
    [claimText('files', 'local-path'), workloadText('Deployment', 'web', podSpecText(['files']))].join('\n---\n'),
  );
  await world.plane.pass(5000);
  await done(world, planned(world, saved));
  const words = async (): Promise<string> =>
    formatRestorePlan({ plan: (await world.plane.run(planRestoreUndo(localOf(world)))).plan, backup: '' }).join('\n');
  t.regex(await words(), /^data +its own volume +\S+, with what is on it now$/m);
  t.regex(await words(), /^files +its own volume +\S+, NOT CHECKED whether its directory is still on n1$/m);
  const { status } = (await world.get<KubeObject & { status: object }>('Node', 'n1'))!;
  await world.delete('Node', 'n1');
  t.regex(await words(), /^files .* on n1, which is not ready or was removed$/m);
  await world.apply(JSON.stringify({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'n1' }, status }));
  t.regex(await words(), /^files .* on n1, which joined after the volume was made/m);
});

test('computeBackupCoverage lists the claims whose content is in no backup, except those that need none', async (t) => {
  const annotated = (value: string): string =>
    claimText(value, 'local-path', '', `annotations: { kontiki/backup: ${value} }`);
  const world = await worldWith(
    ...[annotated('files'), annotated('none'), annotated('typo'), claimText('unused', 'local-path'), setText('s')],
    workloadText('Deployment', 'web', podSpecText(['files', 'none', 'typo'])),
  );
  const id = await world.volumeOf('files');
  await world.patch('PersistentVolume', id, { metadata: { annotations: { 'local-path.kontiki/used': 'yes' } } });
  t.deepEqual(computeBackupCoverage(await world.list('PersistentVolumeClaim'), await world.list('PersistentVolume')), {
    directories: [{ claim: 'shop/files', id, node: 'n1' }],
    replicated: ['shop/data-s-0'],
    uncovered: ['shop/files-s-0', 'shop/typo'],
  });
});

test("a restore rehearsal writes nothing in the original namespace, and its Pods cannot reach the original's data", async (t) => {
  const container = (more: string): string => `{ containers: [{ name: c, image: a, ${more} }] }`;
  const apart =
    'affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: a, namespaces: [shop], labelSelector: {} }] } }';
  const world = await worldWith(
    ...[
      setText('db'),
      handMadeText('disk'),
      claimText('orders', 'hand', 'volumeName: disk'),
      snapshotText('monday', 'orders'),
    ],
    workloadText('Deployment', 'web', podSpecText(['orders'], apart)),
    workloadText(
      'Deployment',
      'nfs',
      '{ containers: [{ name: c, image: a }], volumes: [{ name: v, nfs: { server: s, path: /shop } }] }',
    ),
    workloadText(
      'Deployment',
      'csi',
      '{ containers: [{ name: c, image: a }], volumes: [{ name: v, csi: { driver: d.example.com } }] }',
    ),
    workloadText('Deployment', 'root', container('securityContext: { privileged: true }')),
    workloadText('Deployment', 'admin', container('securityContext: { capabilities: { add: [SYS_ADMIN] } }')),
    '{ apiVersion: example.com/v1, kind: Database, metadata: { name: main } }',
    '{ apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: { name: shop }, roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit }, subjects: [{ kind: ServiceAccount, name: default, namespace: shop }] }',
  );
  await world.patch('PersistentVolume', await world.volumeOf('data-db-0'), {
    spec: { persistentVolumeReclaimPolicy: 'Retain' },
  });
  const saved = await world.backUp();
  // Frees the original namespace's volume, which would then match the claim of the rehearsal's copy.
  await world.delete('Deployment', 'web');
  await world.delete('VolumeSnapshot', 'monday');
  await world.delete('PersistentVolumeClaim', 'orders');
  await world.plane.pass(5000);
  await world.patch('PersistentVolume', 'disk', { spec: { claimRef: null } });
  await world.write('friday');
  await world.plane.pass(5000);
  const { admin, clock, run } = world.plane;
  async function original(): Promise<unknown> {
    const kinds = restorableKinds(admin.kinds()).filter(({ resource }) => resource !== 'events');
    const all = [await world.list('PersistentVolume'), await world.list('ClusterRoleBinding')];
    for (const kind of kinds) all.push((await run(admin.list(kind, { namespace: 'shop' }))).items);
    return [all.flat().map(({ metadata }) => `${metadata?.name} ${metadata?.resourceVersion}`), [...world.content]];
  }
  const before = await original();
  const known = new Set((await world.list<PersistentVolume>('PersistentVolume')).map(({ metadata }) => metadata.name));

  const client = dying(admin);
  const copy = { pods: [] as Pod[], claims: [] as PersistentVolumeClaim[] };
  const open: Pick<RestoreService, 'open'>['open'] = async ({ to = '' }, more) => {
    const restore = await planned(world, saved, { client, to, ...more });
    const watched: PreparedRestore['run'] = async (say) => {
      const troubles = await restore.run(say);
      await new Promise<void>((resolve) => clock.after(5000, resolve));
      copy.pods = (await admin.list<Pod>(world.kind('Pod'), { namespace: to })).items;
      copy.claims = (
        await admin.list<PersistentVolumeClaim>(world.kind('PersistentVolumeClaim'), { namespace: to })
      ).items;
      return troubles;
    };
    return { backup: 'it', restore: { plan: restore.plan, run: watched } };
  };
  const dataplane = { capabilities: () => Promise.resolve({ mode: 'sim' as const, limits: [], ipv6: false }) };
  t.like(await run(rehearseRestore('shop', { client, clock, dataplane, restores: { open } })), {
    isGood: true,
    why: undefined,
  });
  await world.plane.pass(10_000);

  t.deepEqual(await original(), before, 'also, no volume is left behind');
  const foreign = client.writes.filter(
    (write) => !/ kontiki-rehearsal\/| \/kontiki-rehearsal$| persistentvolumes \/pvc-id-/.test(write),
  );
  t.deepEqual(foreign, []);
  t.deepEqual(
    copy.pods.map(({ metadata, spec }) => [metadata.labels?.['app'], spec?.affinity?.podAntiAffinity]),
    [
      ['db', undefined],
      ['web', undefined],
    ],
  );
  t.deepEqual(
    copy.claims.map(({ spec, status }) => [status?.phase, known.has(spec?.volumeName)]),
    Array.from({ length: 3 }, () => ['Bound', false]),
  );
});

test('a restore plan lists the claims whose data is not restored, unless the user asked to keep the volumes', async (t) => {
  const world = await worldWith(
    claimText('data', 'replicated'),
    claimText('unsaved', 'replicated'),
    claimText('cache', 'replicated', '', 'annotations: { kontiki/backup: none }'),
  );
  for (const claim of ['unsaved', 'cache']) world.content.delete(await world.volumeOf(claim));
  const saved = await world.backUp();
  const planOf = async (more: Partial<RestoreOptions>): Promise<RestorePlan> =>
    (await world.plane.run(planned(world, saved, more))).plan;
  const missing = [{ claim: 'unsaved', why: 'the backup has no content of this volume' }];
  t.deepEqual((await planOf({})).missing, missing);
  t.deepEqual((await planOf({ to: 'copy' })).missing, missing);
  t.regex(
    formatRestorePlan({ plan: await planOf({}), backup: 'b' }).join('\n'),
    /^INCOMPLETE: the data of unsaved is/m,
  );
  t.is((await planOf({ keepsVolumes: true })).missing, undefined);
});
