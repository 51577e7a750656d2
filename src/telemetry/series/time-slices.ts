/** Splits long work into time slices, because an agent keeps its metrics history in the process that runs its Pods. */
import { inSlices, SLICE_MS, Slices } from '#src/base/slices.ts';

const CLOCK = {
  monotonicMs: () => performance.now(),
  soon: (fire: () => void) => void setImmediate(fire),
};

/** Slices in real time. */
export const realTimeSlices = (lengthMs = SLICE_MS): Slices => new Slices(CLOCK, Infinity, { lengthMs });

/** Runs all steps of an iterator, yielding to the event loop in between. */
export const inTurns = <T>(work: Iterator<unknown, T>): Promise<T> => inSlices(work, realTimeSlices());
