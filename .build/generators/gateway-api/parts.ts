/** Schemas that several kinds of Gateway API share, and short forms to write them with. */
import type { JsonSchema, ValidationRule } from '#src/api/custom/schema.ts';

export const GROUP = 'gateway.networking.k8s.io';
const LABEL = '[a-z0-9]([-a-z0-9]*[a-z0-9])?';
const SUBDOMAIN = String.raw`${LABEL}(\.${LABEL})*`;
const HEADER_NAME = String.raw`^[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+$`;
const DOMAIN_PREFIXED = String.raw`${SUBDOMAIN}\/[A-Za-z0-9\/\-._~%!$&'()*+,;=:]+$`;

export const text = (minLength: number | undefined, maxLength: number, pattern?: string): JsonSchema => ({
  type: 'string',
  ...(minLength === undefined ? {} : { minLength }),
  maxLength,
  ...(pattern === undefined ? {} : { pattern }),
});
export const oneOf = (...values: string[]): JsonSchema => ({ type: 'string', enum: values });
export const int = (minimum?: number, maximum?: number): JsonSchema => ({
  type: 'integer',
  format: 'int32',
  ...(minimum === undefined ? {} : { minimum }),
  ...(maximum === undefined ? {} : { maximum }),
});
export const by = (schema: JsonSchema, value: unknown): JsonSchema => ({ ...schema, default: value });

/** Builds an object schema. A member whose name ends with `!` is required. */
export function record(members: Record<string, JsonSchema>, ...rules: ValidationRule[]): JsonSchema {
  const required = Object.keys(members).filter((name) => name.endsWith('!'));
  return {
    type: 'object',
    properties: Object.fromEntries(Object.entries(members).map(([name, schema]) => [name.replace('!', ''), schema])),
    ...(required.length === 0 ? {} : { required: required.map((name) => name.slice(0, -1)) }),
    ...checked(rules),
  };
}

const checked = (rules: ValidationRule[]): JsonSchema =>
  rules.length === 0 ? {} : { 'x-kubernetes-validations': rules };

/** Builds an array schema. `size` is the maximum number of items, or a pair of minimum and maximum. */
export function list(items: JsonSchema, size: [number, number] | number, ...rules: ValidationRule[]): JsonSchema {
  const [minItems, maxItems] = typeof size === 'number' ? [undefined, size] : size;
  return {
    type: 'array',
    items,
    ...(minItems === undefined ? {} : { minItems }),
    maxItems,
    'x-kubernetes-list-type': 'atomic',
    ...checked(rules),
  };
}
export const set = (items: JsonSchema, maxItems: number, ...rules: ValidationRule[]): JsonSchema => ({
  ...list(items, maxItems, ...rules),
  'x-kubernetes-list-type': 'set',
});
export const keyed = (key: string, of: JsonSchema): JsonSchema => ({
  ...of,
  'x-kubernetes-list-type': 'map',
  'x-kubernetes-list-map-keys': [key],
});

export const rule = (message: string, ...parts: string[]): ValidationRule => ({ message, rule: parts.join(' ') });

export const GROUP_NAME = text(undefined, 253, `^$|^${SUBDOMAIN}$`);
export const KIND_NAME = text(1, 63, '^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$');
export const OBJECT_NAME = text(1, 253);
export const NAMESPACE = text(1, 63, `^${LABEL}$`);
export const SECTION = text(1, 253, `^${SUBDOMAIN}$`);
export const HOSTNAME = text(1, 253, String.raw`^(\*\.)?${SUBDOMAIN}$`);
export const PRECISE_HOSTNAME = SECTION;
export const PORT = int(1, 65_535);
export const CONTROLLER = text(1, 253, `^${DOMAIN_PREFIXED}`);
export const HEADER = text(1, 256, HEADER_NAME);
export const OPTIONS: JsonSchema = { type: 'object', maxProperties: 16, additionalProperties: text(0, 4096) };
export const ADDRESS_TYPE = by(text(1, 253, `^Hostname|IPAddress|NamedAddress|${DOMAIN_PREFIXED}`), 'IPAddress');

/** The format constraint for an address of type IPAddress. */
export const IS_ADDRESS: Pick<JsonSchema, 'oneOf'> = {
  oneOf: [
    { properties: { type: { enum: ['IPAddress'] }, value: { anyOf: [{ format: 'ipv4' }, { format: 'ipv6' }] } } },
    { properties: { type: { not: { enum: ['IPAddress'] } } } },
  ],
};

export const LOCAL_REFERENCE = { 'group!': GROUP_NAME, 'kind!': KIND_NAME, 'name!': OBJECT_NAME };
export const SECRET_REFERENCE = record({
  group: by(GROUP_NAME, ''),
  kind: by(KIND_NAME, 'Secret'),
  'name!': OBJECT_NAME,
  namespace: NAMESPACE,
});

export const PARENT_REFERENCE = record({
  group: by(GROUP_NAME, GROUP),
  kind: by(KIND_NAME, 'Gateway'),
  namespace: NAMESPACE,
  'name!': OBJECT_NAME,
  sectionName: SECTION,
  port: PORT,
});

const CONDITION_TYPE = String.raw`^(${SUBDOMAIN}/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$`;
export const conditions = (minItems?: number): JsonSchema =>
  keyed('type', {
    type: 'array',
    items: record({
      'type!': text(undefined, 316, CONDITION_TYPE),
      'status!': oneOf('True', 'False', 'Unknown'),
      observedGeneration: { type: 'integer', format: 'int64', minimum: 0 },
      'lastTransitionTime!': { type: 'string', format: 'date-time' },
      'reason!': text(1, 1024, '^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$'),
      'message!': text(undefined, 32_768),
    }),
    ...(minItems === undefined ? {} : { minItems }),
    maxItems: 8,
  });

/** Builds the default conditions that an object has before its controller has seen it. */
export const pending = (...types: string[]): object[] =>
  types.map((type) => ({
    type,
    status: 'Unknown',
    reason: 'Pending',
    message: 'no controller has seen it yet',
    lastTransitionTime: '1970-01-01T00:00:00Z',
  }));

/**
 * Returns a CEL expression for a field of `one` as a string, or '' if it is unset. A reserved word of CEL is escaped
 * with underscores.
 */
function field(one: string, name: string): string {
  const path = `${one}.${name === 'namespace' ? '__namespace__' : name}`;
  return `(has(${path}) ? ${path} : '')`;
}

/** Builds rules that require references to the same object to name different sections of it. */
export function apart(what: string, keys: string[]): ValidationRule[] {
  const isSame = keys.map((key) => `${field('a', key)} == ${field('b', key)}`).join(' && ');
  const one = field('a', 'sectionName');
  const other = field('b', 'sectionName');
  return [
    rule(
      `${what}: entries for the same object need a sectionName each`,
      `self.all(a, self.all(b, !(${isSame}) || ${one} == ${other} || (${one} != '' && ${other} != '')))`,
    ),
    rule(
      `${what}: entries for the same object need different sectionNames`,
      `self.all(a, self.exists_one(b, ${isSame} && ${one} == ${other}))`,
    ),
  ];
}
