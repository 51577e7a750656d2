/**
 * The leader's work: it starts its term, sends entries and heartbeats, handles the members' responses, and transfers
 * leadership (thesis §3.10).
 */
import { assert } from '#src/base/errors.ts';
import { advanceCommit, appendLeaderEntries, continueMembershipChange } from './committing.ts';
import { isJoint } from './configuration.ts';
import { answerReads, confirmReads, holdsLease } from './confirming.ts';
import type { RaftCoreState } from './core.ts';
import { recordAppendAccepted } from './progress.ts';
import type { Waiting } from './rules.ts';
import type { NodeId, RaftMessage } from './types.ts';

export function becomeLeader(core: RaftCoreState): void {
  if (isJoint(core.configuration)) core.mark('raft: elected in a joint configuration');
  core.role = 'leader';
  core.leader = core.id;
  core.hasRefusedShorterLog = false;
  core.heartbeatElapsed = 0;
  core.endRest();
  core.uncommittedBytes = core.log.bytesAfter(core.commitIndex);
  core.reads.reset();
  core.releaseHeld();
  core.leaseGivenUp = false;
  core.replication.progress.clear();
  core.replication.syncMembers(core.tick);
  core.termStartIndex = core.log.lastIndex + 1;
  // Append a no-op at the start of the term. A new leader has every committed entry, but does not know which of its
  // entries are committed. It may not count replicas for entries of older terms, because those can still be overwritten
  // (Raft §5.4.2), so they commit only through an entry of its own term. Without the no-op, they would stay uncommitted
  // until a client happened to write. Reads also wait for this entry (§8): before it commits, the leader's commit index
  // may be behind a write that its predecessor acknowledged.
  appendLeaderEntries(core, [
    { index: core.termStartIndex, term: core.currentTerm, type: 'noop', data: new Uint8Array() },
  ]);
  core.heartbeatDue = true;
}

/** Returns true if a quorum has responded recently enough for this member to remain leader at `tick` (check-quorum). */
export function hasRecentQuorumContact(core: RaftCoreState, tick: number): boolean {
  return core.quorum((id) => id === core.id || core.hears(id, tick - core.tick));
}

/** Advances the leader's timers by one tick. `isQuorumSure` means that the caller has already verified the quorum. */
export function tickLeader(core: RaftCoreState, isQuorumSure: boolean): void {
  core.heartbeatElapsed += 1;
  if (core.heartbeatElapsed >= core.heartbeatTimeout) {
    core.heartbeatElapsed = 0;
    core.heartbeatDue = true;
    restWhenIdle(core);
  }
  if (!isQuorumSure && !hasRecentQuorumContact(core, core.tick)) {
    core.mark('raft: leader stepped down without a quorum');
    core.becomeFollower(core.currentTerm, undefined);
    return;
  }
  if (core.transferee !== undefined) {
    core.transferElapsed += 1;
    if (core.transferElapsed >= core.electionTicks) {
      core.mark('raft: transfer timed out');
      endLeadershipTransfer(core);
    }
  }
}

/**
 * Lengthens the heartbeat interval while the cluster is idle. The longer interval is announced twice before it starts,
 * since a message may be lost. Two heartbeats must be answerable within the check-quorum window, so they are never more
 * than one election timeout apart.
 *
 * Heartbeats are most of an idle server's work. Four times a second, a leader writes 105 bytes to each of two members
 * and reads 69 from each. That accounts for 8 to 12 of its 19 wake-ups, since responses may arrive together. On a
 * virtual machine, Node.js uses 0.14 ms of CPU time per wake-up, even if nothing is due.
 */
function restWhenIdle(core: RaftCoreState): void {
  const { restingHeartbeatTicks = 0, heartbeatTicks, electionTimeoutTicks, readMode } = core.config;
  const isAnnounced = core.restTicks > 0;
  core.restTicks = readMode !== 'lease' && isIdle(core) && core.rules.rests(core.member) ? restingHeartbeatTicks : 0;
  const restingTicks = Math.min(heartbeatTicks + core.restTicks, Math.max(core.restTicks, electionTimeoutTicks));
  core.heartbeatTimeout = isAnnounced && core.restTicks > 0 ? restingTicks : heartbeatTicks;
  if (core.heartbeatTimeout > heartbeatTicks) core.mark('raft: leader rests');
  core.heartbeatIndex = core.log.lastIndex;
}

/**
 * Returns true if nothing was written since the last heartbeat, no read or transfer is pending, and all live members
 * have the whole log.
 */
function isIdle(core: RaftCoreState): boolean {
  const { lastIndex } = core.log;
  if (core.heartbeatIndex !== lastIndex || core.commitIndex !== lastIndex) return false;
  if (core.transferee !== undefined || core.reads.areWaiting) return false;
  for (const [id, { matchIndex }] of core.progress) if (matchIndex !== lastIndex && core.hears(id)) return false;
  return true;
}

