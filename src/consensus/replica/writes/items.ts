/**
 * Items: what travels to the leader and is executed once. An item joins calls of this node under a session and a sequence number.
 * The store remembers the outcome of each sequence, so an item may be sent again.
 */
import type { CommandVersion } from '#src/base/store/command.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { assembleItem } from '#src/consensus/store/codec.ts';
import type { ProposalMessage } from '../received.ts';
import * as limits from '../settings.ts';
import { type Call, isLarge } from './calls.ts';

export type Item = {
  session: string;
  /** 0 for the item that opens the session. */
  sequence: number;
  calls: Call[];
  bytes: Uint8Array;
  version: CommandVersion;
  transactions: number;
  progress: { state: 'unsent'; notBefore: number } | { state: 'sent' | 'accepted'; leader: NodeId; term: number };
  /** How often the item was sent and not certainly refused: each time it may have come into a log. */
  uncertainAttempts: number;
};

/** The items without an outcome yet, and how many there may be. */
export class ItemsInFlight {
  /** By sequence, in ascending order. */
  readonly #items = new Map<number, Item>();
  #transactions = 0;
  /** Goes on over sessions, so that a sequence names an item in flight whatever its session. */
  #nextSequence = 1;

  get size(): number {
    return this.#items.size;
  }

  all(): Iterable<Item> {
    return this.#items.values();
  }

  find(session: string, sequence: number): Item | undefined {
    const item = this.#items.get(sequence);
    return item?.session === session ? item : undefined;
  }

  /** The first item of a session, which opens it. */
  openSession(session: string): void {
    this.#add({ session, sequence: 0, calls: [], bytes: new Uint8Array(0), version: 1, transactions: 0 });
  }

  /** Join calls into items, as far as the bounds on items in flight allow. Returns the calls that are left. */
  join(session: string, calls: Call[]): Call[] {
    let taken = 0;
    while (taken < calls.length && this.hasRoom()) {
      const joined = firstItemOf(calls, taken);
      taken += joined.length;
      const item = { session, sequence: this.#nextSequence++, calls: joined, transactions: countOf(joined) };
      this.#add({ ...item, bytes: bytesOf(item), version: joined[0]!.version });
    }
    return calls.slice(taken);
  }

  /** The large calls among these that must wait for earlier ones. Small calls overtake them. */
  heldBack(calls: readonly Call[]): Call[] {
    const large = calls.filter(isLarge);
    if (large.length === 0) return large;
    let bytes = 0;
    for (const item of this.#items.values())
      for (const call of item.calls) if (isLarge(call)) bytes += call.body.length;
    for (const [at, { body }] of large.entries()) {
      if (bytes > 0 && bytes + body.length > limits.IN_FLIGHT_LARGE_BYTES_MAX) return large.slice(at);
      bytes += body.length;
    }
    return [];
  }

  hasRoom(): boolean {
    const oldest: number | undefined = this.#items.keys().next().value;
    return (
      this.#items.size < limits.IN_FLIGHT_ITEMS_MAX &&
      this.#transactions < limits.IN_FLIGHT_TRANSACTIONS_MAX &&
      (oldest === undefined || this.#nextSequence - oldest < limits.IN_FLIGHT_SPAN_MAX)
    );
  }

  /**
   * Take calls that were answered out of an item which is in no log: a caller that was told that nothing was proposed must be
   * right.
   */
  leaveOutSettled(item: Item): void {
    item.calls = item.calls.filter(({ settled }) => !settled);
    const transactions = countOf(item.calls);
    this.#transactions -= item.transactions - transactions;
    item.transactions = transactions;
    item.bytes = bytesOf(item);
  }

  remove(item: Item): void {
    if (this.#items.get(item.sequence) !== item) return;
    this.#items.delete(item.sequence);
    this.#transactions -= item.transactions;
  }

  #add(item: Omit<Item, 'progress' | 'uncertainAttempts'>): void {
    this.#transactions += item.transactions;
    this.#items.set(item.sequence, { ...item, progress: { state: 'unsent', notBefore: 0 }, uncertainAttempts: 0 });
  }
}

/** Groups for messages of about one entry and of one version, with at least one item each. */
export function grouped(items: readonly Item[]): Item[][] {
  const groups: Item[][] = [];
  let bytes = Infinity;
  for (const item of items) {
    if (bytes + item.bytes.length > limits.ENTRY_BYTES_MAX || groups.at(-1)?.[0]?.version !== item.version) {
      groups.push([]);
      bytes = 0;
    }
    groups.at(-1)!.push(item);
    bytes += item.bytes.length;
  }
  return groups;
}

export function messageOf(items: readonly Item[]): ProposalMessage {
  const open = items.find(({ sequence }) => sequence === 0);
  const message: ProposalMessage = { items: items.filter((item) => item !== open).map(({ bytes }) => bytes) };
  if (open !== undefined) message.open = open.session;
  const [{ version } = { version: 1 as const }] = items;
  if (version > 1) message.version = version;
  return message;
}

/** The calls from `start` on that fit into one item; at least one. */
function firstItemOf(calls: readonly Call[], start: number): Call[] {
  const joined: Call[] = [];
  let bytes = 0;
  let count = 0;
  for (let at = start; at < calls.length; at++) {
    const call = calls[at]!;
    const isFull =
      bytes + call.body.length > limits.ENTRY_BYTES_MAX || count + call.count > limits.ITEM_TRANSACTIONS_MAX;
    if (joined.length > 0 && (isFull || call.version !== joined[0]!.version)) break;
    joined.push(call);
    bytes += call.body.length;
    count += call.count;
  }
  return joined;
}

const countOf = (calls: readonly Call[]): number => calls.reduce((sum, { count }) => sum + count, 0);

function bytesOf({
  session,
  sequence,
  calls,
  transactions,
}: Omit<Item, 'bytes' | 'version' | 'progress' | 'uncertainAttempts'>): Uint8Array {
  return assembleItem({ session, sequence, count: transactions, bodies: calls.map(({ body }) => body) });
}
