/**
 * The consensus core: Raft (Ongaro and Ousterhout 2014) with pre-vote, check-quorum, pipelining,
 * ReadIndex, learners, joint consensus and leadership transfer. Inputs in, a `Ready` out; no
 * socket, file, clock or randomness of its own.
 * Owns: term, vote, log, roles, what each member has. Imports: std.
 * Never: what the data of an entry means, how messages travel, when a disk has synced (the core is notified).
 * Read next: types.ts and options.ts (what crosses the border), then core.ts (the state) and what is done with it:
 * elections.ts, leading.ts (with replication.ts, progress.ts, configuration.ts). safeguards.ts has the decisions on which safety
 * depends, invariants.ts checks what must hold, and docs/developers/internals.md describes a failover.
 */
import { assert } from '#src/base/fault.ts';
import { advanceCommit, append, changeConfiguration, commitTo, takeEntries } from './committing.ts';
import { onReadIndexReply, takeRead } from './confirming.ts';
import {
  beginTransfer,
  endTransfer,
  hearsQuorum,
  onAppendReply,
  onHeartbeatReply,
  sendAppends,
  tickLeader,
} from './leading.ts';
import { decodeConfiguration } from './configuration.ts';
import {
  campaign,
  countVotes,
  hastenElection,
  mayCampaign,
  onMissing,
  onVote,
  onVoteReply,
  tickElection,
} from './elections.ts';
import { checkState } from './invariants.ts';
import type { Proposal } from './options.ts';
import { becomeProbe } from './progress.ts';
import type { Configuration, ConfigurationChange, Entry, Message, NodeId, Ready, SnapshotMeta } from './types.ts';
import { RaftView } from './view.ts';
import { type Core, type RaftOptions, ELECTION_STRETCH_MAX } from './core.ts';

export { bootstrapState } from './options.ts';
export { ELECTION_STRETCH_MAX, RAFT_DEFAULTS } from './core.ts';
export type { Proposal } from './options.ts';
export type { RaftConfig } from './core.ts';
export type { RaftOptions } from './core.ts';
export type { RaftRules } from './rules.ts';
export { RAFT_MUTATIONS, type RaftMutation } from './mutations.ts';

export class Raft extends RaftView {
  readonly #readies = new Readies();

  constructor(options: RaftOptions) {
    super(options);
    checkState(this.core);
  }

  /** Some ticks of time have passed. One call with many ticks does the same as many calls with one. */
  tick(count = 1): void {
    const { core } = this;
    // No member responds between these ticks: a quorum that counts as alive after the last of them does so after each.
    const isQuorumSure = count > 1 && core.role === 'leader' && hearsQuorum(core, core.tick + count);
    for (let i = 0; i < count; i += 1) {
      core.tick += 1;
      if (core.role === 'leader') tickLeader(core, isQuorumSure);
      else tickElection(core);
    }
    checkState(core);
  }

  /** Ticks until a tick has something to do; a caller may let that many pass in one call. At least 1. */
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
   * For leases: the caller supplies the time before ticks, reads and messages, in monotonic milliseconds that are never ahead of the true
   * time. A lease begins when its heartbeat is sent, so a time that is supplied late only shortens it.
   */
  passTime(nowMs: number): void {
    const { core } = this;
    core.nowMs = Math.max(core.nowMs, nowMs);
  }

  /**
   * Set the silence before an election, in ticks, for a member that sees slow disks or links. It is kept between the configured timeout and
   * ELECTION_STRETCH_MAX times that. It holds from the leader's next message. Leases rest on the configured timeout, which is the shortest.
   */
  setElectionTimeout(ticks: number): void {
    const { core } = this;
    const { electionTimeoutTicks: base } = core.config;
    core.electionTicks = Math.min(Math.max(base, Math.round(ticks)), base * ELECTION_STRETCH_MAX);
  }

  receive(from: NodeId, message: Message): void {
    const { core } = this;
    if (message.type === 'missing' && !core.takesMissing) return;
    if (!core.admitTerm(from, message)) return;
    switch (message.type) {
      case 'vote':
        onVote(core, from, message);
        break;
      case 'voteReply':
        onVoteReply(core, from, message);
        break;
      case 'missing':
        onMissing(core, from, message);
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
        // The leader has asked for this election: it needs no pre-vote, and the living leader is no reason to refuse a vote.
        if (mayCampaign(core) && core.role !== 'leader') campaign(core, 'transfer');
        break;
      case 'readIndex':
        if (core.role === 'leader') takeRead(core, from, message.id);
        break;
      case 'readIndexReply':
        onReadIndexReply(core, message);
        break;
    }
    checkState(core);
  }

