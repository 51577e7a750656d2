/**
 * Validates a saved case (a simulator run stored for replay) before it is replayed. A simulation ignores unknown steps,
 * so a damaged file would appear to pass.
 */
import { createValidator, integerRangeValidator, listValidator, type Validator } from '#src/base/validators.ts';

/**
 * The validators for the saved runs of one simulated world. The validator of a step may depend on the setup, which is
 * validated first.
 */
export interface SimCaseFileSchema {
  setup: Validator;
  step(setup: never): Validator;
}

export function validateSimCaseFile(
  rules: SimCaseFileSchema,
  { setup, steps }: { setup?: unknown; steps?: unknown },
): void {
  rules.setup(setup, 'setup');
  listValidator(rules.step(setup as never))(steps, 'steps');
}

export const numberValidator = createValidator(Number.isFinite, 'a number');
export const nonNegativeValidator = createValidator(
  (value) => Number.isFinite(value) && (value as number) >= 0,
  'a number, 0 or more',
);
export const positiveNumberValidator = createValidator(
  (value) => Number.isFinite(value) && (value as number) > 0,
  'a number above 0',
);
export const wholeNumberValidator = integerRangeValidator(0);

/** Builds a record that has the same value under each of the given names. */
export const recordWithSameValue = <Name extends string, T>(names: readonly Name[], value: T): Record<Name, T> =>
  Object.fromEntries(names.map((name) => [name, value])) as Record<Name, T>;
