/** Counts the requests in progress, to bound the streams and to let a stopping server wait for the others. */
import { ApiError } from '#src/api/api-error.ts';
import type { RequestInfo } from '../request-info.ts';
import { NOT_READY_RETRY_AFTER_SECONDS } from '../status.ts';

/** The maximum number of concurrent watches and followed logs. */
const LONG_RUNNING_REQUESTS_MAX = 20_000;

export class InFlightRequests {
  #longRunning = 0;
  #short = 0;
  /** Set once the server shuts down. */
  #onDrained: (() => void) | undefined;

  /** Whether no further long-running request may start. */
  get isFull(): boolean {
    return this.#longRunning >= LONG_RUNNING_REQUESTS_MAX;
  }

  get isDraining(): boolean {
    return this.#onDrained !== undefined;
  }

  add({ longRunning }: Pick<RequestInfo, 'longRunning'>): void {
    if (longRunning) this.#longRunning += 1;
    else this.#short += 1;
  }

  remove({ longRunning }: Pick<RequestInfo, 'longRunning'>): void {
    if (longRunning) this.#longRunning -= 1;
    else this.#short -= 1;
    if (this.#short === 0) this.#onDrained?.();
  }

  /** Resolves when only long-running requests are left. */
  drain(): Promise<void> {
    return new Promise((resolve) => {
      this.#onDrained = resolve;
      if (this.#short === 0) resolve();
    });
  }
}

export function tooManyRequestsError(): ApiError {
  return new ApiError(429, 'TooManyRequests', 'Too many requests, please try again later.', {
    details: { retryAfterSeconds: NOT_READY_RETRY_AFTER_SECONDS },
  });
}
