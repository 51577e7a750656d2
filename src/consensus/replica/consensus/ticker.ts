/**
 * Gives the core its ticks. They are counted when something is due, not one by one, so that an idle node wakes for heartbeats
 * and deadlines only. A timer that fires late says that this process stood still, not that the others were silent. An election
 * that falls due with such a timer waits for the next timer, so that messages of the others are seen first. It waits only once:
 * on a loaded machine every timer is late, and a leader must be elected there, too.
 */
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Configuration, NodeId } from '#src/consensus/raft/types.ts';
import type { ReplicaSettings } from '../settings.ts';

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
/** The last housekeeping before an election is so many ticks earlier: it notes when the leader was heard, which the core then forgets. */
const BEFORE_ELECTION_TICKS = 5;
/** A message that comes so many ticks after the last housekeeping brings about the next one, and the timer is put off. */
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
   * Returns true if what was due has been put off, with so many ticks left until something is due: the tick that is owed does not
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
    // The time beyond what is due is dropped: a process that stood still could not hear the others.
    this.#tickedMs = elapsed > most ? nowMs : this.#tickedMs + passed * this.#tickMs;
    this.#owesTick = elapsed > most;
    if (count > 0) this.#pass(count);
  }
}

/** The election timeout has room for this many of the slowest write of late. */
const SYNCS_IN_ELECTION = 4;
/** It also has room for this many round trips to a majority, for several rounds of heartbeats and pre-votes (etcd's tuning guide: ten). */
const ROUND_TRIPS_IN_ELECTION = 10;
const SLOW_SYNC_FORGOTTEN_MS = 10_000;
/** Links measure their round trips once a second. */
const ROUND_TRIPS_KEPT_MS = 1000;
/** The usual write is the middle one of so many. */
const SYNCS_KEPT = 15;

/**
 * Adapts the election timeout, the silence after which a follower asks for votes: a slow disk, here or at the leader, and a slow
 * network must not look like a lost leader. The core keeps the timeout within its bounds.
 */
export class ElectionPace {
  readonly #clock: Clock;
  readonly #peers: Peers;
  readonly #settings: ReplicaSettings;
  #ticks: number;
  /** The slowest write of late; it is halved from time to time. */
  #slowestSyncMs = 0;
  #slowestNotedMs = 0;
  /** How long the last writes took; the oldest is overwritten. */
  readonly #lastSyncsMs: number[] = [];
  #syncs = 0;
  #roundTripMs = 0;
  #roundTripSeenMs = 0;

  constructor(options: { clock: Clock; peers: Peers; settings: ReplicaSettings }) {
    this.#clock = options.clock;
    this.#peers = options.peers;
    this.#settings = options.settings;
    this.#ticks = Math.max(1, Math.round(options.settings.electionMs / options.settings.tickMs));
  }

  /** The slowest disk write of late. */
  get slowestSyncMs(): number {
    return this.#slowestSyncMs;
  }

