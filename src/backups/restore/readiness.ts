/** Checks whether restored workloads are ready. */
import { controllerOf, findCondition, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { DaemonSet, Deployment, ReplicaSet, StatefulSet } from '#src/api/objects/workloads.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { DAEMON_SETS, DEPLOYMENTS, PODS, REPLICA_SETS, STATEFUL_SETS, type ResourceRef } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';

const MESSAGE_LENGTH_MAX = 300;
const WITHOUT_ROLLOUTS = {
  ReplicaSet: REPLICA_SETS,
  ReplicationController: { ...PODS, resource: 'replicationcontrollers' },
};

interface PodCounts {
  ready: number | undefined;
  outdated: number;
  wanted: number | undefined;
}

/** Lists the workloads and Pods of a namespace that are not ready, with their replica counts. */
export const listUnreadyWorkloads = async (client: Client, namespace: string): Promise<string[]> =>
  (await measureReadiness(client, namespace)).unready;

/** Pods that a rollout has yet to replace do not count as ready: they say nothing about the restored template. */
export async function measureReadiness(
  client: Client,
  namespace: string,
  /** The uids of the Pods that had ended before the restore. */
  ended: ReadonlySet<string | undefined> = new Set(),
): Promise<{ unready: string[]; readyCount: number }> {
  const listed = async <T extends KubeObject>(resource: ResourceRef): Promise<T[]> =>
    (await client.list<T>(resource, { namespace, isLean: true })).items;
  const unready: string[] = [];
  let readyCount = 0;
  const count = (
    kind: string,
    { metadata, status }: Deployment | ReplicaSet | StatefulSet | DaemonSet,
    pods: PodCounts,
  ): void => {
    const { ready = 0, outdated, wanted = 1 } = pods;
    // Until its controller has seen a change, the status describes the previous Pods. It never says which are ready.
    const certain = status?.observedGeneration === metadata.generation ? Math.max(0, ready - outdated) : 0;
    readyCount += certain;
    if (certain < wanted) unready.push(`${kind} ${metadata.name}: ${certain} of ${wanted} Pods are ready`);
  };
  for (const one of await listed<Deployment>(DEPLOYMENTS)) {
    const { availableReplicas: ready, replicas = 0, updatedReplicas = 0 } = one.status ?? {};
    const { paused, replicas: wanted } = one.spec ?? {};
    if (paused === true) count('paused Deployment', one, { ready, outdated: 0, wanted });
    else count('Deployment', one, { ready, outdated: replicas - updatedReplicas, wanted });
  }
  for (const [kind, resource] of Object.entries(WITHOUT_ROLLOUTS))
    for (const one of await listed<ReplicaSet>(resource))
      if (controllerOf(one)?.kind !== 'Deployment')
        count(kind, one, { ready: one.status?.readyReplicas, outdated: 0, wanted: one.spec?.replicas });
  for (const one of await listed<StatefulSet>(STATEFUL_SETS)) {
    const { readyReplicas: ready, replicas = 0, updatedReplicas = 0 } = one.status ?? {};
    const { type, rollingUpdate: { partition = 0 } = {} } = one.spec?.updateStrategy ?? {};
    const outdated = type === 'OnDelete' ? 0 : Math.max(0, replicas - updatedReplicas - partition);
    count('StatefulSet', one, { ready, outdated, wanted: one.spec?.replicas });
  }
  for (const one of await listed<DaemonSet>(DAEMON_SETS)) {
    const { numberReady: ready, currentNumberScheduled = 0, updatedNumberScheduled = 0 } = one.status ?? {};
    const outdated =
      one.spec?.updateStrategy?.type === 'OnDelete' ? 0 : currentNumberScheduled - updatedNumberScheduled;
    count('DaemonSet', one, { ready, outdated, wanted: one.status?.desiredNumberScheduled });
  }
  for (const { metadata, status } of await listed<Pod>(PODS)) {
    const isAlone = (metadata.ownerReferences ?? []).length === 0 && !ended.has(metadata.uid);
    if (isAlone && status?.phase !== 'Succeeded' && !isConditionTrue(status?.conditions, 'Ready'))
      unready.push(`Pod ${metadata.name}: ${status?.phase ?? 'Pending'}`);
  }
  return { unready, readyCount };
}

export const isAwaitedPod = (pod: Pod): boolean =>
  !isPodTerminal(pod) &&
  pod.metadata.deletionTimestamp === undefined &&
  !isConditionTrue(pod.status?.conditions, 'Ready');

export const countReadyPods = (pods: readonly Pod[]): number =>
  pods.filter(({ status }) => isConditionTrue(status?.conditions, 'Ready')).length;

/** Says what a Pod that is not ready waits for, from its status. */
export function describeUnreadyPod({ status = {} }: Pod): string {
  const scheduled = findCondition(status.conditions, 'PodScheduled');
  if (scheduled?.status === 'False') return scheduled.message ?? 'it cannot be scheduled';
  const containers = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])];
  const { name, state } = containers.find(({ ready }) => !ready) ?? {};
  if (state?.running !== undefined) return `the container ${name} runs, and is not ready`;
  const { reason, message } = state?.waiting ?? state?.terminated ?? {};
  if (reason === undefined) return status.phase ?? 'Pending';
  return `the container ${name}: ${reason}${message ? `: ${message.slice(0, MESSAGE_LENGTH_MAX)}` : ''}`;
}
