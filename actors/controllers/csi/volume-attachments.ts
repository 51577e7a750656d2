/**
 * The controller for VolumeAttachments of drivers that have no csi-attacher. The decisions are in
 * actors/volume-attachment/plan.ts.
 */
import {
  VOLUME_ATTACHMENT_FINALIZER,
  type VolumeAttachmentInput,
  type VolumeAttachmentIntent,
  VOLUME_ATTACHMENT_STATES,
  type VolumeAttachmentPlan,
  planVolumeAttachment,
} from '#actors/volume-attachment/plan.ts';
import { csiControllerCapabilities, volumeAttachCapability } from '#src/api/csi-volumes.ts';
import type { CSINode, PersistentVolume, VolumeAttachment } from '#src/api/objects/storage.ts';
import { CSI_DRIVERS, CSI_NODES, PERSISTENT_VOLUMES, VOLUME_ATTACHMENTS } from '#src/api/resources.ts';
import type { IntentContext } from '../intent-context.ts';
import { defineController } from '../define-controller.ts';
import type { Informers } from '../informers.ts';
import type { ReconcileWakeSource } from '../wakes.ts';
import {
  callCsiController,
  watchCsiDrivers,
  chooseCsiDriverNode,
  readCsiSecret,
  volumeCapabilityOnNode,
} from './calls.ts';
import { isHandledByCsiSidecar } from './sidecars.ts';

/**
 * The annotation of a VolumeAttachment with the driver's id of the node, as csi-attacher writes it. It is needed when the node
 * is gone.
 */
const NODE_ID = 'csi.alpha.kubernetes.io/node-id';

export const volumeAttachmentController = defineController<
  VolumeAttachment,
  VolumeAttachmentInput,
  VolumeAttachmentPlan,
  VolumeAttachmentIntent
>({
  kind: 'VolumeAttachment',
  apiVersion: 'storage.k8s.io/v1',
  resource: VOLUME_ATTACHMENTS,
  component: 'attachdetach-controller',
  reads: [CSI_NODES, CSI_DRIVERS, PERSISTENT_VOLUMES],
  wakes: [byCsiNodes()],
  observe(attachment, informers) {
    const { attacher, nodeName } = attachment.spec;
    const { drivers = [] } = informers.whole<CSINode>(CSI_NODES).get(undefined, nodeName)?.spec ?? {};
    return {
      attachment,
      by: attacherOf(informers, attachment),
      isRegistered: drivers.some(({ name }) => name === attacher),
    };
  },
  plan: planVolumeAttachment,
  life: VOLUME_ATTACHMENT_STATES,
  perform: {
    async protect(_, { object, write, context }) {
      const metadata = {
        ...object.metadata,
        annotations: { ...object.metadata.annotations, [NODE_ID]: nodeIdOf(object, context.informers) },
        finalizers: [...(object.metadata.finalizers ?? []), VOLUME_ATTACHMENT_FINALIZER],
      };
      await write([{ verb: 'update', resource: VOLUME_ATTACHMENTS, object: { ...object, metadata } }]);
    },
    async attach({ node }, act) {
      const { volume, request, driver } = await requestOf(act);
      const more = {
        volumeCapability: volumeCapabilityOnNode(
          act.context.informers,
          { node, driver },
          volumeAttachCapability(volume),
        ),
        volumeContext: volume.spec?.csi?.volumeAttributes ?? {},
        readonly: false,
      };
      const method = 'ControllerPublishVolume';
      const answer = await callCsiController(act.context, { node, driver, method, request: { ...request, ...more } });
      const { publishContext } = answer as { publishContext: Record<string, string> };
      const status = { attached: true, attachmentMetadata: publishContext };
      const object = { ...act.object, status };
      await act.write([{ verb: 'update', resource: VOLUME_ATTACHMENTS, subresource: 'status', object }]);
    },
    async detach({ node }, act) {
      if (volumeOf(act) === undefined) {
        const why = `persistentvolume "${act.object.spec.source.persistentVolumeName}" is gone, so its driver cannot be asked`;
        act.note({ type: 'Warning', reason: 'FailedDetachVolume', message: `${why} to detach it` });
      } else {
        const { request, driver } = await requestOf(act);
        await callCsiController(act.context, { node, driver, method: 'ControllerUnpublishVolume', request });
      }
      const finalizers = (act.object.metadata.finalizers ?? []).filter((one) => one !== VOLUME_ATTACHMENT_FINALIZER);
      const object = { ...act.object, metadata: { ...act.object.metadata, finalizers } };
      await act.write([{ verb: 'update', resource: VOLUME_ATTACHMENTS, object }]);
    },
  },
});

function attacherOf(informers: Informers, { metadata, spec }: VolumeAttachment): VolumeAttachmentInput['by'] {
  const { attacher: driver } = spec;
  const isOurs = metadata.finalizers?.includes(VOLUME_ATTACHMENT_FINALIZER) === true;
  const node = chooseCsiDriverNode(informers, {
    driver,
    ability: 'attach',
    sidecar: isOurs ? undefined : 'csi-attacher',
  });
  if (node !== undefined) return { is: 'driver', node };
  const abilities = informers
    .whole<CSINode>(CSI_NODES)
    .list()
    .flatMap((one) => csiControllerCapabilities(one, driver));
  // Only a driver's controller service can report that its volumes need no attaching. If no node can reach that
  // service, the driver is assumed to have an attacher sidecar, now or later. The controller also waits for a driver
  // that attaches volumes but is temporarily unavailable.
  const needsNone = abilities.length > 0 && !abilities.includes('attach');
  return { is: needsNone && !isHandledByCsiSidecar(informers, driver, 'csi-attacher') ? 'nobody' : 'cluster' };
}

function volumeOf({ object, context }: IntentContext<VolumeAttachment>): PersistentVolume | undefined {
  const { persistentVolumeName = '' } = object.spec.source;
  return context.informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).get(undefined, persistentVolumeName);
}

async function requestOf(act: IntentContext<VolumeAttachment>) {
  const { object, context } = act;
  const { attacher: driver, source } = object.spec;
  const volume = volumeOf(act);
  if (volume?.spec?.csi === undefined) throw new Error(`persistentvolume "${source.persistentVolumeName}" not found`);
  const { volumeHandle, controllerPublishSecretRef } = volume.spec.csi;
  const nodeId = object.metadata.annotations?.[NODE_ID] ?? nodeIdOf(object, context.informers);
  const secrets = await readCsiSecret(context, controllerPublishSecretRef);
  return { volume, driver, request: { volumeId: volumeHandle, nodeId, secrets } };
}

/**
 * Returns the driver's id of the node. It throws rather than return '', because a detach call without a node id
 * detaches from all nodes.
 */
function nodeIdOf({ spec: { attacher, nodeName } }: VolumeAttachment, informers: Informers): string {
  const { drivers = [] } = informers.whole<CSINode>(CSI_NODES).get(undefined, nodeName)?.spec ?? {};
  const id = drivers.find(({ name }) => name === attacher)?.nodeID;
  if (!id) throw new Error(`what the driver ${attacher} calls the node ${nodeName} is not known`);
  return id;
}

/** Wakes the VolumeAttachments when a driver appears, since they may have been waiting for it. */
function byCsiNodes(): ReconcileWakeSource {
  return (informers, wake) => {
    watchCsiDrivers(informers, () => {
      for (const { metadata } of informers.whole<VolumeAttachment>(VOLUME_ATTACHMENTS).list())
        wake(metadata.name ?? '');
    });
  };
}
