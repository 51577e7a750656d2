/**
 * The merge schemas for server-side apply, derived from the type table. They say which values are atomic and which have
 * separately owned parts.
 */
import { findType, type FieldFacts, type TypeFacts } from '../facts/facts.ts';

export type Schema =
  | { shape: 'leaf' }
  | { shape: 'struct'; type: TypeFacts }
  /**
   * An object with named members. `rest` is the schema of other members, and `always` names the members that exist even when
   * JSON omits them.
   */
  | {
      shape: 'members';
      fields: ReadonlyMap<string, Schema>;
      rest: Schema | undefined;
      always: ReadonlySet<string>;
    }
  /** A value of unknown type. An object's members are owned separately; any other value is atomic. */
  | { shape: 'untyped' }
  | { shape: 'map'; element: Schema }
  | { shape: 'set' }
  | { shape: 'list'; keys: readonly string[]; defaults: Readonly<Record<string, unknown>>; element: Schema };

const LEAF: Schema = { shape: 'leaf' };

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
export function schemaOfKind(kind: { typeName: string; custom?: { managedSchema: Schema } }): Schema {
  return kind.custom?.managedSchema ?? schemaOfType(kind.typeName);
}

/** The schema of a member of an object. */
export function schemaOfMember(schema: Schema, key: string): Schema {
  if (schema.shape === 'map') return schema.element;
  if (schema.shape === 'untyped') return schema;
  if (schema.shape === 'members') return schema.fields.get(key) ?? schema.rest ?? LEAF;
  const field = schema.shape === 'struct' ? schema.type.byName.get(key) : undefined;
  return field === undefined ? LEAF : schemaOfField(field);
}

export function schemaOfType(typeName: string): Schema {
  const type = ATOMIC_STRUCTS.has(typeName) ? undefined : findType(typeName);
  return type === undefined ? LEAF : { shape: 'struct', type };
}

export function schemaOfField(field: FieldFacts): Schema {
  switch (field.shape) {
    case 'single':
      return schemaOfType(field.type);
    case 'map':
      return field.mapType === 'atomic' ? LEAF : { shape: 'map', element: schemaOfType(field.type) };
    case 'mapOfLists':
      return field.mapType === 'atomic' ? LEAF : { shape: 'map', element: LEAF };
    case 'list':
      if (field.listType === 'set') return { shape: 'set' };
      if (field.listType !== 'map') return LEAF;
      return { shape: 'list', keys: field.mapKeys, defaults: keyDefaults(field), element: schemaOfType(field.type) };
  }
}

/**
 * Returns true if the field exists even when JSON omits it. The other fields are pointers, for which adding an empty
 * value is a change.
 */
function isAlwaysThere(field: FieldFacts): boolean {
  return field.always && (field.shape !== 'single' || findType(field.type) !== undefined);
}

/** A field of a struct, in the form that walk.ts needs. */
export interface Member {
  name: string;
  element: string;
  schema: Schema;
  always: boolean;
}

/** Schemas by type, computed once, since the table of types does not change. */
const MEMBERS = new WeakMap<TypeFacts, readonly Member[]>();

export function membersOf(type: TypeFacts): readonly Member[] {
  let members = MEMBERS.get(type);
  if (members === undefined) {
    members = type.fields.map((field) => ({
      name: field.name,
      element: `f:${field.name}`,
      schema: schemaOfField(field),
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
function keyDefaults(field: FieldFacts): Record<string, unknown> {
  const type = findType(field.type);
  const defaults: Record<string, unknown> = {};
  for (const key of field.mapKeys) {
    const value = type?.byName.get(key)?.default;
    if (value !== undefined) defaults[key] = value;
  }
  return defaults;
}
