/** Releases Pods whose Job is gone: their end will not be counted, so the finalizer that waits for that is removed. */
import type { ControllerContext } from '#actors/controllers/context.ts';
import { type ControlLoop, keyedLoop } from '#actors/controllers/control-loop.ts';
import { CONTROLLER } from '#actors/controllers/informers.ts';
import { LOT_WRITES_MAX } from '#actors/controllers/lots.ts';
import { isTracked } from '#actors/job/pods.ts';
import { isApiError } from '#src/api/api-error.ts';
import { controllerOf, type OwnerReference } from '#src/api/object.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { JOBS } from '#src/api/resources.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { objectKey } from '#src/client/object-copy.ts';
import { release } from './jobs.ts';

export function releaseJobPods(context: ControllerContext): ControlLoop {
  const { informers, client, write } = context;
  const jobs = informers.whole<Job>(JOBS);
  /** Jobs known not to exist, so that thousands of Pods ask once. */
  const absent = new BoundedCache<string, Promise<boolean>>({ bytesMax: MIB / 4 });
  /** The Pods whose release was written, and may not be seen yet. */
  const released = new Set<string>();

  /** A Pod without a living Job: released, or being deleted. The others are the garbage collector's, which would lose the race. */
  const isLeft = (pod: Pod): boolean => {
    if (!isTracked(pod) || released.has(pod.metadata.uid ?? '')) return false;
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
      await write(term, release(pod));
    } catch (error) {
      released.delete(uid);
      throw error;
    }
  };

  /** The copy may be behind that of the Pods: only a quorum can say that it is gone. */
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

  const loop = keyedLoop(context, {
    name: 'job-pods',
    workers: LOT_WRITES_MAX,
    keys: () => informers.pods.list().filter(isLeft).map(objectKey),
    handle,
    outdated: ['NotFound'],
  });
  const look = (pod: Pod): void => {
    if (isLeft(pod)) loop.look(objectKey(pod));
  };
  informers.pods.onChange((type, pod) => {
    if (type === 'DELETED' || !isTracked(pod)) released.delete(pod.metadata.uid ?? '');
    if (type !== 'DELETED') look(pod);
  });
  jobs.onChange((type, job) => {
    if (type === 'DELETED') informers.pods.byIndex(CONTROLLER, job.metadata.uid ?? '').forEach(look);
  });
  return {
    ...loop,
    stop() {
      released.clear();
      loop.stop();
    },
  };
}
