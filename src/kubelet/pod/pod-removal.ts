/** Takes back what a Pod had on this node: when it has finished, when its sandbox was lost, and when it was deleted. */
import { formatTime } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Timer, Clock, Log } from '#src/base/ports/clock.ts';
import type { KubeletParts } from '../parts.ts';
import type { PodSandbox } from './pod-sandbox.ts';
import type { PodTasks } from './pod-side.ts';
import { loseSandbox, type Tracked } from './tracked.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { Container } from '#src/api/objects/container.ts';
import { parseQuantity, quantityValue, binaryQuantity } from '#src/api/quantity.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { messageOf } from '#src/base/fault.ts';

const FORGET_RETRY_MS = 1000;

/** The Pod as if it were deleted in the API. */
export function deletedPod(pod: Pod, graceSeconds: number, wallMs: number): Pod {
  const { metadata } = pod;
  const deletionGracePeriodSeconds = Math.min(metadata.deletionGracePeriodSeconds ?? Infinity, graceSeconds);
  return { ...pod, metadata: { ...metadata, deletionTimestamp: formatTime(wallMs), deletionGracePeriodSeconds } };
}

export class PodRemoval {
  readonly #kubelet: KubeletParts;
  readonly #sandbox: PodSandbox;
  readonly #tasks: PodTasks;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(kubelet: KubeletParts, sandbox: PodSandbox, tasks: PodTasks) {
    this.#kubelet = kubelet;
    this.#sandbox = sandbox;
    this.#tasks = tasks;
  }

  /**
   * The Pod has finished. The volumes of an evicted Pod are removed, as in Kubernetes: on a full disk the next Pod would
   * otherwise be evicted for them.
   */
  async retire(isEvicted: boolean): Promise<void> {
    await this.#sandbox.retire();
    if (isEvicted && !this.#sandbox.isReady) await this.#sandbox.cleanUp();
  }

  async dropSandbox(containers: readonly Tracked[]): Promise<void> {
    const end = this.#sandbox.forget();
    for (const tracked of containers) loseSandbox(tracked);
    await end();
  }

  async cleanUp(): Promise<void> {
    await this.#tasks.made();
    await this.#sandbox.cleanUp();
  }

  /** Deletes the Pod from the API, again and again until that was answered. Then it calls `forgotten`. */
  async forget(pod: Pod, forgotten: () => void): Promise<void> {
    if (await deleteFromApi(this.#kubelet, pod)) forgotten();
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

/** The delete with grace 0 that takes a Pod out of the API once nothing of it is left on its node. */

/** False: the API does not answer; to be tried again. */
async function deleteFromApi({ client, log }: KubeletParts, { metadata }: Pod): Promise<boolean> {
  const { namespace = '', name = '', uid = '' } = metadata;
  try {
    await client.delete({ group: '', version: 'v1', resource: 'pods' }, name, {
      namespace,
      gracePeriodSeconds: 0,
      preconditions: { uid },
    });
  } catch (error) {
    if (isApiError(error, 'NotFound') || isApiError(error, 'Conflict')) return true;
    log.debug('the last delete waits for the API', { pod: name, error: String(error) });
    return false;
  }
  return true;
}

// Evicts a Pod when one of its emptyDirs or containers, or all together, take more of the disk than their limit.

/** The interval of Kubernetes' eviction manager. */
const LOOK_MS = 10_000;

export interface SizeLimits {
  start(): void;
  stop(): void;
}

interface Limit {
  name: string;
  text: string;
  bytes: number;
}

function limitOf(name: string, text: string | undefined): Limit[] {
  const bytes = text === undefined ? 0 : quantityValue(parseQuantity(text));
  return text === undefined || bytes <= 0 ? [] : [{ name, text, bytes }];
}

const volumeLimits = ({ spec }: Pod): Limit[] =>
  (spec?.volumes ?? []).flatMap(({ name, emptyDir }) => limitOf(name, emptyDir?.sizeLimit));

const containerLimits = ({ spec }: Pod): Limit[] =>
  (spec?.containers ?? []).flatMap(({ name, resources }) => limitOf(name, resources?.limits?.['ephemeral-storage']));

/**
 * The limit for all containers together, as Kubernetes counts it (KEP-753). A container without a limit may take all of the disk,
 * and so may its Pod.
 */
function podLimit({ spec }: Pod): number {
  const bytesOf = ({ name, resources }: Container): number =>
    limitOf(name, resources?.limits?.['ephemeral-storage'])[0]?.bytes ?? Infinity;
  let [sidecars, peak] = [0, 0];
  for (const container of spec?.initContainers ?? [])
    if (container.restartPolicy === 'Always') sidecars += bytesOf(container);
    else peak = Math.max(peak, sidecars + bytesOf(container));
  const total = (spec?.containers ?? []).reduce((sum, container) => sum + bytesOf(container), sidecars);
  return Math.max(total, peak);
}

export interface Excess {
  /** The signal by which Kubernetes names the limit. */
  signal: 'emptydirfs.limit' | 'ephemeralcontainerfs.limit' | 'ephemeralpodfs.limit';
  /** The message for the Pod's status. */
  message: string;
}

export function watchSizeLimits(options: {
  clock: Clock;
  log: Log;
  runtime: Runtime;
  volumes: Volumes;
  pod: () => Pod;
  /** The ids of running containers, by name. */
  containers: () => Map<string, string>;
  evict: (excess: Excess) => void;
}): SizeLimits {
  const { clock, log, runtime, pod } = options;
  let stopped = false;

  const volumeBytes = async (name: string): Promise<number> =>
    await options.volumes.emptyDirBytes({ podUid: pod().metadata.uid ?? '', name });

  async function look(): Promise<Excess | undefined> {
    for (const { name, text, bytes } of volumeLimits(pod()))
      if ((await volumeBytes(name)) > bytes)
        return {
          signal: 'emptydirfs.limit',
          message: `Usage of EmptyDir volume "${name}" exceeds the limit "${text}". `,
        };
    const limits = containerLimits(pod());
    if (limits.length === 0 || !runtime.diskBytes) return undefined;
    const running = options.containers();
    let all = 0;
    for (const [name, id] of running) {
      const used = await runtime.diskBytes(id);
      all += used;
      const limit = limits.find((one) => one.name === name);
      if (limit && used > limit.bytes)
        return {
          signal: 'ephemeralcontainerfs.limit',
          message: `Container ${name} exceeded its local ephemeral storage limit "${limit.text}". `,
        };
    }
    const most = podLimit(pod());
    if (most === Infinity) return undefined;
    for (const { name, emptyDir } of pod().spec?.volumes ?? [])
      if (emptyDir && emptyDir.medium !== 'Memory') all += await volumeBytes(name);
    if (all <= most) return undefined;
    const message = `Pod ephemeral local storage usage exceeds the total limit of containers ${binaryQuantity(most)}. `;
    return { signal: 'ephemeralpodfs.limit', message };
  }

  const loop = createLoop({
    ...{ clock, pauseMs: LOOK_MS },
    async look() {
      const excess = await look();
      if (excess !== undefined && !stopped) options.evict(excess);
    },
    failed: (error) => log.debug('what a pod has on disk cannot be measured', { error: messageOf(error) }),
    log,
    problem: {
      part: 'eviction',
      effect: 'The ephemeral storage limit of a Pod is not enforced.',
    },
  });
  return {
    start() {
      if (!stopped && [...volumeLimits(pod()), ...containerLimits(pod())].length > 0) loop.start();
    },
    stop() {
      stopped = true;
      loop.stop();
    },
  };
}

// A Pod's activeDeadlineSeconds, counted from its startTime, which a restart of the node does not change.

/** A Pod that loses its sandbox just now is asked again after so long. */
const AGAIN_MS = 1000;

export const DEADLINE_EXCEEDED = {
  reason: 'DeadlineExceeded',
  message: 'Pod was active on the node longer than the specified deadline',
};

export interface Deadline {
  /** The Pod may have been given another one. */
  look(): void;
  stop(): void;
}

/** `expire` answers whether the Pod could be ended now, or has ended by itself. */
export function watchDeadline(clock: Clock, pod: () => Pod, expire: () => boolean): Deadline {
  let timer: Timer | undefined;
  let dueMs: number | undefined;
  const fire = (): void => {
    timer = expire() ? undefined : clock.after(AGAIN_MS, fire);
  };
  return {
    look() {
      const { spec, status } = pod();
      const seconds = spec?.activeDeadlineSeconds;
      const next =
        seconds === undefined || status?.startTime === undefined
          ? undefined
          : Date.parse(status.startTime) + seconds * 1000;
      if (next === dueMs) return;
      dueMs = next;
      timer?.cancel();
      timer = next === undefined ? undefined : clock.after(Math.max(0, next - clock.wallMs()), fire);
    },
    stop: () => timer?.cancel(),
  };
}
