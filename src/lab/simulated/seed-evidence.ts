/** Gathers the evidence for the verdict of `kontiki sim` from its seeds, and from its hunt for planted bugs. Pure. */
import { countRunCheck, listRunChecks, type RunCheckCounts } from '#src/sim/run-checks.ts';
import type { LabEvidence, LabFinding } from '#src/lab/verdict/verdict.ts';

/** What a command of the simulator has examined and found. */
export type SimEvidence = Omit<LabEvidence, 'title' | 'tookMs'>;

export interface ExaminedSeed {
  violations: readonly { kind: string; message: string }[];
  applied: RunCheckCounts;
  models: readonly string[];
}

/** Keeps sums, since there can be millions of seeds. */
export class SeedEvidence {
  readonly findings: LabFinding[] = [];
  readonly doubts: string[] = [];
  readonly #applied: RunCheckCounts = {};
  readonly #models = new Set<string>();
  #seeds = 0;

  /** `again` is the command that repeats the seed. */
  add(seed: number, { violations, applied, models }: ExaminedSeed, again: string): void {
    this.#seeds += 1;
    for (const [check, times] of Object.entries(applied))
      countRunCheck(this.#applied, check as keyof RunCheckCounts, times);
    for (const name of models) this.#models.add(name);
    for (const { kind, message } of violations)
      this.findings.push({ cause: kind, message: `seed ${seed}: ${kind}: ${message.split('\n')[0]}`, again });
  }

  sum(): SimEvidence {
    return {
      summary: `no check is broken in ${this.#seeds} ${this.#seeds === 1 ? 'seed' : 'seeds'}`,
      checks: listRunChecks([this.#applied]),
      models: [...this.#models],
      findings: this.findings,
      doubts: this.doubts,
    };
  }
}

/** `--coverage` asks that each rare situation occurs. */
export const findingsOfMissedMarks = (missed: readonly string[]): LabFinding[] =>
  missed.map((mark) => ({ cause: 'never reached', message: `never reached: ${mark}` }));

/** `unplanted` are the failures that showed without the planted bug too: bugs of the real code. */
export function evidenceOfMutants(
  table: readonly { mutation: string; found: boolean }[],
  { unplanted, models }: { unplanted: readonly LabFinding[]; models: readonly string[] },
): SimEvidence {
  const missed = table.filter(({ found }) => !found);
  const summary = `${table.length - missed.length} of ${table.length} mutants found`;
  return {
    summary,
    checks: [{ name: 'a planted bug is found', unit: 'mutant', applied: table.length - missed.length }],
    models,
    findings: unplanted,
    doubts: missed.length === 0 ? [] : [`${summary} before the time ran out`],
    cases: table.map(({ mutation, found }) => ({ name: mutation, skipped: found ? undefined : 'not found' })),
  };
}
