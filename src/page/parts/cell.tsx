/**
 * Renders a table cell from the server's text: ages keep counting, states get their icon, and names link to their
 * objects.
 */
import type { JSX } from 'preact';
import type { DiscoveredKind } from '../cluster/kinds.ts';
import { type LiveTableRow, parseAgeCellMs } from '../cluster/live-table.ts';
import { objectHref } from '../route.ts';
import { StatusBadge, statusToneOf } from './state.tsx';
import { LiveAge } from './time.tsx';

export const LAST_SEEN_COLUMN = 'Last Seen';
/** Columns whose text is an age. */
const AGES = [LAST_SEEN_COLUMN, 'First Seen', 'Last Schedule'];
/** Columns whose text is a Kubernetes status. */
const STATES = ['Status', 'Ready', 'Phase', 'State', 'Type'];
/** Matches "3 (5m ago)": the number of restarts, and the time since the last one. */
const RESTARTS = /^(\d+) \((\S+) ago\)$/;
/** Matches the server's placeholder for a cell without a value. */
const NONE = /^<none>$/;

export const isStatusColumn = (column: string): boolean => STATES.includes(column);

export const cellTextAt = ({ cells }: LiveTableRow, at: number): string => (cells[at] ?? '').replace(NONE, '');

/** The timestamp behind a cell that shows an age; undefined if it shows none. */
export function ageCellTimestampMs({ sentMs, cells }: LiveTableRow, column: string, text: string): number | undefined {
  const isRunning = column === 'Duration' && cells.includes('Running');
  const ageMs = AGES.includes(column) || isRunning ? parseAgeCellMs(text) : undefined;
  return ageMs === undefined ? undefined : sentMs - ageMs;
}

export function LiveTableCell({
  kind,
  column,
  row,
  text,
}: {
  kind: DiscoveredKind;
  column: string;
  row: LiveTableRow;
  text: string;
}): JSX.Element {
  if (column === 'Name') return <a href={objectHref(kind, row)}>{row.name}</a>;
  if (column === 'Age') return <LiveAge since={row.createdMs} />;
  const sinceMs = ageCellTimestampMs(row, column, text);
  if (sinceMs !== undefined) return <LiveAge since={sinceMs} />;
  const [, count, ago] = RESTARTS.exec(text) ?? [];
  if (ago !== undefined)
    return (
      <>
        {count} (<LiveAge since={row.sentMs - (parseAgeCellMs(ago) ?? 0)} /> ago)
      </>
    );
  if (text === 'Warning') return <StatusBadge state={text} tone="bad" />;
  return isStatusColumn(column) && statusToneOf(text) !== 'calm' ? <StatusBadge state={text} /> : <>{text}</>;
}
