/** Splits long work into time slices, so that it does not block the telemetry process's event loop. */
import { runInTimeSlices, TIME_SLICE_MS, TimeSlicer } from '#src/base/slices.ts';

const CLOCK = {
  monotonicMs: () => performance.now(),
  soon: (fire: () => void) => void setImmediate(fire),
};

/** Creates a time slicer that uses the real clock. */
export const createRealTimeSlicer = (lengthMs = TIME_SLICE_MS): TimeSlicer =>
  new TimeSlicer(CLOCK, Infinity, { lengthMs });

/** Runs all steps of an iterator, yielding to the event loop in between. */
export const runWithYields = <T>(work: Iterator<unknown, T>): Promise<T> =>
  runInTimeSlices(work, createRealTimeSlicer());
