import test from 'ava';
import { Fault, isFault } from '#src/base/fault.ts';
import { Calls } from '#src/consensus/wire/calls.ts';
import { byHand } from '#test/support/hand-clock.ts';

test('each request has a deadline of its own, and those that are answered wake nobody', async (t) => {
  const hand = byHand();
  const calls = new Calls(hand.clock, 'n2');
  const ends: string[] = [];
  const ask = (id: number, timeoutMs: number): void =>
    void calls.begin(id, 'm', timeoutMs).then(
      (value) => ends.push(`${id}: ${String(value)}`),
      (error: unknown) => ends.push(`${id}: ${isFault(error) ? error.code : 'a mistake'}`),
    );
  ask(1, 1000);
  ask(2, 100);
  for (let id = 3; id < 1000; id += 1) {
    ask(id, 500);
    calls.resolve(id, 'ok');
  }
  await Promise.resolve();
  ends.length = 0;
  hand.move(99);
  await Promise.resolve();
  t.deepEqual(ends, []);
  hand.move(1);
  await Promise.resolve();
  t.deepEqual(ends, ['2: WIRE_TIMEOUT']);
  hand.move(899);
  t.is(calls.size, 1);
  hand.move(1);
  await Promise.resolve();
  t.deepEqual(ends, ['2: WIRE_TIMEOUT', '1: WIRE_TIMEOUT']);
  t.is(hand.wakes(), 2);
});

test('a lost link fails all of them, once', async (t) => {
  const hand = byHand();
  const calls = new Calls(hand.clock, 'n2');
  const answers = [calls.begin(1, 'm', 100), calls.begin(2, 'm', 100)];
  calls.end(new Fault('WIRE_LOST', 'the link was lost', 'later'));
  for (const answer of answers) await t.throwsAsync(answer, { code: 'WIRE_LOST' });
  hand.move(1000);
  t.is(hand.wakes(), 0);
});
