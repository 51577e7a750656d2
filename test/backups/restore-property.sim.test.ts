/**
 * Random namespaces are backed up, changed, and restored with each combination of flags. The restore is interrupted
 * after a write and started again. The result must match the first preview, and `--undo` must restore the previous
 * state. Half of the namespaces exceed their limits, and each meets a policy. `test:long` interrupts after every write.
 */
import test, { type ExecutionContext } from 'ava';
import { controllerOf, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { Client } from '#src/client/client.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { pickWithPrng } from '#src/search/modelled.ts';
import {
  planPreRestoreStateDeletion,
  planRestore,
  planRestoreUndo,
  type RestorePlan,
  type PreparedRestore,
} from '#src/backups/restore/restore.ts';
import { isLong } from '#test/sim/seeds.ts';
import {
  claimText,
  dying,
  handMadeText,
  podSpecText,
  RestoreWorld,
  setText,
  snapshotText,
  workloadText,
} from './restore-world.ts';

const KINDS = [
  'Secret',
  'ConfigMap',
  'Database',
  'StatefulSet',
  'Deployment',
  'Pod',
  'PersistentVolumeClaim',
  'VolumeSnapshot',
];
const SETTLE_MS = 8000;
/** Both are far below what the namespace uses, and refuse every new claim. */
const TIGHT_LIMITS = `
{ apiVersion: v1, kind: ResourceQuota, metadata: { name: room }, spec: { hard: { requests.storage: 1Mi } } }
---
{ apiVersion: v1, kind: LimitRange, metadata: { name: small }, spec: { limits: [{ type: PersistentVolumeClaim, max: { storage: 1Mi } }] } }`;

/**
 * The user-visible state of an object. `life` changes when the object is re-created, and `data` is the content of a
 * claim.
 */
interface Seen {
  life: string;
  form: string;
  owners: string;
  data?: string;
  policy?: string;
  copies?: number;
}
type State = Map<string, Seen>;

async function stateOf(world: RestoreWorld): Promise<State> {
  const all: KubeObject[] = [];
  for (const kind of KINDS) all.push(...(await world.list(kind)).map((object) => ({ ...object, kind })));
  const titles = new Map(all.map(({ kind, metadata }) => [metadata?.uid, `${kind} ${metadata?.name}`]));
  const state: State = new Map();
  for (const object of all) {
    const { kind, metadata: { uid = '', name, labels, ownerReferences = [], deletionTimestamp } = {} } = object;
    if ((kind === 'Pod' && controllerOf(object) !== undefined) || name === 'kube-root-ca.crt') continue;
    const { data, spec } = object as { data?: object; spec?: { volumeName?: string; volumes?: object[] } };
    const owners = ownerReferences
      .map((owner) => titles.get(owner.uid) ?? 'a former object')
      .toSorted()
      .join();
    const isClaim = kind === 'PersistentVolumeClaim';
    const shape = isClaim ? {} : kind === 'Pod' ? (spec as Pod['spec'])?.containers[0]?.image : spec;
    const seen: Seen = {
      life: uid,
      form: JSON.stringify([labels, data, shape, deletionTimestamp], sortedKeys),
      owners,
    };
    const volume = isClaim ? await world.get<PersistentVolume>('PersistentVolume', spec?.volumeName ?? '-') : undefined;
    if (volume !== undefined && volume.spec?.claimRef?.uid === uid) {
      const id = volume.metadata.name ?? '';
      Object.assign(seen, {
        data: world.content.get(id),
        policy: volume.spec.persistentVolumeReclaimPolicy,
        copies: world.copies.get(id),
      });
    }
    state.set(titles.get(uid)!, seen);
  }
  return state;
}

/** A JSON replacer that treats an empty list as absent. */
const sortedKeys = (_key: string, value: unknown): unknown =>
  Array.isArray(value) && value.length === 0
    ? undefined
    : typeof value === 'object' && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)))
      : value;

async function own(
  world: RestoreWorld,
  [kind, name]: [string, string],
  [ownerKind, ownerName]: [string, string],
  controller = false,
): Promise<void> {
  const owner = await world.get(ownerKind, ownerName);
  if (owner === undefined) return;
  const ownerReferences = [
    {
      apiVersion: world.kind(ownerKind).apiVersion,
      kind: ownerKind,
      name: ownerName,
      uid: owner.metadata?.uid,
      controller,
    },
  ];
  await world.patch(kind, name, { metadata: { ownerReferences } });
}

