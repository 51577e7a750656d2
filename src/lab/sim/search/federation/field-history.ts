/**
 * The acknowledged writes of one field in several clusters, and which values it may have in the end. A write replaces those that its
 * cluster had shown before, or had shown a successor of. Of writes that do not replace each other, any may win. It decides by what users
 * can read, and knows nothing of the protocol.
 */

interface Write {
  value: string;
  site: string;
  /** The writes that it replaces. */
  past: ReadonlySet<Write>;
}

export class FieldHistory {
  readonly #writes: Write[];
  /** For each cluster the writes that it has certainly seen. */
  readonly #seen = new Map<string, Set<Write>>();
  /** The value that each cluster has shown last. */
  readonly #last = new Map<string, string>();
  readonly #isPlaced: boolean;

  /** `isPlaced`: the field is a number of replicas, of which a cluster runs no more than the leading cluster has placed there. */
  constructor(value: string, { isPlaced = false } = {}) {
    this.#isPlaced = isPlaced;
    this.#writes = [{ value, site: '', past: new Set() }];
  }

  /** Several writes may have this value. Only what all of them imply is certain. False: the cluster has seen each of them replaced. */
  shown(site: string, value: string): boolean {
    const seen = this.#seenBy(site);
    const last = this.#last.get(site) ?? this.#writes[0]!.value;
    if (value === last) return true;
    this.#last.set(site, value);
    const open = this.#writes.filter((one) => !isReplaced(one, seen));
    // A number that rises towards a larger one may stop at an earlier placement. It then says nothing about the writes of its value.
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

  /** The writes that no other replaces. */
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
