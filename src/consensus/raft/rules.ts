/**
 * The decisions of a member that are matters of taste, not of proof: when it campaigns, which candidates it favours, how the
 * leader answers reads, and when entries leave. Each rule can be replaced for an experiment (docs/developers/laboratory.md).
 * Safety does not depend on them and is checked elsewhere (safeguards.ts), except for `reads`, where one answer is unsafe on
 * purpose. A rule that is not given is today's, below.
 * Read next: options.ts (what each may answer).
 */
import type { NodeId, Role } from './types.ts';

/** The view that a rule gets of the member that asks it. */
export interface Member {
  readonly id: NodeId;
  readonly role: Role;
  readonly currentTerm: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly commitIndex: number;
  /** The voters of now. */
  readonly voters: readonly NodeId[];
  /** Ticks since this process began. */
  readonly tick: number;
  /** The shortest silence before an election, in ticks, and the random part of each wait as a part of it. */
  readonly electionTicks: number;
  readonly electionSpread: number;
  /** True if a leader of this term made contact within `electionTicks`. */
  readonly hearsLeader: boolean;
  /** Uniform integer in [0, bound). */
  readonly randomBelow: (bound: number) => number;
}

/** The member that asks for a vote. */
export interface Candidate {
  readonly id: NodeId;
  readonly term: number;
  readonly lastLogIndex: number;
  readonly lastLogTerm: number;
  /** The candidate only asks whether it would be elected. */
  readonly preVote: boolean;
}

/** Entries or reads that wait at the leader: how many, and for how many ticks the oldest has waited. */
export interface Waiting {
  readonly count: number;
  readonly ticks: number;
}

export interface RaftRules {
  /** Ticks of silence before this member campaigns. This is asked for each new leader, each vote given and each attempt. */
  electionWait: (member: Member) => number;
  /**
   * The link to the leader has closed: this member campaigns after at most this many ticks from now. Undefined: a closed link
   * means nothing.
   */
  lostLinkWait: (member: Member) => number | undefined;
  /** The wait is over: whether this member campaigns. False: another wait begins. */
  stands: (member: Member) => boolean;
  /**
   * Returns true if this member first asks who would vote for it, and raises its term only when these are enough (thesis §9.6).
   */
  asksFirst: (member: Member) => boolean;
  /** Returns true if a candidate gets a vote that safety allows. Votes that safety forbids are refused before. */
  favours: (member: Member, candidate: Candidate) => boolean;
  /**
   * Returns true if a voter sends a candidate the entries that it lacks. This is asked when the vote was refused only because the candidate's
   * log is short, and this member has no leader. Only a member that is given this rule asks for such entries and takes them.
   */
  completes: (member: Member, candidate: Candidate) => boolean;
  /** Returns true if the leader lets heartbeats be further apart while nothing happens. */
  rests: (member: Member) => boolean;
  /**
   * How the leader answers reads. `confirm`: after a round of heartbeats, or under the lease where there is one; `wait`: wait at least a
   * tick for more reads; `trust`: at once, which is unsafe, since a leader that was replaced does not know it.
   */
  reads: (member: Member, waiting: Waiting) => 'confirm' | 'wait' | 'trust';
  /** Returns true if the leader's new entries leave now; false: a tick later at the earliest, or with an answer. */
  sends: (member: Member, waiting: Waiting) => boolean;
}

export const TODAYS_RULES: RaftRules = {
  electionWait: ({ electionTicks, electionSpread, randomBelow }) =>
    electionTicks + randomBelow(Math.max(1, Math.round(electionTicks * electionSpread))),
  // A closed link is only a hint: pre-vote decides.
  lostLinkWait: ({ electionTicks, randomBelow }) => 1 + randomBelow(Math.max(1, electionTicks >> 1)),
  stands: () => true,
  asksFirst: () => true,
  // A member that returns from a partition must not depose a working leader (thesis §4.2.3).
  favours: ({ hearsLeader }) => !hearsLeader,
  // The message `missing` is in no paper, so only experiments use it (docs/developers/raft-traps.md).
  completes: () => false,
  rests: () => true,
  reads: () => 'confirm',
  sends: () => true,
};

/** The core as a rule sees it: a rule can look, and change nothing. */
export function memberOf(
  core: Omit<Member, 'lastIndex' | 'lastTerm' | 'voters' | 'electionSpread'> & {
    readonly log: { readonly lastIndex: number; readonly lastTerm: number };
    readonly configuration: { readonly voters: readonly NodeId[] };
    readonly config: { readonly electionSpread?: number };
  },
): Member {
  return {
    id: core.id,
    randomBelow: core.randomBelow,
    electionSpread: core.config.electionSpread ?? 1,
    get role() {
      return core.role;
    },
    get currentTerm() {
      return core.currentTerm;
    },
    get lastIndex() {
      return core.log.lastIndex;
    },
    get lastTerm() {
      return core.log.lastTerm;
    },
    get commitIndex() {
      return core.commitIndex;
    },
    get voters() {
      return core.configuration.voters;
    },
    get tick() {
      return core.tick;
    },
    get electionTicks() {
      return core.electionTicks;
    },
    get hearsLeader() {
      return core.hearsLeader;
    },
  };
}

/** The wait that a rule gave, in whole ticks: at least one. */
export const ticksOf = (given: number): number => Math.max(1, Math.round(given));
