/**
 * Shuts a node down step by step. Each step has a timeout, so that one that hangs (a disk, a host program) does not block the
 * others; at level `debug` the log says how long each took.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import { POD_SHUTDOWN_TOTAL_MS_MAX } from '#src/kubelet/shutdown.ts';

/**
 * The default timeout of a step. All steps of a node together stay below the deadline after which its process exits
 * regardless (`STOP_DEADLINE_MS` in src/host/running.ts).
 */
const STEP_MS = 1500;
/** The longest time that requests waiting for a leader may delay the shutdown. */
export const DRAIN_API_TIMEOUT_MS = 500;
/** The timeout for closing the Raft log, which first transfers leadership and waits for the disk. */
export const CLOSE_RAFT_LOG_TIMEOUT_MS = 5000;
/** The timeout for closing the API, which lets requests in progress finish. */
export const CLOSE_API_TIMEOUT_MS = 2500;
/**
 * The timeout for terminating Pods when the machine shuts down. The individual Pods have their own, shorter timeouts.
 */
export const TERMINATE_PODS_TIMEOUT_MS = POD_SHUTDOWN_TOTAL_MS_MAX + 1000;
/** The timeout for extending the Lease: enough for one write on a busy machine. */
const EXTEND_LEASE_MS = 2500;

/** Runs one shutdown step. A step that fails or times out never prevents the others from running. */
export type RunShutdownStep = (what: string, end: () => Promise<void>, withinMs?: number) => Promise<void>;

export function createShutdownStepRunner({ clock, log }: { clock: Clock; log: Log }): RunShutdownStep {
  return async (what, end, withinMs = STEP_MS) => {
    const beganMs = clock.monotonicMs();
    const late = Promise.withResolvers<'late'>();
    const timer = clock.after(withinMs, () => late.resolve('late'));
    const done = end().catch((error: unknown) => log.warn(`could not ${what}`, { error: errorMessageOf(error) }));
    const outcome = await Promise.race([done, late.promise]);
    timer.cancel();
    const tookMs = Math.round(clock.monotonicMs() - beganMs);
    if (outcome === 'late') log.warn(`could not ${what} in time; this node stops anyway`, { tookMs });
    else log.debug(`shutting down: ${what}`, { tookMs });
  };
}

/**
 * The first shutdown step of servers and agents, run while the API still accepts their writes: it reports to the
 * cluster what will happen to the node's Pods.
 */
export async function announceStop(step: RunShutdownStep, kubelet: Kubelet, isGoingDown: boolean): Promise<void> {
  if (isGoingDown)
    await step('terminate the Pods and release their volumes', () => kubelet.endPods(), TERMINATE_PODS_TIMEOUT_MS);
  else await step('extend the node Lease to cover a restart', () => kubelet.extendLease(), EXTEND_LEASE_MS);
}
