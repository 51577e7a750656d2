/**
 * Switches a Pod off, and later on again, for an experiment that exchanges the content of its claims in between. The Pod
 * keeps its object and its address. It starts as a new Pod does: in a new sandbox, with its init containers, with empty
 * `emptyDir` volumes and without a back-off. So nothing that it did on one content can reach it on the next.
 */
import type { PodStartProgress } from '#src/base/crash-states.ts';
import type { KubeletDependencies } from './parts.ts';
import type { PodSync } from './pod-sync.ts';
import type { PodWorker } from './pod/pod-worker.ts';
import { isMainContainer } from './pod/tracked.ts';
import type { PodWorkers } from './workers.ts';

interface PodPowerDependencies {
  workers: PodWorkers;
  sync: Pick<PodSync, 'hold' | 'release'>;
  kubelet: Pick<
    KubeletDependencies,
    'ipAllocator' | 'beforeContainerStart' | 'csi' | 'dataplane' | 'engine' | 'keptDown'
  >;
}

export class PodPowerSwitch {
  readonly #parts: PodPowerDependencies;
  /** The restart counts go on from those in the Pod's status, so exits are counted from their sum at the start. */
  readonly #attemptsAtStart = new WeakMap<PodWorker, number>();

  constructor(parts: PodPowerDependencies) {
    this.#parts = parts;
  }

  /** Kills the Pod's containers, and unmounts its volumes. @throws those of the runtime and of the volumes' drivers. */
  async switchOff(podUid: string): Promise<void> {
    const { workers, sync, kubelet } = this.#parts;
    sync.hold(podUid);
    kubelet.beforeContainerStart.delete(podUid);
    const worker = workers.get(podUid);
    if (worker === undefined) return;
    const ip = worker.sandboxIp;
    worker.close();
    await worker.tasks.made();
    await Promise.all([worker.removeNow(), this.#releaseEarly(podUid)]);
    workers.gone(worker);
    // A Service learns of a new address only after a while, and a connection to the old one would hang until its timeout.
    if (ip !== undefined) kubelet.ipAllocator.adopt(podUid, ip);
  }

  /**
   * An engine kills a container soon, and then takes about as long to remove it as the volumes take to unmount. So both
   * are done at once. A container has mounts of its own, which keep working until it is dead; a plain process has none.
   * Errors are left to the Pod's removal, which takes the same steps afterwards.
   */
  async #releaseEarly(podUid: string): Promise<void> {
    const { engine, csi, dataplane } = this.#parts.kubelet;
    if (engine.containers === 'isolated')
      await Promise.allSettled([csi?.unpublish(podUid), dataplane.detachPod(podUid)]);
  }

  /** Each container waits for `beforeStart`, when its mounts have been made. */
  switchOn(podUid: string, beforeStart?: () => Promise<unknown>): void {
    if (beforeStart !== undefined) this.#parts.kubelet.beforeContainerStart.set(podUid, beforeStart);
    this.#parts.sync.release(podUid);
    const worker = this.#parts.workers.get(podUid);
    if (worker !== undefined) this.#attemptsAtStart.set(worker, countAttempts(worker));
  }

  /** Starts none of the Pod's containers until the returned function is called. Its status is still reported, and it can be deleted. */
  keepDown(podUid: string): () => void {
    const { keptDown } = this.#parts.kubelet;
    const { promise, resolve } = Promise.withResolvers<true>();
    keptDown.set(podUid, promise);
    return () => {
      keptDown.delete(podUid);
      resolve(true);
    };
  }

  /** Returns undefined if the Pod has been deleted, or has ended. The status in the API may still be that of its last start. */
  progressOf(podUid: string): PodStartProgress | undefined {
    const worker = this.#parts.workers.get(podUid);
    const atStart = worker && this.#attemptsAtStart.get(worker);
    if (worker === undefined || atStart === undefined || worker.isEnding || worker.isOver) return undefined;
    const { containers } = worker;
    const serving = containers.filter((tracked) => isMainContainer(tracked) || tracked.isSidecar);
    return {
      hasRun: containers.some(({ current }) => current !== undefined),
      isReady: serving.every(({ state, ready }) => state.value === 'running' && ready),
      exits: countAttempts(worker) - atStart,
    };
  }
}

/** A container in back-off has exited, but its next attempt has no number yet. */
const countAttempts = ({ containers }: PodWorker): number =>
  containers.reduce((sum, { state }) => sum + state.context.attempt + (state.value === 'backoff' ? 1 : 0), 0);
