/** Wraps a virtual clock so that a test can set whether the event loop counts as busy or idle. */
import type { Clock } from '#src/base/ports/clock.ts';

export function busyClock(inner: Clock): { clock: Clock; setBusy: (isBusy: boolean) => void } {
  let endedMs = 0;
  let sinceMs: number | undefined;
  const busyMs = (): number => endedMs + (sinceMs === undefined ? 0 : inner.monotonicMs() - sinceMs);
  return {
    clock: {
      busyMs,
      monotonicMs: () => inner.monotonicMs(),
      wallMs: () => inner.wallMs(),
      after: (delayMs, fire) => inner.after(delayMs, fire),
      soon: (fire) => inner.soon(fire),
      endOfTurn: (fire) => inner.endOfTurn(fire),
    },
    setBusy(isBusy) {
      endedMs = busyMs();
      sinceMs = isBusy ? inner.monotonicMs() : undefined;
    },
  };
}
