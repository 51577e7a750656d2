/** A clock whose timers fire only when the search says so. */
import type { Clock, Timer } from '#src/base/ports/clock.ts';

export class SteppedClock implements Clock {
  nowMs = 0;
  /** Earliest first. */
  #timers: { atMs: number; fire: () => void }[] = [];
  readonly #turns: (() => void)[] = [];

  /** The time until the next timer; undefined if there is none. */
  get waitMs(): number | undefined {
    return this.#timers[0] && Math.max(0, this.#timers[0].atMs - this.nowMs);
  }

  monotonicMs(): number {
    return this.nowMs;
  }

  wallMs(): number {
    return this.nowMs;
  }

  after(delayMs: number, fire: () => void): Timer {
    const timer = { atMs: this.nowMs + delayMs, fire };
    this.#timers.splice(this.#timers.findLastIndex(({ atMs }) => atMs <= timer.atMs) + 1, 0, timer);
    return { cancel: () => void (this.#timers = this.#timers.filter((one) => one !== timer)) };
  }

  soon(fire: () => void): void {
    this.#turns.push(fire);
  }

  endOfTurn(fire: () => void): void {
    this.#turns.push(fire);
  }

  fireNextTimer(): void {
    this.nowMs += this.waitMs!;
    this.#timers.shift()!.fire();
  }

  /** Runs the next turn of the event loop. Returns false if nothing waits for one. */
  turn(): boolean {
    const waiting = this.#turns.splice(0);
    for (const fire of waiting) fire();
    return waiting.length > 0;
  }
}
