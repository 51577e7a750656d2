/**
 * Decides how long calls wait for a leader. An election takes about a second, and callers should not notice it. A node that is cut
 * off, or a cluster without a quorum, gets no leader by waiting: callers get an error within seconds, not at their deadline.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';

/** Calls fail when there was no leader for this long, and no majority was in contact that could elect one. */
export const LEADERLESS_MS = 2000;
/** Where elections take long, calls wait for this many of the longest election timeouts: a member is silent in between, and a message may be lost. */
const ELECTIONS_MIN = 2;
/** A call that comes after that still waits this long: a leader may just be coming, and callers must not ask in a tight loop. */
export const LEADERLESS_WAIT_MS = 1000;

export interface LeaderWaitSetup {
  clock: Clock;
  self: NodeId;
  /** Calls wait this long while a majority is in contact, which may still elect a leader. */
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
  /** When each member was last in contact since then. */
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

  /** Returns true if enough voters for an election were in contact since then. */
  #mayElect(sinceMs: number): boolean {
    const { self, isQuorum } = this.#setup;
    return isQuorum((id) => id === self || (this.#heard.get(id) ?? -Infinity) > sinceMs);
  }
}
