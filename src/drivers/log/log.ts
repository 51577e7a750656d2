/**
 * The operator's log: one line per event on stderr, as text or as JSON. Imports: ports.
 */
import type { Log, LogFields, LogLevel } from '#src/base/ports/clock.ts';
import { fstatSync, ftruncateSync, openSync, readSync, writeFileSync, writeSync } from 'node:fs';
import { logOf } from '#src/base/log.ts';
import { createProblems } from '#src/base/problems.ts';

const ranks: Record<LogLevel, number> = { debug: 0, info: 1, warn: 2, error: 3 };

export interface LogSettings {
  /** Lines below this level are dropped. Default `info`. */
  level?: LogLevel;
  /** Write one JSON object a line (`time`, `level`, `subsystem`, `message`, fields) instead of text. */
  json?: boolean;
  /** Writes a finished line, newline included. Default: to stderr. */
  write?: (line: string) => void;
}

/**
 * The real Log. Text lines read `12:03:44.120 WARN  raft: sentence key=value`; a line never
 * breaks, whatever the message holds, so that `grep` and `tail` see whole events.
 */
export function createLog(settings: LogSettings = {}, root = 'node'): Log {
  const minimum = ranks[settings.level ?? 'info'];
  const write = settings.write ?? ((line: string) => void process.stderr.write(line));
  const format = settings.json === true ? jsonLine : textLine;
  const problems = createProblems({ monotonicMs: () => performance.now(), wallMs: () => Date.now() });
  const scope = (subsystem: string): Log =>
    logOf({
      ...{ scope, problems },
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
  // The line's own keys come last: a field named `level` must not change the level.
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

// A log that rotates itself: FILE, and FILE.1 with the lines before. The file is copied and then emptied, not renamed: the process
// may have the same file as its error output, where Node itself writes when it crashes.

/** Copied at once, in a few ms. */
const FILE_BYTES_MAX = 8 * 1024 * 1024;

/** The function by which `createLog` writes its lines. Faults: those of openSync. */
export function createLogFile(path: string, bytesMax = FILE_BYTES_MAX): (line: string) => void {
  const file = openSync(path, 'a+', 0o600);
  let size = fstatSync(file).size;

  function rotate(): void {
    const all = fstatSync(file).size;
    // The file may have grown before there was a bound.
    const kept = Buffer.alloc(all < 2 * bytesMax ? all : bytesMax);
    const bytes = readSync(file, kept, 0, kept.length, all - kept.length);
    writeFileSync(`${path}.1`, kept.subarray(0, bytes), { mode: 0o600 });
    ftruncateSync(file, 0);
    size = 0;
  }

  return (line) => {
    try {
      if (size >= bytesMax) rotate();
      size += writeSync(file, line);
    } catch {
      // A full disk costs lines of the log, not the node; that it is full the node tells by itself.
    }
  };
}
