/** Moves through a trace in a terminal, step by step in both directions, and draws the screen. Pure. */
import {
  formatTracedState,
  formatTraceRow,
  type RunTrace,
  TRACE_TRUNCATED_NOTE,
  type TraceRow,
  traceRowsOf,
} from './trace.ts';

/**
 * The number of screen lines that are not steps: the title, the members with their states, the rest of a long step, and
 * the key help.
 */
const FRAME_LINES = 7;
/** Characters before each step: the mark and the time. */
const HEAD = 13;
const CELL_MIN = 8;
const FAR = 20;
const KEYS = '← → a step · Page Up, Down: 20 · n N next, previous fault · v the verdict · g G first, last · q ends';

export class TraceViewer {
  readonly #trace: RunTrace;
  readonly #rows: TraceRow[];
  /** The selected step. */
  at = 0;

  constructor(trace: RunTrace) {
    this.#trace = trace;
    this.#rows = traceRowsOf(trace);
    // The trace of a failed run opens at the failure.
    this.#jump((row) => row.step.type === 'fault' && row.step.isVerdict === true, 1);
  }

  /** Handles a key, given by its terminal name. Returns false if the user has quit. */
  press(key: string): boolean {
    const last = this.#rows.length - 1;
    const isKontikiError = ({ step }: TraceRow): boolean => step.type === 'fault';
    if (key === 'q' || key === 'escape' || key === 'ctrl+c') return false;
    if (key === 'right' || key === 'down' || key === 'space') this.#go(this.at + 1);
    if (key === 'left' || key === 'up') this.#go(this.at - 1);
    if (key === 'pagedown') this.#go(this.at + FAR);
    if (key === 'pageup') this.#go(this.at - FAR);
    if (key === 'g' || key === 'home') this.#go(0);
    if (key === 'G' || key === 'end') this.#go(last);
    if (key === 'n') this.#jump(isKontikiError, 1);
    if (key === 'N') this.#jump(isKontikiError, -1);
    if (key === 'v') {
      const verdict = this.#rows.findLastIndex(({ step }) => step.type === 'fault' && step.isVerdict === true);
      if (verdict >= 0) this.at = verdict;
    }
    return true;
  }

  /** The lines of the screen, which fit into its height and width. */
  screen({ width, height }: { width: number; height: number }): string[] {
    const { members, title, isCut } = this.#trace;
    const states = this.#states();
    const cell = Math.max(CELL_MIN, Math.floor((width - 2) / Math.max(1, members.length)));
    const columns = (tell: (id: string) => string): string =>
      members
        .map((id) =>
          tell(id)
            .slice(0, cell - 1)
            .padEnd(cell),
        )
        .join('');
    const room = Math.max(1, height - FRAME_LINES);
    const first = Math.max(0, Math.min(this.at - Math.floor(room / 2), this.#rows.length - room));
    const steps = this.#rows.slice(first, first + room).map((row, i) => {
      const mark = first + i === this.at ? '▶' : ' ';
      return `${mark}${row.atMs.toFixed(2).padStart(10)}  ${formatTraceRow(row)}`;
    });
    const place = `${Math.min(this.#rows.length, this.at + 1)} of ${this.#rows.length}${isCut ? `; ${TRACE_TRUNCATED_NOTE}` : ''}`;
    const rule = '─'.repeat(width);
    const here = this.#rows[this.at];
    const rest = here === undefined ? '' : formatTraceRow(here).slice(width - HEAD);
    const lines = [
      `${title} · ${place}`,
      columns((id) => id),
      columns((id) => states.get(id) ?? ''),
      rule,
      ...steps,
      rule,
      rest === '' ? '' : `… ${rest}`,
      KEYS,
    ];
    return lines.map((line) => line.slice(0, width));
  }

  /** The state of each member after the selected step. */
  #states(): Map<string, string> {
    const states = new Map<string, string>();
    for (const { step } of this.#rows.slice(0, this.at + 1))
      if (step.type === 'state') states.set(step.member, formatTracedState(step.state));
    return states;
  }

  #go(to: number): void {
    this.at = Math.max(0, Math.min(this.#rows.length - 1, to));
  }

  #jump(holds: (row: TraceRow) => boolean, by: 1 | -1): void {
    for (let to = this.at + by; to >= 0 && to < this.#rows.length; to += by) {
      const row = this.#rows[to];
      if (row !== undefined && holds(row)) return this.#go(to);
    }
  }
}
