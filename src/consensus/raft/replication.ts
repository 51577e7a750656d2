/** Replicates the leader's log to the members, with appends, probes and heartbeats (Raft §5.3). */
import { configurationMembers } from './configuration.ts';
import type { RaftLog } from './log.ts';
import type { RaftMark } from './marks.ts';
import {
  becomeProbe,
  recordEntriesLost,
  canSendAppend,
  createFollowerProgress,
  isAcknowledgedEntryRejected,
  recordAppendRejected,
  type FollowerProgress,
} from './progress.ts';
import type { NodeId, RaftEntry, RaftMessage, RaftReady } from './types.ts';

export interface ReplicationLimits {
  /** The maximum bytes of entry data in one append message. A single entry may exceed it. */
  appendBytesMax: number;
  inflightMessagesMax: number;
  inflightBytesMax: number;
  heartbeatTicks: number;
}

/** The leader's current state, as its messages carry it. */
export interface LeaderState {
  readonly id: NodeId;
  readonly currentTerm: number;
  readonly commitIndex: number;
  readonly restTicks: number;
}

/** Returns the commit index to send to a follower whose log is known to match up to `matchIndex` (safeguards.ts). */
type CommitFor = (
  log: RaftLog,
  commitIndex: number,
  matchIndex: number,
) => { commitIndex: number; commitTerm?: number };

/**
 * A probe with more bytes than this is repeated without its entries. Every answer to a heartbeat repeats the probe, so on
 * a link that needs longer than a heartbeat interval for one, the copies would fill it for good.
 */
const REPEATED_PROBE_BYTES_MAX = 4096;

const bytesOfEntries = (entries: readonly RaftEntry[]): number =>
  entries.reduce((sum, { data }) => sum + data.length, 0);

export class LogReplicator {
  /** The replication progress of each member other than the leader. Empty if this member is not the leader. */
  readonly progress = new Map<NodeId, FollowerProgress>();
  readonly #log: RaftLog;
  readonly #limits: ReplicationLimits;
  readonly #outbox: RaftOutbox;
  readonly #office: LeaderState;
  readonly #mark: (mark: RaftMark) => void;
  readonly #commitFor: CommitFor;
  readonly #revealsLoss: typeof isAcknowledgedEntryRejected;
  readonly #waits: (id: NodeId) => boolean;

  constructor(options: {
    log: RaftLog;
    limits: ReplicationLimits;
    outbox: RaftOutbox;
    office: LeaderState;
    mark: (mark: RaftMark) => void;
    commitFor: CommitFor;
    /** Returns true if a rejection shows that the member has lost acknowledged entries (safeguards.ts). */
    revealsLoss?: typeof isAcknowledgedEntryRejected;
    /** Returns true if the given member must not be sent entries yet (safeguards.ts). */
    waits: (id: NodeId) => boolean;
  }) {
    this.#waits = options.waits;
    this.#revealsLoss = options.revealsLoss ?? isAcknowledgedEntryRejected;
    this.#mark = options.mark;
    this.#commitFor = options.commitFor;
    this.#log = options.log;
    this.#limits = options.limits;
    this.#outbox = options.outbox;
    this.#office = options.office;
  }

