/**
 * Fences the controllers in the server's thread within a single term, where fencing by term cannot help. Each start of
 * the controllers gets a number that their writes carry in place of the term: 7 for the first start in term 7, then
 * 7.1, 7.2. A write with any other number is rejected like a write from a former leader.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client, WriteOptions } from '#src/client/client.ts';

export interface ControllerWriteGate {
  guard(client: Client): Client;
  /** Opens the gate, and returns the number to start the controllers with. */
  open(term: number): number;
  /**
   * Holds back new writes and waits for those in progress. If they finish in time, `stop` is called, and the gate
   * closes and rejects the held writes. Otherwise the held writes proceed, and the result is false.
   */
  closeWhenDrained(withinMs: number, stop: () => void): Promise<boolean>;
}

export function createControllerWriteGate(clock: Clock): ControllerWriteGate {
  let last = { term: 0, starts: 0 };
  /** The number that writes must carry; undefined while the gate is closed. */
  let current: number | undefined;
  let underWay = 0;
  let draining: { drained: () => void; decided: Promise<void> } | undefined;

  async function pass<O extends WriteOptions, T>(
    options: O | undefined,
    write: (options: O) => Promise<T>,
  ): Promise<T> {
    if (draining !== undefined) await draining.decided;
    // Writes of Events carry no term, so they use the gate's current fencing number.
    const { term: number = current } = options ?? {};
    if (number === undefined || number !== current) throw stopped();
    underWay += 1;
    try {
      return await write({ ...options, ...(options?.term === undefined ? {} : { term: last.term }) } as O);
    } finally {
      underWay -= 1;
      if (underWay === 0) draining?.drained();
    }
  }

  return {
    guard: (client) => ({
      ...client,
      create: (resource, object, given) => pass(given, (options) => client.create(resource, object, options)),
      update: (resource, object, given) => pass(given, (options) => client.update(resource, object, options)),
      patch: (resource, name, patch, given) => pass(given, (options) => client.patch(resource, name, patch, options)),
      delete: (resource, name, given) => pass(given, (options) => client.delete(resource, name, options)),
      batch: (writes, given) => pass(given, (options) => client.batch(writes, options)),
    }),
    open(term) {
      last = { term, starts: term === last.term ? last.starts + 1 : 0 };
      current = Number(`${term}.${last.starts}`);
      return current;
    },
    async closeWhenDrained(withinMs, stop) {
      const drained = Promise.withResolvers<void>();
      const decided = Promise.withResolvers<void>();
      const own = { drained: drained.resolve, decided: decided.promise };
      const before = current;
      draining = own;
      const timer = clock.after(underWay === 0 ? 0 : withinMs, drained.resolve);
      await drained.promise;
      timer.cancel();
      const isClosed = underWay === 0 && current === before;
      if (isClosed) {
        stop();
        current = undefined;
      }
      if (draining === own) draining = undefined;
      decided.resolve();
      return isClosed;
    },
  };
}

function stopped(): ApiError {
  const message = 'the write is fenced: its controller has stopped';
  return new ApiError(409, 'Conflict', message, { details: { causes: [{ reason: 'FENCED', message }] } });
}
