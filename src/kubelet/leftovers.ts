/**
 * Removes what the node still holds of Pods that no longer belong to it: sandboxes, containers, volumes and addresses.
 * The caller must have confirmed that the Pods are gone (pod-sync.ts).
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { SandboxState } from '#src/base/ports/runtime.ts';
import type { KubeletDependencies } from './parts.ts';
import { lostSandboxes, type ContainerRuntimeListing } from './runtime-view.ts';

const LEFTOVERS: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'Deleted Pods keep disk space and addresses on this node.',
  afterMs: 30_000,
  expiresMs: 120_000,
};

/**
 * Matches the name of a Pod's volume folder. Folders with other names are the volumes of PersistentVolumeClaims, which
 * outlive Pods.
 */
const POD_UID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

type Stranger = Pick<SandboxState, 'id' | 'podUid'>;

export class OrphanedPodCleaner {
  readonly #kubelet: KubeletDependencies;
  readonly #workers: ReadonlyMap<string, unknown>;
  /** True once the volumes left by earlier processes of this node have been swept. */
  #hasSweptVolumes = false;
  /** Ids of sandboxes that are being removed. */
  readonly #removing = new Set<string>();

  constructor(kubelet: KubeletDependencies, workers: ReadonlyMap<string, unknown>) {
    this.#kubelet = kubelet;
    this.#workers = workers;
  }

  /**
   * Removes everything that belongs to none of the node's Pods (`own`). The removal is not awaited, because an engine
   * that hangs on one sandbox must not delay new Pods. `removed` is called after each sandbox.
   */
  sweep(seen: ContainerRuntimeListing, own: readonly Pod[], removed: () => void): void {
    const { csi, devices, shownVolumes, log } = this.#kubelet;
    const explained = new Set([...this.#workers.keys(), ...own.map((pod) => pod.metadata.uid ?? '')]);
    const inUse = podsInUse(seen, own, explained);
    csi?.sweep(inUse);
    devices.sweep(inUse);
    shownVolumes.sweep(inUse);
    if (!this.#hasSweptVolumes) {
      this.#hasSweptVolumes = true;
      const holders = [...seen.sandboxes, ...seen.containers].map(({ podUid }) => podUid);
      this.#sweepVolumes(new Set([...explained, ...holders])).catch((error: unknown) => {
        this.#hasSweptVolumes = false;
        log.warn('failed to remove the volumes of deleted Pods', { error: errorMessageOf(error) }, LEFTOVERS);
      });
    }
    for (const sandbox of [...seen.sandboxes, ...lostSandboxes(seen)]) {
      if (explained.has(sandbox.podUid) || this.#removing.has(sandbox.id)) continue;
      this.#removing.add(sandbox.id);
      this.#removeSandbox(sandbox, seen)
        .then(removed)
        .catch((error: unknown) =>
          log.warn(
            'failed to remove an orphaned Pod sandbox',
            { sandbox: sandbox.id, error: errorMessageOf(error) },
            LEFTOVERS,
          ),
        )
        .finally(() => this.#removing.delete(sandbox.id));
    }
  }

  /** Removes the volumes of Pods that were deleted while the node was down, and that have no sandbox. */
  async #sweepVolumes(inUse: ReadonlySet<string>): Promise<void> {
    const { volumes, log } = this.#kubelet;
    for (const podUid of (await volumes.owners?.()) ?? []) {
      // The workers are checked again, because a Pod may have started in the meantime.
      if (!POD_UID.test(podUid) || inUse.has(podUid) || this.#workers.has(podUid)) continue;
      log.info('removing the volumes of a pod that is no longer on this node', { pod: podUid });
      await volumes.remove(podUid);
    }
  }

  async #removeSandbox({ id, podUid }: Stranger, seen: ContainerRuntimeListing): Promise<void> {
    const { runtime, volumes, dataplane, csi, ipAllocator, log } = this.#kubelet;
    log.info('removing a sandbox whose pod is no longer on this node', { sandbox: id, pod: podUid });
    for (const container of seen.containers)
      if (container.sandboxId === id) await runtime.removeContainer(container.id);
    await dataplane.detachPod(podUid);
    await runtime.removeSandbox(id);
    await csi?.unpublish(podUid);
    await volumes.remove(podUid);
    ipAllocator.release(podUid);
  }

  /** Removes every container of this node, regardless of the API. */
  async removeAll(): Promise<void> {
    const { runtime, volumes, dataplane, logLinks, log } = this.#kubelet;
    const seen = await this.#kubelet.runtimeView();
    for (const container of seen.containers) await runtime.removeContainer(container.id);
    for (const sandbox of seen.sandboxes) {
      await dataplane.detachPod(sandbox.podUid);
      await runtime.removeSandbox(sandbox.id);
      await volumes.remove(sandbox.podUid);
    }
    // A Pod may have volumes and no sandbox yet. Their mounts would keep the data directory from being deleted.
    for (const podUid of (await volumes.owners?.()) ?? []) if (POD_UID.test(podUid)) await volumes.remove(podUid);
    logLinks.clear();
    log.info('removed all containers of this node', { sandboxes: seen.sandboxes.length });
  }
}

/** Uids of the Pods that may still use their volumes and devices. */
function podsInUse(seen: ContainerRuntimeListing, own: readonly Pod[], explained: ReadonlySet<string>): Set<string> {
  // Volumes and devices that a container still uses are removed after the container.
  const inUse = new Set([...explained, ...seen.sandboxes.map(({ podUid }) => podUid)]);
  // Terminated Pods are cleaned up too. They release their own resources, but that may have failed while other Pods are
  // waiting for those resources.
  const running = new Set(seen.sandboxes.flatMap(({ podUid, state }) => (state === 'ready' ? podUid : [])));
  for (const pod of own) {
    const { uid = '' } = pod.metadata;
    if (isPodTerminal(pod) && !running.has(uid)) inUse.delete(uid);
  }
  return inUse;
}
