/**
 * The `store` world: the state machine on its own, checked against a model. One store applies every entry immediately.
 * A second store lags, and catches up through entries or snapshots. Readers and slow watchers use both.
 * Read next: model.ts, transactions.ts (the workload), reads.ts, watcher.ts and copies.ts (the checks).
 */
import {
  ENCRYPTION_MARKER_KEY,
  type TransactionBatchItem,
  type StoreCommand,
  type BatchItemOutcome,
  type Transaction,
} from '#src/base/store/command.ts';
import { ByteArena } from '#src/consensus/store/bytes.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { STORE_COVERAGE_MARKS } from '#src/consensus/store/marks.ts';
import { PROPOSER_SESSIONS_MAX, SESSION_WINDOW_SEQUENCES } from '#src/consensus/store/sessions.ts';
import {
  createStore,
  StoreSnapshotReader,
  type AppliedBatchItem,
  type KeyValueStore,
} from '#src/consensus/store/store.ts';
import type { Prng } from '#src/sim/random.ts';
import { integerRangeValidator } from '#src/base/validators.ts';
import {
  assertEqualToModel,
  assertGuarantee,
  createModelBasedWorld,
  modelBasedCaseSchema,
  type ModelTestedComponent,
  pickWithPrng,
} from '../../modelled.ts';
import {
  checkCountersAndLeases,
  checkMemoryCorruption,
  checkStoreRestore,
  checkStoreSalvage,
  rechunkRandomly,
} from './copies.ts';
import { encodeAndCheckBatch } from './encoding.ts';
import { checkStoreLimit } from './limits.ts';
import { StoreModel } from './model.ts';
import { checkAllStoreValues, checkStoreRead, thrownFaultCode } from './reads.ts';
import { ProposerSessionModel } from './session-model.ts';
import { STORE_SIM_KIND_PREFIXES, TransactionGenerator, type StoreSimSizes } from './transactions.ts';
import { CheckedStoreWatcher, modelEventBytes, modelEventsInRange } from './watcher.ts';

const WEIGHTS = {
  write: 800,
  'write-many': 10,
  'open-sessions': 10,
  'set-version': 40,
  compact: 60,
  checkpoint: 10,
  read: 300,
  watch: 100,
  'read-watches': 250,
  'cancel-watch': 20,
  'catch-up': 60,
  install: 30,
  restore: 5,
  rot: 5,
  salvage: 5,
  'reach-limit': 1,
};
type Kind = keyof typeof WEIGHTS;

const SESSIONS = ['s1', 's2', 's3'];
const WATCHERS_MAX = 8;
/** The approximate maximum number of bytes that one step writes. */
const BULK_BYTES = 400_000;
/** A store frees at least this many compacted events with each entry. */
const PRUNED_PER_ENTRY = 1000;

export const STORE_SIM_CASE_SCHEMA = modelBasedCaseSchema(WEIGHTS, {
  keys: integerRangeValidator(1, 100_000),
  valueBytesMax: integerRangeValidator(0, 2 ** 20),
});

export const storeSimWorld = createModelBasedWorld<Kind, StoreSimSizes>({
  name: 'store',
  marks: STORE_COVERAGE_MARKS,
  weights: WEIGHTS,
  stepsPerWalk: 250,
  drawSizes: (prng) => ({
    keys: pickWithPrng([1, 4, 4, 12, 60, 3000], prng),
    valueBytesMax: pickWithPrng([0, 8, 8, 200, 3000, 20_000], prng),
  }),
  describe: ({ keys, valueBytesMax }) => `${keys} keys, values of up to ${valueBytesMax} bytes`,
  open: (setup, mark) => new Stores(setup, mark),
});

class Stores implements ModelTestedComponent<Kind> {
  readonly #sizes: StoreSimSizes;
  readonly #model = new StoreModel();
  readonly #sessions = new ProposerSessionModel();
  readonly #arena = new ByteArena();
  readonly #leader: KeyValueStore;
  readonly #follower: KeyValueStore;
  /** The log entries, each with the leader's state hash after it. The entry of index i is at position i - 1. */
  readonly #log: { index: number; term: number; data: Uint8Array; hash: number }[] = [];
  readonly #changedCounters = new Set<string>();
  #watchers: CheckedStoreWatcher[] = [];
  #version = 1;
  /**
   * The floor revision of the last compaction that carried no per-kind floors, as from a leader of an older release.
   */
  #floorsSince = 0;

