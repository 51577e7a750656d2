/**
 * Items: what travels to the leader and is executed once. An item joins calls of this node under a session and a sequence number.
 * The store remembers the outcome of each sequence, so an item may be sent again.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';
import {
  assembleItem,
  BATCH_HEADER_BYTES,
  encodeCommand,
  ITEM_HEADER_BYTES,
  joinItems,
} from '#src/consensus/store/codec.ts';
import type { CommandVersion, TransactionResult } from '#src/base/store/command.ts';
import * as limits from '../settings.ts';
import {
  ITEM_TRANSACTIONS_MAX,
  PROPOSAL_BYTES_MAX,
  QUEUE_BYTES_MAX,
  QUEUE_CALLS_MAX,
  ENTRY_BYTES_MAX,
  UNAPPLIED_BYTES_MAX,
} from '../settings.ts';
import { Fault } from '#src/base/fault.ts';
import type { Shared } from '../parts.ts';
import type { Consensus } from '../consensus/consensus.ts';
import { checkedProposal, type ProposalMessage } from '../received.ts';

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
  let [bytes, count] = [0, 0];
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

// The callers on this node that wait for the outcome of a write, and how many there may be.

/** One call of `propose`. */
export type Call = {
  /** The encoded transactions. */
  body: Uint8Array;
  /** The command version that they need. */
  version: CommandVersion;
  /** The number of transactions in the body. */
  count: number;
  beganAt: number;
  deadlineAt: number;
  resolve: (results: TransactionResult[]) => void;
  reject: (fault: Fault) => void;
  settled: boolean;
};

export class Calls {
  #count = 0;
  #bytes = 0;

  get count(): number {
    return this.#count;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Why one more call, with `count` transactions in `body`, is refused; undefined when it is not. */
  refusalOf(body: Uint8Array, count: number): Fault | undefined {
    if (count > ITEM_TRANSACTIONS_MAX) {
      const message = `${count} transactions in one proposal, the limit is ${ITEM_TRANSACTIONS_MAX}; split it`;
      return new Fault('REPLICA_TOO_LARGE', message, 'never');
    }
    if (body.length > PROPOSAL_BYTES_MAX) {
      const message = `a proposal of ${body.length} bytes is above the limit of ${PROPOSAL_BYTES_MAX}; split it`;
      return new Fault('REPLICA_TOO_LARGE', message, 'never');
    }
    if (this.#count < QUEUE_CALLS_MAX && this.#bytes < QUEUE_BYTES_MAX) return undefined;
    const message = `${this.#count} proposals of ${this.#bytes} bytes wait on this node already; try again later`;
    return new Fault('REPLICA_OVERLOADED', message, 'later');
  }

  add(body: Uint8Array): void {
    this.#count++;
    this.#bytes += body.length;
  }

  answer(call: Call, results: TransactionResult[]): void {
    this.#settle(call);
    call.resolve(results);
  }

  fail(call: Call, fault: Fault): void {
    this.#settle(call);
    call.reject(fault);
  }

  #settle(call: Call): void {
    call.settled = true;
    this.#count--;
    this.#bytes -= call.body.length;
  }
}

export function unknownOutcome(why: string): Fault {
  return new Fault(
    'REPLICA_OUTCOME_UNKNOWN',
    `the write may or may not happen: ${why}; read before writing again`,
    'later',
  );
}

// The leader's side of writing: items of all members are joined into log entries, one a turn as far as they fit.

export const PROPOSE_METHOD = 'replica.propose';

type Taken = {
  from: NodeId;
  version: CommandVersion;
  items: Uint8Array[];
  resolve: () => void;
  reject: (fault: Fault) => void;
};

interface Parts extends Shared {
  readonly consensus: Consensus;
}

export class LeaderBatch {
  readonly #parts: Parts;
  #waiting: Taken[] = [];
  /** Entries that were proposed here and are not applied yet, by index. */
  #unapplied: { index: number; bytes: number }[] = [];
  #unappliedBytes = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
    parts.peers.onRequest(PROPOSE_METHOD, async (from, payload) => {
      if (!parts.isRunning) throw parts.consensus.notLeader();
      const message = checkedProposal(payload);
      // Copied: the bytes of a received frame may be gone by the end of the turn. (A Buffer's `slice` would not copy.)
      await this.accept(from, { ...message, items: message.items.map((item) => new Uint8Array(item)) });
      return null;
    });
  }

  /**
   * Resolves when the items are in this leader's log; their bytes must stay until then.
   * @throws REPLICA_NOT_LEADER, REPLICA_OVERLOADED: nothing was proposed.
   */
  accept(from: NodeId, message: ProposalMessage): Promise<void> {
    // When applying lags, proposals are held back here, so that heartbeats are not (docs/developers/raft-traps.md A3.26).
    if (this.#unappliedBytes > UNAPPLIED_BYTES_MAX) {
      const why = `${this.#unappliedBytes} bytes of entries are proposed and not applied on the leader; try again later`;
      return Promise.reject(new Fault('REPLICA_OVERLOADED', why, 'later'));
    }
    if (message.open !== undefined) {
      const data = encodeCommand({ version: 1, type: 'openSession', session: message.open });
      if (!this.#propose(data, [from])) return Promise.reject(this.#parts.consensus.notLeader());
    }
    if (message.items.length === 0) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#waiting.push({ from, version: message.version ?? 1, items: message.items, resolve, reject });
      if (this.#waiting.length === 1) this.#parts.clock.endOfTurn(() => this.flush());
    });
  }

  /** Entries up to this index were applied. */
  applied(index: number): void {
    let done = 0;
    for (; done < this.#unapplied.length && this.#unapplied[done]!.index <= index; done++) {
      this.#unappliedBytes -= this.#unapplied[done]!.bytes;
    }
    if (done > 0) this.#unapplied = this.#unapplied.slice(done);
  }

  /** This node has ceased to lead: its proposals may never be applied. */
  reset(): void {
    this.#unapplied = [];
    this.#unappliedBytes = 0;
  }

  /** Put what was accepted in this turn into the log now, and not at the end of the turn. */
  flush(): void {
    const waiting = this.#waiting;
    if (waiting.length === 0) return;
    this.#waiting = [];
    let group: Taken[] = [];
    let bytes = BATCH_HEADER_BYTES;
    for (const taken of waiting) {
      const size = taken.items.reduce((sum, item) => sum + ITEM_HEADER_BYTES + item.length, 0);
      // Command versions are kept apart, so that one which must wait holds up nothing else.
      const fits = bytes + size <= ENTRY_BYTES_MAX && group[0]?.version === taken.version;
      if (group.length > 0 && !fits) {
        this.#proposeGroup(group);
        group = [];
        bytes = BATCH_HEADER_BYTES;
      }
      group.push(taken);
      bytes += size;
    }
    this.#proposeGroup(group);
  }

  #proposeGroup(group: Taken[]): void {
    const done = this.#propose(
      joinItems(
        group.flatMap(({ items }) => items),
        group[0]?.version,
      ),
      group.map(({ from }) => from),
    );
    for (const { resolve, reject } of group) {
      if (done) resolve();
      else reject(this.#parts.consensus.notLeader());
    }
  }

  #propose(data: Uint8Array, callers: NodeId[]): boolean {
    const { consensus } = this.#parts;
    const place = consensus.propose(data);
    if (place === undefined) return false;
    for (const member of callers) consensus.awaits(member, place.index);
    this.#unapplied.push({ index: place.index, bytes: data.length });
    this.#unappliedBytes += data.length;
    return true;
  }
}
