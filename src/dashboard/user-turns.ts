/**
 * Limits how many requests to the dashboard are answered at the same time. They do not pass through the API's queues, and each of them
 * reads many objects.
 */
import { ApiError } from '#src/api/api-error.ts';

/** The limit for one user, who may have several pages open. */
export const ANSWERS_PER_USER_MAX = 16;
/** The limit for all users together. */
const ANSWERS_MAX = 256;

/** Limits how many requests to the dashboard are answered at the same time: each takes one seat, and reads many objects. */
export class UserTurns {
  readonly #running = new Map<string, number>();
  #all = 0;

  /** @throws ApiError 429 if a limit is reached. */
  async take<T>(user: string, answer: () => Promise<T>): Promise<T> {
    const own = this.#running.get(user) ?? 0;
    if (own >= ANSWERS_PER_USER_MAX || this.#all >= ANSWERS_MAX)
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
