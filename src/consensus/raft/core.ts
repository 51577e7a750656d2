/**
 * The state of the core, and the changes of role that any part of it may cause. The parts are functions over this state: elections.ts,
 * leading.ts, replication.ts. safeguards.ts has the decisions on which safety hangs. Nothing outside of this folder sees the state.
 */
import { assert } from '#src/base/fault.ts';
import { hasQuorum } from './configuration.ts';
import { newDoubt, type Doubt } from './doubt.ts';
import type { RaftLog } from './log.ts';
import type { RaftMark } from './marks.ts';
import { type RaftMutation, safeguardsWith } from './mutations.ts';
import { checkedRules } from './rule-answers.ts';
import type { Safeguards } from './safeguards.ts';
import type { Progress } from './progress.ts';
import { ReadRounds } from './reads.ts';
import { Replication, Outbox } from './replication.ts';
import { memberOf, ticksOf, TODAYS_RULES, type Member, type RaftRules } from './rules.ts';
import type { Configuration, Entry, Message, NodeId, Role, HardState, SnapshotMeta } from './types.ts';

/** The ids of reads in one process, and the number of processes that are distinguished: together they stay below 2^53. */
export const READ_IDS = 2 ** 32;
const READ_BASES = 2 ** 20;
const INQUIRIES = 2 ** 31;
/** The value of `votedFor` for a vote that was given to an unknown member. It is no member's name. */
export const SOMEBODY = '?';

export interface RaftConfig {
  /** The shortest silence before an election, in ticks. */
  electionTimeoutTicks: number;
  /**
   * The greatest random part of each wait, as a part of the timeout (Raft §9.3). A smaller one elects sooner, and splits more votes.
   * Default: 1, for waits from [n, 2n).
   */
  electionSpread?: number;
  heartbeatTicks: number;
  /**
   * When idle, heartbeats come this many ticks later than usual. The leader notifies the members, and they wait for it that much longer.
   * The death of a leader that no closed link signals is then noticed later. Not used with leases, which each heartbeat renews.
   */
  restingHeartbeatTicks?: number;
  /** Bytes of entry data in one append; one entry may exceed it. */
  appendBytesMax: number;
  inflightMessagesMax: number;
  inflightBytesMax: number;
  /** Proposals are refused above this many bytes not yet committed. */
  uncommittedBytesMax: number;
  /**
   * How reads are confirmed: by a round of heartbeats, or under the leader's lease (thesis §6.4.1), which relies on clocks that
   * run at about the same speed. All members must have the same mode: with 'lease' a restarted member refuses votes for an
   * election timeout, since it does not know which leader it had followed. The caller supplies the time (`passTime`).
   */
  readMode?: 'index' | 'lease';
  /** The length of a lease, from the sending of the heartbeat that a quorum confirmed; below the shortest election timeout. */
  leaseMs?: number;
  /** After a write was cut off, a voter that does not report where its log ends is waited for this long (doubt.ts). Default: forever. */
  doubtTicks?: number;
  /** Rules that differ from today's. */
  rules?: Partial<RaftRules> | undefined;
  mutations?: ReadonlySet<RaftMutation>;
}

/** A slow disk or network may lengthen the election timeout up to this many times the configured one. */
export const ELECTION_STRETCH_MAX = 4;

export const RAFT_DEFAULTS: RaftConfig = {
  electionTimeoutTicks: 10,
  heartbeatTicks: 1,
  appendBytesMax: 1024 * 1024,
  inflightMessagesMax: 256,
  // The entries for a member that catches up are encoded in one turn here, and decoded, checked and written in one turn there. This keeps
  // both turns short, and is enough for a fast link.
  inflightBytesMax: 4 * 1024 * 1024,
  uncommittedBytesMax: 64 * 1024 * 1024,
};

export interface RaftOptions {
  id: NodeId;
  config: RaftConfig;
  /** Uniform integer in [0, bound); for election timeouts. */
  randomBelow: (bound: number) => number;
  recovered: {
    hardState: HardState | undefined;
    snapshot: SnapshotMeta | undefined;
    entries: Entry[];
    /** Entries up to here may have been acknowledged by this member, and its disk has lost some (see `impaired`). */
    repairTo?: number | undefined;
    /** No lost entry is of a newer term than this. Default: the term in which the member was. */
    repairTerm?: number | undefined;
    /** The last write was cut off, and went up to this entry (doubt.ts). */
    doubt?: { index: number; term: number } | undefined;
  };
  /** Called with the name of a rare situation, for the simulator's coverage. */
  mark?: ((mark: RaftMark) => void) | undefined;
}

