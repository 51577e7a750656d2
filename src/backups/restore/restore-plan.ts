/**
 * Plans a restore: computes the steps from the live objects, the backup and the flags. Pure. An undo is the same plan,
 * with a saved state in place of the backup. The order of the steps keeps three rules:
 *   1. New volumes are filled before any part of the application is touched.
 *   2. Nothing is changed or deleted before the objects are saved and the volumes concerned are retained.
 *   3. After any step, a new plan leads to the same end state, or back to the saved state.
 * Read next: restore-claims.ts (the volume of each claim), restore-steps.ts.
 */
import { volumeIdentityOf } from '#src/api/local-path.ts';
import { controllerOf, deepEqual, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { StatefulSet } from '#src/api/objects/workloads.ts';
import { volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import type { NamespaceBackup } from './namespace-backup.ts';
import {
  describeRestoreDifferences,
  sortInRestoreOrder,
  isVolumeClaimItem,
  isPodItem,
  isVolumeSnapshotItem,
  restorableObjectsOf,
  restoreObjectKey,
  ownerIdentityKey,
  formatStoredObjectTitle,
  type RestorableObject,
  type ObjectWithKind,
} from './namespace.ts';
import { isPausableKind, isPausedByRestore } from './paused.ts';
import { buildRestoreRehearsalObjects } from '../check/rehearsal-copy.ts';
import {
  planClaimRestore,
  unrestoredDataReason,
  type ClaimRestoreInput,
  type ClaimRestorePlan,
} from './restore-claims.ts';
import { isWritingRestoreStep, type RestoreStep, type RestoreTargetObject } from './restore-steps.ts';
import { isReservedByRestore, isUnusedRestoredVolume, replacedVolumeInfoOf } from './set-aside.ts';

export interface RestorePlanInput extends ClaimRestoreInput {
  backup: NamespaceBackup;
  /** All objects in the namespace; undefined if it does not exist. */
  live: readonly ObjectWithKind[] | undefined;
  keepsNew: boolean;
  /** Cluster-scoped objects that are needed, and that the cluster lacks. */
  missing: readonly ObjectWithKind[];
  /** The `ownerIdentityKey` of each existing cluster-scoped owner. */
  outsideOwners: ReadonlySet<string>;
  /** The titles of the objects whose update the API rejects because it changes an immutable field. */
  immutable: ReadonlySet<string>;
  /** The titles of the objects that an undo leaves in place, because admission refuses their deletion. */
  undeletable?: ReadonlySet<string>;
  /** The number of the next saved state. */
  nextSave: number;
  /**
   * Set if the same restore was interrupted earlier: the numbers of the first and last state that it saved for
   * `--undo`, and the objects in the first saved state.
   */
  interrupted?: { first: number; last: number; objects: readonly ObjectWithKind[] };
}

/** The change for one object name in the namespace. Without `item` the object is deleted; without `now` it is added. */
interface Move {
  item?: RestorableObject;
  now?: ObjectWithKind;
  /** The fields in which `item` differs from the live object. */
  fields: string[];
  isRecreated: boolean;
  claim?: ClaimRestorePlan;
}

export function planRestoreSteps(facts: RestorePlanInput): RestoreStep[] {
  const { backup, to, live, interrupted } = facts;
  const { items: wanted, notes } = desiredRestoreItems(facts);
  const moves = movesOf(wanted, facts, notes);
  const volumes = volumeStepsOf(moves, facts);
  const { stop, resume } = stopsOf(moves, facts);
  const deletions = deletionsOf(moves, stop, facts);
  const fills = moves.flatMap(({ claim }) => (claim?.type === 'fill' ? [claim.step] : []));
  const work: RestoreStep[] = [
    ...volumes.retain,
    ...stop.pauses,
    ...deletions.disown,
    ...deletions.claims,
    // Reserve the volumes before the old claim is deleted, so that a claim that a controller creates as its replacement
    // also gets the volume.
    ...volumes.reserve,
    ...deletions.others,
    ...stop.pods,
    ...deletions.awaitGone,
    ...volumes.afterClaims,
    ...writesOf(moves, deletions.disowned, stop.paused),
    ...volumes.release,
    ...resume,
    ...moves.flatMap((move) => stuckPodStepsOf(move, stop.paused)),
  ];
  const isSaved = live !== undefined && work.some(isWritingRestoreStep);
  const last = isSaved ? facts.nextSave : interrupted?.last;
  const continues = interrupted && { continues: interrupted.first };
  const save: RestoreStep = { type: 'save', number: facts.nextSave, ...continues, claims: claimBindingsOf(live ?? []) };
  return [
    ...[...notes, ...snapshotNotes(facts)].map((text): RestoreStep => ({ type: 'note', text })),
    ...missingDataOf(wanted, moves, facts),
    ...facts.missing.map((stored): RestoreStep => ({ type: 'createAround', stored })),
    ...volumes.unused,
    ...fills,
    ...(live === undefined ? [{ type: 'createNamespace', object: namespaceFor(backup, to) } as const] : []),
    ...(isSaved ? [save] : []),
    ...work,
    ...(last === undefined ? [] : [{ type: 'finish', number: last } as const]),
  ];
}

/** Returns the objects of the backup that this restore creates or updates. */
export function desiredRestoreItems(facts: Pick<RestorePlanInput, 'backup' | 'to' | 'isQuiet'>): {
  items: RestorableObject[];
  notes: string[];
} {
  const items = restorableObjectsOf(facts.backup.objects, facts.to);
  return facts.isQuiet ? buildRestoreRehearsalObjects(items) : { items, notes: [] };
}

/** Name, uid and volume of each claim that is neither ephemeral nor being deleted. */
export function claimBindingsOf(live: readonly ObjectWithKind[]): string[] {
  return restorableObjectsOf(live.filter(isVolumeClaimItem), '')
    .map(({ title, uid, volumeName = '' }) => `${title} ${uid} ${volumeName}`)
    .toSorted();
}

const nameOf = ({ object }: ObjectWithKind): string => object.metadata?.name ?? '';
const uidOf = ({ object }: ObjectWithKind): string => object.metadata?.uid ?? '';
const isLeaving = ({ object }: ObjectWithKind): boolean => object.metadata?.deletionTimestamp !== undefined;
const volumeNameOf = ({ object }: ObjectWithKind): string => (object as PersistentVolumeClaim).spec?.volumeName ?? '';
const targetOf = (one: ObjectWithKind): RestoreTargetObject => ({
  kind: one.kind,
  name: nameOf(one),
  uid: uidOf(one),
  title: formatStoredObjectTitle(one),
});
/** Returns the objects that are deleted, either permanently or to be recreated. */
const deletedOf = (moves: readonly Move[]): ObjectWithKind[] =>
  moves.flatMap(({ item, now, isRecreated }) =>
    now !== undefined && (item === undefined || isRecreated) ? [now] : [],
  );

function movesOf(wanted: readonly RestorableObject[], facts: RestorePlanInput, notes: string[]): Move[] {
  const { live = [], to, keepsNew, keepsVolumes } = facts;
  const stored = new Map(live.map((one) => [formatStoredObjectTitle(one), one]));
  const present = new Map(restorableObjectsOf(live, to).map((item) => [item.title, item]));
  const inBackup = new Set(wanted.map(({ title }) => title));
  const isSpared = (item: RestorableObject): boolean =>
    keepsNew || (keepsVolumes && isVolumeClaimItem(item)) || facts.undeletable?.has(item.title) === true;
  const younger = new Map([...present].filter(([, item]) => isSpared(item)));
  for (const title of facts.undeletable ?? []) notes.push(`${title} stays: the cluster refuses its deletion`);
  // Recover what an interrupted restore may have changed on objects that are newer than the backup: a deleted Pod, or a
  // removed owner reference.
  for (const item of restorableObjectsOf(facts.interrupted?.objects ?? [], to)) {
    const there = younger.get(item.title);
    if (there !== undefined) younger.set(item.title, { ...there, owners: item.owners });
    else if (keepsNew && isPodItem(item)) younger.set(item.title, item);
  }
  const targets = sortInRestoreOrder([...wanted, ...[...younger.values()].filter(({ title }) => !inBackup.has(title))]);
  const owners = new Set([...targets.map(restoreObjectKey), ...facts.outsideOwners]);
  const known = new Set([...owners, ...[...present.values()].map(restoreObjectKey)]);
  const owned = (item: RestorableObject, by: ReadonlySet<string>): RestorableObject => ({
    ...item,
    owners: item.owners.filter((one) => by.has(ownerIdentityKey(one))),
  });

  const moves: Move[] = [];
  for (const target of targets) {
    const { title } = target;
    const now = stored.get(title);
    const there = present.get(title);
    if (now !== undefined && there === undefined && !isLeaving(now) && !isPodItem(now)) {
      notes.push(`${title} stays as it is: it has finished, or belongs to a controller now`);
      continue;
    }
    let item = owned(target, owners);
    let claim: ClaimRestorePlan | undefined;
    if (isVolumeClaimItem(item)) {
      const state = { present: there, isLeaving: now !== undefined && there === undefined };
      claim = inBackup.has(title)
        ? planClaimRestore(item, state, facts)
        : { type: 'keep', why: 'it is not in the backup' };
      item =
        claim.type === 'keep' ? { ...item, object: { ...there!.object, metadata: item.object.metadata } } : claim.item;
    }
    const compared = claim === undefined || claim.type === 'keep' ? item : owned(target, owners);
    const fields = there === undefined ? [] : describeRestoreDifferences(owned(there, known), compared);
    const isReplaced = claim === undefined ? there === undefined || facts.immutable.has(title) : claim.type !== 'keep';
    moves.push({
      item,
      fields,
      isRecreated: now !== undefined && isReplaced,
      ...(now && { now }),
      ...(claim && { claim }),
    });
  }
  const staying = new Set(targets.map(({ title }) => title));
  // Also include claims that an interrupted run has deleted, which are still terminating while Pods use them.
  const isOurs = (one: ObjectWithKind): boolean =>
    isVolumeClaimItem(one) && isLeaving(one) && heldIn(facts.volumes.get(volumeNameOf(one)), to);
  for (const [title, now] of stored)
    if (!staying.has(title) && (present.has(title) || isOurs(now))) moves.push({ now, fields: [], isRecreated: false });
  // Recreate the restored Pods that use a deleted claim, since no built-in controller would recreate them.
  const claims = new Set(deletedOf(moves).filter(isVolumeClaimItem).map(nameOf));
  for (const move of moves) if (move.item && move.now && usesAny(move.now, claims)) move.isRecreated = true;
  for (const move of moves) if (startsTodaysTemplate(move, claims)) move.isRecreated = true;
  return moves;
}

/**
 * Returns true if a mere update could start today's program on the restored data. A DaemonSet cannot be paused, and a StatefulSet
 * creates the Pods below its partition from the revision in its status. One that is created anew knows only the restored template.
 */
function startsTodaysTemplate({ item, now }: Move, claims: ReadonlySet<string>): boolean {
  if (!item || !now || item.kind.group !== 'apps') return false;
  const { template, updateStrategy } = (item.object as StatefulSet).spec ?? {};
  const today = (now.object as StatefulSet).spec?.template;
  if (item.kind.resource !== 'daemonsets' && !updateStrategy?.rollingUpdate?.partition) return false;
  const mounted = (today?.spec?.volumes ?? []).map(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName);
  return (
    !deepEqual(template, today) && claims.values().some((name) => mounted.includes(name) || createsClaim(item, name))
  );
}

const heldIn = (volume: PersistentVolume | undefined, namespace: string): boolean =>
  volume !== undefined && replacedVolumeInfoOf(volume)?.namespace === namespace;
const usesAny = (one: ObjectWithKind, claims: ReadonlySet<string>): boolean =>
  isPodItem(one) && volumeClaimNamesOf(one.object as Pod).some((name) => claims.has(name));

function volumeStepsOf(moves: readonly Move[], { volumes, to, live = [] }: RestorePlanInput) {
  const steps: Record<'unused' | 'retain' | 'reserve' | 'afterClaims' | 'release', RestoreStep[]> = {
    unused: [],
    retain: [],
    reserve: [],
    afterClaims: [],
    release: [],
  };
  /**
   * The volumes that deleted claims release, with the claims' names. A Pending claim may name a volume that belongs to
   * another claim.
   */
  const given = new Map<string, string>();
  for (const claim of deletedOf(moves).filter(isVolumeClaimItem)) {
    const volume = volumes.get(volumeNameOf(claim));
    const { namespace, name } = volume?.spec?.claimRef ?? {};
    if (namespace === to && name === nameOf(claim)) given.set(volumeNameOf(claim), nameOf(claim));
  }
  for (const [volume, claim] of given) steps.retain.push({ type: 'retain', claim, volume });
  const used = new Set<string>();
  for (const { claim: plan, item, now } of moves) {
    if (plan === undefined) continue;
    const claim = nameOf(item!);
    const volume = plan.type === 'keep' ? volumeNameOf(now!) : volumeNameOf(item!);
    const isAttached = plan.type === 'create' && plan.fate.fate === 'attached';
    if (isAttached && !given.has(volume)) steps.retain.push({ type: 'retain', claim, volume });
    if (isAttached || plan.type === 'fill')
      (given.has(volume) ? steps.afterClaims : steps.reserve).push({ type: 'reserve', claim, volume });
    if (isAttached || (plan.type === 'keep' && heldIn(volumes.get(volume), to)))
      steps.release.push({ type: 'release', volume });
    used.add(volume);
  }
  const named = new Set(live.filter(isVolumeClaimItem).map(volumeNameOf));
  for (const [name, volume] of volumes) {
    if (used.has(name) || volume.metadata.deletionTimestamp !== undefined) continue;
    const isLeftOver = heldIn(volume, to) && !named.has(name) && !isReservedByRestore(volume, 'saved', to);
    const isTaken = volume.spec?.claimRef !== undefined && volume.spec.claimRef.namespace !== to;
    const claim = given.get(name) ?? (isLeftOver && !isTaken ? replacedVolumeInfoOf(volume)?.claim : undefined);
    // Set an unbound volume aside early. It is reserved only by claim name, so it would be bound to the next claim of
    // that name.
    const isBound = (volume.spec?.claimRef?.uid ?? '') !== '';
    if (claim !== undefined)
      (isBound ? steps.afterClaims : steps.reserve).unshift({ type: 'park', claim, volume: name });
    else if (isUnusedRestoredVolume(volume, to) && !named.has(name))
      steps.unused.push({ type: 'dropUnused', volume: name, id: volumeIdentityOf(volume).volumeHandle ?? name });
  }
  return steps;
}

interface Stop {
  pauses: RestoreStep[];
  /** The keys of the paused workloads. */
  paused: ReadonlySet<string>;
  pods: RestoreStep[];
  /** The uids of the Pods that will be terminated. */
  ending: string[];
}

function stopsOf(moves: readonly Move[], { live = [] }: RestorePlanInput): { stop: Stop; resume: RestoreStep[] } {
  const byUid = new Map(live.map((one) => [uidOf(one), one]));
  const deleted = new Set(deletedOf(moves));
  const claims = [...deleted].filter(isVolumeClaimItem);
  const names = new Set(claims.map(nameOf));
  const ours = new Set(moves.flatMap(({ now }) => now ?? []));
  const paused = new Set<ObjectWithKind>();
  const stops = new Set<string>();
  const ownersOf = (pod: ObjectWithKind): ObjectWithKind[] => {
    const chain = [pod];
    for (let next = byUid.get(controllerOf(pod.object)?.uid ?? ''); next !== undefined && !chain.includes(next);) {
      chain.push(next);
      next = byUid.get(controllerOf(next.object)?.uid ?? '');
    }
    return chain;
  };
  const users = live.filter((one) => usesAny(one, names));
  for (const chain of users.map(ownersOf)) {
    const workload = chain.findLast((one) => isPausableKind(one.kind) && ours.has(one));
    if (workload !== undefined && !deleted.has(workload)) paused.add(workload);
    stops.add(formatStoredObjectTitle(workload ?? chain.at(-1)!));
  }
  for (const { now, item } of moves)
    if (now && mayDeleteClaims(now, deleted.has(now) ? undefined : item)) paused.add(now);
  // Also pause a StatefulSet that has no Pod right now, because it would create the claim itself with its next Pod.
  const coming = moves.flatMap(({ claim }) =>
    claim === undefined || claim.type === 'keep' ? [] : [nameOf(claim.item)],
  );
  for (const one of ours) if ([...names, ...coming].some((name) => createsClaim(one, name))) paused.add(one);
  const ending = live.filter((one) => isPodItem(one) && ownersOf(one).some((owner) => paused.has(owner)));
  const resumed = [...ours].filter((one) => (paused.has(one) || isPausedByRestore(one.object)) && !deleted.has(one));
  return {
    stop: {
      pauses: [...paused].map((one) => ({ type: 'pause', target: targetOf(one) })),
      paused: new Set([...paused].map(restoreObjectKey)),
      pods: claims.length === 0 ? [] : [{ type: 'stopPods', claims: claims.map(targetOf), stops: [...stops] }],
      ending: [...users, ...ending].map(uidOf),
    },
    resume: resumed.map((one) => ({ type: 'resume', target: targetOf(one) })),
  };
}

function createsClaim({ kind, object }: ObjectWithKind, claim: string): boolean {
  if (kind.custom !== undefined || kind.resource !== 'statefulsets') return false;
  const { replicas = 1, ordinals: { start = 0 } = {}, volumeClaimTemplates = [] } = (object as StatefulSet).spec ?? {};
  const [, prefix, ordinal] = /^(.*)-(\d+)$/.exec(claim) ?? [];
  const isWanted = Number(ordinal) >= start && Number(ordinal) < start + replicas;
  return (
    isWanted && volumeClaimTemplates.some(({ metadata }) => `${metadata?.name}-${object.metadata?.name}` === prefix)
  );
}

/** Returns true if a StatefulSet's retention policy would delete claims when it is updated to `next`, or deleted. */
function mayDeleteClaims({ kind, object }: ObjectWithKind, next: RestorableObject | undefined): boolean {
  if (kind.custom !== undefined || kind.resource !== 'statefulsets') return false;
  const before = (object as StatefulSet).spec;
  const after = (next?.object as StatefulSet | undefined)?.spec;
  if (after === undefined) return before?.persistentVolumeClaimRetentionPolicy?.whenDeleted === 'Delete';
  const isSmaller =
    (after.replicas ?? 1) < (before?.replicas ?? 1) || after.ordinals?.start !== before?.ordinals?.start;
  // Treat a StatefulSet that an interrupted run has paused like one that shrinks, because it may still have Pods.
  return (
    (isSmaller || isPausedByRestore(object)) && after.persistentVolumeClaimRetentionPolicy?.whenScaled === 'Delete'
  );
}

function deletionsOf(moves: readonly Move[], { ending }: Stop, { live = [] }: RestorePlanInput) {
  const deleted = deletedOf(moves);
  const replaced = new Set(moves.flatMap(({ now, item }) => (item && now) ?? []));
  const staying = new Set([...replaced, ...live.filter(isVolumeSnapshotItem)]).difference(new Set(deleted));
  const ownersOf = ({ object }: ObjectWithKind): string[] =>
    (object.metadata?.ownerReferences ?? []).map(({ uid }) => uid);
  const dependents = Map.groupBy(
    live.flatMap((one) => ownersOf(one).map((owner) => ({ owner, one }))),
    ({ owner }) => owner,
  );
  // Collect everything that the garbage collector would delete too. Iterating over a Set also visits the elements added
  // meanwhile.
  const doomed = new Set([...deleted.map(uidOf), ...ending]);
  for (const uid of doomed)
    for (const { one } of dependents.get(uid) ?? []) if (!staying.has(one)) doomed.add(uidOf(one));
  const disowned = new Set([...staying].filter((one) => ownersOf(one).some((uid) => doomed.has(uid))));
  const deletion = (one: ObjectWithKind): RestoreStep => ({
    type: 'delete',
    target: targetOf(one),
    isReplaced: replaced.has(one),
    ...(isVolumeClaimItem(one) && { volumeName: volumeNameOf(one) }),
    ...(one.kind.custom && dependents.get(uidOf(one))?.some((own) => staying.has(own.one)) && { orphans: true }),
  });
  const awaitGone: RestoreStep[] = deleted.length === 0 ? [] : [{ type: 'awaitGone', targets: deleted.map(targetOf) }];
  return {
    disowned,
    disown: [...disowned].map((one): RestoreStep => ({
      type: 'disown',
      target: targetOf(one),
      owners: ownersOf(one).filter((uid) => doomed.has(uid)),
    })),
    claims: deleted.filter(isVolumeClaimItem).map(deletion),
    others: deleted.filter((one) => !isVolumeClaimItem(one)).map(deletion),
    awaitGone,
  };
}

function writesOf(
  moves: readonly Move[],
  disowned: ReadonlySet<ObjectWithKind>,
  paused: ReadonlySet<string>,
): RestoreStep[] {
  const writes: RestoreStep[] = [];
  const owns: RestoreStep[] = [];
  for (const { item, now, fields, isRecreated, claim } of moves) {
    if (item === undefined) continue;
    if (claim?.type === 'keep') writes.push({ type: 'keepClaim', claim: nameOf(item), why: claim.why });
    const isCreated = now === undefined || isRecreated;
    const fate = claim?.type === 'create' && { fate: claim.fate };
    if (isCreated) writes.push({ type: 'create', item, ...(isRecreated && { replaces: fields }), ...fate });
    else if (fields.length > 0) writes.push({ type: 'update', item, fields });
    // A paused StatefulSet retains its claims, so its controller removes its owner references from them.
    const isLetGo = isVolumeClaimItem(item) && item.owners.some((owner) => paused.has(ownerIdentityKey(owner)));
    if (item.owners.length > 0 && (isCreated || fields.length > 0 || disowned.has(now) || isLetGo))
      owns.push({ type: 'own', item });
  }
  return [...writes, ...owns];
}

function stuckPodStepsOf({ item, now }: Move, paused: ReadonlySet<string>): RestoreStep[] {
  if (!item || !now || item.kind.group !== 'apps' || item.kind.resource !== 'statefulsets') return [];
  const { template, updateStrategy } = (item.object as StatefulSet).spec ?? {};
  const isRolledOut = updateStrategy?.type === 'RollingUpdate';
  const isChanged = !deepEqual(template, (now.object as StatefulSet).spec?.template);
  return isRolledOut && isChanged && !paused.has(restoreObjectKey(now))
    ? [{ type: 'replaceStuckPods', target: targetOf(now) }]
    : [];
}

function missingDataOf(
  wanted: readonly RestorableObject[],
  moves: readonly Move[],
  facts: RestorePlanInput,
): RestoreStep[] {
  const plans = new Map(moves.flatMap(({ item, claim }) => (item && claim ? [[item.title, claim]] : [])));
  return wanted.flatMap((item): RestoreStep[] => {
    const plan = plans.get(item.title);
    const why = plan && unrestoredDataReason(item, plan, facts);
    return why === undefined ? [] : [{ type: 'missingData', claim: nameOf(item), why }];
  });
}

function snapshotNotes({ backup, live = [], isQuiet }: RestorePlanInput): string[] {
  if (isQuiet) return [];
  const then = backup.objects.filter(isVolumeSnapshotItem);
  const now = live.filter(isVolumeSnapshotItem);
  const lacking = (these: ObjectWithKind[], others: ObjectWithKind[]): string[] =>
    these.filter((one) => !others.some((other) => uidOf(other) === uidOf(one))).map(nameOf);
  return [
    ...lacking(then, now).map((name) => `VolumeSnapshot ${name} is not restored: a backup has no content of snapshots`),
    ...lacking(now, then).map(
      (name) => `VolumeSnapshot ${name} is newer than the backup, and stays: its deletion could not be undone`,
    ),
  ];
}

function namespaceFor({ namespace }: NamespaceBackup, name: string): KubeObject {
  const { labels: { 'kubernetes.io/metadata.name': _own, ...labels } = {}, annotations } = namespace?.metadata ?? {};
  return { apiVersion: 'v1', kind: 'Namespace', metadata: { name, labels, ...(annotations && { annotations }) } };
}

/**
 * Plans the steps of `kontiki restore --forget`, which deletes the states saved for `--undo`. A volume that a claim
 * uses again is kept.
 */
export function planPreRestoreDeletionSteps(facts: {
  to: string;
  saved: readonly number[];
  volumes: readonly PersistentVolume[];
}): RestoreStep[] {
  const volumes = facts.volumes.flatMap((volume): RestoreStep[] => {
    const held = replacedVolumeInfoOf(volume);
    if (held === undefined || !isReservedByRestore(volume, 'saved', facts.to)) return [];
    return [{ type: 'forgetVolume', claim: held.claim, volume: volume.metadata.name ?? '', policy: held.policy }];
  });
  // Delete the saved states first, because a state without its volumes could not be restored.
  return facts.saved.length + volumes.length === 0
    ? []
    : [{ type: 'forgetSaved', numbers: [...facts.saved] }, ...volumes];
}
