/**
 * Checks the operations that copy the store's state: a restore from a backup, a salvage, and a snapshot of corrupted
 * memory.
 */
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { SnapshotSalvage } from '#src/consensus/store/salvage.ts';
import {
  createStore,
  type KeyValueStore,
  REVISION_JUMP_AFTER_RESTORE,
  StoreSnapshotReader,
} from '#src/consensus/store/store.ts';
import type { Prng } from '#src/sim/random.ts';
import { assertEqualToModel, assertGuarantee, pickWithPrng } from '../../modelled.ts';
import type { StoreModel } from './model.ts';
import { checkAllStoreValues, storeValueText, thrownFaultCode } from './reads.ts';
import { ALL_KEYS_RANGE, keyRangeOfPrefix, STORE_SIM_COUNTERS, STORE_SIM_KIND_PREFIXES } from './transactions.ts';
import { modelEventsInRange } from './watcher.ts';

/** Yields the same bytes, split at different offsets. Each piece has its own buffer. */
export function* rechunkRandomly(chunks: Iterable<Uint8Array>, prng: Prng): Generator<Uint8Array, void, void> {
  for (const chunk of chunks)
    for (let at = 0; at < chunk.length;) {
      const length = 1 + prng.below(pickWithPrng([3, 300, 30_000, 300_000], prng));
      yield chunk.slice(at, at + length);
      at += length;
    }
}

function restored(chunks: Iterable<Uint8Array>): KeyValueStore {
  const store = createStore();
  store.restore(chunks);
  return store;
}

export function checkCountersAndLeases(store: KeyValueStore, model: StoreModel): void {
  assertEqualToModel('Transactions', 'the list of counters', {
    found: STORE_SIM_COUNTERS.map((key) => store.counter(key)),
    wanted: STORE_SIM_COUNTERS.map((key) => model.counters.get(key) ?? 0),
  });
  const listed = (leases: KeyValueStore['leases']): string[] =>
    [...leases].map(([id, { ttlMs, renewedAt, keys }]) => [id, ttlMs, renewedAt, ...[...keys].sort()].join()).sort();
  assertEqualToModel('Transactions', 'the list of leases', {
    found: listed(store.leases),
    wanted: listed(model.leases),
  });
}

/**
 * Checks that a restored store keeps the values and reuses no revision. An old watch may continue only if the original
 * and the restored store share its revision and it has missed nothing.
 */
export function checkStoreRestore(store: KeyValueStore, model: StoreModel, prng: Prng): void {
  const rule = 'Restores';
  const known = prng.below(store.revision + 1);
  const next = restored(store.snapshotAfterJump({ known }).chunks());
  const begins = store.revision + REVISION_JUMP_AFTER_RESTORE;
  assertEqualToModel(rule, 'revision, floor and sessions of a new life', {
    found: [next.revision, next.compactedRevision, [...next.sessions].length],
    wanted: [begins, begins, 0],
  });
  checkAllStoreValues(next, model, store.revision);
  checkCountersAndLeases(next, model);
  for (const range of STORE_SIM_KIND_PREFIXES.map(keyRangeOfPrefix))
    for (const afterRevision of [known, known + 1, prng.below(store.revision + 1)]) {
      const isTaken = thrownFaultCode(() => next.watch({ ...range, afterRevision, queueBytesMax: 1 })) === undefined;
      const isSafe = afterRevision <= known && modelEventsInRange(model, range, afterRevision).length === 0;
      const isOwed = isSafe && afterRevision >= store.compactedRevision;
      assertGuarantee(
        isTaken ? isSafe : !isOwed,
        rule,
        `a watch from ${afterRevision} is ${isTaken ? 'taken' : 'refused'}`,
      );
    }
  const oldest = (): void => createStore({ commands: { min: 1, max: 1 } }).restore(store.snapshot().chunks());
  assertEqualToModel(rule, 'the refusal of a snapshot by the first release', {
    found: thrownFaultCode(oldest),
    wanted: store.commandVersion > 1 ? 'SNAPSHOT_VERSION' : undefined,
  });
  const reader = new StoreSnapshotReader({ isWanted: (key) => key.startsWith(STORE_SIM_KIND_PREFIXES[0]) });
  for (const chunk of store.snapshotAfterJump().chunks()) reader.push(chunk);
  next.install(reader);
  const { from, to } = keyRangeOfPrefix(STORE_SIM_KIND_PREFIXES[0]);
  assertEqualToModel(rule, 'a state with one kind', {
    found: next.range({ ...ALL_KEYS_RANGE, ...UNLIMITED_RANGE_READ }).items.map(({ key }) => key),
    wanted: model.keys(from, to),
  });
}

/** Checks that a value corrupted in memory does not get into a snapshot. */
export function checkMemoryCorruption(store: KeyValueStore, model: StoreModel, prng: Prng): void {
  const keys = model.keys(ALL_KEYS_RANGE.from, ALL_KEYS_RANGE.to);
  if (keys.length === 0) return;
  const copy = restored(store.snapshot().chunks());
  copy.corrupt(pickWithPrng(keys, prng));
  const found = thrownFaultCode(() => [...copy.snapshot().chunks()]);
  assertEqualToModel('Checksums', 'the refusal to snapshot a changed value', { found, wanted: 'STATE_ROTTEN' });
  assertGuarantee(copy.deepHash() !== store.deepHash(), 'Checksums', 'a changed value leaves the deep hash as it was');
}

/**
 * Checks that an undamaged snapshot is salvaged completely, and that one wrong byte loses only the nearby keys and is
 * reported.
 */
export function checkStoreSalvage(store: KeyValueStore, model: StoreModel, prng: Prng): void {
  const rule = 'Salvage';
  const pieces = [...rechunkRandomly(store.snapshot().chunks(), prng)];
  const damaged = prng.chance(0.5) ? pickWithPrng(pieces, prng) : undefined;
  if (damaged !== undefined) damaged[prng.below(damaged.length)]! ^= 1 << prng.below(8);
  const salvage = new SnapshotSalvage();
  for (const piece of pieces) salvage.push(piece, piece !== damaged);
  const { reader, damage } = salvage.finish(store.appliedIndex);
  const copy = createStore();
  copy.install(reader);
  if (damaged === undefined) {
    assertEqualToModel(rule, 'the salvage of a sound snapshot', {
      found: [damage, copy.revision, copy.appliedIndex, copy.commandVersion, salvage.sessions.size],
      wanted: [
        { lost: 0, doubtful: [] },
        store.revision,
        store.appliedIndex,
        store.commandVersion,
        [...store.sessions].length,
      ],
    });
    checkAllStoreValues(copy, model);
    checkCountersAndLeases(copy, model);
    return;
  }
  const wrong = model.keys(ALL_KEYS_RANGE.from, ALL_KEYS_RANGE.to).filter((key) => {
    const value = copy.get(key);
    return (value && storeValueText(value)) !== model.valueAt(key)?.text;
  });
  assertGuarantee(wrong.length <= 2, rule, `one wrong byte costs ${wrong.length} keys`);
  const isReported = damage.lost !== 0 || damage.doubtful.length > 0;
  assertGuarantee(wrong.length === 0 || isReported, rule, `${wrong[0]} is lost, and the salvage reports no loss`);
}
