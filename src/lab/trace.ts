/**
 * A trace is the step-by-step record of one simulated run: the messages between members, and the state of each. Pure.
 * Read next: trace-walk.ts.
 */

export interface TracedMemberState {
  role: string;
  term: number;
  leader: string | undefined;
  votedFor: string | undefined;
  lastIndex: number;
  commitIndex: number;
  /** For a custom protocol: the status fields that it exposes. */
  shown?: Record<string, string | number>;
}

/** One step of a trace. Times are in ms since the faults and load began, and negative before that. */
export type TraceStep =
  | { type: 'message'; atMs: number; from: string; to: string; text: string; arrivesMs: number | undefined }
  | { type: 'state'; atMs: number; member: string; state: TracedMemberState | undefined }
  /** `isVerdict` marks the failure that ended the run. */
  | { type: 'fault'; atMs: number; text: string; isVerdict?: true };

export interface RunTrace {
  format: 'kontiki-trace-1';
  title: string;
  members: string[];
  steps: TraceStep[];
  /** True if the trace reached its size limit, so that later steps are missing. */
  isCut: boolean;
}

/**
 * One displayed row of a trace. A message's arrival has its own row, so that arrows point downwards in the direction of
 * time.
 */
export interface TraceRow {
  atMs: number;
  step: TraceStep;
  isArrival: boolean;
}

export function traceRowsOf({ steps }: RunTrace): TraceRow[] {
  const rows = steps.flatMap((step): TraceRow[] => {
    const row = { atMs: step.atMs, step, isArrival: false };
    return step.type === 'message' && step.arrivesMs !== undefined
      ? [row, { atMs: step.arrivesMs, step, isArrival: true }]
      : [row];
  });
  return rows.sort((a, b) => a.atMs - b.atMs);
}

export function formatTracedState(state: TracedMemberState | undefined): string {
  if (state === undefined) return 'down';
  const { role, term, commitIndex, lastIndex, shown } = state;
  if (shown !== undefined) return Object.values(shown).join(' ');
  return `${role} t${term} ${commitIndex}/${lastIndex}`;
}

/** Describes a row in words. */
export function formatTraceRow({ step, isArrival }: TraceRow): string {
  if (step.type === 'fault') return `${step.isVerdict === true ? '✘' : '⚡'} ${step.text}`;
  if (step.type === 'state') return `${step.member} is ${formatTracedState(step.state)}`;
  if (isArrival) return `${step.to} ← ${step.from}  ${step.text}`;
  return `${step.from} → ${step.to}  ${step.text}${step.arrivesMs === undefined ? '  ✗ lost' : ''}`;
}

export const TRACE_TRUNCATED_NOTE = '… and more: choose a shorter time with --from and --to';
const CELL = 22;

/** The trace as text, with a column for the state of each member. */
export function formatRunTrace(trace: RunTrace): string {
  const states = new Map<string, string>(trace.members.map((id) => [id, '']));
  const lines = [`${'ms'.padStart(10)}  ${trace.members.map((id) => id.padEnd(CELL)).join('')}what`];
  for (const row of traceRowsOf(trace)) {
    const { atMs, step } = row;
    if (step.type === 'state') states.set(step.member, formatTracedState(step.state));
    const columns = trace.members.map((id) => (states.get(id) ?? '').padEnd(CELL)).join('');
    lines.push(`${atMs.toFixed(2).padStart(10)}  ${columns}${formatTraceRow(row)}`);
  }
  if (trace.isCut) lines.push(TRACE_TRUNCATED_NOTE);
  return lines.join('\n');
}
