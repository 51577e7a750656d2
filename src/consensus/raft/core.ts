/**
 * The state of the Raft core, and the role changes that any part of it may cause. The parts are functions over this
 * state: elections.ts, leading.ts, replication.ts. safeguards.ts has the decisions on which safety depends. Nothing
 * outside this folder sees the state.
 */
import { assert } from '#src/base/errors.ts';
import { hasQuorum } from './configuration.ts';
import { createTornWriteDoubt, type TornWriteDoubt } from './doubt.ts';
import type { RaftLog } from './log.ts';
import type { RaftMark } from './marks.ts';
import { type RaftMutation, raftSafeguardsWith } from './mutations.ts';
import { checkedRules } from './rule-answers.ts';
import type { RaftSafeguards } from './safeguards.ts';
import type { FollowerProgress } from './progress.ts';
import { ReadRounds } from './reads.ts';
import { LogReplicator, RaftOutbox } from './replication.ts';
import { memberOf, ticksOf, TODAYS_RULES, type Member, type RaftRules } from './rules.ts';
import type { RaftConfiguration, RaftEntry, RaftMessage, NodeId, RaftRole, HardState, SnapshotMeta } from './types.ts';

/**
 * The number of read ids per process. `READ_BASES` is the number of id ranges from which a process picks one at random.
 * Their product stays below 2^53.
 */
export const READ_IDS_PER_PROCESS = 2 ** 32;
const READ_BASES = 2 ** 20;
const INQUIRIES = 2 ** 31;
/**
 * The value of `votedFor` when this member may have voted but does not know for whom. It is not a valid member name.
 */
export const UNKNOWN_VOTE_RECIPIENT = '?';

export interface RaftConfig {
  /** The minimum time without hearing from a leader before an election starts, in ticks. */
  electionTimeoutTicks: number;
  /**
   * The maximum random addition to each election wait, as a fraction of the timeout (Raft §9.3). A smaller value elects
   * sooner but splits more votes. The default is 1, for waits in [n, 2n).
   */
  electionSpread?: number;
  heartbeatTicks: number;
  /**
   * The additional ticks between heartbeats while the cluster is idle. The leader announces this to the members, which
   * extend their election timeout by as much. A leader failure that does not close its links is then detected later.
   * Not used with leases, which each heartbeat renews.
   */
  restingHeartbeatTicks?: number;
  /** The maximum bytes of entry data in one append message. A single entry may exceed it. */
  appendBytesMax: number;
  inflightMessagesMax: number;
  inflightBytesMax: number;
  /** Proposals are rejected while more than this many bytes are uncommitted. */
  uncommittedBytesMax: number;
  /**
   * How reads are confirmed: by a round of heartbeats, or under the leader's lease (thesis §6.4.1), which relies on
   * clocks that run at about the same speed. All members must use the same mode: with 'lease', a restarted member
   * refuses votes for one election timeout, since it does not know which leader it had followed. The caller supplies
   * the time (`passTime`).
   */
  readMode?: 'index' | 'lease';
  /**
   * The duration of a leader lease, measured from the sending of the heartbeat that a quorum confirmed. It must be
   * below the shortest election timeout.
   */
  leaseMs?: number;
  /**
   * How long a member whose last log write was torn waits for a voter that does not report where its log ends,
   * counted while a majority is in contact (doubt.ts). The default is forever.
   */
  doubtTicks?: number;
  /** Rules that override the default rules. */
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
  // Entries for a member that is catching up are encoded in one event-loop turn on the leader, and decoded, checked and
  // written in one turn on the member. This limit keeps both turns short, and is enough for a fast link.
  inflightBytesMax: 4 * 1024 * 1024,
  uncommittedBytesMax: 64 * 1024 * 1024,
};

export interface RaftOptions {
  id: NodeId;
  config: RaftConfig;
  /** Returns a uniform random integer in [0, bound), for election timeouts. */
  randomBelow: (bound: number) => number;
  recovered: {
    hardState: HardState | undefined;
    snapshot: SnapshotMeta | undefined;
    entries: RaftEntry[];
    /** The highest index that this member may have acknowledged before its disk lost entries (see `impaired`). */
    repairTo?: number | undefined;
    /** The highest term that a lost entry can have. The default is the member's current term. */
    repairTerm?: number | undefined;
    /** The last entry of the final write, if that write was torn (doubt.ts). */
    doubt?: { index: number; term: number } | undefined;
  };
  /** Called with the name of a rare situation, for the simulator's coverage. */
  mark?: ((mark: RaftMark) => void) | undefined;
}

