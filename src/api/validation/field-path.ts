/** Finds the value at the field path of a validation cause. */

/**
 * Returns the value at a path such as `spec.containers[0].image` or `data[a.b]`; undefined if the object has nothing
 * there.
 */
export function valueAtPath(object: unknown, path: string): unknown {
  let value = object;
  for (const [, member, item] of path.matchAll(/([^.[\]]+)|\[([^\]]*)\]/g)) {
    const key = member ?? item ?? '';
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, key)) return undefined;
    value = (value as Record<string, unknown>)[key];
  }
  return value;
}
