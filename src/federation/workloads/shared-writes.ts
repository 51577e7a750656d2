/** A round's writes to the shared state, sent in a few batches. A record with a conflict is left to the next round. */
import { isFault } from '#src/base/fault.ts';
import type { Condition, Operation, Transaction } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { DEADLINE_MS, putRecord } from '#src/cluster/record-data.ts';
import type { Federation } from '#src/federation/federation.ts';

/** The limit of one proposal. A larger record gets its own. */
const WRITES_MAX = 500;
const BYTES_MAX = 512 * 1024;

export class SharedWrites {
  readonly #federation: Federation;
  readonly #view: StoreView;
  readonly #revision: number;
  readonly #transactions: Transaction[] = [];
  /** A record was written while the change to it was being computed. */
  #hasConflict = false;

  /** Create it before reading the records from which the changes are computed. The view follows the state. */
  constructor(federation: Federation, view: StoreView) {
    this.#federation = federation;
    this.#view = view;
    this.#revision = view.revision;
  }

  put(key: string, record: object, ...conditions: Condition[]): void {
    this.#add(key, conditions, putRecord(key, record));
  }

  remove(key: string, ...conditions: Condition[]): void {
    this.#add(key, conditions, { type: 'delete', key });
  }

  #add(key: string, conditions: Condition[], operation: Operation): void {
    const value = this.#view.get(key);
    const isNewer = value === undefined ? this.#existed(key) : value.modRevision > this.#revision;
    if (isNewer) {
      this.#hasConflict = true;
      return;
    }
    const unchanged: Condition =
      value === undefined ? { type: 'absent', key } : { type: 'modRevision', key, revision: value.modRevision };
    this.#transactions.push({ conditions: [...conditions, unchanged], operations: [operation] });
  }

  #existed(key: string): boolean {
    if (this.#view.revision === this.#revision) return false;
    try {
      return this.#view.getAt(key, this.#revision) !== undefined;
    } catch (error) {
      if (isFault(error, 'STORE_COMPACTED')) return true;
      throw error;
    }
  }

  /** Returns true if everything was written. Faults: those of the proposer; one oversized record does not block the others. */
  async send(): Promise<boolean> {
    let isWhole = !this.#hasConflict;
    let tooLarge: unknown;
    for (const batch of batchesOf(this.#transactions)) {
      try {
        const results = await this.#federation.proposer.propose(batch, { deadlineMs: DEADLINE_MS });
        isWhole &&= results.every(({ ok }) => ok);
      } catch (error) {
        if (batch.length > 1 || !isFault(error, 'REPLICA_TOO_LARGE')) throw error;
        tooLarge = error;
      }
    }
    if (tooLarge !== undefined) throw tooLarge;
    return isWhole;
  }
}

function batchesOf(transactions: Transaction[]): Transaction[][] {
  const batches: Transaction[][] = [];
  let bytes = 0;
  for (const one of transactions) {
    const size = one.operations.reduce((sum, put) => sum + (put.type === 'put' ? put.head.length : 0), 0);
    const batch = batches.at(-1);
    if (batch === undefined || batch.length >= WRITES_MAX || bytes + size > BYTES_MAX) {
      batches.push([one]);
      bytes = size;
    } else {
      batch.push(one);
      bytes += size;
    }
  }
  return batches;
}
