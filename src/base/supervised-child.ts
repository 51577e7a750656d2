/** Supervises a child process: when it exits, it is restarted with back-off. */
import { errorMessageOf } from './errors.ts';
import { createLoop } from './loop.ts';
import type { Clock, Timer } from './ports/clock.ts';
import type { Log } from './ports/log.ts';
import type { HelperProcess, HelperProcesses, HelperProcessOptions } from './ports/companions.ts';
import type { AcceptedConnection } from './ports/http.ts';
import type { ProblemKind } from './ports/problems.ts';
import { createProblemReceiver, RELAYED_PROBLEM_FIELDS, type RelayedProblemMessage } from './problem-relay.ts';
import { type FieldChecks, requireMessageShape } from './shape.ts';

/** The run time after which an exit no longer counts as a failed start, so that the back-off is reset. */
const STEADY_MS = 60_000;
/**
 * The minimum run time after which a restarted process is no longer reported as a problem. It must also have run twice
 * as long as the previous process.
 */
const RECOVERED_MS = 10_000;

export interface SupervisedChild {
  /** Starts the process after this delay. Does nothing if it is running or a start is scheduled. */
  start(inMs?: number): void;
  /** Starts the process at once, even if a later start is scheduled. */
  startNow(): void;
  /** Asks the process to exit; see `HelperProcess.end`. */
  stop(): void;
  /** Sends a message to the process. While no process runs, the message and its connection are dropped. */
  send(message: object, connection?: AcceptedConnection): void;
  /** The supervisor's state. `ended` means that the process has failed and waits for its restart. */
  readonly state: 'stopped' | 'waiting' | 'running' | 'ended';
}

/**
 * Creates a supervisor for a child process. When the process exits, it is restarted and gets all its configuration
 * again.
 */
export function superviseChild(options: {
  companions: HelperProcesses;
  clock: Clock;
  log: Log;
  /** The Kontiki subcommand that the child process runs. */
  command: string;
  needs?: HelperProcessOptions;
  /** The process's name in the log, such as `the relay`. */
  what: string;
  /** The problem that is reported when the process keeps exiting. */
  problem: ProblemKind;
  /** The first restart delay. It doubles with each failed start, up to `retryMsMax`. */
  retryMs: number;
  retryMsMax: number;
  /**
   * Returns the initial messages for each new process. If they are not available yet, it throws and is called again
   * later.
   */
  first: () => object[] | Promise<object[]>;
  /** Receives all messages from the process except its problem reports, which go to the node's problem list. */
  message: (message: unknown) => void;
  /** For a confined process: the fields of each type of message that it may send. Any other message ends it. */
  accepts?: Readonly<Record<string, FieldChecks>>;
  ended?: (why: string) => void;
}): SupervisedChild {
  const { companions, clock, log, command, needs, what, problem, retryMs, first } = options;
  const reported = createProblemReceiver(log.problems);
  const shapes = options.accepts && { ...options.accepts, problem: RELAYED_PROBLEM_FIELDS };
  let recovery: Timer | undefined;
  let state: SupervisedChild['state'] = 'stopped';
  let companion: HelperProcess | undefined;
  /** A counter that each stop increments, to detect a stop while the initial messages are awaited. */
  let stops = 0;
  /** The run time of the previous process. */
  let lastRunMs = 0;
  let hasFailed = false;

  /** Runs the process once. Returns the restart delay if it ran for long enough, and throws if it exited early. */
  async function run(): Promise<number> {
    const before = stops;
    state = 'waiting';
    const firstMessage = first();
    const messages = firstMessage instanceof Promise ? await firstMessage : firstMessage;
    if (before !== stops) return 0;
    const beganMs = clock.monotonicMs();
    const end = Promise.withResolvers<number>();
    companion = companions.start(
      command,
      {
        message(message) {
          // Ignore late messages of a stopped process, so that they are not mistaken for messages of its successor.
          if (before !== stops) return;
          if (shapes !== undefined) requireMessageShape(message, shapes);
          if ((message as { type?: unknown } | undefined)?.type === 'problem')
            reported.take(message as RelayedProblemMessage);
          else options.message(message);
        },
        ended(why) {
          recovery?.cancel();
          reported.clear();
          companion = undefined;
          state = 'ended';
          options.ended?.(why);
          lastRunMs = Math.min(clock.monotonicMs() - beganMs, STEADY_MS);
          if (lastRunMs < STEADY_MS) end.reject(new Error(why));
          else {
            log.warn(`${what} exited; restarting it`, { reason: why, retryInMs: retryMs });
            end.resolve(retryMs);
          }
        },
      },
      needs,
    );
    state = 'running';
    if (hasFailed) recovery = clock.after(Math.max(RECOVERED_MS, 2 * lastRunMs), () => log.problems.ended(problem));
    hasFailed = false;
    for (const message of messages) companion.send(message);
    return await end.promise;
  }

  const loop = createLoop({
    clock,
    log,
    problem,
    run,
    pauseMs: retryMs,
    retryMs,
    retryMsMax: options.retryMsMax,
    failed(error: unknown, inMs: number) {
      hasFailed = true;
      log.warn(`${what} ${state === 'ended' ? 'exited; restarting it' : 'failed to start'}`, {
        error: errorMessageOf(error),
        retryInMs: inMs,
      });
    },
  });

  return {
    start(inMs = 0) {
      if (state === 'stopped') state = 'waiting';
      loop.start(inMs);
    },
    startNow() {
      loop.stop();
      loop.start(0);
    },
    stop() {
      stops += 1;
      state = 'stopped';
      loop.stop();
      recovery?.cancel();
      reported.clear();
      companion?.end();
      companion = undefined;
    },
    send: (message, connection) => companion?.send(message, connection),
    get state() {
      return state;
    },
  };
}
