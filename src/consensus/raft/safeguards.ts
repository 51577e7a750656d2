/**
 * The decisions on which the safety of the core hangs, one for each trap (docs/developers/raft-traps.md). Each is a small function of its own, so
 * that a mistake can take its place (mutations.ts): tests and the simulator have to find each mistake.
 */
import { isJoint, isVoter } from './configuration.ts';
import { type Doubter, endsBefore, isInDoubt } from './doubt.ts';
import { RaftLog } from './log.ts';
import type { Progress } from './progress.ts';
import type { Outbox, Replication } from './replication.ts';
import type { Configuration, Entry, Message, NodeId, Role, SnapshotMeta } from './types.ts';

type Vote = Message & { type: 'vote' };
type EntryId = { index: number; term: number };

/** What the decisions need of the core, which imports them. core.ts says what each means. */
interface State extends Doubter {
  readonly config: { readonly leaseMs?: number };
  readonly configuration: Configuration;
  role: Role;
  currentTerm: number;
  votedFor: NodeId | undefined;
  hardStateDirty: boolean;
  readonly votes: ReadonlyMap<NodeId, boolean>;
  readonly termStartIndex: number;
  readonly promisedTick: number;
  readonly repairTo: number;
  readonly repairTerm: number;
  readonly transferee: NodeId | undefined;
  readonly leaseGivenUp: boolean;
  readonly progress: ReadonlyMap<NodeId, Progress>;
  readonly replication: Replication;
  readonly writes: { cutFrom(index: number, log: RaftLog): boolean };
  favours(id: NodeId, message: Vote): boolean;
  quorum(holds: (id: NodeId) => boolean): boolean;
  becomeFollower(term: number, leader: NodeId | undefined): void;
}

