/** Finds the workload that a Pod belongs to: the Deployment for a Pod of its ReplicaSet. Pure. */
import { controllerOf } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ReplicaSet } from '#src/api/objects/workloads.ts';

export interface WorkloadRef {
  kind: string;
  namespace: string;
  name: string;
  uid: string | undefined;
}

/** Returns a function that finds a Pod's workload. A Pod without a controller is its own workload. */
export function createWorkloadFinder(replicaSets: readonly ReplicaSet[]): (pod: Pod) => WorkloadRef {
  const deploymentOf = new Map(replicaSets.map((set) => [set.metadata.uid, controllerOf(set)]));
  return (pod) => {
    const { namespace = '', name = '', uid } = pod.metadata;
    const owner = controllerOf(pod);
    const top = (owner?.kind === 'ReplicaSet' ? deploymentOf.get(owner.uid) : undefined) ?? owner;
    if (top === undefined) return { kind: 'Pod', namespace, name, uid };
    return { kind: top.kind, namespace, name: top.name, uid: top.uid };
  };
}
