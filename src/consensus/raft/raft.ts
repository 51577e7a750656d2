/**
 * The consensus core: Raft (Ongaro and Ousterhout 2014) with pre-vote, check-quorum, pipelining, ReadIndex, learners,
 * joint consensus and leadership transfer. It takes inputs and produces a `RaftReady`, and has no socket, file, clock or
 * randomness of its own.
 * Owns: term, vote, log, roles, and each member's replication progress.
 * Imports: base. Never: the meaning of an entry's data, how messages travel, when a disk has synced (the core is
 * notified).
 * Read next: types.ts and options.ts (the public types), then core.ts (the state) and the code that works on it:
 * elections.ts, leading.ts (with replication.ts, progress.ts, configuration.ts). safeguards.ts has the decisions on
 * which safety depends, invariants.ts checks the invariants, and docs/developers/internals.md describes a failover.
 */
import { assert } from '#src/base/errors.ts';
import {
  acceptReplicatedEntries,
  advanceCommit,
  appendLeaderEntries,
  changeConfiguration,
  commitTo,
} from './committing.ts';
import { enqueueReadIndexRequest, onReadIndexReply } from './confirming.ts';
import {
  beginLeadershipTransfer,
  endLeadershipTransfer,
  hasRecentQuorumContact,
  hasSendsDue,
  onAppendReply,
  onHeartbeatReply,
  sendAppends,
  tickLeader,
} from './leading.ts';
import { decodeConfiguration } from './configuration.ts';
import { noteContactDuringDoubt } from './doubt.ts';
import {
  countVotes,
  hastenElection,
  mayCampaign,
  onMissingEntries,
  onVoteReply,
  onVoteRequest,
  startElection,
  tickElection,
} from './elections.ts';
import { checkRaftInvariants } from './invariants.ts';
import type { RaftProposalResult } from './options.ts';
import { becomeProbe } from './progress.ts';
import type {
  ConfigurationChange,
  NodeId,
  RaftConfiguration,
  RaftEntry,
  RaftMessage,
  RaftReady,
  SnapshotMeta,
} from './types.ts';
import { RaftView } from './view.ts';
import { type RaftCoreState, type RaftOptions, ELECTION_STRETCH_MAX } from './core.ts';

export { bootstrapState } from './options.ts';
export { ELECTION_STRETCH_MAX, RAFT_DEFAULTS } from './core.ts';
export type { RaftProposalResult } from './options.ts';
export type { RaftConfig } from './core.ts';
export type { RaftOptions } from './core.ts';
export type { RaftRules } from './rules.ts';
export { RAFT_MUTATIONS, type RaftMutation } from './mutations.ts';

export class Raft extends RaftView {
  readonly #readies = new Readies();

  constructor(options: RaftOptions) {
    super(options);
    checkRaftInvariants(this.core);
  }

  /** Advances the logical clock by `count` ticks. One call with many ticks is equivalent to many calls with one. */
  tick(count = 1): void {
    const { core } = this;
    // No response arrives between these ticks, so if a quorum is still considered alive after the last tick, it was
    // alive after every tick.
    const isQuorumSure = count > 1 && core.role === 'leader' && hasRecentQuorumContact(core, core.tick + count);
    for (let i = 0; i < count; i += 1) {
      core.tick += 1;
      if (core.role === 'leader') tickLeader(core, isQuorumSure);
      else tickElection(core);
    }
    checkRaftInvariants(core);
  }

  /**
   * Returns the number of ticks until the next timer is due, at least 1. The caller may pass that many ticks in one
   * call.
   */
  ticksUntilDue(): number {
    const { core } = this;
    if (core.holdsSendsSince !== undefined || core.holdsReadsSince !== undefined) return 1;
    const due =
      core.role === 'leader'
        ? core.heartbeatTimeout - core.heartbeatElapsed
        : core.electionTimeout + core.restTicks - core.electionElapsed;
    return Math.max(1, due);
  }

  /**
   * Sets the current time for leases. The caller calls it before ticks, reads and messages, with monotonic milliseconds
   * that are never ahead of the true time. A lease starts when its heartbeat is sent, so a time that is supplied late
   * only shortens the lease.
   */
  passTime(nowMs: number): void {
    const { core } = this;
    core.nowMs = Math.max(core.nowMs, nowMs);
  }

