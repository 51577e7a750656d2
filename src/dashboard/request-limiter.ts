/**
 * Limits the number of concurrent dashboard requests. They bypass the API server's queues, and each of them reads many
 * objects.
 */
import { ApiError } from '#src/api/api-error.ts';

/** The limit on concurrent requests for one user, who may have several pages open. */
export const DASHBOARD_REQUESTS_PER_USER_MAX = 16;
/** The limit on concurrent requests for all users together. */
const ANSWERS_MAX = 256;

/** Counts the dashboard requests in progress, per user and in total, and rejects requests above the limits. */
export class DashboardRequestLimiter {
  readonly #running = new Map<string, number>();
  #all = 0;

  /** Runs one request within the limits. @throws ApiError 429 if a limit is reached. */
  async take<T>(user: string, answer: () => Promise<T>): Promise<T> {
    const own = this.#running.get(user) ?? 0;
    if (own >= DASHBOARD_REQUESTS_PER_USER_MAX || this.#all >= ANSWERS_MAX)
      throw new ApiError(429, 'TooManyRequests', 'too many dashboard requests; try again');
    this.#running.set(user, own + 1);
    this.#all += 1;
    try {
      return await answer();
    } finally {
      this.#all -= 1;
      const left = (this.#running.get(user) ?? 1) - 1;
      if (left === 0) this.#running.delete(user);
      else this.#running.set(user, left);
    }
  }
}
