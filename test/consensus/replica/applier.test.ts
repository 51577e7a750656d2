import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { Applier } from '#src/consensus/replica/state/applier.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Entry } from '#src/consensus/raft/types.ts';
import { createWorld } from '#src/lab/sim/clock.ts';
import { createStore } from '#src/consensus/store/store.ts';
import { runFor } from '#test/support/virtual.ts';
import { partsOf } from './parts.ts';

/** Applying takes this long for each KiB of an entry; of a power of two sums are exact. */
const MS_PER_KIB = 1 / 16;

/** An applier whose clock goes on by what it applies, one slice a `later`. */
function applierOf(applied: (entries: readonly Entry[]) => void): { applier: Applier; later: (() => void)[] } {
  let now = 0;
  const later: (() => void)[] = [];
  const clock: Clock = {
    monotonicMs: () => now,
    wallMs: () => now,
    after: () => ({ cancel: () => undefined }),
    soon: (fire) => void later.push(fire),
    endOfTurn: (fire) => fire(),
  };
  const store = createStore();
  store.apply = ({ data }) => {
    now += (data.length / 1024) * MS_PER_KIB;
    return [];
  };
  const fail = (error: unknown): void => {
    throw error;
  };
  const applier = new Applier(
    partsOf({ clock, store, fail, state: { applied: ({ entries }) => applied(entries) } }),
    0,
  );
  return { applier, later };
}

/** How many entries each slice applied, of `count` with `bytes` each. */
function slicesOf(count: number, bytes: number): number[] {
  const slices: number[] = [];
  const { applier, later } = applierOf((entries) => void slices.push(entries.length));
  const data = new Uint8Array(bytes);
  applier.enqueue(Array.from({ length: count }, (_, i): Entry => ({ index: i + 1, term: 1, type: 'command', data })));
  for (let next = later.shift(); next !== undefined; next = later.shift()) next();
  return slices;
}

test('a slice ends when its time is over: large entries one by one, small ones within a few', (t) => {
  // 16 ms each, where 8 ms are a slice.
  t.deepEqual(slicesOf(4, 256 * 1024), [1, 1, 1, 1]);
  // 5 ms each: the second ends it.
  t.deepEqual(slicesOf(5, 80 * 1024), [2, 2, 1]);
  // 1/16 ms each: 128 fit.
  t.deepEqual(slicesOf(300, 1024), [128, 128, 44]);
});

test('entries that may wait are applied in the next turn, with those that came meanwhile', (t) => {
  const slices: number[] = [];
  const { applier, later } = applierOf((entries) => void slices.push(entries.length));
  const entryAt = (index: number): Entry => ({ index, term: 1, type: 'command', data: new Uint8Array(1024) });
  applier.enqueue([entryAt(1)], { mayWait: true });
  applier.enqueue([entryAt(2)]);
  t.deepEqual(slices, []);
  later.shift()?.();
  t.deepEqual(slices, [2]);
  applier.enqueue([entryAt(3)]);
  t.deepEqual(slices, [2, 1], 'others do not wait');
});

test('under a load that never lets the queue run empty, entries that were applied are free to go', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const { applier, later } = applierOf(() => undefined);
  const seen: WeakRef<Entry>[] = [];
  const entryAt = (index: number): Entry => {
    // Each is a slice of its own.
    const entry: Entry = { index, term: 1, type: 'command', data: new Uint8Array(128 * 1024) };
    seen.push(new WeakRef(entry));
    return entry;
  };
  const ENTRIES = 2000;
  applier.enqueue([1, 2, 3].map(entryAt));
  for (let index = 4; index <= ENTRIES; index += 1) {
    later.shift()?.();
    applier.enqueue([entryAt(index)]);
  }
  t.is(applier.waiting, 2);
  // What a WeakRef was made for lives as long as the turn.
  await new Promise<void>((resolve) => void setImmediate(resolve));
  collect();
  const held = seen.filter((entry) => entry.deref() !== undefined).length;
  t.true(held < ENTRIES / 2, `${held} of ${ENTRIES} entries are held, ${applier.waiting} wait`);
});

/** Entries that cost nothing: a slice of them ends by their number. */
const noops = (from: number, to: number): Entry[] =>
  Array.from({ length: to - from + 1 }, (_, i) => ({ index: from + i, term: 1, type: 'noop', data: new Uint8Array() }));

function idle() {
  const world = createWorld();
  const parts = partsOf({ clock: world.clock(), store: createStore(), state: { applied: () => undefined } });
  return { world, applier: new Applier(parts, 0) };
}

test('after a run of many slices the next entry is applied too', async (t) => {
  const { world, applier } = idle();
  applier.enqueue(noops(1, 2000));
  t.true(applier.appliedIndex < 2000);
  await runFor(world, 10);
  t.is(applier.appliedIndex, 2000);
  applier.enqueue(noops(2001, 2001));
  t.is(applier.appliedIndex, 2001);
});

test('a snapshot that is installed between two slices leaves what follows it', async (t) => {
  const { world, applier } = idle();
  applier.enqueue(noops(1, 2000));
  applier.skipTo(1900);
  await runFor(world, 10);
  t.is(applier.appliedIndex, 2000);
});
