/** The deadlines of requests that run at the same time. They are equally long, so that one timer at a time is enough for all. */
import type { Clock, Timer } from '#src/base/ports/clock.ts';

interface Deadline {
  dueMs: number;
  fire: () => void;
}

export class Deadlines {
  readonly #clock: Clock;
  readonly #lengthMs: number;
  /** In the order in which they come. */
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
    // A timer keeps the process alive.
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
