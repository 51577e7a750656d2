/**
 * Proposes writes for callers on this node. The calls of one event-loop turn are combined into an item, which is sent
 * to the leader and resent until this node has applied it:
 *
 *   propose → waiting call → item: unsent ⇄ sent → accepted → applied here → answered
 *
 * Acceptance by a leader proves nothing, because a later leader may overwrite the entry. A failed send proves nothing
 * either, because the entry may still commit. So a caller is answered only from this node's own applied state, and
 * every resend carries the same session and sequence number, which keeps the store from executing the item twice
 * (docs/developers/raft-traps.md A3.20). Calls are independent and unordered: small ones overtake large ones.
 *
 * Read next: items.ts (what is sent), leader-batch.ts (how the leader appends items to its log).
 */
import type { NodeId } from '#src/consensus/raft/types.ts';
import { assert, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { ByteArena } from '#src/consensus/store/bytes.ts';
import { commandVersionNeeded, encodeTransactions } from '#src/consensus/store/codec.ts';
import type {
  StoreCommandVersion,
  BatchItemOutcome,
  Transaction,
  TransactionResult,
  Proposer,
} from '#src/base/store/command.ts';
import type { AppliedBatchItem } from '#src/consensus/store/store.ts';
import type { ReplicaContext } from '../parts.ts';
import type { RaftDriver } from '../consensus/consensus.ts';
import type { ReplicaStateMachine } from '../state/state.ts';
import * as limits from '../settings.ts';
import { PendingProposeCalls, type ProposeCall, unknownOutcomeError } from './calls.ts';
import { ForwardWindow } from './forward-window.ts';
import {
  buildProposalMessage,
  groupBatchItemsIntoMessages,
  type InFlightBatchItem,
  InFlightBatchItems,
} from './items.ts';
import type { ProposalMessage } from '../message-validation.ts';
import { LeaderProposalBatcher, RAFT_PROPOSE_RPC } from './leader-batch.ts';

/** The fault codes after which the proposal is certainly not in the leader's log. After any other failure it may be. */
const CERTAIN_REFUSALS = new Set(['REPLICA_NOT_LEADER', 'REPLICA_OVERLOADED', 'REPLICA_MESSAGE', 'WIRE_UNREACHABLE']);

interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: ReplicaStateMachine;
}

