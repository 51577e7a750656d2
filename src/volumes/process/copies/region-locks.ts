/** Shared and exclusive locks on the regions of one file. They are granted in the order of the requests. */

interface Lock {
  /** The number of holders, or -1 while it is held exclusively. */
  holders: number;
  waiting: { isExclusive: boolean; granted: () => void }[];
}

export class RegionLocks {
  readonly #locks = new Map<number, Lock>();
  #idle: PromiseWithResolvers<void> | undefined;

  /** Calls `granted` when the lock is held, which may be at once. The caller must then `release` it. */
  acquire(region: number, isExclusive: boolean, granted: () => void): void {
    let lock = this.#locks.get(region);
    if (lock === undefined) this.#locks.set(region, (lock = { holders: 0, waiting: [] }));
    lock.waiting.push({ isExclusive, granted });
    grant(lock);
  }

  /** Returns true if the region is no longer locked. */
  release(region: number): boolean {
    const lock = this.#locks.get(region)!;
    lock.holders = Math.max(0, lock.holders - 1);
    if (lock.holders > 0 || lock.waiting.length > 0) {
      grant(lock);
      return false;
    }
    this.#locks.delete(region);
    if (this.#locks.size === 0) this.#idle?.resolve();
    return true;
  }

  /** Resolves when no region is locked. */
  async untilIdle(): Promise<void> {
    while (this.#locks.size > 0) await (this.#idle = Promise.withResolvers()).promise;
  }
}

function grant(lock: Lock): void {
  for (let next = lock.waiting[0]; next !== undefined; next = lock.waiting[0]) {
    if (lock.holders === -1 || (next.isExclusive && lock.holders > 0)) return;
    lock.waiting.shift();
    lock.holders = next.isExclusive ? -1 : lock.holders + 1;
    next.granted();
  }
}