export class RaftCoreState {
  readonly id: NodeId;
  readonly config: RaftConfig;
  readonly log: RaftLog;
  role: RaftRole = 'follower';
  currentTerm: number;
  votedFor: NodeId | undefined;
  leader: NodeId | undefined;
  commitIndex: number;
  /** The index up to which committed entries have been delivered in a Ready. */
  handedIndex: number;
  appliedIndex: number;

  readonly randomBelow: (bound: number) => number;
  readonly mark: (mark: RaftMark) => void;
  readonly rules: RaftRules;
  readonly safeguards: RaftSafeguards;
  /**
   * True if this member, as a candidate, requests and accepts missing entries from voters (the experimental rule
   * `completes`). Voters of some older releases send them on request.
   */
  readonly takesMissing: boolean;
  /** The view of this member that is passed to the replaceable Raft rules (rules.ts). */
  readonly member: Member;
  tick = 0;

  // The ticks since the election timer was last reset.
  electionElapsed = 0;
  electionTimeout = 0;
  /** This member's election timeout; see Raft.setElectionTimeout. */
  electionTicks: number;
  /** The part of `electionTicks` that does not widen the random addition to a wait. */
  electionGraceTicks = 0;
  /** The value that `electionTicks` had when the randomized `electionTimeout` was chosen. */
  electionTicksDrawnFrom = 0;
  /** The responses received in the current election, by voter. */
  readonly votes = new Map<NodeId, boolean>();
  campaignTransfer = false;
  /**
   * True if a member that counts this one as a voter has asked for its vote with a shorter log, and there has been no
   * leader since. A learner then campaigns; see `mayCampaign` (elections.ts).
   */
  hasRefusedShorterLog = false;
  /** The extra heartbeat delay when idle: set by this leader, or received from the leader. 0 means none. */
  restTicks = 0;
  /**
   * With leases: the tick before which this member votes for nobody, including itself. This holds even if its link to
   * the leader has closed, because the leader may still rely on this member's last confirmation.
   */
  promisedTick = 0;
  /** The highest index that this member may have acknowledged before its disk lost entries. */
  repairTo: number;
  /**
   * The highest term that a lost entry can have. Infinity means unknown, because the disk had reported the entries as
   * stored.
   */
  repairTerm: number;

  /** Set while it is unknown whether a torn last write contained an acknowledged entry (doubt.ts). */
  doubt: TornWriteDoubt | undefined;
  /**
   * True if it could not be determined in time whether the torn last write was committed, so this member votes anyway.
   */
  doubtGivenUp = false;
  /**
   * Set once a leader's log is found to differ from this one at a committed index. See `Raft.overwrittenIndex`.
   */
  overwrittenIndex: number | undefined;

  // The ticks since the leader's last heartbeat.
  heartbeatElapsed = 0;
  /** Ticks from the last heartbeat to the next. */
  heartbeatTimeout: number;
  /** The leader's last log index at the time of the last heartbeat. */
  heartbeatIndex = 0;
  /** The index of this term's no-op. */
  termStartIndex = 0;
  transferee: NodeId | undefined;
  transferElapsed = 0;
  /**
   * True once a leadership transfer was attempted in this term. Its timeoutNow message may still arrive, and the
   * resulting election would not respect the lease.
   */
  leaseGivenUp = false;
  uncommittedBytes = 0;
  nowMs = 0;
  readonly reads = new ReadRounds();
  /**
   * A random offset added to read ids, which restart with each process, so that a response meant for the previous
   * process cannot match (docs/developers/raft-traps.md A3.5).
   */
  readonly readBase: number;
  readonly replication: LogReplicator;

