/** Tests how many writes the controllers keep in flight. */
import test from 'ava';
import { createBatchedWriter } from '#actors/controllers/write-batches.ts';
import { CONFIG_MAPS, EVENTS } from '#src/api/resources.ts';
import { pause } from '#src/base/loop.ts';
import type { Client } from '#src/client/client.ts';
import { createEventRecorder } from '#src/client/event-recorder.ts';
import { createWritePacer, IN_FLIGHT_WRITES_MAX, IN_FLIGHT_WRITES_MIN } from '#src/client/paced-writes.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { busyClock } from '#test/support/busy-clock.ts';
import { runFor } from '#test/support/virtual.ts';

/** Creates a client on which each batch takes 100 ms. */
async function fixture() {
  const api = await apiFixture();
  const { clock, setBusy } = busyClock(api.clock);
  const sizes: number[] = [];
  const slow: Client = {
    ...api.admin,
    async batch(writes) {
      sizes.push(writes.length);
      await pause(clock, 100);
      return await api.admin.batch(writes);
    },
  };
  const client = createWritePacer(clock)(slow);
  const write = createBatchedWriter({ client, clock });
  /** Creates `count` objects and returns the sizes of the batches. */
  async function create(count: number): Promise<number[]> {
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { generateName: 'c-' } };
    const one = () => write(1, { verb: 'create', resource: CONFIG_MAPS, namespace: 'default', object });
    await api.run(Promise.all(Array.from({ length: count }, one)));
    return sizes.splice(0);
  }
  return { ...api, clock, client, sizes, setBusy, create };
}

test('write batches shrink while the event loop is busy, and grow again afterwards', async (t) => {
  const { setBusy, create } = await fixture();
  setBusy(true);
  t.deepEqual(await create(192), [IN_FLIGHT_WRITES_MAX, IN_FLIGHT_WRITES_MIN, IN_FLIGHT_WRITES_MIN]);
  setBusy(false);
  t.true((await create(640)).includes(IN_FLIGHT_WRITES_MAX));
});

test('a slow disk or link does not shrink the write batches', async (t) => {
  const { create } = await fixture();
  t.deepEqual(await create(256), [IN_FLIGHT_WRITES_MAX, IN_FLIGHT_WRITES_MAX]);
});

test('Events are written in small batches while the event loop is busy, and none is lost', async (t) => {
  const { admin, client, clock, log, run, world, sizes, setBusy, create } = await fixture();
  setBusy(true);
  await create(IN_FLIGHT_WRITES_MAX);
  const events = createEventRecorder({ client, clock, log, random: createSimRandom(createPrng(1)), component: 'test' });
  for (let at = 0; at < 250; at += 1) {
    const metadata = { name: `c-${at}`, namespace: 'default', uid: `uid-${at}` };
    events.record(
      { apiVersion: 'v1', kind: 'ConfigMap', metadata },
      { type: 'Normal', reason: 'Seen', message: 'seen' },
    );
  }
  await runFor(world, 5000);
  t.is(Math.max(...sizes), IN_FLIGHT_WRITES_MIN);
  t.is((await run(admin.list(EVENTS))).items.length, 250);
});
