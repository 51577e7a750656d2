/** One version of a custom resource as the rest of the server uses it: decoding, defaults, validation, table cells. */
import { ApiError } from '#src/api/api-error.ts';
import { decodeObject, STRICT_PROBLEMS_MAX, type Decoded, type DecodeOptions } from '#src/api/decode.ts';
import { ageOf } from '#src/api/usage.ts';
import { ALL_VERBS, type CustomType, type Kind, type Subresource } from '#src/api/kinds.ts';
import { schemaOfType, type Schema } from '#src/api/managed-fields/schema.ts';
import { deepCopy, type KubeObject } from '#src/api/object.ts';
import {
  Conversion,
  storageVersionOf,
  isEstablished,
  type Definition,
  type DefinitionVersion,
  type PrinterColumn,
  type DefinitionNames,
} from './definition.ts';
import { checkValue } from './check-value.ts';
import {
  Patterns,
  additionalOf,
  isRecord,
  keepsUnknown,
  isEmbedded,
  dropNulls,
  fillDefaults,
  hasDefaults,
  prune,
  type Json,
  type JsonSchema,
} from './prune.ts';
import { checkRules, compileRules, type RuleTree } from './rules.ts';
import type { Cell, Column } from '../kind.ts';
import { firstAtPath, parseJsonPath, plainPath, type JsonPath } from './json-path.ts';

const OBJECT_META = 'io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta';

interface Setup {
  definition: Definition;
  version: DefinitionVersion;
  typeName: string;
}

function customTypeOf({ definition, version, typeName }: Setup): CustomType {
  const { spec } = definition;
  const schema = version.schema?.openAPIV3Schema ?? {};
  const apiVersion = `${spec.group}/${version.name}`;
  const storedVersion = `${spec.group}/${storageVersionOf(definition)}`;
  const patterns = new Patterns();
  const { strategy, webhook } = spec.conversion ?? {};
  const conversion =
    strategy === 'Webhook' && webhook !== undefined
      ? new Conversion({ webhook, apiVersion, storedVersion })
      : undefined;
  const columns = columnsOf(version.additionalPrinterColumns);
  const scale = version.subresources?.scale;
  const warning = version.deprecationWarning ?? `${apiVersion} ${spec.names.kind} is deprecated`;
  // Compiled at first use, since most kinds are read far more often than written.
  let rules: { node: RuleTree | undefined } | undefined;
  const fitted = (object: KubeObject): KubeObject => {
    prune(object, schema);
    dropNulls(object, schema);
    fillDefaults(object, schema);
    return object;
  };
  return {
    definedBy: `${definition.metadata.uid ?? ''}/${definition.metadata.generation ?? 1}`,
    readsStored: spec.versions.length === 1 && (definition.metadata.generation ?? 1) === 1 && !hasDefaults(schema),
    terminating: definition.metadata.deletionTimestamp !== undefined,
    warnings: version.deprecated === true ? [warning] : [],
    scale:
      scale === undefined
        ? undefined
        : {
            specReplicas: plainPath(scale.specReplicasPath) ?? [],
            statusReplicas: plainPath(scale.statusReplicasPath) ?? [],
            labelSelector: scale.labelSelectorPath === undefined ? undefined : plainPath(scale.labelSelectorPath),
          },
    conversion,
    managedSchema: managedSchemaOf(schema, true),
    decode: (value, options) => decode(value, options, schema),
    applyDefaults: (object) => fillDefaults(object, schema),
    fromStored(stored) {
      return fitted(conversion === undefined ? { ...stored, apiVersion } : deepCopy(conversion.of(stored)));
    },
    fromWritten: (object) =>
      fitted(deepCopy(conversion === undefined ? { ...object, apiVersion } : conversion.ofWritten(object))),
    // The webhook can only be asked later: an object that it must convert stays as it is.
    toStored: (object) => (conversion === undefined ? { ...object, apiVersion: storedVersion } : object),
    validate(causes, object, current) {
      checkValue({ causes, patterns }, schema, object, current);
      // Rules rely on the types that the schema guarantees.
      if (causes.list.length > 0) return;
      rules ??= compileRules(schema);
      if (rules.node !== undefined) checkRules(causes, rules.node, object, current);
    },
    cells: (object, nowMs) => [object.metadata?.name ?? '', ...columns.map((column) => column(object, nowMs))],
    openApi: () => openApiOf(schema, { typeName, group: spec.group, version: version.name, names: spec.names }),
  } satisfies CustomType;
}

