/**
 * Decides how long calls wait for a leader. An election takes about a second, and callers should not notice it. But
 * waiting does not help on a partitioned node or in a cluster without quorum, so callers there get an error within
 * seconds rather than at their deadline.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';

/** Calls fail once there has been no leader for this long and no contact with a majority that could elect one. */
export const LEADERLESS_FAIL_AFTER_MS = 2000;
/**
 * Where elections are slow, calls wait for this many maximum election timeouts, because a member sends nothing between
 * attempts and a message may be lost.
 */
const ELECTIONS_MIN = 2;
/**
 * The minimum wait of a call that arrives later in an outage. A leader may be about to appear, and callers must not
 * retry in a tight loop.
 */
export const LEADERLESS_WAIT_MS = 1000;

export interface RaftLeaderWaiterSetup {
  clock: Clock;
  self: NodeId;
  /** Calls wait this long while a majority is in contact, which may still elect a leader. */
  leaderWaitMs: number;
  /** Returns the current maximum election timeout, which slow disks and links lengthen. */
  electionMsMax: () => number;
  /** Returns true if the members for which `isThere` holds can elect a leader. */
  isQuorum: (isThere: (id: NodeId) => boolean) => boolean;
}

export class RaftLeaderWaiter {
  readonly #setup: RaftLeaderWaiterSetup;
  /** The time since which there has been no leader, or undefined while there is one. */
  #leaderlessSinceMs: number | undefined;
  /** The time of each member's last message since the leader was lost. */
  readonly #heard = new Map<NodeId, number>();

  constructor(setup: RaftLeaderWaiterSetup) {
    this.#setup = setup;
    this.#leaderlessSinceMs = setup.clock.monotonicMs();
  }

  /** Records that this node has learned of a new leader or has lost its leader. */
  changed(isLed: boolean): void {
    this.#leaderlessSinceMs = isLed ? undefined : (this.#leaderlessSinceMs ?? this.#setup.clock.monotonicMs());
    if (isLed) this.#heard.clear();
  }

  /** Records a Raft message from a member. While there is no leader, every live member keeps requesting votes. */
  heard(from: NodeId): void {
    if (this.#leaderlessSinceMs !== undefined) this.#heard.set(from, this.#setup.clock.monotonicMs());
  }

  /** Returns true if a call that began at `beganMs` has waited long enough for a leader. */
  isOver(beganMs: number, nowMs: number): boolean {
    const since = this.#leaderlessSinceMs;
    if (since === undefined || nowMs < beganMs + LEADERLESS_WAIT_MS) return false;
    if (nowMs >= since + this.#setup.leaderWaitMs) return true;
    const waitMs = Math.max(LEADERLESS_FAIL_AFTER_MS, ELECTIONS_MIN * this.#setup.electionMsMax());
    return nowMs >= since + waitMs && !this.#mayElect(nowMs - waitMs);
  }

  /** Returns true if enough voters for an election have been in contact since `sinceMs`. */
  #mayElect(sinceMs: number): boolean {
    const { self, isQuorum } = this.#setup;
    return isQuorum((id) => id === self || (this.#heard.get(id) ?? -Infinity) > sinceMs);
  }
}
