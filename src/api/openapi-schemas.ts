/** Component schemas of an OpenAPI v3 document, from the type table. */
import { findTypeSchema, requireTypeSchema, type FieldSchema, type TypeSchema } from './facts/facts.ts';
import { BUILT_IN_KINDS, splitApiVersion, typeNameOf, type ApiKind } from './kinds.ts';

/** The description of a type (field '') or a field; undefined when there is none. */
export type FieldDescriptionLookup = (typeName: string, field: string) => string | undefined;

type Schema = Record<string, unknown>;

const META = 'io.k8s.apimachinery.pkg.apis.meta.v1';
const QUANTITY = 'io.k8s.apimachinery.pkg.api.resource.Quantity';
const INT_OR_STRING = 'io.k8s.apimachinery.pkg.util.intstr.IntOrString';
const RAW_EXTENSION = 'io.k8s.apimachinery.pkg.runtime.RawExtension';
const CUSTOM_SCHEMA = 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps';
const ANY_JSON = 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSON';

/** Leaf types that are components of their own, as in the documents of Kubernetes. */
const NAMED_SCALARS: Record<string, { name: string; schema: Schema }> = {
  Quantity: { name: QUANTITY, schema: { oneOf: [{ type: 'string' }, { type: 'number' }] } },
  IntOrString: {
    name: INT_OR_STRING,
    schema: { oneOf: [{ type: 'integer' }, { type: 'string' }], format: 'int-or-string' },
  },
  Time: { name: `${META}.Time`, schema: { type: 'string', format: 'date-time' } },
  MicroTime: { name: `${META}.MicroTime`, schema: { type: 'string', format: 'date-time' } },
  Duration: { name: `${META}.Duration`, schema: { type: 'string' } },
  RawExtension: { name: RAW_EXTENSION, schema: { type: 'object' } },
  FieldsV1: { name: `${META}.FieldsV1`, schema: { type: 'object' } },
};

const SCALAR_COMPONENTS: ReadonlyMap<string, Schema> = new Map([
  ...Object.values(NAMED_SCALARS).map(({ name, schema }) => [name, schema] as const),
  [ANY_JSON, {}],
]);

const SCALARS: Record<string, Schema> = {
  string: { type: 'string' },
  bytes: { type: 'string', format: 'byte' },
  boolean: { type: 'boolean' },
  int32: { type: 'integer', format: 'int32' },
  int64: { type: 'integer', format: 'int64' },
  double: { type: 'number', format: 'double' },
};

/** All types that the kinds, their lists and subresources use, by full name, sorted. */
export function openApiSchemasOfKinds(
  kinds: readonly ApiKind[],
  describe: FieldDescriptionLookup,
): Record<string, Schema> {
  return Object.fromEntries(openApiSchemaItems(kinds, describe));
}

/** Yields the OpenAPI component schemas one at a time, building each on demand. */
export function* openApiSchemaItems(
  kinds: readonly ApiKind[],
  describe: FieldDescriptionLookup,
): Generator<[name: string, schema: Schema]> {
  const makers = new Map<string, () => Schema>();
  for (const kind of kinds) {
    for (const [name, schema] of Object.entries(kind.custom?.openApi() ?? {})) makers.set(name, () => schema as Schema);
  }
  const used = kinds.flatMap((kind) => [
    ...(kind.custom === undefined
      ? [kind.typeName, ...(kind.verbs.includes('list') ? [`${kind.typeName}List`] : [])]
      : [`${META}.ObjectMeta`, `${META}.ListMeta`]),
    ...kind.subresources.flatMap((subresource) => subresource.typeName ?? []),
  ]);
  const always = ['APIResourceList', 'DeleteOptions', 'Patch', 'Status', 'WatchEvent'].map((name) => `${META}.${name}`);
  yield* itemsOf(makers, [...used, ...always], describe);
}

/** Returns the OpenAPI schemas of the given types and of all types that they use. */
export function openApiSchemasOfTypes(
  names: readonly string[],
  describe: FieldDescriptionLookup,
): Record<string, Schema> {
  return Object.fromEntries(itemsOf(new Map(), [...names], describe));
}

function* itemsOf(
  makers: Map<string, () => Schema>,
  queue: string[],
  describe: FieldDescriptionLookup,
): Generator<[name: string, schema: Schema]> {
  for (let name = queue.pop(); name !== undefined; name = queue.pop()) {
    if (makers.has(name)) continue;
    const scalar = SCALAR_COMPONENTS.get(name);
    const component = name;
    if (scalar !== undefined) makers.set(name, () => described(scalar, describe(component, '')));
    else if (name === `${META}.Patch`)
      makers.set(name, () => ({ type: 'object', description: 'A change to an object.' }));
    else {
      const type = requireTypeSchema(name);
      makers.set(name, () => structSchema(type, describe));
      for (const field of type.fields) {
        const used = componentOf(field, type);
        if (used !== undefined && !makers.has(used)) queue.push(used);
      }
    }
  }
  for (const [name, make] of [...makers].sort(([a], [b]) => (a < b ? -1 : 1))) yield [name, make()];
}

function described(schema: Schema, description: string | undefined): Schema {
  return description === undefined ? schema : { description, ...schema };
}

/** The component that describes a type; undefined for plain leaf types. */
function componentName(type: string): string | undefined {
  return NAMED_SCALARS[type]?.name ?? (findTypeSchema(type) === undefined ? undefined : type);
}

