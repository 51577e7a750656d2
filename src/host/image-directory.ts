/** Caches the directory in which the container engine keeps its images. */
import type { Clock } from '#src/base/ports/clock.ts';

/** How long the result is cached. The engine may restart with another directory, but each query costs it some work. */
const KNOWN_MS = 300_000;
/** The delay before a failed query is retried. */
const AGAIN_MS = 60_000;
/**
 * The timeout of a query. An engine that hangs must not keep the node from noticing that its machine is low on
 * resources.
 */
const ANSWER_MS = 2000;

export function createEngineImagePathCache(
  clock: Clock,
  ask: () => Promise<string | undefined>,
): () => Promise<string | undefined> {
  let known: string | undefined;
  let askAtMs = -Infinity;

  async function learn(): Promise<void> {
    // Only one query runs at a time, however long it takes.
    askAtMs = Infinity;
    try {
      known = await ask();
      askAtMs = clock.monotonicMs() + KNOWN_MS;
    } catch {
      askAtMs = clock.monotonicMs() + AGAIN_MS;
    }
  }

  return async () => {
    if (clock.monotonicMs() < askAtMs) return known;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = clock.after(ANSWER_MS, resolve);
    await Promise.race([learn(), promise]);
    timer.cancel();
    return known;
  };
}
