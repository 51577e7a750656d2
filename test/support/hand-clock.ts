import type { Clock } from '#src/base/ports/clock.ts';

/**
 * Returns a clock that the test advances manually. `late` fires timers that much after they were due, `stand` advances
 * time without firing timers, and `jump` moves only the wall clock.
 */
export function byHand(): {
  clock: Clock;
  move: (ms: number, late?: number) => void;
  stand: (ms: number) => void;
  jump: (ms: number) => void;
  wakes: () => number;
} {
  let now = 0;
  let aheadMs = 0;
  let wakes = 0;
  let timers: { at: number; fire: () => void }[] = [];
  const clock: Clock = {
    monotonicMs: () => now,
    wallMs: () => now + aheadMs,
    after(delayMs, fire) {
      const timer = { at: now + delayMs, fire };
      timers.push(timer);
      return { cancel: () => void (timers = timers.filter((other) => other !== timer)) };
    },
    soon: (fire) => fire(),
    endOfTurn: (fire) => fire(),
  };
  return {
    clock,
    wakes: () => wakes,
    stand: (ms) => void (now += ms),
    jump: (ms) => void (aheadMs += ms),
    move(ms, late = 0) {
      const end = now + ms;
      for (;;) {
        const next = timers.toSorted((a, b) => a.at - b.at)[0];
        if (!next || next.at + late > end) break;
        timers = timers.filter((other) => other !== next);
        now = Math.max(now, next.at + late);
        wakes += 1;
        next.fire();
      }
      now = end;
    },
  };
}
