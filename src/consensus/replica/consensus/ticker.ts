/**
 * Gives the core its ticks. They are counted when something is due, not one by one, so that an idle node wakes for heartbeats
 * and deadlines only. A timer that fires late means that this process was paused, not that the others were silent. An election
 * that falls due with such a timer waits for the next timer, so that messages of the others are seen first. It waits only once:
 * on a loaded machine every timer is late, and a leader must be elected there, too.
 */
import type { Clock, Timer } from '#src/base/ports/clock.ts';

/**
 * The longest sleep, in ticks: the replica's housekeeping is done in between, mostly with a message. It is longer than a follower waits for
 * the heartbeats of a leader at rest, so that these wake it, and not its timer as well. Node wakes also for a timer that was cancelled.
 */
const SLEEP_TICKS_MAX = 50;
/** The same for a member that nobody waits for: neither a call nor another member. */
const ALONE_SLEEP_TICKS = 50;
/** The same while calls wait on this replica. */
const BUSY_SLEEP_TICKS_MAX = 2;
/** Where ticks are short, both sleeps last at least this many ms: deadlines do not come sooner. */
const SLEEP_MS = 20;
const BUSY_SLEEP_MS = 8;
/**
 * The last housekeeping before an election is this many ticks earlier: it notes when the leader made contact, which the core
 * then forgets.
 */
const BEFORE_ELECTION_TICKS = 5;
/** A message that comes this many ticks after the last housekeeping triggers the next one, and the timer is postponed. */
const HOUSEKEEPING_TICKS = 15;
/** A timer later than this is late. */
const LATE_TICKS = 2;

export class Ticker {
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
  /** The core was given the ticks up to here. */
  #tickedMs = 0;
  /** The tick with which something falls due has passed and was not given yet: the next timer gives it, unless a message puts it off. */
  #owesTick = false;
  /** A late timer has left that tick to the next timer, which gives it however late it is. */
  #hasWaited = false;
  #running = false;

  constructor(options: {
    clock: Clock;
    tickMs: number;
    untilDue: () => number;
    busy: () => boolean;
    /** Returns true if this member leads nobody but itself, so that its heartbeats reach no one. */
    alone: () => boolean;
    /** Returns true if what falls due next blames others for their silence, as an election does; a heartbeat does not. */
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

  /** To be called before an input that may put something off: the time before it counts, but nothing falls due by it. */
  catchUp(): void {
    if (this.#running) this.#advance(this.#ticksLeft() - 1);
  }

  /** To be called after anything that may have made something due sooner. */
  arm(): void {
    this.#useWakeUp();
    if (!this.#running) return;
    const dueMs = this.#tickedMs + this.#sleepTicks() * this.#tickMs;
    if (dueMs >= this.#timerAtMs) return;
    this.#timer?.cancel();
    this.#timerAtMs = dueMs;
    this.#timer = this.#clock.after(Math.max(0, dueMs - this.#clock.monotonicMs()), () => this.#wake());
  }

  /** This member is awake for something else, and uses that for its housekeeping. A timer that has more to do stays. */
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
   * Returns true if what was due has been postponed, with `ticksLeft` ticks until something is due: the tick that is owed does not
   * count then.
   */
  isPutOff(ticksLeft: number): boolean {
    return ticksLeft > 1;
  }

  /** Ticks until something is due; at least 1. */
  #ticksLeft(): number {
    const left = this.#untilDue();
    if (this.isPutOff(left)) this.#owesTick = this.#hasWaited = false;
    return left;
  }

  #advance(most: number): void {
    const nowMs = this.#clock.monotonicMs();
    // The ticks never run ahead of the clock, except by what sums of fractions lose: leases rest on them.
    const passed = Math.floor((nowMs - this.#tickedMs) / this.#tickMs + 1e-6);
    const elapsed = passed + (this.#owesTick ? 1 : 0);
    if (elapsed <= 0) return;
    const count = Math.min(elapsed, most);
    // The time beyond what is due is dropped: a paused process could not hear from the others.
    this.#tickedMs = elapsed > most ? nowMs : this.#tickedMs + passed * this.#tickMs;
    this.#owesTick = elapsed > most;
    if (count > 0) this.#pass(count);
  }
}
