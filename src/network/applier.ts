/**
 * Reconciles one part of the data plane: changes are debounced, a failure is retried, and the state is reapplied periodically
 * in case another program undid it.
 */
import { messageOf } from '#src/base/fault.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

/** Changes within this time become one application. */
const COALESCE_MS = 5;
/** After an apply, changes wait this many times as long as the thread was busy meanwhile, up to `restMsMax`. */
const BUSY_RESTS = 8;
/** Doubled with each failure, up to the longest. */
const RETRY_MS = 1000;
const RETRY_MAX_MS = 10_000;

export interface Applier {
  /** Something that it depends on has changed. */
  changed(): void;
  /** The same, and resolves when the change was applied. Rejects with the fault of the application. */
  now(): Promise<void>;
  stop(): void;
}

export function createApplier(options: {
  clock: Clock;
  log: Log;
  /** `the service rules`, for messages. */
  what: string;
  /** What it means for users when it keeps failing. */
  problem: ProblemKind;
  apply: () => Promise<void>;
  /** The time without a change after which it is applied again. */
  repairMs: number;
  /** For a part that a rollout changes all the time: the longest that a busy thread may put changes off. */
  restMsMax?: number;
  /** The least time from one application to the next that a change causes; absent: none. */
  restMsMin?: () => number;
}): Applier {
  const { clock, log, problem, apply, repairMs, restMsMax = 0, restMsMin } = options;
  let isStopped = false;
  let restMs = 0;
  /** When the last application ended; undefined while one is under way. */
  let endedMs: number | undefined = 0;
  let awaiting: PromiseWithResolvers<void>[] = [];

  const loop = createLoop({
    clock,
    log,
    problem,
    pauseMs: repairMs,
    retryMs: RETRY_MS,
    retryMsMax: RETRY_MAX_MS,
    async look() {
      const mine = awaiting;
      awaiting = [];
      endedMs = undefined;
      const busyBeforeMs = clock.busyMs?.() ?? 0;
      try {
        await apply();
        for (const one of mine) one.resolve();
      } catch (error) {
        for (const one of mine) one.reject(error);
        throw error;
      } finally {
        restMs = Math.min(BUSY_RESTS * ((clock.busyMs?.() ?? 0) - busyBeforeMs), restMsMax);
        endedMs = clock.monotonicMs();
      }
    },
    failed: (error: unknown) =>
      log.warn(`${options.what} could not be applied; trying again`, { error: messageOf(error) }),
  });

  // Before the first change there is nothing to apply.
  loop.start(Infinity);
  return {
    changed() {
      const pauseMs = Math.max(restMs, restMsMin?.() ?? 0);
      loop.soon(Math.max(COALESCE_MS, endedMs === undefined ? pauseMs : endedMs + pauseMs - clock.monotonicMs()));
    },
    now() {
      if (isStopped) return Promise.resolve();
      const done = Promise.withResolvers<void>();
      awaiting.push(done);
      loop.soon();
      return done.promise;
    },
    stop() {
      isStopped = true;
      loop.stop();
      for (const one of awaiting) one.resolve();
      awaiting = [];
    },
  };
}
