/** Formats the message for an unschedulable Pod with the same wording as Kubernetes, since users search for it. */
import type { NodeFilterFailure } from './framework.ts';
import type { NodeInfo } from './node-info.ts';

export interface PodFitDiagnosis {
  readonly nodes: number;
  /** A reason that concerns the Pod itself, whatever the node. */
  readonly obstacle?: string;
  /** The number of nodes that failed for each reason. */
  readonly failureCounts: ReadonlyMap<NodeFilterFailure, number>;
  /** Returns why one node was rejected, valid until the snapshot changes; undefined if the node was not checked. */
  failureOf(node: NodeInfo): NodeFilterFailure | undefined;
  /**
   * The names of the plugins that rejected a node. The Pod is retried only after a change that matters to one of them.
   */
  readonly by: ReadonlySet<string>;
}

/** Formats `0/3 nodes are available: 1 …, 2 ….`, with the reasons sorted as text, as in Kubernetes. */
export function formatFitError({ nodes, obstacle, failureCounts }: PodFitDiagnosis, afterwards?: string): string {
  if (nodes === 0) return 'no nodes available to schedule pods';
  const histogram = new Map<string, number>();
  for (const [{ reasons }, count] of failureCounts) {
    for (const reason of reasons) histogram.set(reason, (histogram.get(reason) ?? 0) + count);
  }
  const reasons = obstacle === undefined ? listed([...histogram]) : `${obstacle}.`;
  return `0/${nodes} nodes are available: ${reasons}${afterwards === undefined ? '' : ` ${afterwards}`}`;
}

const NO_CLAIMS = 'no new claims to deallocate';

/** Formats the part of the message that explains why preemption did not help. */
export function formatPreemptionError({ nodes, failureCounts, obstacle }: PodFitDiagnosis): string {
  let unresolvable = obstacle === undefined ? 0 : nodes;
  for (const [refusal, count] of failureCounts) if (refusal.unresolvable) unresolvable += count;
  const outcomes: [string, number][] = [
    ['No preemption victims found for incoming pod', nodes - unresolvable],
    ['Preemption is not helpful for scheduling', unresolvable],
  ];
  return `${NO_CLAIMS}, preemption: 0/${nodes} nodes are available: ${listed(outcomes)}`;
}

export function formatNoPreemption(reason: string): string {
  return `${NO_CLAIMS}, preemption: ${reason}`;
}

function listed(reasons: readonly [string, number][]): string {
  const parts = reasons.filter(([, count]) => count > 0).map(([reason, count]) => `${count} ${reason}`);
  return `${parts.toSorted().join(', ')}.`;
}
