/**
 * Pauses the copying of data to a volume's new replica (a fill) while that slows the flushes of Pods.
 * A flush during the fill is compared with
 * those beside which nothing was copied, so a disk that is slow anyway holds no fill back.
 */

/** A shorter flush harms no program, however short the usual one is. */
const SLOW_FLUSH_MS = 20;
const TIMES_SLOWER = 3;
export const FILL_REST_MS = 500;

export interface FillPace {
  /** The moving average of the flushes beside which nothing was copied. */
  usualFlushMs: number;
  /** When a region was last begun, or the last sync of filled regions has ended. */
  workedMs: number;
  restsUntilMs: number;
}

export const createFillPace = (): FillPace => ({ usualFlushMs: 0, workedMs: -Infinity, restsUntilMs: -Infinity });

/** Notes a Pod's flush. No rest is extended, and only work causes the next one, so the fill always gets on. */
export function noteFlushBesideFill(pace: FillPace, askedMs: number, nowMs: number, isSyncingFill: boolean): void {
  const tookMs = nowMs - askedMs;
  if (askedMs > pace.workedMs && !isSyncingFill) pace.usualFlushMs += (tookMs - pace.usualFlushMs) / 4;
  else if (tookMs > Math.max(SLOW_FLUSH_MS, TIMES_SLOWER * pace.usualFlushMs) && pace.workedMs >= pace.restsUntilMs)
    pace.restsUntilMs = nowMs + FILL_REST_MS;
}
