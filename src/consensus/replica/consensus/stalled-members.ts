/**
 * A member whose disk hangs answers heartbeats but acknowledges nothing. A leader that hears a quorum only with such members
 * commits nothing, and its followers refuse to vote for a candidate who could (docs/developers/raft-traps.md A3.19).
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

  /** Takes a member's answer to a heartbeat. Returns true if this leader cannot commit, and the other members might. */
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
