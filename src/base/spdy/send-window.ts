/** How many bytes may still be sent, on one stream or on the whole connection (SPDY/3.1 §2.6.8). */

/** The window of streams and connections until SETTINGS change it (§2.6.8, and 3.1 for connections). */
export const INITIAL_WINDOW_BYTES = 64 * 1024;
export const WINDOW_BYTES_MAX = 0x7fff_ffff;

/** It has no limit until the other side has shown that it has windows; bytes that were sent before then count too. */
export class SendWindow {
  #leftBytes: number | undefined;
  #sentBytes = 0;
  readonly #waiting: (() => void)[] = [];

  get isLimited(): boolean {
    return this.#leftBytes !== undefined;
  }

  limit(initialBytes: number): void {
    this.#leftBytes ??= initialBytes - this.#sentBytes;
  }

  /** False when the window would become too large; it has its maximum then. */
  widen(deltaBytes: number): boolean {
    this.limit(INITIAL_WINDOW_BYTES);
    const wanted = (this.#leftBytes ?? 0) + deltaBytes;
    this.#leftBytes = Math.min(wanted, WINDOW_BYTES_MAX);
    this.wake();
    return wanted <= WINDOW_BYTES_MAX;
  }

  /** Returns how many of these bytes fit, and waits for at least one unless `isOver` says that the sender has to give up. */
  async room(bytes: number, isOver: () => boolean): Promise<number> {
    while ((this.#leftBytes ?? 1) <= 0 && !isOver()) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    return this.#leftBytes === undefined ? bytes : Math.min(bytes, Math.max(0, this.#leftBytes));
  }

  take(bytes: number): void {
    this.#sentBytes += bytes;
    if (this.#leftBytes !== undefined) this.#leftBytes -= bytes;
  }

  /** Wakes the blocked senders, which check again. */
  wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
