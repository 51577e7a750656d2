/**
 * Tracks the batches of bindings that are being written. Scheduling waits for the responses to the latest batches, so
 * that the next batches are large. It does not wait for batches with an unknown outcome ("in doubt"), which may take
 * minutes to resolve.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NOT_BOUND: ExpiringProblemKind = {
  part: 'scheduler',
  effect: 'Pods stay Pending.',
  expiresMs: 60_000,
  needsLeader: true,
};

/** The maximum number of binding batches that may await a response while the next Pods are scheduled. */
const AWAITED_MAX = 2;
/**
 * The maximum number of binding batches with an unknown outcome. Beyond it no more are sent, since their outcome would
 * be unknown too.
 */
const IN_DOUBT_MAX = 16;

export class InFlightBindings {
  readonly #log: Log;
  /** The batches that have not finished. */
  readonly #open = new Set<Promise<void>>();
  /** The unfinished batches that still await their first response. */
  readonly #awaited = new Set<Promise<void>>();

  constructor(log: Log) {
    this.#log = log;
  }

  /** Starts a batch. `work` calls `doubted` when an outcome is unknown, and continues until it is resolved. */
  send(work: (doubted: () => void) => Promise<void>): void {
    const doubt = Promise.withResolvers<void>();
    const ended: Promise<void> = work(doubt.resolve)
      .catch((error: unknown) =>
        this.#log.error('failed to bind a batch of Pods', { error: errorMessageOf(error) }, NOT_BOUND),
      )
      .finally(() => this.#open.delete(ended));
    this.#open.add(ended);
    const awaited: Promise<void> = Promise.race([ended, doubt.promise]).finally(() => this.#awaited.delete(awaited));
    this.#awaited.add(awaited);
  }

  /** Resolves when another batch may be sent. */
  async room(): Promise<void> {
    while (this.#awaited.size >= AWAITED_MAX) await Promise.race(this.#awaited);
    while (this.#open.size - this.#awaited.size >= IN_DOUBT_MAX) await Promise.race(this.#open);
  }

  /** Resolves when no batch of bindings still awaits its first response. */
  async answered(): Promise<void> {
    await Promise.all(this.#awaited);
  }

  /** Resolves when all batches have finished, including those with an unknown outcome. */
  async ended(): Promise<void> {
    await Promise.all(this.#open);
  }
}
