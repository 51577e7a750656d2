/**
 * Tracks the asynchronous work for one Pod. Cleanup waits for sandboxes and containers that are still being created,
 * because it would otherwise leak them.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const STEP_FAILS: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'The affected Pod does not advance.',
  afterMs: 30_000,
  expiresMs: 120_000,
};

export class PodTasks {
  readonly #log: Log;
  readonly #podName: string;
  /** The creations of sandboxes and containers that are in progress. */
  readonly #making = new Set<Promise<void>>();

  constructor(log: Log, podName: string) {
    this.#log = log;
    this.#podName = podName;
  }

  /**
   * Starts asynchronous work that a state machine has requested. An error that it throws is a bug, and is reported
   * prominently.
   */
  run(work: () => Promise<void>): void {
    void this.#end(work);
  }

  /** Like `run`, but for work that creates sandboxes or containers, so that `made` can wait for it. */
  make(work: () => Promise<void>): void {
    const making = this.#end(work);
    this.#making.add(making);
    void making.then(() => this.#making.delete(making));
  }

  /** Resolves when everything that is being created exists or has failed. */
  async made(): Promise<void> {
    await Promise.all(this.#making);
  }

  async #end(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.#log.error(
        'the kubelet hit an unexpected error while running or stopping a Pod',
        { pod: this.#podName, error: errorMessageOf(error) },
        STEP_FAILS,
      );
    }
  }
}
