/**
 * Host patterns of listeners and routes: an exact name such as `shop.example`, `*.example` for any number of leading
 * labels, or '' for all hosts.
 */

/** Returns the hosts that both patterns cover; undefined if there are none. */
export function intersectHostPatterns(a: string, b: string): string | undefined {
  if (a === b || b === '') return a;
  if (a === '') return b;
  if (isWithin(a, b)) return a;
  return isWithin(b, a) ? b : undefined;
}

/** Whether the wildcard `outer` covers all hosts of `inner`. */
function isWithin(inner: string, outer: string): boolean {
  if (!outer.startsWith('*.')) return false;
  const name = inner.startsWith('*.') ? inner.slice(1) : inner;
  const suffix = outer.slice(1);
  return name.endsWith(suffix) && (inner.startsWith('*.') || name.length > suffix.length);
}
