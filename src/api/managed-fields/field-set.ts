/**
 * Sets of field paths, as FieldsV1 writes them: a tree whose edges are path elements.
 *   f:NAME   a field of a struct, or a key of a map      k:{…}   an item of a list, by its keys
 *   v:VALUE  an item of a set                            i:N     an item of a list, by position
 * A node belongs to the set when `member` is true; JSON writes that as `{}` for a leaf, or as '.' next to children.
 */
import { isRecord } from '#src/base/is-record.ts';
export interface FieldSet {
  member: boolean;
  children: ReadonlyMap<string, FieldSet>;
}

/** The maximum depth of a field set, since clients may send their own. */
export const FIELD_DEPTH_MAX = 64;

/** A shared empty map. Most sets are leaves, and a Map for each would be the largest cost of a comparison. */
const NO_CHILDREN: ReadonlyMap<string, FieldSet> = new Map();

export function emptyFieldSet(): FieldSet {
  return { member: false, children: NO_CHILDREN };
}

/** Returns the mutable children of a set that the caller owns. */
function ownChildren(set: FieldSet): Map<string, FieldSet> {
  if (set.children === NO_CHILDREN) set.children = new Map();
  return set.children as Map<string, FieldSet>;
}

export function isEmptyFieldSet(set: FieldSet): boolean {
  if (set.member) return false;
  for (const child of set.children.values()) if (!isEmptyFieldSet(child)) return false;
  return true;
}

/** Returns true if a set is trivially empty, without visiting its children. */
function isNothing(set: FieldSet): boolean {
  return !set.member && set.children.size === 0;
}

export function insertFieldPath(set: FieldSet, path: readonly string[]): void {
  nodeAt(set, path).member = true;
}

/** Inserts the field set `inner` below a path at which `set` is still empty. `inner` becomes a part of `set`. */
export function insertFieldSet(set: FieldSet, path: readonly string[], inner: FieldSet): void {
  const node = nodeAt(set, path);
  node.member = inner.member;
  node.children = inner.children;
}

function nodeAt(set: FieldSet, path: readonly string[]): FieldSet {
  let at = set;
  for (const element of path) {
    let child = at.children.get(element);
    if (child === undefined) {
      child = emptyFieldSet();
      ownChildren(at).set(element, child);
    }
    at = child;
  }
  return at;
}

/** The union of both sets. */
export function fieldSetUnion(a: FieldSet, b: FieldSet): FieldSet {
  if (isNothing(b)) return a;
  if (isNothing(a)) return b;
  const children = new Map(a.children);
  for (const [element, child] of b.children) {
    const other = children.get(element);
    children.set(element, other === undefined ? child : fieldSetUnion(other, child));
  }
  return { member: a.member || b.member, children };
}

/** The intersection of both sets. */
export function fieldSetIntersection(a: FieldSet, b: FieldSet): FieldSet {
  const children = new Map<string, FieldSet>();
  for (const [element, child] of a.children) {
    const other = b.children.get(element);
    if (other === undefined) continue;
    const both = fieldSetIntersection(child, other);
    if (!isEmptyFieldSet(both)) children.set(element, both);
  }
  return { member: a.member && b.member, children };
}

/**
 * Returns the members of `a` that are not in `b`. Members below a member of `b` remain, unless they are in `b`
 * themselves.
 */
export function fieldSetDifference(a: FieldSet, b: FieldSet): FieldSet {
  if (isNothing(b)) return a;
  const children = new Map<string, FieldSet>();
  for (const [element, child] of a.children) {
    const other = b.children.get(element);
    const rest = other === undefined ? child : fieldSetDifference(child, other);
    if (!isEmptyFieldSet(rest)) children.set(element, rest);
  }
  return { member: a.member && !b.member, children };
}

/** Returns the field set without everything at and below the members of `cut`. */
export function withoutFieldSubtrees(set: FieldSet, cut: FieldSet): FieldSet {
  if (cut.member) return emptyFieldSet();
  const children = new Map<string, FieldSet>();
  for (const [element, child] of set.children) {
    const other = cut.children.get(element);
    const rest = other === undefined ? child : withoutFieldSubtrees(child, other);
    if (!isEmptyFieldSet(rest)) children.set(element, rest);
  }
  return { member: set.member, children };
}

