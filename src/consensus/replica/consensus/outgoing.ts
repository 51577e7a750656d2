/** Decides which Raft messages are sent immediately, and which wait briefly to be combined with others. */
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { NodeId, RaftMessage, RaftReady } from '#src/consensus/raft/types.ts';
import { TIMER_DELAY_MS_MIN } from '../settings.ts';
import type { ReadHeartbeatRouter } from './read-route.ts';

/** The peer channel that carries Raft messages. */
export const RAFT_CHANNEL = 'raft';
/** The longest time that a commit-index-only message is held back. */
const HOLD_MS = 2;

/**
 * Sends the core's messages. Entries go to all members in the turn that produced them, since the faster half of the
 * members determines a write's latency. Sending them to the fastest majority first and to the others 5 ms later saves a
 * third of the messages but makes no write faster. A message that carries only the commit index waits for the next
 * entries, which also carry it. Under load these follow within a millisecond, and a separate message with its response
 * would double the work of all members. Raft tolerates any message being late, so safety does not depend on this. A
 * member on which a caller waits for the index is notified immediately.
 *
 * A single client still writes more slowly than with etcd, and messages or system calls are not the cause. For one
 * write, the three processes make 14 reads, 15 writes and 3 syncs and wait 21 times; etcd's make 21, 14 and 4 and wait
 * 90 times (strace -c -f, /proc). But outside the kernel, Kontiki needs 2.0 ms of CPU time and etcd 1.1 ms. With a
 * hundred clients it needs less than 0.1 ms per write, so nearly all of it is the cost of waking a process for a
 * message. A small frame and its response cost both processes 0.05 ms over TCP, 0.1 ms over TLS and 0.2 ms as messages
 * when sent back to back, but 0.4, 0.5 and 0.8 ms when both processes have slept for 5 ms in between.
 */
export class RaftMessageSender {
  readonly #clock: Clock;
  readonly #deliver: (to: NodeId, message: RaftMessage) => void;
  readonly #heartbeats: ReadHeartbeatRouter['send'];
  /** The newest held-back message without entries, for each member. */
  readonly #held = new Map<NodeId, { message: RaftMessage; sinceMs: number }>();
  #timer: Timer | undefined;
  /** The index that a caller is waiting for, for each member. */
  readonly #awaited = new Map<NodeId, number>();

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
    this.#awaited.set(member, index);
  }

  send(messages: RaftReady['messages']): void {
    const heartbeats: Parameters<ReadHeartbeatRouter['send']>[0][number][] = [];
    for (const { to, message } of messages) {
      if (message.type === 'heartbeat') heartbeats.push({ to, message });
      else if (message.type !== 'append') this.#deliver(to, message);
      else if (message.entries.length > 0 || this.#isAwaited(to, message.commitIndex)) {
        this.#held.delete(to);
        this.#deliver(to, message);
      } else this.#hold(to, message);
    }
    if (heartbeats.length > 0) this.#heartbeats(heartbeats);
  }

  #hold(to: NodeId, message: RaftMessage): void {
    this.#held.set(to, { message, sinceMs: this.#held.get(to)?.sinceMs ?? this.#clock.monotonicMs() });
    this.#timer ??= this.#clock.after(HOLD_MS, () => this.#release());
  }

  #release(): void {
    this.#timer = undefined;
    const dueMs = this.#clock.monotonicMs() - HOLD_MS;
    let nextMs = Infinity;
    for (const [to, { message, sinceMs }] of this.#held) {
      if (sinceMs > dueMs) nextMs = Math.min(nextMs, sinceMs - dueMs);
      else {
        this.#held.delete(to);
        this.#deliver(to, message);
      }
    }
    if (nextMs < Infinity) this.#timer = this.#clock.after(Math.max(nextMs, TIMER_DELAY_MS_MIN), () => this.#release());
  }

  #isAwaited(member: NodeId, commitIndex: number): boolean {
    const index = this.#awaited.get(member);
    if (index === undefined || index > commitIndex) return false;
    this.#awaited.delete(member);
    return true;
  }
}
