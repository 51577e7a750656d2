/**
 * Classifies an error that ends an experiment as a mistake in the user's input or as a failure of Kontiki. Neither
 * counts as a finding about the system under test.
 */
import { isKontikiError, errorMessageOf } from '#src/base/errors.ts';
import { OUTCOME_EXIT_CODES, decideVerdict, type LabVerdict } from './verdict.ts';

const MISTAKES = [
  'LAB_FILE',
  'LAB_STORY',
  'SIM_STORY',
  'LAB_INVARIANT',
  'LAB_RULES',
  'LAB_LIFECYCLE',
  'LAB_RUNS',
  'LAB_NO_RUNS',
  'LAB_FOREIGN_DATA',
  'LAB_CONTROLLER',
  'LAB_CORE',
  'LAB_WORKLOAD',
  'LAB_FONT',
  'LAB_RESULTS',
  'LAB_EXPERIMENT_MISTAKE',
  'CONFIG_INVALID',
];

export const isExperimentMistake = (error: unknown): boolean => MISTAKES.some((code) => isKontikiError(error, code));

export const exitCodeOfLabError = (error: unknown): number =>
  OUTCOME_EXIT_CODES[isExperimentMistake(error) ? 'mistake' : 'not-judged'];

/** The verdict on a run that an error has ended, so that the reports have it and the next run still happens. */
export function verdictOfError(title: string, error: unknown): LabVerdict {
  const reasons = [errorMessageOf(error)];
  return decideVerdict({
    title,
    tookMs: 0,
    summary: '',
    checks: [],
    models: [],
    ...(isExperimentMistake(error) ? { mistakes: reasons } : { doubts: reasons }),
  });
}
