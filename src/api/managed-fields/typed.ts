/**
 * Finds the type errors in an apply configuration. Server-side apply checks the schema before it decodes anything, so
 * the messages are those of structured-merge-diff, whatever fieldValidation says. Pure.
 */
import { isRecord } from '#src/base/is-record.ts';
import { findTypeSchema, requireTypeSchema, type FieldSchema, type TypeSchema } from '../facts/facts.ts';
import { formatAsGoValue } from '../patch/go-text.ts';
import { formatFieldPath } from './field-set.ts';
import { mergeSchemaOfField, mergeSchemaOfMember, type MergeSchema } from './schema.ts';
import { listItemPathElement } from './walk.ts';

/** The maximum number of problems in one error. */
const PROBLEMS_MAX = 100;

type Path = readonly string[];

export function validateApplyConfiguration(
  value: unknown,
  kind: { typeName: string; custom?: { managedSchema: MergeSchema } },
): string[] {
  const found: string[] = [];
  const note = (path: Path, problem: string): void => {
    if (found.length < PROBLEMS_MAX) found.push(`${formatFieldPath(path)}: ${problem}`);
  };
  if (kind.custom === undefined) ofStruct(requireTypeSchema(kind.typeName), value, [], note);
  else ofCustom(kind.custom.managedSchema, value, [], note);
  return found;
}

type Note = (path: Path, problem: string) => void;

function ofStruct(type: TypeSchema, value: unknown, path: Path, note: Note): void {
  if (!isRecord(value)) return note(path, `expected map, got &{${formatAsGoValue(value)}}`);
  for (const [key, member] of Object.entries(value)) {
    const field = type.byName.get(key);
    const at = [...path, `f:${key}`];
    if (field === undefined) note(at, 'field not declared in schema');
    else if (member !== null) ofField(field, member, at, note);
  }
}

function ofField(field: FieldSchema, value: unknown, path: Path, note: Note): void {
  if (field.shape === 'single') return ofSingle(field.type, value, path, note);
  if (field.shape === 'list') {
    if (!Array.isArray(value)) return note(path, `expected list, got &{${formatAsGoValue(value)}}`);
    const schema = mergeSchemaOfField(field);
    ofItems(schema, value, path, note);
    for (const [index, item] of value.entries()) {
      const isKeyed = schema.shape === 'list' || schema.shape === 'set';
      ofSingle(
        field.type,
        item,
        [...path, (isKeyed ? listItemPathElement(schema, item) : undefined) ?? `i:${index}`],
        note,
      );
    }
    return;
  }
  if (!isRecord(value)) return note(path, `expected map, got &{${formatAsGoValue(value)}}`);
  if (field.shape !== 'map') return;
  for (const [key, member] of Object.entries(value)) ofSingle(field.type, member, [...path, `f:${key}`], note);
}

/** Reports list items that have the same key. */
function ofItems(schema: MergeSchema, items: readonly unknown[], path: Path, note: Note): void {
  if (schema.shape !== 'list' && schema.shape !== 'set') return;
  const seen = new Set<string>();
  for (const [index, item] of items.entries()) {
    const element = listItemPathElement(schema, item);
    if (element === undefined) {
      if (!isRecord(item)) continue;
      const keys = schema.shape === 'list' ? schema.keys.map((key) => JSON.stringify(key)).join(' ') : '';
      note(
        path,
        `element ${index}: associative list with keys has an element that omits all key fields [${keys}] (and doesn't have default values for any key fields)`,
      );
    } else if (seen.has(element)) note(path, `duplicate entries for key ${formatFieldPath([element])}`);
    else seen.add(element);
  }
}

function ofSingle(type: string, value: unknown, path: Path, note: Note): void {
  const struct = findTypeSchema(type);
  if (value === null) return;
  if (struct !== undefined) return ofStruct(struct, value, path, note);
  if (type === 'string' && typeof value !== 'string')
    return note(path, `expected string, got &value.valueUnstructured{Value:${formatAsGoValue(value)}}`);
  if (type === 'boolean' && typeof value !== 'boolean')
    return note(path, `expected boolean, got &{${formatAsGoValue(value)}}`);
  if (
    (type === 'int32' || type === 'int64' || type === 'double') &&
    typeof value !== 'number' &&
    typeof value !== 'bigint'
  )
    note(path, `expected numeric (int or float), got ${goTypeOf(value)}`);
}

function goTypeOf(value: unknown): string {
  if (typeof value === 'boolean') return 'bool';
  if (typeof value === 'string') return 'string';
  return Array.isArray(value) ? '[]interface {}' : 'map[string]interface {}';
}

/** Checks only the structure of a custom resource. The definition's schema validates the values later. */
function ofCustom(schema: MergeSchema, value: unknown, path: Path, note: Note): void {
  if (Array.isArray(value)) {
    ofItems(schema, value, path, note);
    if (schema.shape !== 'list') return;
    for (const [index, item] of value.entries())
      ofCustom(schema.element, item, [...path, listItemPathElement(schema, item) ?? `i:${index}`], note);
    return;
  }
  if (!isRecord(value)) return;
  for (const [key, member] of Object.entries(value)) {
    const at = [...path, `f:${key}`];
    const isRoot = path.length === 0 && (key === 'apiVersion' || key === 'kind');
    if (schema.shape === 'members' && !isRoot && !schema.fields.has(key) && schema.rest === undefined)
      note(at, 'field not declared in schema');
    else if (schema.shape === 'struct' && !schema.type.byName.has(key)) note(at, 'field not declared in schema');
    else ofCustom(mergeSchemaOfMember(schema, key), member, at, note);
  }
}
