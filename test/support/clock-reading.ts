import type { ClockReading } from '#src/base/stored-time.ts';

/** Returns the reading of a clock that has never jumped. */
export const steadyAt = (nowMs: number): ClockReading => ({ nowMs, steadyMs: Infinity });
