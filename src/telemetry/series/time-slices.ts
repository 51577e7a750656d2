/** Long work in slices: an agent keeps its history in the process that runs its Pods. */
import { inSlices, SLICE_MS, Slices } from '#src/base/slices.ts';

const CLOCK = {
  monotonicMs: () => performance.now(),
  soon: (fire: () => void) => void setImmediate(fire),
};

/** Slices in real time. */
export const realTimeSlices = (lengthMs = SLICE_MS): Slices => new Slices(CLOCK, Infinity, { lengthMs });

/** Does all steps of some work, and lets other work run in between. */
export const inTurns = <T>(work: Iterator<unknown, T>): Promise<T> => inSlices(work, realTimeSlices());
