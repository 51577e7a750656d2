/**
 * The machine's clocks and Node's timers behind the Clock port.
 * Owns: nothing but the timers it was asked for. Imports: ports.
 */
import type { Clock, Timer } from '#src/base/ports/clock.ts';

/** setTimeout fires at once above this (2^31-1 ms, 24.8 days); longer waits are walked in steps of it. */
const timeoutMsMax = 2_147_483_647;

/** The most rounds of callbacks at the end of a turn before input is read again. */
const settleRoundsMax = 8;

/**
 * The real Clock. Timers keep the process alive, as anything still to be done should;
 * Node orders timers of one length only, so equal due times of different lengths may swap by a millisecond.
 */
export function createClock(): Clock {
  return {
    monotonicMs: () => performance.now(),
    busyMs: () => performance.now() - performance.nodeTiming.idleTime,
    wallMs: () => Date.now(),
    after: (delayMs, fire) => afterReal(Math.max(0, delayMs), fire),
    shared: (pauseMs) => sharedPause(pauseMs, performance.now()),
    soon: (fire) => void setImmediate(fire),
    endOfTurn: turnEnds(),
  };
}

/** For loops that look periodically: their timers keep no process alive. */
export const quietClock: Pick<Clock, 'after' | 'monotonicMs' | 'shared'> = {
  monotonicMs: () => performance.now(),
  shared: (pauseMs) => sharedPause(pauseMs, performance.now()),
  after(delayMs, fire) {
    const timeout = setTimeout(fire, delayMs).unref();
    return { cancel: () => clearTimeout(timeout) };
  },
};

/** Only periodic timers are coalesced: shorter pauses wait for something, and longer ones cost nothing. */
const SHARED_MS = { min: 250, max: 60_000 };

/**
 * Ends at a multiple of the pause, so that loops of 1, 2 and 10 seconds meet. A moment that has just passed, or comes right now, counts as
 * this one. The multiples are those of this process: nodes that were started one at a time do not all wake at once.
 */
export function sharedPause(pauseMs: number, nowMs: number): number {
  if (pauseMs < SHARED_MS.min || pauseMs > SHARED_MS.max) return pauseMs;
  const leftMs = pauseMs - (nowMs % pauseMs);
  return leftMs < pauseMs / 4 ? leftMs + pauseMs : leftMs;
}

/**
 * All callbacks of a turn share one immediate. It comes after everything that this poll of the event loop brought in, so that a
 * turn needs one frame and one sync. Callbacks that these callbacks add (a proposal becomes an entry, the entry a frame), also
 * through promises, run in the same immediate: with one each, the event loop would poll four times between a call and its first
 * frame.
 */
function turnEnds(): (fire: () => void) => void {
  let waiting: (() => void)[] = [];
  let state: 'idle' | 'scheduled' | 'ending' = 'idle';
  let rounds = 0;
  function run(): void {
    while (waiting.length > 0) {
      const ready = waiting;
      waiting = [];
      for (const [at, fire] of ready.entries()) {
        try {
          fire();
        } catch (error) {
          // Stops the process, as a mistake in a callback does; if it does not, the others are not lost.
          waiting = [...ready.slice(at + 1), ...waiting];
          state = waiting.length > 0 ? 'scheduled' : 'idle';
          if (waiting.length > 0) setImmediate(end);
          throw error;
        }
      }
    }
  }
  /** Runs after all promises that could be settled were. */
  function settle(): void {
    if (state !== 'ending') return;
    if (waiting.length === 0) {
      state = 'idle';
      return;
    }
    if ((rounds += 1) > settleRoundsMax) {
      state = 'scheduled';
      setImmediate(end);
      return;
    }
    run();
    afterPromises(settle);
  }
  function end(): void {
    state = 'ending';
    rounds = 0;
    run();
    afterPromises(settle);
  }
  return (fire) => {
    waiting.push(fire);
    if (state !== 'idle') return;
    state = 'scheduled';
    setImmediate(end);
  };
}

/** Node runs ticks when no promise reaction is left, so one asked for by a reaction comes after all of them. */
function afterPromises(then: () => void): void {
  queueMicrotask(() => process.nextTick(then));
}

const LAG_MS = 30_000;
/** The most by which timers were late since a time, and in the interval before: other work held the event loop for this long. */
const lag = { sinceMs: 0, mostMs: 0, beforeMs: 0 };

function noteLag(nowMs: number, lateMs: number): void {
  const ageMs = nowMs - lag.sinceMs;
  if (ageMs > LAG_MS) Object.assign(lag, { sinceMs: nowMs, mostMs: 0, beforeMs: ageMs > 2 * LAG_MS ? 0 : lag.mostMs });
  if (lateMs > lag.mostMs) lag.mostMs = lateMs;
}

/** The longest that the event loop of this process was late in about the last minute. It needs no timer of its own. */
export const loopLagSeconds = (): number => Math.max(lag.mostMs, lag.beforeMs) / 1000;

function afterReal(delayMs: number, fire: () => void): Timer {
  if (delayMs <= timeoutMsMax) {
    const dueMs = performance.now() + delayMs;
    // Node truncates fractions, so most timers would fire too early, and their callers would have to set another.
    const timeout = setTimeout(() => {
      const nowMs = performance.now();
      noteLag(nowMs, nowMs - dueMs);
      fire();
    }, Math.ceil(delayMs));
    return { cancel: () => clearTimeout(timeout) };
  }
  const dueMs = performance.now() + delayMs;
  let handle: NodeJS.Timeout;
  const arm = (): void => {
    const leftMs = dueMs - performance.now();
    handle = setTimeout(() => (leftMs > timeoutMsMax ? arm() : fire()), Math.min(Math.max(leftMs, 0), timeoutMsMax));
  };
  arm();
  return { cancel: () => clearTimeout(handle) };
}
