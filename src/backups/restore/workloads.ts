/** The workloads of a namespace: the Pods that each has, and those that its controller would create. Pure. */
import { buildScheduledJob } from '#actors/cronjob/job.ts';
import { buildDaemonPod } from '#actors/daemonset/pod.ts';
import { buildJobPod } from '#actors/job/pod.ts';
import { buildStatefulPod } from '#actors/statefulset/identity.ts';
import { resolvePercent } from '#src/api/int-or-string.ts';
import { controllerOf, controllerReference } from '#src/api/object.ts';
import type { CronJob, Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { DaemonSet, Deployment, StatefulSet } from '#src/api/objects/workloads.ts';
import { isPodBeingDeleted, isPodTerminal } from '#src/api/pod-state.ts';
import { podFromTemplate } from '#src/api/pod-template.ts';
import { formatStoredObjectTitle, isPodItem, type ObjectWithKind, type RestorableObject } from './namespace.ts';
import type { RestoreStep } from './restore-steps.ts';

const WORKLOADS = ['deployments', 'replicasets', 'replicationcontrollers', 'statefulsets', 'daemonsets', 'jobs'];
/** Stands for the hash of a template, and for a node, in a Pod that is only tried. */
const PLACEHOLDER = 'dryrun';

export const isWorkloadItem = ({ kind }: ObjectWithKind): boolean =>
  kind.custom === undefined && WORKLOADS.includes(kind.resource);

export const isActiveCronJobItem = ({ kind, object }: ObjectWithKind): boolean =>
  kind.group === 'batch' && kind.resource === 'cronjobs' && (object as CronJob).spec?.suspend !== true;

/** Returns the titles of what this step stops or deletes. */
export function stoppedTitlesOf(step: RestoreStep): string[] {
  if (step.type === 'stopPods') return step.stops;
  return step.type === 'pause' || step.type === 'delete' ? [step.target.title] : [];
}

/** Groups the Pods that have not ended by the title of their workload. A Pod without one has its own title. */
export function activePodsByWorkload(objects: readonly ObjectWithKind[]): Map<string, Pod[]> {
  const workloads = new Map(objects.filter(isWorkloadItem).map((one) => [one.object.metadata?.uid, one]));
  const above = (one: ObjectWithKind): ObjectWithKind => workloads.get(controllerOf(one.object)?.uid ?? '') ?? one;
  const groups = new Map<string, Pod[]>();
  for (const one of objects.filter(isPodItem)) {
    const pod = one.object as Pod;
    // The longest chain is Pod, ReplicaSet, Deployment.
    const title = formatStoredObjectTitle(above(above(one)));
    if (!isPodTerminal(pod) && !isPodBeingDeleted(pod)) groups.getOrInsert(title, []).push(pod);
  }
  return groups;
}

/** `present` is the number of its Pods; undefined if the workload does not exist now. */
export function wantedPodCount({ kind, object }: RestorableObject, present: number | undefined): number {
  if (kind.resource === 'jobs' && (object as Job).spec?.suspend === true) return 0;
  // These counts depend on the nodes and on the Job's progress, which today's Pods reflect.
  if (kind.resource === 'jobs' || kind.resource === 'daemonsets') return present ?? 1;
  return (object as Deployment).spec?.replicas ?? 1;
}

/** Builds a workload's first Pod with the code of its controller, since a policy may read owners, labels and volumes. */
export function buildWorkloadPod({ kind, object, uid }: RestorableObject): Pod {
  const owner = { ...object, apiVersion: kind.apiVersion, kind: kind.kind, metadata: { ...object.metadata, uid } };
  const { template, ordinals } = (owner as StatefulSet).spec ?? {};
  if (kind.resource === 'statefulsets')
    return buildStatefulPod(owner as StatefulSet, ordinals?.start ?? 0, { template, revision: PLACEHOLDER });
  if (kind.resource === 'daemonsets')
    return buildDaemonPod(owner as DaemonSet, PLACEHOLDER, { node: PLACEHOLDER, earlierEnds: 0 });
  if (kind.resource === 'jobs') return buildJobPod(owner as Job, undefined);
  if (kind.resource === 'cronjobs') {
    const job = buildScheduledJob(owner as CronJob, 0, 'UTC');
    return buildJobPod({ ...job, metadata: { ...job.metadata, uid } }, undefined);
  }
  const pod = podFromTemplate(owner, template);
  if (kind.resource === 'deployments') {
    pod.metadata.labels = { ...pod.metadata.labels, 'pod-template-hash': PLACEHOLDER };
    const name = `${owner.metadata.name}-${PLACEHOLDER}`;
    pod.metadata.ownerReferences = [{ ...controllerReference(owner), kind: 'ReplicaSet', name }];
  }
  return pod;
}

/** Returns true if a new template makes the controller delete a Pod before it has created the successor. */
export function deletesPodsToUpdate({ kind, object }: RestorableObject): boolean {
  if (kind.resource === 'deployments') {
    const { strategy, replicas = 1 } = (object as Deployment).spec ?? {};
    const { maxSurge = '25%', maxUnavailable = '25%' } = strategy?.rollingUpdate ?? {};
    const mayLackPods = resolvePercent(maxUnavailable, replicas, 'down') !== 0;
    return strategy?.type === 'Recreate' || mayLackPods || resolvePercent(maxSurge, replicas, 'up') === 0;
  }
  // Only a DaemonSet has maxSurge.
  const { type, rollingUpdate } = (object as DaemonSet).spec?.updateStrategy ?? {};
  return type === 'RollingUpdate' && resolvePercent(rollingUpdate?.maxSurge ?? 0, 1, 'up') === 0;
}
