/**
 * Detects a leader that blocks progress because of its followers' disks. A member whose disk hangs still answers
 * heartbeats, but acknowledges no entries. A leader whose quorum depends on such members passes check-quorum and yet
 * commits nothing. Meanwhile its followers consider it alive, and refuse to vote for a candidate that could form a
 * working majority. Without intervention the cluster would stay unavailable although enough healthy members exist, so
 * such a leader steps down (docs/developers/raft-traps.md A3.19).
 */
import { hasQuorum } from '#src/consensus/raft/configuration.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';

export class StalledMembers {
  readonly #raft: Raft;
  readonly #stalled = new Set<NodeId>();
  #term = 0;

  constructor(raft: Raft) {
    this.#raft = raft;
  }

  /**
   * Records a member's heartbeat response. Returns true if this leader cannot commit but the other members might be
   * able to.
   */
  isLeaderInTheWay(from: NodeId, isStalled: boolean): boolean {
    const raft = this.#raft;
    // A disk may have recovered since this member last led.
    if (this.#term !== raft.currentTerm) this.#stalled.clear();
    this.#term = raft.currentTerm;
    if (!isStalled) this.#stalled.delete(from);
    if (!isStalled || raft.role !== 'leader' || !raft.progress.has(from)) return false;
    this.#stalled.add(from);
    const helps = (id: NodeId): boolean => id === raft.id || (raft.hears(id) && !this.#stalled.has(id));
    const mayHelpOthers = (id: NodeId): boolean => id !== raft.id && !(raft.hears(id) && this.#stalled.has(id));
    return !hasQuorum(raft.configuration, helps) && hasQuorum(raft.configuration, mayHelpOthers);
  }
}
