/** Rules for structural schemas (KEP-1693 and its successors): which keywords are allowed where. */
import { deepCopy } from '#src/api/object.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { isRecord } from '#src/base/is-record.ts';
import { tryCompileRegexp } from '#src/base/re2.ts';
import { validateAgainstSchema } from './check-value.ts';
import { SchemaPatternCache } from './patterns.ts';
import { pruneUnknownFields } from './prune.ts';
import { checkCelRuleCosts } from './rule-costs.ts';
import { compileValidationRules } from './rules.ts';
import { isEmbeddedResource, type JsonSchema, preservesUnknownFields } from './schema.ts';

const TYPES = ['array', 'boolean', 'integer', 'number', 'object', 'string'];
/** The maximum nesting depth of a schema. */
const DEPTH_MAX = 64;

interface Here {
  causes: ValidationCauses;
  path: string;
  depth: number;
  isRoot: boolean;
  /** True below allOf, anyOf, oneOf or not, where a schema may only validate and not define structure. */
  isValue: boolean;
  /** True in the two parts of `anyOf: [{type: integer}, {type: string}]`, the long form of int-or-string. */
  mayHaveType?: boolean;
}

export function validateStructuralSchema(causes: ValidationCauses, schema: JsonSchema, path: string): void {
  checkAt({ causes, path, depth: 0, isRoot: true, isValue: false }, schema);
  if (schema.type === undefined) {
    if (!preservesUnknownFields(schema)) causes.required(`${path}.type`, 'must not be empty at the root');
  } else if (schema.type !== 'object') causes.invalid(`${path}.type`, schema.type, 'must be object at the root');
  for (const judgement of judgementsOf(schema)) checkDefined(causes, path, { schema, judgement });
  const { node, problems } = compileValidationRules(schema, { isStrict: true });
  if (node !== undefined) checkCelRuleCosts(causes, node, path);
  for (const problem of problems) {
    if (String(problem.value).trim() === '') causes.required(`${path}${problem.path}`, 'must not be blank');
    else causes.invalid(`${path}${problem.path}`, problem.value, problem.message);
  }
}

const judgementsOf = ({ allOf = [], anyOf = [], oneOf = [], not }: JsonSchema): JsonSchema[] => [
  ...allOf,
  ...anyOf,
  ...oneOf,
  ...(not ? [not] : []),
];

/**
 * Checks that fields named under allOf, anyOf, oneOf or not are also defined structurally, since they would otherwise
 * be pruned first. As in Kubernetes, this is checked only at the root.
 */
function checkDefined(
  causes: ValidationCauses,
  path: string,
  { schema, judgement }: { schema: JsonSchema | undefined; judgement: JsonSchema },
): void {
  if (schema === undefined) {
    causes.required(path, 'because allOf, anyOf, oneOf or not names it');
    return;
  }
  for (const inner of judgementsOf(judgement)) checkDefined(causes, path, { schema, judgement: inner });
  if (judgement.items) checkDefined(causes, `${path}.items`, { schema: schema.items, judgement: judgement.items });
  for (const [name, part] of Object.entries(judgement.properties ?? {}))
    checkDefined(causes, `${path}.properties[${name}]`, { schema: schema.properties?.[name], judgement: part });
}

function checkAt(here: Here, schema: JsonSchema): void {
  const { causes, path } = here;
  if (here.depth > DEPTH_MAX) {
    causes.invalid(path, '', `the schema is nested more than ${DEPTH_MAX} levels deep`);
    return;
  }
  if (here.isValue) checkJudgement(here, schema);
  else checkStructure(here, schema);
  checkLimits(here, schema);
  const inside = { ...here, depth: here.depth + 1, isRoot: false, mayHaveType: false };
  for (const [name, property] of Object.entries(schema.properties ?? {})) {
    if (here.isRoot && name === 'metadata') checkMetadata(inside, property);
    else checkAt({ ...inside, path: `${path}.properties[${name}]` }, property);
  }
  if (Array.isArray(schema.items)) causes.forbidden(`${path}.items`, 'items must be a schema object and not an array');
  else if (schema.items !== undefined) checkAt({ ...inside, path: `${path}.items` }, schema.items);
  if (isRecord(schema.additionalProperties)) {
    checkAt({ ...inside, path: `${path}.additionalProperties` }, schema.additionalProperties);
  }
  const judged = { ...inside, isValue: true };
  for (const word of ['allOf', 'anyOf', 'oneOf'] as const) {
    const parts = schema[word] ?? [];
    const mayHaveType = word === 'anyOf' && parts.map(({ type }) => type).join() === 'integer,string';
    parts.forEach((part, i) => checkAt({ ...judged, mayHaveType, path: `${path}.${word}[${i}]` }, part));
  }
  if (schema.not !== undefined) checkAt({ ...judged, path: `${path}.not` }, schema.not);
}

