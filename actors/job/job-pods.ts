/** Removes the tracking finalizer from Pods whose Job is deleted, since their termination will never be counted. */
import type { ControllerContext } from '#actors/controllers/context.ts';
import { type ControlLoop, createKeyedLoop } from '#actors/controllers/control-loop.ts';
import { BY_CONTROLLER_INDEX } from '#actors/controllers/informers.ts';
import { BATCH_WRITES_MAX } from '#actors/controllers/write-batches.ts';
import { hasTrackingFinalizer } from '#actors/job/pods.ts';
import { isApiError } from '#src/api/api-error.ts';
import { controllerOf, type OwnerReference } from '#src/api/object.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { JOBS } from '#src/api/resources.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import { buildTrackingFinalizerRemoval } from './jobs.ts';

export function createJobPodFinalizerRemover(context: ControllerContext): ControlLoop {
  const { informers, client, write } = context;
  const jobs = informers.whole<Job>(JOBS);
  /** Jobs known not to exist, so that thousands of Pods cause only one request. */
  const absent = new BoundedCache<string, Promise<boolean>>({ bytesMax: MIB / 4 });
  /** The Pods whose finalizer removal was written but may not be in the cache yet. */
  const released = new Set<string>();

  /**
   * Returns true if a Pod's tracking finalizer must be removed here: either no Job controls the Pod, or its Job is gone
   * and the Pod is terminating. Other Pods of a deleted Job are left to the garbage collector, because removing their
   * finalizer would race with the collector's deletion and make it fail.
   */
  const isLeft = (pod: Pod): boolean => {
    if (!hasTrackingFinalizer(pod) || released.has(pod.metadata.uid ?? '')) return false;
    const owner = controllerOf(pod);
    if (owner?.kind !== 'Job') return true;
    const job = jobs.get(pod.metadata.namespace, owner.name);
    return pod.metadata.deletionTimestamp !== undefined && job?.metadata.uid !== owner.uid;
  };

  const handle = async (key: string, term: number): Promise<void> => {
    const slash = key.indexOf('/');
    const pod = informers.pods.get(key.slice(0, slash), key.slice(slash + 1));
    if (pod === undefined || !isLeft(pod) || !(await isJobGone(pod))) return;
    const { uid = '' } = pod.metadata;
    released.add(uid);
    try {
      await write(term, buildTrackingFinalizerRemoval(pod));
    } catch (error) {
      released.delete(uid);
      throw error;
    }
  };

  /**
   * Confirms with a quorum read that the Pod's Job is deleted, because the Job informer may lag behind the Pod
   * informer.
   */
  const isJobGone = async (pod: Pod): Promise<boolean> => {
    const owner = controllerOf(pod);
    if (owner?.kind !== 'Job') return true;
    const asked = absent.get(owner.uid) ?? isAbsent(owner, pod.metadata.namespace ?? '');
    absent.set(owner.uid, asked);
    const isGone = await asked.catch((error: unknown) => {
      absent.delete(owner.uid);
      throw error;
    });
    if (!isGone) absent.delete(owner.uid);
    return isGone;
  };

  const isAbsent = async ({ name, uid }: OwnerReference, namespace: string): Promise<boolean> => {
    try {
      return (await client.get(JOBS, name, { namespace })).metadata?.uid !== uid;
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error;
      return true;
    }
  };

  const loop = createKeyedLoop(context, {
    name: 'job-pods',
    workers: BATCH_WRITES_MAX,
    keys: () => informers.pods.list().filter(isLeft).map(objectCacheKey),
    handle,
    outdated: ['NotFound'],
  });
  const enqueueIfAbandoned = (pod: Pod): void => {
    if (isLeft(pod)) loop.enqueue(objectCacheKey(pod));
  };
  informers.pods.onChange((type, pod) => {
    if (type === 'DELETED' || !hasTrackingFinalizer(pod)) released.delete(pod.metadata.uid ?? '');
    if (type !== 'DELETED') enqueueIfAbandoned(pod);
  });
  jobs.onChange((type, job) => {
    if (type === 'DELETED')
      informers.pods.byIndex(BY_CONTROLLER_INDEX, job.metadata.uid ?? '').forEach(enqueueIfAbandoned);
  });
  return {
    ...loop,
    stop() {
      released.clear();
      loop.stop();
    },
  };
}
