/** The leader's view of one member's log, and the state of replication to that member. */
import { assert } from '#src/base/errors.ts';

/**
 * The replication state of one member.
 * - probe: the match index is unknown; one message is sent at a time, until the member responds.
 * - replicate: the match index is known; many messages are in flight, and nextIndex runs ahead.
 * - snapshot: the member needs compacted entries; nothing is sent until it has a snapshot.
 */
export type ReplicationState =
  | { state: 'probe'; sent: boolean }
  | { state: 'replicate'; inflight: { lastIndex: number; bytes: number }[]; inflightBytes: number }
  | { state: 'snapshot'; pendingIndex: number };

export interface FollowerProgress {
  matchIndex: number;
  /** The index of the next entry to send. It is always above matchIndex. */
  nextIndex: number;
  replication: ReplicationState;
  /**
   * Counts how often replication was restarted. Rejections of messages from an earlier generation are ignored; on a
   * network that reorders messages, each of them would otherwise cause everything to be resent.
   */
  generation: number;
  /** The tick at which replication to this member started. */
  sinceTick: number;
  /** The tick of the member's last response, for check-quorum. */
  contactTick: number;
  /** The tick in which the member was last asked which of the sent entries it has. */
  askedTick: number;
  /** The newest ReadIndex round that the member has confirmed. */
  readContext: number;
  /** The commit index last sent to the member. If it is current, no empty append is needed. */
  sentCommit: number;
}

export function createFollowerProgress(nextIndex: number, tick: number): FollowerProgress {
  return {
    matchIndex: 0,
    nextIndex,
    replication: { state: 'probe', sent: false },
    generation: 1,
    sinceTick: tick,
    contactTick: tick,
    askedTick: -Infinity,
    readContext: 0,
    sentCommit: 0,
  };
}

export function becomeProbe(progress: FollowerProgress): void {
  progress.generation += 1;
  progress.replication = { state: 'probe', sent: false };
  progress.nextIndex = progress.matchIndex + 1;
}

/** Returns the index after which the member may still need log entries. */
export function logNeededAfterIndex({ replication, matchIndex, nextIndex }: FollowerProgress): number {
  if (replication.state === 'snapshot') return replication.pendingIndex;
  // While probing, use nextIndex: right after a snapshot was sent, the member has not responded yet and matchIndex is
  // out of date.
  return replication.state === 'probe' ? nextIndex - 1 : matchIndex;
}

/** Records that the member accepted an append up to `index`. Returns true if matchIndex advanced. */
export function recordAppendAccepted(
  progress: FollowerProgress,
  index: number,
  generation = progress.generation,
): boolean {
  const isNews = index > progress.matchIndex;
  progress.matchIndex = Math.max(progress.matchIndex, index);
  progress.nextIndex = Math.max(progress.nextIndex, index + 1);
  const { replication } = progress;
  if (replication.state === 'replicate') {
    while ((replication.inflight[0]?.lastIndex ?? Infinity) <= index)
      replication.inflightBytes -= replication.inflight.shift()?.bytes ?? 0;
  } else if (replication.state === 'probe' ? generation === progress.generation : index >= replication.pendingIndex) {
    progress.replication = { state: 'replicate', inflight: [], inflightBytes: 0 };
    progress.nextIndex = progress.matchIndex + 1;
  }
  assert(
    progress.matchIndex < progress.nextIndex,
    'match % is not below next %',
    progress.matchIndex,
    progress.nextIndex,
  );
  return isNews;
}

/**
 * Lowers matchIndex to `agreeIndex` because the member has lost acknowledged entries after it. Returns true if anything
 * changed.
 */
export function recordEntriesLost(progress: FollowerProgress, agreeIndex: number): boolean {
  if (progress.replication.state === 'snapshot' || agreeIndex >= progress.matchIndex) return false;
  progress.matchIndex = agreeIndex;
  becomeProbe(progress);
  return true;
}

/**
 * Returns true if the member has rejected the current probe, and that probe follows the last entry that the member
 * acknowledged. Any other rejection at or below matchIndex may just have been overtaken by the acknowledgement.
 */
export function isAcknowledgedEntryRejected(progress: FollowerProgress, rejectedIndex: number): boolean {
  const { replication, matchIndex, nextIndex } = progress;
  return replication.state === 'probe' && rejectedIndex === nextIndex - 1 && rejectedIndex === matchIndex;
}

/** Handles a rejected append by probing further back. Returns false if the rejection is stale. */
export function recordAppendRejected(progress: FollowerProgress, rejectedIndex: number, agreeIndex: number): boolean {
  const { state } = progress.replication;
  // The rejection concerns a message from before the snapshot; the snapshot transfer decides how replication continues.
  if (state === 'snapshot') return false;
  // The rejection is stale. If the member has lost entries instead, the caller has already lowered matchIndex.
  if (rejectedIndex <= progress.matchIndex) return false;
  if (state === 'probe' && rejectedIndex !== progress.nextIndex - 1) return false;
  becomeProbe(progress);
  progress.nextIndex = Math.max(progress.matchIndex + 1, Math.min(rejectedIndex, agreeIndex + 1));
  return true;
}

export function canSendAppend(progress: FollowerProgress, limits: { messagesMax: number; bytesMax: number }): boolean {
  const { replication } = progress;
  if (replication.state === 'probe') return !replication.sent;
  if (replication.state === 'snapshot') return false;
  return replication.inflight.length < limits.messagesMax && replication.inflightBytes < limits.bytesMax;
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export {
  type ReplicationState as Replication,
  type FollowerProgress as Progress,
  createFollowerProgress as newProgress,
  logNeededAfterIndex as neededAfter,
  recordAppendAccepted as accept,
  recordEntriesLost as forget,
  recordAppendRejected as reject,
  canSendAppend as mayReceive,
};