function checkMetadata(here: Here, schema: JsonSchema): void {
  const { causes } = here;
  const path = `${here.path}.properties[metadata]`;
  const { type: _type, default: whole, properties = {}, ...others } = schema;
  const { name, generateName, ...otherFields } = properties;
  if (Object.values({ ...others, ...otherFields }).some((value) => value !== undefined))
    causes.forbidden(
      path,
      'must not specify anything other than name and generateName, but metadata is implicitly specified',
    );
  if (whole !== undefined) causes.forbidden(`${path}.default`, 'must not be set in top-level metadata');
  for (const [key, part] of Object.entries({ name, generateName })) {
    if (part === undefined) continue;
    if (part.default !== undefined)
      causes.forbidden(`${path}.properties[${key}].default`, 'must not be set in top-level metadata');
    checkAt({ ...here, path: `${path}.properties[${key}]` }, part);
  }
}

/** Checks the schema of the root or of an embedded resource. */
function checkObject({ causes, path, isRoot }: Here, { properties, additionalProperties }: JsonSchema): void {
  for (const [name, type] of Object.entries({ apiVersion: 'string', kind: 'string', metadata: 'object' })) {
    const part = properties?.[name];
    if (part !== undefined && part.type !== type)
      causes.invalid(`${path}.properties[${name}].type`, part.type ?? '', `must be ${type}`);
  }
  if (additionalProperties !== undefined)
    causes.forbidden(
      `${path}.additionalProperties`,
      `must not be used ${isRoot ? 'at the root' : 'in an embedded resource'}`,
    );
}

/** Checks that a schema has the one type that an x-kubernetes extension requires. */
function needsType({ causes, path }: Here, { type }: JsonSchema, wanted: string, extension: string): void {
  const why = `must be ${wanted} if ${extension} is specified`;
  if (type === undefined) causes.required(`${path}.type`, why);
  else if (type !== wanted) causes.invalid(`${path}.type`, type, why);
}

function checkStructure(here: Here, schema: JsonSchema): void {
  const { causes, path } = here;
  const intOrString = schema['x-kubernetes-int-or-string'] === true;
  // With int-or-string the type is ignored, but allowed: the VolumeSnapshot definitions specify one.
  if (schema.type !== undefined) causes.oneOf(`${path}.type`, schema.type, TYPES);
  else if (!intOrString && !preservesUnknownFields(schema) && !here.isRoot && !('$ref' in schema)) {
    causes.required(`${path}.type`, 'must not be empty for specified object fields');
  }
  if (schema['x-kubernetes-preserve-unknown-fields'] === false) {
    causes.invalid(`${path}.x-kubernetes-preserve-unknown-fields`, false, 'must be true or undefined');
  }
  if (schema.type === 'null') causes.forbidden(`${path}.type`, 'type cannot be set to null, use nullable instead');
  for (const word of ['x-kubernetes-preserve-unknown-fields', 'x-kubernetes-embedded-resource'] as const)
    if (intOrString && schema[word] === true)
      causes.invalid(`${path}.${word}`, true, 'must be false if x-kubernetes-int-or-string is true');
  if (here.isRoot || isEmbeddedResource(schema)) checkObject(here, schema);
  if (isEmbeddedResource(schema)) needsType(here, schema, 'object', 'x-kubernetes-embedded-resource');
  if (schema['x-kubernetes-map-type'] !== undefined) needsType(here, schema, 'object', 'x-kubernetes-map-type');
  if (isEmbeddedResource(schema) && schema.properties === undefined && !preservesUnknownFields(schema)) {
    causes.required(
      `${path}.properties`,
      'must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields',
    );
  }
  if (schema.type === 'array' && schema.items === undefined) {
    causes.required(`${path}.items`, 'must be specified');
  }
  if (Object.keys(schema.properties ?? {}).length > 0 && (schema.additionalProperties ?? true) !== true) {
    causes.forbidden(`${path}.additionalProperties`, 'additionalProperties and properties are mutual exclusive');
  }
  checkLists(here, schema);
  checkDefault(here, schema);
}

