/**
 * The PersistentVolume controller, which maintains each volume's phase and reclaims it after its claim is deleted. The
 * decisions are in plan.ts.
 */
import {
  callCsiController,
  chooseCsiDriverNode,
  isOwnVolumeAttachment,
  readCsiSecret,
  watchCsiDrivers,
} from '#actors/controllers/csi/calls.ts';
import { DELETION_SECRET_ANNOTATION } from '#actors/controllers/csi/create-volume.ts';
import { defineController } from '#actors/controllers/define-controller.ts';
import { findStoredObject } from '#actors/controllers/find-stored.ts';
import type { Informers } from '#actors/controllers/informers.ts';
import type { ReconcileWakeSource } from '#actors/controllers/wakes.ts';
import { CSI_FINALIZER } from '#src/api/csi-volumes.ts';
import type { PersistentVolume, PersistentVolumeClaim, VolumeAttachment } from '#src/api/objects/storage.ts';
import { CSI_NODES, PERSISTENT_VOLUMES, VOLUME_ATTACHMENTS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { localPathOf } from '#src/api/local-path.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Client } from '#src/client/client.ts';
import { PERSISTENT_VOLUME_STATES } from './life.ts';
import {
  BOUND_BY_CONTROLLER_ANNOTATION,
  type PersistentVolumeInput,
  type PersistentVolumeIntent,
  type PersistentVolumePlan,
  planPersistentVolume,
} from './plan.ts';

export const persistentVolumeController = defineController<
  PersistentVolume,
  PersistentVolumeInput,
  PersistentVolumePlan,
  PersistentVolumeIntent
>({
  kind: 'PersistentVolume',
  apiVersion: 'v1',
  resource: PERSISTENT_VOLUMES,
  component: 'persistentvolume-controller',
  reads: [VOLUME_CLAIMS, CSI_NODES, VOLUME_ATTACHMENTS],
  wakes: [byClaims(), byNodes(), byAttachments()],
  observe(volume, informers) {
    const { namespace, name = '' } = volume.spec?.claimRef ?? {};
    const node = localPathOf(volume)?.node;
    return {
      volume,
      claim: informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).get(namespace, name),
      isNodeGone: node !== undefined && informers.nodes.get(undefined, node) === undefined,
      ...removalOf(volume, informers),
    };
  },
  plan: planPersistentVolume,
  life: PERSISTENT_VOLUME_STATES,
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
      const {
        [`${DELETION_SECRET_ANNOTATION}-name`]: name = '',
        [`${DELETION_SECRET_ANNOTATION}-namespace`]: namespace = '',
      } = object.metadata.annotations ?? {};
      try {
        const request = { volumeId: volumeHandle, secrets: await readCsiSecret(context, { name, namespace }) };
        await callCsiController(context, { node, driver, method: 'DeleteVolume', request });
      } catch (error) {
        note({ type: 'Warning', reason: 'VolumeFailedDelete', message: errorMessageOf(error) });
        throw error;
      }
      const finalizers = (object.metadata.finalizers ?? []).filter((one) => one !== CSI_FINALIZER);
      const metadata = { ...object.metadata, finalizers };
      await write([{ verb: 'update', resource: PERSISTENT_VOLUMES, object: { ...object, metadata } }]);
    },
    async unbindVolume({ keepName }, { object, write }) {
      const { claimRef, ...spec } = object.spec ?? {};
      const { uid: _uid, resourceVersion: _version, ...kept } = claimRef ?? {};
      const { [BOUND_BY_CONTROLLER_ANNOTATION]: _bound, ...annotations } = object.metadata.annotations ?? {};
      const free = { ...object, metadata: { ...object.metadata, annotations } };
      const changed = { ...free, spec: keepName ? { ...spec, claimRef: kept } : spec };
      await write([{ verb: 'update', resource: PERSISTENT_VOLUMES, object: changed }]);
    },
  },
});

/**
 * Checks with a quorum read whether the volume's claim still exists. The claim informer may lag arbitrarily, and
 * deleted data cannot be recovered.
 */
async function isClaimed(client: Client, { metadata, spec }: PersistentVolume): Promise<boolean> {
  const { namespace, name, uid } = spec?.claimRef ?? {};
  if (name === undefined) return false;
  const claim = await findStoredObject<PersistentVolumeClaim>(client, VOLUME_CLAIMS, { namespace, name });
  const taken = claim?.spec?.volumeName ?? '';
  return claim?.metadata.uid === uid && (taken === '' || taken === metadata.name);
}

function removalOf(
  volume: PersistentVolume,
  informers: Informers,
): Pick<PersistentVolumeInput, 'isAttached' | 'remover'> {
  const { metadata, spec } = volume;
  if (metadata.deletionTimestamp === undefined || spec?.csi === undefined) return {};
  const attachments = informers.whole<VolumeAttachment>(VOLUME_ATTACHMENTS).list();
  if (attachments.some((one) => one.spec.source.persistentVolumeName === metadata.name && isOwnVolumeAttachment(one)))
    return { isAttached: true };
  if (metadata.finalizers?.includes(CSI_FINALIZER) !== true) return {};
  return { remover: chooseCsiDriverNode(informers, { driver: spec.csi.driver, ability: 'create', volume }) };
}

/**
 * Wakes a terminating PersistentVolume when its VolumeAttachments or its CSI driver change, since its deletion waits
 * for both.
 */
function byAttachments(): ReconcileWakeSource {
  return (informers, wake) => {
    const volumes = informers.whole<PersistentVolume>(PERSISTENT_VOLUMES);
    informers.whole<VolumeAttachment>(VOLUME_ATTACHMENTS).onChange((type, { spec }) => {
      if (type === 'DELETED') wake(spec.source.persistentVolumeName ?? '');
    });
    watchCsiDrivers(informers, () => {
      for (const { metadata } of volumes.list())
        if (metadata.deletionTimestamp !== undefined) wake(metadata.name ?? '');
    });
  };
}

function byClaims(): ReconcileWakeSource {
  return (informers, wake) => {
    informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).onChange((type, claim) => {
      if ((claim.spec?.volumeName ?? '') !== '') wake(claim.spec?.volumeName ?? '');
      if (type !== 'DELETED') return;
      // Scan all PersistentVolumes, because a volume may refer to the claim before the claim names that volume.
      for (const { metadata, spec } of informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).list())
        if (spec?.claimRef?.uid === claim.metadata.uid) wake(metadata.name ?? '');
    });
  };
}

/** Wakes volumes when a Node is deleted, since that node can no longer remove their data. */
function byNodes(): ReconcileWakeSource {
  return (informers, wake) => {
    informers.nodes.onChange((type, { metadata }) => {
      if (type !== 'DELETED') return;
      for (const volume of informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).list())
        if (localPathOf(volume)?.node === metadata.name) wake(volume.metadata.name ?? '');
    });
  };
}
