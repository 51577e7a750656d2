/** Compares the rows of a list at a past revision with the current rows. Pure. */

export interface PastTableRow {
  namespace: string;
  name: string;
  uid: string;
  version: string;
  createdMs: number;
  cells: readonly string[];
}

export type RowChangeKind = 'gone' | 'changed' | 'new' | 'same';

export interface ComparedTableRow extends PastTableRow {
  /** What has happened to the object since the past revision. A new object shows its current cells. */
  since: RowChangeKind;
}

const RANK: Record<RowChangeKind, number> = { gone: 0, new: 1, changed: 2, same: 3 };

/**
 * Compares the rows, listing changed objects first. An object that was deleted and recreated under the same name
 * appears as both 'gone' and 'new'.
 */
export function comparePastAndCurrentRows(
  then: readonly PastTableRow[],
  now: readonly PastTableRow[],
): ComparedTableRow[] {
  const present = new Map(now.map((row) => [row.uid, row]));
  const past = new Set(then.map(({ uid }) => uid));
  const rows = [
    ...then.map((row): ComparedTableRow => {
      const after = present.get(row.uid);
      const since = after === undefined ? 'gone' : after.version === row.version ? 'same' : 'changed';
      return { ...row, since };
    }),
    ...now.filter(({ uid }) => !past.has(uid)).map((row): ComparedTableRow => ({ ...row, since: 'new' })),
  ];
  return rows.toSorted((a, b) => RANK[a.since] - RANK[b.since]);
}