  constructor(sizes: StoreSimSizes, mark: (name: string) => void) {
    this.#sizes = sizes;
    this.#leader = createStore({ mark });
    this.#follower = createStore({ mark });
    this.#leader.watchCounters((key) => this.#changedCounters.add(key));
    for (const id of SESSIONS) this.#open(id);
  }

  async perform(kind: Kind | 'heal', prng: Prng): Promise<string> {
    this.#act(kind, prng);
    await Promise.resolve();
    for (const watcher of this.#watchers) watcher.check();
    this.#watchers = this.#watchers.filter(({ isEnded }) => !isEnded);
    const { revision, compactedRevision, commandVersion } = this.#leader;
    assertEqualToModel('Transactions', 'revision, floor and command version', {
      found: [revision, compactedRevision, commandVersion],
      wanted: [this.#model.revision, this.#model.floor, this.#version],
    });
    return `revision ${revision}, compacted to ${compactedRevision}; the follower is at ${this.#follower.revision}`;
  }

  #act(kind: Kind | 'heal', prng: Prng): void {
    const model = this.#model;
    const draw = new TransactionGenerator(this.#sizes, model, prng);
    const store = prng.chance(0.6) ? this.#leader : this.#follower;
    const steps: Record<Kind | 'heal', () => void> = {
      write: () => this.#write(draw, prng),
      'write-many': () => this.#writeMany(draw, prng),
      'open-sessions': () => this.#openSessions(prng),
      'set-version': () => this.#setVersion(pickWithPrng([1, 2, 2, 3, 3], prng)),
      compact: () => this.#compact(prng),
      checkpoint: () => this.#checkpoint(prng.chance(0.5)),
      read: () => checkStoreRead(store, { model, draw, prng }),
      watch: () => this.#watch(store, draw, prng),
      'read-watches': () => this.#watchers.filter(() => prng.chance(0.6)).forEach((watcher) => watcher.read()),
      'cancel-watch': () => this.#watchers[prng.below(WATCHERS_MAX)]?.cancel(),
      'catch-up': () => this.#catchUp(pickWithPrng([1, 5, Infinity], prng)),
      install: () => this.#install(draw, prng),
      restore: () => checkStoreRestore(this.#leader, model, prng),
      rot: () => checkMemoryCorruption(this.#leader, model, prng),
      salvage: () => checkStoreSalvage(this.#leader, model, prng),
      'reach-limit': () => checkStoreLimit(prng),
      heal: () => this.#checkAtRest(),
    };
    steps[kind]();
  }

  get #next(): { index: number; term: number } {
    return { index: this.#log.length + 1, term: 1 + Math.floor(this.#log.length / 20) };
  }

  #apply(command: StoreCommand | Uint8Array): AppliedBatchItem[] {
    const entry = { ...this.#next, data: command instanceof Uint8Array ? command : encodeStoreCommand(command) };
    const applied = this.#leader.apply(entry);
    this.#log.push({ ...entry, hash: this.#leader.stateHash() });
    return applied;
  }

  #open(session: string): void {
    this.#sessions.open(session, this.#next.index);
    assertEqualToModel('Sessions', 'the answer to an opening', {
      found: this.#apply({ version: 1, type: 'openSession', session }),
      wanted: [{ session, sequence: 0, outcome: { type: 'done', results: [] } }],
    });
  }

  #openSessions(prng: Prng): void {
    for (let left = prng.chance(0.2) ? PROPOSER_SESSIONS_MAX / 2 : 0; left > 0; left -= 1)
      this.#open(`other${this.#next.index}`);
    this.#open(pickWithPrng(SESSIONS, prng));
  }

  /**
   * Writes a batch in which some items repeat a session's sequence number, skip numbers, or move its window far ahead.
   */
  #write(draw: TransactionGenerator, prng: Prng): void {
    const allowed = { hasLeases: this.#version > 1, term: this.#next.term };
    const items = Array.from({ length: pickWithPrng([1, 1, 2, 3], prng) }, (): TransactionBatchItem => {
      const session = pickWithPrng(SESSIONS, prng);
      const window = SESSION_WINDOW_SEQUENCES;
      const ahead = prng.chance(0.8) ? 1 : pickWithPrng([0, -1, -2, 3, window - 1, window, 1 - window, -window], prng);
      const sequence = Math.max(1, this.#sessions.newestOf(session) + ahead);
      const transactions = Array.from({ length: pickWithPrng([1, 1, 2], prng) }, () => draw.transaction(allowed));
      return { session, sequence, transactions };
    });
    this.#batch(items);
  }

  #writeMany(draw: TransactionGenerator, prng: Prng): void {
    const count = prng.below(Math.floor(BULK_BYTES / (this.#sizes.valueBytesMax / 2 + 250)));
    const transactionOf = (): Transaction => ({ conditions: [], operations: [draw.put(), draw.put(), draw.put()] });
    this.#propose(Array.from({ length: Math.ceil(count / 3) }, transactionOf));
  }

  #propose(transactions: Transaction[]): void {
    this.#open('own');
    // One long batch item would fill the session's limit on stored results, which the reference model does not have.
    const sequence = this.#sessions.newestOf('own') + SESSION_WINDOW_SEQUENCES;
    this.#batch([{ session: 'own', sequence, transactions }]);
  }

  #batch(items: TransactionBatchItem[]): void {
    const { index, term } = this.#next;
    const model = this.#model;
    const before = { counters: new Map(model.counters), revision: model.revision, bytes: this.#leader.writtenBytes };
    const wanted = items.map(({ session, sequence, transactions }) => {
      let outcome: BatchItemOutcome | undefined = this.#sessions.outcomeOf(session, sequence);
      if (outcome === undefined) {
        outcome = { type: 'done', results: transactions.map((one) => model.execute(one, term, index)) };
        this.#sessions.record({ session, sequence }, outcome, index);
      }
      return { session, sequence, outcome };
    });
    this.#changedCounters.clear();
    const found = this.#apply(encodeAndCheckBatch(items, this.#arena));
    assertEqualToModel('Transactions', `the outcome of entry ${index}`, { found, wanted });
    checkCountersAndLeases(this.#leader, model);
    for (const [key, value] of model.counters) {
      const isKnown = value === (before.counters.get(key) ?? 0) || this.#changedCounters.has(key);
      assertGuarantee(isKnown, 'Watches', `the change of the counter ${key} is not reported`);
    }
    assertEqualToModel('Memory', 'the number of written bytes', {
      found: this.#leader.writtenBytes - before.bytes,
      wanted: modelEventBytes(model.events.slice(before.revision)),
    });
  }

  #setVersion(to: number): void {
    const isHeld =
      (to < 2 && this.#model.leases.size > 0) || (to < 3 && this.#model.valueAt(ENCRYPTION_MARKER_KEY) !== undefined);
    if (!isHeld) this.#version = to;
    this.#apply({ version: 2, type: 'setVersion', to });
  }

  #compact(prng: Prng): void {
    const model = this.#model;
    const revision = Math.max(0, model.revision + 1 - prng.below(pickWithPrng([3, 10, 100], prng)));
    const floor = Math.max(model.floor, Math.min(revision, model.revision));
    if (prng.chance(0.9)) {
      const floors = this.#leader.floorsThrough(floor);
      if (floors !== undefined) this.#propose([floors]);
    } else this.#floorsSince = floor;
    model.floor = floor;
    this.#apply({ version: 1, type: 'compact', revision });
  }

  #checkpoint(deep: boolean): void {
    if (this.#version < 2) return;
    const place = this.#next;
    let found: unknown;
    this.#leader.onCheckpoint((checkpoint) => (found = checkpoint));
    this.#apply({ version: 2, type: 'checkpoint', deep });
    assertEqualToModel('Checksums', 'a checkpoint', {
      found,
      wanted: { ...place, hash: this.#leader.stateHash(), deep },
    });
  }

  #watch(store: KeyValueStore, draw: TransactionGenerator, prng: Prng): void {
    if (this.#watchers.length >= WATCHERS_MAX) return;
    const { revision, compactedRevision } = store;
    const afterRevision = pickWithPrng(
      [revision, revision, revision + 1, compactedRevision, prng.below(revision + 1)],
      prng,
    );
    const options = { ...draw.range(), afterRevision, queueBytesMax: pickWithPrng([300, 2000, 2 ** 30], prng) };
    const refusal = thrownFaultCode(() => this.#watchers.push(new CheckedStoreWatcher(store, this.#model, options)));
    const what = `the refusal of a watch from revision ${afterRevision}`;
    if (afterRevision >= compactedRevision) {
      const wanted = afterRevision > revision ? 'STORE_FUTURE_REVISION' : undefined;
      assertEqualToModel('Watches', what, { found: refusal, wanted });
      return;
    }
    const isQuiet = modelEventsInRange(this.#model, options, afterRevision, compactedRevision).length === 0;
    const isOwed =
      isQuiet && STORE_SIM_KIND_PREFIXES.some((kind) => kind === options.from) && afterRevision >= this.#floorsSince;
    if (!isQuiet || (isOwed && store === this.#leader))
      assertEqualToModel('Watches', what, { found: refusal, wanted: isQuiet ? undefined : 'STORE_COMPACTED' });
  }

  #catchUp(count: number): void {
    const follower = this.#follower;
    for (const entry of this.#log.slice(follower.appliedIndex, follower.appliedIndex + count)) follower.apply(entry);
    const wanted = this.#log[follower.appliedIndex - 1]!.hash;
    assertEqualToModel('Equal states', `the hash at entry ${follower.appliedIndex}`, {
      found: follower.stateHash(),
      wanted,
    });
  }

  /**
   * Installs the leader's snapshot on the follower. The leader keeps writing and compacting while the snapshot is read.
   */
  #install(draw: TransactionGenerator, prng: Prng): void {
    const deepHash = this.#leader.deepHash();
    const snapshot = this.#leader.snapshot();
    const reader = new StoreSnapshotReader();
    const isGiven = prng.chance(0.5);
    const meanwhile = (): void => {
      if (prng.chance(0.3)) this.#write(draw, prng);
      if (prng.chance(0.2)) this.#compact(prng);
    };
    meanwhile();
    for (const chunk of snapshot.chunks()) {
      for (const piece of rechunkRandomly([chunk], prng)) reader.push(piece, { isGiven });
      meanwhile();
    }
    const isDoubtful = prng.chance(0.1);
    this.#follower.install(reader, { isDoubtful });
    for (const watcher of this.#watchers) if (isDoubtful && watcher.store === this.#follower) watcher.doubt();
    assertEqualToModel('Equal states', 'the hash of an installed state', {
      found: this.#follower.deepHash(),
      wanted: deepHash,
    });
    this.#catchUp(0);
    checkAllStoreValues(this.#follower, this.#model);
  }

  /**
   * Checks that both stores are equal, and that they have freed everything released by compaction and cancelled
   * watches.
   */
  #checkAtRest(): void {
    const model = this.#model;
    for (let freed = 0; freed <= model.floor; freed += PRUNED_PER_ENTRY) this.#open(SESSIONS[0]!);
    this.#catchUp(Infinity);
    for (const watcher of this.#watchers) watcher.cancel();
    for (const store of [this.#leader, this.#follower]) {
      checkAllStoreValues(store, model);
      checkCountersAndLeases(store, model);
      assertEqualToModel('Memory', 'the number of keys, bytes of history, watches and sessions', {
        found: [store.keyCount, store.historyBytes, store.watches, [...store.sessions].length],
        wanted: [
          model.retainedKeys,
          modelEventBytes(model.events.slice(Math.max(0, model.floor - 1))),
          0,
          this.#sessions.size,
        ],
      });
    }
    const wanted = this.#leader.deepHash();
    assertEqualToModel('Equal states', "the follower's deep hash", { found: this.#follower.deepHash(), wanted });
  }
}
