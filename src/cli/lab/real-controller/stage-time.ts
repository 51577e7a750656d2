/**
 * The clock of an experiment on real processes. It pauses while the controller, the node or this process waits for a
 * CPU or a disk, so a busy machine makes a run take longer without changing its outcome.
 */
import { CpuWaitExcludingClock } from '#src/drivers/system/unloaded-clock.ts';
import type { TestbedClock } from '#src/lab/controllers/stage.ts';

const TICK_MS = 50;

export class LoadCompensatedClock {
  /** The processes that pause the experiment's clock while they, or their descendants, wait for a CPU or a disk. */
  readonly pids = new Set<number>();
  readonly #clock = new CpuWaitExcludingClock(() => this.pids, TICK_MS);
  readonly #sleepers = new Set<{ untilMs: number; wake: () => void }>();
  // Samples the processes only after pending input has been handled, because forwarding a request makes the node busy.
  readonly #ticks = setInterval(() => setImmediate(() => this.#tick()), TICK_MS);
  #nowMs = 0;

  /** Returns a view of this clock whose `sleep` rejects with the signal's reason once the signal is aborted. */
  until(signal: AbortSignal): TestbedClock {
    return { nowMs: () => this.#nowMs, sleep: (ms) => this.#sleep(ms, signal) };
  }

  close(): void {
    clearInterval(this.#ticks);
  }

  async #sleep(ms: number, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const { promise, resolve } = Promise.withResolvers<void>();
    const sleeper = { untilMs: this.#nowMs + ms, wake: () => resolve() };
    this.#sleepers.add(sleeper);
    signal.addEventListener('abort', sleeper.wake);
    await promise;
    signal.removeEventListener('abort', sleeper.wake);
    this.#sleepers.delete(sleeper);
    signal.throwIfAborted();
  }

  #tick(): void {
    this.#nowMs = this.#clock.read();
    for (const { untilMs, wake } of this.#sleepers) if (untilMs <= this.#nowMs) wake();
  }
}
