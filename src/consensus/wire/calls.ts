/** Requests of one link that wait for their answers, with one timer for all deadlines: most are answered long before. */
import { Fault } from '#src/base/fault.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';

/** Not below what a sum of times can show: else the timer fires again at the same moment, forever. */
const EARLY_MS = 0.1;

type Call = {
  method: string;
  timeoutMs: number;
  deadlineMs: number;
  resolve: (value: unknown) => void;
  reject: (fault: Fault) => void;
};

export class Calls {
  readonly #clock: Clock;
  readonly #peer: string;
  readonly #waiting = new Map<number, Call>();
  #timer: Timer | undefined;
  #timerAtMs = Infinity;

  constructor(clock: Clock, peer: string) {
    this.#clock = clock;
    this.#peer = peer;
  }

  get size(): number {
    return this.#waiting.size;
  }

  /** Settles with `resolve` or `reject` for this id; WIRE_TIMEOUT after the time. */
  begin(id: number, method: string, timeoutMs: number): Promise<unknown> {
    const deadlineMs = this.#clock.monotonicMs() + timeoutMs;
    if (deadlineMs < this.#timerAtMs) this.#arm(deadlineMs, timeoutMs);
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, { method, timeoutMs, deadlineMs, resolve, reject });
    });
  }

  resolve(id: number, value: unknown): void {
    const call = this.#waiting.get(id);
    this.#waiting.delete(id);
    call?.resolve(value);
  }

  reject(id: number, fault: Fault): void {
    const call = this.#waiting.get(id);
    this.#waiting.delete(id);
    call?.reject(fault);
  }

  /** The link is gone. */
  end(fault: Fault): void {
    this.#timer?.cancel();
    for (const id of [...this.#waiting.keys()]) this.reject(id, fault);
  }

  #arm(atMs: number, delayMs: number): void {
    this.#timer?.cancel();
    this.#timerAtMs = atMs;
    this.#timer = this.#clock.after(delayMs, () => this.#expire());
  }

  #expire(): void {
    this.#timerAtMs = Infinity;
    const nowMs = this.#clock.monotonicMs();
    let nextMs = Infinity;
    for (const [id, { method, timeoutMs, deadlineMs }] of this.#waiting) {
      if (deadlineMs > nowMs + EARLY_MS) {
        nextMs = Math.min(nextMs, deadlineMs);
        continue;
      }
      const why = `${this.#peer} did not answer ${method} within ${timeoutMs} ms; the outcome is unknown`;
      this.reject(id, new Fault('WIRE_TIMEOUT', why, 'later'));
    }
    if (nextMs < Infinity) this.#arm(nextMs, nextMs - nowMs);
  }
}