export class ReplicaWriter implements Proposer {
  /** The component that accepts all members' items while this node is leader. */
  readonly leaderBatch: LeaderProposalBatcher;
  readonly #parts: Parts;
  readonly #calls = new PendingProposeCalls();
  /** The calls that have not been put into an item yet. */
  #waiting: ProposeCall[] = [];
  readonly #items = new InFlightBatchItems();
  #session: { id: string; isOpen: boolean } | undefined;
  /** The window towards the leader of this term. */
  #forwards = { term: 0, window: new ForwardWindow(), isFull: false };
  #isFlushDue = false;
  /** The memory for the calls' encoded transactions until they are copied into an item. */
  readonly #arena = new ByteArena();
  #stopped: KontikiError | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.leaderBatch = new LeaderProposalBatcher(parts);
  }

  propose(transactions: Transaction[], options: { deadlineMs: number }): Promise<TransactionResult[]> {
    if (this.#stopped !== undefined) return Promise.reject(this.#stopped);
    const version = commandVersionNeeded(transactions);
    const body = encodeTransactions(transactions, this.#arena);
    return this.proposeEncoded(body, transactions.length, { deadlineMs: options.deadlineMs, version });
  }

  /**
   * Like `propose`, for `count` transactions already encoded by `encodeTransactions` (store/codec.ts). The caller must
   * have checked that they decode and need no command version above `version` (1 by default).
   */
  proposeEncoded(
    body: Uint8Array,
    count: number,
    options: { deadlineMs: number; version?: StoreCommandVersion },
  ): Promise<TransactionResult[]> {
    if (this.#stopped !== undefined) return Promise.reject(this.#stopped);
    const { version = 1 } = options;
    const refusal = this.#refusalOf(body, count) ?? this.#refusalOfVersion(version);
    if (refusal !== undefined) return Promise.reject(refusal);
    this.#calls.add(body);
    const beganAt = this.#parts.clock.monotonicMs();
    const deadlineAt = beganAt + options.deadlineMs;
    return new Promise((resolve, reject) => {
      this.#waiting.push({ body, version, count, beganAt, deadlineAt, resolve, reject, settled: false });
      this.#flushLater();
    });
  }

  /** Returns true if calls are pending or items are in flight. */
  get busy(): boolean {
    return this.#calls.count > 0 || this.#items.size > 0;
  }

  // ── notifications from other components ─────────────────────────────────────────────────────

  /** Called when this node has applied entries up to `index`; `items` are their outcomes. */
  applied(items: readonly AppliedBatchItem[], index: number): void {
    this.leaderBatch.applied(index);
    for (const { session, sequence, outcome } of items) {
      const item = this.#items.find(session, sequence);
      if (item !== undefined) this.#settle(item, outcome);
    }
  }

  /**
   * Called after a snapshot was installed. Its entries are not applied individually, so the outcomes of pending items
   * are looked up in the store.
   */
  installed(): void {
    const { store } = this.#parts;
    for (const item of this.#items.all()) {
      if (item.sequence === 0) {
        // No sequence number is that high, so `unknown` can only mean that the session does not exist.
        const isOpen = store.outcomeOf(item.session, Number.MAX_SAFE_INTEGER)?.type !== 'unknown';
        if (isOpen) this.#settle(item, { type: 'done', results: [] });
        continue;
      }
      const outcome = store.outcomeOf(item.session, item.sequence);
      if (outcome?.type === 'unknown') {
        this.#items.remove(item);
        // If the item was ever sent without a definite rejection, its outcome is uncertain: it may have been executed
        // before the session was discarded.
        this.#sessionLost(item, item.uncertainAttempts > 0);
      } else if (outcome !== undefined) this.#settle(item, outcome);
    }
  }

  /**
   * Called when this node has become leader and has not sent its first entry yet. Waiting writes go out with that
   * entry, which saves a round trip. Large writes are left out, because they would delay it, and with it all earlier
   * uncommitted entries.
   */
  elected(): void {
    if (this.#calls.bytes > limits.NEW_LEADER_FIRST_BATCH_BYTES_MAX) return;
    this.leaderChanged();
    if (this.#stopped === undefined) this.#flush();
    this.leaderBatch.flush();
  }

  /** Resends the batch items that were sent to the old leader to the new leader. */
  leaderChanged(): void {
    if (this.#parts.raft.role !== 'leader') this.leaderBatch.reset();
    const { leader } = this.#parts.consensus;
    for (const item of this.#items.all()) {
      if (item.progress.state === 'unsent') item.progress.notBefore = 0;
      else if (leader === undefined || item.progress.term !== leader.term || item.progress.leader !== leader.id) {
        item.progress = { state: 'unsent', notBefore: 0 };
      }
    }
    this.#flushLater();
  }

  /** Checks deadlines and due retries. Called every few ms. */
  tick(): void {
    const { clock, consensus } = this.#parts;
    const now = clock.monotonicMs();
    const isOver = ({ beganAt, deadlineAt }: ProposeCall): boolean =>
      deadlineAt <= now || consensus.leaderWait.isOver(beganAt, now);
    for (const call of this.#waiting) if (isOver(call)) this.#expire(call, false);
    this.#waiting = this.#waiting.filter(({ settled }) => !settled);
    let isDue = false;
    for (const item of this.#items.all()) {
      const mark = item.progress.state === 'sent' ? item.progress.busyLink : undefined;
      if (mark !== undefined && mark.untilMs <= now && !this.#waitsBehindEntries(item, mark.receivedBytes))
        item.progress = { state: 'unsent', notBefore: 0 };
      for (const call of item.calls) if (isOver(call) && !call.settled) this.#expire(call, item.uncertainAttempts > 0);
      if (item.sequence !== 0 && item.calls.every(({ settled }) => settled)) this.#items.remove(item);
      else if (item.uncertainAttempts === 0 && item.calls.some(({ settled }) => settled))
        this.#items.leaveOutSettled(item);
      else if (item.progress.state === 'unsent' && item.progress.notBefore <= now) isDue = true;
    }
    if (isDue || this.#waiting.length > 0) this.#flushLater();
  }

  /** Stops proposing and fails all pending calls. An item that may be in a log fails with an unknown outcome. */
  stop(fault: KontikiError): void {
    this.#stopped = fault;
    for (const call of this.#waiting) this.#calls.fail(call, fault);
    this.#waiting = [];
    for (const item of this.#items.all()) {
      const error = item.uncertainAttempts > 0 ? unknownOutcomeError('this replica stopped') : fault;
      for (const call of item.calls) if (!call.settled) this.#calls.fail(call, error);
      this.#items.remove(item);
    }
  }

  // ── rejecting calls ─────────────────────────────────────────────────────────────────────────

  #refusalOf(body: Uint8Array, count: number): KontikiError | undefined {
    const { stalled } = this.#parts.state;
    if (stalled !== undefined)
      return new KontikiError('REPLICA_NOT_READY', `not proposed: ${stalled}; ask another node`, 'elsewhere');
    return this.#calls.refusalOf(body, count);
  }

  #refusalOfVersion(version: StoreCommandVersion): KontikiError | undefined {
    const { commandVersion } = this.#parts.store;
    if (version <= commandVersion) return undefined;
    const message =
      `a proposal needs command version ${version}, the cluster is at ${commandVersion}: ` +
      'not all of its members run a release that supports it';
    return new KontikiError('REPLICA_VERSION', message, 'later');
  }

  // ── sending items to the leader ─────────────────────────────────────────────────────────────

  #flushLater(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.#parts.clock.endOfTurn(() => {
      this.#isFlushDue = false;
      if (this.#stopped === undefined) this.#flush();
    });
  }

  /** Combines the waiting calls into items, and sends all items that are due. */
  #flush(): void {
    if (this.#session === undefined && this.#waiting.length > 0) {
      this.#session = { id: this.#parts.random.uuid(), isOpen: false };
      this.#items.openSession(this.#session.id);
    }
    if (this.#session?.isOpen === true) this.#joinCalls(this.#session.id);
    const { leader } = this.#parts.consensus;
    if (leader === undefined) return;
    const now = this.#parts.clock.monotonicMs();
    if (this.#forwards.term !== leader.term)
      this.#forwards = { term: leader.term, window: new ForwardWindow(), isFull: false };
    const forwards = this.#forwards;
    const window = leader.id === this.#parts.self ? undefined : forwards.window;
    forwards.isFull = false;
    const due: InFlightBatchItem[] = [];
    for (const item of this.#items.all()) {
      if (item.progress.state !== 'unsent' || item.progress.notBefore > now) continue;
      if (item.uncertainAttempts === 0 && this.#endOutdated(item)) continue;
      if (window?.hasRoomFor(item.bytes.length) === false) {
        forwards.isFull = true;
        continue;
      }
      window?.sent(item.bytes.length);
      item.progress = { state: 'sent', leader: leader.id, term: leader.term };
      item.uncertainAttempts++;
      due.push(item);
    }
    for (const group of groupBatchItemsIntoMessages(due)) void this.#send(leader.id, group, window);
  }

  /**
   * Combines waiting calls into items, keeping command versions separate. The leader may reject the higher version for
   * a while, along with everything in the same item.
   */
  #joinCalls(session: string): void {
    if (this.#waiting.length === 0 || !this.#items.hasRoom()) return;
    const held = new Set(this.#items.heldBack(this.#waiting));
    const due = held.size === 0 ? this.#waiting : this.#waiting.filter((call) => !held.has(call));
    const version = due[0]?.version;
    const others = due.filter((call) => call.version !== version);
    const same = others.length === 0 ? due : due.filter((call) => call.version === version);
    const left = this.#items.join(session, same);
    // Alternate the order of the command versions, so that the calls that came last this time come first next time.
    this.#waiting = [...this.#items.join(session, others), ...left, ...held];
  }

  /**
   * Fails an item whose command version is no longer allowed. The cluster's version may have been lowered since the
   * call, and the leader would reject the item until its deadline.
   */
  #endOutdated(item: InFlightBatchItem): boolean {
    const refusal = this.#refusalOfVersion(item.version);
    if (refusal === undefined) return false;
    this.#items.remove(item);
    for (const call of item.calls) if (!call.settled) this.#calls.fail(call, refusal);
    return true;
  }

  async #send(leader: NodeId, items: InFlightBatchItem[], window: ForwardWindow | undefined): Promise<void> {
    const attempt = items.map((item) => item.progress);
    const receivedBytes = this.#parts.consensus.receivedEntryBytes;
    const bytes = items.reduce((sum, item) => sum + item.bytes.length, 0);
    const sentMs = this.#parts.clock.monotonicMs();
    try {
      await this.#handOver(leader, buildProposalMessage(items), bytes);
      window?.ended(bytes, this.#parts.clock.monotonicMs() - sentMs);
      if (this.#forwards.isFull) this.#flushLater();
      for (const [at, item] of items.entries()) {
        // A leader change may have started another attempt in the meantime, which is settled by its own reply.
        if (item.progress === attempt[at] && item.progress.state === 'sent') item.progress.state = 'accepted';
      }
    } catch (error) {
      window?.ended(bytes, Infinity);
      // The item is resent whether it was definitely rejected or not. Only the error reported at the deadline differs.
      const isCertain = isKontikiError(error) && CERTAIN_REFUSALS.has(error.code);
      const notBefore = this.#parts.clock.monotonicMs() + limits.REPLICA_RETRY_DELAY_MS;
      for (const [at, item] of items.entries()) {
        if (isCertain) item.uncertainAttempts--;
        if (item.progress !== attempt[at]) continue;
        if (!isKontikiError(error, 'WIRE_TIMEOUT') || !this.#waitsBehindEntries(item, receivedBytes))
          item.progress = { state: 'unsent', notBefore };
      }
    }
  }

  /**
   * Returns true, and marks the item, if many entries have come since `receivedBytes`. The link then works, and the leader's
   * answer waits behind them. A copy of the item would go into the log too, and so keep the link full after any surge.
   */
  #waitsBehindEntries({ progress, calls }: InFlightBatchItem, receivedBytes: number): boolean {
    const { clock, consensus } = this.#parts;
    const isBusy = consensus.receivedEntryBytes - receivedBytes >= limits.BUSY_LINK_BYTES;
    // The item that opens a session has no deadline that would end its wait.
    if (!isBusy || progress.state !== 'sent' || calls.length === 0) return false;
    const untilMs = clock.monotonicMs() + limits.PROPOSAL_FORWARD_TIMEOUT_MS;
    progress.busyLink = { untilMs, receivedBytes: consensus.receivedEntryBytes };
    return true;
  }

  /** Resolves when the items are in the leader's log, which does not guarantee that they will be committed. */
  async #handOver(leader: NodeId, message: ProposalMessage, bytes: number): Promise<void> {
    const { self, peers } = this.#parts;
    if (leader === self) return await this.leaderBatch.accept(self, message);
    // In whole timeouts, so that a small message changes nothing.
    const timeouts = Math.floor(bytes / limits.SLOWEST_LINK_BYTES_PER_MS / limits.PROPOSAL_FORWARD_TIMEOUT_MS);
    await peers.request(leader, RAFT_PROPOSE_RPC, message, {
      timeoutMs: (1 + timeouts) * limits.PROPOSAL_FORWARD_TIMEOUT_MS,
    });
  }

  // ── settling items with their outcomes ──────────────────────────────────────────────────────

  #settle(item: InFlightBatchItem, outcome: BatchItemOutcome): void {
    this.#items.remove(item);
    if (item.sequence === 0) {
      if (this.#session?.id === item.session) this.#session.isOpen = true;
      this.#flushLater();
      return;
    }
    if (outcome.type === 'done') this.#answer(item, outcome.results);
    // This log entry shows that one attempt to send the batch item was not executed, so the outcome is uncertain only
    // if there were more attempts.
    else this.#sessionLost(item, item.uncertainAttempts > 1);
    if (this.#waiting.length > 0) this.#flushLater();
  }

  #answer(item: InFlightBatchItem, results: TransactionResult[]): void {
    let from = 0;
    for (const call of item.calls) {
      const own = results.slice(from, from + call.count);
      from += call.count;
      if (!call.settled) this.#calls.answer(call, own);
    }
    assert(from === results.length, '% results for % transactions', results.length, from);
  }

  /**
   * Handles a session that the store has discarded. A new session is opened, and calls that were certainly not executed
   * are resent in it.
   */
  #sessionLost(item: InFlightBatchItem, isUncertain: boolean): void {
    if (this.#session?.id === item.session) this.#session = undefined;
    const open = item.calls.filter(({ settled }) => !settled);
    if (isUncertain) {
      for (const call of open) this.#calls.fail(call, unknownOutcomeError('the store has forgotten the session'));
      return;
    }
    this.#waiting = [...open, ...this.#waiting];
    this.#flushLater();
  }

  #expire(call: ProposeCall, isUncertain: boolean): void {
    if (isUncertain) {
      this.#calls.fail(call, unknownOutcomeError('it was not applied here before the deadline'));
      return;
    }
    const { leader } = this.#parts.consensus;
    const who = leader === undefined ? 'no leader is known' : `the leader ${leader.id} did not take it`;
    const message = `not proposed before the deadline: ${who}; try again`;
    this.#calls.fail(call, new KontikiError('REPLICA_NO_LEADER', message, 'later'));
  }
}
