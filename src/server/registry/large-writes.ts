/** The size of a large write, and the pause between its stages. */
import type { Clock } from '#src/base/ports/clock.ts';
import { createTurnQueue } from '#src/base/turns.ts';

/** One stage of a write of this size takes about a millisecond; of the largest objects, ten. */
export const LARGE_BYTES = 128 * 1024;

/** The queue is bounded by the large requests that the API has admitted. */
const waitForTurn = createTurnQueue(1);

/**
 * Lets other work run between the stages of a large write; undefined, and so no wait, for others. Of all large writes, one goes on in
 * each turn of the event loop.
 */
export function betweenStages(clock: Clock, bytes: number | undefined): Promise<void> | undefined {
  return bytes === undefined || bytes < LARGE_BYTES ? undefined : waitForTurn(clock);
}
