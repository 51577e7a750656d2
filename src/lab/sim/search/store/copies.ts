/**
 * Checks the operations that copy the store's state: a restore from a backup, a salvage, and a snapshot of corrupted
 * memory.
 */
import { WHOLE_RANGE } from '#src/base/store/view.ts';
import { SnapshotSalvage } from '#src/consensus/store/salvage.ts';
import { createStore, type KeyValueStore, REVISION_JUMP, StoreSnapshotReader } from '#src/consensus/store/store.ts';
import type { Prng } from '../../random.ts';
import { demand, demandEqual, pick } from '../modelled.ts';
import type { Model } from './model.ts';
import { checkAllValues, refusalOf, textOf } from './reads.ts';
import { ALL_KEYS, COUNTERS, KINDS, rangeOfKind } from './transactions.ts';
import { eventsIn } from './watcher.ts';

/** Yields the same bytes, split at different offsets. Each piece has its own buffer. */
export function* recut(chunks: Iterable<Uint8Array>, prng: Prng): Generator<Uint8Array, void, void> {
  for (const chunk of chunks)
    for (let at = 0; at < chunk.length;) {
      const length = 1 + prng.below(pick([3, 300, 30_000, 300_000], prng));
      yield chunk.slice(at, at + length);
      at += length;
    }
}

function restored(chunks: Iterable<Uint8Array>): KeyValueStore {
  const store = createStore();
  store.restore(chunks);
  return store;
}

export function checkCountersAndLeases(store: KeyValueStore, model: Model): void {
  demandEqual('Transactions', 'the list of counters', {
    found: COUNTERS.map((key) => store.counter(key)),
    wanted: COUNTERS.map((key) => model.counters.get(key) ?? 0),
  });
  const listed = (leases: KeyValueStore['leases']): string[] =>
    [...leases].map(([id, { ttlMs, renewedAt, keys }]) => [id, ttlMs, renewedAt, ...[...keys].sort()].join()).sort();
  demandEqual('Transactions', 'the list of leases', { found: listed(store.leases), wanted: listed(model.leases) });
}

/**
 * Checks that a restored store keeps the values and reuses no revision. An old watch may continue only if the original
 * and the restored store share its revision and it has missed nothing.
 */
export function checkRestore(store: KeyValueStore, model: Model, prng: Prng): void {
  const rule = 'Restores';
  const known = prng.below(store.revision + 1);
  const next = restored(store.snapshotAfterJump({ known }).chunks());
  const begins = store.revision + REVISION_JUMP;
  demandEqual(rule, 'revision, floor and sessions of a new life', {
    found: [next.revision, next.compactedRevision, [...next.sessions].length],
    wanted: [begins, begins, 0],
  });
  checkAllValues(next, model, store.revision);
  checkCountersAndLeases(next, model);
  for (const range of KINDS.map(rangeOfKind))
    for (const afterRevision of [known, known + 1, prng.below(store.revision + 1)]) {
      const isTaken = refusalOf(() => next.watch({ ...range, afterRevision, queueBytesMax: 1 })) === undefined;
      const isSafe = afterRevision <= known && eventsIn(model, range, afterRevision).length === 0;
      const isOwed = isSafe && afterRevision >= store.compactedRevision;
      demand(isTaken ? isSafe : !isOwed, rule, `a watch from ${afterRevision} is ${isTaken ? 'taken' : 'refused'}`);
    }
  const oldest = (): void => createStore({ commands: { min: 1, max: 1 } }).restore(store.snapshot().chunks());
  demandEqual(rule, 'the refusal of a snapshot by the first release', {
    found: refusalOf(oldest),
    wanted: store.commandVersion > 1 ? 'SNAPSHOT_VERSION' : undefined,
  });
  const reader = new StoreSnapshotReader({ isWanted: (key) => key.startsWith(KINDS[0]) });
  for (const chunk of store.snapshotAfterJump().chunks()) reader.push(chunk);
  next.install(reader);
  const { from, to } = rangeOfKind(KINDS[0]);
  demandEqual(rule, 'a state with one kind', {
    found: next.range({ ...ALL_KEYS, ...WHOLE_RANGE }).items.map(({ key }) => key),
    wanted: model.keys(from, to),
  });
}

/** Checks that a value corrupted in memory does not get into a snapshot. */
export function checkRot(store: KeyValueStore, model: Model, prng: Prng): void {
  const keys = model.keys(ALL_KEYS.from, ALL_KEYS.to);
  if (keys.length === 0) return;
  const copy = restored(store.snapshot().chunks());
  copy.corrupt(pick(keys, prng));
  const found = refusalOf(() => [...copy.snapshot().chunks()]);
  demandEqual('Checksums', 'the refusal to snapshot a changed value', { found, wanted: 'STATE_ROTTEN' });
  demand(copy.deepHash() !== store.deepHash(), 'Checksums', 'a changed value leaves the deep hash as it was');
}

/**
 * Checks that an undamaged snapshot is salvaged completely, and that one wrong byte loses only the nearby keys and is
 * reported.
 */
export function checkSalvage(store: KeyValueStore, model: Model, prng: Prng): void {
  const rule = 'Salvage';
  const pieces = [...recut(store.snapshot().chunks(), prng)];
  const damaged = prng.chance(0.5) ? pick(pieces, prng) : undefined;
  if (damaged !== undefined) damaged[prng.below(damaged.length)]! ^= 1 << prng.below(8);
  const salvage = new SnapshotSalvage();
  for (const piece of pieces) salvage.push(piece, piece !== damaged);
  const { reader, damage } = salvage.finish(store.appliedIndex);
  const copy = createStore();
  copy.install(reader);
  if (damaged === undefined) {
    demandEqual(rule, 'the salvage of a sound snapshot', {
      found: [damage, copy.revision, copy.appliedIndex, copy.commandVersion, salvage.sessions.size],
      wanted: [
        { lost: 0, doubtful: [] },
        store.revision,
        store.appliedIndex,
        store.commandVersion,
        [...store.sessions].length,
      ],
    });
    checkAllValues(copy, model);
    checkCountersAndLeases(copy, model);
    return;
  }
  const wrong = model.keys(ALL_KEYS.from, ALL_KEYS.to).filter((key) => {
    const value = copy.get(key);
    return (value && textOf(value)) !== model.valueAt(key)?.text;
  });
  demand(wrong.length <= 2, rule, `one wrong byte costs ${wrong.length} keys`);
  const isReported = damage.lost !== 0 || damage.doubtful.length > 0;
  demand(wrong.length === 0 || isReported, rule, `${wrong[0]} is lost, and the salvage reports no loss`);
}
