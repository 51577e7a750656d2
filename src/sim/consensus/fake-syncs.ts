/**
 * A fault in which one node's disk acknowledges syncs without performing them. Raft then protects only the data that a
 * majority without this disk holds, because no other node knows about the rest. So the power is cut at the end of the
 * fault only if such a majority has everything that the node promised: its whole log, its term and its vote. In that
 * case no acknowledged write may be lost, all invariants must hold, and the node must either catch up or report that it
 * has to rejoin. Otherwise the disk writes all its data after all.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { RaftGroupNode } from './group-state.ts';
import type { SimRaftGroup } from './group.ts';

const restartMs = 50;

export class FakeSyncFaults {
  readonly #group: SimRaftGroup;

  constructor(group: SimRaftGroup) {
    this.#group = group;
  }

  /** Makes the victim's disk acknowledge syncs without performing them. Returns a function that ends the fault. */
  begin(victim: NodeId): () => void {
    const { lying, nodes } = this.#group;
    const process = nodes.get(victim)?.process;
    if (process === undefined || lying.has(victim)) return () => undefined;
    lying.add(victim);
    process.disk.faults.lies = true;
    return () => this.#lie(victim);
  }

  /** Ends the fault without loss of data. */
  end(victim: NodeId): void {
    const { lying, nodes } = this.#group;
    if (!lying.delete(victim)) return;
    const { process, medium } = nodes.get(victim) ?? {};
    if (process !== undefined) {
      process.disk.faults.lies = false;
      process.disk.flush();
    } else medium?.names.flush();
  }

  /** Cuts the power, so that the data in the disk's cache is lost. */
  #lie(victim: NodeId): void {
    const group = this.#group;
    const node = group.nodes.get(victim);
    if (!group.lying.has(victim) || node === undefined) return;
    if (!this.#isCovered(node)) {
      this.end(victim);
      return;
    }
    group.lying.delete(victim);
    group.crash(victim, 'power');
    group.checks.forgive(victim);
    group.lost += 1;
    group.world.after(restartMs, () => group.start(victim));
  }

  /** Returns true if a majority of voters, excluding this node, holds this node's whole log, term and vote. */
  #isCovered({ id, process, raft }: RaftGroupNode): boolean {
    if (process?.replica === undefined || raft === undefined) return false;
    const group = this.#group;
    const { log, currentTerm: term } = raft;
    const last = log.lastIndex;
    const lastTerm = log.termAt(last) ?? 0;
    const leader = group.leader()?.process.replica.raft;
    if (leader === undefined || leader.id === id || leader.currentTerm < term) return false;
    const { voters, votersOutgoing } = leader.configuration;
    // The newest configuration must be in force for all members.
    if (votersOutgoing.length > 0 || leader.log.configurationIndex > leader.commitIndex) return false;
    let covering = 0;
    for (const other of group.running()) {
      const its = other.process.replica.raft;
      if (other.id === id || !voters.includes(other.id)) continue;
      if (its.role === 'candidate' || its.log.configurationIndex !== leader.log.configurationIndex) return false;
      const hasLog =
        its.log.persistedIndex >= last && (its.log.termAt(last) === lastTerm || last <= its.log.firstIndex - 1);
      if (hasLog && group.checks.hasVoted(other.id, term)) covering += 1;
    }
    return 2 * covering > voters.length;
  }
}
