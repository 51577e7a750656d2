/** Measures how much a Pod uses of a resource that is low on its machine. */
import { errorMessageOf } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import type { PodWorker } from '../pod/pod-worker.ts';
import type { HostFreeResources } from '../stats/disk-meter.ts';
import type { PodResourceConsumption, PressureResource } from './pressure.ts';

export interface EvictionCandidate extends PodResourceConsumption {
  worker: PodWorker;
  /** The sentence about the Pod's usage, for its status message. */
  message: string;
}

interface Meters {
  runtime: Runtime;
  volumes: Volumes;
  log: Log;
}

const sum = (all: readonly number[]): number => all.reduce((total, one) => total + one, 0);
const ki = (bytes: number): string => `${Math.floor(bytes / 1024)}Ki`;

/**
 * Measures a Pod's usage. A Pod that cannot be measured counts as the largest user, as in Kubernetes. It may be the
 * cause of the shortage, and would otherwise stay while all other Pods are evicted.
 */
export async function measurePodConsumption(
  worker: PodWorker,
  shortage: PressureResource,
  now: Partial<HostFreeResources>,
  meters: Meters,
): Promise<EvictionCandidate> {
  const { pod } = worker;
  const requested = shortage === 'memory' ? worker.claimed().memoryBytes : 0;
  try {
    if (shortage === 'memory') {
      const used = sum((await meters.runtime.usage(worker.runningIds())).map(({ memoryBytes }) => memoryBytes));
      const more = used > requested ? ', has larger consumption of memory' : '';
      const message = `${FIXED_TEXTS.podWasUsing} ${ki(used)}, request is ${ki(requested)}${more}. `;
      return { worker, pod, used, requested, message };
    }
    if (shortage === 'pids') {
      const used = sum((await meters.runtime.usage(worker.runningIds())).map(({ processes = 0 }) => processes));
      return { worker, pod, used, requested, message: `${FIXED_TEXTS.podWasUsing} ${used} processes and threads. ` };
    }
    return { worker, pod, used: await diskBytesOf(worker, shortage, now, meters), requested, message: '' };
  } catch (error) {
    meters.log.warn('failed to measure the resource usage of a Pod; it counts as the largest user', {
      namespace: pod.metadata.namespace,
      pod: pod.metadata.name,
      error: errorMessageOf(error),
    });
    // Not Infinity, since the nodes of a machine compare this number and exchange it as JSON.
    const used = Number.MAX_SAFE_INTEGER;
    return { worker, pod, used, requested, message: "The pod's usage could not be measured. " };
  }
}

/**
 * A Pod's usage of the disk that is under pressure. Volumes are on the node's data disk, and containers on the image
 * disk.
 */
async function diskBytesOf(
  worker: PodWorker,
  disk: 'disk' | 'imageDisk',
  now: Partial<HostFreeResources>,
  { runtime, volumes }: Meters,
): Promise<number> {
  const emptyDirs = disk === 'disk' ? (worker.pod.spec?.volumes ?? []).filter(({ emptyDir }) => emptyDir) : [];
  const containers = disk === 'imageDisk' || !now.imageDisk ? worker.runningIds() : [];
  const bytes = await Promise.all([
    ...emptyDirs.map(({ name }) => volumes.emptyDirBytes({ podUid: worker.uid, name })),
    ...containers.map((id) => runtime.diskBytes?.(id) ?? 0),
  ]);
  return sum(bytes);
}
