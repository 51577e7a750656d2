/**
 * Decides how much of the log stays in memory before the last snapshot: the entries that members still need, within
 * configured bounds. The disk keeps the log since that snapshot.
 */
import { logNeededAfterIndex } from '#src/consensus/raft/progress.ts';
import { UNREACHABLE_MEMBER_RETAIN_MS } from '../settings.ts';
import type { RaftLogWriterDependencies } from './log-writes.ts';

/** The in-memory log is trimmed to its bounds once it exceeds them by this factor. */
const TRIM_FROM = 1.25;

export class RaftLogTail {
  readonly #parts: RaftLogWriterDependencies;

  constructor(parts: RaftLogWriterDependencies) {
    this.#parts = parts;
  }

  /**
   * Compacts the in-memory log up to the index of a new snapshot. Entries that a responding member still needs are
   * kept; an unreachable member is sent the snapshot later.
   */
  compact(index: number): void {
    this.#cut(index, 2 * this.#parts.raft.electionTicks);
  }

  /**
   * Drops entries that all members have, without waiting for the next snapshot, since snapshots may be far apart. A
   * member that needs dropped entries is sent a snapshot.
   */
  trim(appliedIndex: number): void {
    const { log } = this.#parts.raft;
    const { trailingEntries, trailingBytes, tickMs } = this.#parts.settings;
    const waits = appliedIndex - log.firstIndex;
    if (waits < trailingEntries * TRIM_FROM && (waits <= 0 || log.bytes < trailingBytes * TRIM_FROM)) return;
    this.#cut(appliedIndex, UNREACHABLE_MEMBER_RETAIN_MS / tickMs);
  }

  /** Drops entries up to this index, except those needed by a member that responded within `silentTicksMax`. */
  #cut(index: number, silentTicksMax: number): void {
    const { log, progress } = this.#parts.raft;
    let cutTo = index;
    for (const [id, member] of progress)
      if (this.#parts.raft.contactTicks(id) <= silentTicksMax) cutTo = Math.min(cutTo, logNeededAfterIndex(member));
    const keepFrom = this.#behind(Math.max(cutTo, Math.min(index, this.#overflow())));
    if (keepFrom >= log.firstIndex) this.#parts.consensus.drive((raft) => raft.compact(keepFrom));
  }

  /** Returns the index up to which entries must be dropped to keep at most `laggingBytes` in memory. */
  #overflow(): number {
    const { log } = this.#parts.raft;
    let index = log.firstIndex - 1;
    let over = log.bytes - this.#parts.settings.laggingBytes;
    while (over > 0) over -= log.entryAt(++index)?.data.length ?? 0;
    return index;
  }

  /** Moves a compaction index back to keep some trailing entries for a slightly slow follower. */
  #behind(index: number): number {
    const { trailingEntries, trailingBytes } = this.#parts.settings;
    const { log } = this.#parts.raft;
    let keepFrom = index;
    let bytes = 0;
    while (index - keepFrom < trailingEntries && keepFrom >= log.firstIndex) {
      bytes += log.entryAt(keepFrom)?.data.length ?? 0;
      if (bytes > trailingBytes) break;
      keepFrom--;
    }
    return keepFrom;
  }
}
