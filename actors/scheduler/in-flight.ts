/**
 * Tracks the batches of bindings on their way to the store. The next Pods wait for the answer to the last batches, so that they
 * go in large ones. Batches in doubt, whose answer may take minutes, do not hold them up.
 */
import { messageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NOT_BOUND: ExpiringProblemKind = {
  part: 'scheduler',
  effect: 'Pods stay Pending.',
  expiresMs: 60_000,
  needsLeader: true,
};

/** Batches without an answer while the next Pods are placed. */
const AWAITED_MAX = 2;
/** Batches in doubt; with more of them, others would only come to doubt, too. */
const IN_DOUBT_MAX = 16;

export class InFlight {
  readonly #log: Log;
  /** The batches whose end is still open. */
  readonly #open = new Set<Promise<void>>();
  /** The open batches that have no answer yet and are not in doubt. */
  readonly #awaited = new Set<Promise<void>>();

  constructor(log: Log) {
    this.#log = log;
  }

  /** `work` calls `doubted` when it is unsure of an outcome, and continues until it knows. */
  send(work: (doubted: () => void) => Promise<void>): void {
    const doubt = Promise.withResolvers<void>();
    const ended: Promise<void> = work(doubt.resolve)
      .catch((error: unknown) => this.#log.error('a batch of bindings failed', { error: messageOf(error) }, NOT_BOUND))
      .finally(() => this.#open.delete(ended));
    this.#open.add(ended);
    const awaited: Promise<void> = Promise.race([ended, doubt.promise]).finally(() => this.#awaited.delete(awaited));
    this.#awaited.add(awaited);
  }

  /** Resolves when another batch may go. */
  async room(): Promise<void> {
    while (this.#awaited.size >= AWAITED_MAX) await Promise.race(this.#awaited);
    while (this.#open.size - this.#awaited.size >= IN_DOUBT_MAX) await Promise.race(this.#open);
  }

  /** Resolves when no batch is awaited any more. */
  async answered(): Promise<void> {
    await Promise.all(this.#awaited);
  }

  /** Resolves when all batches have ended, those in doubt as well. */
  async ended(): Promise<void> {
    await Promise.all(this.#open);
  }
}
