/**
 * The decisions on which it hangs that all replicas have the same state and that clients see each write once. Each is a small function of
 * its own, so that a mistake can take its place (safeguards.ts): tests and the simulator have to find each mistake.
 */
import { decodeCommand, isKnown, type CommandRange } from './codec.ts';
import type { Command, Key, Outcome, Transaction, Operation } from '#src/base/store/command.ts';
import type { SnapshotReader } from './snapshot.ts';
import { isDeletion, type StoreMark, type StoreState } from './state.ts';
import type { Version, VersionEvent } from './version.ts';
import { WatchHub, type Watch } from './watch.ts';
import { UNKNOWN } from './sessions.ts';

const SAFEGUARDS = {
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
  /** The state of a snapshot goes on with its revision: none is given out twice. */
  restore: (reader: SnapshotReader): StoreState => reader.finish(),
  /** Watches get every event, and are told how far they have come only when they have got it. */
  openHub: (state: StoreState, mark: (mark: StoreMark) => void): WatchHub => new WatchHub(state, mark),
};

export type Safeguards = typeof SAFEGUARDS;

// Mistakes that tests and the simulator plant in the store (docs/developers/raft-traps.md). Each takes the place of a safeguard.

/** One event in this many is not delivered. */
const LOST_EVENT_EVERY = 61;

class LossyHub extends WatchHub {
  #pushes = 0;

  protected override deliver(watch: Watch, event: VersionEvent): void {
    if (++this.#pushes % LOST_EVENT_EVERY !== 0) super.deliver(watch, event);
  }
}

class HastyHub extends WatchHub {
  override progressOf(_queued: VersionEvent | undefined, reached: number): number {
    return reached;
  }
}

/** The result of an entry depends on how often this node was read. */
function swaying(): Pick<Safeguards, 'latestOf' | 'transactionsOf'> {
  let reads = 0;
  const longer = (operation: Operation): Operation =>
    operation.type === 'put' ? { ...operation, tail: Uint8Array.of(...operation.tail, 0x20) } : operation;
  return {
    latestOf(state, key) {
      reads++;
      return SAFEGUARDS.latestOf(state, key);
    },
    transactionsOf: (transactions: Transaction[]) =>
      reads % 2 === 0 ? transactions : transactions.map((one) => ({ ...one, operations: one.operations.map(longer) })),
  };
}

const MISTAKES = {
  /** A repeated sequence is executed again. */
  'no-dedup': () => ({ isAnswered: (known): known is Outcome => known === UNKNOWN }),
  /** A watch misses an event now and then. */
  'lost-watch-event': () => ({ openHub: (state, mark) => new LossyHub(state, mark) }),
  /** A bookmark names a revision whose event still waits for the reader (etcd #15220). */
  'bookmark-overtakes-events': () => ({ openHub: (state, mark) => new HastyHub(state, mark) }),
  /** Compaction removes keys that were not written for long. */
  'compaction-drops-live-key': () => ({ isGone: () => true }),
  /** After a snapshot was installed its last revision is given out again. */
  'revision-reset-after-install': () => ({
    restore(reader) {
      const state = SAFEGUARDS.restore(reader);
      if (state.history.next > state.history.first) state.undo();
      return state;
    },
  }),
  /** The result of an entry depends on the node. */
  'non-deterministic-apply': swaying,
  /** An entry of an unknown command version is skipped. */
  'apply-skips-unknown-version': () => ({
    readCommand: (data, commands) =>
      isKnown(data, commands) ? SAFEGUARDS.readCommand(data, commands) : { version: 1, type: 'batch', items: [] },
  }),
} satisfies Record<string, () => Partial<Safeguards>>;

export type StoreMutation = keyof typeof MISTAKES;
export const STORE_MUTATIONS = Object.keys(MISTAKES) as readonly StoreMutation[];

/** The safeguards of a store in which these mistakes are planted. */
export function safeguardsWith(mutations: ReadonlySet<StoreMutation> = new Set()): Safeguards {
  return Object.assign({}, SAFEGUARDS, ...[...mutations].map((name) => MISTAKES[name]())) as Safeguards;
}
