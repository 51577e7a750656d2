/**
 * Writes Pod statuses to the API in batches, with only the newest status of each Pod, to limit background writes. A
 * status that reports a container restart is written even if the container has exited since, so that watchers see each
 * new restart count with a running container.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { PODS } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Client, Write } from '#src/client/client.ts';

const WAVE_MS = 20;
const RETRY_MS = 500;
const BATCH_MAX = 100;

export interface PodStatusWriter {
  /**
   * Queues the newest status of a Pod; `pod` carries the metadata and the complete status. With `isRestart`, this
   * status is written before newer ones instead of being replaced by them.
   */
  write(pod: Pod, isRestart?: boolean): void;
  /** Resolves when the API server has responded to the write of this Pod's newest status, or the writer has stopped. */
  written(podUid: string): Promise<void>;
  forget(podUid: string): void;
  /** Returns true if no status is queued or being written. */
  isIdle(): boolean;
  stop(): void;
}

interface Waiting {
  newest: Pod;
  isRestart: boolean;
  /** The last unwritten status that reports a container restart. It is written before `newest`. */
  restart: Pod | undefined;
}

export function createPodStatusWriter(options: { client: Client; clock: Clock; log: Log }): PodStatusWriter {
  const { client, clock, log } = options;
  const waiting = new Map<string, Waiting>();
  /** The uids of the Pods in the batch that is being written. */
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
        // If the Pod was deleted, or replaced by another Pod of the same name, its status is dropped.
        if (
          result.ok ||
          !pod ||
          isApiError(result.error, 'NotFound') ||
          isApiError(result.error, 'Conflict') ||
          isApiError(result.error, 'Invalid')
        ) {
          if (!result.ok && !isApiError(result.error, 'NotFound'))
            log.debug('failed to update the status of a Pod', {
              pod: pod?.metadata.name,
              error: errorMessageOf(result.error),
            });
          continue;
        }
        retry(pod);
        delayMs = RETRY_MS;
      }
    } catch (error) {
      log.debug('failed to update a batch of Pod statuses; retrying', {
        count: wave.length,
        error: errorMessageOf(error),
      });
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

  /** Queues a status again, unless a newer status has been queued meanwhile. */
  function retry(pod: Pod): void {
    const uid = pod.metadata.uid ?? '';
    if (!waiting.has(uid)) waiting.set(uid, { newest: pod, isRestart: false, restart: undefined });
  }

  return {
    write(pod, isRestart = false) {
      // Only this kubelet writes the status, so the precondition is the Pod's uid and not the resourceVersion that we
      // last saw.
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
