import test from 'ava';
import { MIB } from '#src/base/bounded-cache.ts';
import { RateLimiter } from '#src/base/rate-limiter.ts';
import { byHand } from '#test/support/hand-clock.ts';

const LIMIT = { count: 2, periodMs: 1000, burst: 5 };

function setUp(bytesMax = MIB) {
  const { clock, move } = byHand();
  const limiter = new RateLimiter(() => clock.monotonicMs(), { bytesMax });
  /** Returns how many of 100 attempts the rate limiter allows now. */
  const allowed = (key: string, limit = LIMIT): number =>
    Array.from({ length: 100 }, () => limiter.take(key, limit)).filter(Boolean).length;
  return { move, allowed };
}

test('the rate limiter gives each key its own burst', (t) => {
  const { allowed } = setUp();
  t.deepEqual([allowed('a'), allowed('a'), allowed('b')], [5, 0, 5]);
});

test('the rate limiter refills tokens at the configured rate up to the burst, however many requests it rejected', (t) => {
  const { move, allowed } = setUp();
  allowed('a');
  const after = [250, 250, 1000, 60_000].map((ms) => {
    move(ms);
    return allowed('a');
  });
  t.deepEqual(after, [0, 1, 2, 5]);
});

test("raising the rate limiter's burst allows only as many extra requests as the burst grew by", (t) => {
  const { allowed } = setUp();
  allowed('a');
  t.is(allowed('a', { ...LIMIT, burst: 8 }), 3);
});

test("when the rate limiter's memory is full, it drops an idle key and keeps limiting a busy key", (t) => {
  const { allowed } = setUp(4096);
  allowed('idle');
  allowed('busy');
  for (let i = 0; i < 50; i += 1) t.deepEqual([allowed(`other ${i}`), allowed('busy')], [5, 0]);
  t.is(allowed('idle'), 5);
});
