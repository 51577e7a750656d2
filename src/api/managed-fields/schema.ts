/**
 * The merge schemas for server-side apply, derived from the type table. They say which values are atomic and which have
 * separately owned parts.
 */
import { findTypeSchema, type FieldSchema, type TypeSchema } from '../facts/facts.ts';

export type MergeSchema =
  | { shape: 'leaf' }
  | { shape: 'struct'; type: TypeSchema }
  /**
   * An object with named members. `rest` is the schema of other members, and `always` names the members that exist even when
   * JSON omits them.
   */
  | {
      shape: 'members';
      fields: ReadonlyMap<string, MergeSchema>;
      rest: MergeSchema | undefined;
      always: ReadonlySet<string>;
    }
  /** A value of unknown type. An object's members are owned separately; any other value is atomic. */
  | { shape: 'untyped' }
  | { shape: 'map'; element: MergeSchema }
  | { shape: 'set' }
  | { shape: 'list'; keys: readonly string[]; defaults: Readonly<Record<string, unknown>>; element: MergeSchema };

const LEAF: MergeSchema = { shape: 'leaf' };

/** Structs that one manager owns as a whole (`+structType=atomic` in Kubernetes). */
const ATOMIC_STRUCTS = new Set([
  'io.k8s.api.core.v1.ConfigMapKeySelector',
  'io.k8s.api.core.v1.FileKeySelector',
  'io.k8s.api.core.v1.LocalObjectReference',
  'io.k8s.api.core.v1.NodeSelector',
  'io.k8s.api.core.v1.NodeSelectorTerm',
  'io.k8s.api.core.v1.ObjectFieldSelector',
  'io.k8s.api.core.v1.ObjectReference',
  'io.k8s.api.core.v1.ResourceFieldSelector',
  'io.k8s.api.core.v1.ScopeSelector',
  'io.k8s.api.core.v1.SecretKeySelector',
  'io.k8s.api.core.v1.SecretReference',
  'io.k8s.api.core.v1.TopologySelectorTerm',
  'io.k8s.api.core.v1.TypedLocalObjectReference',
  'io.k8s.api.discovery.v1.EndpointConditions',
  'io.k8s.api.networking.v1.IngressClassParametersReference',
  'io.k8s.api.rbac.v1.RoleRef',
  'io.k8s.api.rbac.v1.Subject',
  'io.k8s.apimachinery.pkg.apis.meta.v1.LabelSelector',
  'io.k8s.apimachinery.pkg.apis.meta.v1.OwnerReference',
]);

/** The schema of a kind, from the type table or from its definition. */
export function mergeSchemaOfKind(kind: { typeName: string; custom?: { managedSchema: MergeSchema } }): MergeSchema {
  return kind.custom?.managedSchema ?? mergeSchemaOfType(kind.typeName);
}

/** The schema of a member of an object. */
export function mergeSchemaOfMember(schema: MergeSchema, key: string): MergeSchema {
  if (schema.shape === 'map') return schema.element;
  if (schema.shape === 'untyped') return schema;
  if (schema.shape === 'members') return schema.fields.get(key) ?? schema.rest ?? LEAF;
  const field = schema.shape === 'struct' ? schema.type.byName.get(key) : undefined;
  return field === undefined ? LEAF : mergeSchemaOfField(field);
}

export function mergeSchemaOfType(typeName: string): MergeSchema {
  const type = ATOMIC_STRUCTS.has(typeName) ? undefined : findTypeSchema(typeName);
  return type === undefined ? LEAF : { shape: 'struct', type };
}

export function mergeSchemaOfField(field: FieldSchema): MergeSchema {
  switch (field.shape) {
    case 'single':
      return mergeSchemaOfType(field.type);
    case 'map':
      return field.mapType === 'atomic' ? LEAF : { shape: 'map', element: mergeSchemaOfType(field.type) };
    case 'mapOfLists':
      return field.mapType === 'atomic' ? LEAF : { shape: 'map', element: LEAF };
    case 'list':
      if (field.listType === 'set') return { shape: 'set' };
      if (field.listType !== 'map') return LEAF;
      return {
        shape: 'list',
        keys: field.mapKeys,
        defaults: keyDefaults(field),
        element: mergeSchemaOfType(field.type),
      };
  }
}

/**
 * Returns true if the field exists in Go even when JSON omits it. Any other field is a pointer, so setting it to an
 * empty value is a change.
 */
function isAlwaysThere(field: FieldSchema): boolean {
  return field.always && (field.shape !== 'single' || findTypeSchema(field.type) !== undefined);
}

/** A field of a struct, in the form that walk.ts needs. */
export interface StructMergeField {
  name: string;
  element: string;
  schema: MergeSchema;
  always: boolean;
}

/** Schemas by type, computed once, since the table of types does not change. */
const MEMBERS = new WeakMap<TypeSchema, readonly StructMergeField[]>();

export function structMergeFields(type: TypeSchema): readonly StructMergeField[] {
  let members = MEMBERS.get(type);
  if (members === undefined) {
    members = type.fields.map((field) => ({
      name: field.name,
      element: `f:${field.name}`,
      schema: mergeSchemaOfField(field),
      always: isAlwaysThere(field),
    }));
    MEMBERS.set(type, members);
  }
  return members;
}

/**
 * Returns the defaults of a list's key fields, which apply if an item omits them. For example, a port's `protocol` is
 * TCP.
 */
function keyDefaults(field: FieldSchema): Record<string, unknown> {
  const type = findTypeSchema(field.type);
  const defaults: Record<string, unknown> = {};
  for (const key of field.mapKeys) {
    const value = type?.byName.get(key)?.default;
    if (value !== undefined) defaults[key] = value;
  }
  return defaults;
}
