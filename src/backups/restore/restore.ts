/**
 * Restores one namespace from a backup, or from the state that a restore has saved. This file reads the cluster;
 * restore-plan.ts turns that into steps, restore-admission.ts tries them as dry runs, restore-steps.ts previews them,
 * and restore-executor.ts executes them. An interrupted restore is simply run again.
 * Read next: namespace.ts (which objects, in which form), saved-states.ts (what `--undo` returns to).
 */
import { volumeIdentityOf } from '#src/api/local-path.ts';
import { isApiError } from '#src/api/api-error.ts';
import { deepEqual, isConditionTrue } from '#src/api/object.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { PersistentVolume, StorageClass } from '#src/api/objects/storage.ts';
import { NAMESPACES, NODES, PERSISTENT_VOLUMES, STORAGE_CLASSES } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { found, type Client } from '#src/client/client.ts';
import { retryOnConflict } from '#src/client/conflicts.ts';
import { neededClusterScopedObjects, type NamespaceBackup } from './namespace-backup.ts';
import {
  isVolumeClaimItem,
  restorableObjectsOf,
  ownerIdentityKey,
  isPodItem,
  restorableKinds,
  restoreOntoLiveObject,
  type RestorableObject,
  type ObjectWithKind,
} from './namespace.ts';
import {
  describeAdmissionRefusal,
  describeUntriedSteps,
  dryRunRestoreSteps,
  findUndeletableObjects,
  requireAdmittedRestore,
} from './restore-admission.ts';
import type { BackupVolumeContent } from './restore-claims.ts';
import {
  type BackupVolumeReader,
  executeRestoreSteps,
  resolveOwnerReference,
  withRestoreValidation,
} from './restore-executor.ts';
import { describeChangedPolicies, findStoppedWebhooks } from './affected-rules.ts';
import { createPatientClient, untilAnswered } from './patience.ts';
import { withRestoreLease } from './restore-lease.ts';
import { type ClaimCopy, planClaimCopySteps } from './restore-one-claim.ts';
import {
  claimBindingsOf,
  planPreRestoreDeletionSteps,
  planRestoreSteps,
  desiredRestoreItems,
  type RestorePlanInput,
} from './restore-plan.ts';
import {
  buildRestorePreview,
  type RestorePreview,
  type RestoreStep,
  type RestoreVolumeDataStep,
} from './restore-steps.ts';
import {
  lastUndoablePreRestoreState,
  listPreRestoreStates,
  readPreRestoreState,
  PRE_RESTORE_STATES_MAX,
  writePreRestoreState,
  type PreRestoreState,
} from './saved-states.ts';
import { requireAnsweringMachines, type WholeCopiesLookup } from './silent-machines.ts';
import { describeUnchangedPods } from './unchanged-pods.ts';
import { dryRunWorkloadPods } from './workload-admission.ts';

export { readNamespaceBackup } from './namespace-backup.ts';
export type { BackupVolumeReader as VolumeContents };

/**
 * Matches the API's errors for a change of an immutable field. Only these errors lead to recreating the object, since
 * an object that is invalid for another reason could not be recreated either.
 */
const IMMUTABLE = /immutable|Forbidden: (updates to|pod updates)|may not change|cannot change/;

export interface RestorePlan extends RestorePreview {
  cluster: string;
  takenAt: string;
  from: string;
  to: string;
  /** The number of the saved state to which an undo returns. */
  undoes?: number;
  /** Set if only this claim is restored. */
  claim?: ClaimCopy;
}

/** How a restore reaches the cluster. */
export interface RestoreClusterAccess {
  client: Client;
  clock: Clock;
  /** Has the identity with which controllers create Pods; by default `client`. It sends only dry runs. */
  controllerClient?: Client | undefined;
  /** Without it, no Pod of a silent machine is expected to be fenced. */
  wholeCopies?: WholeCopiesLookup | undefined;
}

