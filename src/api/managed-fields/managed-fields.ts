/**
 * Tracks which manager owns which field (KEP-555, KEP-2155): server-side apply, and the managedFields of all other
 * writes.
 * Owns: metadata.managedFields.
 * Imports: the table of type schemas. Pure: time comes from the caller.
 * Read next: field-set.ts (sets of paths), schema.ts (which values are atomic), walk.ts (fields, difference, merge).
 */
import { parseStrictJson } from '#src/base/strict-json.ts';
import { decodeObjectOfKind } from '../decode.ts';
import { fieldPathsIgnoredOnWrite, subresourceWritablePaths } from '../writable-fields.ts';
import type { ApiKind } from '../kind.ts';
import { deepEqual, type KubeObject, type ManagedFieldsEntry } from '../object.ts';
import {
  fieldSetDifference,
  emptyFieldSet,
  equalFieldSets,
  fromFieldsV1,
  insertFieldPath,
  fieldSetIntersection,
  isEmptyFieldSet,
  fieldSetsOverlap,
  toFieldsV1,
  fieldSetUnion,
  withinFieldSubtrees,
  withoutFieldSubtrees,
  fieldSetPaths,
  formatFieldPath,
  type FieldSet,
  type FieldsV1,
} from './field-set.ts';
import { mergeSchemaOfKind, type MergeSchema } from './schema.ts';
import { diffFieldSets, fieldSetOfValue, mergeAppliedValue, removeFields, withParentFields } from './walk.ts';
import { LAST_APPLIED_ANNOTATION } from '../well-known.ts';
import { ApiError, type StatusCause } from '../api-error.ts';

/** The maximum number of Update entries per object. Beyond it the oldest are merged into one, as in Kubernetes. */
const UPDATE_MANAGERS_MAX = 10;
const ANCIENT_MANAGER = 'ancient-changes';
const BEFORE_FIRST_APPLY = 'before-first-apply';
export const FIELD_MANAGER_LENGTH_MAX = 128;

export interface FieldManagerIdentity {
  manager: string;
  /** The subresource that is written; '' for the object itself. */
  subresource: string;
  /** The time of the write, in RFC 3339 with whole seconds. */
  time: string;
}

interface ManagedHead {
  manager: string;
  operation: 'Apply' | 'Update';
  apiVersion: string;
  subresource: string;
  time: string;
}

interface Managed extends ManagedHead {
  set: FieldSet;
}

type Json = Record<string, unknown>;

/** Fields that the system sets, and that no manager owns. */
const SYSTEM_FIELDS = setOf(
  ['f:apiVersion'],
  ['f:kind'],
  ['f:metadata', 'f:name'],
  ['f:metadata', 'f:namespace'],
  ['f:metadata', 'f:creationTimestamp'],
  ['f:metadata', 'f:selfLink'],
  ['f:metadata', 'f:uid'],
  ['f:metadata', 'f:generation'],
  ['f:metadata', 'f:managedFields'],
  ['f:metadata', 'f:resourceVersion'],
);

const METADATA = setOf(['f:metadata']);

/** Caches, per kind and subresource, the function that removes the fields that cannot be owned. */
const OWNABLE = new WeakMap<ApiKind, Map<string, (set: FieldSet) => FieldSet>>();

function setOf(...paths: string[][]): FieldSet {
  const set = emptyFieldSet();
  for (const path of paths) insertFieldPath(set, path);
  return set;
}

/**
 * Returns the managedFields that a non-apply write sets explicitly, as kubectl, Argo CD and Flux do to hand fields over
 * to another manager. An empty list, or a list with one empty entry, clears managedFields. Returns undefined if the
 * write leaves managedFields unchanged, as with clients that do not know the field.
 */
export function explicitlySetManagedFields(sent: ManagedFieldsEntry[] | undefined): ManagedFieldsEntry[] | undefined {
  if (sent === undefined) return undefined;
  if (sent.length === 0 || (sent.length === 1 && Object.keys(sent[0] ?? {}).length === 0)) return [];
  const isWhole = sent.every(({ apiVersion, fieldsType }) => (apiVersion ?? '') !== '' && fieldsType === 'FieldsV1');
  const entries = read({ metadata: { managedFields: sent } });
  return isWhole && entries.length === sent.length ? written(entries) : undefined;
}

