/**
 * The state that a Pod's worker tracks for each container: its spec, its state machine, and its state in the runtime.
 * Values and pure functions.
 */
import {
  type ContainerMachineContext,
  type ContainerObservation,
  deriveContainerState,
} from '#actors/container/container.ts';
import {
  type ExitCodeRestartRule,
  isSuccessfulExit,
  mayRestartContainer,
  type RestartPolicy,
} from '#actors/container/outcome.ts';
import type { StateMachineSnapshot } from '#actors/container/plain-state.ts';
import { formatTime } from '#src/api/object.ts';
import type { Container, ResourceRequirements } from '#src/api/objects/container.ts';
import type { ContainerStateTerminated, ContainerStatus, Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import type { ContainerRuntimeListing } from '../runtime-view.ts';
import { resolveContainer, type ResolvedContainer } from '../spec/resolve.ts';
import type { ContainerProbes } from './probes.ts';
import type { ContainerStatusInputs } from './status.ts';
import type { ContainerStopper } from './stop-container.ts';
import type { ContainerStopRecord } from './stop-record.ts';

export interface TrackedContainer {
  spec: ResolvedContainer;
  isInit: boolean;
  /** True for an init container with restartPolicy Always (KEP-753). */
  isSidecar: boolean;
  /**
   * True for a container added to the running Pod (`kubectl debug`). It runs once, and does not affect the Pod's phase.
   */
  isEphemeral: boolean;
  state: StateMachineSnapshot<ContainerMachineContext>;
  current: RuntimeContainerState | undefined;
  previous: RuntimeContainerState | undefined;
  /** The resources from the container's spec that the node has granted. */
  allocated: ResourceRequirements;
  /** The resources that the current attempt runs with. */
  applied: ResourceRequirements | undefined;
  prober: ContainerProbes | undefined;
  started: boolean;
  ready: boolean;
  /** True once the postStart hook has finished, successfully or not, or if there is none. */
  isPastHook: boolean;
  /** The timer for the container's next attempt. */
  timer: Timer | undefined;
  /** The operation that is stopping the container, while it is in progress. */
  stop: ContainerStopper | undefined;
  /** Cancels the start of the container. Set while the container is being created. */
  dismiss: (() => void) | undefined;
  /** The grace period of the probe that has just reached its failure threshold. It overrides the Pod's grace period. */
  probeGraceSeconds: number | undefined;
  /** When `current` was read from the runtime, in monotonic ms. */
  knownAtMs: number;
  /** The id of a container that was created but not started, and that the runtime has not removed yet. */
  leftover: string | undefined;
}

export type ContainerRole = 'init' | 'main' | 'ephemeral';

/** The inputs from which the state of a Pod's containers is derived. */
export interface ContainerTrackingInput {
  pod: Pod;
  sandboxId: string | undefined;
  listing: ContainerRuntimeListing;
  stops: Pick<ContainerStopRecord, 'of'>;
}

/** All containers of a Pod in the order in which they start. */
export function trackContainers(from: ContainerTrackingInput): TrackedContainer[] {
  const { initContainers = [], containers = [], ephemeralContainers = [] } = from.pod.spec ?? {};
  return [
    ...initContainers.map((spec) => trackContainer(spec, 'init', from)),
    ...containers.map((spec) => trackContainer(spec, 'main', from)),
    ...ephemeralContainers.map((spec) => trackContainer(spec, 'ephemeral', from)),
  ];
}

/** Stops tracking a container when the node stops. The container keeps running. */
export function stopTrackingContainer({ timer, stop, prober }: TrackedContainer): void {
  timer?.cancel();
  stop?.cancel();
  prober?.stop();
}

/** Derives a container's tracked state from the runtime and from its status in the API. */
export function trackContainer(spec: Container, role: ContainerRole, from: ContainerTrackingInput): TrackedContainer {
  const { pod, listing } = from;
  const isInit = role === 'init';
  const isEphemeral = role === 'ephemeral';
  const own = listing.containers
    .filter((state) => state.name === spec.name)
    // A container that cannot be inspected right now still exists and must not run twice, so it counts as running until
    // a later check.
    .map((state) => (state.state === 'unknown' ? { ...state, state: 'running' as const } : state))
    .toSorted((a, b) => b.createdAtMs - a.createdAtMs || b.attempt - a.attempt);
  // An ephemeral container runs only once, so it is looked up in all of the Pod's sandboxes.
  const found = isEphemeral ? own[0] : own.find((state) => state.sandboxId === from.sandboxId);
  const stored = [
    ...(pod.status?.containerStatuses ?? []),
    ...(pod.status?.initContainerStatuses ?? []),
    ...(pod.status?.ephemeralContainerStatuses ?? []),
  ].find((status) => status.name === spec.name);
  const isSidecar = isInit && spec.restartPolicy === 'Always';
  // A Pod that its node has terminated (a deadline, a full disk, a machine shutdown) is replaced, not run again.
  const isForGood = isEphemeral || isPodTerminal(pod);
  const restartPolicy = isForGood ? 'Never' : policyOf(pod, spec, { isInit, isSidecar });
  const { rules } = isForGood ? {} : rulesOf(spec);
  // A container that the engine no longer has (as after `docker container prune`) is reconstructed from the API status,
  // which still shows that it ran. Init containers are an exception, because their status may belong to an earlier
  // sandbox and they run again in a new one.
  const mayRunAgain = !isPodTerminal(pod) && pod.metadata.deletionTimestamp === undefined;
  const isForgotten = found !== undefined || (isInit && mayRunAgain && (isSidecar || !isPassed(spec, from)));
  const remembered = isForgotten ? undefined : rememberedOf(stored, from.sandboxId);
  const stop = isForGood ? undefined : from.stops.of(spec.name, (found ?? remembered)?.id);
  // A container whose sandbox is gone starts over, unless it runs only once. The engine may have lost all of its state.
  const isKept =
    remembered !== undefined &&
    ((from.sandboxId !== undefined && stored?.state?.terminated !== undefined) ||
      !mayRunAgain ||
      !mayRestartContainer({ restartPolicy, rules, stopCause: stop?.cause }, remembered.exitCode ?? 0));
  const current = found ?? (isKept ? remembered : undefined);
  // The resources that the node last granted to the container. If the spec has changed since, it is evaluated again.
  const granted = current?.state === 'running' ? stored?.resources : undefined;
  // The reported readiness survives a restart of the node, so that a Service keeps its endpoint until a probe fails.
  const reported = isTheSameRun(stored, current) ? stored : undefined;
  const tracked: TrackedContainer = {
    spec: resolveContainer(spec),
    isInit,
    isSidecar,
    isEphemeral,
    state: deriveContainerState(
      {
        name: spec.name,
        restartPolicy,
        ...(rules === undefined ? {} : { rules }),
        ...(stop && current && { stopCause: stop.cause }),
      },
      observationOf(current),
    ),
    current,
    previous: own.find(({ id, state }) => id !== current?.id && state === 'exited'),
    allocated: granted ?? spec.resources ?? {},
    applied: granted ?? spec.resources ?? {},
    prober: undefined,
    started: reported?.started === true,
    ready: reported?.ready === true,
    // A container from an earlier process of this node has already run its postStart hook.
    isPastHook: spec.lifecycle?.postStart === undefined || current !== undefined,
    timer: undefined,
    stop: undefined,
    dismiss: undefined,
    probeGraceSeconds: current?.state === 'running' ? stop?.graceSeconds : undefined,
    knownAtMs: listing.takenAtMs,
    leftover: undefined,
  };
  // The restart count continues from the old sandbox, or from the status in the API.
  const last = (stored?.restartCount ?? 0) - (stored?.containerID ? 0 : 1);
  const oldest = Math.max(own[0]?.attempt ?? -1, last);
  if (!current && oldest >= 0)
    tracked.state = { ...tracked.state, context: { ...tracked.state.context, attempt: oldest + 1 } };
  return tracked;
}

/** Whether a later container has already started in this sandbox, so that this init container is done. */
function isPassed({ name }: Container, { pod, sandboxId, listing }: ContainerTrackingInput): boolean {
  const order = [...(pod.spec?.initContainers ?? []), ...(pod.spec?.containers ?? [])].map((one) => one.name);
  const later = order.slice(order.indexOf(name) + 1);
  return listing.containers.some((state) => state.sandboxId === sandboxId && later.includes(state.name));
}

/**
 * Returns true if the status in the API describes this very process. The container may have been restarted in the
 * meantime.
 */
function isTheSameRun(stored: ContainerStatus | undefined, current: RuntimeContainerState | undefined): boolean {
  const since = stored?.state?.running?.startedAt;
  if (current?.state !== 'running' || since === undefined || !stored?.containerID?.endsWith(`://${current.id}`))
    return false;
  return current.startedAtMs === undefined || formatTime(current.startedAtMs) === since;
}

/** The state of a container that was running when last seen and no longer exists. */
const LOST = {
  exitCode: 137,
  reason: 'ContainerStatusUnknown',
  message: 'The container could not be located when the pod was looked at',
};

function endOf({ state, containerID }: ContainerStatus): ContainerStateTerminated | undefined {
  const { terminated, running } = state ?? {};
  if (terminated || !running) return terminated;
  return { ...LOST, ...running, ...(containerID === undefined ? {} : { containerID }) };
}

/** The state, according to the API status, of a container that the engine no longer has. */
function rememberedOf(stored: ContainerStatus | undefined, sandboxId = ''): RuntimeContainerState | undefined {
  const over = stored && endOf(stored);
  if (!stored || !over?.containerID) return undefined;
  const finishedAtMs = Date.parse(over.finishedAt ?? over.startedAt ?? '') || 0;
  return {
    id: over.containerID.replace(/^.*:\/\//, ''),
    sandboxId,
    podUid: '',
    name: stored.name,
    attempt: stored.restartCount,
    state: 'exited',
    image: stored.image,
    imageId: stored.imageID,
    createdAtMs: finishedAtMs,
    startedAtMs: Date.parse(over.startedAt ?? '') || finishedAtMs,
    finishedAtMs,
    exitCode: over.exitCode,
    ...(over.reason === undefined ? {} : { reason: over.reason }),
    ...(over.message === undefined ? {} : { message: over.message }),
    labels: {},
  };
}

/** Whether a main container runs again after it has exited by itself. */
export function restartsAfterExit(pod: Pod, spec: Container, exitCode: number): boolean {
  const restartPolicy = policyOf(pod, spec, { isInit: false, isSidecar: false });
  return mayRestartContainer({ restartPolicy, ...rulesOf(spec) }, exitCode);
}

function rulesOf({ restartPolicyRules }: Container): { rules?: ExitCodeRestartRule[] } {
  if (!restartPolicyRules?.length) return {};
  return {
    rules: restartPolicyRules.map(({ exitCodes }) => ({
      operator: exitCodes?.operator === 'NotIn' ? 'NotIn' : 'In',
      exitCodes: exitCodes?.values ?? [],
    })),
  };
}

function policyOf(
  pod: Pod,
  spec: Container,
  { isInit, isSidecar }: { isInit: boolean; isSidecar: boolean },
): RestartPolicy {
  const policy = (pod.spec?.restartPolicy ?? 'Always') as RestartPolicy;
  if (isSidecar) return 'Always';
  if (spec.restartPolicy) return spec.restartPolicy as RestartPolicy;
  return isInit && policy === 'Always' ? 'OnFailure' : policy;
}

/**
 * Resets a container after its sandbox is lost. Containers that run again start over and keep their restart count;
 * containers that run only once, or have finished for good, stay as they are.
 */
export function resetAfterSandboxLoss(tracked: TrackedContainer): void {
  // The container has finished for good under its restart policy, so a new sandbox does not run it again.
  if (!tracked.isInit && tracked.state.value === 'done' && tracked.current) return;
  // An ephemeral container runs only once, and ended with its sandbox.
  if (tracked.isEphemeral && tracked.current) {
    tracked.state = { ...tracked.state, value: 'done' };
    return;
  }
  tracked.prober?.stop();
  tracked.timer?.cancel();
  tracked.stop?.cancel();
  tracked.isPastHook = tracked.spec.lifecycle?.postStart === undefined;
  tracked.started = false;
  tracked.ready = false;
  const { attempt } = tracked.state.context;
  if (tracked.current) tracked.previous = tracked.current;
  const { restartPolicy, rules } = tracked.state.context;
  const next = deriveContainerState(
    { name: tracked.spec.name, restartPolicy, ...(rules ? { rules } : {}) },
    { state: 'absent' },
  );
  tracked.state = { ...next, context: { ...next.context, attempt: tracked.current ? attempt + 1 : attempt } };
  tracked.current = undefined;
}

/** Whether every init container has succeeded, or the main containers have already started. */
export function isPodInitialized(containers: readonly TrackedContainer[]): boolean {
  return (
    containers.every((tracked) => {
      if (!tracked.isInit) return true;
      if (tracked.isSidecar) return tracked.current?.state === 'running' && tracked.started;
      return hasContainerSucceeded(tracked);
    }) || containers.some((tracked) => isMainContainer(tracked) && tracked.current !== undefined)
  );
}

/** Whether the container has finished for good, and successfully. */
export function hasContainerSucceeded({ state, current }: TrackedContainer): boolean {
  return (
    state.value === 'done' && current?.state === 'exited' && isSuccessfulExit(state.context.stopCause, current.exitCode)
  );
}

export function isContainerInactive(tracked: TrackedContainer): boolean {
  return tracked.state.value === 'done' || tracked.state.value === 'waiting';
}

/** Returns true for a main container. The Pod ends when all main containers have ended. */
export function isMainContainer(tracked: TrackedContainer): boolean {
  return !tracked.isInit && !tracked.isEphemeral;
}

export function toContainerStatusInputs(tracked: TrackedContainer): ContainerStatusInputs {
  const { attempt, reason, message, stopCause } = tracked.state.context;
  return {
    spec: tracked.spec,
    isInit: tracked.isInit,
    isSidecar: tracked.isSidecar,
    isEphemeral: tracked.isEphemeral,
    machine: tracked.state.value,
    attempt,
    stopCause,
    reason,
    message,
    current: tracked.current,
    previous: tracked.previous,
    resources: tracked.applied,
    started: tracked.started,
    ready: tracked.ready,
  };
}

function observationOf(state: RuntimeContainerState | undefined): ContainerObservation {
  if (!state) return { state: 'absent' };
  const common = { attempt: state.attempt, startedAtMs: state.startedAtMs };
  if (state.state === 'exited')
    return {
      state: 'exited',
      ...common,
      exitCode: state.exitCode ?? 0,
      finishedAtMs: state.finishedAtMs ?? state.createdAtMs,
    };
  return { state: state.state === 'running' ? 'running' : 'created', ...common };
}
