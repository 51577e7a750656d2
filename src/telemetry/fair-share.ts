/** Divides limited space between its users, so that the largest lose first (max-min fairness). */

/** The most that one user may keep if all together may keep `budget`. Infinity when everything fits. */
export function fairShare(sizes: Iterable<number>, budget: number): number {
  const ascending = [...sizes].toSorted((a, b) => a - b);
  let left = budget;
  for (const [index, size] of ascending.entries()) {
    const share = left / (ascending.length - index);
    if (size > share) return share;
    left -= size;
  }
  return Infinity;
}