export interface RestoreOptions extends RestoreClusterAccess {
  uuid: () => string;
  backup: NamespaceBackup;
  /** The name of the namespace in this cluster. */
  to: string;
  /** If true, objects that are newer than the backup are kept. */
  keepsNew?: boolean;
  /** If true, existing claims keep their content. */
  keepsVolumes?: boolean;
  /** If set, only this claim is restored. */
  claim?: ClaimCopy | undefined;
  /** True for a rehearsal, which restores an isolated copy (../check/rehearsal-copy.ts). */
  isQuiet?: boolean;
  volumes: BackupVolumeReader;
  /** Called once a new namespace exists, before anything is created in it. */
  before?: () => Promise<void>;
}

export interface PreparedRestore {
  plan: RestorePlan;
  /** The volumes that it fills. */
  fills?: RestoreVolumeDataStep[];
  /**
   * Runs the restore and returns the failures; [] if there were none. `say` is called with a progress message for each
   * step. `wait` runs after the last step of a restore or undo, for example to wait for the Pods. Until it returns,
   * `kontiki restore --forget` is blocked.
   * @throws RESTORE_CHANGED, RESTORE_STUCK, RESTORE_RUNNING, RESTORE_REPLACED.
   */
  run(say: (step: string) => void, wait?: () => Promise<void>): Promise<string[]>;
}

type Local = RestoreClusterAccess & Pick<RestoreOptions, 'to'>;
type Undo = { number: number; notes: string[] };

const NO_CONTENTS: BackupVolumeReader = {
  find: () => Promise.resolve(undefined),
  fill: () => Promise.reject(new Error('a saved state has no content to fill in')),
  // Nothing to do here: the driver deletes the data when the PersistentVolume is deleted.
  drop: () => Promise.resolve(),
};

/**
 * Plans a restore. It reads the cluster and changes nothing.
 * @throws RESTORE_ENDING, RESTORE_SAVED, RESTORE_REFUSED, and errors of the cluster's API.
 */
export async function planRestore(options: RestoreOptions): Promise<PreparedRestore> {
  return await planReturn(options);
}

/**
 * Plans the undo of a restore. `number` selects a saved state; the default is the state before the last restore.
 * @throws RESTORE_NOT_SAVED, and those of `planRestore`.
 */
export async function planRestoreUndo(options: Local & { number?: number | undefined }): Promise<PreparedRestore> {
  const { client, to, number } = options;
  const states = await listPreRestoreStates(client, to);
  const existing = await found(client.get<Namespace>(NAMESPACES, to));
  const state =
    number === undefined
      ? lastUndoablePreRestoreState(states, existing?.metadata.uid)
      : states.find((one) => one.number === number);
  if (state === undefined) {
    const known = states.map(describeSaved).join(', ');
    const lack =
      number === undefined ? `no restore in place of ${to} is left to undo` : `${to} has no saved state ${number}`;
    const choice = known === '' ? '' : `; --saved NUMBER returns to one of ${known}`;
    throw new KontikiError('RESTORE_NOT_SAVED', lack + choice, 'never');
  }
  const backup = await readPreRestoreState(client, to, state);
  const notes = backup.unserved.map((title) => `${title} is not restored: the cluster no longer has its kind`);
  return await planReturn(
    { ...options, backup, volumes: NO_CONTENTS, uuid: () => '' },
    { number: state.number, notes },
  );
}

function describeSaved({ number, atMs, undoes, continues }: PreRestoreState): string {
  const saver = undoes === undefined ? 'a restore' : `the undo to ${undoes}`;
  const when = continues === undefined ? `before ${saver}` : `in the middle of ${saver}`;
  return `${number} (${new Date(atMs).toISOString().slice(0, 19)}Z, ${when})`;
}

