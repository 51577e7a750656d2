import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { CommittedEntryApplier } from '#src/consensus/replica/state/applier.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { RaftEntry } from '#src/consensus/raft/types.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createStore } from '#src/consensus/store/store.ts';
import { runFor } from '#test/support/virtual.ts';
import { partsOf } from './parts.ts';

/** The simulated time to apply one KiB of an entry. It is a power of two, so that sums are exact. */
const MS_PER_KIB = 1 / 16;

/** Creates an applier whose clock advances with the bytes it applies. Each callback in `later` runs one time slice. */
function applierOf(applied: (entries: readonly RaftEntry[]) => void): {
  applier: CommittedEntryApplier;
  later: (() => void)[];
} {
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
  const applier = new CommittedEntryApplier(
    partsOf({ clock, store, fail, state: { applied: ({ entries }) => applied(entries) } }),
    0,
  );
  return { applier, later };
}

/** Applies `count` entries of `bytes` each, and returns how many entries each time slice applied. */
function slicesOf(count: number, bytes: number): number[] {
  const slices: number[] = [];
  const { applier, later } = applierOf((entries) => void slices.push(entries.length));
  const data = new Uint8Array(bytes);
  applier.enqueue(
    Array.from({ length: count }, (_, i): RaftEntry => ({ index: i + 1, term: 1, type: 'command', data })),
  );
  for (let next = later.shift(); next !== undefined; next = later.shift()) next();
  return slices;
}

test('the applier ends a time slice when its time is up, so it applies large entries one per slice and small entries in batches', (t) => {
  // Each entry takes 16 ms, and a slice is 8 ms.
  t.deepEqual(slicesOf(4, 256 * 1024), [1, 1, 1, 1]);
  // Each entry takes 5 ms, so the second one ends the slice.
  t.deepEqual(slicesOf(5, 80 * 1024), [2, 2, 1]);
  // Each entry takes 1/16 ms, so 128 fit in a slice.
  t.deepEqual(slicesOf(300, 1024), [128, 128, 44]);
});

test('entries enqueued with mayWait are applied in the next event-loop turn, together with those that arrived meanwhile', (t) => {
  const slices: number[] = [];
  const { applier, later } = applierOf((entries) => void slices.push(entries.length));
  const entryAt = (index: number): RaftEntry => ({ index, term: 1, type: 'command', data: new Uint8Array(1024) });
  applier.enqueue([entryAt(1)], { mayWait: true });
  applier.enqueue([entryAt(2)]);
  t.deepEqual(slices, []);
  later.shift()?.();
  t.deepEqual(slices, [2]);
  applier.enqueue([entryAt(3)]);
  t.deepEqual(slices, [2, 1], 'others do not wait');
});

test('the applier does not retain applied entries while its queue is never empty', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const { applier, later } = applierOf(() => undefined);
  const seen: WeakRef<RaftEntry>[] = [];
  const entryAt = (index: number): RaftEntry => {
    // Each entry is large enough to fill a slice.
    const entry: RaftEntry = { index, term: 1, type: 'command', data: new Uint8Array(128 * 1024) };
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
  // The target of a new WeakRef stays alive until the end of the current event-loop turn.
  await new Promise<void>((resolve) => void setImmediate(resolve));
  collect();
  const held = seen.filter((entry) => entry.deref() !== undefined).length;
  t.true(held < ENTRIES / 2, `${held} of ${ENTRIES} entries are held, ${applier.waiting} wait`);
});

/** Creates no-op entries. They take no time, so a slice of them ends at the entry count limit. */
const noops = (from: number, to: number): RaftEntry[] =>
  Array.from({ length: to - from + 1 }, (_, i) => ({ index: from + i, term: 1, type: 'noop', data: new Uint8Array() }));

function idle() {
  const world = createSimWorld();
  const parts = partsOf({ clock: world.clock(), store: createStore(), state: { applied: () => undefined } });
  return { world, applier: new CommittedEntryApplier(parts, 0) };
}

test('the applier still applies a new entry after a backlog that took many time slices', async (t) => {
  const { world, applier } = idle();
  applier.enqueue(noops(1, 2000));
  t.true(applier.appliedIndex < 2000);
  await runFor(world, 10);
  t.is(applier.appliedIndex, 2000);
  applier.enqueue(noops(2001, 2001));
  t.is(applier.appliedIndex, 2001);
});

test('the applier still applies the entries after a snapshot that was installed between two time slices', async (t) => {
  const { world, applier } = idle();
  applier.enqueue(noops(1, 2000));
  applier.skipTo(1900);
  await runFor(world, 10);
  t.is(applier.appliedIndex, 2000);
});
