/**
 * Time slicing for work that clients can start in any amount, such as list requests. If each got a slice in every
 * event-loop turn, a hundred lists would delay Raft by half a second. So only a few slices run per turn, and the rest
 * wait in a queue.
 */
import type { Clock } from './ports/clock.ts';
import { TimeSlicer } from './slices.ts';
import { createEventLoopTurnQueue } from './turns.ts';

const SLICES_PER_TURN = 4;
/** The length of the first slice, which runs without queueing. A small request finishes within it. */
const FIRST_SLICE_MS = 1;

/**
 * Waits for a later event-loop turn, in which only a few waiting callers resume. The queue's length is bounded by the
 * number of requests that the API server has admitted.
 */
export const waitForSharedTimeSlice = createEventLoopTurnQueue(SLICES_PER_TURN);

/**
 * A time slicer whose slices queue up with those of other requests. After a wait with `waitForSharedTimeSlice`, `restart`
 * begins a full-length slice.
 */
export class SharedTimeSlicer extends TimeSlicer {
  constructor(clock: Clock, unitsMax: number) {
    super(clock, unitsMax, { firstMs: FIRST_SLICE_MS, wait: () => waitForSharedTimeSlice(clock) });
  }
}
