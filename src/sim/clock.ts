/**
 * Virtual time: one event queue for the whole simulated world, and a Clock per node that adds the node's own offset and
 * drift.
 * Owns: the order of all events. Two events never run at once, and events due at the same moment run in the order in
 * which they were scheduled, so a seed determines one history.
 * Imports: ports, base.
 *
 * The caller loops: call `world.runNext()`, let all promises settle, repeat. The caller settles the promises because
 * only it has a way to yield to them (test/support/virtual.ts).
 */
import { assert } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';

/** The wall-clock time at which every simulated run begins: 2026-01-01T00:00:00Z. */
export const simEpochMs = Date.UTC(2026, 0, 1);

/** The shortest wait of a timer: one nanosecond. Real timers also have a minimum. */
const timerMsMin = 1e-6;
const doNothing = (): void => undefined;

export interface SimWorld {
  /** The wall clock's time at the start of the run. */
  readonly epochMs: number;
  /** Milliseconds of virtual time since the start of the run. */
  nowMs(): number;
  /** Advances time to the next event and runs it. Returns false if no event is left. */
  runNext(): boolean;
  /** Returns the time at which the next event is due; undefined if there is none. */
  nextDueMs(): number | undefined;
  /** Returns the number of pending events, excluding cancelled ones. */
  size(): number;
  /**
   * Returns true if the current event-loop turn still has end-of-turn work pending, which runs before any other event.
   */
  inTurn(): boolean;
  /** The number of node timers that have fired so far. */
  readonly timersFired: number;
  /** Schedules an event that belongs to no node, for the network, faults and workloads. */
  after(delayMs: number, fire: () => void): Timer;
  /** Creates a node's clock. By default it has no offset and no drift, and its monotonic time starts at 0 now. */
  clock(options?: SimNodeClockOptions): SimNodeClock;
}

export interface SimNodeClockOptions {
  /** The offset added to the wall clock. */
  wallOffsetMs?: number;
  /**
   * How much faster than world time the node's wall and monotonic clocks run, in parts per million; must be above
   * -1,000,000.
   */
  driftPpm?: number;
}

export interface SimNodeClock extends Clock {
  /** Moves the wall clock, as an operator or NTP does. Monotonic time and timers are unaffected. */
  jumpWall(byMs: number): void;
  /** Changes the drift of the node's wall and monotonic clocks. Timers that are already set keep their due time. */
  setDrift(driftPpm: number): void;
  /** Stops monotonic time and the timers. The network and the disk keep running. */
  freeze(): void;
  readonly isFrozen: boolean;
  /** Makes the process stall for `ms` in the middle of an event-loop turn, after `looks` more reads of the clock. */
  stallAfter(looks: number, ms: number): void;
  /**
   * Returns the monotonic time for invariant checkers, ignoring any stall in the current event-loop turn. This read
   * costs no virtual time and triggers no stall.
   */
  turnMs(): number;
  /**
   * Adds background work before each event-loop turn of the process, for the duration that `draw` returns. Events that
   * become due meanwhile run afterwards, in order. Pass undefined to remove the load.
   */
  load(draw: (() => number) | undefined): void;
  readonly loaded: boolean;
  /**
   * Makes the node's own work take time: each read of the clock costs the time that `costMs` returns. Code reads the
   * clock about once for each object, write or message that it handles, so the cost is proportional to the work and is
   * the same on every machine. Events that become due meanwhile wait, in order. Pass undefined to stop charging.
   */
  charge(costMs: (() => number) | undefined): void;
  busyMs(): number;
  /** Unfreezes the clock. Time resumes where it stopped, and timers that became due meanwhile fire now. */
  thaw(): void;
  /** Runs work of a disk or another part of the machine after `delayMs` of world time. */
  outside(delayMs: number, fire: () => void): void;
  /** Suspends all events of this node, as SIGSTOP does. Time keeps advancing. */
  pause(): void;
  /** Ends a pause, and runs the events that became due during it, in order. */
  resume(): void;
  readonly paused: boolean;
  /** Marks the node as crashed, so that none of its timers ever runs. */
  revoke(): void;
  /** Delivers an external event to the node: immediately, after its pause, or never if it has crashed. */
  run(fire: () => void): void;
  readonly revoked: boolean;
}

/** Creates an empty world at time 0. */
export function createSimWorld(epochMs = simEpochMs): SimWorld {
  return new VirtualWorld(epochMs);
}

