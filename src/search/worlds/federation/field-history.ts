/**
 * Tracks the acknowledged writes of one field across clusters, and the values that the field may finally have. A write
 * supersedes the writes that its cluster had already shown, directly or through a later write. Among concurrent writes,
 * any may win. The model uses only what users can read, and knows nothing about the protocol.
 */

interface Write {
  value: string;
  site: string;
  /** The writes that this write supersedes. */
  past: ReadonlySet<Write>;
}

export class FederatedFieldHistory {
  readonly #writes: Write[];
  /** For each cluster the writes that it has certainly seen. */
  readonly #seen = new Map<string, Set<Write>>();
  /** The value that each cluster has shown last. */
  readonly #last = new Map<string, string>();
  readonly #isPlaced: boolean;

  /**
   * Starts the history of a field with its initial value. `isPlaced` is true for a replica count, where a cluster runs
   * no more than the federation's leader has placed there.
   */
  constructor(value: string, { isPlaced = false } = {}) {
    this.#isPlaced = isPlaced;
    this.#writes = [{ value, site: '', past: new Set() }];
  }

  /**
   * Records that a cluster shows a value. If several writes have this value, the cluster is assumed to have seen only
   * the history that they all share. Returns false if the value is stale, because the cluster has already seen all
   * those writes superseded.
   */
  shown(site: string, value: string): boolean {
    const seen = this.#seenBy(site);
    const last = this.#last.get(site) ?? this.#writes[0]!.value;
    if (value === last) return true;
    this.#last.set(site, value);
    const open = this.#writes.filter((one) => !isReplaced(one, seen));
    // A replica count that is rising towards a larger value may pause at an earlier placement's value. That does not
    // prove that the cluster has seen a write of that value.
    if (this.#isPlaced && Number(last) < Number(value) && open.some((one) => Number(value) < Number(one.value)))
      return true;
    const possible = open.filter((one) => one.value === value);
    const isImplied = (write: Write): boolean => possible.every((one) => one === write || one.past.has(write));
    if (possible.length > 0) for (const write of this.#writes) if (isImplied(write)) seen.add(write);
    return possible.length > 0;
  }

  written(site: string, value: string): void {
    const seen = this.#seenBy(site);
    const write = { value, site, past: new Set(seen) };
    this.#writes.push(write);
    seen.add(write);
    this.#last.set(site, value);
  }

  /** The writes that no other write supersedes. */
  get winners(): { value: string; site: string }[] {
    return this.#writes.filter((one) => !isReplaced(one, this.#writes));
  }

  /** Whether the field had this value before its last write. */
  hadBefore(value: string): boolean {
    return this.#writes.slice(0, -1).some((one) => one.value === value);
  }

  #seenBy(site: string): Set<Write> {
    let seen = this.#seen.get(site);
    if (seen === undefined) this.#seen.set(site, (seen = new Set(this.#writes.slice(0, 1))));
    return seen;
  }
}

const isReplaced = (write: Write, by: Iterable<Write>): boolean => [...by].some(({ past }) => past.has(write));
