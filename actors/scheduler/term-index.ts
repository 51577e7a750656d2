/**
 * Indexes the affinity terms of placed Pods, with counts by domain, so that a new Pod is matched against each distinct
 * term only once.
 */
import type { NodeInfo } from './node-info.ts';
import type { PodInfo } from './pod-info.ts';
import type { AffinityTerm, NamespaceLabels } from './selection.ts';

export interface PlacedAffinityTerm {
  readonly term: AffinityTerm;
  readonly weight: number;
  /** The number of Pods with this term in each domain. */
  readonly holders: ReadonlyMap<string, number>;
}

interface Entry extends PlacedAffinityTerm {
  holders: Map<string, number>;
}

export class AffinityTermIndex {
  readonly #entries = new Map<string, Entry>();

  changed(node: NodeInfo, term: AffinityTerm, weight: number, by: 1 | -1): void {
    const domain = node.domain(term.topologyKey);
    if (domain === undefined) return;
    const key = `${weight} ${term.key}`;
    let entry = this.#entries.get(key);
    if (entry === undefined) {
      entry = { term, weight, holders: new Map() };
      this.#entries.set(key, entry);
    }
    const count = (entry.holders.get(domain) ?? 0) + by;
    if (count > 0) entry.holders.set(domain, count);
    else entry.holders.delete(domain);
  }

  /**
   * Returns the affinity terms that select the Pod. Unused terms are dropped only here, because undoing a what-if
   * evaluation may bring them back into use.
   */
  about(pod: PodInfo, namespaces: NamespaceLabels): PlacedAffinityTerm[] {
    const found: PlacedAffinityTerm[] = [];
    for (const [key, entry] of this.#entries) {
      if (entry.holders.size === 0) this.#entries.delete(key);
      else if (entry.term.selects(pod, namespaces)) found.push(entry);
    }
    return found;
  }
}
