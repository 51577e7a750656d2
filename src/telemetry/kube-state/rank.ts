/** Ranks objects to decide which keep their series when not all fit. Objects that alerts depend on come first. */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';

export const KUBE_STATE_PRIORITY_LEVELS = 4;
/** Kinds of which a cluster has many, and that few alerts read. */
const NUMEROUS = new Set(['replicasets', 'configmaps', 'secrets']);
/** The waiting reasons that every container has during a normal start. */
const STARTING = new Set(['ContainerCreating', 'PodInitializing']);

/**
 * Returns an object's rank, where 0 is the most important: Nodes, then workloads and other objects, then unhealthy
 * Pods, then the rest.
 */
export function kubeStateMetricPriority(resource: string, object: KubeObject): number {
  if (resource === 'nodes') return 0;
  if (resource === 'pods') return isInTrouble(object as Pod) ? 2 : 3;
  return NUMEROUS.has(resource) ? 3 : 1;
}

function isInTrouble({ status }: Pod): boolean {
  if (status?.phase === 'Failed' || status?.conditions?.some(({ reason }) => reason === 'Unschedulable')) return true;
  return [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])].some(
    ({ restartCount, state }) =>
      restartCount > 0 || (state?.waiting?.reason !== undefined && !STARTING.has(state.waiting.reason)),
  );
}