function checkLists(here: Here, schema: JsonSchema): void {
  const { causes, path } = here;
  const listType = schema['x-kubernetes-list-type'];
  const keys = schema['x-kubernetes-list-map-keys'] ?? [];
  causes.oneOf(`${path}.x-kubernetes-list-type`, listType, ['atomic', 'map', 'set']);
  causes.oneOf(`${path}.x-kubernetes-map-type`, schema['x-kubernetes-map-type'], ['atomic', 'granular']);
  if (listType !== undefined) needsType(here, schema, 'array', 'x-kubernetes-list-type');
  if ((listType === 'map' || listType === 'set') && schema.items?.nullable === true)
    causes.forbidden(`${path}.items.nullable`, `cannot be nullable when x-kubernetes-list-type is ${listType}`);
  if (listType !== 'map') {
    const at = `${path}.x-kubernetes-list-type`;
    const why = 'must be map if x-kubernetes-list-map-keys is non-empty';
    if (keys.length > 0 && listType === undefined) causes.required(at, why);
    else if (keys.length > 0) causes.invalid(at, listType, why);
    return;
  }
  if (keys.length === 0) {
    causes.required(`${path}.x-kubernetes-list-map-keys`, 'must not be empty if x-kubernetes-list-type is map');
  }
  if (new Set(keys).size < keys.length)
    causes.invalid(`${path}.x-kubernetes-list-map-keys`, keys, 'must not contain duplicate entries');
  const { items } = schema;
  if (items !== undefined && items.type !== 'object') {
    causes.invalid(
      `${path}.items.type`,
      items.type ?? '',
      "must be object if parent array's x-kubernetes-list-type is map",
    );
  }
  for (const key of keys) {
    const property = items?.properties?.[key];
    const at = `${path}.items.properties[${key}]`;
    if (property?.nullable === true) causes.forbidden(`${at}.nullable`, 'a key of a list cannot be nullable');
    if (property?.type === 'object' || property?.type === 'array')
      causes.invalid(`${at}.type`, property.type, 'a key of a list must have a scalar type');
    if (property === undefined) {
      causes.invalid(`${path}.x-kubernetes-list-map-keys`, key, 'entries must all be names of item properties');
    } else if (property.default === undefined && !(items?.required ?? []).includes(key)) {
      causes.required(
        `${at}.default`,
        'this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property',
      );
    }
  }
}

function checkDefault({ causes, path }: Here, schema: JsonSchema): void {
  if (schema.default === undefined) return;
  const value = deepCopy(schema.default);
  const found = new ValidationCauses();
  validateAgainstSchema(
    { causes: found, patterns: new SchemaPatternCache(), path: `${path}.default` },
    { ...schema, nullable: schema.nullable === true },
    value,
    undefined,
  );
  causes.list.push(...found.list);
  const unknown = pruneUnknownFields(value, schema);
  if (unknown.length > 0) {
    causes.invalid(`${path}.default`, schema.default, `must be pruned: unknown field ${unknown[0]}`);
  }
}

/** Checks that a schema below allOf, anyOf, oneOf or not has no keywords that define structure. */
function checkJudgement({ causes, path, mayHaveType }: Here, schema: JsonSchema): void {
  if (schema.properties?.['metadata'] !== undefined)
    causes.forbidden(`${path}.properties[metadata]`, 'must not be specified in a nested context');
  const words = [
    'additionalProperties',
    'default',
    'nullable',
    'description',
    'title',
    'type',
    'x-kubernetes-preserve-unknown-fields',
    'x-kubernetes-embedded-resource',
    'x-kubernetes-int-or-string',
    'x-kubernetes-list-type',
    'x-kubernetes-list-map-keys',
    'x-kubernetes-map-type',
    'x-kubernetes-validations',
  ] as const;
  for (const word of words) {
    if (schema[word] === undefined || schema[word] === false || (word === 'type' && mayHaveType === true)) continue;
    causes.forbidden(`${path}.${word}`, 'must be undefined to be structural');
  }
}

function checkLimits({ causes, path }: Here, schema: JsonSchema): void {
  if (schema.uniqueItems === true) {
    causes.forbidden(
      `${path}.uniqueItems`,
      'uniqueItems cannot be set to true since the runtime complexity becomes quadratic',
    );
  }
  if (schema.pattern !== undefined && tryCompileRegexp(schema.pattern) === undefined) {
    causes.invalid(`${path}.pattern`, schema.pattern, 'must be a valid regular expression');
  }
  const raw = schema as Record<string, unknown>;
  for (const word of ['$ref', 'definitions', 'dependencies', 'patternProperties', 'additionalItems', 'id', '$schema']) {
    if (raw[word] !== undefined) causes.forbidden(`${path}.${word}`, `${word} is not supported`);
  }
}
