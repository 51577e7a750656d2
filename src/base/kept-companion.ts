/** Keeps a companion process running: when it exits, it is restarted with backoff. */
import { messageOf } from './fault.ts';
import { createLoop } from './loop.ts';
import type { Clock, Timer } from './ports/clock.ts';
import type { Log } from './ports/log.ts';
import type { Companion, CompanionNeeds, Companions } from './ports/companions.ts';
import type { Connection } from './ports/http.ts';
import type { ProblemKind } from './ports/problems.ts';
import { createProblemReceiver, type ProblemMessage } from './problem-relay.ts';

/** A process that ran this long did not die of a failed start, so that the next pause is short again. */
const STEADY_MS = 60_000;
/** A process is no longer a problem when it has run this long, and twice as long as the one that died before it. */
const RECOVERED_MS = 10_000;

export interface KeptCompanion {
  /** Starts the process after this time. Does nothing while it runs or waits for a start. */
  start(inMs?: number): void;
  /** The same, and does not wait for that time any more. */
  startNow(): void;
  /** Asks the process to end; see `Companion.end`. */
  stop(): void;
  /** A message while no process runs is lost, and so is its connection. */
  send(message: object, connection?: Connection): void;
  /** 'ended': it waits for its next start after a failure. */
  readonly state: 'stopped' | 'waiting' | 'running' | 'ended';
}

/** A companion process that is kept running. When it exits, it is restarted and gets all its configuration again. */
export function keepCompanion(options: {
  companions: Companions;
  clock: Clock;
  log: Log;
  /** Of this program. */
  command: string;
  needs?: CompanionNeeds;
  /** `the relay`, for the log. */
  what: string;
  /** What it means for users when the process keeps dying. */
  problem: ProblemKind;
  /** The pause before it is started again; it doubles with each start that fails, up to the longest. */
  retryMs: number;
  retryMsMax: number;
  /** The first messages to each new process. If there are none yet, it fails, and is asked again. */
  first: () => object[] | Promise<object[]>;
  /** Gets all messages but the process's problems, which go to the node's list. */
  message: (message: unknown) => void;
  ended?: (why: string) => void;
}): KeptCompanion {
  const { companions, clock, log, command, needs, what, problem, retryMs, first } = options;
  const reported = createProblemReceiver(log.problems);
  let recovery: Timer | undefined;
  let state: KeptCompanion['state'] = 'stopped';
  let companion: Companion | undefined;
  /** Grows with each stop, which may come while the first messages are awaited. */
  let stops = 0;
  /** How long the last process ran before it died. */
  let lastRunMs = 0;
  let hasFailed = false;

  /** Returns the pause after a long run, and fails after a short one. */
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
          // Late messages of a stopped process must not count as those of the next one.
          if (before !== stops) return;
          if ((message as { type?: unknown } | undefined)?.type === 'problem') reported.take(message as ProblemMessage);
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
            log.warn(`${what} ended; it is started again`, { why, inMs: retryMs });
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
    look: run,
    pauseMs: retryMs,
    retryMs,
    retryMsMax: options.retryMsMax,
    failed(error: unknown, inMs: number) {
      hasFailed = true;
      log.warn(`${what} ${state === 'ended' ? 'ended; it is started again' : 'does not start'}`, {
        why: messageOf(error),
        inMs,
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
