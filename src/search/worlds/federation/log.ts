/**
 * A log that commits immediately, and stores that apply its entries only when asked to. Consensus itself is tested in
 * other worlds.
 */
import { assert } from '#src/base/errors.ts';
import type { StoreCommand, Transaction, TransactionResult } from '#src/base/store/command.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { createStore, type KeyValueStore } from '#src/consensus/store/store.ts';

export type CommittedLogEntry = Parameters<KeyValueStore['apply']>[0];
const SESSION = 'search';

export class LaggingStore {
  readonly store = createStore();
  #applied = 0;
  readonly #entries: readonly CommittedLogEntry[];

  constructor(entries: readonly CommittedLogEntry[]) {
    this.#entries = entries;
  }

  get lag(): number {
    return this.#entries.length - this.#applied;
  }

  /** Applies `count` entries (by default all of them) and returns the results of the last one. */
  follow(count = Infinity): ReturnType<KeyValueStore['apply']> {
    let results: ReturnType<KeyValueStore['apply']> = [];
    for (let left = Math.min(count, this.lag); left > 0; left -= 1)
      results = this.store.apply(this.#entries[this.#applied++]!);
    return results;
  }
}

export class CommittedLog {
  readonly entries: CommittedLogEntry[];
  /** The term of new entries. Writes that are fenced with an older term fail. */
  term: number;
  readonly #newest: LaggingStore;

  /** Creates the log. `entries` are the entries of an earlier log that it continues. */
  constructor(entries: readonly CommittedLogEntry[] = []) {
    this.entries = [...entries];
    this.term = entries.at(-1)?.term ?? 1;
    this.#newest = new LaggingStore(this.entries);
    this.#newest.follow();
    if (entries.length === 0) this.#append({ version: 1, type: 'openSession', session: SESSION });
  }

  get store(): KeyValueStore {
    return this.#newest.store;
  }

  commit(transactions: Transaction[]): TransactionResult[] {
    const items = [{ session: SESSION, sequence: this.entries.length, transactions }];
    const [item] = this.#append({ version: 1, type: 'batch', items });
    assert(item?.outcome.type === 'done', 'the store executes a new proposal');
    return item.outcome.results;
  }

  #append(command: StoreCommand): ReturnType<KeyValueStore['apply']> {
    this.entries.push({ index: this.entries.length + 1, term: this.term, data: encodeStoreCommand(command) });
    return this.#newest.follow();
  }
}
