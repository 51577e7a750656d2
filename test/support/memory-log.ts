/** A log that keeps its lines in memory, for tests that read or ignore them. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log, LogFields, LogLevel } from '#src/base/ports/log.ts';
import { createLogFromWriter } from '#src/base/log.ts';
import { createProblems } from '#src/base/problems.ts';

export interface MemoryLog extends Log {
  lines: { level: LogLevel; message: string; fields: LogFields | undefined }[];
}

/** Creates the log. With a test's clock, its problems begin and expire in that clock's time. */
export function memoryLog(
  clock: Pick<Clock, 'monotonicMs' | 'wallMs'> = { monotonicMs: () => 0, wallMs: () => 0 },
): MemoryLog {
  const lines: MemoryLog['lines'] = [];
  const log: MemoryLog = {
    lines,
    ...createLogFromWriter({
      write: (level, message, fields) => void lines.push({ level, message, fields }),
      scope: () => log,
      problems: createProblems(clock),
    }),
  };
  return log;
}