/**
 * Returns the members of the field set that are at or below a member of `kept`, with the paths to them. `*` in `kept`
 * matches any element.
 */
export function withinFieldSubtrees(set: FieldSet, kept: FieldSet): FieldSet {
  if (kept.member) return set;
  const children = new Map<string, FieldSet>();
  for (const [element, child] of set.children) {
    const other = kept.children.get(element) ?? kept.children.get('*');
    const rest = other === undefined ? emptyFieldSet() : withinFieldSubtrees(child, other);
    if (!isEmptyFieldSet(rest)) children.set(element, rest);
  }
  return { member: set.member && children.size > 0, children };
}

export function equalFieldSets(a: FieldSet, b: FieldSet): boolean {
  return isEmptyFieldSet(fieldSetDifference(a, b)) && isEmptyFieldSet(fieldSetDifference(b, a));
}

/** The members as paths, in the order of their elements. */
export function fieldSetPaths(set: FieldSet): string[][] {
  const paths: string[][] = [];
  const walk = (node: FieldSet, path: string[]): void => {
    if (node.member) paths.push(path);
    for (const element of [...node.children.keys()].sort(byElement)) {
      const child = node.children.get(element);
      if (child !== undefined) walk(child, [...path, element]);
    }
  };
  walk(set, []);
  return paths;
}

/** A field set in the JSON form FieldsV1. */
export type FieldsV1 = Record<string, unknown>;

export function toFieldsV1(set: FieldSet): FieldsV1 {
  const result: FieldsV1 = {};
  const { children } = set;
  if (children.size === 0) return result;
  if (set.member) result['.'] = {};
  const elements = [...children.keys()];
  if (elements.length > 1) elements.sort(byElement);
  for (const element of elements) {
    const child = children.get(element);
    if (child !== undefined && !isEmptyFieldSet(child)) result[element] = toFieldsV1(child);
  }
  return result;
}

/** Returns true if both sets have a common member, without building the intersection. */
export function fieldSetsOverlap(fields: FieldsV1, set: FieldSet): boolean {
  for (const [element, child] of set.children) {
    const below = fields[element] as FieldsV1 | undefined;
    if (below === undefined) continue;
    if (child.member && (below['.'] !== undefined || Object.keys(below).length === 0)) return true;
    if (child.children.size > 0 && fieldSetsOverlap(below, child)) return true;
  }
  return false;
}

/** Parses FieldsV1 JSON; undefined if it is not a valid field set. */
export function fromFieldsV1(value: unknown, depth = 0): FieldSet | undefined {
  if (!isRecord(value) || depth > FIELD_DEPTH_MAX) return undefined;
  const set = emptyFieldSet();
  const elements = Object.keys(value);
  for (const element of elements) {
    if (element === '.') {
      set.member = true;
      continue;
    }
    if (!/^[fkvi]:/.test(element)) return undefined;
    const child = fromFieldsV1((value as FieldsV1)[element], depth + 1);
    if (child === undefined) return undefined;
    if (child.children.size === 0) child.member = true;
    ownChildren(set).set(element, child);
  }
  return set;
}

/** Fields come first, then keyed items, values and positions; each group is sorted by code units. */
function byElement(a: string, b: string): number {
  if (a.charCodeAt(0) === b.charCodeAt(0)) return a < b ? -1 : a > b ? 1 : 0;
  const rank = 'fkvi';
  return rank.indexOf(a[0] ?? '') - rank.indexOf(b[0] ?? '') || (a < b ? -1 : a > b ? 1 : 0);
}

/** The path as displayed: `.spec.containers[name="web"].image`. */
export function formatFieldPath(path: readonly string[]): string {
  return path.map(elementText).join('');
}

function elementText(element: string): string {
  const text = element.slice(2);
  switch (element[0]) {
    case 'f':
      return `.${text}`;
    case 'v':
      return `[=${text}]`;
    case 'k': {
      const keys = Object.entries(JSON.parse(text) as Record<string, unknown>);
      return `[${keys.map(([name, value]) => `${name}=${JSON.stringify(value)}`).join(',')}]`;
    }
    default:
      return `[${text}]`;
  }
}
