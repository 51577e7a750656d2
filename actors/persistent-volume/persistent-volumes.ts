/** PersistentVolumes: their phase, and their end after their claim. Decided in actors/persistent-volume/persistent-volumes.ts. */
import type { PersistentVolume, PersistentVolumeClaim, VolumeAttachment } from '#src/api/objects/storage.ts';
import {
  LOCAL_PATH,
  NODE_ATTRIBUTE,
  DIRECTORY_FINALIZER,
  VOLUME_PROTECTION,
  CSI_FINALIZER,
} from '#src/api/volume-binding.ts';
import type { Client } from '#src/client/client.ts';
import { messageOf } from '#src/base/fault.ts';
import { callDriver, followDrivers, isFromHere, makerOf, secretOf } from '#actors/controllers/csi/calls.ts';
import { DELETION_SECRET } from '#actors/controllers/csi/create-volume.ts';
import { defineController, type Wake } from '#actors/controllers/define-controller.ts';
import type { Informers } from '#actors/controllers/informers.ts';
import { findStored } from '#actors/controllers/pod-writes.ts';
import { CSI_NODES, PERSISTENT_VOLUMES, VOLUME_ATTACHMENTS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { deepEqual } from '#src/api/object.ts';
import { PROVISIONED_BY_ANNOTATION } from '#src/api/well-known.ts';
import type { Note, Now, Plan } from '../plan.ts';
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';

// Plans a PersistentVolume: its binding to a claim, and its fate when the claim is gone. Pure.

export const BOUND_BY_CONTROLLER = 'pv.kubernetes.io/bound-by-controller';
/**
 * The time from Released to the removal of the data: the copy of the claims may lag behind that of the volumes, and a claim
 * that still exists takes its volume back.
 */
export const RECLAIM_AFTER_MS = 3_000;

interface VolumeFacts {
  volume: PersistentVolume;
  /** The claim that claimRef names. */
  claim: PersistentVolumeClaim | undefined;
  /** The node that holds its directory is no longer one of the cluster. */
  isNodeGone: boolean;
  /** The volume is or will be attached to a node: the attacher needs its data to detach it. */
  isAttached?: boolean;
  /** The node whose driver deletes it, where no program in the cluster does; it is attached to none. */
  remover?: string | undefined;
}

type VolumeIntent =
  | { readonly kind: 'setFinalizers'; readonly finalizers: readonly string[] }
  | { readonly kind: 'deleteVolume' }
  /** Deletes the volume that the driver made. */
  | { readonly kind: 'deleteData'; readonly node: string }
  /** Makes the volume free for other claims; `keepName`: only for claims of this name. */
  | { readonly kind: 'unbindVolume'; readonly keepName: boolean };

type VolumePlan = Plan<VolumeIntent, VolumeState>;

export function planVolume(facts: VolumeFacts, { nowMs }: Now): VolumePlan {
  const { volume, claim } = facts;
  const { metadata, spec = {} } = volume;
  const { claimRef } = spec;
  const isOwned = claimRef?.uid !== undefined && claimRef.uid !== '';
  const owner = isOwned && claim?.metadata.uid === claimRef.uid ? claim : undefined;
  const finalizers = metadata.finalizers ?? [];
  if (metadata.deletionTimestamp !== undefined) {
    // A claim that is bound to another volume does not need this one.
    if (owner !== undefined && [undefined, '', metadata.name].includes(owner.spec?.volumeName))
      return withStatus(volume, 'ending', 'Bound');
    const kept = finalizers.filter((one) => {
      if (one === VOLUME_PROTECTION) return facts.isAttached === true;
      return one !== DIRECTORY_FINALIZER || !facts.isNodeGone;
    });
    const isSame = kept.length === finalizers.length;
    if (isSame && finalizers.includes(CSI_FINALIZER)) return planRemoval(facts, finalizers);
    return { state: 'ending', intents: isSame ? [] : [{ kind: 'setFinalizers', finalizers: kept }] };
  }
  if (!finalizers.includes(VOLUME_PROTECTION)) {
    const intent: VolumeIntent = { kind: 'setFinalizers', finalizers: [...finalizers, VOLUME_PROTECTION] };
    return { state: 'available', intents: [intent] };
  }
  if (!isOwned) return withStatus(volume, 'available', 'Available');
  if (owner !== undefined) {
    const taken = owner.spec?.volumeName ?? '';
    // The claim is about to name it.
    if (taken === '') return { state: 'available', intents: [] };
    if (taken === metadata.name) return withStatus(volume, 'bound', 'Bound');
    if (metadata.annotations?.[PROVISIONED_BY_ANNOTATION] === undefined) {
      const keepName = metadata.annotations?.[BOUND_BY_CONTROLLER] === undefined;
      return { state: 'available', intents: [{ kind: 'unbindVolume', keepName }] };
    }
  }
  return planReclaim(volume, nowMs);
}

/**
 * Removes the finalizers of a volume that is being deleted. The finalizer of a CSI driver stays until the driver has deleted
 * the data.
 */
function planRemoval({ volume, remover }: VolumeFacts, finalizers: readonly string[]): VolumePlan {
  const others = finalizers.filter((one) => one !== CSI_FINALIZER);
  if (volume.spec?.persistentVolumeReclaimPolicy !== 'Delete')
    return { state: 'ending', intents: [{ kind: 'setFinalizers', finalizers: others }] };
  return { state: 'ending', intents: remover === undefined ? [] : [{ kind: 'deleteData', node: remover }] };
}

function planReclaim(volume: PersistentVolume, nowMs: number): VolumePlan {
  const { metadata, spec = {}, status = {} } = volume;
  if (status.phase !== 'Released' && status.phase !== 'Failed') return withStatus(volume, 'released', 'Released');
  if (spec.persistentVolumeReclaimPolicy === 'Retain') return withStatus(volume, 'released', 'Released');
  const maker = metadata.annotations?.[PROVISIONED_BY_ANNOTATION];
  // A volume is removed by the provisioner that made it.
  const isOurs = spec.csi?.driver === LOCAL_PATH || metadata.finalizers?.includes(CSI_FINALIZER) === true;
  if (maker !== undefined && !isOurs) return withStatus(volume, 'released', 'Released');
  if (isOurs && spec.persistentVolumeReclaimPolicy === 'Delete') {
    const leftMs = Date.parse(status.lastPhaseTransitionTime ?? '') + RECLAIM_AFTER_MS - nowMs;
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

function withStatus(volume: PersistentVolume, state: VolumeState, stored: string, note?: Note): VolumePlan {
  const { message: _message, reason: _reason, ...before } = volume.status ?? {};
  const why = note === undefined ? {} : { message: note.message, reason: note.reason };
  const status = { ...before, phase: stored, ...why };
  const isSame = deepEqual(status, volume.status);
  return { state, intents: [], status: isSame ? undefined : status, ...(note === undefined ? {} : { notes: [note] }) };
}

/** The life of a PersistentVolume: one claim after the other may have it, until it is deleted. */
export const volumeMachine = setup({ types: { meta: {} as AboutState } }).createMachine({
  id: 'persistentVolume',
  initial: 'available',
  states: {
    available: { meta: { waitsFor: 'a claim' }, on: { CLAIM_BOUND: 'bound', DELETED: 'ending' } },
    bound: { meta: { isSettled: true }, on: { CLAIM_GONE: 'released', UNBOUND: 'available', DELETED: 'ending' } },
    released: {
      meta: { waitsFor: 'an administrator to reclaim or delete it' },
      on: { CLAIM_FOUND: 'bound', UNBOUND: 'available', DELETED: 'ending' },
    },
    ending: { meta: { waitsFor: 'its claim and its data to be deleted' } },
  },
});

type VolumeState = StateOf<typeof volumeMachine>;

export const persistentVolumes = defineController<PersistentVolume, VolumeFacts, VolumePlan, VolumeIntent>({
  kind: 'PersistentVolume',
  apiVersion: 'v1',
  resource: PERSISTENT_VOLUMES,
  component: 'persistentvolume-controller',
  reads: [VOLUME_CLAIMS, CSI_NODES, VOLUME_ATTACHMENTS],
  wakes: [byClaims(), byNodes(), byAttachments()],
  observe(volume, informers) {
    const { namespace, name = '' } = volume.spec?.claimRef ?? {};
    const node = nodeOf(volume);
    return {
      volume,
      claim: informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).get(namespace, name),
      isNodeGone: node !== undefined && informers.nodes.get(undefined, node) === undefined,
      ...removalOf(volume, informers),
    };
  },
  plan: planVolume,
  life: volumeMachine,
  perform: {
    async setFinalizers({ finalizers }, { object, write }) {
      const metadata = { ...object.metadata, finalizers: [...finalizers] };
      await write([{ verb: 'update', resource: PERSISTENT_VOLUMES, object: { ...object, metadata } }]);
    },
    async deleteVolume(_, { object, write, context }) {
      const { name = '', uid = '', resourceVersion = '' } = object.metadata;
      if (await isClaimed(context.client, object)) return;
      const options = { preconditions: { uid, resourceVersion } };
      await write([{ verb: 'delete', resource: PERSISTENT_VOLUMES, name, options }]);
    },
    async deleteData({ node }, { object, write, note, context }) {
      const { driver = '', volumeHandle = '' } = object.spec?.csi ?? {};
      const { [`${DELETION_SECRET}-name`]: name = '', [`${DELETION_SECRET}-namespace`]: namespace = '' } =
        object.metadata.annotations ?? {};
      try {
        const request = { volumeId: volumeHandle, secrets: await secretOf(context, { name, namespace }) };
        await callDriver(context, { node, driver, method: 'DeleteVolume', request });
      } catch (error) {
        note({ type: 'Warning', reason: 'VolumeFailedDelete', message: messageOf(error) });
        throw error;
      }
      const finalizers = (object.metadata.finalizers ?? []).filter((one) => one !== CSI_FINALIZER);
      const metadata = { ...object.metadata, finalizers };
      await write([{ verb: 'update', resource: PERSISTENT_VOLUMES, object: { ...object, metadata } }]);
    },
    async unbindVolume({ keepName }, { object, write }) {
      const { claimRef, ...spec } = object.spec ?? {};
      const { uid: _uid, resourceVersion: _version, ...kept } = claimRef ?? {};
      const { [BOUND_BY_CONTROLLER]: _bound, ...annotations } = object.metadata.annotations ?? {};
      const free = { ...object, metadata: { ...object.metadata, annotations } };
      const changed = { ...free, spec: keepName ? { ...spec, claimRef: kept } : spec };
      await write([{ verb: 'update', resource: PERSISTENT_VOLUMES, object: changed }]);
    },
  },
});

/** The copy of the claims may be behind for any time, and what a volume holds does not come back. */
async function isClaimed(client: Client, { metadata, spec }: PersistentVolume): Promise<boolean> {
  const { namespace, name, uid } = spec?.claimRef ?? {};
  if (name === undefined) return false;
  const claim = await findStored<PersistentVolumeClaim>(client, VOLUME_CLAIMS, { namespace, name });
  const taken = claim?.spec?.volumeName ?? '';
  return claim?.metadata.uid === uid && (taken === '' || taken === metadata.name);
}

function removalOf(volume: PersistentVolume, informers: Informers): Pick<VolumeFacts, 'isAttached' | 'remover'> {
  const { metadata, spec } = volume;
  if (metadata.deletionTimestamp === undefined || spec?.csi === undefined) return {};
  const attachments = informers.whole<VolumeAttachment>(VOLUME_ATTACHMENTS).list();
  if (attachments.some((one) => one.spec.source.persistentVolumeName === metadata.name && isFromHere(one)))
    return { isAttached: true };
  if (metadata.finalizers?.includes(CSI_FINALIZER) !== true) return {};
  return { remover: makerOf(informers, { driver: spec.csi.driver, ability: 'create' }) };
}

/** A deleted volume waits until it is detached, and for its driver. */
function byAttachments(): Wake {
  return (informers, wake) => {
    const volumes = informers.whole<PersistentVolume>(PERSISTENT_VOLUMES);
    informers.whole<VolumeAttachment>(VOLUME_ATTACHMENTS).onChange((type, { spec }) => {
      if (type === 'DELETED') wake(spec.source.persistentVolumeName ?? '');
    });
    followDrivers(informers, () => {
      for (const { metadata } of volumes.list())
        if (metadata.deletionTimestamp !== undefined) wake(metadata.name ?? '');
    });
  };
}

function nodeOf({ spec }: PersistentVolume): string | undefined {
  return spec?.csi?.driver === LOCAL_PATH ? spec.csi.volumeAttributes?.[NODE_ATTRIBUTE] : undefined;
}

function byClaims(): Wake {
  return (informers, wake) => {
    informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).onChange((type, claim) => {
      if ((claim.spec?.volumeName ?? '') !== '') wake(claim.spec?.volumeName ?? '');
      if (type !== 'DELETED') return;
      // The volumes include those that the claim had not named yet.
      for (const { metadata, spec } of informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).list())
        if (spec?.claimRef?.uid === claim.metadata.uid) wake(metadata.name ?? '');
    });
  };
}

/** A node that left the cluster removes nothing any more. */
function byNodes(): Wake {
  return (informers, wake) => {
    informers.nodes.onChange((type, { metadata }) => {
      if (type !== 'DELETED') return;
      for (const volume of informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).list())
        if (nodeOf(volume) === metadata.name) wake(volume.metadata.name ?? '');
    });
  };
}
