/**
 * The decisions that keep all replicas' states equal and make clients see each write exactly once. Each is a separate
 * small function, so that a planted bug can replace it (mutations.ts). The tests and the simulator must find every such
 * bug.
 */
import type { BatchItemOutcome, StoreCommand, StoreKey, Transaction } from '#src/base/store/command.ts';
import { type CommandVersionRange, decodeStoreCommand } from './codec.ts';
import type { StoreCoverageMark } from './marks.ts';
import type { StoreSnapshotReader } from './snapshot.ts';
import { isDeleteEvent, type StoreState } from './state.ts';
import type { KeyVersion } from './version.ts';
import { WatchHub } from './watch.ts';

export const STORE_SAFEGUARDS = {
  /**
   * Decodes a log entry. A replica that cannot decode an entry stops, because skipping it would make its state diverge
   * (docs/developers/raft-traps.md A3.21).
   */
  readCommand: (data: Uint8Array, commands: CommandVersionRange): StoreCommand => decodeStoreCommand(data, commands),
  /** A sequence number that already has an outcome is not executed again. */
  isAnswered: (known: BatchItemOutcome | undefined): known is BatchItemOutcome => known !== undefined,
  /** Returns a key's newest version. A read must have no side effects. */
  latestOf: (state: StoreState, key: StoreKey): KeyVersion | undefined => state.index.get(key)?.latest,
  /** An entry's result must depend only on the entry and the state. */
  transactionsOf: (transactions: Transaction[]): Transaction[] => transactions,
  /** Compaction removes a key only when its newest version is a deletion. */
  isGone: isDeleteEvent,
  /** A restored state continues from the snapshot's revision, so that no revision is issued twice. */
  restore: (reader: StoreSnapshotReader): StoreState => reader.finish(),
  /** Watches receive every event, and a progress notification only after the events that it covers. */
  openHub: (state: StoreState, mark: (mark: StoreCoverageMark) => void): WatchHub => new WatchHub(state, mark),
};

export type StoreSafeguards = typeof STORE_SAFEGUARDS;
