/**
 * The shape that all API objects share, and small functions on it: conditions, owners, comparison and copies. The types
 * of the kinds are in objects/.
 */

export interface OwnerReference {
  apiVersion: string;
  kind: string;
  name: string;
  uid: string;
  controller?: boolean;
  blockOwnerDeletion?: boolean;
}

export interface ManagedFieldsEntry {
  manager?: string;
  operation?: string;
  apiVersion?: string;
  time?: string;
  fieldsType?: string;
  fieldsV1?: Record<string, unknown>;
  subresource?: string;
}

export interface ObjectMeta {
  name?: string;
  generateName?: string;
  namespace?: string;
  uid?: string;
  resourceVersion?: string;
  generation?: number;
  /** RFC 3339, whole seconds, UTC (`2026-11-23T09:00:00Z`). */
  creationTimestamp?: string;
  deletionTimestamp?: string;
  deletionGracePeriodSeconds?: number;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
  ownerReferences?: OwnerReference[];
  finalizers?: string[];
  managedFields?: ManagedFieldsEntry[];
  selfLink?: string;
}

export interface KubeObject {
  apiVersion?: string;
  kind?: string;
  metadata?: ObjectMeta;
}

export interface ObjectList<T extends KubeObject = KubeObject> {
  apiVersion?: string;
  kind?: string;
  metadata: { resourceVersion?: string; continue?: string; remainingItemCount?: number };
  items: T[];
}

export interface ConditionLike {
  type: string;
  status: string;
  reason?: string;
  message?: string;
  lastTransitionTime?: string;
}

/**
 * Deep equality of JSON values. The order of keys and the prototype do not matter, and an undefined member equals an absent
 * one.
 */
export function deepEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  if (Array.isArray(a) || Array.isArray(b)) {
    if (!Array.isArray(a) || !Array.isArray(b) || a.length !== b.length) return false;
    return a.every((item, index) => deepEqual(item, b[index]));
  }
  return equalBut(a, b);
}

/** `deepEqual` of two objects, except for these members. */
export function equalBut(a: object, b: object, ignored?: ReadonlySet<string>): boolean {
  const left = a as Record<string, unknown>;
  const right = b as Record<string, unknown>;
  for (const key of Object.keys(left)) {
    if (left[key] === undefined || ignored?.has(key) === true) continue;
    if (!Object.hasOwn(right, key) || !deepEqual(left[key], right[key])) return false;
  }
  for (const key of Object.keys(right)) {
    if (right[key] === undefined || ignored?.has(key) === true) continue;
    if (!Object.hasOwn(left, key) || left[key] === undefined) return false;
  }
  return true;
}

/** A deep copy of a JSON value; each object keeps its prototype, or has none. */
export function deepCopy<T>(value: T): T {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(deepCopy) as T;
  // Start with a spread: V8 copies all members at once, and makes `__proto__` an own member if the object has it.
  const hasPrototype = Object.getPrototypeOf(value) !== null;
  const copy = (hasPrototype ? { ...value } : { __proto__: null, ...value }) as Record<string, unknown>;
  for (const key of Object.keys(copy)) {
    const member = copy[key];
    if (typeof member === 'object' && member !== null) copy[key] = deepCopy(member);
  }
  return copy as T;
}

export function findCondition<T extends ConditionLike>(
  conditions: readonly T[] | undefined,
  type: string,
): T | undefined {
  return conditions?.find((condition) => condition.type === type);
}

export function isConditionTrue(conditions: readonly ConditionLike[] | undefined, type: string): boolean {
  return findCondition(conditions, type)?.status === 'True';
}

/**
 * Returns the list with this condition set, or the same list if nothing changed. lastTransitionTime is set to `now`
 * (RFC 3339) only when the status changes.
 */
export function withCondition<T extends ConditionLike>(
  conditions: readonly T[] | undefined,
  condition: T,
  now: string,
): T[] {
  const list = [...(conditions ?? [])];
  const index = list.findIndex((known) => known.type === condition.type);
  const before = list[index];
  const lastTransitionTime = before?.status === condition.status ? (before.lastTransitionTime ?? now) : now;
  const after: T = { ...condition, lastTransitionTime };
  if (before === undefined) list.push(after);
  else if (deepEqual(before, after)) return conditions as T[];
  else list[index] = after;
  return list;
}

/** The owner reference with `controller: true`. */
export function controllerOf(object: KubeObject): OwnerReference | undefined {
  return object.metadata?.ownerReferences?.find((reference) => reference.controller === true);
}

/** Builds the controller owner reference for an object that `owner` creates. */
export function controllerReference(owner: KubeObject & { apiVersion: string; kind: string }): OwnerReference {
  return {
    apiVersion: owner.apiVersion,
    kind: owner.kind,
    name: owner.metadata?.name ?? '',
    uid: owner.metadata?.uid ?? '',
    controller: true,
    blockOwnerDeletion: true,
  };
}

const newest = { second: Number.NaN, text: '' };

/** RFC 3339 in whole seconds, as creationTimestamp is written. */
export function formatTime(ms: number): string {
  // Cache the text of the last second, because thousands of objects may be written within one second.
  const second = Math.floor(ms / 1000);
  if (second !== newest.second) {
    newest.text = `${new Date(ms).toISOString().slice(0, 19)}Z`;
    newest.second = second;
  }
  return newest.text;
}

/** RFC 3339 with six digits, as Lease times are written. */
export function formatMicroTime(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 23)}000Z`;
}
