/** The Job controller, which runs Pods to completion. The decisions are in life.ts. */
import { defineMachineController } from '#actors/controllers/define-controller.ts';
import { CONTROLLER } from '#actors/controllers/informers.ts';
import { createPods, deletePods, patchOf } from '#actors/controllers/pod-writes.ts';
import { owned } from '#actors/controllers/wakes.ts';
import { jobFacts, type JobInput } from '#actors/job/facts.ts';
import { INDEX_STATES, type JobIntent, jobMachine } from '#actors/job/life.ts';
import { TRACKING } from '#actors/job/pods.ts';
import { controllerReference } from '#src/api/object.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { JOBS, PODS } from '#src/api/resources.ts';
import type { Write } from '#src/client/client.ts';
import { podOf } from './pod.ts';

export const jobs = defineMachineController<Job, JobInput, JobIntent>({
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
  facts: jobFacts,
  machine: jobMachine,
  partLife: INDEX_STATES,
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

/** Builds the patch that removes the tracking finalizer from a Pod that is already counted or need not be. */
export function release(pod: Pod): Write {
  return patchOf(pod, { '$deleteFromPrimitiveList/finalizers': [TRACKING] });
}
