/**
 * Validates a saved case (a simulator run stored for replay) before it is replayed. A simulated world ignores unknown
 * steps, so a damaged file would appear to pass.
 */
import { isRecord } from '#src/base/is-record.ts';
import {
  isNonNegativeInteger,
  isFlag,
  validateSettingsFields,
  invalidFieldError,
  type ValueCheck,
} from '#src/base/shape.ts';

/**
 * Validates a value at a path such as `steps[2].on`. @throws Error that names the path, the value and what was
 * expected.
 */
export type CaseValidator = (value: unknown, place: string) => void;
export type CaseFieldValidators = Readonly<Record<string, CaseValidator>>;

/**
 * The validators for the saved runs of one simulated world. The validator of a step may depend on the setup, which is
 * validated first.
 */
export interface SavedCaseSchema {
  setup: CaseValidator;
  step(setup: never): CaseValidator;
}

export function validateSavedCase(
  rules: SavedCaseSchema,
  { setup, steps }: { setup?: unknown; steps?: unknown },
): void {
  rules.setup(setup, 'setup');
  listRule(rules.step(setup as never))(steps, 'steps');
}

export const createCaseValidator =
  (check: ValueCheck, want: string): CaseValidator =>
  (value, place) => {
    if (!check(value)) throw invalidFieldError(place, value, want);
  };

export const booleanRule = createCaseValidator(isFlag, 'true or false');
export const stringRule = createCaseValidator((value) => typeof value === 'string', 'a text');
export const numberRule = createCaseValidator(Number.isFinite, 'a number');
export const nonNegativeRule = createCaseValidator(
  (value) => Number.isFinite(value) && (value as number) >= 0,
  'a number, 0 or more',
);
export const positiveRule = createCaseValidator(
  (value) => Number.isFinite(value) && (value as number) > 0,
  'a number above 0',
);
export const countRule = createCaseValidator(isNonNegativeInteger, 'a whole number, 0 or more');

export const integerRangeRule = (min: number, max: number): CaseValidator =>
  createCaseValidator(
    (value) => isNonNegativeInteger(value) && (value as number) >= min && (value as number) <= max,
    `a whole number from ${min} to ${max}`,
  );

export const enumRule = (values: readonly string[]): CaseValidator =>
  createCaseValidator((value) => values.includes(value as string), `one of ${values.join(', ')}`);

export const optionalRule =
  (inner: CaseValidator): CaseValidator =>
  (value, place) =>
    value === undefined ? undefined : inner(value, place);

export const listRule =
  (item: CaseValidator, lengthMin = 0): CaseValidator =>
  (value, place) => {
    if (!Array.isArray(value) || value.length < lengthMin)
      throw invalidFieldError(place, value, lengthMin > 0 ? `a list of at least ${lengthMin}` : 'a list');
    for (const [at, one] of value.entries()) item(one, `${place}[${at}]`);
  };

const mapping = createCaseValidator((value) => isRecord(value), 'a mapping');

export const mapRule =
  (item: CaseValidator): CaseValidator =>
  (value, place) => {
    mapping(value, place);
    for (const [name, one] of Object.entries(value as object)) item(one, `${place}.${name}`);
  };

/** Returns a validator for a mapping with these fields and no others. */
export function objectRule(rules: CaseFieldValidators): CaseValidator {
  const known = Object.fromEntries(Object.keys(rules).map((name) => [name, [() => true, ''] as const]));
  return (value, place) => {
    mapping(value, place);
    validateSettingsFields(place, value, known);
    for (const [name, one] of Object.entries(rules)) one((value as Record<string, unknown>)[name], `${place}.${name}`);
  };
}

/** Returns a validator for a mapping whose field `tag` determines its other fields. */
export const taggedUnionRule =
  (tag: string, kinds: Readonly<Record<string, CaseFieldValidators>>): CaseValidator =>
  (value, place) => {
    mapping(value, place);
    const kind = (value as Record<string, string>)[tag]!;
    enumRule(Object.keys(kinds))(kind, `${place}.${tag}`);
    objectRule({ [tag]: stringRule, ...kinds[kind] })(value, place);
  };

/** Builds a record that has the same value under each of the given names. */
export const recordWithSameValue = <Name extends string, T>(names: readonly Name[], value: T): Record<Name, T> =>
  Object.fromEntries(names.map((name) => [name, value])) as Record<Name, T>;