const databaseText = (name: string): string =>
  `{ apiVersion: example.com/v1, kind: Database, metadata: { name: ${name} }, spec: { version: 1 } }`;
const podText = (name: string, claim: string): string =>
  `{ apiVersion: v1, kind: Pod, metadata: { name: ${name} }, spec: ${podSpecText([claim])} }`;

async function populate(world: RestoreWorld, prng: Prng): Promise<void> {
  const policy = (): string => (prng.chance(0.7) ? 'Delete' : 'Retain');
  const retention = `persistentVolumeClaimRetentionPolicy: { whenDeleted: ${policy()}, whenScaled: ${policy()} }`;
  await world.apply(
    [
      databaseText('main'),
      '{ apiVersion: v1, kind: Secret, metadata: { name: password }, stringData: { word: one } }',
      '{ apiVersion: v1, kind: ConfigMap, metadata: { name: fixed }, immutable: true, data: { word: one } }',
      setText('db', `replicas: ${1 + prng.below(2)}, ${retention}`),
      ...[handMadeText('disk'), claimText('orders', 'hand', 'volumeName: disk'), claimText('uploads', 'replicated')],
      claimText('notes', 'local-path', '', prng.chance(0.5) ? 'annotations: { kontiki/backup: files }' : ''),
      workloadText('Deployment', 'web', podSpecText(['uploads', 'notes', 'orders'])),
      ...(prng.chance(0.5) ? [podText('tool', 'uploads')] : []),
      ...(prng.chance(0.5) ? [snapshotText('monday', 'orders')] : []),
    ].join('\n---\n'),
  );
  await world.plane.pass(SETTLE_MS);
  await own(world, ['Secret', 'password'], prng.chance(0.5) ? ['Database', 'main'] : ['Deployment', 'web'], true);
  if (prng.chance(0.5)) await own(world, ['PersistentVolumeClaim', 'uploads'], ['Database', 'main']);
  if (prng.chance(0.5)) await own(world, ['ConfigMap', 'fixed'], ['PersistentVolumeClaim', 'uploads']);
  if (prng.chance(0.5)) {
    await world.patch('PersistentVolume', await world.volumeOf('uploads'), {
      spec: { persistentVolumeReclaimPolicy: 'Retain' },
    });
    world.copies.set(await world.volumeOf('uploads'), 3);
  }
}

const CHANGES: ((world: RestoreWorld, prng: Prng) => Promise<unknown>)[] = [
  (world) => world.patch('Secret', 'password', { data: { word: btoa('two') } }),
  (world) => world.patch('Database', 'main', { spec: { version: 2 } }),
  (world, prng) => world.patch('StatefulSet', 'db', { spec: { replicas: 1 + prng.below(3) } }),
  (world) => world.patch('Deployment', 'web', { metadata: { labels: { release: 'two' } }, spec: { replicas: 2 } }),
  (world) => world.patch('PersistentVolumeClaim', 'uploads', { spec: { resources: { requests: { storage: '2Gi' } } } }),
  async (world) => {
    await world.delete('ConfigMap', 'fixed');
    await world.apply(
      '{ apiVersion: v1, kind: ConfigMap, metadata: { name: fixed }, immutable: true, data: { word: two } }',
    );
  },
  (world) => world.apply(workloadText('Deployment', 'reports', podSpecText(['data-db-0']))),
  (world) => world.apply(podText('debug', 'data-db-0')),
  (world) => world.apply(setText('cache', 'persistentVolumeClaimRetentionPolicy: { whenDeleted: Delete }')),
  async (world) => {
    await world.apply([databaseText('second'), snapshotText('friday', 'orders')].join('\n---\n'));
    await own(world, ['PersistentVolumeClaim', 'notes'], ['Database', 'second']);
    await own(world, ['VolumeSnapshot', 'friday'], ['Database', 'second']);
  },
  async (world) => {
    await world.delete('Deployment', 'web');
    await world.delete('PersistentVolumeClaim', 'orders');
  },
];

