/** Forwards the log of a helper process to the log of its node. */
import { createLogFromWriter } from './log.ts';
import type { Log, LogFields, LogLevel } from './ports/log.ts';
import { createProblemSender, type RelayedProblemMessage } from './problem-relay.ts';

export interface RelayedLogMessage {
  type: 'log';
  level: LogLevel;
  subsystem: string;
  message: string;
  fields: LogFields | undefined;
}

const RANKS: Record<LogLevel, number> = { debug: 0, info: 1, warn: 2, error: 3 };

/**
 * Creates the log of a helper process, which sends its lines to the node. Lines below the level `least` are not sent.
 */
export function createLogSender(
  send: (message: RelayedLogMessage | RelayedProblemMessage) => void,
  { least, subsystem: first }: { least: LogLevel; subsystem: string },
): Log {
  const problems = createProblemSender(send);
  const scope = (subsystem: string): Log =>
    createLogFromWriter({
      scope,
      problems,
      write(level, message, fields) {
        if (RANKS[level] >= RANKS[least]) send({ type: 'log', level, subsystem, message, fields });
      },
    });
  return scope(first);
}

/** Writes a line received from a helper process to the node's log. */
export function writeRelayedLogLine(log: Log, { subsystem, level, message, fields }: RelayedLogMessage): void {
  log.scope(subsystem)[level](message, fields);
}
