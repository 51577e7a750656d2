/** The size of a large write, and the pause between its stages. */
import type { Clock } from '#src/base/ports/clock.ts';

/** One stage of a write of this size takes a few milliseconds. */
export const LARGE_BYTES = 128 * 1024;

/** Lets other work run between the stages of a large write; undefined, and so no wait, for others. */
export function betweenStages(clock: Clock, bytes: number | undefined): Promise<void> | undefined {
  if (bytes === undefined || bytes < LARGE_BYTES) return undefined;
  return new Promise<void>((resolve) => clock.soon(resolve));
}
