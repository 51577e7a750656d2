/**
 * Renders a table cell from the server's text: ages keep counting, states get their icon, and names link to their
 * objects.
 */
import type { JSX } from 'preact';
import type { Kind } from '../cluster/kinds.ts';
import { durationMsOf, type Row } from '../cluster/live-table.ts';
import { objectHref } from '../route.ts';
import { State, toneOf } from './state.tsx';
import { Age } from './time.tsx';

export const LAST_SEEN = 'Last Seen';
/** Columns whose text is an age. */
const AGES = [LAST_SEEN, 'First Seen', 'Last Schedule'];
/** Columns whose text is a Kubernetes status. */
const STATES = ['Status', 'Ready', 'Phase', 'State', 'Type'];
/** Matches "3 (5m ago)": the number of restarts, and the time since the last one. */
const RESTARTS = /^(\d+) \((\S+) ago\)$/;
/** Matches the server's placeholder for a cell without a value. */
const NONE = /^<none>$/;

export const isState = (column: string): boolean => STATES.includes(column);

export const textIn = ({ cells }: Row, at: number): string => (cells[at] ?? '').replace(NONE, '');

/** The timestamp behind a cell that shows an age; undefined if it shows none. */
export function sinceMsOf({ sentMs, cells }: Row, column: string, text: string): number | undefined {
  const isRunning = column === 'Duration' && cells.includes('Running');
  const ageMs = AGES.includes(column) || isRunning ? durationMsOf(text) : undefined;
  return ageMs === undefined ? undefined : sentMs - ageMs;
}

export function Cell({ kind, column, row, text }: { kind: Kind; column: string; row: Row; text: string }): JSX.Element {
  if (column === 'Name') return <a href={objectHref(kind, row)}>{row.name}</a>;
  if (column === 'Age') return <Age since={row.createdMs} />;
  const sinceMs = sinceMsOf(row, column, text);
  if (sinceMs !== undefined) return <Age since={sinceMs} />;
  const [, count, ago] = RESTARTS.exec(text) ?? [];
  if (ago !== undefined)
    return (
      <>
        {count} (<Age since={row.sentMs - (durationMsOf(ago) ?? 0)} /> ago)
      </>
    );
  if (text === 'Warning') return <State state={text} tone="bad" />;
  return isState(column) && toneOf(text) !== 'calm' ? <State state={text} /> : <>{text}</>;
}
