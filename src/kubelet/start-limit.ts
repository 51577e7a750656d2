/**
 * Limits how many sandboxes and containers start at once, since each start costs CPU time. A start that hangs releases
 * its slot.
 */
import type { Clock } from '#src/base/ports/clock.ts';

const AT_ONCE_MAX = 4;
/**
 * How long a start may hold its slot. One that takes longer is waiting for something other than the CPU: a disk, a
 * network, or an engine that hangs.
 */
export const START_LIMITER_SLOT_HOLD_MS = 10_000;

export function createConcurrentStartLimiter(clock: Clock): <T>(start: () => Promise<T>) => Promise<T> {
  let taken = 0;
  const waiting: (() => void)[] = [];
  return async (start) => {
    if (taken >= AT_ONCE_MAX) await new Promise<void>((resolve) => waiting.push(resolve));
    taken += 1;
    let hasPlace = true;
    const leave = (): void => {
      if (!hasPlace) return;
      hasPlace = false;
      taken -= 1;
      waiting.shift()?.();
    };
    const timer = clock.after(START_LIMITER_SLOT_HOLD_MS, leave);
    try {
      return await start();
    } finally {
      timer.cancel();
      leave();
    }
  };
}
