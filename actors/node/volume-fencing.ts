/**
 * Decides which Pods can leave an unreachable node with their replicated volumes, and fences those volumes.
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
import { PERSISTENT_VOLUMES, VOLUME_CLAIMS } from '#src/api/resources.ts';
import {
  isSharedAmongNodes,
  REPLICATED_VOLUME_DRIVER,
  volumeClaimNamesOf,
  hasOnlyClaimsAndOwnVolumes,
} from '#src/api/volume-binding.ts';
import { Fault } from '#src/base/fault.ts';

/** Returns true if the Pod's only storage is replicated volumes, each with an in-sync copy on another node. */
export function isPodMovable(context: ControllerContext, pod: Pod): boolean {
  const { nodeName } = pod.spec ?? {};
  const claimed = claimedVolumesOf(context, pod);
  if (claimed.length === 0 || !hasOnlyClaimsAndOwnVolumes(pod)) return false;
  return claimed.every(
    (volume) => volume !== undefined && context.wholeCopies?.(volume)?.some((node) => node !== nodeName) === true,
  );
}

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
 * Faults: CONTROLLER_CSI, and those of the driver.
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
      throw new Fault(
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
  };
  await Promise.all(exclusiveVolumesOf(context, pod).map(fence));
}

/** Returns the volume of each of the Pod's claims, or undefined for a claim that has none. */
function claimedVolumesOf({ informers }: ControllerContext, pod: Pod): (PersistentVolume | undefined)[] {
  return volumeClaimNamesOf(pod).map((name) => {
    const claim = informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).get(pod.metadata.namespace, name);
    return informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).get(undefined, claim?.spec?.volumeName ?? '');
  });
}

/** Returns the Pod's replicated volumes that one node uses at a time. */
function exclusiveVolumesOf(context: ControllerContext, pod: Pod): PersistentVolume[] {
  return claimedVolumesOf(context, pod).flatMap((volume) =>
    volume?.spec?.csi?.driver === REPLICATED_VOLUME_DRIVER && !isSharedAmongNodes(volume.spec.accessModes)
      ? [volume]
      : [],
  );
}

const handleOf = ({ spec }: PersistentVolume): string => spec?.csi?.volumeHandle ?? '';