/** Plans the deletion of the namespace's saved states, and of the volumes that were set aside for them. */
export async function planPreRestoreStateDeletion(options: Local): Promise<PreparedRestore> {
  const { client, clock, to } = options;
  const planSteps = async (): Promise<{ steps: RestoreStep[]; times: number[] }> => {
    const states = await listPreRestoreStates(client, to);
    const saved = states.map(({ number }) => number);
    return {
      steps: planPreRestoreDeletionSteps({ to, saved, volumes: await volumesOf(client) }),
      times: states.map(({ atMs }) => atMs),
    };
  };
  const { steps, times } = await planSteps();
  const about = { cluster: '', takenAt: new Date(clock.wallMs()).toISOString(), from: to, to };
  const save = (): Promise<void> => Promise.reject(new Error('nothing is saved while states are forgotten'));
  return {
    plan: { ...about, forgets: { saved: [], volumes: [] }, ...buildRestorePreview(steps) },
    run: async (say) =>
      await withRestoreLease({ client, clock, namespace: to, isForget: true, say }, async (holder) => {
        const now = await planSteps();
        // Compare the saved states' times rather than their numbers, because after another `--forget` the numbers start
        // again at 1.
        if (!deepEqual(now.times, times))
          throw new KontikiError(
            'RESTORE_CHANGED',
            'the saved states changed after the plan was shown; nothing was deleted',
            'later',
          );
        return await executeRestoreSteps(unchanged(steps, now.steps), {
          client: holder,
          clock,
          namespace: to,
          volumes: NO_CONTENTS,
          save,
          say,
        });
      }),
  };
}

async function planReturn(options: RestoreOptions, undo?: Undo): Promise<PreparedRestore> {
  const { client, clock, backup, to, volumes, before, claim, keepsNew = false, keepsVolumes = false } = options;
  const { clusterId: cluster, takenAtMs } = backup.header;
  const source = JSON.stringify([cluster, takenAtMs, backup.name, keepsNew, keepsVolumes, undo?.number]);
  const names = new Map<string, string>();
  const newVolume = (name: string): string => names.getOrInsertComputed(name, () => `pvc-${options.uuid()}`);

  async function planSteps(reader: Client): Promise<RestoreStep[]> {
    const reading = { ...options, client: reader };
    const facts = await observe(reading, { source, newVolume, isUndo: undo !== undefined });
    if (claim !== undefined) return planClaimCopySteps(facts, claim);
    const draft = planRestoreSteps(facts);
    const undeletable = await findUndeletableObjects(undo ? draft : [], { client: reader, namespace: to });
    const steps = planRestoreSteps({ ...facts, undeletable, immutable: await immutableIn(draft, reading) });
    const notes = (undo?.notes ?? []).map((text): RestoreStep => ({ type: 'note', text }));
    // The limit on saved states does not apply to an undo, because the user may need to undo the very restore that
    // reached the limit.
    if (undo === undefined && facts.savedCount >= PRE_RESTORE_STATES_MAX && steps.some(({ type }) => type === 'save')) {
      const message = `${to} has ${facts.savedCount} saved states, which is the limit`;
      throw new KontikiError('RESTORE_SAVED', `${message}: 'kontiki restore ${to} --forget' deletes them`, 'never');
    }
    return [...notes, ...steps];
  }

  /** Saves the namespace's state. It reads the namespace again, because filling volumes may have taken hours. */
  async function save(
    { number, continues, claims }: Extract<RestoreStep, { type: 'save' }>,
    holder: Client,
  ): Promise<void> {
    const namespace = await holder.get<Namespace>(NAMESPACES, to);
    const live = await objectsIn(holder, to);
    if (!deepEqual(claimBindingsOf(live), claims))
      throw new KontikiError(
        'RESTORE_CHANGED',
        `the claims of ${to} changed after the plan was made; nothing was changed`,
        'later',
      );
    const state = {
      number,
      source,
      atMs: clock.wallMs(),
      namespaceUid: namespace.metadata.uid ?? '',
      ...(continues !== undefined && { continues }),
      ...(undo && { undoes: undo.number }),
    };
    await writePreRestoreState(holder, state, { namespace, live, volumes: await volumesOf(holder) });
  }

  const steps = await planSteps(client);
  const preview = buildRestorePreview(steps);
  preview.notes.push(...(await admit(steps, options, undo)));
  if (options.isQuiet !== true) preview.notes.push(...describeUntriedSteps(steps, to));
  const about = { cluster, takenAt: new Date(takenAtMs).toISOString(), from: backup.name, to };
  return {
    plan: { ...about, ...(undo && { undoes: undo.number }), ...(claim && { claim }), ...preview },
    fills: steps.filter((step) => step.type === 'fill'),
    run: async (say, wait) =>
      await withRestoreLease(
        {
          client: createPatientClient(client, { clock, say }),
          clock,
          namespace: to,
          isForget: false,
          say,
          wait: claim ? undefined : wait,
        },
        async (holder, beginChanges) =>
          executeRestoreSteps(unchanged(steps, await planSteps(holder)), {
            client: holder,
            clock,
            namespace: to,
            volumes,
            // Backups leave a rehearsal's volumes out, so they need not wait for it.
            before: () => (options.isQuiet === true ? Promise.resolve() : beginChanges()).then(before),
            save: async (step, writer) => {
              // This is the last moment before the first deletion, and the rules may have changed while volumes were
              // filled. Those volumes exist by now.
              const remaining = steps.filter(({ type }) => type !== 'fill');
              await untilAnswered({ clock, say }, () => admit(remaining, options, undo));
              await beginChanges();
              await save(step, writer);
            },
            say,
          }),
      ),
  };
}

