/**
 * The replicated key-value state machine: transactions, revisions, history, watches and compaction.
 * Owns: key index, version history, counters, session outcomes, watch queues; the log's format.
 * Imports: base. Never: Kubernetes types, HTTP, clocks, randomness.
 * Read next: command.ts (the commands), view.ts (the read interface), state.ts (the stored data), transaction.ts,
 * version.ts, watch.ts, snapshot.ts.
 */
import { assert, assertUnreachable, KontikiError } from '#src/base/errors.ts';
import { type CommandVersionRange, STORE_COMMAND_VERSIONS } from './codec.ts';
import {
  type BatchItemOutcome,
  ENCRYPTION_MARKER_KEY,
  type LeaseId,
  type StoreCommand,
  type StoredValue,
  type StoreKey,
  type Transaction,
  type TransactionBatchItem,
  type TransactionResult,
} from '#src/base/store/command.ts';
import type { KeyRange, StoreRangeOptions, StoreRangeResult, StoreView, StoreWatch } from '#src/base/store/view.ts';
import { buildCompactionFloorsUpdate, isRangeUnchangedSince } from './floors.ts';
import { FullStateHash, mixNumberIntoHash, mixStringIntoHash } from './hash.ts';
import type { StoreLease } from './leases.ts';
import type { StoreCoverageMark } from './marks.ts';
import { type StorePlantedBug, storeSafeguardsWithBugs } from './mutations.ts';
import { UNKNOWN_BATCH_ITEM_OUTCOME } from './outcome.ts';
import { emptyStoreState, type StoreState } from './state.ts';
import { keyVersionAtRevision, recomputeVersionChecksum, storeEventMemoryBytes } from './version.ts';
import type { StoreSafeguards } from './safeguards.ts';
import type { ProposerSession } from './sessions.ts';
import { captureStoreSnapshot, StoreSnapshotReader } from './snapshot.ts';
import type { StoreSnapshot } from './snapshot.ts';
import { executeTransaction } from './transaction.ts';
import { storeCompactedError, type WatchHub } from './watch.ts';

export { StoreSnapshotReader } from './snapshot.ts';
export { STORE_PLANTED_BUGS, type StorePlantedBug } from './mutations.ts';

/**
 * The maximum number of compacted events that are freed per applied entry, so that compaction never blocks the event
 * loop.
 */
const PRUNE_EVENTS_PER_ENTRY = 2048;

/** The outcome of a batch item, for the proposer that waits for it. */
export type AppliedBatchItem = { session: string; sequence: number; outcome: BatchItemOutcome };

/** The hash of this replica's state at a `checkpoint` entry. */
export type StateHashCheckpoint = { index: number; term: number; hash: number; deep: boolean };

export interface KeyValueStore extends StoreView {
  /** The command version that all members of the cluster can apply; nothing above it is proposed. */
  readonly commandVersion: number;
  /** The command versions that this program can apply. */
  readonly commands: CommandVersionRange;
  /** The leases, which the leader reads to expire them. Read only. */
  readonly leases: Iterable<[LeaseId, Readonly<StoreLease>]> & { readonly size: number };
  /**
   * Sets the handler that is called while a checkpoint is applied, when the state is exactly that of the checkpoint's
   * index.
   */
  onCheckpoint(handle: (checkpoint: StateHashCheckpoint) => void): void;
  /**
   * Reports the keys of counters that may have changed, which watches do not cover. Returns a function that
   * unsubscribes.
   */
  watchCounters(handle: (key: StoreKey) => void): () => void;
  /**
   * For tests: changes a byte of a stored value, as faulty memory would. With `sealed`, the change happens before the
   * checksum is computed.
   */
  corrupt(key: StoreKey, options?: { sealed: boolean }): void;
  /** The index of the newest entry that was applied. */
  readonly appliedIndex: number;
  /** The number of keys in memory, including deleted keys that are still in the history. */
  readonly keyCount: number;
  /** The approximate size of all events in the history. */
  readonly historyBytes: number;
  /** The approximate size of all events written since this store was created, for retention samples. It only grows. */
  readonly writtenBytes: number;
  /** The number of open watches. */
  readonly watches: number;
  /**
   * Returns the transaction to propose before compacting up to `revision`, so that watches of quiet kinds do not
   * expire, or undefined if none is needed (floors.ts).
   */
  floorsThrough(revision: number): Transaction | undefined;
  /**
   * Applies the command of a committed entry; indexes must ascend. Returns one outcome per batch item, in order, and
   * one with sequence 0 for opening a session. An entry that this release cannot read is an assertion failure: the
   * replica must stop, not skip it.
   */
  apply(entry: { index: number; term: number; data: Uint8Array }): AppliedBatchItem[];
  /**
   * Returns the outcome of a sequence number: `unknown` if it is below the window or the session does not exist, and
   * undefined if it has not been applied yet.
   */
  outcomeOf(session: string, sequence: number): BatchItemOutcome | undefined;
  /** The sessions of proposers, with their remembered outcomes. */
  readonly sessions: Iterable<[string, Readonly<ProposerSession>]>;
  /** Captures the whole state. Entries may still be applied while the snapshot is read. */
  snapshot(): StoreSnapshot;
  /** Replaces the state with that of a snapshot. Watches continue from its history, or fail with STORE_COMPACTED. */
  restore(chunks: Iterable<Uint8Array>): void;
  /**
   * Captures the state for a cluster that is restored from a backup or forcibly recovered. The revision jumps far ahead
   * and everything before it is compacted, so that no revision is used twice, and sessions are dropped. `known` is the
   * revision up to which the old cluster had the same history; by default none of it is trusted.
   */
  snapshotAfterJump(options?: { known: number }): StoreSnapshot;
  /**
   * Like `restore`, with a SnapshotReader that was fed incrementally. `isDoubtful` means that the replaced state had
   * diverged from the cluster's, so all watches fail with STORE_COMPACTED.
   */
  install(reader: StoreSnapshotReader, options?: { isDoubtful: boolean }): void;
  /**
   * Returns the running hash of the state, which is equal on replicas with the same applied index. It is updated as
   * entries are applied, so the call is free.
   */
  stateHash(): number;
  /** Returns a hash of all bytes of a snapshot, for checkers. It costs as much as taking a snapshot. */
  deepHash(): string;
}

