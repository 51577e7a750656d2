/**
 * Serializes writes that have lost a race for the same key. Otherwise each retry of N such writes would have one winner
 * and N - 1 wasted plans. A write without contention never gets here.
 */
import type { StoreKey } from '#src/base/store/command.ts';

export class ContendedWriteQueue {
  /**
   * For each key, a promise that resolves when the last queued write is done. Each entry belongs to a running request,
   * which bounds the map's size.
   */
  readonly #last = new Map<StoreKey, Promise<void>>();

  /** Resolves when the earlier writes of this key are done, with the function that ends this write's turn. */
  async turn(key: StoreKey): Promise<() => void> {
    const before = this.#last.get(key);
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#last.set(key, promise);
    await before;
    return () => {
      if (this.#last.get(key) === promise) this.#last.delete(key);
      resolve();
    };
  }
}
