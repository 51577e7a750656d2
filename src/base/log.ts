/** The code that all implementations of the `Log` port share. */
import type { Log, LogFields, LogLevel } from './ports/log.ts';
import type { Problems } from './ports/problems.ts';

export function createLogFromWriter(parts: {
  write: (level: LogLevel, message: string, fields: LogFields | undefined) => void;
  scope: Log['scope'];
  problems: Problems;
}): Log {
  const { write, scope, problems } = parts;
  const at =
    (level: LogLevel): Log['warn'] =>
    (message, fields, problem) => {
      write(level, message, fields);
      if (problem !== undefined) problems.failed(problem, causeOf(message, fields));
    };
  return { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error'), scope, problems };
}

/**
 * Formats a problem's cause as `message (pod web): error`. The retry delay is left out, since it would change the text
 * each time.
 */
function causeOf(message: string, { error, reason, retryInMs: _retryInMs, ...others }: LogFields = {}): string {
  const about = Object.entries(others).flatMap(([name, value]) => (value === undefined ? [] : `${name} ${value}`));
  const detail = error ?? reason;
  return `${message}${about.length === 0 ? '' : ` (${about.join(', ')})`}${detail === undefined ? '' : `: ${detail}`}`;
}
