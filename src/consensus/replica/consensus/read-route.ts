/**
 * Decides which members the leader asks to confirm its reads (Ongaro thesis §6.4). A quorum is enough, so only the
 * members that responded fastest last time are asked, and the others only if these are late. That saves a follower a
 * wake-up, and the leader a response to process. Safety does not depend on this: the core counts the responses, and
 * Raft tolerates any message being late.
 */
import { hasQuorum } from '#src/consensus/raft/configuration.ts';
import type { NodeId, RaftConfiguration, RaftMessage } from '#src/consensus/raft/types.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import { TIMER_DELAY_MS_MIN } from '../settings.ts';

type Heartbeat = RaftMessage & { type: 'heartbeat' };

/** How long the fastest members have to confirm a read before the remaining members are asked too. */
const LATE_MS = 4;
/** The interval at which all members are asked, to find out which are currently fastest. */
const RACE_MS = 1000;
/**
 * The longest time that a member goes without a heartbeat while there are reads, since a regular heartbeat may have
 * been merged into a ReadIndex heartbeat round.
 */
const SILENCE_MS = 20;

export class ReadHeartbeatRouter {
  readonly #clock: Clock;
  readonly #self: NodeId;
  readonly #configuration: () => RaftConfiguration;
  readonly #deliver: (to: NodeId, message: RaftMessage) => void;
  #term = 0;
  /** The number of the newest ReadIndex heartbeat round in this term. */
  #context = 0;
  /** The last heartbeat round that was sent to all members to find the fastest members. */
  #race = { context: 0, atMs: 0 };
  /**
   * The members that responded fastest to the last heartbeat round sent to all members. Undefined until a quorum has
   * responded to it.
   */
  #quickest: ReadonlySet<NodeId> | undefined;
  /** The newest ReadIndex heartbeat round that each member has confirmed. */
  readonly #confirmed = new Map<NodeId, number>();
  /** The time at which a heartbeat was last sent to each member. */
  readonly #sentMs = new Map<NodeId, number>();
  /** The newest held-back heartbeat for each member. */
  readonly #held = new Map<NodeId, Heartbeat>();
  /** The oldest unconfirmed ReadIndex round for which heartbeats are being held back. */
  #waiting = { context: 0, sinceMs: 0 };
  #timer: Timer | undefined;

  constructor(options: {
    clock: Clock;
    self: NodeId;
    configuration: () => RaftConfiguration;
    deliver: (to: NodeId, message: RaftMessage) => void;
  }) {
    this.#clock = options.clock;
    this.#self = options.self;
    this.#configuration = options.configuration;
    this.#deliver = options.deliver;
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Sends or holds back one turn's heartbeats, which the core addresses to all members. */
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

  /** Records that a member has confirmed all ReadIndex heartbeat rounds up to `context`. */
  answered(from: NodeId, { term, context }: RaftMessage & { type: 'heartbeatReply' }): void {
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

  /**
   * Returns true if this heartbeat starts a new ReadIndex round. A heartbeat with an older round's number is a regular
   * heartbeat, and goes to all members.
   */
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

  /** Returns true if this ReadIndex round is sent to all members, to find the fastest members. */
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

  /** Sends the held-back heartbeats, because the fastest members have not responded in time. */
  #askOthers(): void {
    this.#timer = undefined;
    if (this.#held.size === 0) return;
    const nowMs = this.#clock.monotonicMs();
    const leftMs = this.#waiting.sinceMs + LATE_MS - nowMs;
    if (leftMs > 0) {
      this.#timer = this.#clock.after(Math.max(leftMs, TIMER_DELAY_MS_MIN), () => this.#askOthers());
      return;
    }
    this.#beginRace(nowMs);
    for (const [to, message] of [...this.#held]) this.#sendNow(to, message, nowMs);
  }
}
