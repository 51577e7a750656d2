/**
 * Bugs that tests and the simulator can plant in the store (docs/developers/raft-traps.md). Each replaces a safeguard.
 */
import type { BatchItemOutcome, StoreOperation, Transaction } from '#src/base/store/command.ts';
import { isCommandVersionSupported } from './codec.ts';
import { UNKNOWN_BATCH_ITEM_OUTCOME } from './outcome.ts';
import { STORE_SAFEGUARDS, type StoreSafeguards } from './safeguards.ts';
import type { KeyVersionEvent } from './version.ts';
import { type StoreWatchImpl, WatchHub } from './watch.ts';

/** The planted bug that loses watch events drops one event in this many. */
const LOST_EVENT_EVERY = 61;

class LossyHub extends WatchHub {
  #pushes = 0;

  protected override deliver(watch: StoreWatchImpl, event: KeyVersionEvent): void {
    if (++this.#pushes % LOST_EVENT_EVERY !== 0) super.deliver(watch, event);
  }
}

class HastyHub extends WatchHub {
  override progressOf(_queued: KeyVersionEvent | undefined, reached: number): number {
    return reached;
  }
}

/** A planted bug that makes an entry's result depend on how often this node was read. */
function swaying(): Pick<StoreSafeguards, 'latestOf' | 'transactionsOf'> {
  let reads = 0;
  const longer = (operation: StoreOperation): StoreOperation =>
    operation.type === 'put' ? { ...operation, tail: Uint8Array.of(...operation.tail, 0x20) } : operation;
  return {
    latestOf(state, key) {
      reads++;
      return STORE_SAFEGUARDS.latestOf(state, key);
    },
    transactionsOf: (transactions: Transaction[]) =>
      reads % 2 === 0 ? transactions : transactions.map((one) => ({ ...one, operations: one.operations.map(longer) })),
  };
}

const MISTAKES = {
  /** Planted bug: a batch item with a repeated sequence number is executed again. */
  'no-dedup': () => ({ isAnswered: (known): known is BatchItemOutcome => known === UNKNOWN_BATCH_ITEM_OUTCOME }),
  /** Planted bug: a watch occasionally misses an event. */
  'lost-watch-event': () => ({ openHub: (state, mark) => new LossyHub(state, mark) }),
  /** Planted bug: a bookmark reports a revision whose event has not been delivered yet (etcd #15220). */
  'bookmark-overtakes-events': () => ({ openHub: (state, mark) => new HastyHub(state, mark) }),
  /** Planted bug: compaction removes live keys that have not been written recently. */
  'compaction-drops-live-key': () => ({ isGone: () => true }),
  /** Planted bug: after a snapshot is installed, its last revision is issued again. */
  'revision-reset-after-install': () => ({
    restore(reader) {
      const state = STORE_SAFEGUARDS.restore(reader);
      if (state.history.next > state.history.first) state.undo();
      return state;
    },
  }),
  /** Planted bug: the result of applying a log entry depends on the node. */
  'non-deterministic-apply': swaying,
  /** Planted bug: a log entry with an unknown command version is skipped. */
  'apply-skips-unknown-version': () => ({
    readCommand: (data, commands) =>
      isCommandVersionSupported(data, commands)
        ? STORE_SAFEGUARDS.readCommand(data, commands)
        : { version: 1, type: 'batch', items: [] },
  }),
} satisfies Record<string, () => Partial<StoreSafeguards>>;

export type StorePlantedBug = keyof typeof MISTAKES;
export const STORE_PLANTED_BUGS = Object.keys(MISTAKES) as readonly StorePlantedBug[];

/** Returns the safeguards for a store with these bugs planted. */
export function storeSafeguardsWithBugs(mutations: ReadonlySet<StorePlantedBug> = new Set()): StoreSafeguards {
  return Object.assign({}, STORE_SAFEGUARDS, ...[...mutations].map((name) => MISTAKES[name]())) as StoreSafeguards;
}
