/** The asynchronous work for one Pod. A clean-up waits for what is being made, and would else leave it behind. */
import { messageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const STEP_FAILS: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'That Pod does not advance.',
  afterMs: 30_000,
  expiresMs: 120_000,
};

export class PodTasks {
  readonly #log: Log;
  readonly #podName: string;
  /** Sandboxes and containers that are being made. */
  readonly #making = new Set<Promise<void>>();

  constructor(log: Log, podName: string) {
    this.#log = log;
    this.#podName = podName;
  }

  /** Starts an asynchronous intent; an error that it throws is a mistake of ours, and is loud. */
  run(work: () => Promise<void>): void {
    void this.#end(work);
  }

  /** The same for work that makes sandboxes and containers. */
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
      this.#log.error('a pod intent failed', { pod: this.#podName, error: messageOf(error) }, STEP_FAILS);
    }
  }
}
