/**
 * Periodic work on the clock port. A loop runs until it is stopped, never runs two iterations at a time, continues
 * after a failure, and reports a streak of failures as a problem. Drivers and helper processes, which have real timers,
 * may use `setInterval` instead.
 */
import { backoffMs } from './backoff.ts';
import { errorMessageOf } from './errors.ts';
import type { Clock, Timer } from './ports/clock.ts';
import type { Log } from './ports/log.ts';
import type { ProblemKind } from './ports/problems.ts';

export interface PeriodicLoop {
  /**
   * Starts the loop. The first iteration begins after `firstMs`, by default the usual pause; with 0 it begins at once.
   * Does nothing if the loop is running.
   */
  start(firstMs?: number): void;
  /** Stops the loop. An iteration in progress finishes, and its failure is not reported. */
  stop(): void;
  /**
   * Schedules the loop's next iteration within this delay, unless it is due earlier. Many calls thus cause one
   * iteration, and cannot postpone it. If an iteration is in progress, another follows it. Does nothing while the loop
   * is stopped.
   */
  soon(delayMs?: number): void;
}

export type PeriodicLoopOptions = LoopTimes & (Fallible | Infallible);

interface LoopTimes {
  clock: Pick<Clock, 'after' | 'monotonicMs' | 'shared'>;
  /**
   * Runs one iteration of the loop. It may return a pause in ms, which overrides the usual pause before the next
   * iteration. It may also call `stop`, which makes this the last iteration.
   */
  run: () => Promise<number | void> | number | void;
  /**
   * The usual pause between iterations, which the clock may adjust to coincide with other loops. With Infinity, an
   * iteration runs only when `soon` requests it.
   */
  pauseMs: number;
  /**
   * The pause after a failure; by default the usual pause. It doubles with each further failure, up to `retryMsMax`.
   */
  retryMs?: number;
  /** The longest pause after a failure; by default `retryMs`. */
  retryMsMax?: number;
}

interface Fallible {
  log: Log;
  /**
   * The problem that is reported when iterations keep failing. The first successful iteration clears it, and so does
   * `stop`.
   */
  problem: ProblemKind;
  /**
   * Called for a failed iteration, with the delay until the next iteration. If absent, the first failure of a streak is
   * logged.
   */
  failed?: (error: unknown, inMs: number) => void;
}

/** The options of a loop whose iterations cannot fail. A failure is then a bug, which terminates the program. */
interface Infallible {
  log?: undefined;
  problem?: undefined;
  failed?: undefined;
}

export function createLoop(options: PeriodicLoopOptions): PeriodicLoop {
  const { clock, run, pauseMs, retryMs = pauseMs, retryMsMax = retryMs, failed, log, problem } = options;
  let state: 'stopped' | 'waiting' | 'running' = 'stopped';
  let timer: Timer | undefined;
  /** The time at which the next iteration begins, while the loop is waiting. */
  let dueMs = Infinity;
  /** The shortest delay that `soon` has requested during the current iteration. */
  let askedMs = Infinity;
  let failures = 0;
  /**
   * A counter that each `stop` increments, so that an iteration from before the stop does not continue after the next
   * start.
   */
  let generation = 0;

  function wait(delayMs: number): void {
    state = 'waiting';
    timer?.cancel();
    dueMs = clock.monotonicMs() + delayMs;
    timer = delayMs === Infinity ? undefined : clock.after(delayMs, () => void round(generation));
  }

  function endStreak(): void {
    failures = 0;
    log?.problems.ended(problem);
  }

  async function round(ofGeneration: number): Promise<void> {
    state = 'running';
    askedMs = Infinity;
    let restMs: number;
    try {
      const outcome = run();
      // Avoid awaiting a synchronous result: on an idle node most iterations finish at once, and the await would cost
      // more than the iteration.
      restMs = (outcome instanceof Promise ? await outcome : outcome) ?? clock.shared?.(pauseMs) ?? pauseMs;
      if (failures > 0 && ofGeneration === generation) endStreak();
    } catch (error) {
      if (problem === undefined && failed === undefined) throw error;
      if (ofGeneration !== generation) return;
      failures += 1;
      restMs = backoffMs({ firstMs: retryMs, maxMs: retryMsMax }, failures);
      log?.problems.failed(problem, errorMessageOf(error));
      if (failed !== undefined) failed(error, restMs);
      else if (failures === 1) log?.warn(`${problem.part} failed; retrying`, { error: errorMessageOf(error) });
    }
    if (ofGeneration === generation) wait(Math.min(restMs, askedMs));
  }

  return {
    start(firstMs = pauseMs) {
      if (state !== 'stopped') return;
      if (firstMs === 0) void round(generation);
      else wait(firstMs);
    },
    stop() {
      generation += 1;
      state = 'stopped';
      timer?.cancel();
      endStreak();
    },
    soon(delayMs = 0) {
      if (state === 'running') askedMs = Math.min(askedMs, delayMs);
      else if (state === 'waiting' && clock.monotonicMs() + delayMs < dueMs) wait(delayMs);
    },
  };
}

/** Returns a promise that resolves after this time. */
export const pause = (clock: Pick<Clock, 'after'>, ms: number): Promise<void> =>
  new Promise((resolve) => void clock.after(ms, resolve));
