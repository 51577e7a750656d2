/**
 * Tracks the repair of a Raft log that is damaged, has a torn last write, or has lost entries that its disk had
 * reported as durable. The repair marker is removed from the disk once the leader has resent the entries, or once it is
 * known that the torn write held no committed entry that is missing.
 */
import { KontikiError } from '#src/base/errors.ts';
import { WAL_REJOIN_REMEDY } from '#src/consensus/wal/repair.ts';
import type { RaftLogWriterDependencies } from './log-writes.ts';

/** The log damage that was found at startup. */
export interface StartupRaftLogDamage {
  /** The highest index that may have been acknowledged and lost, or undefined if there is nothing to repair. */
  repairTo?: number | undefined;
  /** The last entry of a torn write, which may have been acknowledged. */
  doubt?: { index: number; term: number } | undefined;
}

export class RaftLogRepair {
  readonly #parts: RaftLogWriterDependencies;
  /** The index up to which the leader must resend entries. */
  #to: number | undefined;
  /** The index up to which entries are known to have been lost. */
  #lostTo: number;
  #doubt: StartupRaftLogDamage['doubt'];
  /**
   * The last log index at the time when the torn last write was found to be harmless. The repair marker stays on disk
   * until the log is durable up to this index.
   */
  #settledAt: number | undefined;
  #isEnding = false;

  constructor(parts: RaftLogWriterDependencies, { repairTo, doubt }: StartupRaftLogDamage) {
    this.#parts = parts;
    this.#to = repairTo;
    this.#lostTo = repairTo ?? 0;
    this.#doubt = doubt;
  }

  tick(): void {
    if (this.#parts.raft.overwrittenIndex !== undefined) return this.#endOverwritten(this.#parts.raft.overwrittenIndex);
    this.#settle();
    this.#noticeLoss();
    const repairTo = this.#to;
    if (repairTo === undefined || this.#parts.raft.impaired || this.#parts.raft.log.persistedIndex < repairTo) return;
    this.#to = undefined;
    this.#parts.log.info('restored the damaged Raft log from the leader; this node has recovered', { repairTo });
    this.#parts.wal.endRepair().catch((error: unknown) => this.#parts.fail(error));
  }

  /**
   * Writes a repair marker when the leader's heartbeat reveals lost entries at runtime. The disk shows no sign of the
   * loss, so the next start would otherwise treat the log as intact.
   */
  #noticeLoss(): void {
    const { lostTo, log } = this.#parts.raft;
    if (lostTo.index <= this.#lostTo) return;
    this.#lostTo = lostTo.index;
    this.#parts.log.error(
      'the disk lost synced Raft entries or was rolled back: check the disk and its write cache. This node does not vote until the leader has resent the entries',
      { upToIndex: lostTo.index },
    );
    // Most losses are already repaired by the time this check runs.
    if (!this.#parts.raft.impaired && log.persistedIndex >= lostTo.index) return;
    this.#to = lostTo.index;
    this.#parts.wal.beginRepair(lostTo).catch((error: unknown) => this.#parts.fail(error));
  }

  /**
   * Ends this process, because it has applied an entry that the cluster has lost and replaced. With the repair marker,
   * the next start distrusts the stored commit index, and applies only what the leader confirms. That does not help if
   * the entry is already part of the snapshot.
   */
  #endOverwritten(index: number): void {
    if (this.#isEnding) return;
    this.#isEnding = true;
    const { raft, wal } = this.#parts;
    const end = (remedy: string): void => {
      const what = `the cluster continued without committed entry ${index}, of which this node has the only copy`;
      this.#parts.fail(new KontikiError('REPLICA_OVERWRITTEN', `${what}. ${remedy}`, 'later'));
    };
    if (index <= wal.snapshotIndex) return end(WAL_REJOIN_REMEDY);
    wal.beginRepair({ index, term: raft.currentTerm }).then(
      () => end("Start this node again: it then takes the leader's entries"),
      (error: unknown) => this.#parts.fail(error),
    );
  }

  #settle(): void {
    if (this.#doubt === undefined || this.#parts.raft.doubt !== undefined) return;
    if (this.#settledAt === undefined && this.#parts.raft.doubtGivenUp)
      this.#parts.log.error(
        'continuing without an unreachable voting member; acknowledged writes may be lost if it has their only intact copy',
        { upToIndex: this.#doubt.index },
      );
    this.#settledAt ??= this.#parts.raft.log.lastIndex;
    if (this.#parts.raft.log.persistedIndex < this.#settledAt) return;
    this.#doubt = undefined;
    this.#parts.wal.endDoubt().catch((error: unknown) => this.#parts.fail(error));
  }
}
