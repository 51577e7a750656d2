import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

async function usedBytes(): Promise<number> {
  // Collects several times, because buffers are freed only after the collection that finds them unreachable.
  for (let round = 0; round < 3; round += 1) {
    collect();
    await nextTurn();
  }
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

test('a full BoundedCache keeps the newest entries and never exceeds its byte limit', (t) => {
  for (let count = 1; count < 40; count += 1) {
    const cache = new BoundedCache<string, number>({ bytesMax: 100_000 });
    for (let index = 0; index < count; index += 1) cache.set(`key ${index}`, index, 9000);
    const kept: number[] = [];
    cache.visit((index) => kept.push(index));
    t.true(kept.length * 9000 <= 100_000);
    t.true(kept.length >= Math.min(count, 5));
    t.is(kept[0], count - kept.length);
  }
});

test('BoundedCache keeps a recently read entry while others are evicted', (t) => {
  const cache = new BoundedCache<number, string>({ bytesMax: MIB, entriesMax: 10 });
  cache.set(0, 'used');
  for (let key = 1; key < 100; key += 1) {
    cache.set(key, 'other');
    t.is(cache.get(0), 'used');
  }
  t.is(cache.get(80), undefined);
});

test("BoundedCache does not store an oversized value, evicts nothing for it, and drops the key's old value", (t) => {
  const cache = new BoundedCache<string, string>({ bytesMax: 10_000 });
  cache.set('small', 'small');
  cache.set('large', 'old');
  cache.set('large', 'x'.repeat(6000));
  t.deepEqual([cache.get('small'), cache.get('large')], ['small', undefined]);
});

test('replacing or deleting a BoundedCache entry frees its bytes', (t) => {
  const cache = new BoundedCache<string, number>({ bytesMax: 10_000 });
  cache.set('stays', 1);
  for (let round = 0; round < 100; round += 1) {
    cache.set('replaced', round, 1000);
    cache.set('deleted', round, 1000);
    cache.delete('deleted');
  }
  t.deepEqual([cache.get('stays'), cache.get('replaced'), cache.get('deleted')], [1, 99, undefined]);
});

test('BoundedCache counts a buffer once when several entries are views into it', (t) => {
  const cache = new BoundedCache<number, Uint8Array>({ bytesMax: MIB });
  const slab = new Uint8Array(256 * 1024);
  for (let key = 0; key < 100; key += 1) cache.set(key, slab.subarray(key, key + 1));
  t.truthy(cache.get(0));
});

test('BoundedCache keeps an idle entry for at least the idle time, and drops it within twice that time', (t) => {
  let nowMs = 0;
  const cache = new BoundedCache<string, number>({
    bytesMax: MIB,
    idle: { clock: { monotonicMs: () => nowMs }, ms: 100 },
  });
  for (; nowMs <= 1000; nowMs += 10) cache.set(`at ${nowMs}`, nowMs);
  const kept: number[] = [];
  cache.visit((atMs) => kept.push(atMs));
  t.true(Math.min(...kept) <= 900);
  t.true(Math.min(...kept) >= 800);
});

const LARGE = 64 * 1024;
const entries: [what: string, make: (index: number) => [string, unknown]][] = [
  ['small views of large buffers', (index) => [`${index}`, { bytes: new Uint8Array(LARGE).subarray(0, 10) }]],
  ['keys that are parts of long strings', (index) => [Buffer.alloc(LARGE, `${index} `).toString().slice(0, 40), true]],
  [
    'objects with many small fields',
    (index) => [`${index}`, Array.from({ length: 500 }, (_, at) => ({ at: `${at}-${index}` }))],
  ],
];
for (const [what, make] of entries)
  test.serial(`a BoundedCache of ${what} retains no more memory than its limit`, async (t) => {
    const cache = new BoundedCache<string, unknown>({ bytesMax: 4 * MIB });
    const before = await usedBytes();
    for (let index = 0; index < 400; index += 1) cache.set(...make(index));
    t.true((await usedBytes()) - before < 4 * MIB);
    t.truthy(cache.get(make(399)[0]));
  });

test.serial('a BoundedCache entry is freed when its key object is garbage collected', async (t) => {
  const cache = new BoundedCache<object, Uint8Array>({ bytesMax: 100 * MIB });
  const alive = {};
  cache.set(alive, new Uint8Array(1));
  const before = await usedBytes();
  for (let index = 0; index < 20; index += 1) cache.set({}, new Uint8Array(MIB));
  t.true((await usedBytes()) - before < 4 * MIB);
  t.truthy(cache.get(alive));
});