export class Core {
  readonly id: NodeId;
  readonly config: RaftConfig;
  readonly log: RaftLog;
  role: Role = 'follower';
  currentTerm: number;
  votedFor: NodeId | undefined;
  leader: NodeId | undefined;
  commitIndex: number;
  /** Committed entries up to here were handed out in a Ready. */
  handedIndex: number;
  appliedIndex: number;

  readonly randomBelow: (bound: number) => number;
  readonly mark: (mark: RaftMark) => void;
  readonly rules: RaftRules;
  readonly safeguards: Safeguards;
  /** True if this member asks voters for the entries that it lacks, and takes them. Voters of some older releases send them when asked. */
  readonly takesMissing: boolean;
  /** The view of this member that the rules get. */
  readonly member: Member;
  tick = 0;

  // Elections.
  electionElapsed = 0;
  electionTimeout = 0;
  /** This member's election timeout; see Raft.setElectionTimeout. */
  electionTicks: number;
  /** What `electionTicks` was when `electionTimeout` was drawn. */
  electionTicksDrawnFrom = 0;
  /** The answers in this election, by voter. */
  readonly votes = new Map<NodeId, boolean>();
  campaignTransfer = false;
  /** The extra heartbeat delay when idle: set by this leader, or received from the leader. 0 means none. */
  restTicks = 0;
  /**
   * With leases: before this tick this member votes for nobody, itself included. It does so also when its link to the leader has closed:
   * the leader may still count on what this member had confirmed.
   */
  promisedTick = 0;
  /** Entries up to here may have been acknowledged by this member, and its disk has lost some. */
  repairTo: number;
  /** None of the lost entries is of a newer term. Infinity: unknown, since the disk had reported them as stored. */
  repairTerm: number;

  /** Set while it is not known whether an acknowledged entry is missing here. */
  doubt: Doubt | undefined;
  /** The doubt was not settled in time, and this member votes all the same. */
  doubtGivenUp = false;

  // The state of a leader.
  heartbeatElapsed = 0;
  /** Ticks from the last heartbeat to the next. */
  heartbeatTimeout: number;
  /** The end of the log at the last heartbeat. */
  heartbeatIndex = 0;
  /** The index of this term's no-op. */
  termStartIndex = 0;
  transferee: NodeId | undefined;
  transferElapsed = 0;
  /** A transfer was tried in this term. Its message may still arrive, and the candidate that it makes breaks a lease. */
  leaseGivenUp = false;
  uncommittedBytes = 0;
  nowMs = 0;
  readonly reads = new ReadRounds();
  /** Added to the ids of reads, which restart with each process: an answer to the process before must not fit (A3.5). */
  readonly readBase: number;
  readonly replication: Replication;

  // The content of the next Ready.
  readonly outbox = new Outbox();
  unstable: Entry[] = [];
  hardStateDirty = false;
  appendDue = false;
  heartbeatDue = false;
  /** The tick since which entries, or reads, wait for others to go with them. */
  holdsSendsSince: number | undefined;
  holdsReadsSince: number | undefined;
  readonly writes = new Writes();

