/** Computes a Pod's status from what its node observes, with Kubernetes' rules and messages. Pure. */
import type { ContainerStopCause } from '#actors/container/outcome.ts';
import { STOPPED_POD_STATES } from '#actors/pod/pod.ts';
import { isSemanticallyEqual } from '#src/api/always-written.ts';
import { formatGoDuration } from '#src/api/human-duration.ts';
import { formatTime } from '#src/api/object.ts';
import type { Container, ResourceRequirements, VolumeMount } from '#src/api/objects/container.ts';
import type {
  ContainerState as ApiContainerState,
  ContainerStatus,
  Pod,
  PodCondition,
  PodStatus,
  VolumeMountStatus,
} from '#src/api/objects/pod.ts';
import { qosClassOf } from '#src/api/pod-qos.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import { computePodPhase } from './phase.ts';

const POD_MESSAGE_BYTES_MAX = 12 * 1024;

export interface ContainerStatusInputs {
  spec: Container;
  isInit: boolean;
  isSidecar: boolean;
  isEphemeral: boolean;
  /** The state of the container's state machine. */
  machine: string;
  attempt: number;
  /** The reason why the node stopped the `current` attempt. */
  stopCause: ContainerStopCause | undefined;
  reason: string;
  message: string;
  current: RuntimeContainerState | undefined;
  previous: RuntimeContainerState | undefined;
  /** The resources that the container runs with. */
  resources: ResourceRequirements | undefined;
  started: boolean;
  ready: boolean;
}

/** The reason why a node terminates a Pod early. */
export interface PodTerminationReason {
  reason: string;
  message: string;
  /**
   * True if the node needs the Pod's resources. A Job may choose not to count such a disruption as a failure
   * (KEP-3329).
   */
  isDisruption?: boolean;
  /** True if the Pod was rejected and never started. */
  isRejection?: boolean;
}

export interface PodStatusInputs {
  pod: Pod;
  machine: string;
  containers: ContainerStatusInputs[];
  podIp: string | undefined;
  secondIp?: string | undefined;
  hostIp: string;
  hasSandbox: boolean;
  initialized: boolean;
  resize: PodResizeView;
  /** The reason why the node has terminated the Pod early. */
  terminationReason: PodTerminationReason | undefined;
  /** True if the node is shutting down, so that the Pod must get no more traffic. */
  isWithdrawn?: boolean;
  /** True while its containers are frozen (src/volumes/fencing/pod-lease.ts). */
  isFenced?: boolean;
  nowMs: number;
}

export const describeCrashBackoff = ({ metadata }: Pod, container: Container, delayMs: number): string =>
  `back-off ${formatGoDuration(delayMs)} restarting failed container=${container.name} pod=${metadata.name}_${metadata.namespace}(${metadata.uid})`;

export const describePullBackoff = (image: string, cause: string): string =>
  `Back-off pulling image "${image}": ErrImagePull: ${cause}`;

function terminated(state: RuntimeContainerState): ApiContainerState {
  return {
    terminated: {
      exitCode: state.exitCode ?? 0,
      ...(state.signal === undefined ? {} : { signal: state.signal }),
      reason: state.reason ?? (state.exitCode === 0 ? 'Completed' : 'Error'),
      ...(state.message === undefined ? {} : { message: state.message }),
      startedAt: formatTime(state.startedAtMs ?? state.finishedAtMs ?? state.createdAtMs),
      finishedAt: formatTime(state.finishedAtMs ?? state.createdAtMs),
      containerID: state.id,
    },
  };
}

/**
 * The status of a mount. Only the engine knows whether `IfPossible` took effect, so such a mount is reported without
 * the field.
 */
function mountStatus({ name, mountPath, readOnly, recursiveReadOnly = 'Disabled' }: VolumeMount): VolumeMountStatus {
  if (!readOnly) return { name, mountPath };
  return { name, mountPath, readOnly, ...(recursiveReadOnly !== 'IfPossible' && { recursiveReadOnly }) };
}

/** Truncates a container's termination messages to its share of the total that Kubernetes allows for a Pod. */
function withShortMessages(status: ContainerStatus, containerCount: number): ContainerStatus {
  const cut = (state: ApiContainerState = {}): ApiContainerState => {
    const bytes = new TextEncoder().encode(state.terminated?.message);
    const bytesMax = Math.floor(POD_MESSAGE_BYTES_MAX / containerCount);
    if (!state.terminated || bytes.length <= bytesMax) return state;
    // With `stream`, the decoder omits a character that the truncation has split.
    const message = new TextDecoder().decode(bytes.subarray(0, bytesMax), { stream: true });
    return { terminated: { ...state.terminated, message } };
  };
  const hasMessage = status.state?.terminated?.message ?? status.lastState?.terminated?.message;
  return hasMessage === undefined ? status : { ...status, state: cut(status.state), lastState: cut(status.lastState) };
}

/**
 * Builds a container's status. `scheme` is the runtime's name, which prefixes the container id (`docker://…`).
 * `hasInit` is true if the Pod has init containers, which the waiting reason shows until the container has started.
 */
