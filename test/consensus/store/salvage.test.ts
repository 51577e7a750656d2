/**
 * Checks that salvaging a damaged store snapshot recovers everything outside the damage, and reports what was affected.
 */
import test from 'ava';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import { SnapshotSalvage } from '#src/consensus/store/salvage.ts';
import { createStore, type KeyValueStore } from '#src/consensus/store/store.ts';
import { isLong } from '#test/sim/seeds.ts';

const BLOCK_BYTES = 4096;
const OBJECTS = 400;
const text = (value: string): Uint8Array => new TextEncoder().encode(value);
const keyOf = (n: number): string => `/registry/configmaps/default/c${String(n).padStart(4, '0')}`;

function apply(store: KeyValueStore, sequence: number, operations: StoreOperation[]): void {
  const items = [{ session: 's', sequence, transactions: [{ conditions: [], operations }] }];
  store.apply({
    index: store.appliedIndex + 1,
    term: 1,
    data: encodeStoreCommand({ version: 1, type: 'batch', items }),
  });
}

const put = (n: number, value: string): StoreOperation => ({
  type: 'put',
  key: keyOf(n),
  head: text(`{"resourceVersion":"`),
  tail: text(`","data":"${value.padEnd(200, 'x')}"}`),
});

/**
 * Creates a store with half of its data below the compaction floor and half in the history, some deleted keys and one
 * counter.
 */
function filled(): KeyValueStore {
  const store = createStore();
  store.apply({ index: 1, term: 1, data: encodeStoreCommand({ version: 1, type: 'openSession', session: 's' }) });
  let sequence = 0;
  for (let n = 0; n < OBJECTS; n += 1) apply(store, (sequence += 1), [put(n, 'first')]);
  const data = encodeStoreCommand({ version: 1, type: 'compact', revision: store.revision });
  store.apply({ index: store.appliedIndex + 1, term: 1, data });
  for (let n = 0; n < OBJECTS; n += 4) apply(store, (sequence += 1), [put(n, 'second')]);
  for (let n = 0; n < OBJECTS; n += 40) apply(store, (sequence += 1), [{ type: 'delete', key: keyOf(n) }]);
  apply(store, (sequence += 1), [{ type: 'addBounded', key: 'quota', delta: 7, max: 9 }]);
  apply(store, (sequence += 1), [put(2, 'last')]);
  return store;
}

function streamOf(store: KeyValueStore): Uint8Array {
  return new Uint8Array(Buffer.concat([...store.snapshot().chunks()]));
}

/** Salvages a snapshot stream in blocks, marking the blocks that `damage` changes as damaged. */
function salvaged(whole: Uint8Array, damage: (bytes: Uint8Array) => void) {
  const bytes = whole.slice();
  damage(bytes);
  const salvage = new SnapshotSalvage();
  for (let at = 0; at < bytes.length; at += BLOCK_BYTES) {
    const block = bytes.slice(at, at + BLOCK_BYTES);
    salvage.push(block, Buffer.compare(block, whole.slice(at, at + BLOCK_BYTES)) === 0);
  }
  const { reader, damage: found } = salvage.finish(1);
  const store = createStore();
  store.install(reader);
  return { store, ...found };
}

const valuesOf = (store: KeyValueStore): Map<string, string> =>
  new Map(
    store
      .range({ from: '', to: '\uffff', ...UNLIMITED_RANGE_READ })
      .items.map(({ key, value }) => [key, new TextDecoder().decode(value.bytes)]),
  );

test('salvaging an intact snapshot loses nothing but its history', (t) => {
  const store = filled();
  const { store: copy, lost, doubtful } = salvaged(streamOf(store), () => undefined);
  t.deepEqual([lost, doubtful], [0, []]);
  t.deepEqual(valuesOf(copy), valuesOf(store));
  t.is(copy.counter('quota'), 7);
  t.deepEqual(
    [copy.revision, copy.compactedRevision, copy.appliedIndex],
    [store.revision, store.revision, store.appliedIndex],
  );
  const again = createStore();
  again.restore(copy.snapshot().chunks());
  t.deepEqual(valuesOf(again), valuesOf(store), 'nor when it is saved again');
  apply(copy, 10_000, [put(1, 'goes on')]);
  t.is(copy.get(keyOf(1))?.modRevision, store.revision + 1);
});

test('salvaging a snapshot with one wrong byte loses at most one record, and reports the keys that may have changed', (t) => {
  const store = filled();
  const whole = streamOf(store);
  const before = valuesOf(store);
  let changed = 0;
  for (let at = 40; at < whole.length; at += isLong ? 997 : 2991) {
    const { store: left, lost, doubtful } = salvaged(whole, (bytes) => (bytes[at] = bytes[at]! ^ 0x11));
    const after = valuesOf(left);
    const others = [...before.keys()].filter((key) => after.get(key) !== before.get(key));
    const named = new Set(doubtful);
    const unnamed = others.filter((key) => after.has(key) && !named.has(key));
    // A write in the history may be lost or redirected to a key that never existed. The key then has its previous
    // value.
    const strange = doubtful.filter((key) => !before.has(key)).length;
    t.true(unnamed.length <= (lost ?? Infinity) + strange, `byte ${at}: ${unnamed.join(', ')} changed silently`);
    t.true(others.length <= 1, `byte ${at} cost ${others.length} keys`);
    t.true((lost ?? 0) <= 1, `byte ${at}: ${lost} records lost`);
    if (others.length > 0) changed += 1;
  }
  t.true(changed > 6, `${changed} of the bytes were in values`);
});

test('salvage reports a key that a damaged deletion record removed by mistake', (t) => {
  const whole = streamOf(filled());
  // The key's last occurrence in the stream is its deletion. The damage turns 0040 into 0041, which exists.
  const at = Buffer.from(whole).lastIndexOf(keyOf(40)) + keyOf(40).length - 1;
  const { store, doubtful, lost } = salvaged(whole, (bytes) => (bytes[at] = '1'.charCodeAt(0)));
  t.is(lost, 0);
  t.is(store.get(keyOf(41)), undefined);
  t.true(doubtful.includes(keyOf(41)), doubtful.join(' '));
});

test('salvage loses only the records in a hole of several blocks, and reports an unknown loss for a truncated snapshot', (t) => {
  const store = filled();
  const whole = streamOf(store);
  const before = valuesOf(store);
  const hole = salvaged(whole, (bytes) => bytes.fill(0, 5 * BLOCK_BYTES + 100, 8 * BLOCK_BYTES));
  const gone = [...before.keys()].filter((key) => !hole.store.get(key));
  t.true(
    (hole.lost ?? 0) >= gone.length && gone.length > 30 && gone.length < 60,
    `${gone.length} gone, ${hole.lost} lost`,
  );
  t.true(hole.store.get(keyOf(OBJECTS - 1)) !== undefined);
  const cut = salvaged(whole.slice(0, whole.length / 2), () => undefined);
  t.is(cut.lost, undefined);
  t.true(valuesOf(cut.store).size > 100);
});
