/** The log for the operator. Each line is one event: `subsystem`, a sentence, and fields. */
import type { ExpiringProblemKind, Problems } from './problems.ts';

export type LogLevel = 'debug' | 'info' | 'warn' | 'error';
/** The usual fields are `error` for what failed, `reason` for why something was done, and `retryInMs`. */
export type LogFields = Record<string, string | number | boolean | undefined>;

/** Writes one log line. A failure that can persist passes a `problem`, so that it is also reported outside the log. */
type LogLine = (message: string, fields?: LogFields, problem?: ExpiringProblemKind) => void;

export interface Log {
  debug: LogLine;
  info: LogLine;
  warn: LogLine;
  error: LogLine;
  /** The node's lasting failures; all scopes share them. */
  readonly problems: Problems;
  /** A log whose lines name this subsystem (`raft`, `kubelet`). */
  scope(subsystem: string): Log;
}
