/**
 * Limits the writes that controllers and scheduler have under way together. Each write costs the leader's thread a plan, a log
 * entry and its watch events; without a limit a rollout fills every turn of the event loop, and consensus, node heartbeats and
 * other clients wait behind it. When commits get slower, fewer writes start.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from './client.ts';

/** A larger batch starts when nothing else is under way. */
export const WRITES_UNDER_WAY_MAX = 128;
/** A write that takes longer, such as one that waits for a webhook, no longer holds up the others. */
export const HOLD_MS_MAX = 1000;

/** Returns a function that paces a client. All clients that it returns share one limit, first come, first served. */
export function createWritePacer(clock: Clock): (client: Client) => Client {
  /** Bounded by the workers of the callers, which wait for their writes. */
  const waiting: { count: number; start: () => void }[] = [];
  let underWay = 0;
  let isAdmissionDue = false;

  const hasRoom = (count: number): boolean => underWay === 0 || underWay + count <= WRITES_UNDER_WAY_MAX;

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
    const timer = clock.after(HOLD_MS_MAX, release);
    try {
      return await write();
    } finally {
      timer.cancel();
      release();
    }
  }

  function paced<T>(count: number, write: () => Promise<T>): Promise<T> {
    if (waiting.length === 0 && hasRoom(count)) return run(count, write);
    return new Promise((resolve) => waiting.push({ count, start: () => resolve(run(count, write)) }));
  }

  return (client) => ({
    ...client,
    create: (resource, object, options) => paced(1, () => client.create(resource, object, options)),
    update: (resource, object, options) => paced(1, () => client.update(resource, object, options)),
    patch: (resource, name, patch, options) => paced(1, () => client.patch(resource, name, patch, options)),
    delete: (resource, name, options) => paced(1, () => client.delete(resource, name, options)),
    batch: (writes, options) => paced(writes.length, () => client.batch(writes, options)),
  });
}
