/**
 * Batch items: the units that are sent to the leader and executed exactly once. An item combines calls from this node
 * under a session and a sequence number. The store remembers the outcome of each sequence number, so an item can safely
 * be resent.
 */
import type { StoreCommandVersion } from '#src/base/store/command.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { assembleBatchItem } from '#src/consensus/store/codec.ts';
import type { ProposalMessage } from '../message-validation.ts';
import * as limits from '../settings.ts';
import { isLargeProposeCall, type ProposeCall } from './calls.ts';

/** Set while the leader's answer is late behind its entries: when to look again, and the bytes that had come by now. */
export type BusyLinkMark = { untilMs: number; receivedBytes: number };

export type InFlightBatchItem = {
  session: string;
  /** The item's sequence number; 0 for the item that opens the session. */
  sequence: number;
  calls: ProposeCall[];
  bytes: Uint8Array;
  version: StoreCommandVersion;
  transactions: number;
  progress:
    | { state: 'unsent'; notBefore: number }
    | { state: 'sent' | 'accepted'; leader: NodeId; term: number; busyLink?: BusyLinkMark };
  /**
   * The number of times that the item was sent without a definite rejection. Each such attempt may have reached a log.
   */
  uncertainAttempts: number;
};

/** Tracks the batch items that have no outcome yet, and limits their number. */
export class InFlightBatchItems {
  /** The items in flight, keyed by sequence number in ascending order. */
  readonly #items = new Map<number, InFlightBatchItem>();
  #transactions = 0;
  /**
   * The next sequence number. It continues across sessions, so that it identifies an item in flight regardless of its
   * session.
   */
  #nextSequence = 1;

  get size(): number {
    return this.#items.size;
  }

  all(): Iterable<InFlightBatchItem> {
    return this.#items.values();
  }

  find(session: string, sequence: number): InFlightBatchItem | undefined {
    const item = this.#items.get(sequence);
    return item?.session === session ? item : undefined;
  }

  /** Adds a session's first item, which opens the session. */
  openSession(session: string): void {
    this.#add(session, 0, []);
  }

  /** Combines calls into items, as far as the in-flight limits allow. Returns the calls that did not fit. */
  join(session: string, calls: ProposeCall[]): ProposeCall[] {
    let taken = 0;
    while (taken < calls.length && this.hasRoom()) {
      const joined = firstItemOf(calls, taken);
      taken += joined.length;
      this.#add(session, this.#nextSequence++, joined);
    }
    return calls.slice(taken);
  }

  /** Returns the large calls that must wait for earlier large calls. Small calls overtake them. */
  heldBack(calls: readonly ProposeCall[]): ProposeCall[] {
    const large = calls.filter(isLargeProposeCall);
    if (large.length === 0) return large;
    let bytes = 0;
    for (const item of this.#items.values())
      for (const call of item.calls) if (isLargeProposeCall(call)) bytes += call.body.length;
    for (const [at, { body }] of large.entries()) {
      if (bytes > 0 && bytes + body.length > limits.IN_FLIGHT_LARGE_BYTES_MAX) return large.slice(at);
      bytes += body.length;
    }
    return [];
  }

  hasRoom(): boolean {
    const oldest: number | undefined = this.#items.keys().next().value;
    return (
      this.#items.size < limits.IN_FLIGHT_BATCH_ITEMS_MAX &&
      this.#transactions < limits.IN_FLIGHT_TRANSACTIONS_MAX &&
      (oldest === undefined || this.#nextSequence - oldest < limits.IN_FLIGHT_SEQUENCE_SPAN_MAX)
    );
  }

  /**
   * Removes calls that were already answered, for example by a timeout, from a batch item that has not reached any log.
   * A call that failed with "nothing was proposed" must not be proposed later.
   */
  leaveOutSettled(item: InFlightBatchItem): void {
    item.calls = item.calls.filter(({ settled }) => !settled);
    const transactions = countOf(item.calls);
    this.#transactions -= item.transactions - transactions;
    item.transactions = transactions;
    item.bytes = bytesOf(item);
  }

  remove(item: InFlightBatchItem): void {
    if (this.#items.get(item.sequence) !== item) return;
    this.#items.delete(item.sequence);
    this.#transactions -= item.transactions;
  }

  #add(session: string, sequence: number, calls: ProposeCall[]): void {
    const transactions = countOf(calls);
    this.#transactions += transactions;
    this.#items.set(sequence, {
      session,
      sequence,
      calls,
      bytes: sequence === 0 ? new Uint8Array(0) : bytesOf({ session, sequence, calls, transactions }),
      version: calls[0]?.version ?? 1,
      transactions,
      progress: { state: 'unsent', notBefore: 0 },
      uncertainAttempts: 0,
    });
  }
}

/**
 * Groups items into messages of about one log entry in size, each with a single command version and at least one item.
 */
export function groupBatchItemsIntoMessages(items: readonly InFlightBatchItem[]): InFlightBatchItem[][] {
  const groups: InFlightBatchItem[][] = [];
  let bytes = Infinity;
  for (const item of items) {
    if (bytes + item.bytes.length > limits.BATCH_BYTES_TARGET || groups.at(-1)?.[0]?.version !== item.version) {
      groups.push([]);
      bytes = 0;
    }
    groups.at(-1)!.push(item);
    bytes += item.bytes.length;
  }
  return groups;
}

export function buildProposalMessage(items: readonly InFlightBatchItem[]): ProposalMessage {
  const open = items.find(({ sequence }) => sequence === 0);
  const message: ProposalMessage = { items: items.filter((item) => item !== open).map(({ bytes }) => bytes) };
  if (open !== undefined) message.open = open.session;
  const [{ version } = { version: 1 as const }] = items;
  if (version > 1) message.version = version;
  return message;
}

/** Returns the calls from `start` on that fit into one item, at least one. */
function firstItemOf(calls: readonly ProposeCall[], start: number): ProposeCall[] {
  const joined: ProposeCall[] = [];
  let bytes = 0;
  let count = 0;
  for (let at = start; at < calls.length; at++) {
    const call = calls[at]!;
    const isFull =
      bytes + call.body.length > limits.BATCH_BYTES_TARGET || count + call.count > limits.BATCH_ITEM_TRANSACTIONS_MAX;
    if (joined.length > 0 && (isFull || call.version !== joined[0]!.version)) break;
    joined.push(call);
    bytes += call.body.length;
    count += call.count;
  }
  return joined;
}

const countOf = (calls: readonly ProposeCall[]): number => calls.reduce((sum, { count }) => sum + count, 0);

function bytesOf({
  session,
  sequence,
  calls,
  transactions,
}: Omit<InFlightBatchItem, 'bytes' | 'version' | 'progress' | 'uncertainAttempts'>): Uint8Array {
  return assembleBatchItem({ session, sequence, count: transactions, bodies: calls.map(({ body }) => body) });
}
