/** Shifts all timestamps of a recorded application run, so that they count from the start of the run. Pure. */
import type { ApplicationRun, InjectedFault } from './testbed.ts';

export function shiftRun(run: ApplicationRun, zeroMs: number): ApplicationRun {
  const shift = <T extends { atMs: number }>(all: readonly T[]): T[] =>
    all.map((one) => ({ ...one, atMs: one.atMs - zeroMs }));
  const shiftFault = <T extends InjectedFault>(one: T): T => ({
    ...one,
    fromMs: one.fromMs - zeroMs,
    toMs: one.toMs - zeroMs,
    ...(one.inForceMs !== undefined && { inForceMs: one.inForceMs - zeroMs }),
    ...(one.restartedMs !== undefined && { restartedMs: one.restartedMs - zeroMs }),
  });
  return {
    ...run,
    durationMs: run.durationMs - zeroMs,
    writes: shift(run.writes),
    reads: shift(run.reads),
    audits: run.audits.map((audit) => ({ ...audit, sinceMs: audit.sinceMs - zeroMs })),
    probes: shift(run.probes),
    visits: shift(run.visits ?? []),
    stalls: shift(run.stalls ?? []),
    notes: shift(run.notes),
    faults: run.faults.map((one) => ({
      ...shiftFault(one),
      ...(one.recoveredMs !== undefined && { recoveredMs: one.recoveredMs - zeroMs }),
      overlapping: one.overlapping.map(shiftFault),
    })),
  };
}