  constructor(options: RaftOptions) {
    const { hardState, snapshot, entries, repairTo, repairTerm } = options.recovered;
    this.id = options.id;
    this.config = options.config;
    this.electionTicks = options.config.electionTimeoutTicks;
    this.heartbeatTimeout = options.config.heartbeatTicks;
    this.repairTo = repairTo ?? 0;
    this.safeguards = safeguardsWith(options.config.mutations);
    // This member does not know which leader it had followed before the restart, and what that one relies on.
    if (options.config.readMode === 'lease' && hardState !== undefined)
      this.promisedTick = this.safeguards.promisedTicks(this.electionTicks);
    this.randomBelow = options.randomBelow;
    this.mark = options.mark ?? (() => undefined);
    this.rules = { ...TODAYS_RULES, ...checkedRules(options.config.rules) };
    this.takesMissing = options.config.rules?.completes !== undefined;
    this.readBase = options.randomBelow(READ_BASES) * READ_IDS;
    this.log = this.safeguards.openLog(snapshot, entries);
    this.member = memberOf(this);
    this.replication = new Replication({
      log: this.log,
      limits: this.config,
      outbox: this.outbox,
      office: this,
      mark: this.mark,
      commitFor: this.safeguards.commitFor,
      waits: (id) => this.safeguards.waitsForCommit(this, id),
    });
    this.currentTerm = Math.max(hardState?.currentTerm ?? 0, this.log.lastTerm);
    this.repairTerm = repairTerm ?? this.currentTerm;
    this.votedFor = hardState?.currentTerm === this.currentTerm ? hardState.votedFor : undefined;
    const doubt = this.safeguards.doubtOf(options.recovered.doubt);
    if (doubt !== undefined) {
      const { doubtTicks: untilTick = Infinity } = this.config;
      this.doubt = newDoubt(doubt, options.randomBelow(INQUIRIES), untilTick);
      // That term had a leader, and this member may have voted for it in the write that is lost.
      if (doubt.term > this.currentTerm || (doubt.term === this.currentTerm && this.votedFor === undefined)) {
        this.currentTerm = doubt.term;
        this.votedFor = SOMEBODY;
      }
    }
    this.appliedIndex = snapshot?.index ?? 0;
    this.handedIndex = this.appliedIndex;
    // A disk that has lost entries may hold older ones in their place: the leader has to say again what is committed.
    const storedCommit = this.repairTo > this.appliedIndex ? 0 : (hardState?.commitIndex ?? 0);
    this.commitIndex = Math.min(this.log.lastIndex, Math.max(this.appliedIndex, storedCommit));
    this.resetElection();
    // Another member can be elected only with a change of voters that is not in this log. It commits nothing without this member, and
    // until then uses no lease. So there is no leader to wait for.
    if (this.#isAlone) {
      this.promisedTick = 0;
      this.electionTimeout = 1;
    }
  }

