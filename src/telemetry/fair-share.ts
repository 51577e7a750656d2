/** Divides limited space between consumers, so that the largest are cut first (max-min fairness). */

/**
 * Returns the largest size that one consumer may keep if the total must not exceed `budget`, or Infinity if everything
 * fits.
 */
export function fairShareSizeLimit(sizes: Iterable<number>, budget: number): number {
  const ascending = [...sizes].toSorted((a, b) => a - b);
  let left = budget;
  for (const [index, size] of ascending.entries()) {
    const share = left / (ascending.length - index);
    if (size > share) return share;
    left -= size;
  }
  return Infinity;
}
