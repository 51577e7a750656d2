/** The size of a large write, and the pause between its stages. */
import type { Clock } from '#src/base/ports/clock.ts';
import { runToCompletion } from '#src/base/slices.ts';
import { createEventLoopTurnQueue } from '#src/base/turns.ts';
import type { ApiWritePlanner } from './plan.ts';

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
 * Returns the planner that `steps` build. For a large write they run when it is first planned, each in its own turn;
 * for other writes at once.
 */
export function plannerFromSteps(
  clock: Clock,
  bytes: number | undefined,
  steps: Iterator<void, ApiWritePlanner>,
): ApiWritePlanner {
  if (bytes === undefined || bytes < LARGE_OBJECT_BYTES) return runToCompletion(steps);
  async function build(): Promise<ApiWritePlanner> {
    for (;;) {
      await waitForTurn(clock);
      const step = steps.next();
      if (step.done === true) return step.value;
    }
  }
  let built: Promise<ApiWritePlanner> | undefined;
  return async (view) => await (await (built ??= build()))(view);
}

/**
 * Yields to other work between the stages of a large write; for other writes it returns undefined, so they do not wait.
 * Only one large write proceeds per event-loop turn.
 */
export function yieldIfLargeWrite(clock: Clock, bytes: number | undefined): Promise<void> | undefined {
  return bytes === undefined || bytes < LARGE_OBJECT_BYTES ? undefined : waitForTurn(clock);
}
