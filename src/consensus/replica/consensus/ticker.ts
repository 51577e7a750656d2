/**
 * Supplies ticks to the Raft core. Ticks are delivered in batches when something is due, so that an idle node wakes
 * only for heartbeats and deadlines.
 *
 * A timer that fires late means that this process was paused, not that the other members were silent. Their messages
 * may already be waiting in the socket, and starting an election first would needlessly give up a healthy leader. So an
 * election that falls due on a late timer is postponed to the next timer. It is postponed only once, because on a
 * loaded machine every timer is late, and a leader must still be elected there (docs/developers/raft-traps.md A3.26).
 */
import type { Clock, Timer } from '#src/base/ports/clock.ts';

/**
 * The longest sleep, in ticks. Housekeeping happens in between, usually when a message arrives. The sleep is longer
 * than an idle leader's heartbeat interval, so that a follower is woken by the heartbeats and not also by its timer.
 * Node.js wakes up even for a cancelled timer.
 */
const SLEEP_TICKS_MAX = 50;
/** The longest sleep of a member on which no call and no other member is waiting. */
const ALONE_SLEEP_TICKS = 50;
/** The longest sleep while calls are waiting on this replica. */
const BUSY_SLEEP_TICKS_MAX = 2;
/** The minimum durations of the idle and the busy sleep when ticks are short. No deadline needs finer resolution. */
const SLEEP_MS = 20;
const BUSY_SLEEP_MS = 8;
/**
 * The timer also fires this many ticks before an election is due, so that housekeeping records the time of the leader's
 * last contact before the core forgets it.
 */
const BEFORE_ELECTION_TICKS = 5;
/**
 * A message that arrives this many ticks after the last housekeeping triggers the next one, and the timer is postponed.
 */
const HOUSEKEEPING_TICKS = 15;
/** A timer that is delayed by more than this many ticks counts as late. */
const LATE_TICKS = 2;

export class RaftTicker {
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #untilDue: () => number;
  readonly #busy: () => boolean;
  readonly #alone: () => boolean;
  readonly #judges: () => boolean;
  readonly #pass: (count: number) => void;
  /** Called after each wake-up. */
  readonly #woke: () => void;
  #timer: Timer | undefined;
  #timerAtMs = Infinity;
  /** When the last housekeeping was done. */
  #wokeMs = 0;
  /** The time up to which the core has been given ticks. */
  #tickedMs = 0;
  /**
   * True if the tick that triggers a deadline has passed but was withheld. The next timer delivers it, unless a message
   * postpones the deadline.
   */
  #owesTick = false;
  /**
   * True if a late timer has already deferred the tick that triggers a deadline. The next timer then delivers that
   * tick, however late it is.
   */
  #hasWaited = false;
  #running = false;

  constructor(options: {
    clock: Clock;
    tickMs: number;
    untilDue: () => number;
    busy: () => boolean;
    /** Returns true if this member is a leader without other members, so that its heartbeats reach no one. */
    alone: () => boolean;
    /**
     * Returns true if the next deadline is a failure-detection timeout, such as the election timeout, rather than a
     * heartbeat.
     */
    judges: () => boolean;
    pass: (count: number) => void;
    woke: () => void;
  }) {
    this.#clock = options.clock;
    this.#tickMs = options.tickMs;
    this.#untilDue = options.untilDue;
    this.#busy = options.busy;
    this.#alone = options.alone;
    this.#judges = options.judges;
    this.#pass = options.pass;
    this.#woke = options.woke;
  }

  start(): void {
    this.#running = true;
    this.#tickedMs = this.#wokeMs = this.#clock.monotonicMs();
    this.arm();
  }

  stop(): void {
    this.#running = false;
    this.#timer?.cancel();
  }

  /** The monotonic time at which the core's next timer is due, and the length of a tick. */
  get deadline(): { dueMs: number; tickMs: number } {
    return { dueMs: this.#tickedMs + this.#untilDue() * this.#tickMs, tickMs: this.#tickMs };
  }

  /** Delivers the elapsed ticks without triggering a deadline. Call it before an input that may postpone a deadline. */
  catchUp(): void {
    if (this.#running) this.#advance(this.#ticksLeft() - 1);
  }

  /** Reschedules the timer. Call it after anything that may have moved a deadline earlier. */
  arm(): void {
    this.#useWakeUp();
    if (!this.#running) return;
    const dueMs = this.#tickedMs + this.#sleepTicks() * this.#tickMs;
    if (dueMs >= this.#timerAtMs) return;
    this.#timer?.cancel();
    this.#timerAtMs = dueMs;
    this.#timer = this.#clock.after(Math.max(0, dueMs - this.#clock.monotonicMs()), () => this.#wake());
  }

  /**
   * Runs housekeeping early, while the member is awake anyway, and cancels the timer to save a wake-up. Does nothing if
   * the timer is already due, a tick is withheld, or calls are waiting.
   */
  #useWakeUp(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#wokeMs < HOUSEKEEPING_TICKS * this.#tickMs || nowMs >= this.#timerAtMs) return;
    if (!this.#running || this.#owesTick || this.#busy()) return;
    this.#timer?.cancel();
    this.#timerAtMs = Infinity;
    this.#wokeMs = nowMs;
    this.#woke();
  }

  #sleepTicks(): number {
    if (this.#busy())
      return Math.min(this.#untilDue(), Math.max(BUSY_SLEEP_TICKS_MAX, Math.floor(BUSY_SLEEP_MS / this.#tickMs)));
    if (this.#alone()) return ALONE_SLEEP_TICKS;
    const due = this.#untilDue();
    const first = this.#judges() && due > BEFORE_ELECTION_TICKS ? due - BEFORE_ELECTION_TICKS : due;
    return Math.min(first, Math.max(SLEEP_TICKS_MAX, Math.floor(SLEEP_MS / this.#tickMs)));
  }

  #wake(): void {
    this.#wokeMs = this.#clock.monotonicMs();
    const lateMs = this.#wokeMs - this.#timerAtMs;
    this.#timerAtMs = Infinity;
    if (!this.#running) return;
    const left = this.#ticksLeft();
    const waits = lateMs > LATE_TICKS * this.#tickMs && this.#judges() && !this.#hasWaited;
    this.#advance(waits ? left - 1 : left);
    this.#hasWaited = waits && this.#owesTick;
    this.#woke();
    this.arm();
  }

  /**
   * Returns true if the deadline has been postponed, given `ticksLeft` until the next deadline. The withheld tick is
   * then discarded.
   */
  isPutOff(ticksLeft: number): boolean {
    return ticksLeft > 1;
  }

  /** Returns the ticks until the next deadline, at least 1. */
  #ticksLeft(): number {
    const left = this.#untilDue();
    if (this.isPutOff(left)) this.#owesTick = this.#hasWaited = false;
    return left;
  }

  #advance(most: number): void {
    const nowMs = this.#clock.monotonicMs();
    // Ticks never run ahead of the clock, apart from floating-point rounding, because leases depend on them.
    const passed = Math.floor((nowMs - this.#tickedMs) / this.#tickMs + 1e-6);
    const elapsed = passed + (this.#owesTick ? 1 : 0);
    if (elapsed <= 0) return;
    const count = Math.min(elapsed, most);
    // Discard the time beyond the deadline, because a paused process could not have received messages during it.
    this.#tickedMs = elapsed > most ? nowMs : this.#tickedMs + passed * this.#tickMs;
    this.#owesTick = elapsed > most;
    if (count > 0) this.#pass(count);
  }
}