  /**
   * Sets the election timeout in ticks, for a member that observes slow disks or links. The value is clamped between
   * the configured timeout and ELECTION_STRETCH_MAX times that, and takes effect with the leader's next message. Leases
   * are based on the configured timeout, which is the shortest.
   *
   * `graceTicks` are added for a leader that may stall. The random part of a wait only keeps candidates apart, for which it
   * must exceed the time of a vote, so it does not grow with them.
   */
  setElectionTimeout(ticks: number, graceTicks = 0): void {
    const { core } = this;
    const { electionTimeoutTicks: base } = core.config;
    const clamp = (wanted: number): number => Math.min(Math.max(base, Math.round(wanted)), base * ELECTION_STRETCH_MAX);
    core.electionTicks = clamp(ticks + graceTicks);
    core.electionGraceTicks = core.electionTicks - clamp(ticks);
  }

  receive(from: NodeId, message: RaftMessage): void {
    const { core } = this;
    if (core.overwrittenIndex !== undefined || (message.type === 'missing' && !core.takesMissing)) return;
    noteContactDuringDoubt(core, from, message);
    if (!core.admitTerm(from, message)) return;
    switch (message.type) {
      case 'vote':
        onVoteRequest(core, from, message);
        break;
      case 'voteReply':
        onVoteReply(core, from, message);
        break;
      case 'missing':
        onMissingEntries(core, from, message);
        break;
      case 'append':
        onAppend(core, from, message);
        break;
      case 'appendReply':
        onAppendReply(core, from, message);
        break;
      case 'heartbeat':
        onHeartbeat(core, from, message);
        break;
      case 'heartbeatReply':
        onHeartbeatReply(core, from, message.context);
        break;
      case 'timeoutNow':
        // The leader requested this election, so it skips pre-vote, and voters do not refuse it because of the live
        // leader.
        if (mayCampaign(core) && core.role !== 'leader') startElection(core, 'transfer');
        break;
      case 'readIndex':
        if (core.role === 'leader') enqueueReadIndexRequest(core, from, message.id);
        break;
      case 'readIndexReply':
        onReadIndexReply(core, message);
        break;
    }
    checkRaftInvariants(core);
  }

  /** Append commands to the leader's log, in order. */
  propose(data: Uint8Array[]): RaftProposalResult {
    const { core } = this;
    if (core.role !== 'leader') return { accepted: false, reason: 'notLeader', leader: core.leader };
    if (core.transferee !== undefined) return { accepted: false, reason: 'transferring', leader: core.id };
    let bytes = 0;
    for (const item of data) bytes += item.length;
    if (core.uncommittedBytes > 0 && core.uncommittedBytes + bytes > core.config.uncommittedBytesMax) {
      core.mark('raft: proposal refused above the uncommitted bytes');
      return { accepted: false, reason: 'overloaded', leader: core.id };
    }
    const firstIndex = core.log.lastIndex + 1;
    appendLeaderEntries(
      core,
      data.map((item, i) => ({ index: firstIndex + i, term: core.currentTerm, type: 'command', data: item })),
    );
    return { accepted: true, firstIndex, term: core.currentTerm };
  }

  /**
   * Proposes a membership change.
   * @throws RAFT_BAD_CHANGE.
   *
   * Only one change may be in progress, and only after an entry of the current term is committed. A configuration takes
   * effect as soon as it is appended, so an uncommitted change from an earlier leader may be in force on members that
   * this leader has not reached. If this leader started a different change, the two configurations could have
   * majorities that do not overlap, and each could commit its own entries (Ongaro 2015, the single-server bug).
   * Committing an entry of this term first ensures that no such change can win any more.
   */
  proposeConfiguration(change: ConfigurationChange): RaftProposalResult {
    const { core } = this;
    if (core.role !== 'leader') return { accepted: false, reason: 'notLeader', leader: core.leader };
    if (core.transferee !== undefined) return { accepted: false, reason: 'transferring', leader: core.id };
    return changeConfiguration(core, change);
  }

  /**
   * Requests a ReadIndex. Returns false if no leader is known, in which case the caller retries later. Use a fresh id
   * below 2^32 for every attempt.
   */
  readIndex(id: number): boolean {
    const { core } = this;
    if (core.role === 'leader') enqueueReadIndexRequest(core, core.id, id);
    else if (core.leader === undefined) return false;
    else core.outbox.send(core.leader, { type: 'readIndex', term: core.currentTerm, id: core.readBase + id });
    return true;
  }

  /** Transfers leadership to an up-to-date voter. Proposals are rejected until the transfer completes or times out. */
  transferLeadership(to: NodeId): boolean {
    const { core } = this;
    if (core.role !== 'leader' || to === core.id || !core.configuration.voters.includes(to) || !core.progress.has(to))
      return false;
    beginLeadershipTransfer(core, to);
    return true;
  }

