/**
 * The decisions on which it hangs that all replicas have the same state and that clients see each write once. Each is a small function of
 * its own, so that a mistake can take its place (mutations.ts): tests and the simulator have to find each mistake.
 */
import type { Command, Key, Outcome, Transaction } from '#src/base/store/command.ts';
import { type CommandRange, decodeCommand } from './codec.ts';
import type { StoreMark } from './marks.ts';
import type { SnapshotReader } from './snapshot.ts';
import { isDeletion, type StoreState } from './state.ts';
import type { Version } from './version.ts';
import { WatchHub } from './watch.ts';

export const SAFEGUARDS = {
  /** A replica that cannot read an entry stops: skipping it would make its state differ from the others (docs/developers/raft-traps.md A3.21). */
  readCommand: (data: Uint8Array, commands: CommandRange): Command => decodeCommand(data, commands),
  /** A sequence that has an outcome is not executed again. */
  isAnswered: (known: Outcome | undefined): known is Outcome => known !== undefined,
  /** A read changes nothing. */
  latestOf: (state: StoreState, key: Key): Version | undefined => state.index.get(key)?.latest,
  /** The result of an entry depends on nothing but the entry and the state. */
  transactionsOf: (transactions: Transaction[]): Transaction[] => transactions,
  /** Compaction removes a key only when its newest version is a deletion. */
  isGone: isDeletion,
  /** The state of a snapshot continues from its revision: none is given out twice. */
  restore: (reader: SnapshotReader): StoreState => reader.finish(),
  /** Watches get every event, and get a progress notification only when they have got it. */
  openHub: (state: StoreState, mark: (mark: StoreMark) => void): WatchHub => new WatchHub(state, mark),
};

export type Safeguards = typeof SAFEGUARDS;
