/**
 * The workers of a node's Pods, keyed by uid, with the queries that the rest of the kubelet runs across all of them.
 */
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ReservedResources } from './parts.ts';
import { sumReservedResources } from './pod/claimed-resources.ts';
import type { PodWorker } from './pod/pod-worker.ts';
import { KUBELET_PREEMPTION_REASON, podsToPreempt } from './preemption.ts';
import { isStaticPod } from './static-pods.ts';
import type { PodWithVolumePaths } from './stats/disk-meter.ts';

/** Kubernetes' default termination grace period. */
const GRACE_SECONDS = 30;

export class PodWorkers extends Map<string, PodWorker> {
  readonly #onGone: ((worker: PodWorker) => void)[] = [];

  /** Registers a handler that is called for each worker whose Pod has left this node. */
  onGone(handle: (worker: PodWorker) => void): void {
    this.#onGone.push(handle);
  }

  /**
   * Removes the worker of a Pod that has been completely cleaned up on this node, and notifies the `onGone` handlers.
   */
  gone(worker: PodWorker): void {
    this.delete(worker.uid);
    for (const handle of this.#onGone) handle(worker);
  }

  all(): PodWorker[] {
    return [...this.values()];
  }

  pods(): Pod[] {
    return this.all().map(({ pod }) => pod);
  }

  measured(): PodWithVolumePaths[] {
    return this.all().map(({ pod, volumePaths }) => ({ pod, volumePaths }));
  }

  /** Returns the admitted Pods, whose resource requests and ports count when a new Pod is admitted. */
  admitted(): Pod[] {
    return this.all().flatMap((worker) => (worker.takesRoom ? [worker.pod] : []));
  }

  /** Preempts Pods to free resources for a critical Pod that was admitted. */
  makeRoom(pod: Pod, node: Node): void {
    const staying = this.all().filter(
      ({ uid, takesRoom, isEnding }) => uid !== pod.metadata.uid && takesRoom && !isEnding,
    );
    const ending = new Set(
      podsToPreempt(
        pod,
        node,
        staying.map((worker) => worker.pod),
      ),
    );
    for (const worker of staying) {
      if (!ending.has(worker.pod)) continue;
      const grace = worker.pod.spec?.terminationGracePeriodSeconds ?? GRACE_SECONDS;
      worker.ending.endEarly({ ...KUBELET_PREEMPTION_REASON, isDisruption: true }, Number(grace));
    }
  }

  /** The resources that the node's other Pods were granted. */
  reservedByOthers(podUid: string): ReservedResources {
    return sumReservedResources(
      this.all().flatMap((worker) => (worker.uid === podUid || worker.isOver ? [] : [worker.claimed()])),
    );
  }

  named(namespace: string, name: string): PodWorker | undefined {
    return this.all().find(({ pod, isGone }) => isNamed(pod, namespace, name) && !isGone);
  }

  /**
   * Returns true if a static Pod of this name is still running from an earlier version of its file. That Pod may use
   * the same ports and directories.
   */
  hasFormerFile({ metadata }: Pod): boolean {
    const { namespace = '', name = '' } = metadata;
    return this.all().some(({ pod }) => isStaticPod(pod) && isNamed(pod, namespace, name));
  }
}

const isNamed = ({ metadata }: Pod, namespace: string, name: string): boolean =>
  metadata.namespace === namespace && metadata.name === name;
