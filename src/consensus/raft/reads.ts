/**
 * Tracks the linearizable reads that are pending at the leader (ReadIndex, Ongaro thesis §6.4).
 *
 * A read is answered with the commit index at its arrival, but only after a quorum has confirmed that this member is
 * still leader, in a heartbeat round sent after that arrival. A partitioned leader may already have been replaced
 * without knowing it. If it answered from its own state, or used a round that started earlier, the read could miss a
 * write that the new leader has acknowledged. Every round therefore has its own number, and all reads of one event-loop
 * turn share one round. With a lease (§6.4.1), a confirmed round also covers the reads that arrive for a limited time
 * after it was sent.
 */
import type { NodeId } from './types.ts';

/** The maximum number of reads pending at the leader. Further requests are dropped, and their members retry. */
const PENDING_READS_MAX = 10_000;

export type ReadRequest = { from: NodeId; id: number };
type Round = { context: number; index: number; requests: ReadRequest[] };

/**
 * The maximum number of unconfirmed heartbeat rounds that are remembered. Older rounds can no longer renew the lease.
 */
const LEASE_ROUNDS_MAX = 64;

export class ReadRounds {
  /** The number of the newest ReadIndex heartbeat round; 0 if this term has none. */
  context = 0;
  /**
   * Requests that wait until an entry of this term is committed. Before that, the leader does not know what is
   * committed (Raft §8).
   */
  #early: ReadRequest[] = [];
  /** The read requests that arrived in this event-loop turn and will be confirmed by the next heartbeat round. */
  #next: ReadRequest[] = [];
  /** The heartbeat rounds that wait for confirmation by a quorum, oldest first. */
  #rounds: Round[] = [];
  /** The total number of requests in `#early`, `#next` and `#rounds`. */
  #pending = 0;
  /** The time at which each heartbeat round of this term was sent, by the caller's clock, oldest first. */
  #sent: { context: number; atMs: number }[] = [];
  /** The latest time at which this member is confirmed by a quorum to have been leader. */
  #confirmedAtMs = -Infinity;

  get areWaiting(): boolean {
    return this.#pending > 0;
  }

  /** Drops all pending reads when this member gains or loses leadership. The members that requested them retry. */
  reset(): void {
    this.context = 0;
    this.#early = [];
    this.#next = [];
    this.#rounds = [];
    this.#pending = 0;
    this.#sent = [];
    this.#confirmedAtMs = -Infinity;
  }

  take(request: ReadRequest, options: { termCommitted: boolean }): void {
    if (this.#pending >= PENDING_READS_MAX) return;
    this.#pending += 1;
    (options.termCommitted ? this.#next : this.#early).push(request);
  }

  termCommitted(): void {
    this.#next.push(...this.#early);
    this.#early = [];
  }

  /** Starts a heartbeat round without reads, to renew the lease. */
  beginLeaseRound(nowMs: number): void {
    this.context += 1;
    this.#noteSent(nowMs);
  }

  #noteSent(nowMs: number): void {
    this.#sent.push({ context: this.context, atMs: nowMs });
    if (this.#sent.length > LEASE_ROUNDS_MAX) this.#sent.shift();
  }

  /** Renews the leader lease from the newest heartbeat round that a quorum has confirmed. */
  renewLease(hasConfirmed: (context: number) => boolean): void {
    const newest = this.#sent.findLastIndex(({ context }) => hasConfirmed(context));
    if (newest < 0) return;
    this.#confirmedAtMs = Math.max(this.#confirmedAtMs, this.#sent[newest]?.atMs ?? -Infinity);
    this.#sent.splice(0, newest + 1);
  }

  /** Returns true if the lease is still valid, so that no other member can be leader at this time. */
  holdsLease(nowMs: number, leaseMs: number): boolean {
    return nowMs - this.#confirmedAtMs < leaseMs;
  }

  /** The number of reads that arrived in this turn. */
  get nextCount(): number {
    return this.#next.length;
  }

  /** Removes and returns this turn's reads, to be answered under the lease. */
  takeNext(): ReadRequest[] {
    const requests = this.#next;
    this.#next = [];
    this.#pending -= requests.length;
    return requests;
  }

  /** Starts a heartbeat round for this turn's reads. Returns false if there are none. */
  begin(commitIndex: number, nowMs: number): boolean {
    if (this.#next.length === 0) return false;
    this.context += 1;
    this.#noteSent(nowMs);
    this.#rounds.push({ context: this.context, index: commitIndex, requests: this.#next });
    this.#next = [];
    return true;
  }

  /** Removes and returns the heartbeat rounds that a quorum has confirmed, with their reads, oldest first. */
  confirmed(hasConfirmed: (context: number) => boolean): Round[] {
    const count = this.#rounds.findIndex(({ context }) => !hasConfirmed(context));
    const done = this.#rounds.splice(0, count < 0 ? this.#rounds.length : count);
    for (const { requests } of done) this.#pending -= requests.length;
    return done;
  }
}
