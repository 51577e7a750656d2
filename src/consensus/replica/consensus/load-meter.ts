/**
 * Estimates by what factor the current load should lengthen the election timeout. A busy leader stalls for several
 * hundred milliseconds when it also competes for CPUs. Each member measures its own thread, and the leader reports its
 * measurement to the followers, since it may be the only busy member.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { ELECTION_STRETCH_MAX, type Raft } from '#src/consensus/raft/raft.ts';

/** The channel on which the leader reports its load. Members of earlier releases ignore it. */
const LOAD_CHANNEL = 'replica.load';
/**
 * The election timeout's factor is the thread's busy fraction divided by this: a thread that is busy half of the time
 * gives 4.
 */
const BUSY_SHARE_PER_TIMEOUT = 1 / 8;
const WINDOW_MS = 500;
/**
 * The minimum time for which a measured load lengthens the election timeout. It exceeds the longest timeout, because
 * nothing is measured or reported while the leader is stalled.
 */
const HOLD_MS_MIN = 3000;
/**
 * Each busy measurement window keeps the longer election timeout in force for this much longer, because the garbage
 * from a long load is collected well after the load ends.
 */
const HOLD_MS_PER_WINDOW = 1000;
const HOLD_MS_MAX = 60_000;

interface Parts {
  readonly clock: Clock;
  readonly peers: Pick<Peers, 'self' | 'send' | 'onMessage'>;
  readonly raft: Pick<Raft, 'leader' | 'configuration'>;
}

export class ReplicaLoadMeter {
  readonly #parts: Parts;
  #window: { beganMs: number; busyMs: number } | undefined;
  /** The highest recent load. */
  #peak = { timeouts: 1, untilMs: -Infinity };

  constructor(parts: Parts) {
    this.#parts = parts;
    parts.peers.onMessage(LOAD_CHANNEL, (from, timeouts) => {
      if (from === parts.raft.leader && typeof timeouts === 'number') this.#note(timeouts, parts.clock.monotonicMs());
    });
  }

  /** Returns the factor by which load lengthens the election timeout. Must be called several times a second. */
  timeouts(nowMs: number): number {
    if (this.#window === undefined || nowMs - this.#window.beganMs >= WINDOW_MS) this.#endWindow(nowMs);
    return nowMs < this.#peak.untilMs ? this.#peak.timeouts : 1;
  }

  #endWindow(nowMs: number): void {
    const { clock, peers, raft } = this.#parts;
    const window = this.#window;
    const busyMs = clock.busyMs?.() ?? 0;
    this.#window = { beganMs: nowMs, busyMs };
    if (window === undefined) return;
    const timeouts = Math.floor((busyMs - window.busyMs) / (nowMs - window.beganMs) / BUSY_SHARE_PER_TIMEOUT);
    this.#note(timeouts, nowMs);
    if (timeouts <= 1 || raft.leader !== peers.self) return;
    for (const id of raft.configuration.voters) if (id !== peers.self) peers.send(id, LOAD_CHANNEL, timeouts);
  }

  #note(timeouts: number, nowMs: number): void {
    if (!(timeouts > 1)) return;
    const held = nowMs < this.#peak.untilMs ? this.#peak : { timeouts: 1, untilMs: nowMs };
    const holdMs = Math.max(HOLD_MS_MIN, held.untilMs - nowMs + HOLD_MS_PER_WINDOW);
    this.#peak = {
      timeouts: Math.min(Math.max(timeouts, held.timeouts), ELECTION_STRETCH_MAX),
      untilMs: nowMs + Math.min(holdMs, HOLD_MS_MAX),
    };
  }
}
