/**
 * Decides whether to fsync a file synchronously or in the thread pool. The pool keeps the event loop free, but on a
 * disk with a write cache, waking its threads costs as much as the sync itself. So small syncs run synchronously while
 * the disk is fast.
 * Most disks are slow from time to time, so there is a time budget: fast syncs earn credit, and slow synchronous syncs
 * spend it.
 */

/** A sync that takes less than this counts as fast. */
const QUICK_MS = 1;
/**
 * The threshold for a fast sync in the thread pool. It is higher because the result may have to wait for the event
 * loop.
 */
const POOL_QUICK_MS = 4;
/** The credit for one fast sync: sixteen of them earn a millisecond. */
const EARNED_MS = QUICK_MS / 16;
const EARNED_MS_MAX = 10;
/**
 * The cap on the time debt from slow synchronous syncs, so that one long stall does not disable synchronous syncs for
 * hours.
 */
const DEBT_MS_MAX = 100;
/** The size limit for a synchronous sync. Syncing more than this is slow on any disk. */
const BYTES_MAX = 64 * 1024;

export class DiskSyncPacer {
  #earnedMs = 0;
  #unsynced = 0;

  get inPlace(): boolean {
    return this.#earnedMs >= QUICK_MS && this.#unsynced <= BYTES_MAX;
  }

  wrote(chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) this.#unsynced += chunk.length;
  }

  /** Records a synchronous sync that blocked the event loop for `ms`. */
  held(ms: number): void {
    this.#unsynced = 0;
    if (ms < QUICK_MS) this.#earn();
    else this.#earnedMs = Math.max(-DEBT_MS_MAX, this.#earnedMs - ms);
  }

  /** Records a sync that ran in the thread pool. */
  pooled(ms: number): void {
    this.#unsynced = 0;
    if (ms < POOL_QUICK_MS) this.#earn();
  }

  #earn(): void {
    this.#earnedMs = Math.min(EARNED_MS_MAX, this.#earnedMs + EARNED_MS);
  }
}
