/**
 * Periodic work on the clock port. A loop ends when it is stopped, never runs two rounds at a time, continues after a failure, and
 * reports a streak of failures as a problem. Drivers and companion programs, which have real timers, may use `setInterval` instead.
 */
import { backoffMs } from './backoff.ts';
import { messageOf } from './fault.ts';
import type { Clock, Timer } from './ports/clock.ts';
import type { Log } from './ports/log.ts';
import type { ProblemKind } from './ports/problems.ts';

export interface Loop {
  /**
   * Begins with a pause of this length, which is the usual one where none is named; with 0 the first round begins at once. Does
   * nothing while the loop runs.
   */
  start(firstMs?: number): void;
  /** No further round starts. A running one finishes, and its failure is not reported. */
  stop(): void;
  /**
   * The next round begins after this time, if it would not come earlier. Many calls thus cause one round, and cannot postpone
   * it. A round that is under way is followed by another. Does nothing while the loop is stopped.
   */
  soon(delayMs?: number): void;
}

export type LoopOptions = LoopTimes & (Fallible | Infallible);

interface LoopTimes {
  clock: Pick<Clock, 'after' | 'monotonicMs' | 'shared'>;
  /** One round. It may return the pause after it, where that is not the usual one. To be the last round it stops the loop. */
  look: () => Promise<number | void> | number | void;
  /**
   * The usual time from one round to the next, which the clock may move to a moment at which other loops have theirs; Infinity: a round
   * comes only when `soon` asks for it.
   */
  pauseMs: number;
  /** The pause after a failure; the usual one where none is named. It doubles with each further failure, up to `retryMsMax`. */
  retryMs?: number;
  /** As long as `retryMs` where none is named. */
  retryMsMax?: number;
}

interface Fallible {
  log: Log;
  /** What it means for users when rounds keep failing. The first round that succeeds ends the problem, and so does `stop`. */
  problem: ProblemKind;
  /** Handles a failed round, and learns when the next one comes. Absent: the first failure of a streak is logged. */
  failed?: (error: unknown, inMs: number) => void;
}

/** A round cannot fail. If it does, that is a bug, which ends the program. */
interface Infallible {
  log?: undefined;
  problem?: undefined;
  failed?: undefined;
}

export function createLoop(options: LoopOptions): Loop {
  const { clock, look, pauseMs, retryMs = pauseMs, retryMsMax = retryMs, failed, log, problem } = options;
  let state: 'stopped' | 'waiting' | 'looking' = 'stopped';
  let timer: Timer | undefined;
  /** While it waits: when the next round begins. */
  let dueMs = Infinity;
  /** In a round: the pause that others have asked for meanwhile. */
  let askedMs = Infinity;
  let failures = 0;
  /** Grows with each stop, so that a round from before it does not continue after the next start. */
  let run = 0;

  function wait(delayMs: number): void {
    state = 'waiting';
    timer?.cancel();
    dueMs = clock.monotonicMs() + delayMs;
    timer = delayMs === Infinity ? undefined : clock.after(delayMs, () => void round(run));
  }

  function endStreak(): void {
    failures = 0;
    log?.problems.ended(problem);
  }

  async function round(ofRun: number): Promise<void> {
    state = 'looking';
    askedMs = Infinity;
    let restMs: number;
    try {
      const outcome = look();
      // Most rounds of an idle node end at once, and to wait for them takes longer than they do.
      restMs = (outcome instanceof Promise ? await outcome : outcome) ?? clock.shared?.(pauseMs) ?? pauseMs;
      if (failures > 0 && ofRun === run) endStreak();
    } catch (error) {
      if (problem === undefined && failed === undefined) throw error;
      if (ofRun !== run) return;
      failures += 1;
      restMs = backoffMs({ firstMs: retryMs, maxMs: retryMsMax }, failures);
      log?.problems.failed(problem, messageOf(error));
      if (failed !== undefined) failed(error, restMs);
      else if (failures === 1) log?.warn(`${problem.part} failed; retrying`, { error: messageOf(error) });
    }
    if (ofRun === run) wait(Math.min(restMs, askedMs));
  }

  return {
    start(firstMs = pauseMs) {
      if (state !== 'stopped') return;
      if (firstMs === 0) void round(run);
      else wait(firstMs);
    },
    stop() {
      run += 1;
      state = 'stopped';
      timer?.cancel();
      endStreak();
    },
    soon(delayMs = 0) {
      if (state === 'looking') askedMs = Math.min(askedMs, delayMs);
      else if (state === 'waiting' && clock.monotonicMs() + delayMs < dueMs) wait(delayMs);
    },
  };
}

/** Resolves after this time. */
export const pause = (clock: Pick<Clock, 'after'>, ms: number): Promise<void> =>
  new Promise((resolve) => void clock.after(ms, resolve));
