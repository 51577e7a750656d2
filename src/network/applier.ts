/**
 * Reconciles one part of the data plane: changes are debounced, a failure is retried, and the state is reapplied periodically
 * in case another program undid it.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

/** Changes within this time are coalesced into one apply. */
const COALESCE_MS = 5;
/**
 * A throttling factor: after an apply, further changes wait for the thread's busy time multiplied by this factor, up to
 * `restMsMax`.
 */
const BUSY_RESTS = 8;
/** The first retry delay. It doubles with each failure, up to `RETRY_MAX_MS`. */
const RETRY_MS = 1000;
const RETRY_MAX_MS = 10_000;

export interface DebouncedApplier {
  /** Schedules an apply, because an input has changed. */
  changed(): void;
  /** Like `changed`, but resolves when the change has been applied. Rejects with the apply's error. */
  now(): Promise<void>;
  stop(): void;
}

export function createDebouncedApplier(options: {
  clock: Clock;
  log: Log;
  /** The name of what is applied, for messages, such as `the service rules`. */
  what: string;
  /** The problem that is reported to users when applying keeps failing. */
  problem: ProblemKind;
  apply: () => Promise<void>;
  /** The time without a change after which the state is applied again. */
  repairMs: number;
  /**
   * The longest time for which changes are throttled while the thread is busy. Set it for state that a rollout changes
   * constantly.
   */
  restMsMax?: number;
  /** The minimum time between two applies caused by changes; absent means no minimum. */
  restMsMin?: () => number;
}): DebouncedApplier {
  const { clock, log, problem, apply, repairMs, restMsMax = 0, restMsMin } = options;
  let isStopped = false;
  let restMs = 0;
  /** The time at which the last apply ended; undefined while one is in progress. */
  let endedMs: number | undefined = 0;
  let awaiting: PromiseWithResolvers<void>[] = [];

  const loop = createLoop({
    clock,
    log,
    problem,
    pauseMs: repairMs,
    retryMs: RETRY_MS,
    retryMsMax: RETRY_MAX_MS,
    async run() {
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
      log.warn(`failed to update ${options.what}; retrying`, { error: errorMessageOf(error) }),
  });

  // The loop starts idle, because there is nothing to apply before the first change.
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