  /** Aborts the leadership transfer in progress, so that proposals are accepted again. */
  keepLeadership(): void {
    if (this.core.transferee !== undefined) endLeadershipTransfer(this.core);
  }

  /** Notifies the core that the writes of this Ready, and of all earlier ones, are durable. */
  persisted(readyId: number): void {
    const { core } = this;
    const ownVoteTerm = core.writes.end(readyId, core.log, core.safeguards.isStillInLog);
    // This member's own vote is counted once it is on disk, like any other vote (Raft §5.2).
    if (ownVoteTerm === core.currentTerm && core.role === 'candidate') {
      core.votes.set(core.id, true);
      countVotes(core);
    }
    if (core.role === 'leader') advanceCommit(core);
    checkRaftInvariants(core);
  }

  applied(index: number): void {
    const { core } = this;
    assert(
      index >= core.appliedIndex && index <= core.handedIndex,
      'applied % is outside (%, %]',
      index,
      core.appliedIndex,
      core.handedIndex,
    );
    core.appliedIndex = index;
  }

  /** Drops the log entries up to `index`, which must be covered by a durable snapshot. */
  compact(index: number): void {
    const { core } = this;
    assert(index <= core.appliedIndex, `compaction to ${index} is past the applied ${core.appliedIndex}`);
    core.log.compact(index);
  }

  /** Returns true if a snapshot that `from` offers is worth receiving. Its term is checked like the term of a message. */
  offersSnapshot(from: NodeId, term: number, meta: SnapshotMeta): boolean {
    const { core } = this;
    if (!core.admitTerm(from, { type: 'append', term, prevIndex: 0, prevTerm: 0, entries: [], commitIndex: 0 }))
      return false;
    // Refuse a snapshot whose last entry has a newer term than the offer: the sender was no longer leader when it took
    // the snapshot. The newer leader must offer it instead.
    if (meta.term > term) return false;
    return onSnapshotOffer(core, from, meta);
  }

  /** Notifies the core that a received snapshot is durable and has been restored. */
  snapshotInstalled(from: NodeId, meta: SnapshotMeta): void {
    const { core } = this;
    onSnapshotInstalled(core, from, meta);
    checkRaftInvariants(core);
  }

  /**
   * Notifies the core that sending a snapshot to `to` has ended. After a failure, it is retried when the member
   * responds.
   */
  snapshotSent(to: NodeId, ok: boolean): void {
    const { core } = this;
    const progress = core.progress.get(to);
    if (progress) core.replication.snapshotSent(progress, ok);
    core.appendDue = true;
  }

  /** Notifies the core that the link to `id` is down, so messages in flight are probably lost. */
  unreachable(id: NodeId): void {
    const { core } = this;
    const progress = core.progress.get(id);
    if (progress?.replication.state === 'replicate') becomeProbe(progress);
    if (id === core.leader && core.role === 'follower') hastenElection(core);
  }

  /** Give up leadership, for example because the disk hangs. */
  stepDown(): void {
    const { core } = this;
    if (core.role === 'leader') core.becomeFollower(core.currentTerm, undefined);
  }

  /** False if `ready` would return nothing. Many inputs leave no work, such as a reply after a majority has replied. */
  get mayHaveReady(): boolean {
    return hasSendsDue(this.core) || this.#readies.hasContent(this.core);
  }

  /** Returns the work that the caller must do now, or undefined if there is none. */
  ready(): RaftReady | undefined {
    return this.#readies.next(this.core);
  }
}

/** Decodes the configuration in a log entry, for status output and tests. */
export function configurationInEntry(entry: RaftEntry): RaftConfiguration {
  assert(entry.type === 'configuration', `entry ${entry.index} holds no configuration`);
  return decodeConfiguration(entry.data);
}

/** Collects the results of one event-loop turn into a Ready. */
class Readies {
  #id = 0;
  #told: RaftReady['soft'];

  hasContent(core: RaftCoreState): boolean {
    return (
      hasUnwritten(core) || !core.outbox.isEmpty || applicableIndex(core) > core.handedIndex || this.#hasNewRole(core)
    );
  }