export interface KeyValueStoreOptions {
  mutations?: ReadonlySet<StorePlantedBug>;
  /** The command versions that this store supports. Tests of mixed releases narrow the range. */
  commands?: CommandVersionRange;
  /** Called with the name of a rare situation, for the simulator's coverage. */
  mark?: ((mark: StoreCoverageMark) => void) | undefined;
}

/**
 * The amount by which the revision jumps after a restore. A cluster writes fewer revisions than this between a backup
 * and its loss, and millions of such jumps stay below 2^53.
 */
export const REVISION_JUMP_AFTER_RESTORE = 1_000_000_000;

export function createStore(options: KeyValueStoreOptions = {}): KeyValueStore {
  return new MemoryStore(options);
}

class MemoryStore implements KeyValueStore {
  #state: StoreState = emptyStoreState();
  readonly #hub: WatchHub;
  readonly #safeguards: StoreSafeguards;
  readonly #mark: (mark: StoreCoverageMark) => void;
  readonly commands: CommandVersionRange;
  #noteCheckpoint: (checkpoint: StateHashCheckpoint) => void = () => undefined;
  readonly #counterWatches = new Set<(key: StoreKey) => void>();
  #writtenBytes = 0;

  constructor({ mutations, commands = STORE_COMMAND_VERSIONS, mark = () => undefined }: KeyValueStoreOptions) {
    this.#safeguards = storeSafeguardsWithBugs(mutations);
    this.#mark = mark;
    this.commands = commands;
    this.#hub = this.#safeguards.openHub(this.#state, mark);
  }

  get commandVersion(): number {
    return this.#state.commandVersion;
  }

  get leases(): Iterable<[LeaseId, Readonly<StoreLease>]> & { readonly size: number } {
    return this.#state.leases;
  }

  get sessions(): Iterable<[string, Readonly<ProposerSession>]> {
    return this.#state.sessions;
  }

  onCheckpoint(handle: (checkpoint: StateHashCheckpoint) => void): void {
    this.#noteCheckpoint = handle;
  }

  watchCounters(handle: (key: StoreKey) => void): () => void {
    this.#counterWatches.add(handle);
    return () => void this.#counterWatches.delete(handle);
  }

  #reportCounters({ transactions }: TransactionBatchItem): void {
    for (const { operations } of transactions)
      for (const operation of operations)
        if (operation.type === 'addBounded') for (const handle of this.#counterWatches) handle(operation.key);
  }

  corrupt(key: StoreKey, { sealed } = { sealed: false }): void {
    const latest = this.#state.index.get(key)?.latest;
    assert(latest !== undefined && latest.bytes.length > 0, 'there is no value of % to corrupt', key);
    latest.bytes[0] = latest.bytes[0]! ^ 1;
    if (sealed) recomputeVersionChecksum(latest);
  }

