/** Which objects keep their series when not all fit: those that alerts are about. */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';

export const RANKS = 4;
/** Kinds of which a cluster has many, and that few alerts read. */
const NUMEROUS = new Set(['replicasets', 'configmaps', 'secrets']);
/** Every container waits for these reasons when it starts. */
const STARTING = new Set(['ContainerCreating', 'PodInitializing']);

/** 0 is the most important: Nodes, then workloads and other objects, then Pods in trouble, then the rest. */
export function rankOf(resource: string, object: KubeObject): number {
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
