import { isDeepStrictEqual } from 'node:util';
import type { ExecutionContext } from 'ava';

/**
 * A faster `t.deepEqual` for large values that are compared often. Node's comparison is ten times as fast, and AVA is
 * used only to show a difference.
 */
export function equal(t: ExecutionContext, actual: unknown, expected: unknown, message?: string): void {
  // oxlint-disable-next-line no-restricted-properties -- The comparison on this line is the assertion.
  if (isDeepStrictEqual(actual, expected)) t.pass();
  else t.deepEqual(actual, expected, message);
}
