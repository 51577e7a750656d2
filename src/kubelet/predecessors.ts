/**
 * Finds the Pods that must terminate before a Pod starts. A force-deleted Pod keeps running for a moment, or for as
 * long as its engine hangs, and its successor may use the same volumes: two databases in one directory would destroy
 * it. Pure.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodActive } from '#src/api/pod-state.ts';
import { volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import type { ContainerRuntimeListing } from './runtime-view.ts';

export interface LingeringPods {
  /** The Pods that no longer exist in the API, but have not terminated on this node. */
  left: Pod[];
  /** The containers of unknown Pods, which were deleted while the node was down. */
  unknownContainers: RuntimeContainerState[];
}

/** Finds the deleted Pods that may still be running. `listed` holds the uids of the Pods in the API. */
export function findLingeringPods(
  seen: ContainerRuntimeListing,
  listed: ReadonlySet<string>,
  workers: ReadonlyMap<string, { uid: string; isOver: boolean; pod: Pod }>,
): LingeringPods {
  return {
    left: [...workers.values()].filter(({ uid, isOver }) => !listed.has(uid) && !isOver).map(({ pod }) => pod),
    unknownContainers: seen.containers.filter(({ podUid }) => !listed.has(podUid) && !workers.has(podUid)),
  };
}

/** A message that explains why the Pod has to wait; undefined if it may start. */
export function lingeringPodWaitReason(pod: Pod, { left, unknownContainers }: LingeringPods): string | undefined {
  if (!isPodActive(pod)) return undefined;
  const claims = new Set(volumeClaimNamesOf(pod));
  const { namespace = '', name = '' } = pod.metadata;
  for (const one of left) {
    if (one.metadata.namespace !== namespace) continue;
    const claim = volumeClaimNamesOf(one).find((candidate) => claims.has(candidate));
    if (claim === undefined && one.metadata.name !== name) continue;
    const what = claim === undefined ? 'still runs' : `still uses the claim ${claim}`;
    return `Pod ${one.metadata.name}, which was deleted by force, ${what} on this node`;
  }
  for (const { id, state, labels } of unknownContainers) {
    if (state === 'exited' || state === 'created') continue;
    const space = labels['io.kubernetes.pod.namespace'];
    const stranger = labels['io.kubernetes.pod.name'];
    // The PersistentVolumeClaims of this container's deleted Pod are no longer known, so any claim may be in use.
    if ((space === namespace && stranger === name) || claims.size > 0)
      return `container ${id.slice(0, 12)} of Pod ${space}/${stranger}, which was deleted while the node was away, still runs`;
  }
  return undefined;
}