class VirtualWorld implements SimWorld {
  #nowMs = 0;
  #sequence = 0;
  #cancelled = 0;
  readonly #events: Event[] = [];
  /** Work for the end of the present turn, which runs before every other event. */
  #endOfTurn: Event[] = [];
  /** The index of the next event in `#endOfTurn`. */
  #endOfTurnAt = 0;
  timersFired = 0;
  readonly epochMs: number;

  constructor(epochMs = simEpochMs) {
    this.epochMs = epochMs;
  }

  nowMs(): number {
    return this.#nowMs;
  }

  size(): number {
    return this.#events.length + this.#endOfTurn.length - this.#endOfTurnAt - this.#cancelled;
  }

  nextDueMs(): number | undefined {
    this.#dropCancelled();
    return this.inTurn() ? this.#nowMs : this.#events[0]?.dueMs;
  }

  inTurn(): boolean {
    return this.#endOfTurnAt < this.#endOfTurn.length;
  }

  runNext(): boolean {
    this.#dropCancelled();
    const event = this.#nextOfTurn() ?? popEvent(this.#events);
    if (event === undefined) return false;
    assert(event.dueMs >= this.#nowMs, 'an event is due before now');
    this.#nowMs = event.dueMs;
    event.queued = false;
    if (event.clock === undefined) event.run();
    else event.clock.take(event);
    return true;
  }

  after(delayMs: number, fire: () => void): Timer {
    return this.at(delayMs, fire, undefined);
  }

  at(delayMs: number, fire: () => void, clock: VirtualClock | undefined): Event {
    const event = this.#event(this.#nowMs + Math.max(0, delayMs), fire, clock);
    pushEvent(this.#events, event);
    return event;
  }

  endOfTurn(fire: () => void, clock: VirtualClock): void {
    const event = this.#event(this.#nowMs, fire, clock);
    event.isNext = true;
    this.#endOfTurn.push(event);
  }

  clock(options: SimNodeClockOptions = {}): SimNodeClock {
    return new VirtualClock(this, options);
  }

  /**
   * Drops the callbacks of a crashed node's timers, which would keep its whole process in memory until they are due. The
   * events themselves stay, because saved runs count them.
   */
  release(clock: VirtualClock): void {
    for (const event of this.#events) if (event.clock === clock && event.fire !== undefined) event.fire = doNothing;
  }

  noteCancelled(): void {
    this.#cancelled += 1;
  }

  #event(dueMs: number, fire: () => void, clock: VirtualClock | undefined): Event {
    this.#sequence += 1;
    return new Event(this, { dueMs, sequence: this.#sequence }, fire, clock);
  }

  #nextOfTurn(): Event | undefined {
    const event = this.#endOfTurn[this.#endOfTurnAt];
    if (event === undefined) return undefined;
    this.#endOfTurnAt += 1;
    if (this.#endOfTurnAt === this.#endOfTurn.length) {
      this.#endOfTurn = [];
      this.#endOfTurnAt = 0;
    }
    return event;
  }

  /** Cancelled events must not advance time, or the run would depend on timers that nothing waits for. */
  #dropCancelled(): void {
    while (this.#events.length > 0 && this.#events[0]?.fire === undefined) {
      popEvent(this.#events);
      this.#cancelled -= 1;
    }
  }
}

class VirtualClock implements SimNodeClock {
  readonly #world: VirtualWorld;
  /** The world time at which this clock's monotonic time was `#baseMs`. Since then the clock has run at `#rate`. */
  #sinceMs: number;
  #baseMs = 0;
  #rate: number;
  #wallOffsetMs: number;
  #revoked = false;
  /** Set during a pause: events that became due meanwhile. */
  #held: (() => void)[] | undefined;
  /** This clock never stops, except through `freeze`, which is not used in runs with leases. */
  readonly neverStops = true;
  /** The number of reads of the clock until the process stalls. */
  #stall: { looks: number; ms: number } | undefined;
  /** The length of the stall in the present turn. */
  #stalledMs = 0;
  /** Draws the duration of the background work before a turn. */
  #load: (() => number) | undefined;
  /** The events that became due during background work; undefined when there is no such work. */
  #behind: Event[] | undefined;
  #costMs: (() => number) | undefined;
  /** The world time at which the node's simulated CPU work so far ends. */
  #workEndsMs = 0;
  /** The events that wait for the node's simulated CPU work to end. */
  readonly #backlog: Event[] = [];
  #busyMs = 0;
  /** Set while the clock is frozen: timers that became due meanwhile. */
  #frozen: Event[] | undefined;

  constructor(world: VirtualWorld, options: SimNodeClockOptions) {
    this.#world = world;
    this.#sinceMs = world.nowMs();
    this.#rate = 1 + (options.driftPpm ?? 0) / 1e6;
    this.#wallOffsetMs = world.epochMs + this.#sinceMs + (options.wallOffsetMs ?? 0);
    assert(this.#rate > 0, `a drift of ${options.driftPpm} ppm would run time backwards`);
  }

  get revoked(): boolean {
    return this.#revoked;
  }

  get loaded(): boolean {
    return this.#load !== undefined;
  }

  get paused(): boolean {
    return this.#held !== undefined;
  }

  monotonicMs(): number {
    if (this.#stall !== undefined) {
      this.#stall.looks -= 1;
      if (this.#stall.looks <= 0) this.#standStill(this.#stall.ms);
    }
    if (this.#costMs !== undefined) {
      const costMs = this.#costMs();
      this.#workEndsMs = this.#nowMs + costMs;
      this.#busyMs += costMs;
    }
    return this.#readMs();
  }

  #readMs(): number {
    if (this.#frozen !== undefined) return this.#baseMs;
    return this.#baseMs + (this.#nowMs - this.#sinceMs) * this.#rate;
  }

  turnMs(): number {
    return this.#readMs() - this.#stalledMs;
  }

  busyMs(): number {
    return this.#busyMs;
  }

  /** The world time as seen by this node. Within a turn, the node is ahead by the work charged in that turn. */
  get #nowMs(): number {
    return Math.max(this.#world.nowMs(), this.#workEndsMs);
  }

  get #aheadMs(): number {
    return this.#nowMs - this.#world.nowMs();
  }

  /** Returns whole milliseconds, like the real wall clock. */
  wallMs(): number {
    return Math.floor(this.#wallOffsetMs + this.monotonicMs());
  }

  after(delayMs: number, fire: () => void): Timer {
    // A minimum wait applies, because a remaining wait could round to zero, and a timer that is set again for it would
    // never reach its due time.
    const waitMs = delayMs > 0 ? Math.max(timerMsMin, delayMs / this.#rate) : 0;
    const event = this.#world.at(this.#aheadMs + waitMs, fire, this);
    event.isTimer = true;
    return event;
  }

  outside(delayMs: number, fire: () => void): void {
    this.#world.at(this.#aheadMs + delayMs, () => this.run(fire), undefined);
  }

  soon(fire: () => void): void {
    this.#world.at(this.#aheadMs, fire, this);
  }

  endOfTurn(fire: () => void): void {
    this.#world.endOfTurn(fire, this);
  }

  jumpWall(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }

  setDrift(driftPpm: number): void {
    this.#rebase();
    this.#rate = 1 + driftPpm / 1e6;
  }

  get isFrozen(): boolean {
    return this.#frozen !== undefined;
  }

  freeze(): void {
    this.#rebase();
    this.#frozen ??= [];
  }

  thaw(): void {
    const frozen = this.#frozen ?? [];
    this.#rebase();
    this.#frozen = undefined;
    for (const event of frozen) this.soon(() => event.run());
  }

  load(draw: (() => number) | undefined): void {
    this.#load = draw;
  }

  charge(costMs: (() => number) | undefined): void {
    this.#costMs = costMs;
  }

  stallAfter(looks: number, ms: number): void {
    this.#stall = { looks, ms };
  }

  /**
   * Lets time pass in the middle of a turn. The rest of the turn runs at the later time, and the world sees the delay
   * only afterwards.
   */
  #standStill(ms: number): void {
    this.#stall = undefined;
    if (this.#frozen !== undefined || this.#held !== undefined) return;
    this.#rebase();
    this.#stalledMs = ms * this.#rate;
    this.#baseMs += this.#stalledMs;
    this.freeze();
    this.pause();
    this.#world.at(
      ms,
      () => {
        this.#stalledMs = 0;
        if (this.#revoked) return;
        this.thaw();
        this.resume();
      },
      undefined,
    );
  }

  pause(): void {
    this.#held ??= [];
  }

  resume(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const fire of held) this.soon(fire);
  }

  revoke(): void {
    this.#revoked = true;
    this.#world.release(this);
    this.#costMs = undefined;
    this.#held = undefined;
    this.#frozen = undefined;
  }

  run(fire: () => void): void {
    if (this.#revoked) return;
    if (this.#held !== undefined) this.#held.push(fire);
    else if (this.#load === undefined && this.#behind === undefined && !this.#isWorking) fire();
    else this.#world.at(0, fire, this);
  }

  /** Accepts a due event of this node. The event can still be cancelled while it is held back. */
  take(event: Event): void {
    if (this.#aheadMs === 0 && (event.isNext || this.#backlog.length === 0)) this.#takeNow(event);
    else if (this.#backlog.push(event) === 1) this.#drainLater();
  }

  get #isWorking(): boolean {
    return this.#aheadMs > 0 || this.#backlog.length > 0;
  }

  /** Runs the backlog one event at a time, because the work of each event delays the next. */
  #drainLater(): void {
    const drain = (): void => {
      const event = this.#aheadMs > 0 ? undefined : this.#backlog.shift();
      if (this.#backlog.length > 0) this.#drainLater();
      if (event !== undefined) this.#takeNow(event);
    };
    this.#world.at(this.#aheadMs > 0 ? Math.max(timerMsMin, this.#aheadMs) : 0, drain, undefined);
  }

  #takeNow(event: Event): void {
    if (this.#revoked) return;
    if (this.#held !== undefined) this.#held.push(() => event.run());
    else if (this.#frozen !== undefined && event.isTimer) this.#frozen.push(event);
    else if (!event.isNext && (this.#load !== undefined || this.#behind !== undefined)) this.#putBehind(event);
    else {
      if (event.isTimer) this.#world.timersFired += 1;
      event.run();
    }
  }

  #putBehind(event: Event): void {
    if (this.#behind !== undefined) {
      this.#behind.push(event);
      return;
    }
    this.#behind = [event];
    const workMs = this.#load?.() ?? 0;
    const endOfWork = (): void => {
      this.#busyMs += workMs;
      const behind = this.#behind ?? [];
      this.#behind = undefined;
      for (const one of behind) {
        const turn = this.#world.at(0, () => one.run(), this);
        turn.isTimer = one.isTimer;
        turn.isNext = true;
      }
    };
    this.#world.at(workMs, endOfWork, undefined);
  }

  #rebase(): void {
    this.#baseMs = this.monotonicMs();
    this.#sinceMs = this.#nowMs;
  }
}

/** A scheduled event of the simulated world. Events run in the order of their due times. */
class Event implements Timer {
  readonly dueMs: number;
  readonly sequence: number;
  /** The callback; undefined once the event has run or been cancelled. */
  fire: (() => void) | undefined;
  /** The clock of the event's node; undefined for events of the world. */
  readonly clock: VirtualClock | undefined;
  /** True for timers, which a frozen clock holds back. */
  isTimer = false;
  /** True for events that background work does not delay: end-of-turn work, and events that have already waited. */
  isNext = false;
  /** True while the event counts as pending in the world. */
  queued = true;
  readonly #world: VirtualWorld;

  constructor(
    world: VirtualWorld,
    at: { dueMs: number; sequence: number },
    fire: () => void,
    clock: VirtualClock | undefined,
  ) {
    this.#world = world;
    this.dueMs = at.dueMs;
    this.sequence = at.sequence;
    this.fire = fire;
    this.clock = clock;
  }

  cancel(): void {
    if (this.fire === undefined) return;
    this.fire = undefined;
    if (this.queued) this.#world.noteCancelled();
  }

  run(): void {
    const { fire } = this;
    this.fire = undefined;
    fire?.();
  }
}

function isBefore(a: Event, b: Event): boolean {
  return a.dueMs < b.dueMs || (a.dueMs === b.dueMs && a.sequence < b.sequence);
}

/** Adds an event to the binary heap, which has the next event at index 0. */
function pushEvent(heap: Event[], event: Event): void {
  let at = heap.push(event) - 1;
  while (at > 0) {
    const parent = (at - 1) >> 1;
    if (!isBefore(event, heap[parent]!)) break;
    heap[at] = heap[parent]!;
    at = parent;
  }
  heap[at] = event;
}

function popEvent(heap: Event[]): Event | undefined {
  const top = heap[0];
  const last = heap.pop();
  if (top === undefined || last === undefined || heap.length === 0) return top;
  let at = 0;
  for (;;) {
    let child = 2 * at + 1;
    if (child >= heap.length) break;
    if (child + 1 < heap.length && isBefore(heap[child + 1]!, heap[child]!)) child += 1;
    if (!isBefore(heap[child]!, last)) break;
    heap[at] = heap[child]!;
    at = child;
  }
  heap[at] = last;
  return top;
}
