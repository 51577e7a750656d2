/**
 * Pod statuses go to the API in waves, many in one batch, the newest of each Pod only (background writes stay few). One that reports a
 * restarted container is written even if the container has ended since: a watcher sees each new count with a container that runs.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { PODS } from '#src/api/resources.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Client, Write } from '#src/client/client.ts';

const WAVE_MS = 20;
const RETRY_MS = 500;
const BATCH_MAX = 100;

export interface StatusWriter {
  /** The newest status of this Pod; `pod` carries metadata and the whole status. `isRestart`: it is written before newer ones. */
  write(pod: Pod, isRestart?: boolean): void;
  /** Resolves when the API has answered the newest status of this Pod, or the writer has stopped. */
  written(podUid: string): Promise<void>;
  forget(podUid: string): void;
  /** Returns true if the API has answered for all statuses. */
  isIdle(): boolean;
  stop(): void;
}

interface Waiting {
  newest: Pod;
  isRestart: boolean;
  /** The last restart before it. */
  restart: Pod | undefined;
}

export function createStatusWriter(options: { client: Client; clock: Clock; log: Log }): StatusWriter {
  const { client, clock, log } = options;
  const waiting = new Map<string, Waiting>();
  /** The Pods of the wave that is being written. */
  const inFlight = new Set<string>();
  const waiters = new Set<{ podUid: string; resolve: () => void }>();
  let timer: Timer | undefined;
  let writing = false;
  let stopped = false;

  function schedule(delayMs: number): void {
    if (timer || writing || stopped || waiting.size === 0) return;
    timer = clock.after(delayMs, () => {
      timer = undefined;
      void flush();
    });
  }

  async function flush(): Promise<void> {
    writing = true;
    const wave = [...waiting].slice(0, BATCH_MAX).map(([uid, { newest, isRestart, restart }]) => {
      waiting.delete(uid);
      inFlight.add(uid);
      if (restart !== undefined) waiting.set(uid, { newest, isRestart, restart: undefined });
      return restart ?? newest;
    });
    let delayMs = WAVE_MS;
    try {
      const writes = wave.map((pod): Write => ({
        verb: 'update',
        resource: PODS,
        subresource: 'status',
        object: pod,
      }));
      const results = await client.batch(writes);
      for (const [i, result] of results.entries()) {
        const pod = wave[i];
        // The Pod is gone, or another one has its name: the status is of no use.
        if (
          result.ok ||
          !pod ||
          isApiError(result.error, 'NotFound') ||
          isApiError(result.error, 'Conflict') ||
          isApiError(result.error, 'Invalid')
        ) {
          if (!result.ok && !isApiError(result.error, 'NotFound'))
            log.debug('a status was not taken', { pod: pod?.metadata.name, error: messageOf(result.error) });
          continue;
        }
        retry(pod);
        delayMs = RETRY_MS;
      }
    } catch (error) {
      log.debug('statuses wait for the API', { count: wave.length, error: messageOf(error) });
      for (const pod of wave) retry(pod);
      delayMs = RETRY_MS;
    }
    writing = false;
    inFlight.clear();
    wakeWaiters();
    schedule(delayMs);
  }

  function wakeWaiters(): void {
    for (const waiter of waiters) {
      if (!stopped && (waiting.has(waiter.podUid) || inFlight.has(waiter.podUid))) continue;
      waiters.delete(waiter);
      waiter.resolve();
    }
  }

  /** Unless a newer one came meanwhile. */
  function retry(pod: Pod): void {
    const uid = pod.metadata.uid ?? '';
    if (!waiting.has(uid)) waiting.set(uid, { newest: pod, isRestart: false, restart: undefined });
  }

  return {
    write(pod, isRestart = false) {
      // The status is ours alone: it is bound to the Pod's uid, not to the revision we happen to know.
      const { resourceVersion: _, ...metadata } = pod.metadata;
      const uid = pod.metadata.uid ?? '';
      const before = waiting.get(uid);
      const restart = before?.isRestart === true ? before.newest : before?.restart;
      waiting.set(uid, { newest: { ...pod, metadata }, isRestart, restart });
      schedule(WAVE_MS);
    },
    written: (podUid) =>
      new Promise((resolve) => {
        waiters.add({ podUid, resolve });
        wakeWaiters();
      }),
    forget: (podUid) => void waiting.delete(podUid),
    isIdle: () => !writing && waiting.size === 0,
    stop() {
      stopped = true;
      timer?.cancel();
      wakeWaiters();
    },
  };
}