function finishTransfer(core: RaftCoreState, to: NodeId): void {
  if (core.safeguards.mayTakeOver(core, to)) core.outbox.send(to, { type: 'timeoutNow', term: core.currentTerm });
  else core.mark('raft: transfer waited for the heir');
}

/**
 * Returns the tick since which entries or reads have been held back for batching, and the `Waiting` argument for the
 * Raft rules (rules.ts).
 */
function waitingSince(
  core: RaftCoreState,
  since: number | undefined,
  count: number,
): { since: number; waiting: Waiting } {
  const from = since ?? core.tick;
  return { since: from, waiting: { count, ticks: core.tick - from } };
}

/**
 * Returns true if this turn's reads should be confirmed now rather than batched. Reads that the rules allow without
 * confirmation are answered here.
 */
function takesReads(core: RaftCoreState): boolean {
  const count = core.reads.nextCount;
  if (count === 0) return true;
  const { since, waiting } = waitingSince(core, core.holdsReadsSince, count);
  const how = core.rules.reads(core.member, waiting);
  core.holdsReadsSince = how === 'wait' ? since : undefined;
  if (how === 'trust') answerReads(core, core.commitIndex, core.reads.takeNext());
  return how !== 'wait';
}

/** Returns true if new entries should be sent now rather than batched. */
function sendsNow(core: RaftCoreState): boolean {
  const count = core.log.lastIndex - core.commitIndex;
  if (!core.appendDue || count === 0) return core.appendDue;
  const { since, waiting } = waitingSince(core, core.holdsSendsSince, count);
  const now = core.rules.sends(core.member, waiting);
  core.holdsSendsSince = now ? undefined : since;
  return now;
}

/** Returns true if this member leads, and entries, a commit index, a heartbeat or reads wait for `sendAppends`. */
export function hasSendsDue(core: RaftCoreState): boolean {
  return core.role === 'leader' && (core.appendDue || core.heartbeatDue || core.reads.nextCount > 0);
}

/** Sends everything that has accumulated in this turn: entries, heartbeats and responses to reads. */
export function sendAppends(core: RaftCoreState): void {
  const readsNow = takesReads(core);
  if (readsNow && holdsLease(core)) {
    const requests = core.reads.takeNext();
    if (requests.length > 0) core.mark('raft: read answered under a lease');
    answerReads(core, core.commitIndex, requests);
  }
  if (core.appendDue) core.endRest();
  if (readsNow && core.reads.begin(core.commitIndex, core.nowMs)) {
    core.endRest();
    core.heartbeatDue = true;
    confirmReads(core);
  } else if (core.heartbeatDue && core.config.readMode === 'lease') core.reads.beginLeaseRound(core.nowMs);
  const appendsNow = sendsNow(core);
  if (appendsNow) core.replication.sendToAll();
  if (core.heartbeatDue) core.replication.sendHeartbeats(core.reads.context);
  core.appendDue = core.appendDue && !appendsNow;
  core.heartbeatDue = false;
}

export function onAppendReply(core: RaftCoreState, from: NodeId, message: RaftMessage & { type: 'appendReply' }): void {
  const progress = core.progress.get(from);
  if (core.role !== 'leader' || !progress) return;
  progress.contactTick = core.tick;
  if (message.rejected) {
    core.replication.refused(from, progress, message);
    return;
  }
  assert(
    message.index <= core.log.lastIndex,
    "% claims entry %, the leader's last is %",
    from,
    message.index,
    core.log.lastIndex,
  );
  const wasProbing = progress.replication.state !== 'replicate';
  if (recordAppendAccepted(progress, message.index, message.generation)) advanceCommit(core);
  if (core.role !== 'leader') return;
  if (progress.nextIndex <= core.log.lastIndex || wasProbing) core.replication.send(from, progress);
  if (core.transferee === from) finishTransfer(core, from);
}

export function onHeartbeatReply(core: RaftCoreState, from: NodeId, context: number): void {
  const progress = core.progress.get(from);
  if (core.role !== 'leader' || !progress) return;
  progress.contactTick = core.tick;
  progress.readContext = Math.max(progress.readContext, context);
  core.safeguards.resend(core, from, progress);
  confirmReads(core);
}

/**
 * Ends a leadership transfer; see `Raft.keepLeadership`. The lease stays disabled, because the transferee may still
 * campaign.
 */
export function endLeadershipTransfer(core: RaftCoreState): void {
  core.transferee = undefined;
  continueMembershipChange(core);
}

/** Starts a leadership transfer; see `Raft.transferLeadership`. */
export function beginLeadershipTransfer(core: RaftCoreState, to: NodeId): void {
  core.transferee = to;
  core.transferElapsed = 0;
  core.leaseGivenUp = core.safeguards.isLeaseGivenUp(core);
  finishTransfer(core, to);
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export {
  hasRecentQuorumContact as hearsQuorum,
  endLeadershipTransfer as endTransfer,
  beginLeadershipTransfer as beginTransfer,
};