export function buildContainerStatus(view: ContainerStatusInputs, scheme: string, hasInit: boolean): ContainerStatus {
  const { spec, current, previous, machine } = view;
  const withScheme = (state: ApiContainerState): ApiContainerState =>
    state.terminated?.containerID
      ? { terminated: { ...state.terminated, containerID: `${scheme}://${state.terminated.containerID}` } }
      : state;
  let state: ApiContainerState;
  let lastState: ApiContainerState = {};
  if (current?.state === 'running') {
    state = { running: { startedAt: formatTime(current.startedAtMs ?? current.createdAtMs) } };
    if (previous?.state === 'exited') lastState = withScheme(terminated(previous));
  } else if (current?.state === 'exited' && machine === 'backoff' && view.message !== '') {
    state = {
      waiting: {
        reason: view.reason || 'CrashLoopBackOff',
        message: view.message,
      },
    };
    lastState = withScheme(terminated(current));
  } else if (current?.state === 'exited' && (machine === 'creating' ? view.reason === '' : machine !== 'failing')) {
    state = withScheme(terminated(current));
    if (previous?.state === 'exited') lastState = withScheme(terminated(previous));
  } else {
    const waiting = view.reason || (hasInit ? 'PodInitializing' : 'ContainerCreating');
    state = { waiting: { reason: waiting, ...(view.message ? { message: view.message } : {}) } };
    const last = current?.state === 'exited' ? current : previous;
    if (last?.state === 'exited') lastState = withScheme(terminated(last));
  }
  const running = current?.state === 'running';
  return {
    name: spec.name,
    state,
    lastState,
    ready:
      view.isInit && !view.isSidecar ? current?.state === 'exited' && current.exitCode === 0 : running && view.ready,
    // `restartCount` increases only when the new container exists; until then the status describes the old container.
    restartCount: current?.attempt ?? view.attempt,
    image: current?.image ?? spec.image ?? '',
    imageID: current?.imageId ?? '',
    ...(current ? { containerID: `${scheme}://${current.id}` } : {}),
    started: running && view.started,
    ...(spec.volumeMounts?.length ? { volumeMounts: spec.volumeMounts.map(mountStatus) } : {}),
    ...(running && view.resources
      ? {
          ...(view.resources.requests ? { allocatedResources: view.resources.requests } : {}),
          resources: view.resources,
        }
      : {}),
  };
}

const isFinal = (phase: string | undefined): boolean => isPodTerminal({ status: { phase } });

interface Wanted {
  type: string;
  holds: boolean;
  reason?: string;
  message?: string;
}

function conditionsOf(view: PodStatusInputs, phase: string): Wanted[] {
  const main = view.containers.filter((c) => !c.isInit && !c.isEphemeral);
  const pendingInit = view.containers
    .filter((c) => c.isInit && !(c.isSidecar ? c.started : c.current?.state === 'exited' && c.current.exitCode === 0))
    .map((c) => c.spec.name);
  // Sidecars are included in the Pod's readiness (KEP-753).
  const unready = [...view.containers.filter((c) => c.isSidecar), ...main]
    .filter((c) => !(c.current?.state === 'running' && c.ready))
    .map((c) => c.spec.name);
  const finished = isFinal(phase);
  const notReady: Omit<Wanted, 'type' | 'holds'> =
    phase === 'Succeeded'
      ? { reason: 'PodCompleted' }
      : phase === 'Failed'
        ? { reason: 'PodFailed' }
        : { reason: 'ContainersNotReady', message: `containers with unready status: [${unready.join(' ')}]` };
  const allReady = unready.length === 0 && !finished;
  return [
    { type: 'PodReadyToStartContainers', holds: view.hasSandbox && !STOPPED_POD_STATES.includes(view.machine) },
    view.initialized
      ? { type: 'Initialized', holds: true, ...(phase === 'Succeeded' ? { reason: 'PodCompleted' } : {}) }
      : {
          type: 'Initialized',
          holds: false,
          reason: 'ContainersNotInitialized',
          message: `containers with incomplete status: [${pendingInit.join(' ')}]`,
        },
    { type: 'Ready', holds: allReady, ...(allReady ? obstacleOf(view) : notReady) },
    { type: 'ContainersReady', holds: allReady, ...(allReady ? {} : notReady) },
    { type: 'PodScheduled', holds: true },
    ...resizeConditions(view.resize),
    ...(view.terminationReason?.isDisruption
      ? [
          {
            type: 'DisruptionTarget',
            holds: true,
            reason: 'TerminationByKubelet',
            message: view.terminationReason.message,
          },
        ]
      : []),
  ];
}

export const POD_FENCED = {
  reason: 'VolumeLeaseExpired',
  message: 'its containers are frozen, because a replica of its volume does not answer this node',
};

