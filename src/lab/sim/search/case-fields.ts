/**
 * Validates a saved case (a simulator run stored for replay) before it is replayed. A simulated world ignores unknown
 * steps, so a damaged file would appear to pass.
 */
import { isRecord } from '#src/base/is-record.ts';
import {
  isNonNegativeInteger,
  isBooleanValue,
  validateSettingsFields,
  invalidFieldError,
  type ValueCheck,
} from '#src/base/shape.ts';

/**
 * Validates a value at a path such as `steps[2].on`. @throws Error that names the path, the value and what was
 * expected.
 */
export type SimCaseValidator = (value: unknown, place: string) => void;
export type SimCaseFieldValidators = Readonly<Record<string, SimCaseValidator>>;

/**
 * The validators for the saved runs of one simulated world. The validator of a step may depend on the setup, which is
 * validated first.
 */
export interface SimCaseFileSchema {
  setup: SimCaseValidator;
  step(setup: never): SimCaseValidator;
}

export function validateSimCaseFile(
  rules: SimCaseFileSchema,
  { setup, steps }: { setup?: unknown; steps?: unknown },
): void {
  rules.setup(setup, 'setup');
  listValidator(rules.step(setup as never))(steps, 'steps');
}

export const createSimCaseValidator =
  (check: ValueCheck, want: string): SimCaseValidator =>
  (value, place) => {
    if (!check(value)) throw invalidFieldError(place, value, want);
  };

export const booleanValidator = createSimCaseValidator(isBooleanValue, 'true or false');
export const stringValidator = createSimCaseValidator((value) => typeof value === 'string', 'a text');
export const numberValidator = createSimCaseValidator(Number.isFinite, 'a number');
export const nonNegativeValidator = createSimCaseValidator(
  (value) => Number.isFinite(value) && (value as number) >= 0,
  'a number, 0 or more',
);
export const positiveNumberValidator = createSimCaseValidator(
  (value) => Number.isFinite(value) && (value as number) > 0,
  'a number above 0',
);
export const wholeNumberValidator = createSimCaseValidator(isNonNegativeInteger, 'a whole number, 0 or more');

export const integerRangeValidator = (min: number, max: number): SimCaseValidator =>
  createSimCaseValidator(
    (value) => isNonNegativeInteger(value) && (value as number) >= min && (value as number) <= max,
    `a whole number from ${min} to ${max}`,
  );

export const enumValidator = (values: readonly string[]): SimCaseValidator =>
  createSimCaseValidator((value) => values.includes(value as string), `one of ${values.join(', ')}`);

export const optionalValidator =
  (inner: SimCaseValidator): SimCaseValidator =>
  (value, place) =>
    value === undefined ? undefined : inner(value, place);

export const listValidator =
  (item: SimCaseValidator, lengthMin = 0): SimCaseValidator =>
  (value, place) => {
    if (!Array.isArray(value) || value.length < lengthMin)
      throw invalidFieldError(place, value, lengthMin > 0 ? `a list of at least ${lengthMin}` : 'a list');
    for (const [at, one] of value.entries()) item(one, `${place}[${at}]`);
  };

const mapping = createSimCaseValidator((value) => isRecord(value), 'a mapping');

export const mapValidator =
  (item: SimCaseValidator): SimCaseValidator =>
  (value, place) => {
    mapping(value, place);
    for (const [name, one] of Object.entries(value as object)) item(one, `${place}.${name}`);
  };

/** Returns a validator for a mapping with these fields and no others. */
export function objectValidator(rules: SimCaseFieldValidators): SimCaseValidator {
  const known = Object.fromEntries(Object.keys(rules).map((name) => [name, [() => true, ''] as const]));
  return (value, place) => {
    mapping(value, place);
    validateSettingsFields(place, value, known);
    for (const [name, one] of Object.entries(rules)) one((value as Record<string, unknown>)[name], `${place}.${name}`);
  };
}

/** Returns a validator for a mapping whose field `tag` determines its other fields. */
export const taggedUnionValidator =
  (tag: string, kinds: Readonly<Record<string, SimCaseFieldValidators>>): SimCaseValidator =>
  (value, place) => {
    mapping(value, place);
    const kind = (value as Record<string, string>)[tag]!;
    enumValidator(Object.keys(kinds))(kind, `${place}.${tag}`);
    objectValidator({ [tag]: stringValidator, ...kinds[kind] })(value, place);
  };

/** Builds a record that has the same value under each of the given names. */
export const recordWithSameValue = <Name extends string, T>(names: readonly Name[], value: T): Record<Name, T> =>
  Object.fromEntries(names.map((name) => [name, value])) as Record<Name, T>;
