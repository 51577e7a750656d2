/** When one part of the data plane is applied. */
import { setImmediate as turn } from 'node:timers/promises';
import test from 'ava';
import { createApplier } from '#src/network/applier.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

test('what fails is tried again less and less often, and at once after a change', async (t) => {
  const { clock, move } = byHand();
  let attempts = 0;
  const apply = (): Promise<void> => {
    attempts += 1;
    return Promise.reject(new Error('no such program'));
  };
  const applier = createApplier({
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
