import test from 'ava';
import { createSimWorld } from '#src/sim/clock.ts';
import { batchedWatch, WATCH_BATCH_MS, WATCH_STREAM_DELIVERIES } from '#src/server/registry/reads/batched-watch.ts';
import type { RawObject } from '#src/server/registry/reads/raw.ts';
import { pause } from '#src/base/loop.ts';
import { settle } from '#test/support/virtual.ts';

/** A watch that has just delivered enough small changes, a millisecond apart, to count as a stream. */
async function streaming() {
  const world = createSimWorld();
  const clock = world.clock();
  let coming = { afterMs: 0, bytes: 0 };
  const watch = batchedWatch(clock, {
    requestBookmark: () => undefined,
    cancel: () => undefined,
    async next() {
      await pause(clock, coming.afterMs);
      return [{ type: 'ADDED', object: { value: { bytes: new Uint8Array(coming.bytes) } } as RawObject }];
    },
  });
  /** Returns the time by which the next delivery is delayed. */
  async function delayOf({ afterMs = 1, bytes = 1000 } = {}): Promise<number> {
    coming = { afterMs, bytes };
    const beganMs = world.nowMs();
    await settle(world, watch.next());
    return world.nowMs() - beganMs - afterMs;
  }
  let firstDelaysMs = 0;
  for (let count = 0; count < WATCH_STREAM_DELIVERIES; count += 1) firstDelaysMs += await delayOf();
  return { watch, delayOf, firstDelaysMs };
}

test('a short burst of changes is delivered at once, and a stream in batches', async (t) => {
  const { delayOf, firstDelaysMs } = await streaming();
  t.deepEqual([firstDelaysMs, await delayOf(), await delayOf()], [0, WATCH_BATCH_MS, WATCH_BATCH_MS]);
});

for (const [cause, change] of [
  ['a quiet moment', { afterMs: WATCH_BATCH_MS }],
  ['a large delivery', { bytes: 1024 * 1024 }],
] as const)
  test(`batching ends after ${cause}`, async (t) => {
    const { delayOf } = await streaming();
    await delayOf(change);
    t.is(await delayOf(), 0);
  });

test('batching ends when the reader wants to catch up', async (t) => {
  const { watch, delayOf } = await streaming();
  watch.requestBookmark();
  t.is(await delayOf(), 0);
});