  get revision(): number {
    return this.#state.revision;
  }

  get compactedRevision(): number {
    return this.#state.compactedRevision;
  }

  get appliedIndex(): number {
    return this.#state.appliedIndex;
  }

  get keyCount(): number {
    return this.#state.index.size;
  }

  get historyBytes(): number {
    return this.#state.historyBytes;
  }

  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  get watches(): number {
    return this.#hub.size;
  }

  floorsThrough(revision: number): Transaction | undefined {
    return buildCompactionFloorsUpdate(this.#state, revision);
  }

  apply(entry: { index: number; term: number; data: Uint8Array }): AppliedBatchItem[] {
    const state = this.#state;
    assert(entry.index > state.appliedIndex, 'entry % comes after % was applied', entry.index, state.appliedIndex);
    const command = this.#safeguards.readCommand(entry.data, this.commands);
    // A leader never proposes an entry above the cluster's command version, because the state of a lower version cannot
    // represent its effects.
    assert(
      command.version <= state.commandVersion || command.type === 'setVersion',
      'entry % has command version %, the cluster is at %',
      entry.index,
      command.version,
      state.commandVersion,
    );
    state.appliedIndex = entry.index;
    const applied = this.#perform(command, entry);
    state.hash = mixNumberIntoHash(state.hash, entry.index);
    state.prune(PRUNE_EVENTS_PER_ENTRY, this.#safeguards.isGone);
    this.#hub.flush();
    if (command.type === 'checkpoint') {
      this.#noteCheckpoint({ index: entry.index, term: entry.term, hash: this.stateHash(), deep: command.deep });
    }
    return applied;
  }

  #perform(command: StoreCommand, entry: { index: number; term: number }): AppliedBatchItem[] {
    const state = this.#state;
    const applied: AppliedBatchItem[] = [];
    switch (command.type) {
      case 'batch':
        for (const item of command.items) {
          const outcome = this.#applyItem(item, entry);
          applied.push({ session: item.session, sequence: item.sequence, outcome });
          if (this.#counterWatches.size > 0) this.#reportCounters(item);
        }
        break;
      case 'openSession':
        state.sessions.open(command.session, entry.index);
        applied.push({ session: command.session, sequence: 0, outcome: { type: 'done', results: [] } });
        state.hash = mixStringIntoHash(state.hash, command.session);
        break;
      case 'compact':
        if (state.pins > 0) this.#mark('store: compacted while a snapshot was read');
        state.compact(command.revision);
        break;
      case 'setVersion':
        this.#setVersion(command.to);
        break;
      case 'checkpoint':
        break;
      default:
        assertUnreachable(command);
    }
    return applied;
  }

  /**
   * Sets the command version. It is lowered only if no state of a higher version remains, so the state is then already
   * valid for the lower version.
   */
  #setVersion(to: number): void {
    const state = this.#state;
    const { min, max } = this.commands;
    assert(
      to >= min && to <= max,
      `this node is too ${to > max ? 'old' : 'new'} for this cluster: its command version becomes ${to}, this release supports ${min} to ${max}`,
    );
    if (to === state.commandVersion || (to < 2 && state.leases.size > 0)) return;
    if (to < 3 && this.get(ENCRYPTION_MARKER_KEY) !== undefined) return;
    this.#mark(to > state.commandVersion ? 'store: command version raised' : 'store: command version lowered');
    state.commandVersion = to;
    state.hash = mixNumberIntoHash(state.hash, to);
  }

  get(key: StoreKey): StoredValue | undefined {
    const latest = this.#safeguards.latestOf(this.#state, key);
    return latest === undefined || latest.deleted ? undefined : latest;
  }

  getAt(key: StoreKey, revision: number): StoredValue | undefined {
    this.#checkRevision('read', revision);
    const record = this.#state.index.get(key);
    const version = record === undefined ? undefined : keyVersionAtRevision(record.latest, revision);
    return version === undefined || version.deleted ? undefined : version;
  }

  get storedBytes(): number {
    return this.#state.index.bytes;
  }

  storedBytesIn({ from, to }: KeyRange): number {
    return this.#state.index.bytesIn(from, to);
  }

  range(options: StoreRangeOptions): StoreRangeResult {
    const { from, to, limit, bytesMax, atRevision, uncounted = false } = options;
    if (atRevision !== undefined) this.#checkRevision('read', atRevision);
    const revision = atRevision ?? this.#state.revision;
    const past = revision !== this.#state.revision;
    // The count is undefined if every key in the range has to be visited.
    const counted = uncounted || limit === 0 ? undefined : this.#state.countAt(from, to, revision);
    const items: { key: StoreKey; value: StoredValue }[] = [];
    let seen = 0;
    let bytes = 0;
    let isFull = false;
    let more = false;
    this.#state.index.scan(from, to, (record) => {
      const version = past ? keyVersionAtRevision(record.latest, revision) : record.latest;
      if (version === undefined || version.deleted) return true;
      seen++;
      if (isFull) {
        more = true;
        return !uncounted;
      }
      items.push({ key: record.key, value: version });
      bytes += version.bytes.length;
      isFull = items.length === limit || bytes >= bytesMax;
      return counted === undefined || !isFull;
    });
    if (uncounted) return { items, more, count: 0, revision };
    const count = counted ?? seen;
    return { items, more: items.length < count, count, revision };
  }

  counter(key: StoreKey): number {
    return this.#state.counters.get(key) ?? 0;
  }

  watch(options: { from: StoreKey; to: StoreKey; afterRevision: number; queueBytesMax: number }): StoreWatch {
    const { afterRevision } = options;
    const isBelow = afterRevision < this.#state.compactedRevision;
    if (!isBelow || !isRangeUnchangedSince(this.#state, options, afterRevision))
      this.#checkRevision('watch', afterRevision);
    return this.#hub.open(options);
  }

  outcomeOf(session: string, sequence: number): BatchItemOutcome | undefined {
    return this.#state.sessions.judge(session, sequence);
  }

  snapshot(): StoreSnapshot {
    return captureStoreSnapshot(this.#state);
  }

  snapshotAfterJump({ known } = { known: 0 }): StoreSnapshot {
    return captureStoreSnapshot(this.#state, { jumpBy: REVISION_JUMP_AFTER_RESTORE, known });
  }

  restore(chunks: Iterable<Uint8Array>): void {
    const reader = new StoreSnapshotReader({ commands: this.commands });
    for (const chunk of chunks) reader.push(chunk);
    this.install(reader);
  }

  install(reader: StoreSnapshotReader, { isDoubtful } = { isDoubtful: false }): void {
    this.#state = this.#safeguards.restore(reader);
    this.#hub.replaceState(this.#state, { isDoubtful });
  }

  stateHash(): number {
    return this.#state.hash >>> 0;
  }

  deepHash(): string {
    const hash = new FullStateHash();
    for (const chunk of captureStoreSnapshot(this.#state, { unchecked: true }).chunks()) hash.update(chunk);
    return hash.digest();
  }

  #applyItem(item: TransactionBatchItem, entry: { index: number; term: number }): BatchItemOutcome {
    const state = this.#state;
    const known = state.sessions.judge(item.session, item.sequence);
    if (known === UNKNOWN_BATCH_ITEM_OUTCOME) this.#mark('store: sequence below the window');
    else if (known !== undefined) this.#mark('store: repeated sequence answered');
    if (this.#safeguards.isAnswered(known)) return known;
    const results = this.#safeguards.transactionsOf(item.transactions).map((transaction) => {
      const before = state.revision;
      const result = executeTransaction(state, transaction, entry);
      this.#markResult(transaction, result);
      for (let revision = before + 1; revision <= state.revision; revision++) {
        const event = state.history.at(revision)!;
        this.#writtenBytes += storeEventMemoryBytes(event);
        this.#hub.publish(event);
      }
      return result;
    });
    const outcome: BatchItemOutcome = { type: 'done', results };
    state.sessions.record({ session: item.session, sequence: item.sequence, outcome, index: entry.index });
    return outcome;
  }

  #markResult({ conditions, operations }: Transaction, result: TransactionResult): void {
    if (result.ok) {
      if (operations[0]?.type === 'revokeLease') this.#mark('store: lease revoked with its keys');
    } else if (result.failed.type === 'operation') {
      if (operations[result.failed.index]?.type === 'keepAlive')
        this.#mark('store: keep-alive of a lease that is gone');
      if (result.failed.index > 0) this.#mark('store: transaction undone');
    } else if (conditions[result.failed.index]?.type === 'entryTerm') this.#mark('store: fence refused an old term');
  }

  #checkRevision(what: 'read' | 'watch', revision: number): void {
    const { compactedRevision, revision: newest } = this.#state;
    if (revision < compactedRevision) throw storeCompactedError(what, revision, compactedRevision);
    if (revision > newest) {
      throw new KontikiError(
        'STORE_FUTURE_REVISION',
        `${what} at revision ${revision}, the newest applied is ${newest}`,
        'later',
      );
    }
  }
}
