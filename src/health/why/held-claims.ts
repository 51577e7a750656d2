/**
 * Explains a Pod that cannot start because a Pod on another node is using its volume, as in a rolling update with a
 * ReadWriteOnce claim.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import type { ObjectDiagnosis } from './finding.ts';
import type { ExplainerObjectReader } from './read-objects.ts';

/**
 * Explains a Pod whose volume another Pod is using. Returns undefined if no Pod is blocking it, or if the user may not
 * see the blocking Pod.
 */
export async function explainClaimUsedByOtherPod(
  pod: Pod,
  look: ExplainerObjectReader,
): Promise<Omit<ObjectDiagnosis, 'state'> | undefined> {
  if (hasStarted(pod)) return undefined;
  try {
    for (const name of volumeClaimNamesOf(pod)) {
      const holder = await holderOf(name, pod, look);
      if (holder === undefined) continue;
      const waitsFor = `claim ${name}, which is ReadWriteOnce and used by Pod ${holder.metadata.name} on node ${holder.spec?.nodeName}`;
      if (holder.metadata.deletionTimestamp !== undefined) return { waitsFor, next: look.named('pods', holder) };
      return { waitsFor, remedy: isSuccessor(pod, holder) ? RECREATE : SHARE };
    }
  } catch (error) {
    if (!isApiError(error, 'Forbidden')) throw error;
  }
  return undefined;
}

const RECREATE =
  'a rolling update stops the old Pod only when the new one is ready: give the Deployment `strategy: { type: Recreate, rollingUpdate: null }`';
const SHARE = 'delete that Pod, run both on one node, or use a claim with `ReadWriteMany`';

const hasStarted = ({ status }: Pod): boolean =>
  [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])].some(
    ({ state, lastState }) => (state?.running ?? state?.terminated ?? lastState?.terminated) !== undefined,
  );

async function holderOf(name: string, pod: Pod, look: ExplainerObjectReader): Promise<Pod | undefined> {
  const { namespace = '' } = pod.metadata;
  const claim = (await look.find('persistentvolumeclaims', name, namespace))?.object as
    | PersistentVolumeClaim
    | undefined;
  if (claim?.spec?.accessModes?.every((mode) => mode === 'ReadWriteOnce') !== true) return undefined;
  return (await look.list<Pod>('pods', namespace)).find(
    (other) =>
      other.spec?.nodeName !== pod.spec?.nodeName &&
      hasStarted(other) &&
      !isPodTerminal(other) &&
      volumeClaimNamesOf(other).includes(name),
  );
}

/**
 * Whether two Pods belong to different ReplicaSets of one Deployment. ReplicaSets are named after their Deployment,
 * plus the hash of their template.
 */
function isSuccessor(pod: Pod, other: Pod): boolean {
  const [own, others] = [pod, other].map(
    ({ metadata }) => metadata.ownerReferences?.find(({ kind }) => kind === 'ReplicaSet')?.name ?? '',
  ) as [string, string];
  const deploymentOf = (set: string): string => set.slice(0, set.lastIndexOf('-') + 1);
  return own !== others && deploymentOf(own) !== '' && deploymentOf(own) === deploymentOf(others);
}
