/**
 * Graceful node shutdown. When the machine is going down, the kubelet hands over first the traffic, then the Pods, then
 * their volumes. Critical Pods follow when the others are done (KEP-2000), since a CSI driver among them has to unmount
 * those volumes. Each step waits until the API has its result, because other nodes would otherwise learn it only when
 * this node stops responding.
 */
import { controllerOf } from '#src/api/object.ts';
import { isPodBeingDeleted, isPodReady } from '#src/api/pod-state.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { NodeObjectUpdater } from './node-object.ts';
import type { KubeletDependencies } from './parts.ts';
import type { PodWorker } from './pod/pod-worker.ts';
import { suspendPod } from './pod/suspend.ts';
import { CRITICAL_POD_PRIORITY } from './preemption.ts';
import { isStaticPod } from './static-pods.ts';

/**
 * The time limit for all steps together. The leadership transfer and the rest of the node take up to 22 s more, and
 * systemd waits for 90 s, or for 100 s in Kontiki's own unit.
 */
export const POD_SHUTDOWN_TOTAL_MS_MAX = 67_000;
/** The longest grace period for Pods of ordinary priority; `CRITICAL_MS` is that for critical Pods. */
const ORDINARY_MS = 40_000;
const CRITICAL_MS = 20_000;
/**
 * How long to wait for the API to record that Pods are not ready. Without a quorum, as when all machines shut down,
 * nothing can be written, and the Pods must still have time to terminate.
 */
const WITHDRAW_MS_MAX = 4000;
/** The time that a Pod's status change needs to reach the EndpointSlices and the Service rules of all nodes. */
const ROUTES_MS = 1000;
/** How long to wait for a container's exit after it is killed at the end of its grace period. */
const KILLED_MS = 3000;
/** The minimum and maximum time allowed for the last status report. */
const REPORT_MS_MIN = 4000;
const REPORT_MS_MAX = 20_000;
const POLL_MS = 50;
/** The status reason of a Pod that was terminated by a machine shutdown. */
export const NODE_SHUTDOWN_POD_REASON = 'Terminated';

const ENDING = {
  reason: NODE_SHUTDOWN_POD_REASON,
  message: 'Pod was terminated in response to imminent node shutdown.',
  isDisruption: true,
};

interface ShutdownParts {
  kubelet: KubeletDependencies;
  workers: ReadonlyMap<string, PodWorker>;
  sync: { goDown(): void; reconcile(): void };
  keeper: Pick<NodeObjectUpdater, 'update'>;
}

/**
 * Whether a Pod is terminated at shutdown. A Pod without a controller is only suspended, and runs again when the
 * machine is back.
 */
const isReplaced = ({ pod }: PodWorker): boolean =>
  controllerOf(pod) !== undefined || isStaticPod(pod) || isPodBeingDeleted(pod);
const isCritical = ({ pod }: PodWorker): boolean => (pod.spec?.priority ?? 0) >= CRITICAL_POD_PRIORITY;

export async function shutDownPodsGracefully(parts: ShutdownParts): Promise<void> {
  parts.sync.goDown();
  const shutdown = new Shutdown(parts);
  const all = [...parts.workers.values()];
  const ordinary = all.filter((worker) => !isCritical(worker));
  const critical = all.filter(isCritical);
  await shutdown.withdraw(ordinary);
  await shutdown.end(ordinary, { graceMs: ORDINARY_MS, keptMs: critical.length > 0 ? CRITICAL_MS : REPORT_MS_MIN });
  if (critical.length > 0) {
    await shutdown.withdraw(critical);
    await shutdown.end(critical, { graceMs: CRITICAL_MS, keptMs: 0 });
  }
  await shutdown.finish();
}

class Shutdown {
  readonly #parts: ShutdownParts;
  /** The deadline of the whole shutdown, in monotonic ms. */
  readonly #deadlineMs: number;

  constructor(parts: ShutdownParts) {
    this.#parts = parts;
    this.#deadlineMs = parts.kubelet.clock.monotonicMs() + POD_SHUTDOWN_TOTAL_MS_MAX;
  }

