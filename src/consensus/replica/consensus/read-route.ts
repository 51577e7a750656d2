/**
 * Decides which members a leader asks to confirm its reads (Ongaro thesis §6.4). A quorum is enough, so those that answered first the last
 * time are asked alone, and the others when these are late. That spares a follower the waking, and the leader its answer.
 * Safety does not rest on this: the core counts the answers, and any message may be late in Raft.
 */
import { hasQuorum } from '#src/consensus/raft/configuration.ts';
import type { Configuration, Message, NodeId } from '#src/consensus/raft/types.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import { REST_MS } from '../settings.ts';

type Heartbeat = Message & { type: 'heartbeat' };

/** The members that are asked alone have this long to answer. */
const LATE_MS = 4;
/** This often all are asked, to see who answers first now. */
const RACE_MS = 1000;
/**
 * Each member hears from its leader at least this often while there are reads: a heartbeat that was due may have gone with a
 * round of them.
 */
const SILENCE_MS = 20;

export class ReadRoute {
  readonly #clock: Clock;
  readonly #self: NodeId;
  readonly #configuration: () => Configuration;
  readonly #deliver: (to: NodeId, message: Message) => void;
  #term = 0;
  /** The newest round of the term. */
  #context = 0;
  /** The last round for which all were asked to see who is quick. */
  #race = { context: 0, atMs: 0 };
  /** Undefined until a quorum has answered that round. */
  #quickest: ReadonlySet<NodeId> | undefined;
  /** By member: the newest round that it has confirmed. */
  readonly #confirmed = new Map<NodeId, number>();
  /** By member: when a heartbeat last left for it. */
  readonly #sentMs = new Map<NodeId, number>();
  /** By member: the newest heartbeat, which has not left. */
  readonly #held = new Map<NodeId, Heartbeat>();
  /** The oldest round without a quorum for which they are held. */
  #waiting = { context: 0, sinceMs: 0 };
  #timer: Timer | undefined;

  constructor(options: {
    clock: Clock;
    self: NodeId;
    configuration: () => Configuration;
    deliver: (to: NodeId, message: Message) => void;
  }) {
    this.#clock = options.clock;
    this.#self = options.self;
    this.#configuration = options.configuration;
    this.#deliver = options.deliver;
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** The heartbeats of one turn, to all members. */
  send(heartbeats: readonly { to: NodeId; message: Heartbeat }[]): void {
    const [first] = heartbeats;
    if (first === undefined) return;
    const nowMs = this.#clock.monotonicMs();
    const asksAll = !this.#begins(first.message) || this.#races(nowMs);
    for (const { to, message } of heartbeats) {
      const isDue = nowMs - (this.#sentMs.get(to) ?? -Infinity) >= SILENCE_MS;
      if (asksAll || isDue || this.#quickest?.has(to) === true) this.#sendNow(to, message, nowMs);
      else this.#hold(to, message, nowMs);
    }
  }

  /** A member has confirmed all rounds up to `context`. */
  answered(from: NodeId, { term, context }: Message & { type: 'heartbeatReply' }): void {
    if (term !== this.#term) return;
    this.#confirmed.set(from, Math.max(context, this.#confirmed.get(from) ?? 0));
    if (this.#quickest === undefined && this.#isConfirmed(this.#race.context)) {
      const quick = [...this.#confirmed].filter(([, newest]) => newest >= this.#race.context);
      this.#quickest = new Set(quick.map(([id]) => id));
    }
    if (this.#held.size === 0 || !this.#isConfirmed(this.#waiting.context)) return;
    if (this.#isConfirmed(this.#context)) this.#held.clear();
    else this.#waiting = { context: this.#context, sinceMs: this.#clock.monotonicMs() };
  }

  /** Returns true if a round of reads begins with this heartbeat. One with the number of an older round is sent for its time, to all. */
  #begins({ term, context }: Heartbeat): boolean {
    if (term !== this.#term) {
      [this.#term, this.#context, this.#quickest] = [term, 0, undefined];
      this.#race = { context: 0, atMs: this.#clock.monotonicMs() };
      this.#confirmed.clear();
      this.#held.clear();
    }
    const isNew = context > this.#context;
    this.#context = context;
    return isNew;
  }

  /** Returns true if all are asked, to see who is quick. */
  #races(nowMs: number): boolean {
    const quickest = this.#quickest;
    if (quickest === undefined) return true;
    const isEnough = hasQuorum(this.#configuration(), (id) => id === this.#self || quickest.has(id));
    if (isEnough && nowMs - this.#race.atMs < RACE_MS) return false;
    this.#beginRace(nowMs);
    return true;
  }

  #beginRace(nowMs: number): void {
    this.#quickest = undefined;
    this.#race = { context: this.#context, atMs: nowMs };
  }

  #isConfirmed(context: number): boolean {
    return hasQuorum(this.#configuration(), (id) => id === this.#self || (this.#confirmed.get(id) ?? -1) >= context);
  }

  #sendNow(to: NodeId, message: Heartbeat, nowMs: number): void {
    this.#held.delete(to);
    this.#sentMs.set(to, nowMs);
    this.#deliver(to, message);
  }

  #hold(to: NodeId, message: Heartbeat, nowMs: number): void {
    if (this.#held.size === 0) this.#waiting = { context: message.context, sinceMs: nowMs };
    this.#held.set(to, message);
    this.#timer ??= this.#clock.after(LATE_MS, () => this.#askOthers());
  }

  /** Those that were asked alone are late. */
  #askOthers(): void {
    this.#timer = undefined;
    if (this.#held.size === 0) return;
    const nowMs = this.#clock.monotonicMs();
    const leftMs = this.#waiting.sinceMs + LATE_MS - nowMs;
    if (leftMs > 0) {
      this.#timer = this.#clock.after(Math.max(leftMs, REST_MS), () => this.#askOthers());
      return;
    }
    this.#beginRace(nowMs);
    for (const [to, message] of [...this.#held]) this.#sendNow(to, message, nowMs);
  }
}
