import test from 'ava';
import { PendingCalls } from '#src/base/pending-calls.ts';
import { byHand } from '#test/support/hand-clock.ts';

function setUp(keepsTimer = false) {
  const hand = byHand();
  const calls = new PendingCalls<string>({
    clock: hand.clock,
    errorOf: ({ method, timeoutMs }) => new Error(`${method} took over ${timeoutMs} ms`),
    keepsTimer,
  });
  const call = (timeoutMs?: number): { id: number; answer: Promise<string> } => {
    let id = 0;
    const answer = calls.call(
      (given) => (id = given),
      timeoutMs === undefined ? undefined : { method: 'get', timeoutMs },
    );
    return { id, answer };
  };
  return { hand, calls, call };
}

test('pending calls: responses reach their calls in any order, and a duplicate response is ignored', async (t) => {
  const { calls, call } = setUp();
  const first = call();
  const second = call();
  t.deepEqual([first.id, second.id], [1, 2]);
  calls.reject(second.id, new Error('refused'));
  calls.resolve(second.id, 'late');
  calls.resolve(first.id, 'one');
  await t.throwsAsync(second.answer, { message: 'refused' });
  t.is(await first.answer, 'one');
  t.is(calls.size, 0);
});

test('pending calls: each call fails at its own deadline, and an answered call causes no timer wake-up', async (t) => {
  const { hand, calls, call } = setUp();
  const slow = call(1000);
  const quick = call(100);
  call();
  for (let i = 0; i < 1000; i += 1) calls.resolve(call(500).id, 'ok');
  hand.move(99);
  t.is(calls.size, 3);
  hand.move(1);
  await t.throwsAsync(quick.answer, { message: 'get took over 100 ms' });
  hand.move(899);
  t.is(calls.size, 2);
  hand.move(1);
  await t.throwsAsync(slow.answer, { message: 'get took over 1000 ms' });
  hand.move(1e9);
  t.is(calls.size, 1, 'a call without a deadline still waits');
  t.is(hand.wakes(), 2);
});

for (const keepsTimer of [false, true]) {
  test(`pending calls: with keepsTimer ${keepsTimer}, the timer ${keepsTimer ? 'outlives' : 'ends with'} the last call`, (t) => {
    const { hand, calls, call } = setUp(keepsTimer);
    calls.resolve(call(100).id, 'ok');
    hand.move(1000);
    t.is(hand.wakes(), keepsTimer ? 1 : 0);
  });

  test(`pending calls: with keepsTimer ${keepsTimer}, rejectAll fails all calls and leaves no timer, and later calls still time out`, async (t) => {
    const { hand, calls, call } = setUp(keepsTimer);
    const lost = [call(100), call(100)];
    calls.rejectAll(new Error('lost'));
    for (const { answer } of lost) await t.throwsAsync(answer, { message: 'lost' });
    hand.move(1000);
    t.is(hand.wakes(), 0);
    const later = call(100);
    calls.resolve(lost[0]!.id, 'late');
    hand.move(100);
    await t.throwsAsync(later.answer, { message: 'get took over 100 ms' });
  });
}

test('pending calls: a call that cannot be sent fails at once with the send error', async (t) => {
  const calls = new PendingCalls();
  const answer = calls.call(() => {
    throw new Error('cannot be encoded');
  });
  await t.throwsAsync(answer, { message: 'cannot be encoded' });
  t.is(calls.size, 0);
});

test('pending calls: a response that arrives while its call is still being sent is delivered', async (t) => {
  const calls = new PendingCalls<string>();
  t.is(await calls.call((id) => calls.resolve(id, 'at once')), 'at once');
});
