/**
 * Writes that have lost a race for one key take turns. Without that, each round of N such writes has one winner and N - 1 wasted
 * plans. A write that meets no other never comes here.
 */
import type { Key } from '#src/base/store/command.ts';

export class Contention {
  /** By key: resolves when the last write in its line is done. Each entry belongs to a running request, which bounds them. */
  readonly #last = new Map<Key, Promise<void>>();

  /** Resolves when the earlier writes of this key are done, with the function that ends this one's turn. */
  async turn(key: Key): Promise<() => void> {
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
