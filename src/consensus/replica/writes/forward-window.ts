/**
 * Limits the bytes that a member has forwarded and the leader has not yet acknowledged. Votes and heartbeats share their
 * link. If every new leader got all waiting writes at once, they would wait behind those on a thin link, and the next
 * election would send the writes again. So the window begins small, and grows as in TCP's slow start.
 */
import { BATCH_BYTES_TARGET, PROPOSAL_FORWARD_TIMEOUT_MS } from '../settings.ts';

const WINDOW_BYTES_MAX = 64 * 1024 * 1024;
/** An acknowledgement that takes longer shows a queue, which more bytes would only lengthen. */
const TIMELY_MS = PROPOSAL_FORWARD_TIMEOUT_MS / 2;

export class ForwardWindow {
  #bytesMax = BATCH_BYTES_TARGET;
  #bytes = 0;

  /** An item of any size fits into an empty window. */
  hasRoomFor(bytes: number): boolean {
    return this.#bytes === 0 || this.#bytes + bytes <= this.#bytesMax;
  }

  sent(bytes: number): void {
    this.#bytes += bytes;
  }

  /** `tookMs` is Infinity if the leader has not acknowledged them. */
  ended(bytes: number, tookMs: number): void {
    this.#bytes -= bytes;
    const wanted = tookMs <= TIMELY_MS ? this.#bytesMax + bytes : Math.min(this.#bytesMax / 2, this.#bytesMax - bytes);
    this.#bytesMax = Math.min(WINDOW_BYTES_MAX, Math.max(BATCH_BYTES_TARGET, wanted));
  }
}
