/**
 * Limits the combined in-flight writes of the controllers and the scheduler. Each write costs the leader's thread a
 * plan, a log entry and its watch events. Without a limit, a rollout fills every event-loop turn, and Raft, node
 * heartbeats and other clients wait behind it. The limit adapts to the thread's load: it falls while writes wait for
 * the thread's CPU work, whatever caused that work, and rises again when they do not. Time spent waiting for a disk or
 * the network does not lower it.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from './client.ts';

/**
 * The highest value of the adaptive limit on in-flight writes. A batch above the limit starts only when no other write
 * is in flight.
 */
export const IN_FLIGHT_WRITES_MAX = 128;
/** The lowest value of the adaptive limit on in-flight writes, so that a rollout makes progress under any load. */
export const IN_FLIGHT_WRITES_MIN = 32;
/**
 * The target for the time that a write spends waiting for this thread's CPU work. Other clients' writes wait about as
 * long.
 */
export const WRITE_WAIT_TARGET_MS = 15;
/** The fraction by which the limit grows each time that as many writes as the limit allows have completed quickly. */
const GROWTH = 1 / 4;
/**
 * The time after which a write no longer occupies an in-flight slot, so that a slow write, such as one waiting for a
 * webhook, does not block other writes.
 */
export const WRITE_SLOT_HOLD_MS_MAX = 1000;

/**
 * Returns a function that wraps a client with write pacing. All wrapped clients share one limit, first come, first
 * served. `serverBusyMs` returns the total busy time of the server's thread, which by default is this thread.
 */
export function createWritePacer(
  clock: Clock,
  serverBusyMs = (): number => clock.busyMs?.() ?? 0,
): (client: Client) => Client {
  /** The writes waiting for admission. The queue is bounded by the callers' workers, which wait for their writes. */
  const waiting: { count: number; start: () => void }[] = [];
  let underWay = 0;
  let isAdmissionDue = false;
  let limit = IN_FLIGHT_WRITES_MAX;

  const hasRoom = (count: number): boolean => underWay === 0 || underWay + count <= limit;

  /** Starts timing a group of writes, and returns the function to call when they complete. */
  function measure(count: number): () => void {
    const beganMs = clock.monotonicMs();
    const busyBeforeMs = serverBusyMs();
    return () => {
      const busyMs = serverBusyMs() - busyBeforeMs;
      const hasWaited = busyMs > WRITE_WAIT_TARGET_MS && busyMs > (clock.monotonicMs() - beganMs) / 2;
      limit += hasWaited ? -count * (1 - WRITE_WAIT_TARGET_MS / busyMs) : count * GROWTH;
      limit = Math.min(Math.max(limit, IN_FLIGHT_WRITES_MIN), IN_FLIGHT_WRITES_MAX);
    };
  }

  /**
   * Admits waiting writes in a later event-loop turn, so that messages and requests that have already arrived go first.
   */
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
    const timer = clock.after(WRITE_SLOT_HOLD_MS_MAX, release);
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
    batchWritesMax: () => (limit < IN_FLIGHT_WRITES_MAX ? Math.floor(limit) : Infinity),
    create: (resource, object, options) => paced(1, () => client.create(resource, object, options)),
    update: (resource, object, options) => paced(1, () => client.update(resource, object, options)),
    patch: (resource, name, patch, options) => paced(1, () => client.patch(resource, name, patch, options)),
    delete: (resource, name, options) => paced(1, () => client.delete(resource, name, options)),
    batch: (writes, options) => paced(writes.length, () => client.batch(writes, options)),
  });
}
