/** A log in memory: lines that tests read and a failing run prints. Imports: ports. */
import { createLogFromWriter } from '#src/base/log.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log, LogFields, LogLevel } from '#src/base/ports/log.ts';
import { createProblems } from '#src/base/problems.ts';

export interface SimLogLine {
  atMs: number;
  level: LogLevel;
  subsystem: string;
  message: string;
  fields: LogFields;
}

export interface SimLog extends Log {
  /** The log lines, oldest first. All scopes of this log share them. */
  readonly lines: SimLogLine[];
}

/** The maximum number of lines retained. The oldest are dropped first, so that a long run does not exhaust memory. */
const linesMax = 10_000;

/** Creates an in-memory log. `onLine` is called immediately for every line, so that checks can inspect it. */
export function createSimLog(
  clock: Pick<Clock, 'monotonicMs'> & Partial<Pick<Clock, 'wallMs'>>,
  onLine?: (line: SimLogLine) => void,
): SimLog {
  const lines: SimLogLine[] = [];
  const problems = createProblems({ monotonicMs: () => clock.monotonicMs(), wallMs: () => clock.wallMs?.() ?? 0 });
  const scoped = (subsystem: string): SimLog => {
    const write = (level: LogLevel, message: string, fields: LogFields = {}): void => {
      const line = { atMs: clock.monotonicMs(), level, subsystem, message, fields };
      lines.push(line);
      onLine?.(line);
      if (lines.length > linesMax) lines.splice(0, linesMax / 10);
    };
    return { lines, ...createLogFromWriter({ write, scope: scoped, problems }) };
  };
  return scoped('node');
}
