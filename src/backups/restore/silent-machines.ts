/**
 * Finds the machines that do not answer, and that a restore would wait for.
 *
 * A Pod leaves the API when its kubelet has stopped it, or when its volumes are fenced (actors/node/volume-fencing.ts). A
 * restore never forces that: a machine that is only cut off would run the Pod beside its successor. So where no fence is
 * possible, only the administrator can say that the machine is off.
 */
import { controllerOf, findCondition } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { NODES, PERSISTENT_VOLUMES, PODS } from '#src/api/resources.ts';
import { hasOnlyClaimsAndOwnVolumes, isSharedAmongNodes, volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { OUT_OF_SERVICE_TAINT } from '#src/api/well-known.ts';
import { KontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Client } from '#src/client/client.ts';
import type { RestoreStep } from './restore-steps.ts';

/** Returns the nodes with an in-sync copy of a replicated volume; undefined for any other volume. */
export type WholeCopiesLookup = (volume: PersistentVolume) => readonly string[] | undefined;

const isSilent = ({ status }: Node): boolean => findCondition(status?.conditions, 'Ready')?.status === 'Unknown';
const isDeclaredOff = ({ metadata, spec }: Node): boolean =>
  metadata.deletionTimestamp !== undefined || (spec?.taints ?? []).some(({ key }) => key === OUT_OF_SERVICE_TAINT);

/** @throws RESTORE_REFUSED, if a step would wait for a silent machine, or replace a claim's volume by one that is on it. */
export async function requireAnsweringMachines(
  steps: readonly RestoreStep[],
  { client, namespace, wholeCopies }: { client: Client; namespace: string; wholeCopies: WholeCopiesLookup | undefined },
): Promise<void> {
  if (!steps.some(({ type }) => type === 'delete' || type === 'pause')) return;
  const { items: nodes } = await client.list<Node>(NODES, { isLean: true });
  const { items: pods } = await client.list<Pod>(PODS, { namespace, isLean: true });
  const { items: volumes } = await client.list<PersistentVolume>(PERSISTENT_VOLUMES, { isLean: true });
  const answers = (name: string): boolean => nodes.some((node) => node.metadata.name === name && !isSilent(node));
  const copiesOf = (volume: PersistentVolume | undefined) => volume && wholeCopies?.(volume);
  const volumeOf = (claim: string): PersistentVolume | undefined =>
    volumes.find(
      ({ spec, status }) =>
        status?.phase === 'Bound' && spec?.claimRef?.namespace === namespace && spec.claimRef.name === claim,
    );
  const canBeFenced = (pod: Pod): boolean => {
    const claimed = volumeClaimNamesOf(pod).map(volumeOf);
    return (
      hasOnlyClaimsAndOwnVolumes(pod) &&
      claimed.every((volume) => copiesOf(volume)?.some(answers) === true) &&
      claimed.some((volume) => !isSharedAmongNodes(volume?.spec?.accessModes))
    );
  };
  const stuck = pods.filter((pod) => steps.some((step) => waitsForPod(step, pod)) && !canBeFenced(pod));
  const obstacles = describeSilentMachines(stuck, nodes);
  for (const step of steps) {
    if (step.type !== 'create' || step.replaces === undefined || step.fate?.fate !== 'attached') continue;
    const { claim, volume } = step.fate;
    const copies = copiesOf(volumes.find(({ metadata }) => metadata.name === volume));
    if (copies === undefined || copies.some(answers)) continue;
    const remedy =
      copies.length === 0 ? 'restore a backup instead' : `start ${copies.join(' or ')} again, or restore a backup`;
    obstacles.push(`${FIXED_TEXTS.restoreNoCopy} of ${volume}, the former volume of ${claim}: ${remedy}`);
  }
  if (obstacles.length > 0)
    throw new KontikiError(
      'RESTORE_REFUSED',
      `${obstacles.join('; ')}; until then, a restore changes nothing`,
      'never',
    );
}

/** Returns true if the step cannot end while the Pod exists. */
export function waitsForPod(step: RestoreStep, pod: Pod): boolean {
  if (isPodTerminal(pod)) return false;
  if (step.type === 'pause')
    return step.target.kind.resource === 'statefulsets' && controllerOf(pod)?.uid === step.target.uid;
  if (step.type === 'stopPods') return step.claims.some(({ name }) => volumeClaimNamesOf(pod).includes(name));
  return step.type === 'awaitGone' && step.targets.some(({ uid }) => uid === pod.metadata.uid);
}

/** Returns a line for each silent machine that has one of these Pods, with the command that helps. */
export function describeSilentMachines(pods: readonly Pod[], nodes: readonly Node[]): string[] {
  return nodes
    .filter((node) => isSilent(node) && !isDeclaredOff(node))
    .flatMap(({ metadata: { name } }) => {
      const held = pods.filter(({ spec }) => spec?.nodeName === name).map(({ metadata }) => `Pod ${metadata.name}`);
      const remedy = `start it again, or make sure that it is off and run 'kubectl delete node ${name}'`;
      return held.length === 0
        ? []
        : `the machine ${name} ${FIXED_TEXTS.restoreSilentMachine} ${held.join(', ')}: ${remedy}`;
    });
}
