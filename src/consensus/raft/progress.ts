/** The leader's knowledge of one member's log, and how entries are sent to it. */
import { assert } from '#src/base/fault.ts';

/**
 * probe:     the match is not known; one message at a time, until the member answers
 * replicate: the match is known; many messages in flight, next runs ahead
 * snapshot:  the member needs entries that are compacted away; nothing is sent until it has a snapshot
 */
export type Replication =
  | { state: 'probe'; sent: boolean }
  | { state: 'replicate'; inflight: { lastIndex: number; bytes: number }[]; inflightBytes: number }
  | { state: 'snapshot'; pendingIndex: number };

export interface Progress {
  matchIndex: number;
  /** Always above matchIndex. */
  nextIndex: number;
  replication: Replication;
  /**
   * How often sending was restarted. A refusal of an earlier message is stale: on a network that changes the order of messages each refusal
   * would otherwise have everything sent once more.
   */
  generation: number;
  /** The tick in which the member was first sent to. */
  sinceTick: number;
  /** The tick of the member's last answer; for check-quorum. */
  contactTick: number;
  /** The tick in which the member was last asked which of the sent entries it has. */
  askedTick: number;
  /** The newest round of reads that the member has confirmed. */
  readContext: number;
  /** The commit index last sent: a member that has it needs no empty message. */
  sentCommit: number;
}

export function newProgress(nextIndex: number, tick: number): Progress {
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

export function becomeProbe(progress: Progress): void {
  progress.generation += 1;
  progress.replication = { state: 'probe', sent: false };
  progress.nextIndex = progress.matchIndex + 1;
}

/** The member may still need the log after this index. */
export function neededAfter({ replication, matchIndex, nextIndex }: Progress): number {
  if (replication.state === 'snapshot') return replication.pendingIndex;
  // After a snapshot was given the member has not answered yet, and the match is the old one.
  return replication.state === 'probe' ? nextIndex - 1 : matchIndex;
}

/** The member has accepted an append up to `index`. Returns whether that was news. */
export function accept(progress: Progress, index: number, generation = progress.generation): boolean {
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

/** The member has lost acknowledged entries, all behind `agreeIndex`. Returns whether that was news. */
export function forget(progress: Progress, agreeIndex: number): boolean {
  if (progress.replication.state === 'snapshot' || agreeIndex >= progress.matchIndex) return false;
  progress.matchIndex = agreeIndex;
  becomeProbe(progress);
  return true;
}

/** The member has refused an append. False when newer things are known already. */
export function reject(progress: Progress, rejectedIndex: number, agreeIndex: number): boolean {
  const { state } = progress.replication;
  // The refusal is about a message from before the snapshot: the transfer decides how sending continues.
  if (state === 'snapshot') return false;
  // An old refusal, or that of a member whose disk has lost what it acknowledged. The same probe would be refused again at once, without end;
  // the next heartbeat notifies that member of its loss.
  if (rejectedIndex <= progress.matchIndex) return false;
  if (state === 'probe' && rejectedIndex !== progress.nextIndex - 1) return false;
  becomeProbe(progress);
  progress.nextIndex = Math.max(progress.matchIndex + 1, Math.min(rejectedIndex, agreeIndex + 1));
  return true;
}

export function mayReceive(progress: Progress, limits: { messagesMax: number; bytesMax: number }): boolean {
  const { replication } = progress;
  if (replication.state === 'probe') return !replication.sent;
  if (replication.state === 'snapshot') return false;
  return replication.inflight.length < limits.messagesMax && replication.inflightBytes < limits.bytesMax;
}
