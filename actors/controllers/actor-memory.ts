/**
 * The memory of an object while something about it is pending: its own writes that are not seen yet, its timers, and its failed
 * attempts.
 */
import { isApiError } from '#src/api/api-error.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Expectations } from './expectations.ts';

/** The first wait after an intent was refused; it doubles with each further refusal. */
const RETRY_MIN_MS = 200;
/** The first wait after a refusal that only says that a copy was old: by then it is newer, and others wait for the write. */
const STALE_RETRY_MIN_MS = 10;
const RETRY_MAX_MS = 60_000;

/** The failed attempts that a plan takes into account. */
export interface Attempt {
  readonly failures: number;
  /** The last refusal that was news: a conflict or a vanished object only says that a copy was old. */
  readonly failure: Failure | undefined;
}

export interface Failure {
  readonly intent: string;
  readonly message: string;
}

/** `retry`: after a refusal. `due`: the plan asked for it. `recheck`: a write may have changed nothing that is watched. */
type TimerName = 'retry' | 'due' | 'recheck';

/** Why an actor reconciles its object. All changes and timers since the last reconcile are one event. */
export type LookEvent = 'OBSERVED' | 'TIMER.retry' | 'TIMER.due';

export class ActorMemory implements Attempt {
  readonly expectations: Expectations;
  failures = 0;
  failure: Failure | undefined;
  readonly #clock: Clock;
  readonly #wake: () => void;
  readonly #timers = new Map<TimerName, Timer>();
  readonly #fired = new Set<TimerName>();

  /** `wake` is called when a timer fires. */
  constructor(setup: { clock: Clock; expectations: Expectations; wake: () => void }) {
    this.expectations = setup.expectations;
    this.#clock = setup.clock;
    this.#wake = setup.wake;
  }

  get isBackingOff(): boolean {
    return this.#timers.has('retry');
  }

  get hasTimers(): boolean {
    return this.#timers.size > 0;
  }

  arm(name: TimerName, delayMs: number): void {
    this.cancel(name);
    const fire = (): void => {
      this.#timers.delete(name);
      this.#fired.add(name);
      this.#wake();
    };
    this.#timers.set(name, this.#clock.after(Math.max(1, delayMs), fire));
  }

  cancel(...names: readonly TimerName[]): void {
    for (const name of names) {
      this.#timers.get(name)?.cancel();
      this.#timers.delete(name);
    }
  }

  cancelAll(): void {
    this.cancel('retry', 'due', 'recheck');
  }

  takeEvent(): LookEvent {
    const event = this.#fired.has('retry') ? 'TIMER.retry' : this.#fired.has('due') ? 'TIMER.due' : 'OBSERVED';
    this.#fired.clear();
    return event;
  }

  /** Backs off. Says whether the refusal was news. */
  failed(intent: string, error: unknown): boolean {
    this.failures += 1;
    const isNews = !isApiError(error, 'Conflict') && !isApiError(error, 'NotFound');
    if (isNews) this.failure = { intent, message: messageOf(error) };
    const firstMs = this.failure === undefined ? STALE_RETRY_MIN_MS : RETRY_MIN_MS;
    this.arm('retry', Math.min(firstMs * 2 ** Math.max(0, this.failures - 1), RETRY_MAX_MS));
    return isNews;
  }

  succeeded(): void {
    if (this.isBackingOff) return;
    this.failures = 0;
    this.failure = undefined;
  }
}