/** Tries the steps and what they set off. Returns notes on what it can do without, or cannot try. @throws RESTORE_REFUSED. */
async function admit(steps: readonly RestoreStep[], options: RestoreOptions, undo?: Undo): Promise<string[]> {
  const { client, controllerClient = client, wholeCopies, to: namespace } = options;
  const isUndo = undo !== undefined;
  const isClaimCopy = options.claim !== undefined;
  const isInPlace = steps.some(({ type }) => type === 'save');
  const live = isInPlace ? await objectsIn(client, namespace) : [];
  const undoable = isUndo ? [] : restorableObjectsOf(live, namespace);
  const pods = live.filter(isPodItem).map(({ object }) => object as Pod);
  const refusals = await dryRunRestoreSteps(steps, { client, namespace, pods, undoable, isClaimCopy });
  if (isInPlace)
    refusals.push(
      ...(await dryRunWorkloadPods(steps, { client: controllerClient, namespace, live, isUndo })),
      ...(await findStoppedWebhooks(steps, { client, namespace, live })),
    );
  requireAdmittedRestore(refusals);
  await requireAnsweringMachines(steps, { client, namespace, wholeCopies });
  const untried = isInPlace ? await describeChangedPolicies(steps, { client, namespace, live }) : [];
  return [...refusals.map(describeAdmissionRefusal), ...untried, ...describeUnchangedPods(steps, live)];
}

/**
 * Checks that the steps are still those that the user confirmed. Only the values of fields that are overwritten anyway
 * may have changed.
 * @throws RESTORE_CHANGED.
 */
function unchanged(shown: readonly RestoreStep[], now: RestoreStep[]): RestoreStep[] {
  const gist = (steps: readonly RestoreStep[]): object => {
    const { changes, ...rest } = buildRestorePreview(steps);
    return { ...rest, changes: changes.map(({ fields: _values, ...change }) => change) };
  };
  if (deepEqual(gist(shown), gist(now))) return now;
  throw new KontikiError(
    'RESTORE_CHANGED',
    'the namespace changed after the plan was shown; nothing was changed',
    'later',
  );
}

