/** What an experiment on a controller has observed, and what follows from it: passed, failed, or not judged. */
import type { Variant } from './experiment.ts';
import type { PlannedFault } from './faults.ts';
import type { Disagreement } from './reference.ts';
import type { TimingReport } from './timing.ts';
import type { Difference, Trace } from './trace.ts';

export interface Finding {
  /** The injected fault; absent if an invariant was violated without any fault. */
  fault?: PlannedFault;
  /**
   * The step in which the fault began; `step` is the one in which the differences appeared. Step 0 is the start of the
   * controller.
   */
  faultStep?: number;
  step: number;
  differences: Difference[];
}

export interface Verdict {
  /** The titles of the steps. */
  steps: string[];
  /** The number of writes in the first fault-free run. */
  writes: number;
  references: number;
  timing: TimingReport;
  /** The faults whose injection point was reached. */
  played: PlannedFault[];
  notReached: PlannedFault[];
  /** The faults that were not run, because time ran out or the experiment was interrupted. */
  notPlayed: PlannedFault[];
  isInterrupted: boolean;
  findings: Finding[];
  /** The findings that appeared in only one of three runs. */
  unconfirmed: Finding[];
  /** The fields that vary between the fault-free runs, as `Kind/name path`. */
  leftOut: string[];
  /** The differences between the fault-free runs that could hide a finding. */
  disagreements: Disagreement[];
  excused: (Trace['excused'][number] & { fault: PlannedFault })[];
}

/** A reason why a result without findings is inconclusive. */
export type Doubt = 'interrupted' | 'nothing-played' | 'disagreement' | 'not-reached' | 'unconfirmed' | 'not-played';

export type Outcome = 'passed' | 'failed' | 'not-judged';

/**
 * Lists the reasons why a verdict is inconclusive. Up to `unjudgedMax` injection points may be unreached or
 * unconfirmed.
 */
export function doubtsOf(verdict: Verdict, unjudgedMax: number): Doubt[] {
  const { played, notReached, notPlayed, unconfirmed, findings, isInterrupted } = verdict;
  const isAllowed = played.length > 0 && notReached.length + unconfirmed.length <= unjudgedMax;
  const places = played.length + notReached.length + notPlayed.length;
  const holds: Record<Doubt, boolean> = {
    interrupted: isInterrupted,
    'nothing-played': places === 0 && findings.length === 0 && !isInterrupted,
    disagreement: verdict.disagreements.length > 0,
    'not-reached': notReached.length > 0 && !isAllowed,
    unconfirmed: unconfirmed.length > 0 && !isAllowed,
    'not-played': notPlayed.length > 0 && !isInterrupted,
  };
  return (Object.keys(holds) as Doubt[]).filter((doubt) => holds[doubt]);
}

/**
 * Decides whether a variant passed. A finding always counts, but the absence of findings counts only if the verdict is
 * conclusive.
 */
export function outcomeOf({ expect }: Pick<Variant, 'expect'>, verdict: Verdict, unjudgedMax: number): Outcome {
  const kinds = verdict.findings.map(({ fault }) => fault?.kind);
  if (kinds.includes(undefined) || (expect.length === 0 && kinds.length > 0)) return 'failed';
  const hasExpected = expect.length > 0 && expect.every((kind) => kinds.includes(kind));
  if (hasExpected && !verdict.isInterrupted) return 'passed';
  if (doubtsOf(verdict, unjudgedMax).length > 0) return 'not-judged';
  return expect.length === 0 ? 'passed' : 'failed';
}

export const worstOf = (outcomes: readonly Outcome[]): Outcome =>
  (['failed', 'not-judged'] as const).find((one) => outcomes.includes(one)) ?? 'passed';
