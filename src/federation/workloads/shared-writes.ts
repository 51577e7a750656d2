/**
 * Collects a reconciliation round's writes to the shared state, and sends them in a few batches. A write that conflicts
 * is left to the next round.
 */
import { isKontikiError } from '#src/base/errors.ts';
import type { StoreOperation, Transaction, TransactionCondition } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { CLUSTER_RECORD_DEADLINE_MS, putClusterRecord } from '#src/cluster/record-data.ts';
import type { Federation } from '#src/federation/federation.ts';

/** The limits of one proposal. A record that is larger gets a proposal of its own. */
const WRITES_MAX = 500;
const BYTES_MAX = 512 * 1024;

export class FederationStateWriter {
  readonly #federation: Federation;
  readonly #view: StoreView;
  readonly #revision: number;
  readonly #transactions: Transaction[] = [];
  /** True if a record was written by someone else while the change to it was being computed. */
  #hasConflict = false;

  /**
   * Captures the current revision of the live view. Create the instance before reading the records from which the
   * changes are computed.
   */
  constructor(federation: Federation, view: StoreView) {
    this.#federation = federation;
    this.#view = view;
    this.#revision = view.revision;
  }

  put(key: string, record: object, ...conditions: TransactionCondition[]): void {
    this.#add(key, conditions, putClusterRecord(key, record));
  }

  remove(key: string, ...conditions: TransactionCondition[]): void {
    this.#add(key, conditions, { type: 'delete', key });
  }

  #add(key: string, conditions: TransactionCondition[], operation: StoreOperation): void {
    const value = this.#view.get(key);
    const isNewer = value === undefined ? this.#existed(key) : value.modRevision > this.#revision;
    if (isNewer) {
      this.#hasConflict = true;
      return;
    }
    const unchanged: TransactionCondition =
      value === undefined ? { type: 'absent', key } : { type: 'modRevision', key, revision: value.modRevision };
    this.#transactions.push({ conditions: [...conditions, unchanged], operations: [operation] });
  }

  #existed(key: string): boolean {
    if (this.#view.revision === this.#revision) return false;
    try {
      return this.#view.getAt(key, this.#revision) !== undefined;
    } catch (error) {
      if (isKontikiError(error, 'STORE_COMPACTED')) return true;
      throw error;
    }
  }

  /**
   * Sends the writes, and returns true if all succeeded.
   * @throws those of the proposer; one oversized record does not block the others.
   */
  async send(): Promise<boolean> {
    let isWhole = !this.#hasConflict;
    let tooLarge: unknown;
    for (const batch of batchesOf(this.#transactions)) {
      try {
        const results = await this.#federation.proposer.propose(batch, { deadlineMs: CLUSTER_RECORD_DEADLINE_MS });
        isWhole &&= results.every(({ ok }) => ok);
      } catch (error) {
        if (batch.length > 1 || !isKontikiError(error, 'REPLICA_TOO_LARGE')) throw error;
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