  /** Removes the node from load balancers and these Pods from their Services, while they can still respond. */
  async withdraw(group: readonly PodWorker[]): Promise<void> {
    const hasTraffic = group.some(({ pod }) => isPodReady(pod));
    for (const worker of group) worker.withdraw();
    await this.#report(WITHDRAW_MS_MAX);
    if (hasTraffic) await pause(this.#parts.kubelet.clock, ROUTES_MS);
  }

  /**
   * Terminates the Pods that will be replaced, suspends the others, and waits until their volumes are unmounted. An
   * unmount flushes all cached data, so it may use all remaining time except `keptMs`, which later steps need.
   */
  async end(all: readonly PodWorker[], { graceMs, keptMs }: { graceMs: number; keptMs: number }): Promise<void> {
    const { kubelet, workers, sync } = this.#parts;
    const group = all.filter(isReplaced);
    const leftMs = (): number => this.#deadlineMs - keptMs - kubelet.clock.monotonicMs();
    const graceMsMax = Math.min(graceMs, leftMs());
    const graceSecondsOf = ({ pod }: PodWorker): number =>
      Math.min(Number(pod.spec?.terminationGracePeriodSeconds ?? 30), graceMsMax / 1000);
    const suspending = new Set(all.filter((worker) => !isReplaced(worker) && !worker.isOver));
    const endMs = kubelet.clock.monotonicMs() + graceMsMax + KILLED_MS;
    for (const worker of suspending)
      void suspendPod(kubelet, worker, { graceMs: 1000 * graceSecondsOf(worker), endMs })
        .catch((error: unknown) =>
          kubelet.log.warn('failed to stop a Pod at shutdown', {
            pod: worker.pod.metadata.name,
            error: errorMessageOf(error),
          }),
        )
        .finally(() => suspending.delete(worker));
    await this.#until(graceMsMax + KILLED_MS, () => {
      const running = group.filter(({ isOver }) => !isOver);
      // The termination is retried, because it has no effect on a Pod that is between losing one sandbox and getting
      // the next.
      for (const worker of running) worker.ending.endEarly(ENDING, graceSecondsOf(worker));
      return running.length === 0;
    });
    // A reconciliation unmounts the volumes of Pods that had no sandbox yet.
    sync.reconcile();
    const isReleased = ({ uid, pod }: PodWorker): boolean =>
      kubelet.csi?.mounts().some(({ podUid }) => podUid === uid) !== true &&
      // A StatefulSet waits until this kubelet has removed its deleted Pod from the API.
      !(isPodBeingDeleted(pod) && workers.has(uid));
    if (await this.#until(leftMs(), () => suspending.size === 0 && group.every(isReleased))) return;
    const pods = [...group.filter((worker) => !isReleased(worker)), ...suspending].map(({ pod }) => pod.metadata.name);
    kubelet.log.warn(
      'shutdown timed out waiting for volumes to unmount or Pods to be deleted; the volumes fail over once this node is marked unreachable',
      {
        pods: pods.join(' '),
      },
    );
  }

  async finish(): Promise<void> {
    if (await this.#report(REPORT_MS_MAX)) return;
    this.#parts.kubelet.log.warn(
      'failed to write the final Pod statuses at shutdown; the Pods are replaced once this node is marked unreachable',
    );
  }

  /** Returns true once the API has the current status of the Node and of all Pods. */
  async #report(limitMs: number): Promise<boolean> {
    const { kubelet, keeper } = this.#parts;
    let isWritten = false;
    void keeper.update().then(() => (isWritten = true));
    return await this.#until(limitMs, () => isWritten && kubelet.statusWriter.isIdle());
  }

  /** Waits for a condition. Returns false if the limit or the deadline came first. */
  async #until(limitMs: number, isDone: () => boolean): Promise<boolean> {
    const { clock } = this.#parts.kubelet;
    const endMs = Math.min(clock.monotonicMs() + limitMs, this.#deadlineMs);
    while (!isDone()) {
      if (clock.monotonicMs() >= endMs) return false;
      await pause(clock, POLL_MS);
    }
    return true;
  }
}
