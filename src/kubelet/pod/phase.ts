/** The phase of a Pod, from the state of its machine and the outcomes of its containers (actors/container/outcome.ts). Pure. */
import { isSuccess } from '#actors/container/outcome.ts';
import { OVER_STATES } from '#actors/pod/pod.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import type { ContainerView, PodView } from './status.ts';

const hasSucceeded = ({ current, stopCause }: ContainerView): boolean =>
  current?.state === 'exited' && isSuccess(stopCause, current.exitCode);

const hasStartedOnce = ({ current, previous }: ContainerView): boolean =>
  previous !== undefined || (current !== undefined && current.state !== 'created');

/**
 * A Pod has a final phase exactly when its machine runs nothing any more. Not earlier: schedulers take the resources of a finished
 * Pod for free, while its sidecar may still work. Not later: a Job waits for the final phase of a deleted Pod, also of one whose
 * containers never started.
 */
export function phaseOf({ pod, machine, containers, initialized, ending }: PodView): string {
  // Succeeded and Failed are final, whichever part wrote them.
  if (hasEnded(pod)) return pod.status?.phase ?? 'Failed';
  const main = containers.filter(({ isInit, isEphemeral }) => !isInit && !isEphemeral);
  if (!OVER_STATES.includes(machine)) return initialized && main.every(hasStartedOnce) ? 'Running' : 'Pending';
  return machine !== 'expired' && ending === undefined && main.every(hasSucceeded) ? 'Succeeded' : 'Failed';
}
