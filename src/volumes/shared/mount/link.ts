/** A mount's link to the file server: whether there is one, since when there has been none, and the frames to send. */
import type { Clock } from '#src/base/ports/clock.ts';
import { FrameBatcher } from '../frame-batcher.ts';

/** After this long without a file server, all pending and new requests fail until there is one. */
const NO_SERVER_TIMEOUT_MS = 60_000;

export class FileServerLink {
  /**
   * True if a request was abandoned since the last hello, so that the file server may have recorded an open file or a
   * lock that no program has.
   */
  needsHello = false;
  /** Sends a frame to the file server. Undefined while there is no link. */
  #send: ((frame: Buffer) => void) | undefined;
  readonly #frames: FrameBatcher;
  #hasWelcome = false;
  #disconnectedSinceMs: number | undefined;

  constructor(clock: Clock) {
    this.#frames = new FrameBatcher(clock, (bytes) => this.#send?.(bytes));
    this.#disconnectedSinceMs = clock.monotonicMs();
  }

  get isOpen(): boolean {
    return this.#send !== undefined;
  }

  /** Whether the file server has answered the latest hello, so that requests may be sent. */
  get isWelcome(): boolean {
    return this.#hasWelcome;
  }

  /** True from the start, or from the loss of a link, until the next welcome. */
  get isServerMissing(): boolean {
    return this.#disconnectedSinceMs !== undefined;
  }

  hasTimedOut(nowMs: number): boolean {
    return this.#disconnectedSinceMs !== undefined && nowMs - this.#disconnectedSinceMs > NO_SERVER_TIMEOUT_MS;
  }

  restartTimeout(nowMs: number): void {
    if (this.#disconnectedSinceMs !== undefined) this.#disconnectedSinceMs = nowMs;
  }

  open(send: (frame: Buffer) => void): void {
    this.#send = send;
  }

  close(nowMs: number): void {
    this.#send = undefined;
    this.#disconnectedSinceMs ??= nowMs;
  }

  welcomed(): void {
    this.#hasWelcome = true;
    this.#disconnectedSinceMs = undefined;
  }

  forgetWelcome(): void {
    this.#hasWelcome = false;
  }

  /** Sends a frame, or delays it if `mayWait` is set. Frames are sent in the order of the calls. */
  send(bytes: Buffer, mayWait = false): void {
    if (mayWait) this.#frames.sendSoon(bytes);
    else this.#frames.send(bytes);
  }

  flush(): void {
    this.#frames.flush();
  }
}
