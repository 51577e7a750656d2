/** What an experiment on a controller has observed, and what follows from it: passed, failed, or not judged. */
import type { Variant } from './experiment.ts';
import type { PlannedFault } from './faults.ts';
import type { Disagreement } from './reference.ts';
import type { TimingReport } from './timing.ts';
import type { Difference, Trace } from './trace.ts';

export interface Finding {
  /** Absent: an invariant is violated without any fault. */
  fault?: PlannedFault;
  /** The steps in which the fault began and the differences showed; 0 is the start of the controller. */
  faultStep?: number;
  step: number;
  differences: Difference[];
}

export interface Verdict {
  /** The titles of the steps. */
  steps: string[];
  /** Of the first run without faults. */
  writes: number;
  references: number;
  timing: TimingReport;
  /** The faults whose place was reached. */
  played: PlannedFault[];
  notReached: PlannedFault[];
  /** The time was over or the experiment was interrupted before their turn. */
  notPlayed: PlannedFault[];
  isInterrupted: boolean;
  findings: Finding[];
  /** They showed in only one of three runs. */
  unconfirmed: Finding[];
  /** `Kind/name path` of what differs between the runs without faults. */
  leftOut: string[];
  /** Those differences between the runs without faults behind which a finding could hide. */
  disagreements: Disagreement[];
  excused: (Trace['excused'][number] & { fault: PlannedFault })[];
}

/** Why a run without findings proves less than it seems to. */
export type Doubt = 'interrupted' | 'nothing-played' | 'disagreement' | 'not-reached' | 'unconfirmed' | 'not-played';

export type Outcome = 'passed' | 'failed' | 'not-judged';

/** `unjudgedMax` places may be unreached or unconfirmed. */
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

/** A finding stands whatever else is in doubt. The absence of one counts only without a doubt. */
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