  #hasNewRole({ role, leader, currentTerm }: RaftCoreState): boolean {
    return role !== this.#told?.role || leader !== this.#told.leader || currentTerm !== this.#told.term;
  }

  /** Returns the work that the caller must do now, or undefined if there is none. */
  next(core: RaftCoreState): RaftReady | undefined {
    // `Raft.mayHaveReady` asks the same two questions, so it cannot miss work that this function would return.
    if (hasSendsDue(core)) sendAppends(core);
    if (!this.hasContent(core)) return undefined;
    const committedTo = applicableIndex(core);
    const committed =
      committedTo > core.handedIndex
        ? core.log.slice(core.handedIndex + 1, committedTo, core.config.appendBytesMax)
        : [];
    const soft = this.#hasNewRole(core) ? { role: core.role, leader: core.leader, term: core.currentTerm } : undefined;
    const durable = hasUnwritten(core);
    const { messages, messagesAfterPersist, reads, snapshotsFor } = core.outbox.take();

    this.#id += 1;
    const last = core.unstable.at(-1);
    if (durable) {
      const ownVoteTerm = core.votedFor === core.id ? core.currentTerm : 0;
      core.writes.begin({ readyId: this.#id, last: last && { index: last.index, term: last.term }, ownVoteTerm });
    }
    const ready: RaftReady = {
      id: this.#id,
      hardState: durable
        ? { currentTerm: core.currentTerm, votedFor: core.votedFor, commitIndex: core.commitIndex }
        : undefined,
      entries: core.unstable,
      committed,
      messages,
      messagesAfterPersist,
      reads,
      snapshotsFor,
      soft,
    };
    this.#told = soft ?? this.#told;
    core.handedIndex += committed.length;
    core.hardStateDirty = false;
    core.unstable = [];
    return ready;
  }
}

const hasUnwritten = (core: RaftCoreState): boolean => core.hardStateDirty || core.unstable.length > 0;

/** The last entry that may be applied: it is committed, and on this member's disk. */
const applicableIndex = (core: RaftCoreState): number => Math.min(core.commitIndex, core.log.persistedIndex);

/**
 * Handles an append from the leader. This and the following functions are the follower's side of appends, heartbeats
 * and snapshots (Raft §5.3, §7).
 */
function onAppend(core: RaftCoreState, from: NodeId, message: RaftMessage & { type: 'append' }): void {
  core.followLeader(from);
  const { prevIndex, prevTerm, generation } = message;
  if (isCommitOverwritten(core, { index: prevIndex, term: prevTerm })) return;
  if (message.entries.some((entry) => isCommitOverwritten(core, entry))) return;
  // The message may be delayed or duplicated. Committed entries already match the leader's, so only entries after them
  // are considered.
  const entries = message.entries.filter(({ index }) => index > core.commitIndex);
  if (prevIndex >= core.commitIndex && !core.log.matches(prevIndex, prevTerm)) {
    const hintIndex = core.log.lastIndexOfTermAtMost(Math.min(prevIndex, core.log.lastIndex), prevTerm);
    const hintTerm = core.log.termAt(hintIndex) ?? 0;
    sendAppendReply(core, from, { rejected: true, index: prevIndex, hintIndex, hintTerm, generation });
    return;
  }
  const isNews = acceptReplicatedEntries(core, entries);
  const lastNew = Math.max(core.commitIndex, prevIndex + message.entries.length);
  if (!isNews && message.entries.length > 0 && lastNew < core.log.lastIndex) core.mark('raft: late append cut nothing');
  commitTo(core, Math.min(message.commitIndex, lastNew));
  if (message.commitOnly === true) return;
  const index = Math.max(prevIndex + message.entries.length, commitKnownToLeader(core, message.commitIndex));
  sendAppendReply(core, from, { rejected: false, index, generation });
}

/**
 * Returns how much of the committed log this member may acknowledge without having compared it. By Raft's guarantees
 * that is all of it. But if the cluster has given up a write of which this member has the only copy (doubt.ts), the
 * leader's log is shorter, and an acknowledgement beyond its end would stop the leader. So entries of earlier terms
 * count only as far as the leader has committed.
 */
function commitKnownToLeader({ log, commitIndex, currentTerm }: RaftCoreState, leaderCommitIndex: number): number {
  return log.termAt(commitIndex) === currentTerm ? commitIndex : Math.min(commitIndex, leaderCommitIndex);
}

/** Returns true, and records it, if this entry of the leader differs from a committed entry of this log. */
function isCommitOverwritten(core: RaftCoreState, { index, term }: { index: number; term: number }): boolean {
  if (index > core.commitIndex) return false;
  const { log } = core;
  const own = log.termAt(index);
  // The term of a compacted entry is not known, but it is at most that of the snapshot's last entry.
  if (own === undefined ? term <= (log.termAt(log.firstIndex - 1) ?? term) : term === own) return false;
  core.overwrittenIndex = index;
  return true;
}

function sendAppendReply(
  core: RaftCoreState,
  to: NodeId,
  what: { rejected: boolean; index: number; hintIndex?: number; hintTerm?: number; generation?: number | undefined },
): void {
  const { rejected, index, hintIndex = 0, hintTerm = 0, generation } = what;
  const reply: RaftMessage = { type: 'appendReply', term: core.currentTerm, hintIndex, hintTerm, rejected, index };
  if (generation !== undefined) reply.generation = generation;
  if (rejected && core.impaired) reply.impaired = true;
  core.safeguards.sendPromise(core.outbox, to, reply);
}

/** Tells the leader that the logs may match up to `hintIndex`, so that it resends the entries after it. */
function refuseFrom(core: RaftCoreState, from: NodeId, hintIndex: number): void {
  const hintTerm = core.log.termAt(hintIndex) ?? 0;
  sendAppendReply(core, from, { rejected: true, index: hintIndex + 1, hintIndex, hintTerm });
}

function onHeartbeat(core: RaftCoreState, from: NodeId, message: RaftMessage & { type: 'heartbeat' }): void {
  core.followLeader(from, message.restTicks);
  const { commitIndex: index, commitTerm: term } = message;
  if (term !== undefined && isCommitOverwritten(core, { index, term })) return;
  // A heartbeat's commit index never exceeds what this member has acknowledged. So if that entry is missing here, the
  // disk has lost data that it had reported as durable. The member then marks itself as impaired and stops trusting the
  // commit index of heartbeats: older entries may be in the place of the lost entries, and applying them would make its
  // state diverge. It stays impaired until the leader has resent the entries.
  if (!core.impaired && lacks(core, message)) {
    core.mark('raft: member learned that its disk had lost entries');
    core.repairTo = message.commitIndex;
    core.repairTerm = Infinity;
  }
  if (core.safeguards.believesHeartbeat(core, message.commitTerm))
    commitTo(core, Math.min(message.commitIndex, core.log.lastIndex));
  core.outbox.send(from, { type: 'heartbeatReply', term: core.currentTerm, context: message.context });
  // Send a rejection, because the leader may believe that this member has every entry and would otherwise send nothing.
  if (core.impaired) refuseFrom(core, from, core.log.lastIndex);
}

/**
 * Returns true if the heartbeat's last committed entry is missing from this log, or a different entry is at its index.
 */
function lacks(core: RaftCoreState, { commitIndex, commitTerm }: RaftMessage & { type: 'heartbeat' }): boolean {
  if (commitIndex <= core.commitIndex) return false;
  return commitIndex > core.log.lastIndex || (commitTerm !== undefined && !core.log.matches(commitIndex, commitTerm));
}

/** Implements `Raft.offersSnapshot`. */
function onSnapshotOffer(core: RaftCoreState, from: NodeId, meta: SnapshotMeta): boolean {
  core.followLeader(from);
  if (isCommitOverwritten(core, meta)) return false;
  // If the log already has the snapshot's last entry, the offer only shows that this entry is committed.
  if (core.log.matches(meta.index, meta.term)) commitTo(core, meta.index);
  if (core.safeguards.isNewer(core, meta)) return true;
  core.mark('raft: snapshot offered but superseded');
  sendAppendReply(core, from, { rejected: false, index: commitKnownToLeader(core, meta.index) });
  return false;
}

/** Updates the log and the indexes after a received snapshot is durable and has been restored. */
function onSnapshotInstalled(core: RaftCoreState, from: NodeId, meta: SnapshotMeta): void {
  if (core.safeguards.isNewer(core, meta)) {
    const fits = core.log.matches(meta.index, meta.term);
    if (!fits && core.log.lastIndex > meta.index) core.mark('raft: log replaced by an installed snapshot');
    core.log.restore(meta);
    if (!fits) core.writes.cutFrom(meta.index + 1, core.log);
    core.unstable = core.unstable.filter(
      (entry) => core.log.matches(entry.index, entry.term) && entry.index > meta.index,
    );
    if (core.impaired && meta.index >= core.repairTo) core.mark('raft: damaged member refilled');
    core.commitIndex = meta.index;
    core.handedIndex = meta.index;
    core.appliedIndex = meta.index;
  }
  sendAppendReply(core, from, { rejected: false, index: commitKnownToLeader(core, meta.index) });
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export { configurationInEntry as configurationOf };
