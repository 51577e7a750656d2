/** Releases what a Pod had on this node: when it has finished, when its sandbox was lost, and when it was deleted. */
import { isApiError } from '#src/api/api-error.ts';
import { formatTime } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { KubeletDependencies } from '../parts.ts';
import type { PodSandbox } from './pod-sandbox.ts';
import type { PodTasks } from './pod-tasks.ts';
import { resetAfterSandboxLoss, type TrackedContainer } from './tracked.ts';

const FORGET_RETRY_MS = 1000;

/** A copy of the Pod as if it had been deleted in the API. */
export function markPodDeleted(pod: Pod, graceSeconds: number, wallMs: number): Pod {
  const { metadata } = pod;
  const deletionGracePeriodSeconds = Math.min(metadata.deletionGracePeriodSeconds ?? Infinity, graceSeconds);
  return { ...pod, metadata: { ...metadata, deletionTimestamp: formatTime(wallMs), deletionGracePeriodSeconds } };
}

export class PodRemoval {
  readonly #kubelet: KubeletDependencies;
  readonly #sandbox: PodSandbox;
  readonly #tasks: PodTasks;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(kubelet: KubeletDependencies, sandbox: PodSandbox, tasks: PodTasks) {
    this.#kubelet = kubelet;
    this.#sandbox = sandbox;
    this.#tasks = tasks;
  }

  /**
   * Releases the resources of a finished Pod. The volumes of an evicted Pod are removed too, as in Kubernetes, because
   * on a full disk the next Pod would otherwise be evicted for them.
   */
  async retire(isEvicted: boolean): Promise<void> {
    await this.#sandbox.retire();
    if (isEvicted && !this.#sandbox.isReady) await this.#sandbox.cleanUp();
  }

  async dropSandbox(containers: readonly TrackedContainer[]): Promise<void> {
    const end = this.#sandbox.forget();
    for (const tracked of containers) resetAfterSandboxLoss(tracked);
    await end();
  }

  async cleanUp(): Promise<void> {
    this.#sandbox.cancelMounts();
    await this.#tasks.made();
    await this.#sandbox.cleanUp();
  }

  /** Deletes the Pod from the API, retrying until it gets a response, and then calls `forgotten`. */
  async forget(pod: Pod, forgotten: () => void): Promise<void> {
    if (await deletePodFromApi(this.#kubelet, pod)) forgotten();
    else if (!this.#stopped)
      this.#timer = this.#kubelet.clock.after(FORGET_RETRY_MS, () =>
        this.#tasks.run(() => this.forget(pod, forgotten)),
      );
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }
}

/**
 * Deletes a Pod from the API with a grace period of 0, once nothing of it is left on its node. Returns false if the API
 * does not respond, so that the caller must retry.
 */
export async function deletePodFromApi({ client, log }: KubeletDependencies, { metadata }: Pod): Promise<boolean> {
  const { namespace = '', name = '', uid = '' } = metadata;
  try {
    await client.delete({ group: '', version: 'v1', resource: 'pods' }, name, {
      namespace,
      gracePeriodSeconds: 0,
      preconditions: { uid },
    });
  } catch (error) {
    if (isApiError(error, 'NotFound') || isApiError(error, 'Conflict')) return true;
    log.debug('failed to delete a terminated Pod from the API; retrying', { pod: name, error: String(error) });
    return false;
  }
  return true;
}
