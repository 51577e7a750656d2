/**
 * The list of extents in a volume's backup index. Each extent is four numbers: its first page in the volume, its number
 * of pages, its pack, and its first page in the pack. A database's list has a million extents, and the node's event loop
 * does this work, so it is linear and allocates no object for an extent. Pure.
 */

export const EXTENT_NUMBERS = 4;
/** The special pack number that marks an extent of empty pages. */
export const EMPTY_PACK = 0xffff_ffff;

/** Sorts extents by their place in the volume. It is fast for a list that consists of a few sorted runs. */
export function sortExtentsByPage(extents: Uint32Array): Uint32Array {
  const order = Array.from({ length: extents.length / EXTENT_NUMBERS }, (_, i) => i * EXTENT_NUMBERS);
  order.sort((a, b) => extents[a]! - extents[b]!);
  const result = new Uint32Array(extents.length);
  for (let i = 0; i < order.length; i += 1) copyExtent(extents, order[i]!, result, i * EXTENT_NUMBERS);
  return result;
}

/** Sorts extents stably by their pack, with a counting sort. */
export function sortExtentsByPack(extents: Uint32Array, packCount: number): Uint32Array {
  const starts = new Uint32Array(packCount + 1);
  for (let i = 0; i < extents.length; i += EXTENT_NUMBERS) starts[extents[i + 2]! + 1]! += EXTENT_NUMBERS;
  for (let pack = 1; pack <= packCount; pack += 1) starts[pack]! += starts[pack - 1]!;
  const result = new Uint32Array(extents.length);
  for (let i = 0; i < extents.length; i += EXTENT_NUMBERS) {
    copyExtent(extents, i, result, starts[extents[i + 2]!]!);
    starts[extents[i + 2]!]! += EXTENT_NUMBERS;
  }
  return result;
}

function copyExtent(source: Uint32Array, from: number, target: Uint32Array, to: number): void {
  for (let n = 0; n < EXTENT_NUMBERS; n += 1) target[to + n] = source[from + n]!;
}

/**
 * Overlays old extents with fresh ones, and drops the empty ones. Both lists and the result are sorted and free of
 * overlaps. `oldPacks` maps an old pack's number to its new one.
 */
export function overlayExtents(old: Uint32Array, fresh: Uint32Array, oldPacks: readonly number[]): Uint32Array {
  // Each fresh extent splits at most one old extent in two.
  const result = new Uint32Array(old.length + 2 * fresh.length);
  let length = 0;
  const add = (page: number, pages: number, pack: number, packPage: number): void => {
    if (pages <= 0 || pack === EMPTY_PACK) return;
    result[length] = page;
    result[length + 1] = pages;
    result[length + 2] = pack;
    result[length + 3] = packPage;
    length += EXTENT_NUMBERS;
  };
  let next = 0;
  /** The page up to which the result is complete. */
  let reached = 0;
  const addNextFresh = (): void => {
    add(fresh[next]!, fresh[next + 1]!, fresh[next + 2]!, fresh[next + 3]!);
    reached = fresh[next]! + fresh[next + 1]!;
    next += EXTENT_NUMBERS;
  };
  for (let i = 0; i < old.length; i += EXTENT_NUMBERS) {
    const begin = old[i]!;
    const end = begin + old[i + 1]!;
    for (;;) {
      const from = Math.max(begin, reached);
      const freshBegin = next < fresh.length ? fresh[next]! : end;
      add(from, Math.min(end, freshBegin) - from, oldPacks[old[i + 2]!]!, old[i + 3]! + from - begin);
      if (freshBegin >= end) break;
      addNextFresh();
    }
  }
  while (next < fresh.length) addNextFresh();
  return result.subarray(0, length);
}
