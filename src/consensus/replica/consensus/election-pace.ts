/**
 * Adapts the election timeout, the silence after which a follower asks for votes: a slow disk, here or at the leader, a slow
 * network, load and the garbage collection of a large state must not look like a lost leader. The core keeps the timeout within its
 * bounds.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Configuration } from '#src/consensus/raft/types.ts';
import type { ReplicaSettings } from '../settings.ts';
import type { LoadMeter } from './load-meter.ts';

/** The election timeout allows for this many of the slowest recent write. */
const SYNCS_IN_ELECTION = 4;
/** It also allows for this many round trips to a majority, for several rounds of heartbeats and pre-votes (etcd's tuning guide: ten). */
const ROUND_TRIPS_IN_ELECTION = 10;
/**
 * It is at least this long for each thousand keys. The leader holds the same state, and the pauses of its garbage collector grow with
 * it: with 35,000 keys on a loaded machine they were up to 500 ms.
 */
const PAUSE_MS_PER_THOUSAND_KEYS = 30;
const SLOW_SYNC_FORGOTTEN_MS = 10_000;
/** Links measure their round trips once a second. */
const ROUND_TRIPS_KEPT_MS = 1000;
/** The usual write time is the median of this many. */
const SYNCS_KEPT = 15;

export class ElectionPace {
  readonly #clock: Clock;
  readonly #peers: Peers;
  readonly #settings: ReplicaSettings;
  readonly #load: LoadMeter;
  #loadTimeouts = 1;
  #ticks: number;
  /** The slowest write of late; it is halved from time to time. */
  #slowestSyncMs = 0;
  #slowestNotedMs = 0;
  /** How long the last writes took; the oldest is overwritten. */
  readonly #lastSyncsMs: number[] = [];
  #syncs = 0;
  #roundTripMs = 0;
  #roundTripSeenMs = 0;

  constructor(options: { clock: Clock; peers: Peers; settings: ReplicaSettings }, load: LoadMeter) {
    this.#load = load;
    this.#clock = options.clock;
    this.#peers = options.peers;
    this.#settings = options.settings;
    this.#ticks = Math.max(1, Math.round(options.settings.electionMs / options.settings.tickMs));
  }

  /** The factor by which load stretches timeouts, from 1 to 4. */
  get loadTimeouts(): number {
    return this.#loadTimeouts;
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

  /**
   * The new election timeout in ticks, or undefined when it stays as it is. Load counts only while there is a leader to be patient
   * with: it explains no closed link, and must not slow down an election.
   */
  adapted(configuration: Configuration, keyCount: number, hasLeader: boolean): number | undefined {
    const now = this.#clock.monotonicMs();
    this.#loadTimeouts = this.#load.timeouts(now);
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
      hasLeader ? electionMs * this.#loadTimeouts : 0,
      heartbeatMs + SYNCS_IN_ELECTION * this.#slowestSyncMs,
      ROUND_TRIPS_IN_ELECTION * this.#roundTripMs,
      PAUSE_MS_PER_THOUSAND_KEYS * Math.floor(keyCount / 1000),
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
