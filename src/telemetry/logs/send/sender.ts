/**
 * Sends all lines to one destination, in order within each container run, and resumes from the saved position after a
 * restart. The log history is the queue, so lines that are deleted from it before they are sent are lost. The loss is
 * logged.
 */
import { backoffMs } from '#src/base/backoff.ts';
import { createLoop, pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { telemetryReceiverName, type TelemetryReceiverState } from '#src/telemetry/receiver-state.ts';
import type { LogHistory } from '../store/history.ts';
import type { LogSource } from '../store/sources.ts';
import { readContainerRunLogLines } from '../store/ranges.ts';
import type { LogDestination } from './outcome.ts';
import type { OutgoingLogLine } from './sent-line.ts';
import type { ExpiringProblemKind, ProblemKind } from '#src/base/ports/problems.ts';

const DESTINATION_DOWN: ProblemKind = {
  part: 'log-forwarding',
  effect: 'Log lines wait on this node, and are dropped when they get too old.',
};

const LINES_DROPPED: ExpiringProblemKind = {
  part: 'log-forwarding',
  effect: 'Some log lines never reach that destination.',
  afterMs: 0,
  expiresMs: 600_000,
};

const POLL_MS = 1000;
const LINES_MAX = 2000;
const CHARS_MAX = 1024 * 1024;
const RETRY_MS = 500;
const RETRY_MS_MAX = 60_000;
/** The pseudo run id of a marker row, which records that a log destination has been used before. */
const KNOWN = 0;

export interface LogDestinationSender {
  stop(): void;
  /** Returns the number of lines that have not been sent yet. */
  waiting(): number;
  state(): TelemetryReceiverState;
}

export interface LogSenderOptions {
  name: string;
  destination: LogDestination;
  isSought: (source: LogSource) => boolean;
  history: LogHistory;
  nodeName: string;
  clock: Clock;
  log: Log;
  /** Returns a random number from 0 to 1, used to spread out the retries of many nodes. */
  random?: () => number;
}

export function createLogDestinationSender(options: LogSenderOptions): LogDestinationSender {
  const { name, destination, isSought, history, nodeName, clock, random = Math.random } = options;
  const log = options.log;
  let isStopped = false;
  let linesMax = LINES_MAX;
  let failures = 0;
  let sent = 0;
  let dropped = 0;
  const cursor = begin(history, name);

  /** Collects the next batch of lines, and the position of each run after it. */
  function batch(): { lines: OutgoingLogLine[]; next: Map<number, number> } {
    const lines: OutgoingLogLine[] = [];
    const next = new Map<number, number>();
    let chars = 0;
    for (const id of cursor.keys()) if (id !== KNOWN && !history.sources.has(id)) cursor.delete(id);
    for (const source of history.sources.values()) {
      const from = cursor.get(source.id) ?? 0;
      if (from >= source.next) continue;
      if (!isSought(source)) {
        cursor.set(source.id, source.next);
        continue;
      }
      const found = readContainerRunLogLines(history, source, from, linesMax - lines.length);
      const lost = (found[0]?.number ?? source.next) - from;
      if (lost > 0) {
        dropped += lost;
        // Advance the cursor, so that the lost lines are not counted again when this batch is rebuilt.
        cursor.set(source.id, from + lost);
        log.warn(
          'log lines expired before they could be forwarded',
          { to: name, pod: source.pod, lines: lost },
          LINES_DROPPED,
        );
      }
      if (found.length === 0) next.set(source.id, source.next);
      for (const line of found) {
        if (lines.length >= linesMax || chars >= CHARS_MAX) break;
        lines.push({ ...line, run: source, node: nodeName });
        next.set(source.id, line.number + 1);
        chars += line.text.length;
      }
      if (lines.length >= linesMax || chars >= CHARS_MAX) break;
    }
    return { lines, next };
  }

  async function sendAll(lines: readonly OutgoingLogLine[]): Promise<'done' | 'less'> {
    let left = lines;
    while (!isStopped && left.length > 0) {
      const outcome = await destination.send(left);
      if (outcome.state === 'less') return 'less';
      const refused = outcome.refused?.count ?? 0;
      dropped += refused;
      sent += left.length - refused - (outcome.state === 'again' ? outcome.lines.length : 0);
      if (outcome.refused)
        log.warn('dropped log lines that the destination rejected', { to: name, ...outcome.refused }, LINES_DROPPED);
      if (outcome.state === 'done') {
        if (failures > 0) log.info('resumed forwarding logs', { to: name });
        failures = 0;
        log.problems.ended(DESTINATION_DOWN, name);
        return 'done';
      }
      if (failures === 0) log.warn('failed to forward logs; retrying', { to: name, error: outcome.why });
      failures += 1;
      if (!isStopped) log.problems.failed(DESTINATION_DOWN, outcome.why, name);
      left = outcome.lines;
      const pauseMs = backoffMs({ firstMs: RETRY_MS, maxMs: RETRY_MS_MAX }, failures, {
        below: (bound) => bound * random(),
      });
      await pause(clock, Math.max(pauseMs, outcome.afterMs ?? 0));
    }
    return 'done';
  }

  /** Sends one batch, and returns the delay until there may be more to send. */
  async function work(): Promise<number> {
    const { lines, next } = batch();
    if (lines.length > 0 && (await sendAll(lines)) === 'less') {
      linesMax = Math.max(1, Math.floor(lines.length / 2));
      return 0;
    }
    if (isStopped) return 0;
    if (next.size > 0) keep(history, name, next);
    for (const [source, number] of next) cursor.set(source, number);
    const isFull = lines.length >= linesMax;
    linesMax = Math.min(LINES_MAX, linesMax * 2);
    return isFull ? 0 : POLL_MS;
  }

  const loop = createLoop({
    clock,
    run: work,
    pauseMs: POLL_MS,
    retryMs: RETRY_MS_MAX,
    // The log history itself reports a full disk or a damaged file, so the sender logs the failure only at debug level.
    failed: (error) =>
      log.debug('failed to read stored logs for forwarding; retrying', { to: name, error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'log-forwarding',
      effect: 'Log lines are not forwarded.',
    },
  });
  const waiting = (): number =>
    [...history.sources.values()]
      .filter((source) => isSought(source))
      .reduce((sum, { id, next }) => sum + Math.max(0, next - (cursor.get(id) ?? 0)), 0);

  loop.start(0);
  return {
    stop() {
      isStopped = true;
      log.problems.ended(DESTINATION_DOWN, name);
      loop.stop();
      destination.close();
    },
    waiting,
    state: () => {
      const receiver = telemetryReceiverName(name) || name;
      return { what: 'logs', receiver, waiting: waiting(), sent, dropped, isFailing: failures > 0 };
    },
  };
}

/** Returns the saved position of each run. A new destination receives only lines that arrive from now on. */
function begin(history: LogHistory, name: string): Map<number, number> {
  const rows = history.current().sql('SELECT source, next FROM sent WHERE destination = ?').all(name);
  const found = new Map(rows.map(({ source, next }) => [Number(source), Number(next)]));
  if (found.has(KNOWN)) return found;
  const now = [...history.sources.values()].map(({ id, next }): [number, number] => [id, next]);
  const begun = new Map<number, number>([[KNOWN, 0], ...now]);
  keep(history, name, begun);
  return begun;
}

/** Writes positions that have changed. */
function keep(history: LogHistory, name: string, changed: ReadonlyMap<number, number>): void {
  const segment = history.current();
  const write = segment.sql('INSERT OR REPLACE INTO sent VALUES (?, ?, ?)');
  segment.transaction(() => {
    for (const [source, next] of changed) write.run(name, source, next);
  });
}
