/**
 * Tests of when the data plane applier applies an update: retries after failures, and throttling of constant changes.
 */
import { setImmediate as turn } from 'node:timers/promises';
import test from 'ava';
import { pause } from '#src/base/loop.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createDebouncedApplier } from '#src/network/applier.ts';
import { busyClock } from '#test/support/busy-clock.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { runFor } from '#test/support/virtual.ts';

test('the data plane applier retries a failed update with back-off, and at once after a change', async (t) => {
  const { clock, move } = byHand();
  let attempts = 0;
  const apply = (): Promise<void> => {
    attempts += 1;
    return Promise.reject(new Error('no such program'));
  };
  const applier = createDebouncedApplier({
    clock,
    log: memoryLog(),
    what: 'a part',
    problem: { part: 'a-part', effect: 'Nothing works.' },
    apply,
    repairMs: 2000,
  });
  applier.changed();
  for (let i = 0; i < 240; i += 1) {
    move(250);
    await turn();
  }
  t.true(attempts > 5 && attempts < 15, `${attempts} attempts in a minute`);
  const before = attempts;
  applier.changed();
  move(250);
  t.is(attempts, before + 1);
  applier.stop();
});

test('the data plane applier throttles constant changes while the event loop is busy, and applies a change after an idle period at once', async (t) => {
  const world = createSimWorld();
  const { clock, setBusy } = busyClock(world.clock());
  let applied = 0;
  const applier = createDebouncedApplier({
    clock,
    log: memoryLog(),
    what: 'a part',
    problem: { part: 'a-part', effect: 'Nothing works.' },
    repairMs: 60_000,
    restMsMax: 1000,
    async apply() {
      applied += 1;
      await pause(clock, 200);
    },
  });
  const changeFor = async (ms: number): Promise<number> => {
    applied = 0;
    for (let at = 0; at < ms; at += 50) {
      applier.changed();
      await runFor(world, 50);
    }
    return applied;
  };
  t.true((await changeFor(6000)) > 25);
  setBusy(true);
  t.true((await changeFor(6000)) < 8);
  await runFor(world, 3000);
  t.is(await changeFor(50), 1);
  applier.stop();
});
