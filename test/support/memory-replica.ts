/** A single in-memory replica without consensus: every proposal is applied at once, and every read is confirmed. */
import type { Proposer, StoreCommand, Transaction, TransactionResult } from '#src/base/store/command.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { createStore, type KeyValueStore } from '#src/consensus/store/store.ts';

export interface MemoryReplica {
  store: KeyValueStore;
  proposer: Proposer;
  reader: StoreReader;
  /** Sets the term of all later entries. */
  setTerm(term: number): void;
  /** Sets how long ago a quorum confirmed the state; undefined means never. */
  setAge(ms: number | undefined): void;
  compact(revision: number): void;
  /** The maximum number of transactions per proposal. The real limit is in bytes. */
  limits: { transactionsMax: number };
  /** The number of linearizable reads and of proposals so far. */
  counts: { confirmed: number; proposed: number };
  /** Runs `act` once just before the next proposal is applied, to simulate a competing write. */
  interfere(act: () => Promise<unknown>): void;
  /** Makes the local state lag from now on, until a read is confirmed or a proposal is applied. */
  lag(): void;
  /** Apply transactions as another node would. */
  apply(transactions: Transaction[]): TransactionResult[];
}

const SESSION = 'test';

/** Creates the replica. `keepsLog` is needed for `lag`; large runs can turn it off. */
export function memoryReplica({ keepsLog = true }: { keepsLog?: boolean } = {}): MemoryReplica {
  const store = createStore();
  let term = 1;
  let index = 0;
  let sequence = 0;
  const log: Parameters<KeyValueStore['apply']>[0][] = [];
  let stale: KeyValueStore | undefined;
  let interference: (() => Promise<unknown>) | undefined;
  const limits = { transactionsMax: Number.POSITIVE_INFINITY };
  const counts = { confirmed: 0, proposed: 0 };
  const run = (command: StoreCommand): ReturnType<KeyValueStore['apply']> => {
    index += 1;
    const entry = { index, term, data: encodeStoreCommand(command) };
    if (keepsLog) log.push(entry);
    return store.apply(entry);
  };
  run({ version: 1, type: 'openSession', session: SESSION });
  const apply = (transactions: Transaction[]): TransactionResult[] => {
    sequence += 1;
    const [item] = run({ version: 1, type: 'batch', items: [{ session: SESSION, sequence, transactions }] });
    if (item?.outcome.type !== 'done') throw new Error('the store did not execute a proposal of the test');
    return item.outcome.results;
  };
  const proposer: Proposer = {
    propose: async (transactions) => {
      if (transactions.length > limits.transactionsMax) {
        throw new KontikiError('REPLICA_TOO_LARGE', `more than ${limits.transactionsMax} transactions`, 'never');
      }
      counts.proposed += 1;
      const act = interference;
      interference = undefined;
      await act?.();
      stale = undefined;
      return apply(transactions);
    },
  };
  let ageMs: number | undefined = 0;
  const reader: StoreReader = {
    ageMs: () => ageMs,
    local: () => stale ?? store,
    confirm: async (freshness) => {
      if (freshness.type === 'linearizable') counts.confirmed += 1;
      if (freshness.type === 'atLeast' && freshness.revision > store.revision) {
        throw new KontikiError(
          'REPLICA_FUTURE_REVISION',
          `revision ${freshness.revision} is ahead of ${store.revision}`,
          'later',
        );
      }
      if (freshness.type === 'any') return stale ?? store;
      stale = undefined;
      return store;
    },
  };
  return {
    store,
    proposer,
    reader,
    counts,
    limits,
    apply,
    lag: () => {
      stale = createStore();
      for (const entry of log) stale.apply(entry);
    },
    setAge: (ms) => {
      ageMs = ms;
    },
    setTerm: (next) => {
      term = next;
    },
    compact: (revision) => {
      run({ version: 1, type: 'compact', revision });
    },
    interfere: (act) => {
      interference = act;
    },
  };
}
