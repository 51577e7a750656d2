/** Tracks the callers on this node that are waiting for the outcome of a write, and limits their number. */
import { KontikiError } from '#src/base/errors.ts';
import type { StoreCommandVersion, TransactionResult } from '#src/base/store/command.ts';
import {
  BATCH_ITEM_TRANSACTIONS_MAX,
  LARGE_TRANSACTION_BYTES,
  PROPOSAL_BYTES_MAX,
  PROPOSAL_QUEUE_BYTES_MAX,
  PROPOSAL_QUEUE_CALLS_MAX,
} from '../settings.ts';

/**
 * A call up to this size, such as a node's Lease renewal, is accepted even while large calls have used up the queue's
 * byte limit.
 */
const SMALL_BYTES = 2048;

/** One pending call of `propose`. */
export type ProposeCall = {
  /** The encoded transactions. */
  body: Uint8Array;
  /** The command version that the transactions need. */
  version: StoreCommandVersion;
  /** The number of transactions in the body. */
  count: number;
  beganAt: number;
  deadlineAt: number;
  resolve: (results: TransactionResult[]) => void;
  reject: (fault: KontikiError) => void;
  settled: boolean;
};

export const isLargeProposeCall = ({ body, count }: ProposeCall): boolean =>
  body.length >= LARGE_TRANSACTION_BYTES * Math.max(count, 1);

export class PendingProposeCalls {
  #count = 0;
  #bytes = 0;

  get count(): number {
    return this.#count;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Returns the fault with which a new call of `count` transactions in `body` must be rejected, or undefined if it is
   * accepted.
   */
  refusalOf(body: Uint8Array, count: number): KontikiError | undefined {
    if (count > BATCH_ITEM_TRANSACTIONS_MAX) {
      const message = `${count} transactions in one proposal, the limit is ${BATCH_ITEM_TRANSACTIONS_MAX}; split it`;
      return new KontikiError('REPLICA_TOO_LARGE', message, 'never');
    }
    if (body.length > PROPOSAL_BYTES_MAX) {
      const message = `a proposal of ${body.length} bytes is above the limit of ${PROPOSAL_BYTES_MAX}; split it`;
      return new KontikiError('REPLICA_TOO_LARGE', message, 'never');
    }
    const hasRoom = this.#bytes < PROPOSAL_QUEUE_BYTES_MAX || body.length <= SMALL_BYTES;
    if (this.#count < PROPOSAL_QUEUE_CALLS_MAX && hasRoom) return undefined;
    const message = `${this.#count} proposals of ${this.#bytes} bytes wait on this node already; try again later`;
    return new KontikiError('REPLICA_OVERLOADED', message, 'later');
  }

  add(body: Uint8Array): void {
    this.#count++;
    this.#bytes += body.length;
  }

  answer(call: ProposeCall, results: TransactionResult[]): void {
    this.#settle(call);
    call.resolve(results);
  }

  fail(call: ProposeCall, fault: KontikiError): void {
    this.#settle(call);
    call.reject(fault);
  }

  #settle(call: ProposeCall): void {
    call.settled = true;
    this.#count--;
    this.#bytes -= call.body.length;
  }
}

export function unknownOutcomeError(why: string): KontikiError {
  return new KontikiError(
    'REPLICA_OUTCOME_UNKNOWN',
    `the write may or may not happen: ${why}; read before writing again`,
    'later',
  );
}
