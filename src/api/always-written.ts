/**
 * Adds the fields that Kubernetes always serializes, even when they are empty. Typed clients reject an Event without
 * `eventTime`, and read `status.replicas` without a check. The type schemas mark these fields. Like defaulting, this
 * runs on every write; reads pass stored bytes through.
 */
import { isRecord } from '#src/base/is-record.ts';
import { type FieldSchema, findTypeSchema, jsonFieldsOfType } from './facts/facts.ts';
import { deepCopy, deepEqual } from './object.ts';
import { formatQuantity, isQuantity, parseQuantity } from './quantity.ts';

type Json = Record<string, unknown>;

interface Member {
  name: string;
  /**
   * Creates the field's empty value. If undefined, the field may be absent, and only the fields inside it are filled
   * in.
   */
  empty: (() => unknown) | undefined;
  /** The value that the field implies when it is absent. */
  implied: string | undefined;
  hasQuantities: boolean;
  shape: FieldSchema['shape'];
  /** The full type name of the field's struct; undefined for a leaf field. */
  below: string | undefined;
}

/**
 * Default values that earlier releases stored for absent fields, although Kubernetes does not. Stored objects keep
 * these values, so any comparison of two specs must treat an absent field and its default as equal. Otherwise the next
 * apply of an unchanged manifest would restart Pods, or be rejected.
 */
const IMPLIED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'io.k8s.api.core.v1.TopologySpreadConstraint': { nodeAffinityPolicy: 'Honor', nodeTaintsPolicy: 'Ignore' },
  'io.k8s.api.core.v1.TypedLocalObjectReference': { apiGroup: '' },
  'io.k8s.api.core.v1.TypedObjectReference': { apiGroup: '' },
};

const PLANS = new Map<string, readonly Member[]>();

/**
 * Adds the always-serialized fields to `object` in place, and keeps existing values. If `only` is 'structs', it adds
 * only the struct fields, which always exist in Go and which defaulting descends into.
 */
export function addAlwaysSerializedFields(typeName: string, object: unknown, only?: 'structs'): void {
  if (findTypeSchema(typeName) !== undefined && isRecord(object)) write(planOf(typeName), object, only);
}

/**
 * Returns a copy with the values that its absent fields imply, and with quantities in their shortest form, which is how earlier
 * releases stored all of them. It is for comparisons and hashes, and is never stored.
 */
export function withImpliedValues<T>(typeName: string, object: T): T {
  const copy = deepCopy(object);
  if (findTypeSchema(typeName) !== undefined && isRecord(copy)) write(planOf(typeName), copy, 'implied');
  return copy;
}

/** Returns true if two objects are semantically equal, even if one of them omits empty fields or implied values. */
export function isSemanticallyEqual(typeName: string, a: unknown, b: unknown): boolean {
  if (deepEqual(a, b)) return true;
  const left = withImpliedValues(typeName, a);
  const right = withImpliedValues(typeName, b);
  addAlwaysSerializedFields(typeName, left);
  addAlwaysSerializedFields(typeName, right);
  return deepEqual(left, right);
}

function write(plan: readonly Member[], object: Json, only?: 'structs' | 'implied'): void {
  for (const { name, empty, implied, hasQuantities, shape, below } of plan) {
    let value = object[name];
    if (value === undefined) {
      if (only === 'implied') {
        if (implied !== undefined) object[name] = implied;
        continue;
      }
      if (empty === undefined || (only === 'structs' && (below === undefined || shape !== 'single'))) continue;
      value = empty();
      object[name] = value;
    }
    if (hasQuantities && only === 'implied') object[name] = shortened(value);
    if (below === undefined || typeof value !== 'object' || value === null) continue;
    if (shape === 'single') write(planOf(below), value as Json, only);
    else for (const item of Object.values(value)) if (isRecord(item)) write(planOf(below), item, only);
  }
}

function shortened(value: unknown): unknown {
  if (typeof value === 'string') return isQuantity(value) ? formatQuantity(parseQuantity(value)) : value;
  if (Array.isArray(value)) return value.map(shortened);
  if (isRecord(value)) for (const key of Object.keys(value)) value[key] = shortened(value[key]);
  return value;
}

function planOf(typeName: string): readonly Member[] {
  let plan = PLANS.get(typeName);
  if (plan === undefined) {
    plan = jsonFieldsOfType(typeName).flatMap((field): Member[] => {
      const { name, shape, type } = field;
      const below = findTypeSchema(type) === undefined ? undefined : type;
      const implied = IMPLIED[typeName]?.[name];
      const empty = field.always && implied === undefined ? emptyOf(field) : undefined;
      const hasQuantities = type === 'Quantity';
      const isPlain = (empty ?? implied ?? below) === undefined && !hasQuantities;
      return isPlain ? [] : [{ name, empty, implied, hasQuantities, shape, below }];
    });
    PLANS.set(typeName, plan);
  }
  return plan;
}

/** Returns a factory for a field's empty value. Lists and maps are empty where Go writes null, as in decode.ts. */
function emptyOf({ shape, type }: FieldSchema): (() => unknown) | undefined {
  if (shape === 'list') return () => [];
  if (shape !== 'single') return () => ({ __proto__: null });
  if (findTypeSchema(type) !== undefined) return () => ({});
  const value = EMPTY_SCALARS[type];
  return value === undefined ? undefined : () => value;
}

const EMPTY_SCALARS: Record<string, unknown> = {
  string: '',
  boolean: false,
  int32: 0,
  int64: 0,
  double: 0,
  IntOrString: 0,
  Quantity: '0',
  Time: null,
  MicroTime: null,
};
