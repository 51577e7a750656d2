/**
 * Fences the replicated volumes of a terminating Pod that no kubelet will stop in time.
 *
 * The containers of such a Pod may still run, but operators take a Pod that has left the API for one that has ended. So
 * its volumes must refuse it first. That ends the Pod's lease, and its machine then stops it
 * (src/volumes/fencing/pod-lease.ts).
 */
import type { ControllerContext } from '#actors/controllers/context.ts';
import { callCsiController, chooseCsiDriverNode } from '#actors/controllers/csi/calls.ts';
import { BY_NODE_NAME_INDEX } from '#actors/controllers/informers.ts';
import { isConditionTrue } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isPodBeingDeleted, isPodTerminal } from '#src/api/pod-state.ts';
import { VOLUME_CLAIMS } from '#src/api/resources.ts';
import { isSharedAmongNodes, REPLICATED_VOLUME_DRIVER, volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { describeUnsyncedLoss } from '#src/base/unsynced-writes.ts';
import { KontikiError } from '#src/base/errors.ts';
import { formatFenceNote, VOLUME_FENCED_REASON } from '#src/base/fence-note.ts';
import { earlyMoveViewOf } from './early-move-view.ts';
import { claimedVolumesOf, findTiedData } from '#actors/early-moves/early-moves.ts';

/** Returns true if the Pod's only storage is replicated volumes, each with an in-sync copy on another node. */
export const hasDataElsewhere = (context: ControllerContext, pod: Pod): boolean =>
  volumeClaimNamesOf(pod).length > 0 && findTiedData(pod, earlyMoveViewOf(context).storage) === undefined;

/**
 * Returns true if the Pod's volumes can refuse it. A fence hits every Pod on the node that uses the volume, so all of
 * them must be terminating. A shared volume serves any node that reaches it, and fences nobody.
 */
export function canFencePod(context: ControllerContext, pod: Pod): boolean {
  const fenced = exclusiveVolumesOf(context, pod).map(handleOf);
  const usesFenced = (other: Pod): boolean =>
    exclusiveVolumesOf(context, other).some((volume) => fenced.includes(handleOf(volume)));
  const neighbors = context.informers.pods.byIndex(BY_NODE_NAME_INDEX, pod.spec?.nodeName ?? '');
  return (
    fenced.length > 0 &&
    !neighbors.some((other) => !isPodBeingDeleted(other) && !isPodTerminal(other) && usesFenced(other))
  );
}

/** Returns true if every claim of the Pod can refuse it. */
export const hasOnlyFenceableClaims = (context: ControllerContext, pod: Pod): boolean =>
  exclusiveVolumesOf(context, pod).length === volumeClaimNamesOf(pod).length;

/**
 * Takes the Pod's volumes from its node. Resolves when an in-sync copy of each refuses that node, whose writes are
 * acknowledged only if all in-sync copies accept them, and when the Pod's lease has expired.
 * @throws CONTROLLER_CSI, and those of the driver.
 */
export async function fencePodVolumes(context: ControllerContext, pod: Pod): Promise<void> {
  const { informers } = context;
  const nodeId = pod.spec?.nodeName ?? '';
  const isReady = (name: string): boolean =>
    name !== nodeId && isConditionTrue(informers.nodes.get(undefined, name)?.status?.conditions, 'Ready');
  const fence = async (volume: PersistentVolume): Promise<void> => {
    const driver = REPLICATED_VOLUME_DRIVER;
    const holder = context.wholeCopies?.(volume)?.find(isReady);
    if (holder === undefined)
      throw new KontikiError(
        'CONTROLLER_CSI',
        `cannot fence the volume ${volume.metadata.name} from ${nodeId}: no ready node has an in-sync copy`,
        'later',
      );
    // The first call changes the volume's record, which an agent may not do. The second makes the copy's node read it,
    // and returns when the Pod must have stopped.
    const server = chooseCsiDriverNode(informers, { driver, ability: 'attach', preferred: holder }) ?? holder;
    const request = { volumeId: handleOf(volume), nodeId };
    for (const node of new Set([server, holder]))
      await callCsiController(context, { node, driver, method: 'ControllerUnpublishVolume', request });
    reportFence(context, volume, nodeId);
  };
  await Promise.all(exclusiveVolumesOf(context, pod).map(fence));
}

/** The claim outlives the Pod, so it gets the Event. */
function reportFence(context: ControllerContext, volume: PersistentVolume, node: string): void {
  const { namespace, name = '' } = volume.spec?.claimRef ?? {};
  const claim = context.informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).get(namespace, name);
  if (claim === undefined) return;
  const loss = describeUnsyncedLoss(volume.spec?.mountOptions ?? [], context.config.writesVolumesBack);
  const note = { type: 'Warning', reason: VOLUME_FENCED_REASON, message: formatFenceNote({ node, loss }) } as const;
  context.recorder('node-controller').record({ ...claim, apiVersion: 'v1', kind: 'PersistentVolumeClaim' }, note);
}

/** Returns the Pod's replicated volumes that one node uses at a time. */
function exclusiveVolumesOf(context: ControllerContext, pod: Pod): PersistentVolume[] {
  return [...claimedVolumesOf(pod, earlyMoveViewOf(context).storage).values()].flatMap((volume) =>
    volume?.spec?.csi?.driver === REPLICATED_VOLUME_DRIVER && !isSharedAmongNodes(volume.spec.accessModes)
      ? [volume]
      : [],
  );
}

const handleOf = ({ spec }: PersistentVolume): string => spec?.csi?.volumeHandle ?? '';
