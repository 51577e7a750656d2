/** What a trace shows at each step: the members' states over time, and navigation from fault to fault. Pure. */
import { traceRowsOf, type TracedMemberState, type TraceRow, type RunTrace } from '#src/lab/trace.ts';

/** A period in which a member had one role. */
export interface RaftRolePeriod {
  member: string;
  role: string;
  fromMs: number;
  toMs: number;
}

export interface TraceTimeline {
  rows: readonly TraceRow[];
  fromMs: number;
  toMs: number;
  stretches: readonly RaftRolePeriod[];
}

const DOWN = 'down';

export function buildTraceTimeline(trace: RunTrace): TraceTimeline {
  const rows = traceRowsOf(trace);
  const fromMs = rows[0]?.atMs ?? 0;
  const toMs = rows.at(-1)?.atMs ?? 0;
  const current = new Map<string, RaftRolePeriod>();
  const stretches: RaftRolePeriod[] = [];
  for (const { step, atMs } of rows) {
    if (step.type !== 'state') continue;
    const { member, state } = step;
    const role = state?.role ?? DOWN;
    const before = current.get(member);
    if (before?.role === role) continue;
    if (before !== undefined) before.toMs = atMs;
    const next = { member, role, fromMs: before === undefined ? fromMs : atMs, toMs };
    current.set(member, next);
    stretches.push(next);
  }
  return { rows, fromMs, toMs, stretches };
}

/** Returns the state of each member after a step. */
export function memberStatesAtStep(rows: readonly TraceRow[], at: number): Map<string, TracedMemberState | undefined> {
  const states = new Map<string, TracedMemberState | undefined>();
  for (const { step } of rows.slice(0, at + 1)) if (step.type === 'state') states.set(step.member, step.state);
  return states;
}

const isKontikiError = ({ step }: TraceRow): boolean => step.type === 'fault';
const isVerdict = ({ step }: TraceRow): boolean => step.type === 'fault' && step.isVerdict === true;

/**
 * Returns the step that a key press navigates to, with the same keys as `kontiki lab trace`; undefined for other keys.
 */
export function traceStepForKey(rows: readonly TraceRow[], at: number, key: string): number | undefined {
  const last = rows.length - 1;
  const within = (to: number): number => Math.max(0, Math.min(last, to));
  const found = (to: number): number => (to === -1 ? at : to);
  if (key === 'ArrowRight' || key === 'ArrowDown') return within(at + 1);
  if (key === 'ArrowLeft' || key === 'ArrowUp') return within(at - 1);
  if (key === 'PageDown') return within(at + 20);
  if (key === 'PageUp') return within(at - 20);
  if (key === 'Home') return 0;
  if (key === 'End') return last;
  if (key === 'n') return found(rows.findIndex((row, i) => i > at && isKontikiError(row)));
  if (key === 'N') return found(rows.findLastIndex((row, i) => i < at && isKontikiError(row)));
  if (key === 'v') return found(rows.findLastIndex(isVerdict));
  return undefined;
}

/**
 * Returns the initial step: the verdict for a failed run, otherwise the point where all members have reported their
 * first state.
 */
export function initialTraceStep(rows: readonly TraceRow[]): number {
  const verdict = rows.findLastIndex(isVerdict);
  if (verdict !== -1) return verdict;
  const changed = rows.findIndex(({ step, atMs }) => step.type !== 'state' || atMs !== rows[0]?.atMs);
  return Math.max(0, changed - 1);
}
