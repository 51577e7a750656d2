/**
 * Shuts a node down step by step. Each step has a timeout, so that one that hangs (a disk, a host program) does not block the
 * others; at level `debug` the log says how long each took.
 */
import { messageOf } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import { SHUTDOWN_MS_MAX } from '#src/kubelet/shutdown.ts';

/**
 * The time of a step that names no other. All steps of a node together stay below the time after which its process ends without
 * them (`STOP_DEADLINE_MS` in src/host/running.ts).
 */
const STEP_MS = 1500;
/** Requests that wait for a leader do not hold up the end for longer. */
export const SETTLE_API_MS = 500;
/** The log hands leadership over before, and waits for the disk. */
export const CLOSE_LOG_MS = 5000;
/** The API lets requests end that are under way. */
export const CLOSE_API_MS = 2500;
/** Applies when the machine shuts down; terminating the Pods has its own, shorter timeouts. */
export const END_PODS_MS = SHUTDOWN_MS_MAX + 1000;
/** One write, on a busy machine. */
const EXTEND_LEASE_MS = 2500;

/** Does one step. A step that fails or takes too long never keeps the others from being done. */
export type EndStep = (what: string, end: () => Promise<void>, withinMs?: number) => Promise<void>;

export function endingOf({ clock, log }: { clock: Clock; log: Log }): EndStep {
  return async (what, end, withinMs = STEP_MS) => {
    const beganMs = clock.monotonicMs();
    const late = Promise.withResolvers<'late'>();
    const timer = clock.after(withinMs, () => late.resolve('late'));
    const done = end().catch((error: unknown) => log.warn(`could not ${what}`, { error: messageOf(error) }));
    const outcome = await Promise.race([done, late.promise]);
    timer.cancel();
    const tookMs = Math.round(clock.monotonicMs() - beganMs);
    if (outcome === 'late') log.warn(`could not ${what} in time; this node stops anyway`, { tookMs });
    else log.debug(`shutting down: ${what}`, { tookMs });
  };
}

/** The first step of servers and agents, while the API still takes their writes: the cluster learns what becomes of the node's Pods. */
export async function announceStop(step: EndStep, kubelet: Kubelet, isGoingDown: boolean): Promise<void> {
  if (isGoingDown) await step('hand the Pods and volumes over', () => kubelet.endPods(), END_PODS_MS);
  else await step('extend the Lease', () => kubelet.extendLease(), EXTEND_LEASE_MS);
}
