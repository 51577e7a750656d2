/**
 * The vocabulary of the validation tables: the shape of a row, the options of a field, and the checks that several
 * tables share. Most checks are the basic checks of ../causes.ts, with their limits filled in.
 */
import { ipv6ToBigInt, isIpv6 } from '#src/base/ip-numbers.ts';
import type { FieldSchema } from '../../facts/facts.ts';
import {
  dns1123LabelErrors,
  dns1123SubdomainErrors,
  ipAddressErrors,
  labelValueErrors,
  pathSegmentNameErrors,
  portNameErrors,
  portNumberErrors,
  qualifiedNameErrors,
} from '../../names.ts';
import type { KubeObject } from '../../object.ts';
import type { ValidationCauses } from '../causes.ts';
import { CONTAINER_RESOURCE_PATTERN } from '../vocabulary.ts';

/** The rows of one area, keyed by the end of the type's name, such as `core.v1.Container`. A type has one row. */
export type FieldRuleTable = Readonly<Record<string, TypeRules>>;

/** All checks of a type, by the writes that they apply to. */
export type TypeRules = { readonly [Section in ValueSection]?: FieldRules } & {
  readonly [Section in ChangeSection]?: readonly ChangeCheck[];
};

/** The sections that validate values. They hold wherever the type occurs. */
export type ValueSection =
  /** Every write that can change the spec, including those of Kontiki's own components. It does not enter `status`. */
  | 'always'
  /** Every write of the status, including those of Kontiki's own components. */
  | 'status'
  /** Writes from outside the cluster, of the spec and of the status. */
  | 'external';

/** The sections for an operation on a whole object. They are read only from the row of its kind. */
export type ChangeSection =
  | 'create'
  /** Updates of the object or its scale. */
  | 'update'
  /** Updates from outside the cluster, through any subresource. */
  | 'externalUpdate'
  // Updates through the subresource of this name.
  | 'approval'
  | 'ephemeralcontainers'
  | 'resize';

/**
 * The checks and options of each field. A key may name several fields, separated by spaces. The checks under the key
 * `whole` get the struct itself. Causes are reported in the order of the keys, those inside a field before its own.
 * Fields without a key follow, but precede a final `whole`; an empty list only gives a field its position.
 */
export type FieldRules = Readonly<Record<string, readonly (FieldCheck | FieldOptions)[]>>;

/** Validates a value that is present. `field` is its path, which is '' at the root. */
export type FieldCheck = (causes: ValidationCauses, field: string, value: never, context: CheckContext) => void;

/** Compares an object with its stored version, which is undefined in `create`. */
export type ChangeCheck = (causes: ValidationCauses, updated: never, current: never) => void;

/** The surroundings of a value. The walk reuses this object, so a check must not keep it. */
export interface CheckContext {
  /** The kind of the object, such as `Deployment`. */
  readonly kind: string;
  readonly object: KubeObject;
  /** The stored version of the object; only the section `status` gets it. */
  readonly current: KubeObject | undefined;
  /** The struct that has the field. */
  readonly parent: object;
  readonly parentPath: string;
  /** The schema of the field; undefined under `whole`. */
  readonly schema: FieldSchema | undefined;
  /** Applies the section `always` of a type, given by its full name, to a value that the walk does not reach. */
  checkAs(causes: ValidationCauses, field: string, value: object, typeName: string): void;
}

type Condition = (parent: never, context: CheckContext) => boolean;

/** Controls how the walk treats a field. Tables use the constants and functions below. */
export interface FieldOptions {
  readonly onlyIf?: Condition;
  readonly requiredIf?: Condition;
  readonly requiredDetail?: string | undefined;
  readonly checksEmpty?: boolean;
  readonly checksAbsent?: boolean;
  readonly typeRules?: 'skip' | 'externalOnly';
  readonly checkedItemsMax?: number;
}

/** The field must not be absent or empty. If it is, its other checks are skipped. */
export const FIELD_REQUIRED: FieldOptions = { requiredIf: () => true };

export const requiredWithDetail = (requiredDetail: string): FieldOptions => ({ ...FIELD_REQUIRED, requiredDetail });

export const requiredIf = (condition: Condition, requiredDetail?: string): FieldOptions => ({
  requiredIf: condition,
  requiredDetail,
});

/** The field must not be absent, but an empty string is passed to its checks. */
export const mustBePresent = (detail?: string): FieldOptions =>
  requiredIf((parent: Record<string, unknown>, { schema }) => parent[schema!.name] === undefined, detail);

/** An absent or empty field is not skipped: the checks get the zero value of its type. */
export const CHECK_EVEN_IF_EMPTY: FieldOptions = { checksEmpty: true, checksAbsent: true };

/** An empty string is passed to the checks. Decoding drops it from a request, but a component may write it. */
export const CHECK_EMPTY_STRING: FieldOptions = { checksEmpty: true };

/** The field and everything inside it are skipped unless the condition holds. */
export const onlyIf = (condition: Condition): FieldOptions => ({ onlyIf: condition });

