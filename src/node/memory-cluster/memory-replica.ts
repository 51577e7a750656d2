/** A store without consensus or disk: a proposal is applied in the next event-loop turn, and every read is current. */
import { assert, KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Proposer, StoreCommand, Transaction, TransactionResult } from '#src/base/store/command.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import {
  COMPACTION_CHECK_FRACTION,
  DEFAULT_REPLICA_SETTINGS,
  RETENTION_SAMPLE_INTERVAL_MS,
} from '#src/consensus/replica/settings.ts';
import {
  addRetentionSample,
  compactionTarget,
  type HistoryRetentionSample,
} from '#src/consensus/replica/state/retention.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { createStore } from '#src/consensus/store/store.ts';

/** The only Raft term of an in-memory replica, which has no elections. */
export const MEMORY_REPLICA_TERM = 1;
const SESSION = 'memory';

export class MemoryReplica implements Proposer, StoreReader {
  readonly #clock: Clock;
  readonly store = createStore();
  readonly #samples: HistoryRetentionSample[] = [];
  #sequence = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#apply({ version: 1, type: 'openSession', session: SESSION });
  }

  async propose(transactions: Transaction[]): Promise<TransactionResult[]> {
    // Yield to the event loop; otherwise controllers that react to their own writes would starve incoming requests.
    await new Promise<void>((resolve) => this.#clock.soon(resolve));
    const results = this.#commit(transactions);
    this.#compactHistory();
    return results;
  }

  confirm: StoreReader['confirm'] = (freshness) => {
    const { revision } = this.store;
    if (freshness.type !== 'atLeast' || freshness.revision <= revision) return Promise.resolve(this.store);
    const message = `revision ${freshness.revision} is ahead of ${revision}`;
    return Promise.reject(new KontikiError('REPLICA_FUTURE_REVISION', message, 'later'));
  };

  local: StoreReader['local'] = () => this.store;

  ageMs: StoreReader['ageMs'] = () => 0;

  /** Compacts the store's history, keeping as much as a real server does. */
  #compactHistory(): void {
    const { retainMs, retainBytes } = DEFAULT_REPLICA_SETTINGS;
    const { revision, writtenBytes, compactedRevision } = this.store;
    const samples = this.#samples;
    const nowMs = this.#clock.monotonicMs();
    const last = samples.at(-1);
    const isRecent = last !== undefined && nowMs - last.atMs < RETENTION_SAMPLE_INTERVAL_MS;
    if (isRecent && writtenBytes - last.writtenBytes < retainBytes * COMPACTION_CHECK_FRACTION) return;
    addRetentionSample(samples, { revision, atMs: nowMs, writtenBytes });
    const target = compactionTarget({ samples, nowMs, writtenBytes, compactedRevision, retainMs, retainBytes });
    if (target === undefined) return;
    const floors = this.store.floorsThrough(target);
    if (floors !== undefined) this.#commit([floors]);
    this.#apply({ version: 1, type: 'compact', revision: target });
  }

  #commit(transactions: Transaction[]): TransactionResult[] {
    this.#sequence += 1;
    const items = [{ session: SESSION, sequence: this.#sequence, transactions }];
    const [item] = this.#apply({ version: 1, type: 'batch', items });
    assert(item?.outcome.type === 'done', 'the store executes a new proposal');
    return item.outcome.results;
  }

  #apply(command: StoreCommand) {
    return this.store.apply({
      index: this.store.appliedIndex + 1,
      term: MEMORY_REPLICA_TERM,
      data: encodeStoreCommand(command),
    });
  }
}
