/** The message about a Pod that found no node, in Kubernetes' own words, since users search for them. */
import type { Refusal } from './framework.ts';
import type { NodeInfo } from './node-info.ts';

export interface Unfit {
  readonly nodes: number;
  /** A reason that concerns the Pod itself, whatever the node. */
  readonly obstacle?: string;
  /** The number of nodes that gave each refusal. */
  readonly refusals: ReadonlyMap<Refusal, number>;
  /** The refusal of one node, valid until something changes; undefined: the node was not asked. */
  refusalOf(node: NodeInfo): Refusal | undefined;
  /** Names of the plugins that refused a node; a change that helps none of them is no reason to try again. */
  readonly by: ReadonlySet<string>;
}

/** `0/3 nodes are available: 1 …, 2 ….`, sorted as Kubernetes sorts it: as text. */
export function fitError({ nodes, obstacle, refusals }: Unfit, afterwards?: string): string {
  if (nodes === 0) return 'no nodes available to schedule pods';
  const histogram = new Map<string, number>();
  for (const [{ reasons }, count] of refusals) {
    for (const reason of reasons) histogram.set(reason, (histogram.get(reason) ?? 0) + count);
  }
  const reasons = obstacle === undefined ? listed([...histogram]) : `${obstacle}.`;
  return `0/${nodes} nodes are available: ${reasons}${afterwards === undefined ? '' : ` ${afterwards}`}`;
}

const NO_CLAIMS = 'no new claims to deallocate';

/** The message about eviction that did not help either. */
export function preemptionError({ nodes, refusals, obstacle }: Unfit): string {
  let unresolvable = obstacle === undefined ? 0 : nodes;
  for (const [refusal, count] of refusals) if (refusal.unresolvable) unresolvable += count;
  const outcomes: [string, number][] = [
    ['No preemption victims found for incoming pod', nodes - unresolvable],
    ['Preemption is not helpful for scheduling', unresolvable],
  ];
  return `${NO_CLAIMS}, preemption: 0/${nodes} nodes are available: ${listed(outcomes)}`;
}

export function noPreemption(reason: string): string {
  return `${NO_CLAIMS}, preemption: ${reason}`;
}

function listed(reasons: readonly [string, number][]): string {
  const parts = reasons.filter(([, count]) => count > 0).map(([reason, count]) => `${count} ${reason}`);
  return `${parts.toSorted().join(', ')}.`;
}
