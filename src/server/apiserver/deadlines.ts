/** The deadlines of concurrent requests. They all have the same length, so a single timer is enough. */
import type { Clock, Timer } from '#src/base/ports/clock.ts';

interface Deadline {
  dueMs: number;
  fire: () => void;
}

export class RequestDeadlines {
  readonly #clock: Clock;
  readonly #lengthMs: number;
  /** The pending deadlines, in the order in which they expire. */
  readonly #open = new Set<Deadline>();
  #timer: Timer | undefined;

  constructor(clock: Clock, lengthMs: number) {
    this.#clock = clock;
    this.#lengthMs = lengthMs;
  }

  after(fire: () => void): Timer {
    const deadline = { dueMs: this.#clock.monotonicMs() + this.#lengthMs, fire };
    this.#open.add(deadline);
    this.#timer ??= this.#clock.after(this.#lengthMs, () => this.#check());
    return { cancel: () => this.#end(deadline) };
  }

  #end(deadline: Deadline): void {
    if (!this.#open.delete(deadline) || this.#open.size > 0) return;
    // The timer is cancelled when no deadline is left, because it would keep the process alive.
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #check(): void {
    this.#timer = undefined;
    const nowMs = this.#clock.monotonicMs();
    for (const deadline of this.#open) {
      if (deadline.dueMs > nowMs) {
        this.#timer = this.#clock.after(deadline.dueMs - nowMs, () => this.#check());
        return;
      }
      this.#open.delete(deadline);
      deadline.fire();
    }
  }
}
