/**
 * Only a few sandboxes and containers start at once, since each start costs processor time. A start that hangs gives up its
 * place.
 */
import type { Clock } from '#src/base/ports/clock.ts';

const AT_ONCE_MAX = 4;
/** A start that takes longer waits for something else than the processor: a disk, a network, an engine that hangs. */
export const PLACE_MS = 10_000;

export function createStartLimit(clock: Clock): <T>(start: () => Promise<T>) => Promise<T> {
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
    const timer = clock.after(PLACE_MS, leave);
    try {
      return await start();
    } finally {
      timer.cancel();
      leave();
    }
  };
}
