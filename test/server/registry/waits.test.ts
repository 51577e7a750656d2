import test from 'ava';
import { ExternalWaitTimer } from '#src/server/registry/waits.ts';
import { byHand } from '#test/support/hand-clock.ts';

test('Waits counts overlapping waits once and does not count the time between waits', async (t) => {
  const { clock, move } = byHand();
  const waits = new ExternalWaitTimer(clock);
  const [first, second, third] = [1, 2, 3].map(() => Promise.withResolvers<void>());
  const one = waits.during(first!.promise);
  move(10);
  const two = waits.during(second!.promise);
  move(10);
  first!.resolve();
  await one;
  move(10);
  t.is(waits.totalMs, 30, 'while it goes on');
  second!.reject(new Error('refused'));
  await t.throwsAsync(two);
  move(100);
  const last = waits.during(third!.promise);
  move(5);
  third!.resolve();
  await last;
  t.is(waits.totalMs, 35);
});
