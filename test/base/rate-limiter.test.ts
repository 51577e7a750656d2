import test from 'ava';
import { MIB } from '#src/base/bounded-cache.ts';
import { RateLimiter } from '#src/base/rate-limiter.ts';
import { byHand } from '#test/support/hand-clock.ts';

const LIMIT = { count: 2, periodMs: 1000, burst: 5 };

function setUp(bytesMax = MIB) {
  const { clock, move } = byHand();
  const limiter = new RateLimiter(() => clock.monotonicMs(), { bytesMax });
  /** How many of 100 attempts are allowed now. */
  const allowed = (key: string, limit = LIMIT): number =>
    Array.from({ length: 100 }, () => limiter.take(key, limit)).filter(Boolean).length;
  return { move, allowed };
}

test('each key has a burst of its own', (t) => {
  const { allowed } = setUp();
  t.deepEqual([allowed('a'), allowed('a'), allowed('b')], [5, 0, 5]);
});

test('tokens come back at the rate, however often they were refused, and only up to the burst', (t) => {
  const { move, allowed } = setUp();
  allowed('a');
  const after = [250, 250, 1000, 60_000].map((ms) => {
    move(ms);
    return allowed('a');
  });
  t.deepEqual(after, [0, 1, 2, 5]);
});

test('a raised burst allows only the difference', (t) => {
  const { allowed } = setUp();
  allowed('a');
  t.is(allowed('a', { ...LIMIT, burst: 8 }), 3);
});

test('when memory is full, an idle key is forgotten and a busy one stays limited', (t) => {
  const { allowed } = setUp(4096);
  allowed('idle');
  allowed('busy');
  for (let i = 0; i < 50; i += 1) t.deepEqual([allowed(`other ${i}`), allowed('busy')], [5, 0]);
  t.is(allowed('idle'), 5);
});
