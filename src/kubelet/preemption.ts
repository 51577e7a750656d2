/**
 * Chooses the Pods to preempt for a critical one that does not fit on the node. As in Kubernetes, lower QoS classes go first, and
 * as few as possible. Pure.
 */
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { qosClassOf } from '#src/api/pod-qos.ts';
import { addResourceAmounts, nodeAllocatable, podRequests, type ResourceAmounts } from '#src/api/pod-requests.ts';
import { isStaticPod } from './static-pods.ts';

export const KUBELET_PREEMPTION_REASON = { reason: 'Preempting', message: 'Preempted in order to admit critical pod' };

/**
 * The priority of system-cluster-critical. Pods with at least this priority, like static Pods, are never preempted or
 * evicted.
 */
export const CRITICAL_POD_PRIORITY = 2_000_000_000;

/**
 * Whether a Pod is critical. The cluster needs such Pods, so the node admits them even if their requests do not fit.
 */
export const isCriticalPod = (pod: Pod): boolean =>
  isStaticPod(pod) || (pod.spec?.priority ?? 0) >= CRITICAL_POD_PRIORITY;

const CLASSES = ['BestEffort', 'Burstable', 'Guaranteed'] as const;

const needsOf = (pod: Pod): ResourceAmounts => ({ ...podRequests(pod), pods: 1 });

/** The Pods to preempt; empty if the Pod fits, or would not fit even without all the others. */
export function podsToPreempt(pod: Pod, node: Node, others: readonly Pod[]): Pod[] {
  let missing = missingFor(pod, node, others);
  const candidates = others.filter((other) => !isCriticalPod(other));
  const freed: ResourceAmounts = {};
  for (const other of candidates) addResourceAmounts(freed, needsOf(other));
  if (Object.entries(missing).some(([name, amount]) => amount > (freed[name] ?? 0))) return [];
  const chosen: Pod[] = [];
  for (const qos of CLASSES) {
    const left = new Set(candidates.filter((other) => qosClassOf(other) === qos));
    while (left.size > 0 && Object.keys(missing).length > 0) {
      const best = closest([...left], missing);
      if (best === undefined) break;
      left.delete(best);
      chosen.push(best);
      missing = without(missing, needsOf(best));
    }
  }
  // Unneeded victims are dropped, since a Pod that was chosen later may free enough resources by itself.
  const ending = new Set(chosen);
  for (const one of chosen) {
    ending.delete(one);
    const rest = others.filter((other) => !ending.has(other));
    if (Object.keys(missingFor(pod, node, rest)).length > 0) ending.add(one);
  }
  return [...ending];
}

function missingFor(pod: Pod, node: Node, others: readonly Pod[]): ResourceAmounts {
  const offered = nodeAllocatable(node);
  const used: ResourceAmounts = {};
  for (const other of others) addResourceAmounts(used, needsOf(other));
  const missing: ResourceAmounts = {};
  for (const [name, amount] of Object.entries(needsOf(pod))) {
    const free = (offered[name] ?? Infinity) - (used[name] ?? 0);
    if (amount > 0 && amount > free) missing[name] = amount - Math.max(0, free);
  }
  return missing;
}

function without(missing: ResourceAmounts, freed: ResourceAmounts): ResourceAmounts {
  const left = Object.entries(missing).map(([name, amount]): [string, number] => [name, amount - (freed[name] ?? 0)]);
  return Object.fromEntries(left.filter(([, amount]) => amount > 0));
}

/** The Pod whose termination leaves the smallest shortfall; undefined if none of them helps. */
function closest(pods: Pod[], missing: ResourceAmounts): Pod | undefined {
  let best: { pod: Pod; distance: number; size: number } | undefined;
  for (const pod of pods) {
    const needs = needsOf(pod);
    const parts = Object.entries(missing).map(([name, amount]) => Math.max(0, amount - (needs[name] ?? 0)) / amount);
    const distance = parts.reduce((sum, part) => sum + part * part, 0);
    if (distance >= parts.length) continue;
    const size = Object.keys(missing).reduce((sum, name) => sum + (needs[name] ?? 0) / missing[name]!, 0);
    if (best === undefined || distance < best.distance || (distance === best.distance && size < best.size))
      best = { pod, distance, size };
  }
  return best?.pod;
}