export const SAFEGUARDS = {
  // ── the disk ────────────────────────────────────────────────────────────────────────────────

  openLog: (snapshot: SnapshotMeta | undefined, entries: Entry[]): RaftLog => new RaftLog(snapshot, entries),
  /** A vote, or an acknowledgement, leaves when the disk has what it promises. */
  sendPromise: (outbox: Outbox, to: NodeId, message: Message): void => outbox.sendAfterPersist(to, message),
  /** The leader counts its own copy of an entry when the entry is on its disk. */
  ownMatchIndex: ({ log }: State): number => log.persistedIndex,
  /**
   * Returns true if a candidate's vote for itself is on its disk. After a power cut a leader without it could be elected again in
   * the same term, and write other entries under the same numbers.
   */
  isOwnVoteWritten: ({ id, votes }: State): boolean => votes.get(id) === true,
  /** A finished write vouches for an entry only while that entry is in the log: the same index may hold another one by now. */
  isStillInLog: (log: RaftLog, { index, term }: EntryId): boolean => log.matches(index, term),
  /**
   * The log was cut at this index: writes under way vouch only for the entries before it, even when the same entry comes back (A3.15).
   * Returns whether such a write is under way.
   */
  writesWereCut: ({ writes, log }: State, index: number): boolean => writes.cutFrom(index, log),
  /** The last write was cut off: an acknowledged entry may be missing (doubt.ts). */
  doubtOf: (found: EntryId | undefined): EntryId | undefined => found,
  /** All logs end before the lost write does. An earlier entry of it may be committed: the longest of them has it. */
  remainingDoubt: (longest: EntryId): EntryId => longest,
  /** The first round of answers shows only that no leader counts on the lost write any more. */
  inquiryRounds: (): number => 2,
  /** Any voter may be the leader that still counts on the lost write. */
  unheardMax: (_voters: number): number => 0,
  /** The lost write may have changed the voters. */
  votersToHear: (named: readonly NodeId[]): readonly NodeId[] => named,

  // ── elections ───────────────────────────────────────────────────────────────────────────────

  /** A pre-vote only asks: the term stays as it is. */
  beginPreVote(core: State): void {
    core.role = 'preCandidate';
  },
  /** A candidate cannot end the term of a living leader, unless that leader has asked it to (thesis §4.2.3). */
  mayEndTerm: (core: State, from: NodeId, message: Message): boolean =>
    message.type !== 'vote' || message.transfer || core.favours(from, message),
  /** Raft §5.4.1: a leader has all that was committed. */
  isUpToDate: (log: RaftLog, { lastLogIndex, lastLogTerm }: Vote): boolean => log.isUpToDate(lastLogIndex, lastLogTerm),
  mayVote,
  /**
   * A candidate takes entries of a voter only when that voter's log is more up to date than its own: what it cuts was then not committed, and
   * never will be.
   */
  isBehind: ({ log }: State, { lastLogIndex, lastLogTerm }: Pick<Vote, 'lastLogIndex' | 'lastLogTerm'>): boolean =>
    log.isUpToDate(lastLogIndex, lastLogTerm) && (log.lastIndex !== lastLogIndex || log.lastTerm !== lastLogTerm),
  /**
   * A leader of this term may count on the entries that would be cut, since this member may have acknowledged them. A candidate has begun a
   * term of its own, in which it has acknowledged nothing.
   */
  mayCut: (core: State): boolean => core.role === 'candidate',
  /** Entries of a term come from its leader. A candidate that took them would count its votes by the voters that this leader has chosen. */
  isTermTaken: ({ currentTerm }: State, { lastLogTerm }: Pick<Vote, 'lastLogTerm'>): boolean =>
    lastLogTerm >= currentTerm,
  /** The next batch of a voter begins behind this one. Otherwise a conflict that is more than a batch ahead is never reached. */
  agreedIndex: ({ commitIndex }: State, batch: readonly Entry[]): number =>
    Math.max(commitIndex, batch.at(-1)?.index ?? 0),
  /** A member that has lost entries does not campaign until the leader has refilled it. */
  isWhole: (core: State): boolean => !core.impaired,

  // ── committing ──────────────────────────────────────────────────────────────────────────────

  /** The voters whose majority decides: in a joint configuration, of both groups (Raft §6). */
  decidingVoters: (configuration: Configuration): Configuration => configuration,
  /** An entry of an older term can still be overwritten when a majority has it (Raft §5.4.2, figure 8). */
  isOfOwnTerm: ({ log, currentTerm }: State, index: number): boolean => log.termAt(index) === currentTerm,
  /**
   * The commit index that a heartbeat sends to a member: never more than the member is known to have, since it could take an
   * older entry for committed.
   */
  commitFor: (log: RaftLog, commitIndex: number, matchIndex: number): { commitIndex: number; commitTerm?: number } => {
    const known = Math.min(commitIndex, matchIndex);
    const commitTerm = log.termAt(known);
    return commitTerm === undefined ? { commitIndex: known } : { commitIndex: known, commitTerm };
  },
  /**
   * A learner gets entries only when the leader has committed one of its term. Otherwise it could be left with the newest log: it never
   * campaigns, and would refuse a candidate whose uncommitted configuration needs its vote.
   */
  waitsForCommit: ({ commitIndex, termStartIndex, configuration }: State, id: NodeId): boolean =>
    commitIndex < termStartIndex && !isVoter(configuration, id),
  /**
   * The disk may have lost entries that the leader believes to be here: after damage only an append that fits proves that they
   * are.
   */
  believesHeartbeat: (core: State): boolean => !core.impaired,
  /** Raft §5.3: the log is cut only at an entry that really conflicts; a shorter, older message cuts nothing. -1: none conflicts. */
  firstConflict: (log: RaftLog, entries: readonly Entry[]): number =>
    entries.findIndex(({ index, term }) => !log.matches(index, term)),
  /** A snapshot may be older than what this member has by now (etcd #18055). */
  isNewer: ({ commitIndex }: State, { index }: SnapshotMeta): boolean => index > commitIndex,
  /** A message may be lost, or its answer: a member that responds is sent to again. */
  resend: (core: State, to: NodeId, progress: Progress): void => core.replication.heard(to, progress, core.tick),

  // ── changes of members ──────────────────────────────────────────────────────────────────────

  /** One change at a time, and only after an entry of this term is committed (Ongaro 2015, the single-server bug). */
  refusalOfChange(core: State): 'termNotCommitted' | 'changeInFlight' | undefined {
    if (core.commitIndex < core.termStartIndex) return 'termNotCommitted';
    const isUnderWay = core.log.configurationIndex > core.commitIndex || isJoint(core.configuration);
    return isUnderWay ? 'changeInFlight' : undefined;
  },
  /** The configuration that is changed. It remembers removed ids, which never come back: a copy of their disk would vote twice (A3.12). */
  configurationToChange: (configuration: Configuration): Configuration => configuration,
  /** A leader that removed itself steps down. */
  isRemoved: ({ configuration, id }: State): boolean => !isVoter(configuration, id),
  /** While leadership is handed over nothing is appended: the target, which was told to campaign, would lack it. */
  isHandingOver: ({ transferee }: State): boolean => transferee !== undefined,
  /** Only a member with the whole log is told to take over. */
  mayTakeOver: (core: State, heir: NodeId): boolean => core.progress.get(heir)?.matchIndex === core.log.lastIndex,

  // ── reads ───────────────────────────────────────────────────────────────────────────────────

  /** Before an entry of its term is committed, a leader does not know what is committed (Raft §8). */
  isTermCommitted: ({ commitIndex, termStartIndex }: State): boolean => commitIndex >= termStartIndex,
  /** A leader that was replaced does not know it: a quorum has to confirm that it still leads. */
  isConfirmed: (core: State, hasConfirmed: (id: NodeId) => boolean): boolean => core.quorum(hasConfirmed),
  /** The ids of reads restart with the process: an answer to the process before is not for this one (A3.5). */
  isOfThisProcess: (id: number, { from, count }: { from: number; count: number }): boolean =>
    id >= from && id < from + count,
  /** How long a lease lasts after the heartbeat that a quorum has confirmed. */
  leaseMs: ({ config }: State): number => config.leaseMs ?? 0,
  /** A transfer ends the lease before its message leaves: the heir may be elected while this leader still counts on the lease (A3.6). */
  isLeaseGivenUp: (_core: State): boolean => true,
  /** For this many ticks a member that may have confirmed a lease votes for nobody. */
  promisedTicks: (ticks: number): number => ticks,
};

