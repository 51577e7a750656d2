/**
 * The delay of writes and responses that nothing waits for (`mayWait` in src/volumes/replication/messages.ts). They normally go
 * with the next flush, so that a commit needs one packet and one step of each copy. Disks and busy machines take some
 * milliseconds to send that flush. No caller waits for this delay, because a flush ends it, and so does a request that
 * must follow a write (`hold` in src/volumes/replication/operations.ts).
 */
import type { Clock } from '#src/base/ports/clock.ts';

const WAIT_MS = 5;
/** A batch of this size does not wait. */
export const BATCH_BYTES_MAX = 64 * 1024;

/** A timer that moves its deadline, which is cheaper than a new timer for each message. */
export class BatchTimer {
  readonly #clock: Clock;
  readonly #fire: () => void;
  #dueMs: number | undefined;
  #hasTimer = false;

  constructor(clock: Clock, fire: () => void) {
    this.#clock = clock;
    this.#fire = fire;
  }

  postpone(): void {
    this.#dueMs = this.#clock.monotonicMs() + WAIT_MS;
    if (!this.#hasTimer) this.#fireWhenDue();
  }

  cancel(): void {
    this.#dueMs = undefined;
  }

  #fireWhenDue(): void {
    const leftMs = this.#dueMs === undefined ? 0 : this.#dueMs - this.#clock.monotonicMs();
    this.#hasTimer = leftMs > 0;
    if (this.#hasTimer) this.#clock.after(leftMs, () => this.#fireWhenDue());
    else if (this.#dueMs !== undefined) {
      this.#dueMs = undefined;
      this.#fire();
    }
  }
}
