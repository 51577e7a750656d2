/** Decides which Raft messages are sent immediately, and which wait briefly to be combined with others. */
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { NodeId, RaftMessage, RaftReady } from '#src/consensus/raft/types.ts';
import { TIMER_DELAY_MS_MIN } from '../settings.ts';
import type { ReadHeartbeatRouter } from './read-route.ts';

/** The peer channel that carries Raft messages. */
export const RAFT_CHANNEL = 'raft';
/**
 * The longest time that a commit index is held back, and so the most that it adds to the lag of watches on followers. It
 * is longer than the pause between two writes of kubectl or Helm.
 */
export const COMMIT_HOLD_MS = 5;

/**
 * Sends the core's messages. Entries go to all members in the turn that produced them, since the faster half of the
 * members determines a write's latency. A message that carries only the commit index waits for the next entries, which
 * also carry it: with a single client, most of a follower's work is waking up for a message. Raft tolerates any message
 * being late, so safety does not depend on this. A member on which a write or a read waits for the index is notified
 * immediately.
 */
export class RaftMessageSender {
  readonly #clock: Clock;
  readonly #deliver: (to: NodeId, message: RaftMessage) => void;
  readonly #heartbeats: ReadHeartbeatRouter['send'];
  /** The newest held-back commit-only append, for each member. */
  readonly #held = new Map<NodeId, { message: RaftMessage; sinceMs: number }>();
  #timer: Timer | undefined;
  /** The first and the last index that callers are waiting for, for each member. */
  readonly #awaited = new Map<NodeId, { first: number; last: number }>();

  constructor(options: {
    clock: Clock;
    deliver: (to: NodeId, message: RaftMessage) => void;
    heartbeats: ReadHeartbeatRouter['send'];
  }) {
    this.#clock = options.clock;
    this.#deliver = options.deliver;
    this.#heartbeats = options.heartbeats;
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /**
   * Records that a caller on the given member is waiting for the entry at `index`, so that the member is notified as
   * soon as it is committed.
   */
  awaits(member: NodeId, index: number): void {
    this.#awaited.set(member, { first: Math.min(index, this.#awaited.get(member)?.first ?? index), last: index });
  }

  send(messages: RaftReady['messages']): void {
    const heartbeats: Parameters<ReadHeartbeatRouter['send']>[0][number][] = [];
    for (const { to, message } of messages) {
      if (message.type === 'heartbeat') heartbeats.push({ to, message });
      else if (message.type !== 'append') this.#deliver(to, message);
      else if (this.#endsWait(to, message.commitIndex) || message.commitOnly !== true) {
        this.#held.delete(to);
        this.#deliver(to, message);
      } else this.#hold(to, message);
    }
    for (const { to, message } of messages) if (message.type === 'readIndexReply') this.#sendHeld(to);
    if (heartbeats.length > 0) this.#heartbeats(heartbeats);
  }

  #hold(to: NodeId, message: RaftMessage): void {
    this.#held.set(to, { message, sinceMs: this.#held.get(to)?.sinceMs ?? this.#clock.monotonicMs() });
    this.#timer ??= this.#clock.after(COMMIT_HOLD_MS, () => this.#release());
  }

  #release(): void {
    this.#timer = undefined;
    const dueMs = this.#clock.monotonicMs() - COMMIT_HOLD_MS;
    let nextMs = Infinity;
    for (const [to, { sinceMs }] of this.#held) {
      if (sinceMs > dueMs) nextMs = Math.min(nextMs, sinceMs - dueMs);
      else this.#sendHeld(to);
    }
    if (nextMs < Infinity) this.#timer = this.#clock.after(Math.max(nextMs, TIMER_DELAY_MS_MIN), () => this.#release());
  }

  #sendHeld(to: NodeId): void {
    const held = this.#held.get(to);
    this.#held.delete(to);
    if (held !== undefined) this.#deliver(to, held.message);
  }

  /** Returns true if a caller on the member may be waiting for this commit index, which must then be sent. */
  #endsWait(member: NodeId, commitIndex: number): boolean {
    const awaited = this.#awaited.get(member);
    if (awaited === undefined || commitIndex < awaited.first) return false;
    if (commitIndex >= awaited.last) this.#awaited.delete(member);
    else awaited.first = commitIndex + 1;
    return true;
  }
}
