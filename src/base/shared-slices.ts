/**
 * Time slicing for work that clients can start in any amount, such as list requests. If each got a slice in every
 * event-loop turn, a hundred lists would delay Raft by half a second. So only a few slices run per turn, and the rest
 * wait in a queue.
 */
import type { Clock } from './ports/clock.ts';
import { TimeSlicer } from './slices.ts';
import { createTurnQueue } from './turns.ts';

const SLICES_PER_TURN = 4;
/** The length of the first slice, which runs without queueing. A small request finishes within it. */
const FIRST_SLICE_MS = 1;

/** Resolves in a later turn of the event loop, for a few callers in each. The line is bounded by the requests that the API has admitted. */
export const waitForSharedSlice = createTurnQueue(SLICES_PER_TURN);

/** Slices that wait in line. After a wait by `waitForSharedSlice`, `restart` begins a whole slice. */
export class SharedTimeSlicer extends TimeSlicer {
  constructor(clock: Clock, unitsMax: number) {
    super(clock, unitsMax, { firstMs: FIRST_SLICE_MS, wait: () => waitForSharedSlice(clock) });
  }
}