  // The outgoing messages and confirmed reads for the next Ready.
  readonly outbox = new RaftOutbox();
  unstable: RaftEntry[] = [];
  hardStateDirty = false;
  appendDue = false;
  heartbeatDue = false;
  /** The ticks at which the leader began to hold back entries and reads for batching. */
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
    this.safeguards = raftSafeguardsWith(options.config.mutations);
    // After a restart, refuse votes for one lease period, because this member may have confirmed the lease of a leader
    // that it no longer remembers.
    if (options.config.readMode === 'lease' && hardState !== undefined)
      this.promisedTick = this.safeguards.promisedTicks(this.electionTicks);
    this.randomBelow = options.randomBelow;
    this.mark = options.mark ?? (() => undefined);
    this.rules = { ...TODAYS_RULES, ...checkedRules(options.config.rules) };
    this.takesMissing = options.config.rules?.completes !== undefined;
    this.readBase = options.randomBelow(READ_BASES) * READ_IDS_PER_PROCESS;
    this.log = this.safeguards.openLog(snapshot, entries);
    this.member = memberOf(this);
    this.replication = new LogReplicator({
      log: this.log,
      limits: this.config,
      outbox: this.outbox,
      office: this,
      mark: this.mark,
      commitFor: this.safeguards.commitFor,
      revealsLoss: this.safeguards.revealsLoss,
      waits: (id) => this.safeguards.waitsForCommit(this, id),
    });
    this.currentTerm = Math.max(hardState?.currentTerm ?? 0, this.log.lastTerm);
    this.repairTerm = repairTerm ?? this.currentTerm;
    this.votedFor = hardState?.currentTerm === this.currentTerm ? hardState.votedFor : undefined;
    const doubt = this.safeguards.doubtOf(options.recovered.doubt);
    if (doubt !== undefined) {
      this.doubt = createTornWriteDoubt(doubt, options.randomBelow(INQUIRIES), this.config.doubtTicks ?? Infinity);
      // The torn write's term had a leader, and this member's vote in that term may have been lost with the write. It
      // must not vote again in that term.
      if (doubt.term > this.currentTerm || (doubt.term === this.currentTerm && this.votedFor === undefined)) {
        this.currentTerm = doubt.term;
        this.votedFor = UNKNOWN_VOTE_RECIPIENT;
      }
    }
    this.appliedIndex = snapshot?.index ?? 0;
    this.handedIndex = this.appliedIndex;
    // A disk that has lost entries may hold older entries in their place, so the stored commit index is not trusted and
    // must be learned from the leader again.
    const storedCommit = this.repairTo > this.appliedIndex ? 0 : (hardState?.commitIndex ?? 0);
    this.commitIndex = Math.min(this.log.lastIndex, Math.max(this.appliedIndex, storedCommit));
    this.resetElection();
    // A sole voter campaigns immediately, because there is no leader to wait for. Another member could be elected only
    // through a voter change that is not in this log. Such a leader can commit nothing without this member, and uses no
    // lease until it has committed an entry.
    if (this.#isAlone) {
      this.promisedTick = 0;
      this.electionTimeout = 1;
    }
  }

  /** Returns true if this member is the only voter in every configuration that may be in force. */
  get #isAlone(): boolean {
    return this.log
      .configurationsSince(this.commitIndex)
      .every(
        ({ voters, votersOutgoing }) => voters.length === 1 && voters[0] === this.id && votersOutgoing.length === 0,
      );
  }

  get progress(): ReadonlyMap<NodeId, FollowerProgress> {
    return this.replication.progress;
  }

  get configuration(): RaftConfiguration {
    return this.log.configuration;
  }

  /** Returns true if `holds` is true for a majority of the voters; in a joint configuration, for both majorities. */
  quorum(holds: (id: NodeId) => boolean): boolean {
    return hasQuorum(this.safeguards.decidingVoters(this.configuration), holds);
  }

  /**
   * Returns true if a leader of this term is known to be alive. Votes are refused while that holds (thesis §6.4.1 and
   * §4.2.3).
   */
  get hearsLeader(): boolean {
    return (
      this.leader !== undefined &&
      (this.role === 'leader' || this.electionElapsed < this.electionTicks + this.restTicks)
    );
  }

  /** Whether this member's disk has lost entries that the leader has not resent yet. See `Raft.impaired`. */
  get impaired(): boolean {
    return this.commitIndex < this.repairTo;
  }

  contactTicks(id: NodeId): number {
    return this.tick - (this.progress.get(id)?.contactTick ?? this.tick);
  }

  /** Returns true if the member responded recently enough to still count as alive `ticksAhead` ticks from now. */
  hears(id: NodeId, ticksAhead = 0): boolean {
    return !this.progress.has(id) || this.contactTicks(id) + ticksAhead <= 2 * this.electionTicks;
  }

  /** Returns to the normal heartbeat interval, because the leader is no longer idle. */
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

  /**
   * Returns true if the replaceable rule `favours` (rules.ts) gives this candidate the vote. Raft's safety checks are
   * made separately.
   */
  favours(id: NodeId, { term, lastLogIndex, lastLogTerm, preVote }: RaftMessage & { type: 'vote' }): boolean {
    return this.rules.favours(this.member, { id, term, lastLogIndex, lastLogTerm, preVote });
  }

  /** Stops holding back entries and reads for batching. */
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
    // Do not reset the election timer just for a higher term, which does not prove that a leader exists. Otherwise a
    // candidate that cannot win would keep delaying those that can (docs/developers/raft-traps.md A3.29). A former
    // leader has no running timer, so it needs a reset.
    if (leader !== undefined || wasLeader) this.resetElection();
  }

  followLeader(from: NodeId, restTicks = 0): void {
    assert(this.role !== 'leader', `two leaders, ${this.id} and ${from}, in term ${this.currentTerm}`);
    if (this.role !== 'follower') this.becomeFollower(this.currentTerm, from);
    else if (this.leader !== from || this.electionTicksDrawnFrom !== this.electionTicks) this.resetElection();
    this.leader = from;
    this.electionElapsed = 0;
    this.hasRefusedShorterLog = false;
    // Limit the announced idle delay, so that a failed leader is detected whatever value it sent.
    this.restTicks = Math.min(restTicks, this.electionTicks);
    if (this.config.readMode === 'lease')
      this.promisedTick = this.tick + this.safeguards.promisedTicks(this.config.electionTimeoutTicks);
  }

  /**
   * Applies the term rules of Raft §5.1 to an incoming message, and returns false if it needs no further handling.
   *
   * A higher term normally makes this member a follower in that term, with two exceptions. A vote request is ignored
   * while a leader is known to be alive, so that a partitioned or removed member cannot depose a working leader. And
   * pre-vote requests and granted pre-votes carry a term that nobody has entered yet, so adopting it would cause the
   * disruption that pre-vote prevents. A message from an older term is never processed. Appends, heartbeats and vote
   * requests get a rejection with the current term, so that a stale leader or candidate steps down.
   */
  admitTerm(from: NodeId, message: RaftMessage): boolean {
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
      // This response tells a leader of an older term about the newer term. It also lets a member that returned with a
      // higher term rejoin, since pre-vote keeps that member from raising the others' terms.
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
  /** The last entry in this write. */
  last: { index: number; term: number } | undefined;
  /** The term in which this write records the member's vote for itself, or 0 if it records no such vote. */
  ownVoteTerm: number;
};