  /** How long a disk write of this node usually takes; undefined until there were some. */
  get usualSyncMs(): number | undefined {
    if (this.#lastSyncsMs.length < SYNCS_KEPT) return undefined;
    return this.#lastSyncsMs.toSorted((a, b) => a - b)[SYNCS_KEPT >> 1];
  }

  /** A disk write of this node took this long. */
  synced(tookMs: number): void {
    this.#lastSyncsMs[this.#syncs % SYNCS_KEPT] = tookMs;
    this.#syncs += 1;
    if (tookMs <= this.#slowestSyncMs) return;
    this.#slowestSyncMs = tookMs;
    this.#slowestNotedMs = this.#clock.monotonicMs();
  }

  /** The new election timeout in ticks, or undefined when it stays as it is. */
  adapted(configuration: Configuration): number | undefined {
    const now = this.#clock.monotonicMs();
    if (now - this.#slowestNotedMs > SLOW_SYNC_FORGOTTEN_MS) {
      this.#slowestSyncMs /= 2;
      this.#slowestNotedMs = now;
    }
    if (this.#roundTripMs === 0 || now - this.#roundTripSeenMs >= ROUND_TRIPS_KEPT_MS) {
      this.#roundTripMs = this.quorumRoundTripMs(configuration);
      this.#roundTripSeenMs = now;
    }
    const { electionMs, heartbeatMs, tickMs } = this.#settings;
    const wantedMs = Math.max(
      electionMs,
      heartbeatMs + SYNCS_IN_ELECTION * this.#slowestSyncMs,
      ROUND_TRIPS_IN_ELECTION * this.#roundTripMs,
    );
    const ticks = Math.max(1, Math.round(wantedMs / tickMs));
    if (ticks === this.#ticks) return undefined;
    this.#ticks = ticks;
    return ticks;
  }

  /** The round trip to the slowest member of the quickest majority: one far member must not slow down the others. */
  quorumRoundTripMs({ voters }: Configuration): number {
    const times: number[] = [];
    for (const { name, rttMs = 0 } of this.#peers.states())
      if (rttMs > 0 && name !== this.#peers.self && voters.includes(name)) times.push(rttMs);
    // This member counts as near, and so do members that were not measured yet.
    const near = voters.length - times.length;
    return times.sort((a, b) => a - b)[Math.floor(voters.length / 2) - near] ?? 0;
  }
}

// Decides how long calls wait for a leader. An election takes about a second, and callers should not notice it. A node that is cut
// off, or a cluster without a quorum, gets no leader by waiting: callers are told so within seconds, not at their deadline.

/** Calls fail when there was no leader for this long, and no majority was heard that could elect one. */
export const LEADERLESS_MS = 2000;
/** Where elections take long, calls wait for this many of the longest election timeouts: a member is silent in between, and a message may be lost. */
const ELECTIONS_MIN = 2;
/** A call that comes after that still waits this long: a leader may just be coming, and callers must not ask in a tight loop. */
export const LEADERLESS_WAIT_MS = 1000;

export interface LeaderWaitSetup {
  clock: Clock;
  self: NodeId;
  /** Calls wait this long while a majority is heard, which may still elect a leader. */
  leaderWaitMs: number;
  /** The longest election timeout of now, which slow disks and links stretch. */
  electionMsMax: () => number;
  /** Returns true if the members for which `isThere` holds can elect a leader. */
  isQuorum: (isThere: (id: NodeId) => boolean) => boolean;
}

export class LeaderWait {
  readonly #setup: LeaderWaitSetup;
  /** Since when there is no leader; undefined while there is one. */
  #leaderlessSinceMs: number | undefined;
  /** When each member was last heard since then. */
  readonly #heard = new Map<NodeId, number>();

  constructor(setup: LeaderWaitSetup) {
    this.#setup = setup;
    this.#leaderlessSinceMs = setup.clock.monotonicMs();
  }

  /** This node has learned of another leader, or of the loss of the last one. */
  changed(isLed: boolean): void {
    this.#leaderlessSinceMs = isLed ? undefined : (this.#leaderlessSinceMs ?? this.#setup.clock.monotonicMs());
    if (isLed) this.#heard.clear();
  }

  /** A consensus message has come: while nobody leads, each member asks the others for votes again and again. */
  heard(from: NodeId): void {
    if (this.#leaderlessSinceMs !== undefined) this.#heard.set(from, this.#setup.clock.monotonicMs());
  }

  /** Returns true if a call that began at `beganMs` has waited long enough for a leader. */
  isOver(beganMs: number, nowMs: number): boolean {
    const since = this.#leaderlessSinceMs;
    if (since === undefined || nowMs < beganMs + LEADERLESS_WAIT_MS) return false;
    if (nowMs >= since + this.#setup.leaderWaitMs) return true;
    const waitMs = Math.max(LEADERLESS_MS, ELECTIONS_MIN * this.#setup.electionMsMax());
    return nowMs >= since + waitMs && !this.#mayElect(nowMs - waitMs);
  }

  /** Returns true if enough voters for an election were heard since then. */
  #mayElect(sinceMs: number): boolean {
    const { self, isQuorum } = this.#setup;
    return isQuorum((id) => id === self || (this.#heard.get(id) ?? -Infinity) > sinceMs);
  }
}
