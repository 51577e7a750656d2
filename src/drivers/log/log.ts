/**
 * The operator's log: one line per event on stderr, as text or as JSON. Imports: ports.
 */
import { createLogFromWriter } from '#src/base/log.ts';
import type { Log, LogFields, LogLevel } from '#src/base/ports/log.ts';
import { createProblems } from '#src/base/problems.ts';

const ranks: Record<LogLevel, number> = { debug: 0, info: 1, warn: 2, error: 3 };

export interface LogOutputOptions {
  /** Lines below this level are dropped. Default `info`. */
  level?: LogLevel;
  /** If true, writes one JSON object per line (`time`, `level`, `subsystem`, `message`, fields) instead of text. */
  json?: boolean;
  /** Writes a finished line, newline included. Default: to stderr. */
  write?: (line: string) => void;
}

/**
 * Creates the real Log. Text lines read `12:03:44.120 WARN  raft: sentence key=value`. An event is always one line,
 * whatever the message contains, so that `grep` and `tail` see whole events.
 */
export function createLog(settings: LogOutputOptions = {}, root = 'node'): Log {
  const minimum = ranks[settings.level ?? 'info'];
  const write = settings.write ?? ((line: string) => void process.stderr.write(line));
  const format = settings.json === true ? jsonLine : textLine;
  const problems = createProblems({ monotonicMs: () => performance.now(), wallMs: () => Date.now() });
  const scope = (subsystem: string): Log =>
    createLogFromWriter({
      scope,
      problems,
      write(level, message, fields = {}) {
        if (ranks[level] >= minimum) write(format({ time: new Date(), level, subsystem, message, fields }));
      },
    });
  return scope(root);
}

interface Event {
  time: Date;
  level: LogLevel;
  subsystem: string;
  message: string;
  fields: LogFields;
}

function jsonLine({ time, level, subsystem, message, fields }: Event): string {
  // The standard keys are written last, so that a caller's field named `level` cannot overwrite the log level.
  return `${JSON.stringify({ ...fields, time: time.toISOString(), level, subsystem, message })}\n`;
}

function textLine({ time, level, subsystem, message, fields }: Event): string {
  const head = `${time.toISOString().slice(11, 23)} ${level.toUpperCase().padEnd(5)} ${subsystem}: ${oneLine(message)}`;
  const tail = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => ` ${key}=${quoteWhenNeeded(value)}`)
    .join('');
  return `${head}${tail}\n`;
}

function oneLine(text: string): string {
  return text.replaceAll('\r', '\\r').replaceAll('\n', '\\n');
}

function quoteWhenNeeded(value: LogFields[string]): string {
  return typeof value === 'string' && !/^[\w.:/@+-]+$/.test(value) ? JSON.stringify(value) : String(value);
}
