/** JSON Merge Patch (RFC 7386): members are replaced, null removes a member, and lists are replaced as a whole. */
import { isRecord } from '#src/base/is-record.ts';
import { deepCopy, deepEqual } from '../object.ts';

/** Applies a merge patch and returns a new value, without changing either argument. It cannot fail. */
export const applyMergePatch = (target: unknown, patch: unknown): unknown => deepCopy(mergeWithoutCopy(target, patch));

/** Like `applyMergePatch`, but the result shares members with both arguments, so it must not be modified. */
export function mergeWithoutCopy(target: unknown, patch: unknown): unknown {
  if (!isRecord(patch)) return patch;
  const result = { __proto__: null } as unknown as Record<string, unknown>;
  if (isRecord(target)) {
    for (const key of Object.keys(target)) {
      const change = Object.hasOwn(patch, key) ? patch[key] : undefined;
      if (change === null) continue;
      result[key] = change === undefined ? target[key] : mergeWithoutCopy(target[key], change);
    }
  }
  for (const key of Object.keys(patch)) {
    const change = patch[key];
    if (change !== null && change !== undefined && !(key in result)) result[key] = mergeWithoutCopy(undefined, change);
  }
  return result;
}

type Fields = Record<string, unknown>;

/** Computes the merge patch that turns `from` into `to`; undefined if they are equal. Lists are replaced as a whole. */
export function computeMergePatch(from: unknown, to: unknown): unknown {
  if (deepEqual(from, to)) return undefined;
  if (!isRecord(from) || !isRecord(to)) return to;
  const changes: Fields = {};
  for (const key of new Set([...Object.keys(from), ...Object.keys(to)])) {
    if (to[key] === undefined) changes[key] = null;
    else {
      const change = computeMergePatch(from[key], to[key]);
      if (change !== undefined) changes[key] = change;
    }
  }
  return changes;
}