/**
 * Checks the restored state against what the preview promised, using the states observed at backup time and before the
 * restore.
 */
function checkPromise(
  t: ExecutionContext,
  plan: RestorePlan,
  { then, before, after }: Record<'then' | 'before' | 'after', State>,
  at: string,
): void {
  const shown = plan.changes.filter(({ title }) => !/^(ResourceQuota|LimitRange) /.test(title));
  const changes = new Map(shown.map((change) => [change.title.replace('.example.com', ''), change]));
  const fates = new Map(plan.volumes.map(({ claim, fate }) => [`PersistentVolumeClaim ${claim}`, fate]));
  for (const title of new Set([...before.keys(), ...after.keys(), ...changes.keys()])) {
    const change = changes.get(title);
    const fate = fates.get(title);
    const now = after.get(title);
    const was = before.get(title);
    const what = `${title}, ${at}`;
    if (change?.type === 'removed') {
      t.is(now, undefined, what);
      continue;
    }
    const model = change === undefined ? was : (then.get(title) ?? was);
    t.is(now?.form, model?.form ?? 'named by the plan', what);
    // A dependent of a removed object loses that owner.
    t.is(now?.owners, after.has(model?.owners ?? '') ? model?.owners : '', `owners of ${what}`);
    const isNew = change?.type === 'added' || change?.isRecreated === true || (fate ?? 'kept') !== 'kept';
    if (!isNew) t.is(now?.life, was?.life, `uid of ${what}`);
    if (fate === 'kept') t.deepEqual([now?.data, now?.policy], [was?.data, was?.policy], what);
    if (fate === 'empty') t.is(now?.data, undefined, what);
    if (fate === 'attached') t.regex(now?.data ?? '', new RegExp(`^${title.split(' ')[1]} `), what);
    const { data, policy, copies } = then.get(title) ?? {};
    if (fate === 'filled') t.deepEqual([now?.data, now?.policy, now?.copies], [data, policy, copies], what);
  }
}

const withoutLives = (state: State): object =>
  Object.fromEntries([...state].map(([title, { life: _life, ...seen }]) => [title, seen]));

async function scenario(t: ExecutionContext, seed: number): Promise<void> {
  const prng = createPrng(seed);
  const flags = { keepsNew: seed % 2 === 1, keepsVolumes: seed % 4 >= 2 };
  const world = await RestoreWorld.create();
  const { plane, uuid } = world;
  await populate(world, prng);
  await plane.pass(SETTLE_MS);
  await world.write('then');
  const then = await stateOf(world);
  const saved = await world.backUp();
  for (const change of CHANGES) if (prng.chance(0.55)) await change(world, prng);
  await plane.pass(2 * SETTLE_MS);
  await world.write('before');
  if (seed % 2 === 1) await world.apply(TIGHT_LIMITS);

  const local = (client: Client) => ({ client, clock: plane.clock, to: 'shop' });
  const restore = (client: Client) => planRestore({ ...local(client), ...saved, ...flags, uuid });
  const undo = (client: Client) => planRestoreUndo(local(client));
  /** Runs a restore and returns the number of writes, or undefined if it was interrupted. */
  async function run(
    plan: (client: Client) => Promise<PreparedRestore>,
    writesMax = Infinity,
  ): Promise<number | undefined> {
    const client = dying(plane.admin, writesMax);
    const troubles = await plane.run(plan(client).then((one) => one.run(() => undefined))).catch((error: unknown) => {
      if (client.writes.length < writesMax) throw error;
      return ['died'];
    });
    if (client.writes.length < writesMax) t.deepEqual(troubles, []);
    // The controllers keep running, either briefly or until everything has settled.
    await plane.pass(troubles.length > 0 && prng.chance(0.5) ? 10 : SETTLE_MS);
    return troubles.length > 0 ? undefined : client.writes.length;
  }

  async function round(writesMax: number): Promise<number> {
    const at = `interrupted after write ${writesMax}`;
    const before = await stateOf(world);
    const { plan } = await plane.run(restore(plane.admin));
    const writes = await run(restore, writesMax);
    const givesUp = writes === undefined && prng.chance(0.3);
    if (!givesUp) {
      if (writes === undefined) await run(restore);
      const after = await stateOf(world);
      checkPromise(t, plan, { then, before, after }, at);
      for (const [title, { form }] of then)
        if (!title.startsWith('VolumeSnapshot')) t.is(after.get(title)?.form, form, `${title}, ${at}`);
      for (const title of before.keys()) {
        const isKept =
          flags.keepsNew ||
          title.startsWith('VolumeSnapshot') ||
          (flags.keepsVolumes && title.startsWith('Persistent'));
        t.is(after.has(title), isKept || then.has(title), `${title}, ${at}`);
      }
      const pods = await world.list<Pod>('Pod');
      t.deepEqual(
        pods.filter(({ status }) => !isConditionTrue(status?.conditions, 'Ready')).map(({ metadata }) => metadata.name),
        [],
        at,
      );
    }
    const isUndoable = await plane.run(undo(plane.admin)).then(
      () => true,
      (error: unknown) => !isKontikiError(error, 'RESTORE_NOT_SAVED'),
    );
    if (isUndoable && (await run(undo, 1 + prng.below(40))) === undefined) await run(undo);
    await run((client) => planPreRestoreStateDeletion(local(client)));
    const expected = new Map(before);
    // A restore never adds owners to a snapshot. It only removes an owner that would get the snapshot deleted.
    const friday = (await stateOf(world)).get('VolumeSnapshot friday');
    if (friday?.owners === '')
      expected.set('VolumeSnapshot friday', { ...before.get('VolumeSnapshot friday')!, owners: '' });
    t.deepEqual(withoutLives(await stateOf(world)), withoutLives(expected), `after --undo and --forget, ${at}`);
    return writes ?? 0;
  }

  await underPolicy(t, { world, prng }, { restore, run });
  const writes = await round(Infinity);
  const all = Array.from({ length: Math.max(0, writes - 1) }, (_, index) => index + 1);
  for (const writesMax of isLong ? all : all.filter((one) => (one + seed) % 9 === 0)) await round(writesMax);

  await run(restore);
  await run((client) => planPreRestoreStateDeletion(local(client)));
  await checkNothingIsLeft(t, world);
}

