/**
 * A set of completion indexes, in the format of a Job's status: `1,3-5,7`. It is stored as ranges, since a Job may have
 * 100,000 indexes.
 */

export class CompletionIndexSet {
  /** Inclusive ranges in ascending order, neither adjacent nor overlapping. */
  readonly #ranges: readonly (readonly [number, number])[];

  constructor(ranges: readonly (readonly [number, number])[] = []) {
    this.#ranges = ranges;
  }

  /** Parses the indexes below `completions`; parts that cannot be read are left out. */
  static parse(text: string | undefined, completions: number): CompletionIndexSet {
    const ranges = (text ?? '').split(',').flatMap((part): [number, number][] => {
      const [, from, to = from] = /^(\d+)(?:-(\d+))?$/.exec(part) ?? [];
      if (from === undefined || Number(from) >= completions) return [];
      return [[Number(from), Math.min(Number(to), completions - 1)]];
    });
    return new CompletionIndexSet(merged(ranges));
  }

  get count(): number {
    return this.#ranges.reduce((sum, [from, to]) => sum + to - from + 1, 0);
  }

  has(index: number): boolean {
    let low = 0;
    let high = this.#ranges.length - 1;
    while (low <= high) {
      const middle = (low + high) >>> 1;
      const [from, to] = this.#ranges[middle]!;
      if (index < from) high = middle - 1;
      else if (index > to) low = middle + 1;
      else return true;
    }
    return false;
  }

  /** The number of indexes that both sets have. */
  countIn(others: CompletionIndexSet): number {
    let count = 0;
    let at = 0;
    for (const [from, to] of this.#ranges) {
      while ((others.#ranges[at]?.[1] ?? Number.POSITIVE_INFINITY) < from) at += 1;
      for (let next = at; (others.#ranges[next]?.[0] ?? Number.POSITIVE_INFINITY) <= to; next += 1) {
        const [first, last] = others.#ranges[next]!;
        count += Math.min(to, last) - Math.max(from, first) + 1;
      }
    }
    return count;
  }

  union(others: CompletionIndexSet): CompletionIndexSet {
    return new CompletionIndexSet(merged([...this.#ranges, ...others.#ranges]));
  }

  with(indexes: readonly number[]): CompletionIndexSet {
    if (indexes.length === 0) return this;
    return new CompletionIndexSet(
      merged([...this.#ranges, ...indexes.map((index): [number, number] => [index, index])]),
    );
  }

  /** Returns the first `count` indexes below `end` that are neither in this set nor in `taken`. */
  firstMissing(count: number, { end, taken }: { end: number; taken: ReadonlySet<number> }): number[] {
    const missing: number[] = [];
    let next = 0;
    for (const [from, to] of [...this.#ranges, [end, end] as const]) {
      for (; next < from && next < end && missing.length < count; next += 1) if (!taken.has(next)) missing.push(next);
      next = to + 1;
    }
    return missing;
  }

  toString(): string {
    // Write a range of two indexes as `1,2`, as Kubernetes does.
    return this.#ranges
      .map(([from, to]) => (from === to ? `${from}` : to === from + 1 ? `${from},${to}` : `${from}-${to}`))
      .join(',');
  }
}

function merged(ranges: readonly (readonly [number, number])[]): [number, number][] {
  const result: [number, number][] = [];
  for (const [from, to] of ranges.toSorted(([a], [b]) => a - b)) {
    const last = result.at(-1);
    if (last !== undefined && from <= last[1] + 1) last[1] = Math.max(last[1], to);
    else result.push([from, to]);
  }
  return result;
}
