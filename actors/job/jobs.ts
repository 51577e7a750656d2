/** Jobs: Pods that run to their end. actors/job/plan.ts plans each of them. */
import {
  indexMachine,
  jobMachine,
  planJob,
  type JobFacts,
  type JobIntent,
  type JobPlan,
  type Place,
} from '#actors/job/plan.ts';
import {
  TRACKING,
  COMPLETION_INDEX,
  countIn,
  INDEX_FAILURES,
  INDEX_IGNORED,
  isTracked,
  failuresOfIndex,
} from '#actors/job/accounting.ts';
import { controllerReference, controllerOf, type OwnerReference } from '#src/api/object.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Write } from '#src/client/client.ts';
import { defineController, owned, LOT_WRITES_MAX } from '#actors/controllers/define-controller.ts';
import { CONTROLLER } from '#actors/controllers/informers.ts';
import { createPods, deletePods, patchOf } from '#actors/controllers/pod-writes.ts';
import { JOBS, PODS } from '#src/api/resources.ts';
import type { EnvVar } from '#src/api/objects/container.ts';
import { podFromTemplate } from '#src/api/pod-state.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { keyedLoop, type ControlLoop } from '#actors/controllers/control-loop.ts';
import { objectKey } from '#src/client/object-copy.ts';

export const jobs = defineController<Job, JobFacts, JobPlan, JobIntent>({
  kind: 'Job',
  apiVersion: 'batch/v1',
  resource: JOBS,
  component: 'job-controller',
  wakes: [owned(PODS)],
  observe: (job, { pods }) => ({
    job,
    pods: [
      ...pods.byIndex(CONTROLLER, job.metadata.uid ?? ''),
      ...pods.byIndex(CONTROLLER, `orphan/${job.metadata.namespace ?? ''}`),
    ],
  }),
  plan: planJob,
  life: jobMachine,
  partLife: indexMachine,
  perform: {
    createPods: ({ count, places }, act) =>
      createPods(
        act,
        Array.from({ length: count }, (_, at) => podOf(act.object, places?.[at])),
      ),
    async deletePods({ pods, counted }, act) {
      // Pods that are not counted would otherwise keep waiting for their finalizer to be removed.
      if (!counted) await act.write(pods.map(release));
      await deletePods(act, pods);
    },
    async releasePods({ pods }, act) {
      await act.write(pods.map(release));
    },
    async claimPods({ adopt, disown }, act) {
      const owner = controllerReference({ ...act.object, apiVersion: 'batch/v1', kind: 'Job' });
      await act.write([
        ...adopt.map((pod) => patchOf(pod, { ownerReferences: [owner], finalizers: [TRACKING] })),
        ...disown.map((pod) =>
          patchOf(pod, {
            ownerReferences: [{ $patch: 'delete', uid: owner.uid }],
            '$deleteFromPrimitiveList/finalizers': [TRACKING],
          }),
        ),
      ]);
    },
    async deleteJob(_, act) {
      const { namespace = '', name = '', uid = '', resourceVersion = '' } = act.object.metadata;
      const options = { propagationPolicy: 'Foreground' as const, preconditions: { uid, resourceVersion } };
      await act.write([{ verb: 'delete', resource: JOBS, namespace, name, options }]);
    },
  },
});

/** Releases a Pod whose end is counted, or of no interest. */
function release(pod: Pod): Write {
  return patchOf(pod, { '$deleteFromPrimitiveList/finalizers': [TRACKING] });
}

/** The Pod that a Job makes. After kubernetes/pkg/controller/job (indexed_job_utils.go), 1.36. */

const INDEX_VARIABLE = 'JOB_COMPLETION_INDEX';
/** The registry adds five letters, and a Pod's name is its host name. */
const PREFIX_LENGTH_MAX = 58;

/** `place`: of an indexed Job. */
function podOf(job: Job, place: Place | undefined): Pod {
  const owner = { ...job, apiVersion: 'batch/v1', kind: 'Job' };
  const name = job.metadata.name ?? '';
  const template = job.spec?.template;
  const end = place === undefined ? '-' : `-${place.index}-`;
  const pod = podFromTemplate(owner, template, `${name.slice(0, PREFIX_LENGTH_MAX - end.length)}${end}`);
  pod.metadata.finalizers = [...new Set([...(pod.metadata.finalizers ?? []), TRACKING])];
  if (place === undefined) return pod;
  const index = String(place.index);
  pod.metadata.annotations = { ...pod.metadata.annotations, [COMPLETION_INDEX]: index, ...historyOf(job, place) };
  pod.metadata.labels = { ...pod.metadata.labels, [COMPLETION_INDEX]: index };
  if (pod.spec === undefined) return pod;
  pod.spec.hostname = `${name}-${index}`;
  const variable: EnvVar = {
    name: INDEX_VARIABLE,
    valueFrom: { fieldRef: { fieldPath: `metadata.labels['${COMPLETION_INDEX}']` } },
  };
  for (const container of [...(pod.spec.initContainers ?? []), ...pod.spec.containers]) {
    if (container.env?.some((one) => one.name === INDEX_VARIABLE) !== true)
      container.env = [...(container.env ?? []), variable];
  }
  return pod;
}

/** Annotations with the number of earlier failures of the Pod's index. */
function historyOf(job: Job, { after }: Place): Record<string, string> {
  if (job.spec?.backoffLimitPerIndex === undefined) return {};
  if (after === undefined) return { [INDEX_FAILURES]: '0' };
  const failures = failuresOfIndex(job, after);
  const isIgnored = failures === countIn(after, INDEX_FAILURES);
  const ignored = countIn(after, INDEX_IGNORED) + (isIgnored ? 1 : 0);
  return { [INDEX_FAILURES]: String(failures), ...(ignored > 0 ? { [INDEX_IGNORED]: String(ignored) } : {}) };
}

/** Jobs known not to exist, so that thousands of Pods ask once; the oldest are forgotten. */
const ABSENT_JOBS_MAX = 500;

/** Releases Pods whose Job is gone: their end will not be counted, so the finalizer that waits for that is removed. */
export function releaseJobPods(context: ControllerContext): ControlLoop {
  const { informers, client, write } = context;
  const jobs = informers.whole<Job>(JOBS);
  const absent = new Map<string, Promise<boolean>>();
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
    if (absent.size > ABSENT_JOBS_MAX) absent.delete(absent.keys().next().value ?? '');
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
