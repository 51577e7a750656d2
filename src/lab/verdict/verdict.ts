/**
 * A verdict is the result of any kind of experiment: passed, failed, a mistake in the input, or not judged. The code
 * that ran the experiment reports what it has checked and found, and only this file turns that into an outcome. Pure.
 * Read next: text.ts, junit.ts and html.ts (its forms); src/cli/lab/verdict-writer.ts (which writes them).
 */
import { assert } from '#src/base/errors.ts';
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { type CheckCount, sumCheckCounts } from '#src/sim/check.ts';

/** The exit code of each outcome. Of several outcomes, the one that stands first here counts. */
export const OUTCOME_EXIT_CODES = { mistake: 2, failed: 1, 'not-judged': 3, passed: 0 } as const;
export type VerdictOutcome = keyof typeof OUTCOME_EXIT_CODES;

export interface LabFinding {
  /** What findings are grouped by, and what `accept` names. It has no seed, time, count or generated name in it. */
  readonly cause: string;
  readonly message: string;
  /** The steps or values that explain it. */
  readonly lines?: readonly string[];
  /** The command that replays it. */
  readonly again?: string;
  /** The verdict's table says what its message does. */
  readonly isInTable?: boolean;
}

/** One fault, place or state of a run, for reports that list each. */
export interface ExaminedCase {
  readonly name: string;
  /** The finding that it has led to. */
  readonly finding?: LabFinding | undefined;
  /** Why it says nothing. */
  readonly skipped?: string | undefined;
}

export interface LabEvidence {
  readonly title: string;
  readonly tookMs: number;
  /** The headline if it passes. It must be true beside accepted findings too. */
  readonly summary: string;
  readonly checks: readonly CheckCount[];
  /** The parts of the run that were not the production code. Each part that is put together adds its own name. */
  readonly models: readonly string[];
  readonly findings?: readonly LabFinding[];
  /** Why a finding could have been missed: a bound that was reached, a fault that did not act, an accident of ours. */
  readonly doubts?: readonly string[];
  /** What is wrong with the file, or with a module or command that it names. */
  readonly mistakes?: readonly string[];
  /** Further lines for the reader. */
  readonly notes?: readonly string[];
  readonly cases?: readonly ExaminedCase[];
}

/** The first finding of a cause, which stands for all of them. */
export interface FindingGroup extends LabFinding {
  readonly count: number;
  readonly isAccepted: boolean;
}

export interface LabVerdict extends Required<
  Pick<LabEvidence, 'title' | 'tookMs' | 'checks' | 'models' | 'notes' | 'cases'>
> {
  readonly outcome: VerdictOutcome;
  /** Why it has this outcome. The first is the headline. */
  readonly reasons: readonly string[];
  readonly findings: readonly FindingGroup[];
  /** The lines of an overview, which come right after the headline. */
  readonly table?: readonly string[];
  /** If set, the terminal shows these lines instead of the notes, checks and models, unless it is asked for the details. */
  readonly brief?: readonly string[];
}

/**
 * `accept` has the causes that the file knows of. An engine must go on after such a finding, or hand in a doubt: what
 * it has left unexamined would otherwise pass.
 */
export function decideVerdict(evidence: LabEvidence, accept: readonly string[] = []): LabVerdict {
  const { title, tookMs, summary, mistakes = [], notes = [], cases = [] } = evidence;
  const checks = sumCheckCounts(evidence.checks);
  const findings = [...Map.groupBy(evidence.findings ?? [], ({ cause }) => cause)].map(([cause, same]) => ({
    ...same[0]!,
    count: same.length,
    isAccepted: matchesAnyWildcard(accept, cause),
  }));
  for (const { name, finding } of cases)
    assert(
      finding === undefined || findings.some(({ cause }) => cause === finding.cause),
      `the finding of '${name}' is handed in`,
    );
  const reasons: Record<VerdictOutcome, readonly string[]> = {
    mistake: mistakes,
    failed: findings.filter(({ isAccepted }) => !isAccepted).map(({ message }) => message),
    'not-judged': evidence.doubts?.length ? [...new Set(evidence.doubts)] : listUnappliedChecks(checks),
    passed: [summary],
  };
  const outcome = RANKED.find((one) => reasons[one].length > 0)!;
  const unused = accept
    .filter((pattern) => outcome === 'passed' && !findings.some(({ cause }) => matchesAnyWildcard([pattern], cause)))
    .map((pattern) => `! 'accept' has '${pattern}', and no finding here has that cause`);
  const models = [...new Set(evidence.models)];
  return {
    title,
    outcome,
    reasons: reasons[outcome],
    findings,
    checks,
    models,
    notes: [...notes, ...unused],
    cases,
    tookMs,
  };
}

const RANKED = Object.keys(OUTCOME_EXIT_CODES) as VerdictOutcome[];

/** Without any outcome, nothing was judged. */
export const worstOutcome = (outcomes: readonly VerdictOutcome[]): VerdictOutcome =>
  RANKED.find((one) => outcomes.includes(one)) ?? 'not-judged';

function listUnappliedChecks(checks: readonly CheckCount[]): string[] {
  const required = checks.filter(({ isRequired, applied }) => isRequired === true && applied === 0);
  if (required.length === 0 && checks.every(({ applied }) => applied === 0)) return ['no check has applied'];
  return required.map(
    ({ name, whyNot }) => `the check '${name}' never applied${whyNot === undefined ? '' : `: ${whyNot}`}`,
  );
}
