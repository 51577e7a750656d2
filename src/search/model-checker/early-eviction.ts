/**
 * Decides which Pods may leave a lost node before their toleration ends: the exception to the guarantee `eviction`. It
 * is written from the manual, and shares no code with the node controller.
 */
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import type { StoryView } from './view.ts';

const STATELESS_VOLUMES = ['emptyDir', 'configMap', 'secret', 'downwardAPI', 'projected', 'image'];

/** Whether a Pod with the default toleration may leave a lost machine at once. */
export function mayLeaveLostMachine(pod: Pod, view: StoryView): boolean {
  const { annotations = {} } = pod.metadata;
  const isSpared =
    annotations['cluster-autoscaler.kubernetes.io/safe-to-evict'] === 'false' ||
    annotations['karpenter.sh/do-not-disrupt'] === 'true';
  const isStateless = (pod.spec?.volumes ?? []).every((volume) => STATELESS_VOLUMES.some((kind) => kind in volume));
  if (controllerOf(pod)?.kind !== 'ReplicaSet' || isSpared || !isStateless) return false;
  const isOwnerOf = (owned: KubeObject) => (owner: KubeObject) => owner.metadata?.uid === controllerOf(owned)?.uid;
  // An owner that has been deleted since the eviction can no longer testify against it.
  const replicaSet = view.all<ReplicaSet>('ReplicaSet').find(isOwnerOf(pod));
  if (replicaSet === undefined) return true;
  if (controllerOf(replicaSet)?.kind !== 'Deployment') return false;
  const deployment = view.all<Deployment>('Deployment').find(isOwnerOf(replicaSet));
  // The controller may have acted on any strategy that the user has asked for.
  return deployment === undefined || [deployment, ...view.asked(deployment)].some((one) => one && maySurge(one));
}

const maySurge = ({ spec }: Deployment): boolean =>
  spec?.strategy?.type !== 'Recreate' &&
  ![0, '0%'].includes(spec?.strategy?.rollingUpdate?.maxSurge as number | string);
