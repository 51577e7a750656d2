/**
 * Handles per-object errors in the federation's reconciliation rounds: an error is logged once, is retried, and does
 * not block other objects.
 */
import { isApiError } from '#src/api/api-error.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const OBJECT_WAITS: ExpiringProblemKind = {
  part: 'federation',
  effect: 'The affected object does not reach its desired state in this cluster.',
  afterMs: 30_000,
  expiresMs: 60_000,
  needsLeader: true,
};

export class PropagationErrors {
  readonly #log: Log;
  readonly #isLeading: () => boolean;
  #before: ReadonlyMap<string, string> = new Map();
  #now = new Map<string, string>();
  #isOver = false;

  constructor(log: Log, isLeading: () => boolean) {
    this.#log = log;
    this.#isLeading = isLeading;
  }

  beginRound(): void {
    this.#before = this.#now;
    this.#now = new Map();
  }

  /** Stops the reconciliation round in progress from doing any further work. */
  stop(): void {
    this.#isOver = true;
  }

  /** Does the work for one object. Rethrows only errors that affect all objects. */
  async apart(what: string, key: string, work: () => unknown): Promise<void> {
    try {
      await this.attempt(work);
    } catch (error) {
      if (!this.isOfOne(error)) throw error;
      const why = errorMessageOf(error);
      this.#now.set(`${what} ${key}`, why);
      this.#log.problems.failed(OBJECT_WAITS, why, key);
      if (this.#before.get(`${what} ${key}`) === why) return;
      this.#log.warn('failed to reconcile a federated object', { object: key, what, error: why });
    }
  }

  async attempt<T>(work: () => T): Promise<Awaited<T>> {
    if (this.#isOver) throw new Error('this node no longer leads its cluster');
    return await work();
  }

  /**
   * Whether an error affects only one object. An error caused by a missing leader or majority affects all objects, so
   * there is no point in trying the next one.
   */
  isOfOne(error: unknown): boolean {
    if (this.#isOver || !this.#isLeading()) return false;
    if (isApiError(error)) return error.status !== 503 && error.status !== 504;
    return !isKontikiError(error) || error.retry === 'never';
  }
}
