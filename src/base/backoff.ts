/** Exponential back-off: the delay before a retry doubles with each failure in a row, up to a limit. */
import type { Random } from './ports/random.ts';

export interface BackoffPolicy {
  readonly firstMs: number;
  readonly maxMs: number;
}

type JitterSource = Pick<Random, 'below'>;

/**
 * Returns the delay after this many consecutive failures; the first failure is 1. With `jitter` the result is between
 * half and all of that delay, so that clients which failed together do not retry together. Omit `jitter` where
 * Kubernetes prescribes the times, or where only one node retries.
 */
export function backoffMs({ firstMs, maxMs }: BackoffPolicy, failures: number, jitter?: JitterSource): number {
  const fullMs = Math.min(firstMs * 2 ** Math.max(0, failures - 1), maxMs);
  return jitter === undefined ? fullMs : fullMs / 2 + jitter.below(Math.max(1, Math.floor(fullMs / 2)));
}

/**
 * Returns the delay after one more failure, for a caller that stores the last delay instead of a failure count.
 * `lastMs` is 0 before the first failure.
 */
export function nextBackoffMs({ firstMs, maxMs }: BackoffPolicy, lastMs: number): number {
  return lastMs === 0 ? firstMs : Math.min(lastMs * 2, maxMs);
}

/** A back-off that keeps its own failure count. */
export class Backoff {
  readonly #policy: BackoffPolicy;
  readonly #jitter: JitterSource | undefined;
  #failures = 0;

  constructor(policy: BackoffPolicy, jitter?: JitterSource) {
    this.#policy = policy;
    this.#jitter = jitter;
  }

  get failures(): number {
    return this.#failures;
  }

  /** Counts a failure, and returns the delay before the next attempt. */
  fail(): number {
    this.#failures += 1;
    return backoffMs(this.#policy, this.#failures, this.#jitter);
  }

  reset(): void {
    this.#failures = 0;
  }
}