function decode(value: unknown, options: DecodeOptions, schema: JsonSchema): Decoded {
  if (!isRecord(value)) throw new ApiError(400, 'BadRequest', 'the object provided is unrecognized: it is no object');
  const { apiVersion, kind, metadata, ...rest } = value;
  const given = metadata ?? {};
  const meta = decodeObject(given, OBJECT_META, { ...options, fieldValidation: 'Warn', duplicates: [] });
  // A copy, since a patched object may share parts with the old one.
  const object = { __proto__: null, apiVersion, kind, metadata: meta.object, ...deepCopy(rest) } as unknown as Json;
  const unknown = prune(object, schema).map((path) => `unknown field "${path}"`);
  // A manager owns the fields that its configuration names, whatever their values.
  if (options.asGiven !== true) dropNulls(object, schema);
  const inMeta = meta.warnings.map((text) => text.replace('unknown field "', 'unknown field "metadata.'));
  const duplicates = (options.duplicates ?? []).map((path) => `duplicate field "${path}"`);
  const problems = [...duplicates, ...inMeta, ...unknown].slice(0, STRICT_PROBLEMS_MAX);
  if (options.fieldValidation === 'Ignore' || problems.length === 0) return { object, warnings: [] };
  if (options.fieldValidation === 'Warn') return { object, warnings: problems };
  const problem = `strict decoding error: ${problems.join(', ')}`;
  if (options.refuse !== undefined) throw options.refuse(problem);
  const version = String(apiVersion).split('/').at(-1);
  const text = `${String(kind)} in version "${version}" cannot be handled as a ${String(kind)}: ${problem}`;
  throw new ApiError(400, 'BadRequest', text);
}

/** The schema for server-side apply. */
function managedSchemaOf(schema: JsonSchema, isRoot = false): Schema {
  if (isRoot) {
    const fields = memberSchemas(schema);
    fields.set('metadata', schemaOfType(OBJECT_META));
    return {
      shape: 'members',
      fields,
      rest: keepsUnknown(schema) ? UNTYPED : undefined,
      always: new Set(['metadata']),
    };
  }
  if (schema['x-kubernetes-map-type'] === 'atomic') return { shape: 'leaf' };
  if (schema.type === 'array' || schema.items !== undefined) return listSchemaOf(schema);
  const rest = additionalOf(schema);
  if (schema.properties === undefined && rest !== undefined && rest !== true) {
    return { shape: 'map', element: managedSchemaOf(rest) };
  }
  if (schema.properties === undefined && !keepsUnknown(schema) && rest === undefined) return { shape: 'leaf' };
  const unnamed = keepsUnknown(schema) || rest === true ? UNTYPED : undefined;
  return { shape: 'members', fields: memberSchemas(schema), rest: unnamed, always: new Set() };
}

/** Without a schema, objects have parts with owners of their own, and lists are atomic. */
const UNTYPED: Schema = { shape: 'untyped' };

function memberSchemas(schema: JsonSchema): Map<string, Schema> {
  return new Map(
    Object.entries(schema.properties ?? {}).map(([name, property]) => [name, managedSchemaOf(property)] as const),
  );
}

function listSchemaOf(schema: JsonSchema): Schema {
  const { items = {} } = schema;
  if (schema['x-kubernetes-list-type'] === 'set') return { shape: 'set' };
  if (schema['x-kubernetes-list-type'] !== 'map') return { shape: 'leaf' };
  const keys = schema['x-kubernetes-list-map-keys'] ?? [];
  const defaults = Object.fromEntries(
    keys.flatMap((key) => {
      const value = items.properties?.[key]?.default;
      return value === undefined ? [] : [[key, value] as const];
    }),
  );
  return { shape: 'list', keys, defaults, element: managedSchemaOf(items) };
}

