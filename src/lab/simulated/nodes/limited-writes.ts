/** Gives controllers the rate limit that client-go puts on those of Kubernetes. Kontiki's own have none. */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';

/** Kubernetes allows 20 requests a second, and 30 at once. */
const BURST_SECONDS = 1.5;

/** There each controller has a limit of its own. Here they share a client, so each kind of object has one. */
export function withLimitedWrites(client: Client, clock: Clock, perSecond: number): Client {
  const intervalMs = 1000 / perSecond;
  const paidUntilMs = new Map<string, number>();
  const inTurn = async <T>(kind: string, write: () => Promise<T>): Promise<T> => {
    const nowMs = clock.monotonicMs();
    const dueMs = Math.max(paidUntilMs.get(kind) ?? -Infinity, nowMs - BURST_SECONDS * 1000) + intervalMs;
    paidUntilMs.set(kind, dueMs);
    if (dueMs > nowMs) await pause(clock, dueMs - nowMs);
    return await write();
  };
  return {
    ...client,
    create: (ref, ...rest) => inTurn(ref.resource, () => client.create(ref, ...rest)),
    update: (ref, ...rest) => inTurn(ref.resource, () => client.update(ref, ...rest)),
    patch: (ref, ...rest) => inTurn(ref.resource, () => client.patch(ref, ...rest)),
    delete: (ref, ...rest) => inTurn(ref.resource, () => client.delete(ref, ...rest)),
    async batch(writes, options) {
      const sent = writes.map((write) =>
        inTurn('resource' in write ? write.resource.resource : 'pods', () => client.batch([write], options)),
      );
      return (await Promise.all(sent)).flat();
    },
  };
}
