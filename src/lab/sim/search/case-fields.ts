/**
 * Validates a saved case before it is replayed. A world ignores steps that it does not know, so a damaged case would
 * appear to pass.
 */
import { isRecord } from '#src/base/is-record.ts';
import { isNonNegativeInteger, isFlag, requireFields, invalidFieldError, type ValueCheck } from '#src/base/shape.ts';

/**
 * Validates a value at a path such as `steps[2].on`. @throws Error that names the path, the value and what was
 * expected.
 */
export type Rule = (value: unknown, place: string) => void;
export type Rules = Readonly<Record<string, Rule>>;

/**
 * The validators for the cases of one world. The validator of a step may depend on the setup, which is validated first.
 */
export interface CaseRules {
  setup: Rule;
  step(setup: never): Rule;
}

export function checkCase(rules: CaseRules, { setup, steps }: { setup?: unknown; steps?: unknown }): void {
  rules.setup(setup, 'setup');
  listOf(rules.step(setup as never))(steps, 'steps');
}

export const rule =
  (check: ValueCheck, want: string): Rule =>
  (value, place) => {
    if (!check(value)) throw invalidFieldError(place, value, want);
  };

export const flag = rule(isFlag, 'true or false');
export const text = rule((value) => typeof value === 'string', 'a text');
export const number = rule(Number.isFinite, 'a number');
export const amount = rule((value) => Number.isFinite(value) && (value as number) >= 0, 'a number, 0 or more');
export const positive = rule((value) => Number.isFinite(value) && (value as number) > 0, 'a number above 0');
export const count = rule(isNonNegativeInteger, 'a whole number, 0 or more');

export const between = (min: number, max: number): Rule =>
  rule(
    (value) => isNonNegativeInteger(value) && (value as number) >= min && (value as number) <= max,
    `a whole number from ${min} to ${max}`,
  );

export const oneOf = (values: readonly string[]): Rule =>
  rule((value) => values.includes(value as string), `one of ${values.join(', ')}`);

export const maybe =
  (inner: Rule): Rule =>
  (value, place) =>
    value === undefined ? undefined : inner(value, place);

export const listOf =
  (item: Rule, lengthMin = 0): Rule =>
  (value, place) => {
    if (!Array.isArray(value) || value.length < lengthMin)
      throw invalidFieldError(place, value, lengthMin > 0 ? `a list of at least ${lengthMin}` : 'a list');
    for (const [at, one] of value.entries()) item(one, `${place}[${at}]`);
  };

const mapping = rule((value) => isRecord(value), 'a mapping');

export const mapOf =
  (item: Rule): Rule =>
  (value, place) => {
    mapping(value, place);
    for (const [name, one] of Object.entries(value as object)) item(one, `${place}.${name}`);
  };

/** Returns a validator for a mapping with these fields and no others. */
export function fields(rules: Rules): Rule {
  const known = Object.fromEntries(Object.keys(rules).map((name) => [name, [() => true, ''] as const]));
  return (value, place) => {
    mapping(value, place);
    requireFields(place, value, known);
    for (const [name, one] of Object.entries(rules)) one((value as Record<string, unknown>)[name], `${place}.${name}`);
  };
}

/** Returns a validator for a mapping whose field `tag` determines its other fields. */
export const tagged =
  (tag: string, kinds: Readonly<Record<string, Rules>>): Rule =>
  (value, place) => {
    mapping(value, place);
    const kind = (value as Record<string, string>)[tag]!;
    oneOf(Object.keys(kinds))(kind, `${place}.${tag}`);
    fields({ [tag]: text, ...kinds[kind] })(value, place);
  };

/** Builds a record that has the same value under each of the given names. */
export const each = <Name extends string, T>(names: readonly Name[], value: T): Record<Name, T> =>
  Object.fromEntries(names.map((name) => [name, value])) as Record<Name, T>;