/** Computes an object's managedFields after a write that is not an apply. `live` is undefined for a create. */
export function managedFieldsAfterUpdate(
  kind: ApiKind,
  live: KubeObject | undefined,
  object: KubeObject,
  writer: FieldManagerIdentity,
): ManagedFieldsEntry[] {
  return beginManagedFieldsUpdate(kind, live, object, writer)();
}

/** Like `managedFieldsAfterUpdate`, but in two stages of about equal duration, between which other work may run. */
export function beginManagedFieldsUpdate(
  kind: ApiKind,
  live: KubeObject | undefined,
  object: KubeObject,
  writer: FieldManagerIdentity,
): () => ManagedFieldsEntry[] {
  const changes = diffFieldSets(plain(live), plain(object), mergeSchemaOfKind(kind));
  const changed = strip(fieldSetUnion(changes.added, changes.modified), kind, writer);
  const removed = changes.removed;
  return () => {
    const before = StoredEntry.allOf(live);
    // The object's managedFields were removed, so no entries are written until the next apply.
    if (live !== undefined && before.length === 0) return [];
    const own = {
      manager: writer.manager,
      operation: 'Update' as const,
      apiVersion: kind.apiVersion,
      subresource: writer.subresource,
    };
    const others = before.filter((entry) => !isSame(entry, own)).map((entry) => entry.without(changed, removed));
    const mine = before.find((entry) => isSame(entry, own));
    const set = fieldSetUnion(fieldSetDifference(mine?.set ?? emptyFieldSet(), removed), changed);
    const time = mine !== undefined && equalFieldSets(mine.set, set) ? mine.time : writer.time;
    const all = [...others, { ...own, time, set }];
    return written(capped(all.filter((entry) => !isEmptyEntry(entry))));
  };
}

/**
 * Server-side apply: returns the merged object with its entries, or `live` itself when nothing changes.
 * @throws ApiError 409 with a cause for each field that others manage, unless `force`.
 */
export function serverSideApply(
  kind: ApiKind,
  live: KubeObject | undefined,
  config: KubeObject,
  writer: FieldManagerIdentity & { force: boolean },
): KubeObject {
  const schema = mergeSchemaOfKind(kind);
  const own = {
    manager: writer.manager,
    operation: 'Apply',
    apiVersion: kind.apiVersion,
    subresource: writer.subresource,
  };
  const before = read(live);
  if (live !== undefined && before.length === 0) before.push(...beforeFirstApply(kind, live, schema, writer));
  const earlier = before.find((entry) => isSame(entry, own));
  // Remove the fields that cannot be owned from the manager's previous entry. An earlier release may have recorded such
  // fields, and they must not be pruned.
  const last = earlier && { ...earlier, set: strip(earlier.set, kind, writer) };
  const applied: Managed = {
    ...own,
    operation: 'Apply',
    time: writer.time,
    set: strip(fieldSetOfValue(plain(config), schema), kind, writer),
  };
  const others = before.filter((entry) => !isSame(entry, own));
  const merged = mergeAppliedValue(plain(live), plain(config), schema);
  const pruned = prune({ merged, last: last?.set, managers: [...others, applied], schema }) as Json;
  const changes = diffFieldSets(plain(live), pruned, schema);
  const changed = strip(fieldSetUnion(changes.added, changes.modified), kind, writer);
  const removed = strip(changes.removed, kind, writer);
  const allowed = writer.manager === 'kubectl' ? lastAppliedFields(kind, live, schema) : emptyFieldSet();
  const conflicts = others
    .map((entry) => ({ entry, fields: fieldSetDifference(fieldSetIntersection(entry.set, changed), allowed) }))
    .filter(({ fields }) => !isEmptyFieldSet(fields));
  if (conflicts.length > 0 && !writer.force) throw conflictOf(conflicts);
  const entries = [
    ...others.map((entry) => ({ ...entry, set: fieldSetDifference(fieldSetDifference(entry.set, changed), removed) })),
    last !== undefined && equalFieldSets(last.set, applied.set) ? { ...applied, time: last.time } : applied,
  ].filter((entry) => !isEmptyFieldSet(entry.set));
  const managedFields = written(entries);
  const result = pruned as unknown as KubeObject;
  if (live !== undefined && deepEqual(plain(live), pruned) && deepEqual(live.metadata?.managedFields, managedFields))
    return live;
  result.metadata = { ...result.metadata, managedFields };
  return result;
}