/**
 * Returns a field's component. In a custom resource schema a RawExtension field may hold any JSON value; a default may
 * be a number, for example.
 */
function componentOf(field: FieldSchema, { name }: Pick<TypeSchema, 'name'>): string | undefined {
  return field.type === 'RawExtension' && name === CUSTOM_SCHEMA ? ANY_JSON : componentName(field.type);
}

function structSchema(type: TypeSchema, describe: FieldDescriptionLookup): Schema {
  const properties: Record<string, Schema> = {};
  for (const field of [...type.fields].sort((a, b) => (a.name < b.name ? -1 : 1))) {
    // A field without its own description uses the description of its type.
    const own = describe(type.name, field.name);
    const component = componentOf(field, type);
    const used = own === undefined && field.shape === 'single' ? component : undefined;
    properties[field.name] =
      used === undefined
        ? fieldSchema(field, component, own)
        : plainReference(fieldSchema(field, component, describe(used, '')));
  }
  const required = type.fields.filter((field) => field.required).map((field) => field.name);
  const schema: Schema = { type: 'object', properties };
  if (required.length > 0) schema['required'] = required;
  const kinds = groupVersionKinds(type.name);
  if (kinds.length > 0) schema['x-kubernetes-group-version-kind'] = kinds;
  return described(schema, describe(type.name, ''));
}

/**
 * Replaces an `allOf` wrapper by a plain reference. With `allOf`, `kubectl explain` prints both the field's and the
 * type's description, which are the same here. With a plain reference it prints only the type's description, but still
 * shows the field's description in the field list.
 */
function plainReference(schema: Schema): Schema {
  const { allOf, ...rest } = schema as { allOf?: Schema[] };
  return allOf === undefined || 'default' in rest ? schema : { ...rest, ...allOf[0] };
}

const API_VERSIONS: ReadonlySet<string> = new Set(BUILT_IN_KINDS.map(({ apiVersion }) => apiVersion));
const packageOf = (typeName: string): string => typeName.slice(0, typeName.lastIndexOf('.'));
/**
 * The API versions of each type package. Trying all versions for each type would take a quarter of the documents'
 * generation time.
 */
const API_VERSIONS_OF: ReadonlyMap<string, ReadonlySet<string>> = new Map([
  ...BUILT_IN_KINDS.map(({ typeName, apiVersion }) => [packageOf(typeName), new Set([apiVersion])] as const),
  [META, API_VERSIONS],
]);

/** The kinds that have this type; DeleteOptions and Status are a kind in every group. */
function groupVersionKinds(typeName: string): Schema[] {
  const kind = typeName.slice(typeName.lastIndexOf('.') + 1);
  const found: Schema[] = [];
  for (const apiVersion of API_VERSIONS_OF.get(packageOf(typeName)) ?? []) {
    if (typeNameOf(apiVersion, kind) === typeName) found.push({ ...splitApiVersion(apiVersion), kind });
  }
  return found;
}

function fieldSchema(field: FieldSchema, component: string | undefined, description: string | undefined): Schema {
  const extensions: Schema = {};
  if (field.listType !== undefined) extensions['x-kubernetes-list-type'] = field.listType;
  if (field.mapKeys.length > 0) extensions['x-kubernetes-list-map-keys'] = field.mapKeys;
  if (field.mapType !== undefined) extensions['x-kubernetes-map-type'] = field.mapType;
  if (field.mergeKey !== undefined) extensions['x-kubernetes-patch-merge-key'] = field.mergeKey;
  if (field.patchStrategy !== undefined) extensions['x-kubernetes-patch-strategy'] = field.patchStrategy;
  const schema = { ...shapeSchema(field, component), ...extensions };
  return described(schema, description);
}

function shapeSchema(field: FieldSchema, component: string | undefined): Schema {
  if (field.shape === 'single') return valueSchema(field, component, false);
  const value = valueSchema(field, component, true);
  if (field.shape === 'list') return { type: 'array', items: value };
  const additionalProperties = field.shape === 'map' ? value : { type: 'array', items: value };
  return { type: 'object', additionalProperties };
}

function valueSchema(field: FieldSchema, component: string | undefined, isItem: boolean): Schema {
  const fallback = defaultOf(field, isItem);
  if (component !== undefined) {
    // OpenAPI 3.0 needs an `allOf` around a reference that has other keywords next to it.
    return { allOf: [{ $ref: `#/components/schemas/${component}` }], ...fallback };
  }
  const schema: Schema = { ...SCALARS[field.type], ...fallback };
  if (field.enum !== undefined) schema['enum'] = field.enum;
  return schema;
}

/**
 * Returns the `default` keyword that Kubernetes publishes for a field. A primitive field that is always serialized has
 * its zero value as the default.
 */
function defaultOf(field: FieldSchema, isItem: boolean): Schema {
  if (field.default !== undefined) return { default: field.default };
  if (!isItem && (field.omitEmpty || field.pointer)) return {};
  if (field.type === 'string') return { default: '' };
  if (field.type === 'boolean') return { default: false };
  if (field.type === 'int32' || field.type === 'int64') return { default: 0 };
  // A struct in a field may be a pointer in Go, which has no default; a struct in a list never is.
  return isItem && findTypeSchema(field.type) !== undefined ? { default: {} } : {};
}
