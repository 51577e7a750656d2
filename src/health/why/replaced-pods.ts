/** Tells the finished Pods that are only history from those that show why a workload lacks Pods. Pure. */
import { controllerOf, isConditionTrue } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodReady, isPodTerminal } from '#src/api/pod-state.ts';
import { RECENT_MS, timeOrCreationMs } from './problem.ts';

/** The status reasons of a Pod that a machine's shutdown has ended or refused. */
const SHUTDOWN_REASONS = ['Terminated', 'NodeShutdown'];

/**
 * Whether a finished Pod says nothing about its workload today. Such Pods stay in the API, as in Kubernetes. A node that
 * refuses every new Pod of a workload leaves finished Pods too, but these are recent and have no ready successor.
 */
export function isReplacedPod(pod: Pod, neighbours: readonly Pod[], nowMs: number): boolean {
  const owner = controllerOf(pod);
  if (owner === undefined || !isPodTerminal(pod)) return false;
  const { reason = '', conditions } = pod.status ?? {};
  if (SHUTDOWN_REASONS.includes(reason) || isConditionTrue(conditions, 'DisruptionTarget')) return true;
  // A Job judges its own attempts.
  if (owner.kind === 'Job') return false;
  const createdMs = timeOrCreationMs(undefined, pod);
  const isSuccessor = (other: Pod): boolean =>
    controllerOf(other)?.uid === owner.uid && isPodReady(other) && timeOrCreationMs(undefined, other) >= createdMs;
  return nowMs - createdMs > RECENT_MS || neighbours.some(isSuccessor);
}
