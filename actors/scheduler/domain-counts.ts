/**
 * Counts the Pods of a selection in each topology domain (zone, host …) and updates the counts incrementally, so that a
 * rule about other Pods costs the same with ten Pods as with a hundred thousand.
 */
import type { NodeInfo } from './node-info.ts';
import type { PodInfo } from './pod-info.ts';
import type { NamespaceLabels, PodSelection } from './selection.ts';

export interface TopologyDomainQuery {
  readonly selection: PodSelection;
  readonly topologyKey: string;
  /** Restricts the count to some nodes; `key` identifies the restriction. If absent, all nodes count. */
  readonly among?: { readonly key: string; readonly includes: (node: NodeInfo) => boolean };
}

export function topologyDomainQueryKey({ selection, topologyKey, among }: TopologyDomainQuery): string {
  return `${topologyKey}\n${among?.key ?? ''}\n${selection.key}`;
}

export class TopologyDomainCounts {
  readonly counted: TopologyDomainQuery;
  readonly #namespaces: NamespaceLabels;
  readonly #counts = new Map<string, number>();
  /**
   * Maps a Pod count to the number of domains with that count. It gives the minimum count without a scan of all
   * domains.
   */
  readonly #domainsAt = new Map<number, number>();
  #least = 0;
  #total = 0;

  constructor(counted: TopologyDomainQuery, nodes: Iterable<NodeInfo>, namespaces: NamespaceLabels) {
    this.counted = counted;
    this.#namespaces = namespaces;
    for (const node of nodes) {
      if (counted.among?.includes(node) === false) continue;
      const domain = node.domain(counted.topologyKey);
      if (domain === undefined) continue;
      let here = 0;
      for (const pod of node.pods) if (counted.selection.selects(pod, namespaces)) here += 1;
      this.#counts.set(domain, (this.#counts.get(domain) ?? 0) + here);
      this.#total += here;
    }
    for (const count of this.#counts.values()) this.#domainsAt.set(count, (this.#domainsAt.get(count) ?? 0) + 1);
    this.#least = this.#counts.size === 0 ? 0 : Math.min(...this.#domainsAt.keys());
  }

  /** Returns the Pod count of a domain; 0 also for a domain without counted nodes. */
  in(domain: string): number {
    return this.#counts.get(domain) ?? 0;
  }

  /** The Pod count of the emptiest domain. */
  get least(): number {
    return this.#least;
  }

  get domains(): number {
    return this.#counts.size;
  }

  get total(): number {
    return this.#total;
  }

  podChanged(node: NodeInfo, pod: PodInfo, by: 1 | -1): void {
    const { selection, topologyKey, among } = this.counted;
    if (!selection.selects(pod, this.#namespaces) || among?.includes(node) === false) return;
    const domain = node.domain(topologyKey);
    const before = domain === undefined ? undefined : this.#counts.get(domain);
    if (domain === undefined || before === undefined) return;
    const after = before + by;
    this.#counts.set(domain, after);
    this.#total += by;
    const leftBehind = (this.#domainsAt.get(before) ?? 1) - 1;
    if (leftBehind === 0) this.#domainsAt.delete(before);
    else this.#domainsAt.set(before, leftBehind);
    this.#domainsAt.set(after, (this.#domainsAt.get(after) ?? 0) + 1);
    // Pod counts change in steps of one. So when the last domain with the minimum count gains a Pod, that domain's new
    // count is the new minimum.
    if (after < this.#least || (before === this.#least && leftBehind === 0)) this.#least = after;
  }
}
