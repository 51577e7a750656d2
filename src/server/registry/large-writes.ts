/** The size of a large write, and the pause between its stages. */
import type { Clock } from '#src/base/ports/clock.ts';
import { createEventLoopTurnQueue } from '#src/base/turns.ts';

/**
 * The size from which a write counts as large. One stage of such a write takes about a millisecond, and ten for the
 * largest objects.
 */
export const LARGE_OBJECT_BYTES = 128 * 1024;

/**
 * The queue in which large writes wait for an event-loop turn. It is bounded by the large requests that the API has
 * admitted.
 */
const waitForTurn = createEventLoopTurnQueue(1);

/**
 * Yields to other work between the stages of a large write; for other writes it returns undefined, so they do not wait.
 * Only one large write proceeds per event-loop turn.
 */
export function yieldIfLargeWrite(clock: Clock, bytes: number | undefined): Promise<void> | undefined {
  return bytes === undefined || bytes < LARGE_OBJECT_BYTES ? undefined : waitForTurn(clock);
}
