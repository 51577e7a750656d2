/** Overlaps the waits of a series of reads, and keeps their order. */

/**
 * Yields the result of `work` for each item, in order. Up to `atOnce` results are pending or waiting at a time. A failure
 * is thrown when its turn has come. However the iteration ends, all work that has begun has ended by then.
 */
export async function* mapAhead<Item, Result>(
  items: Iterable<Item>,
  atOnce: number,
  work: (item: Item) => Promise<Result>,
): AsyncGenerator<Result, void, void> {
  const begun: Promise<Result>[] = [];
  try {
    for (const item of items) {
      const result = work(item);
      result.catch(() => undefined);
      if (begun.push(result) >= atOnce) yield await begun.shift()!;
    }
    while (begun.length > 0) yield await begun.shift()!;
  } finally {
    await Promise.allSettled(begun);
  }
}