  /** Updates the progress map to match the configuration: a new member is probed, and a removed one is dropped. */
  syncMembers(tick: number): void {
    const members = new Set(configurationMembers(this.#log.configuration));
    for (const id of members) {
      if (id !== this.#office.id && !this.progress.has(id))
        this.progress.set(id, createFollowerProgress(this.#log.lastIndex + 1, tick));
    }
    for (const id of this.progress.keys()) if (!members.has(id)) this.progress.delete(id);
  }

  sendToAll(): void {
    for (const [to, progress] of this.progress) this.send(to, progress);
  }

  /** Sends a heartbeat to every member. `context` is the number of the newest ReadIndex round. */
  sendHeartbeats(context: number): void {
    const { currentTerm: term, commitIndex, restTicks } = this.#office;
    const rest = restTicks > 0 ? { restTicks } : {};
    for (const [to, { matchIndex }] of this.progress) {
      const known = this.#commitFor(this.#log, commitIndex, matchIndex);
      this.#outbox.send(to, { type: 'heartbeat', term, ...known, context, ...rest });
    }
  }

  /**
   * Sends the entries that the member lacks, as far as flow control allows, or just the commit index if the member does
   * not have it.
   */
  send(to: NodeId, progress: FollowerProgress, repeatsProbe = false): void {
    if (this.#waits(to)) return;
    const log = this.#log;
    const { inflightMessagesMax: messagesMax, inflightBytesMax: bytesMax, appendBytesMax } = this.#limits;
    while (canSendAppend(progress, { messagesMax, bytesMax })) {
      const { nextIndex, replication } = progress;
      const prevTerm = log.termAt(nextIndex - 1);
      if (prevTerm === undefined || nextIndex < log.firstIndex) {
        progress.replication = { state: 'snapshot', pendingIndex: log.firstIndex - 1 };
        this.#mark('raft: snapshot wanted by a member');
        this.#outbox.wantSnapshot(to);
        return;
      }
      const lacking = nextIndex <= log.lastIndex ? log.slice(nextIndex, log.lastIndex, appendBytesMax) : [];
      const entries = repeatsProbe && bytesOfEntries(lacking) > REPEATED_PROBE_BYTES_MAX ? [] : lacking;
      const isNews = entries.length > 0 || progress.sentCommit < this.#office.commitIndex;
      if (!isNews && replication.state !== 'probe') return;
      progress.sentCommit = this.#office.commitIndex;
      const append = this.#nextAppend(progress, prevTerm, entries);
      if (entries.length === 0 && replication.state === 'replicate') append.commitOnly = true;
      this.#outbox.send(to, append);
      if (replication.state === 'probe') {
        replication.sent = true;
      } else if (replication.state === 'replicate' && entries.length > 0) {
        const bytes = bytesOfEntries(entries);
        replication.inflight.push({ lastIndex: nextIndex - 1 + entries.length, bytes });
        replication.inflightBytes += bytes;
        progress.nextIndex += entries.length;
      }
      if (entries.length === 0) return;
    }
    if (progress.replication.state === 'replicate' && progress.nextIndex <= log.lastIndex)
      this.#mark('raft: append paused by a full window');
  }

  /** Handles a rejected append by restarting replication where the logs may match. */
  refused(from: NodeId, progress: FollowerProgress, message: RaftMessage & { type: 'appendReply' }): void {
    // Ignore the rejection of an append from before the last probe, because the entries after it have already been
    // resent.
    const { generation = progress.generation } = message;
    if (generation !== progress.generation && message.impaired !== true) return;
    // Skip whole terms that the two logs cannot share (Raft §5.3, last paragraphs).
    const agree = this.#log.lastIndexOfTermAtMost(message.hintIndex, message.hintTerm);
    // `agree` never goes below the snapshot's last entry. If the member's term there is older, its log does not match
    // at that index, and it needs the snapshot.
    const kept = (this.#log.termAt(agree) ?? 0) > message.hintTerm ? agree - 1 : agree;
    const hasLostEntries = message.impaired === true || this.#revealsLoss(progress, message.index);
    const isLowered = hasLostEntries && recordEntriesLost(progress, kept);
    if (isLowered) this.#mark('raft: leader forgot what a damaged member had');
    if (recordAppendRejected(progress, message.index, agree)) {
      this.#mark('raft: append refused, and probed further back');
      this.send(from, progress);
    } else if (message.impaired === true || isLowered) this.send(from, progress);
  }

  /**
   * Resumes replication after a member has answered a heartbeat, so that a lost message or response cannot pause it
   * forever.
   */
  heard(from: NodeId, progress: FollowerProgress, tick: number): void {
    // When a new leader's first heartbeat is answered, its first entries have only just been sent, so do not send them
    // again.
    const isFirst = tick - progress.sinceTick < this.#limits.heartbeatTicks && progress.generation === 1;
    const repeatsProbe = progress.replication.state === 'probe' && progress.replication.sent;
    if (progress.replication.state === 'probe') progress.replication.sent &&= isFirst;
    else if (progress.replication.state === 'replicate') this.#askForMatch(from, progress, tick);
    if (progress.matchIndex < this.#log.lastIndex) this.send(from, progress, repeatsProbe);
  }

  snapshotSent(progress: FollowerProgress, ok: boolean): void {
    if (progress.replication.state !== 'snapshot') return;
    const { pendingIndex } = progress.replication;
    if (ok) {
      becomeProbe(progress);
      progress.nextIndex = Math.max(progress.nextIndex, pendingIndex + 1);
    } else {
      this.#mark('raft: snapshot transfer failed');
      // Retry only after the member's next response. While it is down, retrying immediately would be a busy loop.
      progress.replication = { state: 'probe', sent: true };
    }
  }

  /**
   * Sends an empty append after everything that is in flight, to detect lost messages.
   *
   * In the replicate state, nextIndex runs ahead of the acknowledgements, and only an acknowledgement frees space in
   * the in-flight window. If the last appends or their responses are lost, nothing else would reveal that until the
   * next write, and with a full window the member would never be sent anything again (docs/developers/raft-traps.md
   * A3.25). If the empty append is accepted, everything in flight has arrived. If it is rejected, the response shows
   * where to restart.
   */
  #askForMatch(to: NodeId, progress: FollowerProgress, tick: number): void {
    const prevIndex = progress.nextIndex - 1;
    // Probe at most once per heartbeat interval: reads cause many heartbeat responses per tick, and under write load
    // something is always in flight.
    if (progress.matchIndex === prevIndex || tick - progress.askedTick < this.#limits.heartbeatTicks) return;
    progress.askedTick = tick;
    const prevTerm = this.#log.termAt(prevIndex);
    if (prevTerm === undefined) becomeProbe(progress);
    else {
      this.#mark('raft: probe after a loss');
      this.#outbox.send(to, this.#nextAppend(progress, prevTerm, []));
    }
  }

  #nextAppend(
    { nextIndex, generation }: FollowerProgress,
    prevTerm: number,
    entries: RaftEntry[],
  ): RaftMessage & { type: 'append' } {
    const { currentTerm: term, commitIndex } = this.#office;
    return { type: 'append', term, prevIndex: nextIndex - 1, prevTerm, entries, generation, commitIndex };
  }
}

export type RaftOutboxContent = Pick<RaftReady, 'messages' | 'messagesAfterPersist' | 'reads' | 'snapshotsFor'>;

/**
 * Collects the part of the next Ready other than the log: messages, confirmed reads, and members that need a snapshot.
 */
export class RaftOutbox {
  #content: RaftOutboxContent = empty();

  get isEmpty(): boolean {
    const { messages, messagesAfterPersist, reads, snapshotsFor } = this.#content;
    return messages.length + messagesAfterPersist.length + reads.length + snapshotsFor.length === 0;
  }

  /** Queues a message that may be sent before this member's disk has synced. */
  send(to: NodeId, message: RaftMessage): void {
    this.#content.messages.push({ to, message });
  }

  /**
   * Queues a message that makes a promise, such as a vote or an acknowledgement. It is sent only once all earlier
   * writes are durable.
   */
  sendAfterPersist(to: NodeId, message: RaftMessage): void {
    this.#content.messagesAfterPersist.push({ to, message });
  }

  confirmRead(read: RaftReady['reads'][number]): void {
    this.#content.reads.push(read);
  }

  wantSnapshot(to: NodeId): void {
    this.#content.snapshotsFor.push(to);
  }

  /**
   * Drops pending snapshot sends when this member stops leading. If they were sent in the new term, the receiver would
   * mistake this member for the leader.
   */
  dropSnapshots(): void {
    this.#content.snapshotsFor = [];
  }

  take(): RaftOutboxContent {
    const content = this.#content;
    this.#content = empty();
    return content;
  }
}

function empty(): RaftOutboxContent {
  return { messages: [], messagesAfterPersist: [], reads: [], snapshotsFor: [] };
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export {
  type LeaderState as Office,
  LogReplicator as Replication,
  type RaftOutboxContent as Outgoing,
  RaftOutbox as Outbox,
};
