/**
 * Limits the writes that controllers and scheduler have under way together. Each write costs the leader's thread a plan, a
 * log entry and its watch events; without a limit a rollout fills every turn of the event loop, and consensus, node
 * heartbeats and other clients wait behind it. The limit follows the thread: it falls while writes wait for the thread's
 * work, whatever caused it, and rises again when they do not. Time in which the thread waits for a disk or a link does not
 * lower it.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from './client.ts';

/** A larger batch starts when nothing else is under way. */
export const WRITES_UNDER_WAY_MAX = 128;
/** This many are always allowed, so a rollout advances under any load. */
export const WRITES_UNDER_WAY_MIN = 32;
/** The work of this thread that a write should wait for at most. Another client's write waits for about as much. */
export const BUSY_MS_WANTED = 15;
/** The part of the limit that is added when that many writes were quick. */
const GROWTH = 1 / 4;
/** A write that takes longer, such as one that waits for a webhook, no longer holds up the others. */
export const HOLD_MS_MAX = 1000;

/**
 * Returns a function that paces a client. All clients that it returns share one limit, first come, first served.
 * `serverBusyMs`: the time that the server's thread has worked so far; by default that is this thread.
 */
export function createWritePacer(
  clock: Clock,
  serverBusyMs = (): number => clock.busyMs?.() ?? 0,
): (client: Client) => Client {
  /** Bounded by the workers of the callers, which wait for their writes. */
  const waiting: { count: number; start: () => void }[] = [];
  let underWay = 0;
  let isAdmissionDue = false;
  let limit = WRITES_UNDER_WAY_MAX;

  const hasRoom = (count: number): boolean => underWay === 0 || underWay + count <= limit;

  /** Returns the function to call when these writes, which begin now, are answered. */
  function measure(count: number): () => void {
    const beganMs = clock.monotonicMs();
    const busyBeforeMs = serverBusyMs();
    return () => {
      const busyMs = serverBusyMs() - busyBeforeMs;
      const hasWaited = busyMs > BUSY_MS_WANTED && busyMs > (clock.monotonicMs() - beganMs) / 2;
      limit += hasWaited ? -count * (1 - BUSY_MS_WANTED / busyMs) : count * GROWTH;
      limit = Math.min(Math.max(limit, WRITES_UNDER_WAY_MIN), WRITES_UNDER_WAY_MAX);
    };
  }

  /** In a later turn, so that the messages and requests that have arrived go first. */
  function admitSoon(): void {
    if (isAdmissionDue || waiting.length === 0) return;
    isAdmissionDue = true;
    clock.soon(() => {
      isAdmissionDue = false;
      while (waiting[0] !== undefined && hasRoom(waiting[0].count)) waiting.shift()?.start();
    });
  }

  async function run<T>(count: number, write: () => Promise<T>): Promise<T> {
    let held = count;
    underWay += held;
    const release = (): void => {
      underWay -= held;
      held = 0;
      admitSoon();
    };
    const answered = measure(count);
    const timer = clock.after(HOLD_MS_MAX, release);
    try {
      return await write();
    } finally {
      timer.cancel();
      answered();
      release();
    }
  }

  function paced<T>(count: number, write: () => Promise<T>): Promise<T> {
    if (waiting.length === 0 && hasRoom(count)) return run(count, write);
    return new Promise((resolve) => waiting.push({ count, start: () => resolve(run(count, write)) }));
  }

  return (client) => ({
    ...client,
    batchWritesMax: () => (limit < WRITES_UNDER_WAY_MAX ? Math.floor(limit) : Infinity),
    create: (resource, object, options) => paced(1, () => client.create(resource, object, options)),
    update: (resource, object, options) => paced(1, () => client.update(resource, object, options)),
    patch: (resource, name, patch, options) => paced(1, () => client.patch(resource, name, patch, options)),
    delete: (resource, name, options) => paced(1, () => client.delete(resource, name, options)),
    batch: (writes, options) => paced(writes.length, () => client.batch(writes, options)),
  });
}
