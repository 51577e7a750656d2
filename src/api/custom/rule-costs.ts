/**
 * Rejects a schema whose CEL rules could cost too much (KEP-2876). The schema's author then gets the error at once,
 * instead of a user getting it later for a large object. A value without a limit in the schema is assumed to be as
 * large as a request allows.
 */
import { estimateCelCost, UNKNOWN_CEL_SIZE_BOUND, type CelSizeBound } from '#src/api/cel/estimate.ts';
import type { ValidationCauses } from '#src/api/validation/causes.ts';
import { isRecord } from '#src/base/is-record.ts';
import { celFieldName } from './cel-types.ts';
import type { CelRuleTree } from './rules.ts';
import { isEmbeddedResource, type JsonSchema } from './schema.ts';

const REQUEST_BYTES = 3 * 1024 * 1024;
const RULE_COST_MAX = 10_000_000;
const SCHEMA_COST_MAX = 100_000_000;
/** The maximum number of rules that are named when their total cost is too high. */
const NAMED_MAX = 4;
const ADVICE = 'simplify it, or add maxItems, maxProperties and maxLength to the schema';

interface Cost {
  field: string;
  what: 'rule' | 'messageExpression';
  units: number;
}

export function checkCelRuleCosts(causes: ValidationCauses, root: CelRuleTree, path: string): void {
  const costs = [...costsOf(root, path, 1, true)];
  // The messages contain no numbers, so that an unchanged stored rule yields the same validation cause when another
  // part of the schema changes. Ratcheting relies on that (src/server/registry/writes/ratchet.ts).
  for (const { field, what, units } of costs)
    if (units > RULE_COST_MAX) causes.forbidden(field, `estimated ${what} cost exceeds budget; ${ADVICE}`);
  if (costs.reduce((sum, { units }) => sum + units, 0) <= SCHEMA_COST_MAX) return;
  const large = costs.filter(({ units }) => units >= SCHEMA_COST_MAX / 100).toSorted((a, b) => b.units - a.units);
  for (const { field } of large.slice(0, NAMED_MAX))
    causes.forbidden(field, `is among the most expensive rules of a schema that exceeds its budget; ${ADVICE}`);
  causes.forbidden(`${path}.x-kubernetes-validations`, 'estimated cost of all rules of the schema exceeds budget');
}

/**
 * Yields the estimated cost of each rule. `count` is the maximum number of values that an object can have at this path;
 * undefined below an unbounded list or map.
 */
function* costsOf(node: CelRuleTree, path: string, count: number | undefined, isRoot = false): Generator<Cost> {
  const { schema } = node;
  for (const { rule, message } of node.rules) {
    const self = extentOf(isRoot || isEmbeddedResource(schema) ? withBoundedNames(schema) : schema);
    const variables = { self, oldSelf: rule.optionalOldSelf === true ? UNKNOWN_CEL_SIZE_BOUND : self };
    const at = `${path}.x-kubernetes-validations[${schema['x-kubernetes-validations']?.indexOf(rule)}]`;
    const times = count ?? Math.floor(REQUEST_BYTES / (leastBytesOf(schema) + 1));
    yield { field: `${at}.rule`, what: 'rule', units: times * estimateCelCost(rule.rule, variables) };
    if (message !== undefined)
      yield {
        field: `${at}.messageExpression`,
        what: 'messageExpression',
        units: estimateCelCost(message.expression, variables),
      };
  }
  const below = (limit: number | undefined) =>
    count === undefined || limit === undefined ? undefined : count * Number(limit);
  for (const [name, part] of node.properties) yield* costsOf(part, `${path}.properties[${name}]`, count);
  if (node.rest) yield* costsOf(node.rest, `${path}.additionalProperties`, below(schema.maxProperties));
  if (node.items) yield* costsOf(node.items, `${path}.items`, below(schema.maxItems));
}

/** A resource's name has at most 253 characters, even if its schema does not say so. A generated suffix takes at least one. */
function withBoundedNames(schema: JsonSchema): JsonSchema {
  const declared = schema.properties?.['metadata']?.properties;
  const bounded = (field: string, most: number): JsonSchema => ({
    type: 'string',
    maxLength: Math.min(most, Number(declared?.[field]?.maxLength ?? most)),
  });
  const properties = { ...declared, name: bounded('name', 253), generateName: bounded('generateName', 252) };
  return { ...schema, properties: { ...schema.properties, metadata: { type: 'object', properties } } };
}

/** The minimum JSON length, by format, of strings that expressions see as a time or a duration. */
const TIME_BYTES: ReadonlyMap<string | undefined, number> = new Map([
  ['duration', 3],
  ['date', 12],
  ['date-time', 21],
]);

/** The size bound of a fixed-size field, such as a number or a time, whose comparison costs nothing. */
const FIXED: CelSizeBound = { kind: 'scalar', size: 0 };

function extentOf(schema: JsonSchema): CelSizeBound {
  const { type, items, additionalProperties: rest } = schema;
  /** Returns how many items of this size fit into the largest request, between two brackets. */
  const fitting = (bytes: number): number => Math.floor((REQUEST_BYTES - 2) / bytes);
  if (type === undefined || schema['x-kubernetes-int-or-string'] === true) return UNKNOWN_CEL_SIZE_BOUND;
  if (type === 'string') {
    if (TIME_BYTES.has(schema.format)) return FIXED;
    // A character has up to four bytes.
    if (schema.maxLength !== undefined)
      return { kind: 'text', size: Number(schema.maxLength) * (schema.format === 'byte' ? 1 : 4) };
    const longest = schema.enum?.reduce((most: number, value) => Math.max(most, String(value).length), 0);
    return { kind: 'text', size: longest ?? fitting(1) };
  }
  if (type === 'array' && items !== undefined)
    return {
      kind: 'list',
      size: Number(schema.maxItems ?? fitting(leastBytesOf(items) + 1)),
      part: () => extentOf(items),
    };
  if (type !== 'object') return FIXED;
  if (isRecord(rest))
    return {
      kind: 'map',
      size: Number(schema.maxProperties ?? fitting(leastBytesOf(rest) + 6)),
      part: () => extentOf(rest),
    };
  const part = (name?: string): CelSizeBound | undefined => {
    const found = Object.entries(schema.properties ?? {}).find(([key]) => key === name || celFieldName(key) === name);
    return name === undefined || found === undefined ? undefined : extentOf(found[1]);
  };
  return { kind: 'object', size: 0, part };
}

/** The length of the shortest JSON that the schema allows. */
function leastBytesOf(schema: JsonSchema): number {
  const { type, properties = {}, required = [] } = schema;
  if (type === 'string') return TIME_BYTES.get(schema.format) ?? 2;
  if (type === 'boolean') return 'true'.length;
  if (type !== 'object') return type === 'array' ? 2 : 1;
  return Object.entries(properties)
    .filter(([name, part]) => required.includes(name) && part.default === undefined)
    .reduce((sum, [name, part]) => sum + `"${name}":,`.length + leastBytesOf(part), 2);
}
