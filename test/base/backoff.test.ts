import test from 'ava';
import { Backoff, backoffMs, nextBackoffMs } from '#src/base/backoff.ts';
import { createPrng } from '#src/sim/random.ts';

const POLICY = { firstMs: 100, maxMs: 500 };

test('Backoff doubles the delay up to its limit, and starts over after a reset', (t) => {
  const backoff = new Backoff(POLICY);
  t.deepEqual(
    Array.from({ length: 5 }, () => backoff.fail()),
    [100, 200, 400, 500, 500],
  );
  backoff.reset();
  t.is(backoff.fail(), 100);
});

test('backoffMs stays at its limit after so many failures that doubling would overflow', (t) => {
  t.is(backoffMs(POLICY, 5000), 500);
});

test('backoffMs with jitter spreads delays over the upper half of the full delay', (t) => {
  const random = createPrng(1);
  const delays = Array.from({ length: 2000 }, () => backoffMs(POLICY, 2, random));
  t.deepEqual([Math.min(...delays), Math.max(...delays)], [100, 199]);
});

test('the next backoff delay is computed from the previous delay alone', (t) => {
  t.deepEqual(
    [0, 100, 200, 400, 500].map((lastMs) => nextBackoffMs(POLICY, lastMs)),
    [100, 200, 400, 500, 500],
  );
});
