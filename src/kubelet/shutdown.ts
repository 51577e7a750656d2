/** The machine is going down: its Pods end in order, the critical ones last, while there is time (KEP-2000). */
import { controllerOf } from '#src/api/object.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { PodWorker } from './pod/pod-worker.ts';
import { CRITICAL_PRIORITY } from './preemption.ts';
import { isStatic } from './static-pods.ts';

/** The time for Pods of ordinary priority, then for critical ones; systemd waits for 90 s. */
const ORDINARY_MS = 40_000;
const CRITICAL_MS = 20_000;
/** The time to write the statuses, which tell the leader that the Pods are to be replaced. */
const REPORT_MS = 500;
const POLL_MS = 100;
/** The reason in a Pod's status. */
export const SHUT_DOWN = 'Terminated';

/** A Pod without a controller stays as it is, and runs again when the machine is back. */
const isReplaced = ({ pod }: PodWorker): boolean => controllerOf(pod) !== undefined || isStatic(pod);

/** The machine is going down: its Pods end in order, the critical ones last, while there is time (KEP-2000). */
export async function endPods(options: { clock: Clock; workers: () => PodWorker[] }): Promise<void> {
  const { clock } = options;
  const isCritical = ({ pod }: PodWorker): boolean => (pod.spec?.priority ?? 0) >= CRITICAL_PRIORITY;
  for (const { critical, limitMs } of [
    { critical: false, limitMs: ORDINARY_MS },
    { critical: true, limitMs: CRITICAL_MS },
  ]) {
    const group = options
      .workers()
      .filter((worker) => !worker.isOver && isReplaced(worker) && isCritical(worker) === critical);
    for (const worker of group) {
      const grace = worker.pod.spec?.terminationGracePeriodSeconds ?? 30;
      worker.ending.endEarly(
        {
          reason: SHUT_DOWN,
          message: 'Pod was terminated in response to imminent node shutdown.',
          isDisruption: true,
        },
        Math.min(Number(grace), limitMs / 1000),
      );
    }
    const endMs = clock.monotonicMs() + limitMs;
    while (group.some((worker) => !worker.isOver) && clock.monotonicMs() < endMs) await pause(clock, POLL_MS);
  }
  await pause(clock, REPORT_MS);
}
