/**
 * The status of a fake ("pretended") Pod, which runs no containers. Only the states of its containers are made up: the
 * kubelet's code builds the status from them. Pure.
 */
import { CRASH_BACKOFF_FIRST_MS, CRASH_BACKOFF_MAX_MS } from '#actors/container/container.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { Pod, PodStatus } from '#src/api/objects/pod.ts';
import { backoffMs } from '#src/base/backoff.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import {
  buildPodStatus,
  type ContainerStatusInputs,
  describeCrashBackoff,
  describePullBackoff,
} from '#src/kubelet/pod/status.ts';

/** The state of all main containers of a Pod. `stopped` is that of a deleted Pod. */
export type PretendedState =
  | { is: 'ready' | 'unready' | 'nopull' | 'stopped' }
  | { is: 'exited'; exitCode: number }
  | { is: 'crashing'; exitCode: number; restarts: number };

type Attempts = Pick<ContainerStatusInputs, 'current' | 'previous'>;
/** What an engine would know of a Pod's containers, by name. The status cannot serve for that, since others may change it. */
export type PretendedContainers = ReadonlyMap<string, Attempts>;

interface PretendedPodFacts {
  state: PretendedState;
  containers: PretendedContainers | undefined;
  podIp: string;
  hostIp: string;
  nowMs: number;
}

const EXIT_BY_SIGTERM = 143;

export const crashBackoffMs = (restarts: number): number =>
  backoffMs({ firstMs: CRASH_BACKOFF_FIRST_MS, maxMs: CRASH_BACKOFF_MAX_MS }, restarts);

/** Given its own result, it returns the same again, also at a later time. */
export function pretendPod(pod: Pod, facts: PretendedPodFacts): { status: PodStatus; containers: PretendedContainers } {
  const { state, podIp, hostIp, nowMs } = facts;
  const { initContainers = [], containers = [], ephemeralContainers = [], hostNetwork } = pod.spec ?? {};
  const isOver = state.is === 'exited' || state.is === 'stopped';
  const ofHelper: PretendedState = isOver ? { is: 'exited', exitCode: EXIT_BY_SIGTERM } : { is: 'ready' };
  const viewOf = (spec: Container, own: PretendedState) => pretendContainer(pod, spec, { ...facts, state: own });
  const views: ContainerStatusInputs[] = [
    ...initContainers.map((spec) => {
      const isSidecar = spec.restartPolicy === 'Always';
      return { ...viewOf(spec, isSidecar ? ofHelper : { is: 'exited', exitCode: 0 }), isInit: true, isSidecar };
    }),
    ...containers.map((spec) => viewOf(spec, state)),
    ...ephemeralContainers.map((spec) => ({ ...viewOf(spec, ofHelper), isEphemeral: true })),
  ];
  const inputs = {
    pod,
    machine: isOver ? 'finished' : 'running',
    containers: views,
    podIp: hostNetwork === true ? hostIp : podIp,
    hostIp,
    hasSandbox: true,
    initialized: true,
    resize: {},
    terminationReason: undefined,
    nowMs,
  };
  return {
    status: buildPodStatus(inputs, 'pretended'),
    containers: new Map(views.map(({ spec, current, previous }) => [spec.name, { current, previous }])),
  };
}

function pretendContainer(pod: Pod, spec: Container, facts: PretendedPodFacts): ContainerStatusInputs {
  const { state } = facts;
  const { current, previous } = nextAttempts(pod, spec, facts);
  const view = {
    spec,
    isInit: false,
    isSidecar: false,
    isEphemeral: false,
    machine: current?.state === 'running' ? 'running' : 'done',
    attempt: current?.attempt ?? 0,
    stopCause: undefined,
    reason: '',
    message: '',
    current,
    previous,
    resources: spec.resources ?? {},
    started: true,
    ready: state.is === 'ready',
  };
  if (state.is === 'crashing')
    return { ...view, machine: 'backoff', message: describeCrashBackoff(pod, spec, crashBackoffMs(state.restarts)) };
  if (state.is !== 'nopull' && (current !== undefined || facts.containers?.has(spec.name) !== true)) return view;
  // A container that never got its image keeps this reason when its Pod is deleted.
  const message = describePullBackoff(spec.image ?? '', 'not found');
  return { ...view, machine: 'backoff', reason: 'ImagePullBackOff', message };
}

function nextAttempts(pod: Pod, { name, image = '' }: Container, facts: PretendedPodFacts): Attempts {
  const { state, nowMs } = facts;
  const { current, previous } = facts.containers?.get(name) ?? {};
  const podUid = pod.metadata.uid ?? '';
  const start = (attempt: number): RuntimeContainerState => ({
    id: `${podUid}-${name}-${attempt}`,
    sandboxId: podUid,
    podUid,
    name,
    attempt,
    state: 'running',
    image,
    imageId: `pretended://${image}`,
    createdAtMs: nowMs,
    startedAtMs: nowMs,
    labels: {},
  });
  const end = (one: RuntimeContainerState, exitCode: number): RuntimeContainerState =>
    one.state === 'exited' ? one : { ...one, state: 'exited', exitCode, finishedAtMs: nowMs };
  switch (state.is) {
    case 'nopull':
    case 'stopped':
      return { current: current && end(current, EXIT_BY_SIGTERM), previous };
    case 'exited':
      if (current?.state === 'exited' && current.exitCode !== state.exitCode)
        return { current: end(start(current.attempt + 1), state.exitCode), previous: current };
      return { current: end(current ?? start(0), state.exitCode), previous };
    case 'crashing':
      if (current?.attempt === state.restarts) return { current: end(current, state.exitCode), previous };
      return { current: end(start(state.restarts), state.exitCode), previous: current && end(current, state.exitCode) };
    case 'ready':
    case 'unready':
      if (current === undefined) return { current: start(0), previous };
      if (current.state === 'running' && current.image === image) return { current, previous };
      return { current: start(current.attempt + 1), previous: end(current, EXIT_BY_SIGTERM) };
  }
}
