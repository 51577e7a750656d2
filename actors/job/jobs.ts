/** The Job controller, which runs Pods to completion. The decisions are in life.ts. */
import { defineStateMachineController } from '#actors/controllers/define-controller.ts';
import { BY_CONTROLLER_INDEX } from '#actors/controllers/informers.ts';
import { buildPodMetadataPatch, createPods, deletePods } from '#actors/controllers/pod-writes.ts';
import { wakeOwnerOf } from '#actors/controllers/wakes.ts';
import { type JobInput, observeJob } from '#actors/job/facts.ts';
import { JOB_INDEX_STATES, type JobIntent, jobMachine } from '#actors/job/life.ts';
import { JOB_TRACKING_FINALIZER } from '#actors/job/pods.ts';
import { controllerReference } from '#src/api/object.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { JOBS, PODS } from '#src/api/resources.ts';
import type { Write } from '#src/client/client.ts';
import { buildJobPod } from './pod.ts';

export const jobController = defineStateMachineController<Job, JobInput, JobIntent>({
  kind: 'Job',
  apiVersion: 'batch/v1',
  resource: JOBS,
  component: 'job-controller',
  wakes: [wakeOwnerOf(PODS)],
  observe: (job, { pods }) => ({
    job,
    pods: [
      ...pods.byIndex(BY_CONTROLLER_INDEX, job.metadata.uid ?? ''),
      ...pods.byIndex(BY_CONTROLLER_INDEX, `orphan/${job.metadata.namespace ?? ''}`),
    ],
  }),
  facts: observeJob,
  machine: jobMachine,
  partLife: JOB_INDEX_STATES,
  perform: {
    createPods: ({ count, places }, act) =>
      createPods(
        act,
        Array.from({ length: count }, (_, at) => buildJobPod(act.object, places?.[at])),
      ),
    async deletePods({ pods, counted }, act) {
      // Remove the tracking finalizer from Pods whose termination is not counted, or their deletion would wait for it.
      if (!counted) await act.write(pods.map(buildTrackingFinalizerRemoval));
      await deletePods(act, pods);
    },
    async releasePods({ pods }, act) {
      await act.write(pods.map(buildTrackingFinalizerRemoval));
    },
    async claimPods({ adopt, disown }, act) {
      const owner = controllerReference({ ...act.object, apiVersion: 'batch/v1', kind: 'Job' });
      await act.write([
        ...adopt.map((pod) =>
          buildPodMetadataPatch(pod, { ownerReferences: [owner], finalizers: [JOB_TRACKING_FINALIZER] }),
        ),
        ...disown.map((pod) =>
          buildPodMetadataPatch(pod, {
            ownerReferences: [{ $patch: 'delete', uid: owner.uid }],
            '$deleteFromPrimitiveList/finalizers': [JOB_TRACKING_FINALIZER],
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
export function buildTrackingFinalizerRemoval(pod: Pod): Write {
  return buildPodMetadataPatch(pod, { '$deleteFromPrimitiveList/finalizers': [JOB_TRACKING_FINALIZER] });
}
