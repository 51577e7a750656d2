/** Exact statistics of the values of many runs, which are read run by run and never held together. Pure. */
import { assert } from '#src/base/errors.ts';

/** Each call goes through the same values again, in groups such as those of one run. */
export type ValueGroups = () => Iterable<readonly number[]>;

/** The most values that are sorted at once. */
const SORTED_MAX = 2 ** 16;

export function countValues(groups: ValueGroups): number {
  let count = 0;
  for (const { length } of groups()) count += length;
  return count;
}

/** NaN without values. */
export function pooledMean(groups: ValueGroups): number {
  let sum = 0;
  let count = 0;
  for (const group of groups()) {
    for (const value of group) sum += value;
    count += group.length;
  }
  return sum / count;
}

/** Returns up to a few hundred quantiles, each interpolated between its two nearest values. NaN without values. */
export function pooledQuantiles(groups: ValueGroups, parts: readonly number[]): number[] {
  const count = countValues(groups);
  if (count === 0) return parts.map(() => NaN);
  const places = parts.map((part) => (count - 1) * part);
  const found = selectByRank(
    groups,
    count,
    places.flatMap((at) => [Math.floor(at), Math.ceil(at)]),
  );
  return places.map((at, i) => found[2 * i]! + (found[2 * i + 1]! - found[2 * i]!) * (at - Math.floor(at)));
}

/**
 * Returns the values that a sort would put at these indexes. A sorted sample gives pivots, and counting shows on which
 * pivot, or between which two, each rank falls. The search goes on among the values of those few gaps. No pivot is among
 * them, so it ends, also if most values are equal.
 */
function selectByRank(groups: ValueGroups, count: number, ranks: readonly number[]): number[] {
  const stride = Math.ceil(count / SORTED_MAX);
  const pivots = new Float64Array(Math.ceil(count / stride));
  let seen = 0;
  for (const group of groups())
    for (const value of group) {
      if (seen % stride === 0) pivots[seen / stride] = value;
      seen += 1;
    }
  pivots.sort();
  if (stride === 1) return ranks.map((rank) => pivots[rank]!);

  // Cell 2i is the gap below pivot i, and cell 2i + 1 has the values that equal it.
  const cellOf = (value: number): number => {
    const at = countBelow(pivots, value);
    return 2 * at + (pivots[at] === value ? 1 : 0);
  };
  const sizes = new Float64Array(2 * pivots.length + 1);
  for (const group of groups()) for (const value of group) sizes[cellOf(value)]! += 1;
  let total = 0;
  const ends = sizes.map((size) => (total += size));
  const cells = ranks.map((rank) => countBelow(ends, rank + 1));

  const droppedBelow = new Map<number, number>();
  let kept = 0;
  for (const gap of new Set(cells.filter((cell) => cell % 2 === 0).sort((a, b) => a - b))) {
    kept += sizes[gap]!;
    droppedBelow.set(gap, ends[gap]! - kept);
  }
  assert(kept < count, 'a measure has values that are no numbers');
  function* inGaps(): Generator<number[]> {
    for (const group of groups()) yield group.filter((value) => droppedBelow.has(cellOf(value)));
  }
  const open = cells.flatMap((cell, at) => (droppedBelow.has(cell) ? ranks[at]! - droppedBelow.get(cell)! : []));
  const found = kept === 0 ? [] : selectByRank(inGaps, kept, open);
  return cells.map((cell) => (droppedBelow.has(cell) ? found.shift()! : pivots[(cell - 1) / 2]!));
}

function countBelow(sorted: Float64Array, value: number): number {
  let low = 0;
  for (let high = sorted.length; low < high;) {
    const middle = (low + high) >> 1;
    if (sorted[middle]! < value) low = middle + 1;
    else high = middle;
  }
  return low;
}
