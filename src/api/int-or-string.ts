/** Values that are either a number or a string, such as named ports and percentages. */

export type IntOrString = number | string;

const PERCENT = /^(\d{1,9})%$/;

/** Parses `25%` as 25; undefined for anything else. */
export function parsePercent(value: IntOrString): number | undefined {
  const match = typeof value === 'string' ? PERCENT.exec(value) : null;
  return match === null ? undefined : Number(match[1]);
}

/**
 * Returns a number unchanged, and resolves a percentage such as `25%` against `total`, rounded. Undefined for any other
 * string.
 */
export function resolvePercent(value: IntOrString, total: number, round: 'up' | 'down'): number | undefined {
  if (typeof value === 'number') return value;
  const percent = parsePercent(value);
  if (percent === undefined) return undefined;
  return round === 'up' ? Math.ceil((percent * total) / 100) : Math.floor((percent * total) / 100);
}
