/** The view that others have of a member: the replica, its status, the simulator's checkers. Nothing here changes anything. */
import { holdsLease } from './confirming.ts';
import { Core, type RaftOptions, type RaftConfig } from './core.ts';
import { isInDoubt } from './doubt.ts';
import type { RaftLog } from './log.ts';
import type { Progress } from './progress.ts';
import type { Configuration, NodeId, Role } from './types.ts';

export class RaftView {
  protected readonly core: Core;

  constructor(options: RaftOptions) {
    this.core = new Core(options);
  }

  get id(): NodeId {
    return this.core.id;
  }
  get config(): RaftConfig {
    return this.core.config;
  }
  get log(): RaftLog {
    return this.core.log;
  }
  get role(): Role {
    return this.core.role;
  }
  get currentTerm(): number {
    return this.core.currentTerm;
  }
  get votedFor(): NodeId | undefined {
    return this.core.votedFor;
  }
  get leader(): NodeId | undefined {
    return this.core.leader;
  }
  get commitIndex(): number {
    return this.core.commitIndex;
  }
  /** Committed entries up to here were handed out in a Ready. */
  get handedIndex(): number {
    return this.core.handedIndex;
  }
  get appliedIndex(): number {
    return this.core.appliedIndex;
  }
  /** Only on the leader: by member, without the leader itself. */
  get progress(): ReadonlyMap<NodeId, Progress> {
    return this.core.progress;
  }
  get configuration(): Configuration {
    return this.core.configuration;
  }
  /** The member to which this leader hands over; proposals are refused meanwhile. */
  get transferee(): NodeId | undefined {
    return this.core.transferee;
  }
  /** Returns true if a leader of this term is known to be alive. */
  get hearsLeader(): boolean {
    return this.core.hearsLeader;
  }

  /**
   * The disk of this member has lost some of the entries up to `repairTo` that it had acknowledged (docs/developers/raft-traps.md A3.18). Until the
   * leader has refilled it, it does not campaign, and votes only for a log that has everything it may have lost. So no majority
   * with this vote elects a leader without an entry that was committed with this member's help. Entries that it writes meanwhile are
   * durable and count like any other's. Its stored term and vote have to be whole (they are kept twice): only they keep it from voting
   * again, once refilled, in a term in which it has voted.
   */
  get impaired(): boolean {
    return this.core.impaired;
  }
  /** While the member is impaired: no lost entry is behind this one. */
  get lostTo(): { index: number; term: number } {
    return { index: this.core.repairTo, term: this.core.repairTerm };
  }

  /** The last write before the start, of which a part is missing, went up to this entry; undefined when nothing hangs on it any more. */
  get doubt(): { index: number; term: number } | undefined {
    return isInDoubt(this.core) ? this.core.doubt : undefined;
  }

  /** The doubt was not settled in time: the missing part may have been acknowledged. */
  get doubtGivenUp(): boolean {
    return this.core.doubtGivenUp;
  }

  /** Returns true if this leader would answer reads at this time (as of `passTime`) without asking the other members. */
  mayReadUnderLease(nowMs: number): boolean {
    return (
      this.core.role === 'leader' && this.core.commitIndex >= this.core.termStartIndex && holdsLease(this.core, nowMs)
    );
  }

  /** Ticks since the last contact from the leader; 0 on the leader, which has a quorum. */
  get silentTicks(): number {
    return this.core.role === 'leader' ? 0 : this.core.electionElapsed;
  }

  contactTicks(id: NodeId): number {
    return this.core.contactTicks(id);
  }

  hears(id: NodeId): boolean {
    return this.core.hears(id);
  }

  get electionTicks(): number {
    return this.core.electionTicks;
  }
}
