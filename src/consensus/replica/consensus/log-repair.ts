/**
 * Watches over a log that was found damaged, cut off, or without entries that its disk had called safe. When the leader has
 * refilled the log, or the doubt about its end is settled, the note of it is removed from the disk.
 */
import type { Parts } from './log-writes.ts';

/** The damage that a start has found in its log. */
export interface Damage {
  /** Entries up to here may have been acknowledged and lost; undefined when there is nothing to repair. */
  repairTo?: number | undefined;
  /** The last entry may have been acknowledged, and is not whole. */
  doubt?: { index: number; term: number } | undefined;
}

export class LogRepair {
  readonly #parts: Parts;
  /** The leader has to refill the log up to here. */
  #to: number | undefined;
  /** Entries up to here are known to have been lost. */
  #lostTo: number;
  #doubt: Damage['doubt'];
  /** The end of the log when the doubt was settled: the note stays until the log is durable up to here. */
  #settledAt: number | undefined;

  constructor(parts: Parts, { repairTo, doubt }: Damage) {
    this.#parts = parts;
    this.#to = repairTo;
    this.#lostTo = repairTo ?? 0;
    this.#doubt = doubt;
  }

  tick(): void {
    this.#settle();
    this.#noticeLoss();
    const repairTo = this.#to;
    if (repairTo === undefined || this.#parts.raft.impaired || this.#parts.raft.log.persistedIndex < repairTo) return;
    this.#to = undefined;
    this.#parts.log.info('the damaged log has been refilled by the leader; this node has recovered', { repairTo });
    this.#parts.wal.endRepair().catch((error: unknown) => this.#parts.fail(error));
  }

  /** The leader reports a loss while this node runs. The disk shows nothing of it, and the next start would take the log for whole. */
  #noticeLoss(): void {
    const { lostTo, log } = this.#parts.raft;
    if (lostTo.index <= this.#lostTo) return;
    this.#lostTo = lostTo.index;
    this.#parts.log.error(
      'the disk had lost entries that it had synced, or holds an older copy of them: check it and its write cache. Until the leader has refilled this node, it does not vote',
      { upTo: lostTo.index },
    );
    // Most losses are refilled before this looks.
    if (!this.#parts.raft.impaired && log.persistedIndex >= lostTo.index) return;
    this.#to = lostTo.index;
    this.#parts.wal.beginRepair(lostTo).catch((error: unknown) => this.#parts.fail(error));
  }

  #settle(): void {
    if (this.#doubt === undefined || this.#parts.raft.doubt !== undefined) return;
    if (this.#settledAt === undefined && this.#parts.raft.doubtGivenUp)
      this.#parts.log.error(
        'a voter stays away, and the others continue without it: entries that only it has intact may have been acknowledged, and are lost',
        { upTo: this.#doubt.index },
      );
    this.#settledAt ??= this.#parts.raft.log.lastIndex;
    if (this.#parts.raft.log.persistedIndex < this.#settledAt) return;
    this.#doubt = undefined;
    this.#parts.wal.endDoubt().catch((error: unknown) => this.#parts.fail(error));
  }
}
