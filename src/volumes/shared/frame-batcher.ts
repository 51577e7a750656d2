/**
 * Sends the frames of a shared volume's mount to its file server in call order, and batches the frames that can be
 * delayed.
 */
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import { batchSharedVolumeFrames } from './protocol.ts';

/** Requests that nothing waits for are sent with the next one, or after this delay. */
const DELAY_MS = 2;
const DELAYED_BYTES_MAX = 128 * 1024;

export class FrameBatcher {
  readonly #clock: Clock;
  readonly #write: (frame: Buffer) => void;
  #delayed: Buffer[] = [];
  #delayedBytes = 0;
  #delay: Timer | undefined;

  constructor(clock: Clock, write: (frame: Buffer) => void) {
    this.#clock = clock;
    this.#write = write;
  }

  /** Sends a frame immediately, after any delayed frames. */
  send(bytes: Buffer): void {
    if (this.#delayed.length === 0) return this.#write(bytes);
    this.#delayed.push(bytes);
    this.flush();
  }

  /** Queues a frame that no caller waits for, to be sent with the next frame or after a short delay. */
  sendSoon(bytes: Buffer): void {
    if (this.#delayedBytes + bytes.length >= DELAYED_BYTES_MAX) return this.send(bytes);
    this.#delayed.push(bytes);
    this.#delayedBytes += bytes.length;
    this.#delay ??= this.#clock.after(DELAY_MS, () => this.flush());
  }

  flush(): void {
    this.#delay?.cancel();
    this.#delay = undefined;
    const frames = this.#delayed;
    this.#delayed = [];
    this.#delayedBytes = 0;
    if (frames.length > 0) this.#write(batchSharedVolumeFrames(frames));
  }
}