/** The row of the field's type does not apply in this place. */
export const SKIP_TYPE_RULES: FieldOptions = { typeRules: 'skip' };

/** In this place, the section `always` of the field's type applies only to writes from outside the cluster. */
export const EXTERNAL_ONLY: FieldOptions = { typeRules: 'externalOnly' };

/** Limits the length of a list, and does not look into the items beyond the limit. */
export const boundedList = (most: number): (FieldCheck | FieldOptions)[] => [
  mustHaveAtMostItems(most),
  { checkedItemsMax: most },
];

export const checkIf =
  (condition: Condition, check: FieldCheck): FieldCheck =>
  (causes, field, value, context) => {
    if (condition(context.parent as never, context)) check(causes, field, value, context);
  };

export const forbiddenIf = (condition: Condition, detail: string): FieldCheck =>
  checkIf(condition, (causes, field) => causes.forbidden(field, detail));

export const invalidIf = (condition: Condition, detail: string): FieldCheck =>
  checkIf(condition, (causes, field, value) => causes.invalid(field, value, detail));

/** Reports a struct that lacks something. Use it under `whole`. */
export const incompleteIf = (condition: Condition, detail: string): FieldCheck =>
  checkIf(condition, (causes, field) => causes.required(field, detail));

/** Checks that the fields at these space-separated paths are unchanged. `absent` is shown for a removed value. */
export function mustNotChange(paths: string, absent?: ''): ChangeCheck {
  const fields = paths.split(' ').map((path) => ({ path, names: path.split('.') }));
  const member = (struct: unknown, name: string): unknown => (struct as Record<string, unknown> | undefined)?.[name];
  return (causes, updated: unknown, current: unknown) => {
    for (const { path, names } of fields)
      causes.unchanged(path, names.reduce(member, updated), names.reduce(member, current), absent);
  };
}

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
export const checkPathSegment = makeStringFieldCheck(pathSegmentNameErrors);
export const checkIpSyntax = makeStringFieldCheck(ipAddressErrors);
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

export const checkNonNegative = mustBeAtLeast(0);

export const mustBePositive = (detail = 'must be greater than zero'): FieldCheck =>
  mustSatisfy((value: number) => value > 0, detail);

export const mustBeAtMost = (most: number, detail = `must be less than or equal to ${most}`): FieldCheck =>
  mustSatisfy((value: number) => value <= most, detail);

export const mustHaveAtMostItems =
  (most: number): FieldCheck =>
  (causes, field, items: object) =>
    causes.atMostItems(field, Array.isArray(items) ? items : Object.keys(items), most);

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
export const checkEnumValue: FieldCheck = (causes, field, value: string, context) =>
  causes.oneOf(field, value, context.schema?.enum ?? []);

export const checkProtocol = mustBeOneOf('SCTP', 'TCP', 'UDP');

/** Validates a port's number or name. */
export const checkPort: FieldCheck = (causes, field, port: number | string) =>
  causes.invalidEach(field, port, typeof port === 'string' ? portNameErrors(port) : portNumberErrors(port));

export const checkRelativePath = mustSatisfy((path: string) => !path.startsWith('/'), 'must be a relative path');
export const checkNoBacksteps = mustSatisfy((path: string) => !path.split('/').includes('..'), "must not contain '..'");

export const mustHaveWildcardAlone = (others: string): FieldCheck =>
  mustSatisfy(
    (items: string[]) => items.length === 1 || !items.includes('*'),
    `if '*' is present, must not specify ${others}`,
  );

export const checkEachItem =
  (check: FieldCheck): FieldCheck =>
  (causes, field, items: never[], context) =>
    items.forEach((item, index) => check(causes, `${field}[${index}]`, item, context));

export const checkMapKeys =
  (check: FieldCheck): FieldCheck =>
  (causes, field, map: object, context) => {
    for (const key of Object.keys(map)) check(causes, `${field}[${key}]`, key as never, context);
  };

export const checkMapValues =
  (check: FieldCheck): FieldCheck =>
  (causes, field, map: Record<string, never>, context) => {
    for (const [key, value] of Object.entries(map)) check(causes, `${field}[${key}]`, value, context);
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
    if (items.length < 2) return;
    const seen = new Set<unknown>();
    for (const [index, { [member]: key }] of items.entries()) causes.unique(`${field}[${index}].${member}`, key, seen);
  };

export const mustSetExactlyOne =
  (...members: string[]): FieldCheck =>
  (causes, field, value: Record<string, unknown>) => {
    const given = members.filter((member) => value[member] !== undefined);
    if (given.length !== 1) causes.invalidTogether(field, `must specify exactly one of \`${members.join('`, `')}\``);
  };

export const checkContainerResourceName = makeStringFieldCheck((name) => {
  if (name.includes('/')) return qualifiedNameErrors(name);
  return CONTAINER_RESOURCE_PATTERN.test(name) ? [] : ['must be a standard resource for containers'];
});
