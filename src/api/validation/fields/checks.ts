/** The words in which the tables of this folder are written. Most are the basic checks of ../causes.ts, with their limits filled in. */
import { ipv6Number } from '#src/base/ip-numbers.ts';
import type { FieldFacts } from '../../facts/facts.ts';
import { isDns1123Label, isDns1123Subdomain, isIp, isIpv6, isLabelValue, isQualifiedName } from '../../names.ts';
import type { Causes } from '../causes.ts';
import { CONTAINER_RESOURCE } from '../vocabulary.ts';

/** Validates a value that is present. */
export type Check = (causes: Causes, field: string, value: never, facts: FieldFacts) => void;

/** Validates a whole struct. `field` is '' at the root. */
export type StructCheck = (causes: Causes, field: string, value: never) => void;

/** Marks a field that must not be absent or empty. */
export const REQUIRED = 'required';

/** Marks a string field whose absent or empty value is passed to the checks instead of being skipped. */
export const EVEN_EMPTY = 'even empty';

export interface TypeRules {
  /** The checks of each field. A key may name several fields, separated by spaces. */
  readonly fields?: Readonly<Record<string, readonly (Check | typeof REQUIRED | typeof EVEN_EMPTY)[]>>;
  readonly whole?: readonly StructCheck[];
}

/** Validation rules, keyed by the end of the type's name, such as `core.v1.Container`. */
export type RuleTable = Readonly<Record<string, TypeRules>>;

export const text =
  (problemsOf: (value: string) => readonly string[]): Check =>
  (causes, field, value: string) =>
    causes.invalidEach(field, value, problemsOf(value));

/** Reports an empty string as missing. Use it with `EVEN_EMPTY`, so that the later checks validate the string too. */
export const filled: Check = (causes, field, value: string) => {
  if (value === '') causes.required(field);
};

export const label = text(isDns1123Label);
export const subdomain = text(isDns1123Subdomain);
export const qualified = text(isQualifiedName);
export const labelValue = text(isLabelValue);
/**
 * Checks an IP address. IPv4-mapped addresses such as `::ffff:192.0.2.1` are rejected, because programs disagree on
 * their family (KEP-4858).
 */
export const ip = text((value) =>
  isIpv6(value) && ipv6Number(value) >> 32n === 0xffffn ? ['must not be an IPv4-mapped IPv6 address'] : isIp(value),
);

export const must =
  <T>(holds: (value: T) => boolean, detail: string): Check =>
  (causes, field, value: T) => {
    if (!holds(value)) causes.invalid(field, value, detail);
  };

export const urlPath = must(
  (path: string) => /^[\w/\-.~%!$&'()*+,;=:]*$/.test(path),
  'may only have the characters of the path of a URL',
);

export const between =
  (least: number, most: number): Check =>
  (causes, field, value: number) =>
    causes.between(field, value, least, most);

export const atLeast =
  (least: number): Check =>
  (causes, field, value: number) =>
    causes.atLeast(field, value, least);

export const nonNegativeQuantity: Check = (causes, field, value: string) => causes.nonNegativeQuantity(field, value);

export const jsonObject = must(
  (value: unknown) => typeof value === 'object' && !Array.isArray(value),
  'must be a valid JSON object',
);

export const atMostBytes =
  (most: number): Check =>
  (causes, field, value: string) =>
    causes.atMostBytes(field, value, most);

export const oneOf =
  (...supported: string[]): Check =>
  (causes, field, value: string) =>
    causes.oneOf(field, value, supported);

/** Checks that a value is one of the enum values in the field's schema. */
export const known: Check = (causes, field, value: string, facts) => causes.oneOf(field, value, facts.enum ?? []);

export const each =
  (check: Check): Check =>
  (causes, field, items: never[], facts) =>
    items.forEach((item, index) => check(causes, `${field}[${index}]`, item, facts));

export const keys =
  (check: Check): Check =>
  (causes, field, map: object, facts) => {
    for (const key of Object.keys(map)) check(causes, `${field}[${key}]`, key as never, facts);
  };

export const values =
  (check: Check): Check =>
  (causes, field, map: Record<string, never>, facts) => {
    for (const [key, value] of Object.entries(map)) check(causes, `${field}[${key}]`, value, facts);
  };

/** Checks that no two items are equal, or equal in the named members. */
export const unique =
  (...members: string[]): Check =>
  (causes, field, items: Record<string, unknown>[]) => {
    const seen = new Set<string>();
    for (const [index, item] of items.entries()) {
      const parts = members.length === 0 ? [item] : members.map((member) => item[member]);
      causes.unique(`${field}[${index}]`, JSON.stringify(parts), seen, parts.length === 1 ? (parts[0] ?? null) : parts);
    }
  };

/** Checks that no two items have the same `member`, and reports that member's field. */
export const uniqueBy =
  (member: string): Check =>
  (causes, field, items: Record<string, unknown>[]) => {
    const seen = new Set<unknown>();
    for (const [index, { [member]: key }] of items.entries()) causes.unique(`${field}[${index}].${member}`, key, seen);
  };

export const exactlyOne =
  (...members: string[]): StructCheck =>
  (causes, field, value: Record<string, unknown>) => {
    const given = members.filter((member) => value[member] !== undefined);
    if (given.length !== 1) causes.invalidTogether(field, `must specify exactly one of \`${members.join('`, `')}\``);
  };

export const containerResource = text((name) => {
  if (name.includes('/')) return isQualifiedName(name);
  return CONTAINER_RESOURCE.test(name) ? [] : ['must be a standard resource for containers'];
});
