/** Decides whether a workload has reached its desired state, much as `kubectl rollout status` does. Pure. */
import { controllerOf, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isServingPod } from '#src/search/model-checker/guarantees.ts';

interface Workload {
  spec: { replicas?: number };
  status?: Record<string, number | undefined>;
}

/** For each kind, the numbers of its status that must all be the wanted number of Pods. */
const STATUS_COUNTS: Record<string, readonly string[]> = {
  Deployment: ['replicas', 'updatedReplicas', 'availableReplicas'],
  StatefulSet: ['replicas', 'updatedReplicas', 'availableReplicas'],
  ReplicaSet: ['replicas', 'availableReplicas'],
  ReplicationController: ['replicas', 'availableReplicas'],
  DaemonSet: ['updatedNumberScheduled', 'numberAvailable'],
};

export const CONVERGING_KINDS = [...Object.keys(STATUS_COUNTS), 'Job', 'Pod'];

/** Returns an object that has not converged. Those with an owner are left to it. */
export function findUnconverged(objects: readonly KubeObject[]): KubeObject | undefined {
  return objects.find((object) => !object.metadata?.ownerReferences?.length && !hasConverged(object, objects));
}

/** Selectors may overlap, so the owner decides. A Deployment's ReplicaSets are named after it and their hash. */
function isPodOf(pod: Pod, { kind, metadata = {} }: KubeObject): boolean {
  const owner = controllerOf(pod);
  if (kind !== 'Deployment') return owner !== undefined && owner.uid === metadata.uid;
  const name = `${metadata.name}-${pod.metadata.labels?.['pod-template-hash']}`;
  return pod.metadata.namespace === metadata.namespace && owner?.name === name;
}

function hasConverged(object: KubeObject, objects: readonly KubeObject[]): boolean {
  const { kind = '', metadata } = object;
  const { conditions, phase } = (object as Pod).status ?? {};
  if (kind === 'Job') return isConditionTrue(conditions, 'Complete');
  if (kind === 'Pod') return phase === 'Succeeded' || isServingPod(object as Pod);
  const counts = STATUS_COUNTS[kind];
  if (counts === undefined) return true;
  const { spec, status = {} } = object as Workload;
  const wanted = spec.replicas ?? status['desiredNumberScheduled'] ?? 0;
  const isOwn = (one: KubeObject): boolean =>
    one.kind === 'Pod' && isServingPod(one as Pod) && isPodOf(one as Pod, object);
  return (
    status['observedGeneration'] === metadata?.generation &&
    counts.every((name) => (status[name] ?? 0) === wanted) &&
    // After the loss of a Pod the status is outdated for a moment, and no generation shows that.
    objects.filter(isOwn).length >= wanted
  );
}