/** Tracks the disk writes in flight, and what becomes durable when each completes. */
class Writes {
  /** The writes in flight, in submission order, which is the order in which the disk completes them. */
  #underWay: Write[] = [];

  get areDone(): boolean {
    return this.#underWay.length === 0;
  }

  begin(write: Write): void {
    this.#underWay.push(write);
  }

  /**
   * Marks the write of this Ready and all earlier writes as durable. Returns the newest term in which one of them
   * records this member's vote for itself.
   *
   * A write's completion advances `persistedIndex` only if its last entry, identified by index and term, is still in
   * the log. While the write was in flight, a new leader may have truncated those entries and appended different ones
   * at the same indexes. Matching by index alone would then report the new entries as durable before they are written,
   * and a power failure could lose an entry that was counted towards a quorum (docs/developers/raft-traps.md A3.15).
   */
  end(readyId: number, log: RaftLog, isStillInLog: RaftSafeguards['isStillInLog']): number {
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

  /**
   * Limits the writes in flight to the entries before `index`, after a truncation. Returns true if any was affected.
   * See `Safeguards.writesWereCut`.
   */
  cutFrom(index: number, log: RaftLog): boolean {
    const last = { index: index - 1, term: log.termAt(index - 1) ?? 0 };
    const overtaken = this.#underWay.filter((write) => write.last && write.last.index >= index);
    for (const write of overtaken) write.last = last;
    return overtaken.length > 0;
  }
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export { READ_IDS_PER_PROCESS as READ_IDS, UNKNOWN_VOTE_RECIPIENT as SOMEBODY, RaftCoreState as Core };
