/**
 * The check functions from which the rule tables of this folder are built. Most are the basic checks of ../causes.ts,
 * with their limits filled in.
 */
import { ipv6ToBigInt } from '#src/base/ip-numbers.ts';
import type { FieldSchema } from '../../facts/facts.ts';
import {
  dns1123LabelErrors,
  dns1123SubdomainErrors,
  ipAddressErrors,
  isIpv6,
  labelValueErrors,
  qualifiedNameErrors,
} from '../../names.ts';
import type { ValidationCauses } from '../causes.ts';
import { CONTAINER_RESOURCE_PATTERN } from '../vocabulary.ts';

/** Validates a value that is present. */
export type FieldCheck = (causes: ValidationCauses, field: string, value: never, facts: FieldSchema) => void;

/** Validates a whole struct. `field` is '' at the root. */
export type StructValidator = (causes: ValidationCauses, field: string, value: never) => void;

/** Marks a field that must not be absent or empty. */
export const FIELD_REQUIRED = 'required';

/** Marks a string field whose absent or empty value is passed to the checks instead of being skipped. */
export const CHECK_EVEN_IF_EMPTY = 'even empty';

export interface TypeFieldRules {
  /** The checks of each field. A key may name several fields, separated by spaces. */
  readonly fields?: Readonly<
    Record<string, readonly (FieldCheck | typeof FIELD_REQUIRED | typeof CHECK_EVEN_IF_EMPTY)[]>
  >;
  readonly whole?: readonly StructValidator[];
}

/** Validation rules, keyed by the end of the type's name, such as `core.v1.Container`. */
export type FieldRuleTable = Readonly<Record<string, TypeFieldRules>>;

export const makeStringFieldCheck =
  (problemsOf: (value: string) => readonly string[]): FieldCheck =>
  (causes, field, value: string) =>
    causes.invalidEach(field, value, problemsOf(value));

/** Reports an empty string as missing. Use it with `CHECK_EVEN_IF_EMPTY`, so that the later checks validate the string too. */
export const checkNotEmpty: FieldCheck = (causes, field, value: string) => {
  if (value === '') causes.required(field);
};

export const checkDnsLabel = makeStringFieldCheck(dns1123LabelErrors);
export const checkDnsSubdomain = makeStringFieldCheck(dns1123SubdomainErrors);
export const checkQualifiedName = makeStringFieldCheck(qualifiedNameErrors);
export const checkLabelValue = makeStringFieldCheck(labelValueErrors);
/**
 * Checks an IP address. IPv4-mapped addresses such as `::ffff:192.0.2.1` are rejected, because programs disagree on
 * their family (KEP-4858).
 */
export const checkIpAddress = makeStringFieldCheck((value) =>
  isIpv6(value) && ipv6ToBigInt(value) >> 32n === 0xffffn
    ? ['must not be an IPv4-mapped IPv6 address']
    : ipAddressErrors(value),
);

export const mustSatisfy =
  <T>(holds: (value: T) => boolean, detail: string): FieldCheck =>
  (causes, field, value: T) => {
    if (!holds(value)) causes.invalid(field, value, detail);
  };

export const checkUrlPath = mustSatisfy(
  (path: string) => /^[\w/\-.~%!$&'()*+,;=:]*$/.test(path),
  'may only have the characters of the path of a URL',
);

export const mustBeBetween =
  (least: number, most: number): FieldCheck =>
  (causes, field, value: number) =>
    causes.between(field, value, least, most);

export const mustBeAtLeast =
  (least: number): FieldCheck =>
  (causes, field, value: number) =>
    causes.atLeast(field, value, least);

export const checkNonNegativeQuantity: FieldCheck = (causes, field, value: string) =>
  causes.nonNegativeQuantity(field, value);

export const checkJsonObject = mustSatisfy(
  (value: unknown) => typeof value === 'object' && !Array.isArray(value),
  'must be a valid JSON object',
);

export const mustHaveAtMostBytes =
  (most: number): FieldCheck =>
  (causes, field, value: string) =>
    causes.atMostBytes(field, value, most);

export const mustBeOneOf =
  (...supported: string[]): FieldCheck =>
  (causes, field, value: string) =>
    causes.oneOf(field, value, supported);

/** Checks that a value is one of the enum values in the field's schema. */
export const checkEnumValue: FieldCheck = (causes, field, value: string, facts) =>
  causes.oneOf(field, value, facts.enum ?? []);

export const checkEachItem =
  (check: FieldCheck): FieldCheck =>
  (causes, field, items: never[], facts) =>
    items.forEach((item, index) => check(causes, `${field}[${index}]`, item, facts));

export const checkMapKeys =
  (check: FieldCheck): FieldCheck =>
  (causes, field, map: object, facts) => {
    for (const key of Object.keys(map)) check(causes, `${field}[${key}]`, key as never, facts);
  };

export const checkMapValues =
  (check: FieldCheck): FieldCheck =>
  (causes, field, map: Record<string, never>, facts) => {
    for (const [key, value] of Object.entries(map)) check(causes, `${field}[${key}]`, value, facts);
  };

/** Checks that no two items are equal, or equal in the named members. */
export const mustHaveUniqueItems =
  (...members: string[]): FieldCheck =>
  (causes, field, items: Record<string, unknown>[]) => {
    const seen = new Set<string>();
    for (const [index, item] of items.entries()) {
      const parts = members.length === 0 ? [item] : members.map((member) => item[member]);
      causes.unique(`${field}[${index}]`, JSON.stringify(parts), seen, parts.length === 1 ? (parts[0] ?? null) : parts);
    }
  };

/** Checks that no two items have the same `member`, and reports that member's field. */
export const mustBeUniqueBy =
  (member: string): FieldCheck =>
  (causes, field, items: Record<string, unknown>[]) => {
    const seen = new Set<unknown>();
    for (const [index, { [member]: key }] of items.entries()) causes.unique(`${field}[${index}].${member}`, key, seen);
  };

export const mustSetExactlyOne =
  (...members: string[]): StructValidator =>
  (causes, field, value: Record<string, unknown>) => {
    const given = members.filter((member) => value[member] !== undefined);
    if (given.length !== 1) causes.invalidTogether(field, `must specify exactly one of \`${members.join('`, `')}\``);
  };

export const checkContainerResourceName = makeStringFieldCheck((name) => {
  if (name.includes('/')) return qualifiedNameErrors(name);
  return CONTAINER_RESOURCE_PATTERN.test(name) ? [] : ['must be a standard resource for containers'];
});