  /** Append commands to the leader's log, in order. */
  propose(data: Uint8Array[]): Proposal {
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
    append(
      core,
      data.map((item, i) => ({ index: firstIndex + i, term: core.currentTerm, type: 'command', data: item })),
    );
    return { accepted: true, firstIndex, term: core.currentTerm };
  }

  /** One change at a time, and only after an entry of this term is committed (Ongaro 2015, the single-server bug). Faults: RAFT_BAD_CHANGE. */
  proposeConfiguration(change: ConfigurationChange): Proposal {
    const { core } = this;
    if (core.role !== 'leader') return { accepted: false, reason: 'notLeader', leader: core.leader };
    if (core.transferee !== undefined) return { accepted: false, reason: 'transferring', leader: core.id };
    return changeConfiguration(core, change);
  }

  /** Ask for a ReadIndex; false: no leader is known, ask again later. Use a fresh id, below 2^32, for every attempt. */
  readIndex(id: number): boolean {
    const { core } = this;
    if (core.role === 'leader') takeRead(core, core.id, id);
    else if (core.leader === undefined) return false;
    else core.outbox.send(core.leader, { type: 'readIndex', term: core.currentTerm, id: core.readBase + id });
    return true;
  }

  /** Hand leadership to an up-to-date voter; proposals are refused until it is done or has timed out. */
  transferLeadership(to: NodeId): boolean {
    const { core } = this;
    if (core.role !== 'leader' || to === core.id || !core.configuration.voters.includes(to) || !core.progress.has(to))
      return false;
    beginTransfer(core, to);
    return true;
  }

  /** Give up the transfer that is under way: proposals are taken again. */
  keepLeadership(): void {
    if (this.core.transferee !== undefined) endTransfer(this.core);
  }

  /** The writes of this ready, and of all before it, are durable. */
  persisted(readyId: number): void {
    const { core } = this;
    const ownVoteTerm = core.writes.end(readyId, core.log, core.safeguards.isStillInLog);
    // This member's own vote counts once it is on disk, like any other (Raft §5.2).
    if (ownVoteTerm === core.currentTerm && core.role === 'candidate') {
      core.votes.set(core.id, true);
      countVotes(core);
    }
    if (core.role === 'leader') advanceCommit(core);
    checkState(core);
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

  /** Everything up to `index` is in a durable snapshot. */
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
    // The sender led no more when it took the snapshot, which has entries of the next leader: that one is to offer it.
    if (meta.term > term) return false;
    return onSnapshotOffer(core, from, meta);
  }

  /** A received snapshot is durable and restored. */
  snapshotInstalled(from: NodeId, meta: SnapshotMeta): void {
    const { core } = this;
    onSnapshotInstalled(core, from, meta);
    checkState(core);
  }

  /** Sending the snapshot to `to` has ended. After a failure it is tried again when the member responds. */
  snapshotSent(to: NodeId, ok: boolean): void {
    const { core } = this;
    const progress = core.progress.get(to);
    if (progress) core.replication.snapshotSent(progress, ok);
    core.appendDue = true;
  }

  /** The link to `id` is down: messages in flight are probably lost. */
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

  /** The work that the caller has to do now; undefined when there is none. */
  ready(): Ready | undefined {
    return this.#readies.next(this.core);
  }
}

/** For status and tests: the configuration an entry holds. */
export function configurationOf(entry: Entry): Configuration {
  assert(entry.type === 'configuration', `entry ${entry.index} holds no configuration`);
  return decodeConfiguration(entry.data);
}

/** Gathers the results of a turn into one Ready. */
class Readies {
  #id = 0;
  #told: Ready['soft'];

