/**
 * Tracks calls to another process or node that wait for a response, matched by id. The owner of the channel defines the
 * messages: it sends each call with its id, and passes the responses to this class.
 */
import type { Clock, Timer } from './ports/clock.ts';

/**
 * The margin within which a deadline is treated as reached. Without it, rounding could make the timer fire again at the
 * same moment, forever.
 */
const EARLY_MS = 0.1;

export interface CallDeadline {
  /** The name of the called method, for the timeout error. */
  method: string;
  timeoutMs: number;
}

export interface CallTimeouts {
  clock: Pick<Clock, 'after' | 'monotonicMs'>;
  errorOf: (deadline: CallDeadline) => Error;
  /**
   * If true, the timer keeps running while no call is pending, so that a busy channel does not set and cancel a timer
   * for each call. The timer then keeps the process alive until it fires, or until `rejectAll`.
   */
  keepsTimer?: boolean;
}

interface PendingCall<Result> {
  deadline: CallDeadline | undefined;
  dueMs: number;
  resolve: (result: Result) => void;
  reject: (error: unknown) => void;
}

export class PendingCalls<Result = unknown> {
  readonly #timeouts: CallTimeouts | undefined;
  readonly #pending = new Map<number, PendingCall<Result>>();
  #lastId = 0;
  /** A single timer for the deadlines of all calls, since most calls get a response long before their deadline. */
  #timer: Timer | undefined;
  #timerDueMs = Infinity;

  /** `timeouts` is needed only for calls with a deadline. */
  constructor(timeouts?: CallTimeouts) {
    this.#timeouts = timeouts;
  }

  get size(): number {
    return this.#pending.size;
  }

  /** Calls `send` at once with a new id; ids count from 1. If `send` throws, the call fails with that error. */
  call(send: (id: number) => void, deadline?: CallDeadline): Promise<Result> {
    const id = (this.#lastId += 1);
    const dueMs = deadline === undefined ? Infinity : this.#timeouts!.clock.monotonicMs() + deadline.timeoutMs;
    if (dueMs < this.#timerDueMs) this.#setTimer(dueMs, deadline!.timeoutMs);
    return new Promise((resolve, reject) => {
      this.#pending.set(id, { deadline, dueMs, resolve, reject });
      try {
        send(id);
      } catch (error) {
        this.reject(id, error);
      }
    });
  }

  /**
   * Completes a call with its result. A response to a call that is no longer pending is ignored, here and in `reject`.
   */
  resolve(id: number, result: Result): void {
    this.#remove(id)?.resolve(result);
  }

  reject(id: number, error: unknown): void {
    this.#remove(id)?.reject(error);
  }

  /** Fails all waiting calls, as when the channel is lost. Later calls get new ids, so late answers cannot match them. */
  rejectAll(error: Error): void {
    for (const id of [...this.#pending.keys()]) this.reject(id, error);
    this.#cancelTimer();
  }

  #remove(id: number): PendingCall<Result> | undefined {
    const call = this.#pending.get(id);
    this.#pending.delete(id);
    if (this.#pending.size === 0 && this.#timeouts?.keepsTimer !== true) this.#cancelTimer();
    return call;
  }

  #setTimer(dueMs: number, delayMs: number): void {
    this.#timer?.cancel();
    this.#timerDueMs = dueMs;
    this.#timer = this.#timeouts!.clock.after(delayMs, () => this.#expire());
  }

  #cancelTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#timerDueMs = Infinity;
  }

  #expire(): void {
    const { clock, errorOf } = this.#timeouts!;
    this.#timerDueMs = Infinity;
    const nowMs = clock.monotonicMs();
    let nextMs = Infinity;
    for (const [id, { deadline, dueMs }] of this.#pending) {
      if (dueMs > nowMs + EARLY_MS) nextMs = Math.min(nextMs, dueMs);
      else this.reject(id, errorOf(deadline!));
    }
    if (nextMs < Infinity) this.#setTimer(nextMs, nextMs - nowMs);
  }
}
