/**
 * The outcomes of a measurement's runs that ended without figures: whether the user's code or Kontiki is at fault, and
 * the cause by which they are grouped. Pure.
 */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import type { Experiment, ExperimentRun, ExperimentRunEnding, ExperimentRunOutcome } from './experiment.ts';

export function failedRunOutcome(
  { variant, seed, hunt }: ExperimentRun,
  ending: ExperimentRunEnding,
  why: string,
): ExperimentRunOutcome {
  const nothing = { values: {}, samples: {}, virtualMs: 0, worldHash: '', traceHash: '' };
  return { variant: variant.name, seed, ...(hunt && { isHunt: true }), ending, why: [why], ...nothing };
}

/** Only the errors that are known to come from the user's modules and files are held against them. */
export function outcomeOfThrownError(run: ExperimentRun, error: unknown): ExperimentRunOutcome {
  if (!isKontikiError(error))
    return failedRunOutcome(run, 'not-started', (error instanceof Error && error.stack) || errorMessageOf(error));
  if (['LAB_STORY', 'LAB_INVARIANT', 'SIM_STORY'].includes(error.code))
    return { ...failedRunOutcome(run, 'broken-rule', error.message), isMistake: true };
  // A module that does not load is a finding on its variant, with the exit code 1 that the releases have documented.
  const isOfVariant = ['LAB_RULES', 'LAB_LIFECYCLE', 'LAB_WORKLOAD', 'LAB_CORE'].includes(error.code);
  return failedRunOutcome(run, isOfVariant ? 'broken-rule' : 'not-started', error.message);
}

/** The first reason stands for the run, without folders, and with N for each number, member, key or list of them. */
export function causeOfFailedRun({
  variant,
  variantInFile = variant,
  ending,
  cause,
  why: [why = ''],
}: ExperimentRunOutcome): string {
  if (cause !== undefined) return cause;
  const reason = why
    .split('\n')[0]!
    .replaceAll(/(?<=^|[\s'(])\/\S*\//g, '')
    .replaceAll(/[\w./=-]+/g, (word) => (/\d/.test(word) ? 'N' : word))
    .replaceAll(/\bN(, ?N\b)+/g, 'N');
  return `${variantInFile}: ${ending}: ${reason}`;
}

export const isAcceptedFailure = ({ accept = [] }: Experiment, outcome: ExperimentRunOutcome): boolean =>
  outcome.ending !== 'not-started' && !outcome.isMistake && matchesAnyWildcard(accept, causeOfFailedRun(outcome));
