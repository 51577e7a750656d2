/**
 * Measures Kontiki's own delays during an experiment, by sending empty pings along the path that the clients' commands
 * take.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Stall } from '#src/lab/application/stalls.ts';
import type { OpenShell } from './client-shell.ts';
import { testbedNowMs } from './cluster-notes.ts';

const PERIOD_MS = 100;
/** A round that takes longer is a stall. It includes the pause, so that a standstill of this process counts too. */
const STALL_MS = PERIOD_MS + 200;
const STALLS_MAX = 10_000;

export class StallMeter {
  readonly #stalls: Stall[] = [];
  #roundBeganMs = Infinity;

  /** Measures until `signal` aborts, or `ping` rejects. The run's check of its instrument reports what has broken then. */
  async measure(ping: () => Promise<unknown>, signal: AbortSignal): Promise<void> {
    try {
      for (await ping(); this.#stalls.length < STALLS_MAX; this.#stalls.push(...this.#current())) {
        this.#roundBeganMs = testbedNowMs();
        await sleep(PERIOD_MS, undefined, { signal });
        await ping();
      }
    } catch {
      // See above.
    }
    this.#roundBeganMs = Infinity;
  }

  /** Includes a stall that still lasts. */
  readonly list = (): Stall[] => [...this.#stalls, ...this.#current()];

  #current(): Stall[] {
    const latencyMs = testbedNowMs() - this.#roundBeganMs;
    return latencyMs > STALL_MS ? [{ atMs: this.#roundBeganMs, latencyMs }] : [];
  }
}

/** Returns a ping that a shell of its own answers, without starting a process. */
export function pingOfShell(open: OpenShell, signal: AbortSignal): () => Promise<void> {
  let answer: PromiseWithResolvers<void> | undefined;
  let end: Error | undefined;
  const shell = open({ output: () => answer?.resolve(), closed: (why) => answer?.reject((end = new Error(why))) });
  signal.addEventListener('abort', () => shell.close());
  return () => {
    if (end !== undefined) return Promise.reject(end);
    answer = Promise.withResolvers();
    shell.write('echo\n');
    return answer.promise;
  };
}
