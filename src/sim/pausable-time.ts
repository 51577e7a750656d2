/** The time of a simulated process that can be paused, as by SIGSTOP. It stands still during a pause, and so do its timers. */
import type { SimWorld } from './clock.ts';

export class PausableTime {
  readonly #world: SimWorld;
  /** The length of all pauses that have ended. */
  #pausedMs = 0;
  #pausedAtMs: number | undefined;
  /** The timers whose time in the world has come during the present pause. */
  #held: (() => void)[] = [];

  constructor(world: SimWorld) {
    this.#world = world;
  }

  get isPaused(): boolean {
    return this.#pausedAtMs !== undefined;
  }

  nowMs(): number {
    return (this.#pausedAtMs ?? this.#world.nowMs()) - this.#pausedMs;
  }

  after(delayMs: number, fire: () => void): void {
    const dueMs = this.nowMs() + delayMs;
    const pausedBeforeMs = this.#pausedMs;
    const check = (): void => {
      if (this.isPaused) this.#held.push(check);
      else if (this.#pausedMs === pausedBeforeMs) fire();
      else this.after(Math.max(0, dueMs - this.nowMs()), fire);
    };
    this.#world.after(delayMs, check);
  }

  setPaused(isPaused: boolean): void {
    if (isPaused === this.isPaused) return;
    this.#pausedMs += this.#world.nowMs() - (this.#pausedAtMs ?? this.#world.nowMs());
    this.#pausedAtMs = isPaused ? this.#world.nowMs() : undefined;
    for (const check of this.#held.splice(0)) this.#world.after(0, check);
  }
}
