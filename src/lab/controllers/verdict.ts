/**
 * The observations of a controller experiment, and why they may be inconclusive. evidence.ts turns them into a verdict.
 */
import type { CheckCount } from '#src/sim/check.ts';
import type { PlannedControllerFault } from './faults.ts';
import type { FaultFreeRunDisagreement } from './reference.ts';
import type { ControllerTimingReport } from './timing.ts';
import type { ControllerRunTrace, RunDifference } from './trace.ts';

export interface ControllerFinding {
  /** The injected fault; absent if an invariant was violated without any fault. */
  fault?: PlannedControllerFault;
  /**
   * The step in which the fault began; `step` is the one in which the differences appeared. Step 0 is the start of the
   * controller.
   */
  faultStep?: number;
  step: number;
  differences: RunDifference[];
}

export interface ControllerVerdict {
  /** The titles of the steps. */
  steps: string[];
  /** The number of writes in the first fault-free run. */
  writes: number;
  references: number;
  timing: ControllerTimingReport;
  /** The faults whose injection point was reached. */
  played: PlannedControllerFault[];
  notReached: PlannedControllerFault[];
  /** The faults that were not run, because time ran out or the experiment was interrupted. */
  notPlayed: PlannedControllerFault[];
  isInterrupted: boolean;
  findings: ControllerFinding[];
  /** The failures that appeared in only one of three runs. */
  unconfirmed: ControllerFinding[];
  /** The fields that vary between the fault-free runs, as `Kind/name path`. */
  leftOut: string[];
  /** The differences among the fault-free runs, which could hide a bug. */
  disagreements: FaultFreeRunDisagreement[];
  /** The causes that the file accepts, once for each run that has shown them. */
  accepted: string[];
  /** The counts of the user's invariants. */
  checks: CheckCount[];
  models: string[];
  excused: (ControllerRunTrace['excused'][number] & { fault: PlannedControllerFault })[];
}

/** A reason why an experiment that found no bug is inconclusive. */
export type InconclusiveReason =
  | 'interrupted'
  | 'nothing-played'
  | 'disagreement'
  | 'not-reached'
  | 'unconfirmed'
  | 'not-played';

/**
 * Lists the reasons why a verdict is inconclusive. Up to `unjudgedMax` injection points may be unreached or
 * unconfirmed.
 */
export function inconclusiveReasonsOf(verdict: ControllerVerdict, unjudgedMax: number): InconclusiveReason[] {
  const { played, notReached, notPlayed, unconfirmed, findings, isInterrupted } = verdict;
  const isAllowed = played.length > 0 && notReached.length + unconfirmed.length <= unjudgedMax;
  const places = played.length + notReached.length + notPlayed.length;
  const holds: Record<InconclusiveReason, boolean> = {
    interrupted: isInterrupted,
    'nothing-played': places === 0 && findings.length === 0 && !isInterrupted,
    disagreement: verdict.disagreements.length > 0,
    'not-reached': notReached.length > 0 && !isAllowed,
    unconfirmed: unconfirmed.length > 0 && !isAllowed,
    'not-played': notPlayed.length > 0 && !isInterrupted,
  };
  return (Object.keys(holds) as InconclusiveReason[]).filter((doubt) => holds[doubt]);
}
