/**
 * The flow-control send window: the number of bytes that may still be sent on one stream or on the whole connection
 * (SPDY/3.1 §2.6.8).
 */

/** The window of streams and connections until SETTINGS change it (§2.6.8, and 3.1 for connections). */
export const SPDY_INITIAL_WINDOW_BYTES = 64 * 1024;
export const SPDY_WINDOW_BYTES_MAX = 0x7fff_ffff;

/**
 * A send window. It is unlimited until the peer shows that it uses flow control; bytes sent before that point are then
 * counted too.
 */
export class SpdySendWindow {
  #leftBytes: number | undefined;
  #sentBytes = 0;
  readonly #waiting: (() => void)[] = [];

  get isLimited(): boolean {
    return this.#leftBytes !== undefined;
  }

  limit(initialBytes: number): void {
    this.#leftBytes ??= initialBytes - this.#sentBytes;
  }

  /** Grows the window. Returns false if it would overflow, in which case it is set to its maximum. */
  widen(deltaBytes: number): boolean {
    this.limit(SPDY_INITIAL_WINDOW_BYTES);
    const wanted = (this.#leftBytes ?? 0) + deltaBytes;
    this.#leftBytes = Math.min(wanted, SPDY_WINDOW_BYTES_MAX);
    this.wake();
    return wanted <= SPDY_WINDOW_BYTES_MAX;
  }

  /**
   * Returns how many of `bytes` fit in the send window. Waits until at least one byte fits, or until `isOver` returns
   * true.
   */
  async room(bytes: number, isOver: () => boolean): Promise<number> {
    while ((this.#leftBytes ?? 1) <= 0 && !isOver()) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    return this.#leftBytes === undefined ? bytes : Math.min(bytes, Math.max(0, this.#leftBytes));
  }

  take(bytes: number): void {
    this.#sentBytes += bytes;
    if (this.#leftBytes !== undefined) this.#leftBytes -= bytes;
  }

  /** Wakes the blocked senders, which then check the send window again. */
  wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
