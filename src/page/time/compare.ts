/** Compares the rows of a list at a past revision with the current rows. Pure. */

export interface ThenRow {
  namespace: string;
  name: string;
  uid: string;
  version: string;
  createdMs: number;
  cells: readonly string[];
}

export type Since = 'gone' | 'changed' | 'new' | 'same';

export interface Compared extends ThenRow {
  /** What has happened to the object since then. The cells of a new object are its current ones. */
  since: Since;
}

const RANK: Record<Since, number> = { gone: 0, new: 1, changed: 2, same: 3 };

/**
 * Compares the rows, listing changed objects first. An object that was deleted and recreated under the same name
 * appears as both 'gone' and 'new'.
 */
export function compareRows(then: readonly ThenRow[], now: readonly ThenRow[]): Compared[] {
  const present = new Map(now.map((row) => [row.uid, row]));
  const past = new Set(then.map(({ uid }) => uid));
  const rows = [
    ...then.map((row): Compared => {
      const after = present.get(row.uid);
      const since = after === undefined ? 'gone' : after.version === row.version ? 'same' : 'changed';
      return { ...row, since };
    }),
    ...now.filter(({ uid }) => !past.has(uid)).map((row): Compared => ({ ...row, since: 'new' })),
  ];
  return rows.toSorted((a, b) => RANK[a.since] - RANK[b.since]);
}
