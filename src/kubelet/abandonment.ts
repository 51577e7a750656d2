/**
 * Abandons deleted Pods while the container engine is down, so that their replicated volumes can move. The engine
 * cannot stop their containers. So each Pod is fenced first: it loses its network and its volumes, and the volume
 * process kills what still runs. Only then is it removed from the API. Its worker removes the containers when the
 * engine is back.
 *
 * The node controller decides whether to delete such Pods (actors/node), since it knows whether they can run elsewhere.
 */
import { shortNodeGraceMs } from '#src/api/node-grace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodBeingDeleted } from '#src/api/pod-state.ts';
import { REPLICATED_VOLUME_DRIVER, volumeClaimNamesOf, hasOnlyClaimsAndOwnVolumes } from '#src/api/volume-binding.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { KubeletDependencies } from './parts.ts';
import { deletePodFromApi } from './pod/pod-removal.ts';
import { isStaticPod } from './static-pods.ts';
import type { PodWorkers } from './workers.ts';

/**
 * How long the container engine may be down (for example during a restart) before Pods are abandoned, as a fraction of
 * the node's short grace period (src/api/node-grace.ts). This time ends before the node controller evicts Pods.
 */
const ENGINE_SHARE = 0.5;
const POLL_MS = 500;

export interface EngineOutagePodFencer {
  engineChecked(isUp: boolean): void;
  stop(): void;
}

export function createEngineOutagePodFencer(parts: {
  kubelet: KubeletDependencies;
  workers: PodWorkers;
  /** The Pods of this node in the API. */
  stored: () => Pod[];
  /**
   * Returns true once the engine's containers have been listed, so that a Pod without a worker is known to have none.
   */
  hasListed: () => boolean;
}): EngineOutagePodFencer {
  const { kubelet, workers } = parts;
  const { clock, log, csi, config, dataplane, events } = kubelet;
  const patienceMs = shortNodeGraceMs(config.leaseDurationSeconds * 1000) * ENGINE_SHARE;
  /** The fencing progress of each Pod, keyed by uid. A Pod whose fencing has begun may have lost some of its mounts. */
  const progress = new Map<string, 'begun' | 'done'>();
  let isStopped = false;

  /**
   * Whether all of a Pod's volumes can be fenced. With a volume that cannot, a replacement Pod could write to it at the
   * same time as this Pod.
   */
  function canBeFenced(pod: Pod): boolean {
    const mounts = csi?.mounts().filter(({ podUid }) => podUid === uidOf(pod)) ?? [];
    return (
      mounts.length > 0 &&
      mounts.length === volumeClaimNamesOf(pod).length &&
      mounts.every(({ driver }) => driver === REPLICATED_VOLUME_DRIVER) &&
      hasOnlyClaimsAndOwnVolumes(pod)
    );
  }

  async function remove(pod: Pod): Promise<void> {
    if (!(await deletePodFromApi(kubelet, pod)))
      throw new KontikiError('KUBELET_API', `the API did not remove the Pod ${pod.metadata.name}`, 'later');
  }

  async function abandon(pod: Pod): Promise<void> {
    const uid = uidOf(pod);
    if (!progress.has(uid)) {
      progress.set(uid, 'begun');
      const message = 'The container engine does not answer; the Pod loses its network and volumes, and is killed';
      events.record({ ...pod, apiVersion: 'v1', kind: 'Pod' }, { type: 'Warning', reason: 'Fenced', message });
      log.warn('cannot stop a Pod: the container runtime is not responding; detaching its network and volumes', {
        pod: pod.metadata.name,
      });
    }
    // The Pod is killed after it has lost its network, so its clients would never learn of that.
    await dataplane.resets
      ?.ofPod(uid)
      .catch((error: unknown) =>
        log.warn('failed to reset the connections of a fenced Pod', { error: errorMessageOf(error) }),
      );
    await dataplane.detachPod(uid);
    await csi?.unpublish(uid);
    await remove(pod);
    progress.set(uid, 'done');
  }

  async function abandonDuePods(): Promise<void> {
    for (const uid of progress.keys()) if (!workers.has(uid)) progress.delete(uid);
    const stored = parts.stored();
    const wanted = new Set(stored.filter((pod) => !isPodBeingDeleted(pod)).map(uidOf));
    const deleted = workers.pods().filter((pod) => !isStaticPod(pod) && !wanted.has(uidOf(pod)));
    const due = deleted.filter((pod) =>
      progress.has(uidOf(pod)) ? progress.get(uidOf(pod)) === 'begun' : canBeFenced(pod),
    );
    // Deleted Pods that never started. They were bound to this node before it reported that its engine is down.
    const unstarted = stored.filter(
      (pod) =>
        isPodBeingDeleted(pod) && parts.hasListed() && !workers.has(uidOf(pod)) && pod.status?.startTime === undefined,
    );
    const results = await Promise.allSettled([...due.map(abandon), ...unstarted.map(remove)]);
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  const loop = createLoop({
    clock,
    log,
    run: abandonDuePods,
    pauseMs: POLL_MS,
    problem: {
      part: 'fencing',
      effect: 'Pods with replicated volumes do not move to other nodes.',
      remedy: 'Start the container engine, or reboot the machine.',
      needsLeader: true,
    },
  });
  return {
    engineChecked(isUp) {
      if (isUp) loop.stop();
      else if (!isStopped) loop.start(patienceMs);
    },
    stop() {
      isStopped = true;
      loop.stop();
    },
  };
}

const uidOf = ({ metadata }: Pod): string => metadata.uid ?? '';
