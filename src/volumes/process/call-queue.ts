/** Runs the calls for each volume one after the other, and holds new ones back while a successor process starts. */

type State =
  | { name: 'open' }
  /** A handover waits for the running calls. Work that can be interrupted should end. */
  | { name: 'draining' }
  /** A successor starts. `reopened` resolves if it fails, and this process has to continue. */
  | { name: 'suspended'; reopened: PromiseWithResolvers<void> };

export class VolumeCallQueue {
  #state: State = { name: 'open' };
  /** For each volume, the number of its unfinished calls, and the end of the last one. */
  readonly #queues = new Map<string, { calls: number; last: Promise<unknown> }>();

  async run<T>(id: string, work: () => Promise<T>): Promise<T> {
    const first = this.#state.name === 'suspended' ? this.#state.reopened.promise : Promise.resolve();
    const queue = this.#queues.get(id) ?? { calls: 0, last: first };
    const turn = queue.last.then(work);
    queue.calls += 1;
    // The caller gets the error.
    queue.last = turn.catch(() => undefined);
    this.#queues.set(id, queue);
    try {
      return await turn;
    } finally {
      queue.calls -= 1;
      if (queue.calls === 0) this.#queues.delete(id);
    }
  }

  /** Whether another call or a handover waits for the call that is running for this volume. */
  isAwaited(id: string): boolean {
    return this.#state.name === 'draining' || (this.#queues.get(id)?.calls ?? 0) > 1;
  }

  /**
   * Runs a handover once all calls have finished.
   *
   * A successor inherits only the volumes that are mounted when it starts. A call that mounted another volume meanwhile
   * would leave it without a process to serve it. New calls therefore wait. If the handover succeeds, their callers
   * repeat them against the successor. If it fails, they continue here.
   */
  async suspendFor(handOver: () => Promise<void>): Promise<void> {
    if (this.#state.name === 'open') this.#state = { name: 'draining' };
    while (this.#queues.size > 0) await Promise.all([...this.#queues.values()].map(({ last }) => last));
    const reopened = Promise.withResolvers<void>();
    this.#state = { name: 'suspended', reopened };
    try {
      await handOver();
    } catch (error) {
      this.#state = { name: 'open' };
      reopened.resolve();
      throw error;
    }
  }
}