/**
 * Returns the entries that own the field at `path`, rewritten for a view of the object in which the field has the path
 * `shown`.
 */
export function managersOfField(
  object: KubeObject,
  path: readonly string[],
  shown: { apiVersion: string; path: readonly string[] },
): ManagedFieldsEntry[] {
  const owners = read(object).filter(({ set }) => !isEmptyFieldSet(fieldSetIntersection(set, setOfNames([path]))));
  return written(owners.map((entry) => ({ ...entry, apiVersion: shown.apiVersion, set: setOfNames([shown.path]) })));
}

/** Returns the object without its managedFields, which no manager owns. */
function plain(object: KubeObject | undefined): Json | undefined {
  if (object === undefined) return undefined;
  const { managedFields: _ignored, ...metadata } = object.metadata ?? {};
  return { ...(object as unknown as Json), metadata };
}

function read(object: KubeObject | undefined): Managed[] {
  const entries: Managed[] = [];
  for (const entry of object?.metadata?.managedFields ?? []) {
    const set = fromFieldsV1(entry.fieldsV1 ?? {});
    const head = headOf(entry);
    if (set !== undefined && head !== undefined) entries.push({ ...head, set });
  }
  return entries;
}

function headOf({ manager, operation, apiVersion, subresource, time }: ManagedFieldsEntry): ManagedHead | undefined {
  if (operation !== 'Apply' && operation !== 'Update') return undefined;
  return {
    manager: manager ?? '',
    operation,
    apiVersion: apiVersion ?? '',
    subresource: subresource ?? '',
    time: time ?? '',
  };
}

/**
 * A stored managedFields entry. Its field set is parsed only when a write touches its fields, since parsing is most of
 * the cost.
 */
class StoredEntry implements Managed {
  readonly manager: string;
  readonly operation: 'Apply' | 'Update';
  readonly apiVersion: string;
  readonly subresource: string;
  readonly time: string;
  readonly fieldsV1: FieldsV1;
  #set: FieldSet | undefined;

  constructor({ manager, operation, apiVersion, subresource, time }: ManagedHead, fieldsV1: FieldsV1) {
    this.manager = manager;
    this.operation = operation;
    this.apiVersion = apiVersion;
    this.subresource = subresource;
    this.time = time;
    this.fieldsV1 = fieldsV1;
  }

  static allOf(object: KubeObject | undefined): StoredEntry[] {
    const entries: StoredEntry[] = [];
    for (const entry of object?.metadata?.managedFields ?? []) {
      const head = headOf(entry);
      if (head !== undefined) entries.push(new StoredEntry(head, entry.fieldsV1 ?? {}));
    }
    return entries;
  }

  get set(): FieldSet {
    this.#set ??= fromFieldsV1(this.fieldsV1) ?? emptyFieldSet();
    return this.#set;
  }

  /** Returns this managedFields entry without the fields that other managers have written or removed. */
  without(changed: FieldSet, removed: FieldSet): Managed {
    if (!fieldSetsOverlap(this.fieldsV1, changed) && !fieldSetsOverlap(this.fieldsV1, removed)) return this;
    const { manager, operation, apiVersion, subresource, time } = this;
    const set = fieldSetDifference(fieldSetDifference(this.set, changed), removed);
    return { manager, operation, apiVersion, subresource, time, set };
  }
}