/** A kind without columns of its own shows its age. */
const AGE: PrinterColumn = { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp' };

function printerColumns(columns: readonly PrinterColumn[] | undefined): readonly PrinterColumn[] {
  return columns === undefined || columns.length === 0 ? [AGE] : columns;
}

function columnsOf(given: readonly PrinterColumn[] | undefined): ((object: KubeObject, nowMs: number) => Cell)[] {
  return printerColumns(given).map((column) => {
    const path = parseJsonPath(column.jsonPath);
    return (object, nowMs) => (path === undefined ? null : cellOf(column.type, path, object, nowMs));
  });
}

/** The length of a cell with an object or a list. */
const CELL_LENGTH_MAX = 1024;

function cellOf(type: string, path: JsonPath, object: KubeObject, nowMs: number): Cell {
  const value = firstAtPath(object, path);
  if (value === undefined || value === null) return null;
  if (type === 'date')
    return typeof value === 'string' && !Number.isNaN(Date.parse(value)) ? ageOf(value, nowMs) : '<invalid>';
  if (typeof value === 'bigint') return type === 'integer' || type === 'number' ? (value as unknown as number) : null;
  if (type === 'integer') return typeof value === 'number' ? Math.trunc(value) : null;
  if (type === 'number') return typeof value === 'number' ? value : null;
  if (type === 'boolean') return typeof value === 'boolean' ? value : null;
  return typeof value === 'string' ? value : JSON.stringify(value).slice(0, CELL_LENGTH_MAX);
}

/** The schema of a custom resource as OpenAPI v3 publishes it, with the fields that all objects have. */

const META = '#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1';
const API_VERSION_TEXT = 'The versioned schema that this representation of the object follows.';
const KIND_TEXT = 'The REST resource that this object represents, in CamelCase. Cannot be changed.';

interface Identity {
  typeName: string;
  group: string;
  version: string;
  names: DefinitionNames;
}

/** The schemas of the kind and its list, by the name of the component. */
function openApiOf(schema: JsonSchema, identity: Identity): Record<string, Record<string, unknown>> {
  const { group, version, names, typeName } = identity;
  const typed = {
    apiVersion: { type: 'string', description: API_VERSION_TEXT },
    kind: { type: 'string', description: KIND_TEXT },
  };
  const root = published(schema);
  const properties = {
    ...(root['properties'] as Record<string, unknown> | undefined),
    ...typed,
    metadata: { description: 'Standard object metadata.', allOf: [{ $ref: `${META}.ObjectMeta` }] },
  };
  const kindOf = (kind: string) => [{ group, version, kind }];
  const listKind = names.listKind ?? `${names.kind}List`;
  return {
    [typeName]: { ...root, type: 'object', properties, 'x-kubernetes-group-version-kind': kindOf(names.kind) },
    [`${typeName}List`]: {
      description: `${listKind} is a list of ${names.kind}`,
      type: 'object',
      required: ['items'],
      properties: {
        ...typed,
        items: { type: 'array', items: { $ref: `#/components/schemas/${typeName}` } },
        metadata: { description: 'Standard list metadata.', allOf: [{ $ref: `${META}.ListMeta` }] },
      },
      'x-kubernetes-group-version-kind': kindOf(listKind),
    },
  };
}

function published(schema: JsonSchema): Record<string, unknown> {
  const result: Record<string, unknown> = { ...schema };
  if (schema.properties !== undefined) {
    result['properties'] = Object.fromEntries(
      Object.entries(schema.properties).map(([name, property]) => [name, published(property)]),
    );
  }
  if (schema.items !== undefined) result['items'] = published(schema.items);
  if (typeof schema.additionalProperties === 'object') {
    result['additionalProperties'] = published(schema.additionalProperties);
  }
  if (isEmbedded(schema)) {
    result['properties'] = {
      ...(result['properties'] as Record<string, unknown> | undefined),
      metadata: { allOf: [{ $ref: `${META}.ObjectMeta` }] },
    };
  }
  return result;
}

// Custom resources: makes kinds from CustomResourceDefinitions, which the server serves like its own.
// Owns: structural schemas (checking, pruning, defaulting), validation rules, printer columns, the definitions themselves.
// Imports: std, api, cel. Never: the store, HTTP, clocks. Everything here is values in, values out.
// Read next: definition.ts (the object), check-definition.ts, rules.ts (CEL).

export { CLEANUP_FINALIZER, isDefinitionKind, type Definition } from './definition.ts';

const STATUS: Subresource = { name: 'status', verbs: ['get', 'patch', 'update'] };
const SCALE: Subresource = {
  name: 'scale',
  verbs: ['get', 'patch', 'update'],
  group: 'autoscaling',
  version: 'v1',
  kind: 'Scale',
  typeName: 'io.k8s.api.autoscaling.v1.Scale',
};

/** The served versions of an established definition, the preferred first. */
export function kindsOfDefinition(definition: Definition): Kind[] {
  if (!isEstablished(definition)) return [];
  const isGoing = definition.metadata.deletionTimestamp !== undefined;
  // The objects must stay reachable until all of them are removed.
  const served = definition.spec.versions.filter((version) => version.served || (isGoing && version.storage));
  return served
    .toSorted((a, b) => compareVersions(a.name, b.name))
    .map((version) => kindOfVersion(definition, version));
}

/** A kind of any version, served or not, for reading objects as they are stored. */
export function kindOfVersion(definition: Definition, version: DefinitionVersion): Kind {
  const { group, names: wanted, scope } = definition.spec;
  const accepted = definition.status?.acceptedNames;
  const names = accepted !== undefined && accepted.plural !== '' ? accepted : wanted;
  const apiVersion = `${group}/${version.name}`;
  const typeName = `${group.split('.').toReversed().join('.')}.${version.name}.${names.kind}`;
  const hasStatus = version.subresources?.status !== undefined;
  const hasScale = version.subresources?.scale !== undefined;
  const custom = customTypeOf({ definition, version, typeName });
  return {
    group,
    version: version.name,
    apiVersion,
    kind: names.kind,
    listKind: names.listKind ?? `${names.kind}List`,
    resource: names.plural,
    singular: names.singular ?? names.kind.toLowerCase(),
    shortNames: names.shortNames ?? [],
    categories: names.categories ?? [],
    namespaced: scope === 'Namespaced',
    verbs: ALL_VERBS,
    subresources: [...(hasScale ? [SCALE] : []), ...(hasStatus ? [STATUS] : [])],
    typeName,
    storagePrefix: `${group}/${names.plural}/`,
    storedAs: { apiVersion: `${group}/${storageVersionOf(definition)}`, kind: names.kind },
    selectableFields: (version.selectableFields ?? []).map(({ jsonPath }) => jsonPath.replace(/^\./, '')),
    hasStatus,
    generationFields: [],
    allowUnconditionalUpdate: false,
    allowCreateOnUpdate: false,
    columns: columnsOfKind(version),
    cells: (object, nowMs) => custom.cells(object, nowMs),
    custom,
  };
}

const NAME: Column = {
  name: 'Name',
  type: 'string',
  format: 'name',
  description: 'Unique within the namespace; cannot be changed.',
  priority: 0,
};

function columnsOfKind(version: DefinitionVersion): Column[] {
  const given = printerColumns(version.additionalPrinterColumns);
  const columns = given.map(({ name, type, format = '', description = '', priority = 0 }) => {
    return { name, type: type as Column['type'], format, description, priority };
  });
  return [NAME, ...columns];
}

const VERSION = /^v(\d+)(?:(alpha|beta)(\d+))?$/;

/** v10, v2, v1, v11beta2, v10beta3, v3beta1, v12alpha1, foo1, foo10: stable first, newest first. */
export function compareVersions(a: string, b: string): number {
  const [x, y] = [rankOf(a), rankOf(b)];
  if (x === undefined || y === undefined) {
    if (x === undefined && y === undefined) return a < b ? -1 : a > b ? 1 : 0;
    return x === undefined ? 1 : -1;
  }
  return y[0] - x[0] || y[1] - x[1] || y[2] - x[2];
}

function rankOf(version: string): [number, number, number] | undefined {
  const match = VERSION.exec(version);
  if (match === null) return undefined;
  const stage = match[2] === undefined ? 2 : match[2] === 'beta' ? 1 : 0;
  return [stage, Number(match[1]), Number(match[3] ?? 0)];
}
