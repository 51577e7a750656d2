import test from 'ava';
import { SLAB_BYTES } from '#src/consensus/store/slabs.ts';
import { createPrng } from '#src/sim/random.ts';
import { isKeyVersionIntact } from '#src/consensus/store/version.ts';
import { captureStoreSnapshot, StoreSnapshotReader } from '#src/consensus/store/snapshot.ts';
import { emptyStoreState, type StoreState } from '#src/consensus/store/state.ts';

const NONE = new Uint8Array(0);
const EVENTS_KEPT = 200;

function write(state: StoreState, key: string, bytes: number, fill: number): void {
  const first = state.revision + 1;
  state.put(key, new Uint8Array(bytes).fill(fill), NONE);
  state.seal(first);
  state.compact(state.revision - EVENTS_KEPT);
  state.prune(10);
}

test('a long-lived value does not pin the slab memory of the many short-lived values written around it', (t) => {
  const state = emptyStoreState();
  for (let round = 0; round < 150; round += 1) {
    write(state, `pods/${round}`, 3000, round % 251);
    for (let lease = 0; lease < 300; lease += 1) write(state, `leases/${lease}`, 400, lease % 251);
  }
  const needed = 150 * 3000 + 300 * 400 + EVENTS_KEPT * 400;
  t.true(state.slabs.heldBytes < 3 * needed + 2 * SLAB_BYTES, `${state.slabs.heldBytes} held, ${needed} needed`);
  for (let round = 0; round < 150; round += 1) {
    const { latest } = state.index.get(`pods/${round}`)!;
    t.true(isKeyVersionIntact(latest) && latest.bytes[0] === round % 251 && latest.bytes.length >= 3000);
  }
});

test('a small value does not pin the slab memory of rolled-back writes around it', (t) => {
  const state = emptyStoreState();
  const KEPT = 200;
  for (let round = 0; round < KEPT; round += 1) {
    write(state, `roles/${round}`, 100, round);
    for (let refused = 0; refused < 10; refused += 1) {
      state.put('pods/one-too-many', new Uint8Array(14_000), NONE);
      state.undo();
    }
  }
  t.true(state.slabs.heldBytes < 4 * SLAB_BYTES, `${state.slabs.heldBytes} held for ${KEPT} values of 100 bytes`);
  for (let round = 0; round < KEPT; round += 1) {
    const { latest } = state.index.get(`roles/${round}`)!;
    t.true(isKeyVersionIntact(latest) && latest.bytes[99] === round);
  }
});

test('values stay intact and slab memory stays bounded under random puts, deletes, undos and compactions', (t) => {
  const prng = createPrng(11);
  const state = emptyStoreState();
  const model = new Map<string, { bytes: number; fill: number }>();
  for (let step = 0; step < 30_000; step += 1) {
    const key = `k${prng.below(400)}`;
    const bytes = prng.below(prng.chance(0.1) ? 20_000 : 900);
    const fill = prng.below(256);
    const isThere = model.has(key);
    if (prng.chance(0.1)) {
      if (isThere) state.delete(key);
      else state.put(key, new Uint8Array(bytes), NONE);
      state.undo();
    } else if (isThere && prng.chance(0.3)) {
      const first = state.revision + 1;
      state.delete(key);
      state.seal(first);
      model.delete(key);
    } else {
      write(state, key, bytes, fill);
      model.set(key, { bytes, fill });
    }
  }
  let needed = 0;
  state.index.scan('', undefined, ({ key, latest }) => {
    const written = model.get(key);
    t.is(latest.deleted, written === undefined);
    t.true(isKeyVersionIntact(latest));
    if (written !== undefined) {
      const head = latest.bytes.subarray(0, written.bytes);
      t.true(head.length === written.bytes && head.every((byte) => byte === written.fill), key);
    }
    for (let one: typeof latest | undefined = latest; one !== undefined; one = one.older) needed += one.bytes.length;
    return true;
  });
  t.true(state.slabs.heldBytes < 3 * needed + 4 * SLAB_BYTES, `${state.slabs.heldBytes} held, ${needed} needed`);
});

test("values that point into their snapshot's buffers stay intact, and do not pin all of those buffers", (t) => {
  const prng = createPrng(13);
  const saved = emptyStoreState();
  for (let key = 0; key < 3000; key += 1)
    write(saved, `k${key}`, prng.below(prng.chance(0.02) ? 40_000 : 900), key % 251);
  const bytesOf = (state: StoreState): Buffer => Buffer.concat([...captureStoreSnapshot(state).chunks()]);
  const snapshot = bytesOf(saved);
  const reader = new StoreSnapshotReader();
  for (let at = 0; at < snapshot.length;) {
    const length = 1 + prng.below(200_000);
    // The chunk starts at a random offset in its buffer, like one that was read together with its framing.
    const memory = new Uint8Array(8 + length);
    const chunk = memory.subarray(prng.below(8)).subarray(0, Math.min(length, snapshot.length - at));
    chunk.set(snapshot.subarray(at, at + chunk.length));
    reader.push(chunk, { isGiven: true });
    at += chunk.length;
  }
  const state = reader.finish();
  t.true(bytesOf(state).equals(snapshot));
  // Every tenth value stays, and the others are overwritten with much shorter ones.
  for (let key = 0; key < 3000; key += 1) if (key % 10 !== 0) write(state, `k${key}`, 10, 1);
  for (let more = 0; more < 2 * EVENTS_KEPT; more += 1) write(state, 'other', 10, 1);
  let needed = 0;
  state.index.scan('', undefined, ({ key, latest }) => {
    t.true(isKeyVersionIntact(latest), key);
    for (let one: typeof latest | undefined = latest; one !== undefined; one = one.older) needed += one.bytes.length;
    return true;
  });
  t.true(state.slabs.heldBytes < 3 * needed + 4 * SLAB_BYTES, `${state.slabs.heldBytes} held, ${needed} needed`);
});