/** The reason why a Pod is not ready although its containers are; undefined if it is ready. */
function obstacleOf({ pod, isWithdrawn, isFenced }: PodStatusInputs): Omit<Wanted, 'type'> | undefined {
  if (isWithdrawn === true) return { holds: false, reason: 'NodeShutdown', message: 'the node is shutting down' };
  if (isFenced === true) return { holds: false, ...POD_FENCED };
  const gates = unreadyGates(pod);
  return gates.length > 0 ? { holds: false, reason: 'ReadinessGatesNotReady', message: gates.join(', ') } : undefined;
}

/** The conditions that a Pod has only while they are true. */
const RESIZE_CONDITIONS = ['PodResizePending', 'PodResizeInProgress'];

function resizeConditions({ pending, running }: PodResizeView): Wanted[] {
  return [
    ...(pending ? [{ type: 'PodResizePending', holds: true, ...pending }] : []),
    ...(running
      ? [
          {
            type: 'PodResizeInProgress',
            holds: true,
            ...(running.error === undefined ? {} : { reason: 'Error', message: running.error }),
          },
        ]
      : []),
  ];
}

/** The readiness gates of the Pod (KEP-580) whose condition is not true. */
function unreadyGates({ spec, status }: Pod): string[] {
  return (spec?.readinessGates ?? []).flatMap(({ conditionType }) => {
    const condition = status?.conditions?.find((one) => one.type === conditionType);
    if (!condition) return [`corresponding condition of pod readiness gate "${conditionType}" does not exist.`];
    return condition.status === 'True'
      ? []
      : [`the status of pod readiness gate "${conditionType}" is not "True", but ${condition.status}`];
  });
}

function mergeConditions(before: PodCondition[], wanted: Wanted[], view: PodStatusInputs): PodCondition[] {
  const own = new Set([...wanted.map((w) => w.type), ...RESIZE_CONDITIONS]);
  const now = formatTime(view.nowMs);
  const generation = view.pod.metadata.generation;
  return [
    ...wanted.map((w): PodCondition => {
      const old = before.find((c) => c.type === w.type);
      const status = w.holds ? 'True' : 'False';
      return {
        type: w.type,
        ...(generation === undefined ? {} : { observedGeneration: generation }),
        status,
        lastProbeTime: null as unknown as string,
        lastTransitionTime: old?.status === status ? (old.lastTransitionTime ?? now) : now,
        ...(w.reason === undefined ? {} : { reason: w.reason }),
        ...(w.message === undefined ? {} : { message: w.message }),
      };
    }),
    ...before.filter((c) => !own.has(c.type)),
  ];
}

const reasonAndMessage = ({
  reason,
  message,
}: PodTerminationReason): Pick<PodTerminationReason, 'reason' | 'message'> => ({ reason, message });

export function buildPodStatus(view: PodStatusInputs, scheme: string): PodStatus {
  const before = view.pod.status ?? {};
  const phase = computePodPhase(view);
  const hasInit = view.containers.some((c) => c.isInit);
  const statusOf = (c: ContainerStatusInputs): ContainerStatus =>
    withShortMessages(buildContainerStatus(c, scheme, hasInit), view.containers.length);
  const init = view.containers.filter((c) => c.isInit).map(statusOf);
  const ephemeral = view.containers.filter((c) => c.isEphemeral).map((c) => ({ ...statusOf(c), ready: false }));
  const generation = view.pod.metadata.generation;
  return {
    ...(generation === undefined ? {} : { observedGeneration: generation }),
    phase,
    conditions: mergeConditions(before.conditions ?? [], conditionsOf(view, phase), view),
    ...(phase === 'Failed' && view.terminationReason
      ? reasonAndMessage(view.terminationReason)
      : {
          ...(before.message === undefined ? {} : { message: before.message }),
          ...(before.reason === undefined ? {} : { reason: before.reason }),
        }),
    hostIP: view.hostIp,
    hostIPs: [{ ip: view.hostIp }],
    ...(view.podIp === undefined
      ? {}
      : { podIP: view.podIp, podIPs: [view.podIp, view.secondIp ?? []].flat().map((ip) => ({ ip })) }),
    startTime: before.startTime ?? formatTime(view.nowMs),
    ...(init.length > 0 && !view.terminationReason?.isRejection ? { initContainerStatuses: init } : {}),
    ...(view.terminationReason?.isRejection
      ? {}
      : { containerStatuses: view.containers.filter((c) => !c.isInit && !c.isEphemeral).map(statusOf) }),
    ...(ephemeral.length > 0 ? { ephemeralContainerStatuses: ephemeral } : {}),
    qosClass: before.qosClass ?? qosClassOf(view.pod),
  };
}

export function isSamePodStatus(a: PodStatus | undefined, b: PodStatus): boolean {
  return isSemanticallyEqual('io.k8s.api.core.v1.PodStatus', a, b);
}

/** The state of a resize, for the Pod's conditions. */
export interface PodResizeView {
  pending?: { reason: 'Deferred' | 'Infeasible'; message: string };
  /** Set while the resize is in progress. `error` is set if the last try failed and will be repeated. */
  running?: { error?: string };
}
