/**
 * How to wait for the syncs of a file. The thread pool keeps the event loop free, but on a disk with a write cache waking its threads
 * costs as much as the sync itself. So small syncs are waited for in place while the disk is quick.
 * Most disks are slow periodically: quick syncs earn the time that slow ones in place may hold the event loop.
 */

/** A sync is quick below this. */
const QUICK_MS = 1;
/** The thread pool's answer may wait for the event loop: a sync that took less than this with it may have been quick. */
const POOL_QUICK_MS = 4;
/** Sixteen syncs earn a millisecond. */
const EARNED_MS = QUICK_MS / 16;
const EARNED_MS_MAX = 10;
/** A debt is never larger: one long standstill must not count for hours. */
const DEBT_MS_MAX = 100;
/** More than this takes a while on any disk. */
const BYTES_MAX = 64 * 1024;

export class SyncPace {
  #earnedMs = 0;
  #unsynced = 0;

  get inPlace(): boolean {
    return this.#earnedMs >= QUICK_MS && this.#unsynced <= BYTES_MAX;
  }

  wrote(chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) this.#unsynced += chunk.length;
  }

  /** A sync held the event loop for this long. */
  held(ms: number): void {
    this.#unsynced = 0;
    if (ms < QUICK_MS) this.#earn();
    else this.#earnedMs = Math.max(-DEBT_MS_MAX, this.#earnedMs - ms);
  }

  /** The thread pool did a sync. */
  pooled(ms: number): void {
    this.#unsynced = 0;
    if (ms < POOL_QUICK_MS) this.#earn();
  }

  #earn(): void {
    this.#earnedMs = Math.min(EARNED_MS_MAX, this.#earnedMs + EARNED_MS);
  }
}
