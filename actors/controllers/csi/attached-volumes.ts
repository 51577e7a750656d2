/**
 * Reports attached volumes in `status.volumesAttached` of their Node, which tools wait on during a drain, and as Events
 * of their Pods.
 */
import { csiVolumeInUseName } from '#src/api/csi-volumes.ts';
import { deepEqual } from '#src/api/object.ts';
import type { PersistentVolume, VolumeAttachment } from '#src/api/objects/storage.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { NODES, PERSISTENT_VOLUMES, VOLUME_ATTACHMENTS } from '#src/api/resources.ts';
import { volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import type { ControllerContext } from '../context.ts';
import { createKeyedLoop, type ControlLoop } from '../control-loop.ts';
import { BY_NODE_NAME_INDEX } from '../informers.ts';

export function reportAttachedVolumes(context: ControllerContext): ControlLoop {
  const { informers } = context;
  const { nodes, pods } = informers;
  const attachments = informers.whole<VolumeAttachment>(VOLUME_ATTACHMENTS);
  const volumes = informers.whole<PersistentVolume>(PERSISTENT_VOLUMES);

  /** Returns the volumes attached to a node, keyed by the name that they have in the Node's status. */
  const attachedTo = (node: string): Map<string, PersistentVolume> => {
    const attached = new Map<string, PersistentVolume>();
    for (const { spec, status } of attachments.list()) {
      if (spec.nodeName !== node || status?.attached !== true) continue;
      const volume = volumes.get(undefined, spec.source.persistentVolumeName ?? '');
      const csi = volume?.spec?.csi;
      if (volume !== undefined && csi !== undefined)
        attached.set(csiVolumeInUseName(csi.driver, csi.volumeHandle), volume);
    }
    return attached;
  };

  const wakeUsers = (node: string, { metadata, spec }: PersistentVolume): void => {
    const message = `AttachVolume.Attach succeeded for volume "${metadata.name ?? ''}"`;
    const note = { type: 'Normal', reason: 'SuccessfulAttachVolume', message } as const;
    const { namespace, name = '' } = spec?.claimRef ?? {};
    for (const pod of pods.byIndex(BY_NODE_NAME_INDEX, node)) {
      if (pod.metadata.namespace === namespace && !isPodTerminal(pod) && volumeClaimNamesOf(pod).includes(name))
        context.recorder('attachdetach-controller').record({ ...pod, apiVersion: 'v1', kind: 'Pod' }, note);
    }
  };

  const loop = createKeyedLoop(context, {
    name: 'attached-volumes',
    *keys() {
      for (const { spec } of attachments.list()) yield spec.nodeName;
      for (const { metadata, status } of nodes.list()) if (status?.volumesAttached?.length) yield metadata.name ?? '';
    },
    async handle(name, term) {
      const node = nodes.get(undefined, name);
      const before = (node?.status?.volumesAttached ?? []).map((one) => one.name).toSorted();
      const attached = attachedTo(name);
      const names = [...attached.keys()].toSorted();
      if (node === undefined || deepEqual(before, names)) return;
      const volumesAttached = names.length === 0 ? null : names.map((one) => ({ name: one, devicePath: '' }));
      const patch = { type: 'merge' as const, body: { status: { volumesAttached } } };
      await context.write(term, { verb: 'patch', resource: NODES, subresource: 'status', name, patch });
      for (const [key, volume] of attached) if (!before.includes(key)) wakeUsers(name, volume);
    },
  });
  attachments.onChange((_type, { spec }) => loop.enqueue(spec.nodeName));
  nodes.onChange((_type, { metadata, status }, previous) => {
    if (!deepEqual(status?.volumesAttached, previous?.status?.volumesAttached)) loop.enqueue(metadata.name ?? '');
  });
  return loop;
}