function isEmptyEntry(entry: Managed): boolean {
  return entry instanceof StoredEntry ? Object.keys(entry.fieldsV1).length === 0 : isEmptyFieldSet(entry.set);
}

/** Serializes the entries, with applies first and then by time and name, as in Kubernetes. */
function written(entries: readonly Managed[]): ManagedFieldsEntry[] {
  const order = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);
  return entries
    .toSorted(
      (a, b) =>
        order(a.operation, b.operation) ||
        order(a.time, b.time) ||
        order(a.manager, b.manager) ||
        order(a.apiVersion, b.apiVersion) ||
        order(a.subresource, b.subresource),
    )
    .map((entry) => {
      const { manager, operation, apiVersion, subresource, time } = entry;
      return {
        manager,
        operation,
        apiVersion,
        ...(time === '' ? {} : { time }),
        fieldsType: 'FieldsV1',
        fieldsV1: entry instanceof StoredEntry ? entry.fieldsV1 : toFieldsV1(entry.set),
        ...(subresource === '' ? {} : { subresource }),
      };
    });
}

function isSame(
  entry: Managed,
  own: { manager: string; operation: string; apiVersion: string; subresource: string },
): boolean {
  // The apiVersion is part of the identity of a manager's Update entries, but not of its Apply entry.
  return (
    entry.manager === own.manager &&
    entry.operation === own.operation &&
    entry.subresource === own.subresource &&
    (entry.operation === 'Apply' || entry.apiVersion === own.apiVersion)
  );
}

/**
 * Returns the field set without the fields that this manager cannot own: system fields, and fields that the written
 * endpoint does not change.
 */
function strip(set: FieldSet, kind: ApiKind, { subresource }: FieldManagerIdentity): FieldSet {
  let known = OWNABLE.get(kind);
  if (known === undefined) OWNABLE.set(kind, (known = new Map()));
  let ownable = known.get(subresource);
  if (ownable === undefined) known.set(subresource, (ownable = ownableAt(kind, subresource)));
  return ownable(set);
}

function ownableAt(kind: ApiKind, subresource: string): (set: FieldSet) => FieldSet {
  const written = subresource === '' ? undefined : subresourceWritablePaths(kind, subresource);
  if (written !== undefined) {
    const kept = setOfNames(written);
    return (set) => withinFieldSubtrees(set, kept);
  }
  const cut =
    subresource === '' ? fieldSetUnion(SYSTEM_FIELDS, setOfNames(fieldPathsIgnoredOnWrite(kind))) : SYSTEM_FIELDS;
  return (set) => withoutFieldSubtrees(set, cut);
}

function setOfNames(paths: readonly (readonly string[])[]): FieldSet {
  return setOf(...paths.map((path) => path.map((name) => (name === '*' ? name : `f:${name}`))));
}

/** Merges the oldest Update entries into one, so that an object with many managers has a bounded size. */
function capped(entries: Managed[]): Managed[] {
  const updates = entries.filter((entry) => entry.operation === 'Update' && entry.subresource === '');
  if (updates.length <= UPDATE_MANAGERS_MAX) return entries;
  const oldest = updates
    .toSorted((a, b) => (a.time < b.time ? -1 : 1))
    .slice(0, updates.length - UPDATE_MANAGERS_MAX + 1);
  const newest = oldest.at(-1);
  if (newest === undefined) return entries;
  const joined = oldest.reduce((set, entry) => fieldSetUnion(set, entry.set), emptyFieldSet());
  const { operation, apiVersion, subresource, time } = newest;
  const ancient = { manager: ANCIENT_MANAGER, operation, apiVersion, subresource, time, set: joined };
  return [...entries.filter((entry) => !oldest.includes(entry)), ancient];
}

/**
 * Returns the fields that client-side apply has set and that are unchanged since. kubectl may take them over, so that a
 * user can switch to server-side apply without conflicts (KEP-2155).
 */
