/** Tests of the sums that autoscalers read while some nodes are unresponsive. */
import test from 'ava';
import { createPartialResultGuard, UNRESPONSIVE_NODE_MS_MAX } from '#src/telemetry/api/partial-result-guard.ts';
import { byHand } from '#test/support/hand-clock.ts';

const QUEUE = [{ name: '__name__', type: '=', value: 'queue_length' }] as const;
const away = [{ node: 'n3', why: 'it is silent' }];

test("a metric sum for autoscalers fails while an unresponsive node may hold its series, until that node's Pods can have moved", (t) => {
  const hand = byHand();
  const silence = createPartialResultGuard(hand.clock);
  const look = (): void => silence.check(QUEUE, new Map([['n2', 1]]), away);
  t.throws(look, { message: 'n3 did not answer, and the value may be too low without it' });
  hand.move(UNRESPONSIVE_NODE_MS_MAX - 1);
  t.throws(look);
  hand.move(1);
  t.notThrows(look);
  silence.check(QUEUE, new Map([['n3', 2]]), []);
  t.throws(look, undefined, 'it was back, and its time begins anew');
});

test('a metric sum for autoscalers does not fail for an unresponsive node that has no such series or no telemetry', (t) => {
  const silence = createPartialResultGuard(byHand().clock);
  silence.check(QUEUE, new Map([['n3', 0]]), []);
  t.notThrows(() => silence.check(QUEUE, new Map(), away));
  const others = [{ name: '__name__', type: '=', value: 'jobs' }] as const;
  t.throws(() => silence.check(others, new Map(), away));
  t.notThrows(() => silence.check(others, new Map(), [{ node: 'n4', why: 'off', keepsNone: true }]));
});
