/**
 * Decides how much of the log stays in memory behind the last snapshot: what members still need, within named bounds. The disk keeps
 * the log since that snapshot.
 */
import { neededAfter } from '#src/consensus/raft/progress.ts';
import { AWAY_MS } from '../settings.ts';
import type { Parts } from './log-writes.ts';

/** The log in memory is cut back to its bounds when it is this many times as long. */
const TRIM_FROM = 1.25;

export class LogTail {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * A snapshot has everything up to this index. A member that is away can have that snapshot; a member that is catching up needs
   * the entries behind its own log.
   */
  compact(index: number): void {
    this.#cut(index, 2 * this.#parts.raft.electionTicks);
  }

  /**
   * Snapshots may be far apart, so entries that all members have leave the memory before the next one. A member that needs
   * entries which are gone gets a snapshot.
   */
  trim(appliedIndex: number): void {
    const { log } = this.#parts.raft;
    const { trailingEntries, trailingBytes, tickMs } = this.#parts.settings;
    const waits = appliedIndex - log.firstIndex;
    if (waits < trailingEntries * TRIM_FROM && (waits <= 0 || log.bytes < trailingBytes * TRIM_FROM)) return;
    this.#cut(appliedIndex, AWAY_MS / tickMs);
  }

  /** Drop entries up to this index, except those that a member needs which responded within `silentTicksMax`. */
  #cut(index: number, silentTicksMax: number): void {
    const { log, progress } = this.#parts.raft;
    let cutTo = index;
    for (const [id, member] of progress)
      if (this.#parts.raft.contactTicks(id) <= silentTicksMax) cutTo = Math.min(cutTo, neededAfter(member));
    const keepFrom = this.#behind(Math.max(cutTo, Math.min(index, this.#overflow())));
    if (keepFrom >= log.firstIndex) this.#parts.consensus.drive((raft) => raft.compact(keepFrom));
  }

  /** The index up to which entries must go, so that no more than `laggingBytes` are held. */
  #overflow(): number {
    const { log } = this.#parts.raft;
    let index = log.firstIndex - 1;
    let over = log.bytes - this.#parts.settings.laggingBytes;
    while (over > 0) over -= log.entryAt(++index)?.data.length ?? 0;
    return index;
  }

  /** Keep a little more, for a follower that is a little slow. */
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
