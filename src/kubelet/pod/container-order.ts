/**
 * Decides what a Pod's containers do next: which start, which stop, and which events the Pod's state machine gets.
 * Pure.
 */
import type { PodMachineEvent } from '#actors/pod/pod.ts';
import { hasContainerSucceeded, isContainerInactive, isMainContainer, type TrackedContainer } from './tracked.ts';

export interface ContainerStartStopPlan {
  start?: TrackedContainer[];
  stop?: TrackedContainer[];
  event?: PodMachineEvent['type'] & ('INITIALIZED' | 'ALL_DONE' | 'STOPPED');
}

/** Plans the next steps. `phase` is the state of the Pod's state machine. */
export function planContainerSteps(phase: string, containers: readonly TrackedContainer[]): ContainerStartStopPlan {
  if (phase === 'terminating' || phase === 'expiring')
    return containers.every(isContainerInactive) ? { event: 'STOPPED' } : {};
  if (phase === 'initializing') return initSteps(containers);
  if (phase !== 'running') return {};
  if (containers.some((tracked) => isMainContainer(tracked) && tracked.state.value !== 'done'))
    return { start: [...lostSidecars(containers), ...toStart(containers)] };
  return lastSteps(containers);
}

/**
 * The steps once the Pod's work has finished or failed. Sidecars live only as long as the containers that they serve.
 */
function lastSteps(containers: readonly TrackedContainer[]): ContainerStartStopPlan {
  const sidecars = containers.filter((tracked) => tracked.isSidecar && tracked.state.value !== 'done');
  if (sidecars.length === 0) return { event: 'ALL_DONE' };
  return { stop: sidecars.filter((tracked) => tracked.state.value !== 'stopping') };
}

/**
 * Init containers run one after another. A sidecar lets the next one begin once it has started; if it exits later, it
 * is restarted and blocks no other container.
 */
function initSteps(containers: readonly TrackedContainer[]): ContainerStartStopPlan {
  // In a new sandbox init containers do not run if all main containers are done.
  if (containers.filter(isMainContainer).every(({ state }) => state.value === 'done')) return { event: 'INITIALIZED' };
  const inOrder = containers.filter((candidate) => candidate.isInit);
  if (inOrder.some((one) => !one.isSidecar && one.state.value === 'done' && !hasContainerSucceeded(one)))
    return lastSteps(containers);
  for (const [index, tracked] of inOrder.entries()) {
    if (tracked.isSidecar && tracked.state.value === 'running' && tracked.started) continue;
    const isPassed = inOrder.slice(index + 1).some(({ current }) => current !== undefined);
    if (tracked.isSidecar && isPassed && tracked.state.value !== 'waiting') continue;
    if (tracked.state.value !== 'done') return tracked.state.value === 'waiting' ? { start: [tracked] } : {};
  }
  return { event: 'INITIALIZED' };
}

/** The sidecars that should already be running, but were removed or never started while the node was down. */
const lostSidecars = (containers: readonly TrackedContainer[]): TrackedContainer[] =>
  containers.filter(({ isSidecar, state }) => isSidecar && state.value === 'waiting');

/**
 * The main containers that may start now. They start together, but a postStart hook holds back those after it, as in
 * Kubernetes, where service meshes rely on that.
 */
function toStart(containers: readonly TrackedContainer[]): TrackedContainer[] {
  const main = containers.filter(isMainContainer);
  const holding = main.findIndex(
    ({ isPastHook, state }) => !isPastHook && ['waiting', 'creating', 'running'].includes(state.value),
  );
  return main.slice(0, holding < 0 ? undefined : holding + 1).filter(({ state }) => state.value === 'waiting');
}

/**
 * Whether a container may be stopped now. A sidecar stops after the containers it serves, and after the sidecars that
 * were started later (KEP-753).
 */
export function mayStopContainerNow(containers: readonly TrackedContainer[], one: TrackedContainer): boolean {
  if (!one.isSidecar) return true;
  const after = containers.slice(containers.indexOf(one) + 1);
  const served = containers.filter((other) => !other.isSidecar);
  return [...served, ...after].every((other) => isContainerInactive(other) || other.current?.state === 'exited');
}