export type Safeguards = typeof SAFEGUARDS;

/** Returns true if a vote for a log that is up to date cannot harm an entry, or a lease, that this member has vouched for. */
function mayVote(core: State, message: Vote): boolean {
  const { transfer } = message;
  if (isInDoubt(core) && core.doubt !== undefined && endsBefore(core.doubt, message)) {
    core.mark('raft: no vote for a log that ends before a write that was cut off');
    return false;
  }
  const isWhole = !core.impaired || hasLostEntries(core, message);
  if (!isWhole) core.mark('raft: no vote of a damaged member');
  else if (core.impaired) core.mark('raft: vote of a damaged member for a log that has what it lost');
  // A leader that hands over has given up its lease.
  const isFree = core.tick >= core.promisedTick || transfer;
  if (!isFree) core.mark('raft: no vote while a lease may be held');
  return isWhole && isFree;
}

/**
 * Returns true if a candidate's log is at least as up to date as the log of this member was before the damage: then it has all
 * that was committed with this member's help (Raft §5.4.1). Where there are two voters, only the damaged one can elect the other,
 * which is to refill it.
 */
function hasLostEntries(core: State, { lastLogTerm, lastLogIndex }: Vote): boolean {
  const { repairTerm, repairTo } = core;
  return lastLogTerm > repairTerm || (lastLogTerm === repairTerm && lastLogIndex >= repairTo);
}
