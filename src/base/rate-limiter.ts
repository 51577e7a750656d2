/** Limits how often something may happen for each key, with a token bucket: it allows a burst, and refills with time. */
import { BoundedCache, type CacheLimits } from './bounded-cache.ts';

const BUCKET_BYTES = 64;

/** A rate limit: `count` times in `periodMs` on average, and up to `burst` times at once. */
export interface RateLimit {
  count: number;
  periodMs: number;
  burst: number;
}

interface Bucket {
  /**
   * The tokens that are used and not yet refilled. Unlike a count of remaining tokens, this number stays correct when
   * the limit changes.
   */
  spent: number;
  atMs: number;
}

export class RateLimiter {
  readonly #nowMs: () => number;
  readonly #buckets: BoundedCache<string, Bucket>;

  /** `memory` limits the cache of token buckets. A key that is evicted from it starts again with a full bucket. */
  constructor(nowMs: () => number, memory: CacheLimits) {
    this.#nowMs = nowMs;
    this.#buckets = new BoundedCache(memory);
  }

  /**
   * Consumes a token from this key's bucket, and returns false if the bucket is empty. A rejected call consumes
   * nothing.
   */
  take(key: string, { count, periodMs, burst }: RateLimit): boolean {
    const nowMs = this.#nowMs();
    const known = this.#buckets.get(key);
    const bucket = known ?? { spent: 0, atMs: nowMs };
    if (known === undefined) this.#buckets.set(key, bucket, BUCKET_BYTES);
    const spent = Math.max(0, bucket.spent - ((nowMs - bucket.atMs) * count) / periodMs);
    const isAllowed = spent + 1 <= burst;
    bucket.spent = isAllowed ? spent + 1 : spent;
    bucket.atMs = nowMs;
    return isAllowed;
  }
}
