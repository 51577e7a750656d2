/** The size of a large write, and the pause between its stages. */
import type { Clock } from '#src/base/ports/clock.ts';
import { Turns } from '#src/base/turns.ts';

/** One stage of a write of this size takes about a millisecond; of the largest objects, ten. */
export const LARGE_BYTES = 128 * 1024;

/** A clock stands for a thread. A line is bounded by the large requests that the API has admitted. */
const lines = new WeakMap<Clock, Turns>();

/**
 * Lets other work run between the stages of a large write; undefined, and so no wait, for others. Of all large writes, one goes on in
 * each turn of the event loop.
 */
export function betweenStages(clock: Clock, bytes: number | undefined): Promise<void> | undefined {
  if (bytes === undefined || bytes < LARGE_BYTES) return undefined;
  const line = lines.get(clock) ?? new Turns(clock, 1);
  lines.set(clock, line);
  return new Promise<void>((resolve) => clock.soon(() => line.take(resolve)));
}
