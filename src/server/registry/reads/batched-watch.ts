/**
 * Collects a steady stream of small changes into batches, for readers that no client waits for. Handling each change as
 * it is applied costs several times as much, and delays the answer to the write.
 */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { storedValueByteLength } from '#src/base/store/command.ts';
import { LARGE_OBJECT_BYTES } from '../writes/large-writes.ts';
import type { RawWatch } from './watch.ts';

export const WATCH_BATCH_MS = 50;
/** Changes count as a stream after this many deliveries in a row, none of which had to be awaited for `WATCH_BATCH_MS`. */
export const WATCH_STREAM_DELIVERIES = 16;
/** The watch does not pause after a larger delivery, so that its queue in the store does not overflow meanwhile. */
const DELIVERY_BYTES_MAX = 4 * LARGE_OBJECT_BYTES;

export function batchedWatch(clock: Clock, watch: RawWatch): RawWatch {
  let deliveries = 0;
  return {
    requestBookmark() {
      // The reader is waiting to catch up.
      deliveries = 0;
      watch.requestBookmark();
    },
    cancel: () => watch.cancel(),
    async next() {
      if (deliveries >= WATCH_STREAM_DELIVERIES) await pause(clock, WATCH_BATCH_MS);
      const askedMs = clock.monotonicMs();
      const events = await watch.next();
      let bytes = 0;
      for (const event of events ?? [])
        if (event.type !== 'BOOKMARK') bytes += storedValueByteLength(event.object.value);
      const isStream = bytes <= DELIVERY_BYTES_MAX && clock.monotonicMs() - askedMs < WATCH_BATCH_MS;
      deliveries = isStream ? deliveries + 1 : 0;
      return events;
    },
  };
}