function lastAppliedFields(kind: ApiKind, live: KubeObject | undefined, schema: MergeSchema): FieldSet {
  const text = live?.metadata?.annotations?.[LAST_APPLIED_ANNOTATION];
  if (text === undefined) return emptyFieldSet();
  let applied: Json;
  try {
    applied = decodeObjectOfKind(parseStrictJson(text).value, kind, {
      fieldValidation: 'Ignore',
      asGiven: true,
    }).object;
  } catch {
    return emptyFieldSet(); // Any client may write the last-applied annotation. It is used only to let kubectl take over fields, so an unreadable annotation yields no fields.
  }
  const { added, removed, modified } = diffFieldSets(applied, plain(live), schema);
  return fieldSetDifference(fieldSetOfValue(applied, schema), fieldSetUnion(added, fieldSetUnion(removed, modified)));
}

/** Creates the entry that owns the fields of an object written before managedFields were recorded. */
function beforeFirstApply(
  kind: ApiKind,
  live: KubeObject,
  schema: MergeSchema,
  writer: FieldManagerIdentity,
): Managed[] {
  const set = withoutFieldSubtrees(diffFieldSets(undefined, plain(live), schema).added, SYSTEM_FIELDS);
  if (isEmptyFieldSet(set)) return [];
  return [
    {
      manager: BEFORE_FIRST_APPLY,
      operation: 'Update',
      apiVersion: kind.apiVersion,
      subresource: '',
      time: writer.time,
      set,
    },
  ];
}

/** Removes the fields that this manager applied the last time and not this time, if no other manager owns them. */
function prune(at: {
  merged: unknown;
  last: FieldSet | undefined;
  managers: readonly Managed[];
  schema: MergeSchema;
}): unknown {
  const { merged, last, managers, schema } = at;
  if (last === undefined || isEmptyFieldSet(last)) return merged;
  const named = (set: FieldSet): FieldSet => withParentFields(set, schema);
  const mergedSet = named(fieldSetOfValue(merged, schema));
  const wanted = managers.reduce((set, entry) => fieldSetUnion(set, entry.set), emptyFieldSet());
  // A struct in which no field is owned any more is removed together with its defaults. The metadata is always kept.
  const rest = removeFields(merged, fieldSetDifference(named(last), METADATA), schema);
  const kept = fieldSetUnion(named(fieldSetOfValue(rest, schema)), named(wanted));
  const pruned = removeFields(merged, fieldSetDifference(mergedSet, kept), schema);
  // Remove only this manager's fields: a list item remains if another manager owns something in it.
  const prunedSet = named(fieldSetOfValue(pruned, schema));
  return removeFields(merged, fieldSetIntersection(fieldSetDifference(mergedSet, prunedSet), named(last)), schema);
}

/** Builds the conflict error for an apply that changes other managers' fields, with the same message as Kubernetes. */
function conflictOf(conflicts: { entry: Managed; fields: FieldSet }[]): ApiError {
  const causes: StatusCause[] = conflicts.flatMap(({ entry, fields }) =>
    fieldSetPaths(fields).map((path) => ({
      reason: 'FieldManagerConflict',
      message: `conflict with ${managerText(entry)}`,
      field: formatFieldPath(path),
    })),
  );
  return new ApiError(409, 'Conflict', conflictText(conflicts, causes), { details: { causes } });
}

function managerText({ manager, operation, apiVersion, subresource }: Managed): string {
  const where = subresource === '' ? '' : ` with subresource ${JSON.stringify(subresource)}`;
  return `${JSON.stringify(manager)}${where}${operation === 'Apply' ? '' : ` using ${apiVersion}`}`;
}

function conflictText(conflicts: { entry: Managed; fields: FieldSet }[], causes: StatusCause[]): string {
  if (causes.length === 1) {
    const [cause] = causes;
    return `Apply failed with 1 conflict: ${cause?.message ?? ''}: ${cause?.field ?? ''}`;
  }
  const groups = conflicts.map(({ entry, fields }) => {
    const paths = fieldSetPaths(fields).map((path) => `- ${formatFieldPath(path)}`);
    return `conflicts with ${managerText(entry)}:\n${paths.join('\n')}`;
  });
  return `Apply failed with ${causes.length} conflicts: ${groups.join('\n')}`;
}
