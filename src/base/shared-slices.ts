/**
 * Slices for work of which clients can start any amount, such as lists. With a slice each in every turn of the event loop, a hundred
 * lists would keep consensus waiting for half a second. So only a few go on in one turn, and the others wait in line.
 */
import type { Clock } from './ports/clock.ts';
import { Slices } from './slices.ts';
import { createTurnQueue } from './turns.ts';

const SLICES_PER_TURN = 4;
/** Work that has not waited in line gets this long. A small request ends within it. */
const FIRST_SLICE_MS = 1;

/** Resolves in a later turn of the event loop, for a few callers in each. The line is bounded by the requests that the API has admitted. */
export const waitInLine = createTurnQueue(SLICES_PER_TURN);

/** Slices that wait in line. After a wait by `waitInLine`, `restart` begins a whole slice. */
export class SharedSlices extends Slices {
  constructor(clock: Clock, unitsMax: number) {
    super(clock, unitsMax, { firstMs: FIRST_SLICE_MS, wait: () => waitInLine(clock) });
  }
}
