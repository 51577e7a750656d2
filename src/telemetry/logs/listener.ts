/**
 * Keeps a port open as the settings require. There is only one server at a time, however quickly the settings change,
 * and a port that another program occupies is retried.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

/** The pause before a port is tried again. */
export const TELEMETRY_LISTEN_RETRY_MS = 5000;

export interface TelemetryListener<T> {
  /**
   * Listens with the settings `wanted` from now on, or stops if they are undefined. A server that already has these
   * settings keeps running with its connections.
   */
  use(wanted: T | undefined): void;
}

export function createTelemetryListener<T extends { port: number }>(options: {
  clock: Clock;
  log: Log;
  /** What the listener receives, such as 'spans', for use in log messages. */
  what: string;
  /** Opens the port. @throws the errors of listening on it. */
  listen: (wanted: T) => Promise<{ close: () => void }>;
}): TelemetryListener<T> {
  const { clock, log, what, listen } = options;
  let wanted: T | undefined;
  let server: { close: () => void } | undefined;
  let retry: Timer | undefined;
  let isOpening = false;
  let hasWarned = false;
  const problem: ProblemKind = {
    part: 'telemetry-receiver',
    effect: `This node does not receive ${what}.`,
    remedy: 'Free the port, or name another one in the settings.',
    afterMs: 0,
  };

  async function open(): Promise<void> {
    retry = undefined;
    if (isOpening || wanted === undefined) return;
    isOpening = true;
    const asked = wanted;
    const { port } = asked;
    try {
      const opened = await listen(asked);
      // The settings may have changed meanwhile, and then nothing else would close this server.
      if (asked === wanted) server = opened;
      else opened.close();
      log.problems.ended(problem);
      if (server !== undefined) log.info(`listening for ${what}`, { port });
    } catch (error) {
      if (asked === wanted) {
        if (!hasWarned) log.warn(`failed to listen for ${what}; retrying`, { port, error: errorMessageOf(error) });
        hasWarned = true;
        log.problems.failed(problem, errorMessageOf(error));
        retry = clock.after(TELEMETRY_LISTEN_RETRY_MS, () => void open());
      }
    }
    isOpening = false;
    if (asked !== wanted) void open();
  }

  return {
    use(next) {
      if (JSON.stringify(next) === JSON.stringify(wanted)) return;
      wanted = next;
      hasWarned = false;
      log.problems.ended(problem);
      retry?.cancel();
      server?.close();
      server = undefined;
      void open();
    },
  };
}
