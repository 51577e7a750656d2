/**
 * Decides which messages of the core leave at once, and which wait a moment to travel with others. Entries go to all members in
 * the turn that made them: the quicker half of the members decides when a write is done. A message that only carries the commit
 * index waits for the next entries, which carry the index along. Under load they follow within a millisecond, and a message of its
 * own, with its answer, would double the work of all members. Any message may be late in Raft, so nothing depends on this. A member
 * on which a caller waits for the index is notified at once.
 */
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Message, NodeId, Ready } from '#src/consensus/raft/types.ts';
import { REST_MS } from '../settings.ts';
import type { ReadRoute } from './read-route.ts';

/** The channel of the core's messages between members. */
export const RAFT_CHANNEL = 'raft';
/** A commit index waits no longer than this. */
const HOLD_MS = 2;

/**
 * Decides which messages of the core leave at once, and which wait a moment to travel with others. Entries go to all members in
 * the turn that made them: the quicker half of the members decides when a write is done. Entries that go to the quickest majority
 * first, and to the others 5 ms later, save a third of the messages and made no write faster. A message that only carries the commit
 * index waits for the next entries, which carry the index along. Under load they follow within a millisecond, and a message of its
 * own, with its answer, would double the work of all members. Any message may be late in Raft, so nothing depends on this. A member
 * on which a caller waits for the index is notified at once.
 *
 * A single client still writes more slowly than with etcd, and it is not for messages or system calls: for one write the three processes
 * make 14 reads, 15 writes and 3 syncs and wait 21 times, those of etcd make 21, 14 and 4 and wait 90 times (strace -c -f, /proc). But
 * outside the kernel ours need 2.0 ms of processor time, etcd's 1.1. With a hundred clients it is less than 0.1 ms, so nearly all of it is
 * what it costs to wake a process for a message. A small frame and its answer take both processes 0.05 ms over TCP, 0.1 over TLS and 0.2 as
 * messages when one follows the other at once, but 0.4, 0.5 and 0.8 when both have slept for 5 ms in between.
 */
export class Outgoing {
  readonly #clock: Clock;
  readonly #deliver: (to: NodeId, message: Message) => void;
  readonly #heartbeats: ReadRoute['send'];
  /** By member: the newest message without entries, which waits. */
  readonly #held = new Map<NodeId, { message: Message; sinceMs: number }>();
  #timer: Timer | undefined;
  /** By member: the index that a caller on it waits for. */
  readonly #awaited = new Map<NodeId, number>();

  constructor(options: {
    clock: Clock;
    deliver: (to: NodeId, message: Message) => void;
    heartbeats: ReadRoute['send'];
  }) {
    this.#clock = options.clock;
    this.#deliver = options.deliver;
    this.#heartbeats = options.heartbeats;
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** A caller on this member waits for the entry at `index`: the member is notified at once when the entry is committed. */
  awaits(member: NodeId, index: number): void {
    this.#awaited.set(member, index);
  }

  send(messages: Ready['messages']): void {
    const heartbeats: Parameters<ReadRoute['send']>[0][number][] = [];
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

  #hold(to: NodeId, message: Message): void {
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
    if (nextMs < Infinity) this.#timer = this.#clock.after(Math.max(nextMs, REST_MS), () => this.#release());
  }

  #isAwaited(member: NodeId, commitIndex: number): boolean {
    const index = this.#awaited.get(member);
    if (index === undefined || index > commitIndex) return false;
    this.#awaited.delete(member);
    return true;
  }
}