  /** The work that the caller has to do now; undefined when there is none. */
  next(core: Core): Ready | undefined {
    if (core.role === 'leader') sendAppends(core);
    const committedTo = Math.min(core.commitIndex, core.log.persistedIndex);
    const committed =
      committedTo > core.handedIndex
        ? core.log.slice(core.handedIndex + 1, committedTo, core.config.appendBytesMax)
        : [];
    const soft = { role: core.role, leader: core.leader, term: core.currentTerm };
    const softChanged =
      soft.role !== this.#told?.role || soft.leader !== this.#told.leader || soft.term !== this.#told.term;
    const durable = core.hardStateDirty || core.unstable.length > 0;
    const nothing = !durable && core.outbox.isEmpty && committed.length === 0;
    if (nothing && !softChanged) return undefined;

    this.#id += 1;
    const last = core.unstable.at(-1);
    if (durable) {
      const ownVoteTerm = core.votedFor === core.id ? core.currentTerm : 0;
      core.writes.begin({ readyId: this.#id, last: last && { index: last.index, term: last.term }, ownVoteTerm });
    }
    const ready: Ready = {
      id: this.#id,
      hardState: durable
        ? { currentTerm: core.currentTerm, votedFor: core.votedFor, commitIndex: core.commitIndex }
        : undefined,
      entries: core.unstable,
      committed,
      ...core.outbox.take(),
      soft: softChanged ? soft : undefined,
    };
    this.#told = soft;
    core.handedIndex += committed.length;
    core.hardStateDirty = false;
    core.unstable = [];
    return ready;
  }
}

/** How a follower takes its leader's messages: appends, heartbeats, snapshots (Raft §5.3, §7). */
function onAppend(core: Core, from: NodeId, message: Message & { type: 'append' }): void {
  core.followLeader(from);
  const { prevIndex, prevTerm } = message;
  const generation = message.generation === undefined ? {} : { generation: message.generation };
  // The message may be late or repeated. Committed entries equal those of the leader; only entries behind them are taken.
  const entries = message.entries.filter(({ index }) => index > core.commitIndex);
  if (prevIndex >= core.commitIndex && !core.log.matches(prevIndex, prevTerm)) {
    const hintIndex = core.log.lastIndexOfTermAtMost(Math.min(prevIndex, core.log.lastIndex), prevTerm);
    const hintTerm = core.log.termAt(hintIndex) ?? 0;
    answer(core, from, { rejected: true, index: prevIndex, hintIndex, hintTerm, ...generation });
    return;
  }
  const isNews = takeEntries(core, entries);
  const lastNew = Math.max(core.commitIndex, prevIndex + message.entries.length);
  if (!isNews && message.entries.length > 0 && lastNew < core.log.lastIndex) core.mark('raft: late append cut nothing');
  commitTo(core, Math.min(message.commitIndex, lastNew));
  answer(core, from, { rejected: false, index: lastNew, ...generation });
}

function answer(
  core: Core,
  to: NodeId,
  what: { rejected: boolean; index: number; hintIndex?: number; hintTerm?: number; generation?: number },
): void {
  const reply: Message = { type: 'appendReply', term: core.currentTerm, hintIndex: 0, hintTerm: 0, ...what };
  if (what.rejected && core.impaired) reply.impaired = true;
  core.safeguards.sendPromise(core.outbox, to, reply);
}

/** Tell the leader that the logs may agree up to `hintIndex`, so that it sends the entries behind it. */
function refuseFrom(core: Core, from: NodeId, hintIndex: number): void {
  const hintTerm = core.log.termAt(hintIndex) ?? 0;
  answer(core, from, { rejected: true, index: hintIndex + 1, hintIndex, hintTerm });
}

function onHeartbeat(core: Core, from: NodeId, message: Message & { type: 'heartbeat' }): void {
  core.followLeader(from, message.restTicks);
  // A heartbeat names no more than this member has acknowledged: when the entry is missing, the disk has lost what it had called safe.
  if (!core.impaired && lacks(core, message)) {
    core.mark('raft: member learned that its disk had lost entries');
    core.repairTo = message.commitIndex;
    core.repairTerm = Infinity;
  }
  if (core.safeguards.believesHeartbeat(core)) commitTo(core, Math.min(message.commitIndex, core.log.lastIndex));
  core.outbox.send(from, { type: 'heartbeatReply', term: core.currentTerm, context: message.context });
  // The leader may believe that this member has everything, and would then send nothing.
  if (core.impaired) refuseFrom(core, from, core.log.lastIndex);
}

/** Returns true if the last committed entry is missing here, or another one is in its place. */
function lacks(core: Core, { commitIndex, commitTerm }: Message & { type: 'heartbeat' }): boolean {
  if (commitIndex <= core.commitIndex) return false;
  return commitIndex > core.log.lastIndex || (commitTerm !== undefined && !core.log.matches(commitIndex, commitTerm));
}

/** See Raft.offersSnapshot. */
function onSnapshotOffer(core: Core, from: NodeId, meta: SnapshotMeta): boolean {
  core.followLeader(from);
  // When the log has the last entry of the snapshot already, the offer only shows that the entry is committed.
  if (core.log.matches(meta.index, meta.term)) commitTo(core, meta.index);
  if (core.safeguards.isNewer(core, meta)) return true;
  core.mark('raft: snapshot offered but superseded');
  answer(core, from, { rejected: false, index: core.commitIndex });
  return false;
}

/** A received snapshot is durable and restored. */
function onSnapshotInstalled(core: Core, from: NodeId, meta: SnapshotMeta): void {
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
  answer(core, from, { rejected: false, index: core.commitIndex });
}
