/** How long a restore waits: it repeats a request without an answer, and gives up only work that does not advance. */
import { isApiError } from '#src/api/api-error.ts';
import { backoffMs } from '#src/base/backoff.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';

const PATIENCE_MS = 300_000;
const RETRY = { firstMs: 250, maxMs: 5000 };
const UNANSWERED_STATUSES: ReadonlySet<number> = new Set([429, 503, 504]);

export interface Patience {
  clock: Clock;
  /** Gets a line for the user when a request has to wait. */
  say: (line: string) => void;
}

/**
 * Returns a function that takes a measure of progress, and returns the time since it last reached a new height. Only a new
 * height counts, so a Pod that keeps failing and recovering prolongs no wait.
 */
export function createStallTimer(clock: Clock): (progress: number) => number {
  let best = { progress: -Infinity, atMs: 0 };
  return (progress) => {
    if (progress > best.progress) best = { progress, atMs: clock.monotonicMs() };
    return clock.monotonicMs() - best.atMs;
  };
}

export function isUnansweredRequest(error: unknown): boolean {
  if (isApiError(error)) return UNANSWERED_STATUSES.has(error.status);
  return isKontikiError(error) && error.retry !== 'never' && /^(REPLICA_|CLUSTER_NO_LEADER$)/.test(error.code);
}

/** Repeats `request` for up to five minutes from its first failure, while the cluster gives no answer. */
export async function untilAnswered<T>({ clock, say }: Patience, request: () => Promise<T>): Promise<T> {
  let untilMs: number | undefined;
  for (let failures = 1; ; failures += 1) {
    try {
      return await request();
    } catch (error) {
      untilMs ??= clock.monotonicMs() + PATIENCE_MS;
      if (!isUnansweredRequest(error) || clock.monotonicMs() > untilMs) throw error;
      if (failures === 1) say(`waiting for the cluster: ${errorMessageOf(error)}`);
    }
    await pause(clock, backoffMs(RETRY, failures));
  }
}

/**
 * Returns a client that repeats unanswered requests. A write may have been applied although it got no answer, so its
 * repetition can fail with Conflict, AlreadyExists or NotFound, as after a write of somebody else.
 */
export const createPatientClient = (client: Client, patience: Patience): Client => ({
  ...client,
  get: (...all) => untilAnswered(patience, () => client.get(...all)),
  list: (...all) => untilAnswered(patience, () => client.list(...all)),
  create: (...all) => untilAnswered(patience, () => client.create(...all)),
  update: (...all) => untilAnswered(patience, () => client.update(...all)),
  patch: (...all) => untilAnswered(patience, () => client.patch(...all)),
  delete: (...all) => untilAnswered(patience, () => client.delete(...all)),
});
