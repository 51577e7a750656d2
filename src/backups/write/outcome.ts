/** The result of a step whose failure is reported, and does not end the backup. */
import { errorMessageOf } from '#src/base/errors.ts';

export type StepOutcome<T> = { state: 'done'; value: T; failure?: undefined } | { state: 'failed'; failure: string };

export const outcomeOf = <T>(step: Promise<T>): Promise<StepOutcome<T>> =>
  step.then(
    (value) => ({ state: 'done', value }),
    (error: unknown) => ({ state: 'failed', failure: errorMessageOf(error) }),
  );
