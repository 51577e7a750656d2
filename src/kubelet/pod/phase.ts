/**
 * Computes the phase of a Pod from the state of its state machine and the outcomes of its containers
 * (actors/container/outcome.ts). Pure.
 */
import { type ContainerStopCause, isSuccessfulExit } from '#actors/container/outcome.ts';
import { STOPPED_POD_STATES } from '#actors/pod/pod.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';

interface ContainerFacts {
  isInit: boolean;
  isEphemeral: boolean;
  stopCause: ContainerStopCause | undefined;
  current: RuntimeContainerState | undefined;
  previous: RuntimeContainerState | undefined;
}

interface PodFacts {
  pod: Pod;
  machine: string;
  containers: readonly ContainerFacts[];
  initialized: boolean;
  /** Set if the node has terminated the Pod early. */
  terminationReason: object | undefined;
}

const hasSucceeded = ({ current, stopCause }: ContainerFacts): boolean =>
  current?.state === 'exited' && isSuccessfulExit(stopCause, current.exitCode);

const hasStartedOnce = ({ current, previous }: ContainerFacts): boolean =>
  previous !== undefined || (current !== undefined && current.state !== 'created');

/**
 * Computes a Pod's phase, which is final (Succeeded or Failed) exactly when its state machine runs nothing any more.
 * Any earlier, and schedulers would treat its resources as free while a sidecar is still working. Any later, and a Job
 * would keep waiting for a deleted Pod, even one whose containers never started.
 */
export function computePodPhase({ pod, machine, containers, initialized, terminationReason }: PodFacts): string {
  // Succeeded and Failed are final, whichever component wrote them.
  if (isPodTerminal(pod)) return pod.status?.phase ?? 'Failed';
  const main = containers.filter(({ isInit, isEphemeral }) => !isInit && !isEphemeral);
  if (!STOPPED_POD_STATES.includes(machine)) return initialized && main.every(hasStartedOnce) ? 'Running' : 'Pending';
  return machine !== 'expired' && terminationReason === undefined && main.every(hasSucceeded) ? 'Succeeded' : 'Failed';
}
