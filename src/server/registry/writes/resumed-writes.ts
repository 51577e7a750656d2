/** Spreads writes that continue at the same moment over several event-loop turns. */
import { FairEventLoopQueue } from '#src/base/fair-turns.ts';
import type { Clock } from '#src/base/ports/clock.ts';

const RESUMED_PER_TURN_MAX = 64;

/** One queue for each thread. It is bounded by the requests that the API has admitted. */
const queues = new WeakMap<Clock, FairEventLoopQueue>();

/**
 * Call this when a write continues after a webhook has answered, or after it has lost a race. Requests start in time
 * slices, but hundreds of them can then wait for the same thing. Returns undefined if this turn has time left.
 */
export function yieldBeforeResuming(clock: Clock, flow: string): Promise<void> | undefined {
  return queues.getOrInsertComputed(clock, () => new FairEventLoopQueue(clock, RESUMED_PER_TURN_MAX)).enter(flow);
}