type Planner = (client: Client) => Promise<PreparedRestore>;

/** A restore that a policy refuses must change nothing. One that the dry runs admit must work, and so must its undo. */
async function underPolicy(
  t: ExecutionContext,
  { world, prng }: { world: RestoreWorld; prng: Prng },
  { restore, run }: { restore: Planner; run: (plan: Planner) => Promise<unknown> },
): Promise<void> {
  const local = { client: world.plane.admin, clock: world.plane.clock, to: 'shop' };
  await world.forbid(pickWithPrng(['CREATE', 'DELETE'], prng), 'persistentvolumeclaims');
  const before = await stateOf(world);
  const isRefused = await world.plane.run(restore(local.client)).then(
    () => false,
    (error: unknown) => isKontikiError(error, 'RESTORE_REFUSED'),
  );
  if (isRefused) t.deepEqual(await stateOf(world), before);
  else {
    for (const plan of [restore, () => planRestoreUndo(local), () => planPreRestoreStateDeletion(local)])
      await run(plan);
    const after = await stateOf(world);
    for (const [title, { form, data }] of before) t.like(after.get(title), { form, data }, title);
  }
  for (const kind of ['ValidatingAdmissionPolicyBinding', 'ValidatingAdmissionPolicy'])
    await world.delete(kind, 'rule');
}

async function checkNothingIsLeft(t: ExecutionContext, world: RestoreWorld): Promise<void> {
  const claims = await world.list<PersistentVolumeClaim>('PersistentVolumeClaim');
  const left = (await world.list<PersistentVolume>('PersistentVolume')).filter(
    ({ metadata, spec }) =>
      spec?.persistentVolumeReclaimPolicy === 'Delete' &&
      !claims.some((claim) => claim.spec?.volumeName === metadata.name),
  );
  t.deepEqual(
    left.map(({ metadata }) => metadata.name),
    [],
    'no volume is left behind',
  );
  t.deepEqual(await world.list('Secret', 'kube-system'), []);
}

for (let seed = 0; seed < (isLong ? 24 : 4); seed += 1)
  test.serial(
    `seed ${seed}: a restore matches its preview wherever it is interrupted, and can be undone`,
    scenario,
    seed,
  );
