import test from 'ava';
import { WeakCache } from '#src/base/weak-cache.ts';

test('a full cache keeps the newest entries, and never more bytes than its limit', (t) => {
  const cache = new WeakCache<object, number>(100_000);
  const sources = Array.from({ length: 100 }, () => ({}));
  for (const [index, source] of sources.entries()) {
    cache.set(source, index, 9000);
    const kept = sources.flatMap((one) => cache.get(one) ?? []);
    t.true(kept.length * 9000 <= 100_000);
    t.true(kept.length >= Math.min(index + 1, 5));
    t.is(kept[0], index + 1 - kept.length);
  }
});

test('a value that is too large for the cache is not kept, and evicts nothing', (t) => {
  const cache = new WeakCache<object, string>(10_000);
  const small = {};
  const large = {};
  cache.set(small, 'small', 10);
  cache.set(large, 'large', 6000);
  t.deepEqual([cache.get(small), cache.get(large)], ['small', undefined]);
});