async function observe(
  options: RestoreOptions,
  { source, ...more }: Pick<RestorePlanInput, 'newVolume' | 'isUndo'> & { source: string },
): Promise<RestorePlanInput & { savedCount: number }> {
  const { client, backup, to, keepsNew = false, keepsVolumes = false, isQuiet = false } = options;
  const existing = await found(client.get<Namespace>(NAMESPACES, to));
  if (existing?.metadata.deletionTimestamp !== undefined)
    throw new KontikiError(
      'RESTORE_ENDING',
      `the namespace ${to} is being deleted; try again when it is gone`,
      'later',
    );
  if (existing !== undefined && isQuiet)
    throw new KontikiError('RESTORE_ENDING', `a rehearsal needs a new namespace, and ${to} exists`, 'later');
  const live = existing && (await objectsIn(client, to));
  const { items: wanted } = desiredRestoreItems({ backup, to, isQuiet });
  const missing: ObjectWithKind[] = [];
  for (const one of isQuiet ? [] : neededClusterScopedObjects(backup, wanted, to))
    if ((await found(client.get(one.kind, one.object.metadata?.name ?? ''))) === undefined) missing.push(one);
  const contents = new Map<string, BackupVolumeContent>();
  for (const { volumeName = '' } of wanted) {
    const id = volumeIdentityOf(backup.volumes.get(volumeName)).volumeHandle;
    const content = id === undefined ? undefined : await options.volumes.find(id);
    if (content !== undefined) contents.set(id!, content);
  }
  const states = await listPreRestoreStates(client, to);
  const last = states.at(-1);
  const isResumed =
    last?.isFinished === false && last.source === source && last.namespaceUid === existing?.metadata.uid;
  const first = isResumed ? states.find(({ number }) => number === (last.continues ?? last.number)) : undefined;
  const objects =
    first !== undefined && (keepsNew || keepsVolumes) ? (await readPreRestoreState(client, to, first)).objects : [];
  const all = [...wanted, ...restorableObjectsOf(live ?? [], to)];
  const nodes = (await client.list<Node>(NODES, { isLean: true })).items;
  return {
    backup,
    to,
    live,
    keepsNew,
    keepsVolumes,
    isQuiet,
    missing,
    contents,
    ...more,
    volumes: new Map((await volumesOf(client)).map((volume) => [volume.metadata.name ?? '', volume])),
    copies: (contents.size > 0 && (await options.volumes.copies?.())) || new Map(),
    classes: (await client.list<StorageClass>(STORAGE_CLASSES)).items,
    nodes: nodes.filter(({ status }) => isConditionTrue(status?.conditions, 'Ready')),
    outsideOwners: isQuiet ? new Set() : await outsideOwnersOf(client, all),
    immutable: new Set(),
    savedCount: states.length,
    nextSave: (last?.number ?? 0) + 1,
    ...(first && { interrupted: { first: first.number, last: last!.number, objects } }),
  };
}

const volumesOf = async (client: Client): Promise<PersistentVolume[]> =>
  (await client.list<PersistentVolume>(PERSISTENT_VOLUMES, { isLean: true })).items;

async function objectsIn(client: Client, namespace: string): Promise<ObjectWithKind[]> {
  const all: ObjectWithKind[] = [];
  for (const kind of restorableKinds(client.kinds()))
    for (const object of (await client.list(kind, { namespace })).items) all.push({ kind, object });
  return all;
}

async function outsideOwnersOf(client: Client, items: readonly RestorableObject[]): Promise<Set<string>> {
  const outside = new Set(
    client.kinds().flatMap(({ namespaced, group, kind }) => (namespaced ? [] : [`${group}/${kind}/`])),
  );
  const owners = new Map(items.flatMap((item) => item.owners.map((owner) => [ownerIdentityKey(owner), owner])));
  const existing = new Set<string>();
  for (const [key, owner] of owners)
    if (
      outside.has(ownerIdentityKey({ ...owner, name: '' })) &&
      (await resolveOwnerReference(client, owner, '')) !== undefined
    )
      existing.add(key);
  return existing;
}

/**
 * Finds the objects whose update would change an immutable field, using a dry run, so that the plan can show that they
 * are recreated.
 */
async function immutableIn(steps: readonly RestoreStep[], { client, to }: Local): Promise<Set<string>> {
  const titles = new Set<string>();
  for (const step of steps) {
    if (step.type !== 'update' || isVolumeClaimItem(step.item)) continue;
    const { kind, object, title } = step.item;
    const tryUpdate = async (): Promise<void> => {
      const live = await found(client.get(kind, object.metadata.name ?? '', { namespace: to }));
      if (live === undefined) return;
      await withRestoreValidation(client).update(kind, restoreOntoLiveObject(kind, object, live), { dryRun: true });
    };
    await retryOnConflict(tryUpdate).catch((error: unknown) => {
      if (!isApiError(error)) throw error;
      // The dry run of the whole plan reports any other refusal.
      if (error.reason === 'Invalid' && IMMUTABLE.test(error.message)) titles.add(title);
    });
  }
  return titles;
}
