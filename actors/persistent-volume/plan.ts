/** Plans a PersistentVolume: its binding to a claim, and its reclamation after the claim is deleted. Pure. */
import { CSI_FINALIZER } from '#src/api/csi-volumes.ts';
import { deepEqual } from '#src/api/object.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { localPathOf } from '#src/api/local-path.ts';
import { LOCAL_PATH_FINALIZER, PV_PROTECTION_FINALIZER } from '#src/api/volume-binding.ts';
import { PROVISIONED_BY_ANNOTATION } from '#src/api/well-known.ts';
import { msUntilPeriodicWorkDue } from '#src/base/stored-time.ts';
import type { PlannedEvent, ReconcilePlan, ReconcilePlanContext } from '../plan.ts';
import type { PersistentVolumeState } from './life.ts';

export const BOUND_BY_CONTROLLER_ANNOTATION = 'pv.kubernetes.io/bound-by-controller';
/**
 * The delay between the phase Released and the deletion of the data. The claim informer may lag behind the volume
 * informer, and the delay lets a claim that still exists be bound to its volume again.
 */
export const VOLUME_RECLAIM_DELAY_MS = 3_000;

export interface PersistentVolumeInput {
  volume: PersistentVolume;
  /** The claim that claimRef names. */
  claim: PersistentVolumeClaim | undefined;
  /** True if the node that holds the volume's directory has left the cluster. */
  isNodeGone: boolean;
  /** True if the volume is or will be attached to a node. The attacher needs the PersistentVolume to detach it. */
  isAttached?: boolean;
  /**
   * The node through which the driver deletes the volume. It is set only if no sidecar does that and the volume is
   * detached.
   */
  remover?: string | undefined;
}

export type PersistentVolumeIntent =
  | { readonly kind: 'setFinalizers'; readonly finalizers: readonly string[] }
  | { readonly kind: 'deleteVolume' }
  /** Deletes the volume's data in the CSI driver. */
  | { readonly kind: 'deleteData'; readonly node: string }
  /** Makes the volume available to other claims; with `keepName`, only to claims of the same name. */
  | { readonly kind: 'unbindVolume'; readonly keepName: boolean };

export type PersistentVolumePlan = ReconcilePlan<PersistentVolumeIntent, PersistentVolumeState>;

export function planPersistentVolume(
  facts: PersistentVolumeInput,
  { nowMs }: ReconcilePlanContext,
): PersistentVolumePlan {
  const { volume, claim } = facts;
  const { metadata, spec = {} } = volume;
  const { claimRef } = spec;
  const isOwned = claimRef?.uid !== undefined && claimRef.uid !== '';
  const owner = isOwned && claim?.metadata.uid === claimRef.uid ? claim : undefined;
  const finalizers = metadata.finalizers ?? [];
  if (metadata.deletionTimestamp !== undefined) {
    // A claim that is bound to a different PersistentVolume does not need this volume.
    if (owner !== undefined && [undefined, '', metadata.name].includes(owner.spec?.volumeName))
      return withStatus(volume, 'ending', 'Bound');
    const kept = finalizers.filter((one) => {
      if (one === PV_PROTECTION_FINALIZER) return facts.isAttached === true;
      return one !== LOCAL_PATH_FINALIZER || !facts.isNodeGone;
    });
    const isSame = kept.length === finalizers.length;
    if (isSame && finalizers.includes(CSI_FINALIZER)) return planRemoval(facts, finalizers);
    return { state: 'ending', intents: isSame ? [] : [{ kind: 'setFinalizers', finalizers: kept }] };
  }
  if (!finalizers.includes(PV_PROTECTION_FINALIZER)) {
    const intent: PersistentVolumeIntent = {
      kind: 'setFinalizers',
      finalizers: [...finalizers, PV_PROTECTION_FINALIZER],
    };
    return { state: 'available', intents: [intent] };
  }
  if (!isOwned) return withStatus(volume, 'available', 'Available');
  if (owner !== undefined) {
    const taken = owner.spec?.volumeName ?? '';
    // The binding is in progress: the claim is about to name this volume.
    if (taken === '') return { state: 'available', intents: [] };
    if (taken === metadata.name) return withStatus(volume, 'bound', 'Bound');
    if (metadata.annotations?.[PROVISIONED_BY_ANNOTATION] === undefined) {
      const keepName = metadata.annotations?.[BOUND_BY_CONTROLLER_ANNOTATION] === undefined;
      return { state: 'available', intents: [{ kind: 'unbindVolume', keepName }] };
    }
  }
  return planReclaim(volume, nowMs);
}

/**
 * Removes the finalizers of a volume that is being deleted. The finalizer of a CSI driver stays until the driver has deleted
 * the data.
 */
function planRemoval({ volume, remover }: PersistentVolumeInput, finalizers: readonly string[]): PersistentVolumePlan {
  const others = finalizers.filter((one) => one !== CSI_FINALIZER);
  if (volume.spec?.persistentVolumeReclaimPolicy !== 'Delete')
    return { state: 'ending', intents: [{ kind: 'setFinalizers', finalizers: others }] };
  return { state: 'ending', intents: remover === undefined ? [] : [{ kind: 'deleteData', node: remover }] };
}

function planReclaim(volume: PersistentVolume, nowMs: number): PersistentVolumePlan {
  const { metadata, spec = {}, status = {} } = volume;
  if (status.phase !== 'Released' && status.phase !== 'Failed') return withStatus(volume, 'released', 'Released');
  if (spec.persistentVolumeReclaimPolicy === 'Retain') return withStatus(volume, 'released', 'Released');
  const maker = metadata.annotations?.[PROVISIONED_BY_ANNOTATION];
  // Leave a volume that an external provisioner created to that provisioner, which deletes it.
  const isOurs = localPathOf(volume) !== undefined || metadata.finalizers?.includes(CSI_FINALIZER) === true;
  if (maker !== undefined && !isOurs) return withStatus(volume, 'released', 'Released');
  if (isOurs && spec.persistentVolumeReclaimPolicy === 'Delete') {
    const leftMs = msUntilPeriodicWorkDue(
      Date.parse(status.lastPhaseTransitionTime ?? ''),
      VOLUME_RECLAIM_DELAY_MS,
      nowMs,
    );
    if (leftMs > 0) return { state: 'released', intents: [], wakeAfterMs: leftMs };
    return { state: 'released', intents: [{ kind: 'deleteVolume' }] };
  }
  const [reason, verb] =
    spec.persistentVolumeReclaimPolicy === 'Recycle'
      ? ['VolumeFailedRecycle', 'recycled']
      : ['VolumeFailedDelete', 'deleted'];
  const message = `a volume that was not made by the cluster is not ${verb} by it: remove what it holds, then the object`;
  return withStatus(volume, 'released', 'Failed', { type: 'Warning', reason, message });
}

function withStatus(
  volume: PersistentVolume,
  state: PersistentVolumeState,
  stored: string,
  note?: PlannedEvent,
): PersistentVolumePlan {
  const { message: _message, reason: _reason, ...before } = volume.status ?? {};
  const why = note === undefined ? {} : { message: note.message, reason: note.reason };
  const status = { ...before, phase: stored, ...why };
  const isSame = deepEqual(status, volume.status);
  return { state, intents: [], status: isSame ? undefined : status, ...(note === undefined ? {} : { notes: [note] }) };
}