  /** Returns true if this is the only voter, also by each change of members that may have been committed. */
  get #isAlone(): boolean {
    return this.log
      .configurationsSince(this.commitIndex)
      .every(
        ({ voters, votersOutgoing }) => voters.length === 1 && voters[0] === this.id && votersOutgoing.length === 0,
      );
  }

  get progress(): ReadonlyMap<NodeId, Progress> {
    return this.replication.progress;
  }

  get configuration(): Configuration {
    return this.log.configuration;
  }

  /** Returns true if `holds` is true for a majority of the voters; in a joint configuration, for both majorities. */
  quorum(holds: (id: NodeId) => boolean): boolean {
    return hasQuorum(this.safeguards.decidingVoters(this.configuration), holds);
  }

  /** Returns true if a leader of this term is known to be alive: votes are refused meanwhile (thesis §6.4.1 and §4.2.3). */
  get hearsLeader(): boolean {
    return (
      this.leader !== undefined &&
      (this.role === 'leader' || this.electionElapsed < this.electionTicks + this.restTicks)
    );
  }

  /** See Raft.impaired. */
  get impaired(): boolean {
    return this.commitIndex < this.repairTo;
  }

  contactTicks(id: NodeId): number {
    return this.tick - (this.progress.get(id)?.contactTick ?? this.tick);
  }

  /** Returns true if the member answered so recently that this leader still counts on it, `ticksAhead` from now. */
  hears(id: NodeId, ticksAhead = 0): boolean {
    return !this.progress.has(id) || this.contactTicks(id) + ticksAhead <= 2 * this.electionTicks;
  }

  /** This leader has something to say: heartbeats are as close as ever again. */
  endRest(): void {
    this.restTicks = 0;
    this.heartbeatTimeout = this.config.heartbeatTicks;
  }

  resetElection(): void {
    this.electionElapsed = 0;
    this.restTicks = 0;
    this.electionTicksDrawnFrom = this.electionTicks;
    this.electionTimeout = ticksOf(this.rules.electionWait(this.member));
  }

  /** Returns true if the rules give a candidate the vote that safety allows. */
  favours(id: NodeId, { term, lastLogIndex, lastLogTerm, preVote }: Message & { type: 'vote' }): boolean {
    return this.rules.favours(this.member, { id, term, lastLogIndex, lastLogTerm, preVote });
  }

  /** Entries and reads no longer wait for others to go with them. */
  releaseHeld(): void {
    this.holdsSendsSince = undefined;
    this.holdsReadsSince = undefined;
  }

  becomeFollower(term: number, leader: NodeId | undefined): void {
    assert(term >= this.currentTerm, 'term % is below the current %', term, this.currentTerm);
    const wasLeader = this.role === 'leader';
    if (term > this.currentTerm) {
      this.currentTerm = term;
      this.votedFor = undefined;
      this.hardStateDirty = true;
    }
    this.role = 'follower';
    this.leader = leader;
    this.replication.progress.clear();
    this.outbox.dropSnapshots();
    this.votes.clear();
    this.transferee = undefined;
    if (this.reads.areWaiting) this.mark('raft: read dropped with the leadership');
    this.reads.reset();
    this.releaseHeld();
    // A higher term alone is no sign of a leader: otherwise a candidate that cannot win would keep those waiting that can (A3.29). A member
    // that led has no timer that could keep running.
    if (leader !== undefined || wasLeader) this.resetElection();
  }

  followLeader(from: NodeId, restTicks = 0): void {
    assert(this.role !== 'leader', `two leaders, ${this.id} and ${from}, in term ${this.currentTerm}`);
    if (this.role !== 'follower') this.becomeFollower(this.currentTerm, from);
    else if (this.leader !== from || this.electionTicksDrawnFrom !== this.electionTicks) this.resetElection();
    this.leader = from;
    this.electionElapsed = 0;
    // Bounded: whatever another member says, a leader that is gone has to be missed.
    this.restTicks = Math.min(restTicks, this.electionTicks);
    if (this.config.readMode === 'lease')
      this.promisedTick = this.tick + this.safeguards.promisedTicks(this.config.electionTimeoutTicks);
  }

  /** Raft §5.1: a higher term makes this member a follower, a lower one is refused. False when the message needs no more. */
  admitTerm(from: NodeId, message: Message): boolean {
    if (message.term > this.currentTerm) {
      if (!this.safeguards.mayEndTerm(this, from, message)) {
        this.mark('raft: vote refused under a live leader');
        return false;
      }
      // A pre-vote asks about a term that nobody has entered.
      if (message.type === 'vote' && message.preVote) return true;
      if (message.type === 'voteReply' && message.preVote && message.granted) return true;
      const isLeaderMessage = message.type === 'append' || message.type === 'heartbeat';
      this.becomeFollower(message.term, isLeaderMessage ? from : undefined);
      return true;
    }
    if (message.term === this.currentTerm) return true;
    if (message.type === 'append' || message.type === 'heartbeat') {
      this.mark('raft: leader of an older term refused');
      // A leader of an old term learns of the newer term from this answer. So does the leader of a member that came back with a higher term,
      // which pre-vote keeps from raising the terms of the others.
      this.outbox.sendAfterPersist(from, {
        type: 'appendReply',
        term: this.currentTerm,
        rejected: true,
        index: 0,
        hintIndex: 0,
        hintTerm: 0,
      });
    } else if (message.type === 'vote') {
      this.outbox.sendAfterPersist(from, {
        type: 'voteReply',
        term: this.currentTerm,
        preVote: message.preVote,
        granted: false,
      });
    }
    return false;
  }
}

type Write = {
  readyId: number;
  /** The last entry that it has. */
  last: { index: number; term: number } | undefined;
  /** The term in which it holds this member's vote for itself; 0 when it does not. */
  ownVoteTerm: number;
};

/** The writes that are on their way to the disk, and what is durable when each is done. */
class Writes {
  /** In the order in which they were given, which is the order of the disk. */
  #underWay: Write[] = [];

  get areDone(): boolean {
    return this.#underWay.length === 0;
  }

  begin(write: Write): void {
    this.#underWay.push(write);
  }

  /** The write of this ready, and all before it, are durable. Returns the newest term in which one of them holds this member's own vote. */
  end(readyId: number, log: RaftLog, isStillInLog: Safeguards['isStillInLog']): number {
    let ownVoteTerm = 0;
    while ((this.#underWay[0]?.readyId ?? Infinity) <= readyId) {
      const done = this.#underWay.shift();
      if (!done) break;
      if (done.last && isStillInLog(log, done.last))
        log.persistedIndex = Math.max(log.persistedIndex, Math.min(done.last.index, log.lastIndex));
      ownVoteTerm = Math.max(ownVoteTerm, done.ownVoteTerm);
    }
    return ownVoteTerm;
  }

  /** See `Safeguards.writesWereCut`. */
  cutFrom(index: number, log: RaftLog): boolean {
    const last = { index: index - 1, term: log.termAt(index - 1) ?? 0 };
    const overtaken = this.#underWay.filter((write) => write.last && write.last.index >= index);
    for (const write of overtaken) write.last = last;
    return overtaken.length > 0;
  }
}
