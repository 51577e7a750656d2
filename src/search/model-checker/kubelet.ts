/**
 * The model checker's kubelet. The production state machines of a Pod and of a container decide. This file stands in
 * for src/kubelet/pod/ and the container engine: every action succeeds at once, and the outcome becomes the Pod's
 * status.
 *
 * Like a kubelet after a restart, each step derives both machines from what is observed, here from the stored Pod. So
 * the state of the search needs nothing beyond the store. All containers of a Pod share one machine.
 */
import {
  type ContainerMachineContext,
  type ContainerMachineEvent,
  type ContainerObservation,
  containerStepper,
  deriveContainerState,
} from '#actors/container/container.ts';
import type { StateMachineSnapshot } from '#actors/container/plain-state.ts';
import {
  derivePodState,
  type PodIntent,
  type PodMachineContext,
  type PodMachineEvent,
  podStepper,
} from '#actors/pod/pod.ts';
import { controllerOf, formatTime, isConditionTrue } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { assert } from '#src/base/errors.ts';
import { fnvText } from '#src/base/fnv1a.ts';
import { storyNodeAddress } from './nodes.ts';
import { type PretendedState, pretendPod } from './pretended-pod-status.ts';

export const KUBELET_MACHINES = { pod: podStepper, container: containerStepper };
export type KubeletMachines = typeof KUBELET_MACHINES;

/** What happens to a Pod on its node: it arrives, its back-off ends or a readiness gate changes, its container exits with 0 or 1, or it is deleted. */
export type KubeletEvent = 'start' | 'finish' | 'crash' | 'stop';

const SIGTERM_EXIT_CODE = 143;
/** The most machine steps after one event. A whole start takes six. */
const STEPS_MAX = 50;

/** Returns the status that a Pod has after an event: the fields that Kontiki's controllers read, unless it `isWhole`. */
export function podStatusAfter(
  pod: Pod,
  event: KubeletEvent,
  {
    machines,
    nowMs,
    isReady,
    isWhole = false,
  }: { machines: KubeletMachines; nowMs: number; isReady: boolean; isWhole?: boolean },
): object {
  const worker = new PodWorker(pod, machines, nowMs);
  worker.take(event);
  const { container, exitCode } = worker;
  const now = formatTime(nowMs);
  const isRunning = container.value === 'running';
  const ended = exitCode === 0 ? 'Succeeded' : 'Failed';
  const hash = fnvText(pod.metadata.uid ?? '') >>> 0;
  const podIP = `10.${128 + (hash % 127)}.${(hash >>> 8) % 256}.${1 + ((hash >>> 16) % 254)}`;
  if (isWhole) {
    const stopped: PretendedState = worker.hasEnded
      ? { is: 'exited', exitCode }
      : { is: 'crashing', exitCode, restarts: container.context.attempt };
    return wholePodStatus(pod, isRunning ? { is: isReady ? 'ready' : 'unready' } : stopped, { podIp: podIP, nowMs });
  }
  const state = isRunning
    ? { running: { startedAt: now } }
    : container.value === 'done'
      ? { terminated: { exitCode, finishedAt: now } }
      : { waiting: { reason: 'CrashLoopBackOff' } };
  const ready = isRunning && isReady;
  return {
    phase: worker.hasEnded ? ended : 'Running',
    podIP,
    podIPs: [{ ip: podIP }],
    startTime: pod.status?.startTime ?? now,
    conditions: [
      { type: 'Ready', status: ready && areReadinessGatesOpen(pod) ? 'True' : 'False', lastTransitionTime: now },
    ],
    containerStatuses: (pod.spec?.containers ?? []).map(({ name, image }) => {
      return { name, image, imageID: '', ready, restartCount: container.context.attempt, state };
    }),
  };
}

function wholePodStatus(pod: Pod, state: PretendedState, { podIp, nowMs }: { podIp: string; nowMs: number }): object {
  const addresses = { podIp, hostIp: storyNodeAddress(pod.spec?.nodeName ?? '') };
  const startedMs = Date.parse(pod.status?.startTime ?? '') || nowMs;
  const { containers } = pretendPod(pod, {
    ...addresses,
    state: { is: 'ready' },
    containers: undefined,
    nowMs: startedMs,
  });
  return pretendPod(pod, { ...addresses, state, containers, nowMs }).status;
}

/** A Pod of no Job that has a port or a probe is a server, whatever its restart policy. Some operators restart theirs themselves. */
export const isServerPod = (pod: Pod): boolean => controllerOf(pod)?.kind !== 'Job' && hasPortOrProbe(pod);

export const hasPortOrProbe = (pod: Pod): boolean =>
  (pod.spec?.containers ?? []).some((one) => (one.ports ?? one.readinessProbe ?? one.livenessProbe) !== undefined);

export const hasChangedImage = ({ spec, status }: Pod): boolean =>
  (spec?.containers ?? []).some(
    ({ name, image }) => status?.containerStatuses?.find((one) => one.name === name)?.image !== image,
  );

export const areReadinessGatesOpen = ({ spec, status }: Pod): boolean =>
  (spec?.readinessGates ?? []).every(({ conditionType }) => isConditionTrue(status?.conditions, conditionType));

class PodWorker {
  container: StateMachineSnapshot<ContainerMachineContext>;
  exitCode = SIGTERM_EXIT_CODE;
  /** True once the Pod's machine has said that the Pod has finished, or that its object may be removed. */
  hasEnded = false;
  #pod: StateMachineSnapshot<PodMachineContext>;
  readonly #machines: KubeletMachines;
  readonly #nowMs: number;
  #steps = 0;

  constructor(pod: Pod, machines: KubeletMachines, nowMs: number) {
    const status = pod.status?.containerStatuses?.[0];
    const exists = status !== undefined;
    const attempt = { attempt: status?.restartCount ?? 0, startedAtMs: nowMs };
    const seen: ContainerObservation = status?.state?.running
      ? { state: 'running', ...attempt }
      : { state: 'exited', ...attempt, exitCode: 1, finishedAtMs: nowMs };
    const restartPolicy = (pod.spec?.restartPolicy ?? 'Always') as ContainerMachineContext['restartPolicy'];
    this.container = deriveContainerState({ name: '', restartPolicy }, exists ? seen : { state: 'absent' });
    this.#pod = derivePodState({
      deleting: false,
      finished: isPodTerminal(pod),
      sandbox: { state: exists ? 'ready' : 'absent', attempt: 0 },
      initialized: exists,
      anyContainer: exists,
    });
    this.#machines = machines;
    this.#nowMs = nowMs;
  }

  take(event: KubeletEvent): void {
    if (event === 'stop') this.#tellPod({ type: 'DELETE' });
    else if (event !== 'start') this.#exit(event === 'finish' ? 0 : 1);
    else if (this.#pod.value === 'preparing') this.#tellPod({ type: 'PREPARED' });
    else this.#tellContainer({ type: 'TIMER.backoff' });
  }

  #exit(exitCode: number): void {
    this.exitCode = exitCode;
    this.#tellContainer({ type: 'EXITED', exitCode, atMs: this.#nowMs });
    if (this.container.value === 'done') this.#tellPod({ type: 'ALL_DONE' });
  }

  #tellPod(event: PodMachineEvent): void {
    this.#count();
    const { state, intents } = this.#machines.pod.step(this.#pod, event);
    this.#pod = state;
    for (const intent of intents) this.#carryOut(intent);
  }

  #carryOut({ kind }: PodIntent): void {
    if (kind === 'startInit') this.#tellPod({ type: 'INITIALIZED' });
    else if (kind === 'startContainers') this.#tellContainer({ type: 'START' });
    else if (kind === 'cleanUp') this.#tellPod({ type: 'CLEANED' });
    else if (kind === 'retire' || kind === 'forget') this.hasEnded = true;
    else if (kind === 'stopContainers') {
      this.#tellContainer({ type: 'STOP' });
      if (this.container.value === 'done') this.#tellPod({ type: 'STOPPED' });
    }
  }

  #tellContainer(event: ContainerMachineEvent): void {
    this.#count();
    const { state, intents } = this.#machines.container.step(this.container, event);
    this.container = state;
    for (const { kind } of intents) {
      if (kind === 'run') this.#tellContainer({ type: 'STARTED', atMs: this.#nowMs });
      else if (kind === 'stop') this.#exit(SIGTERM_EXIT_CODE);
    }
  }

  #count(): void {
    this.#steps += 1;
    assert(this.#steps <= STEPS_MAX, `the machines of a Pod come to rest within ${STEPS_MAX} steps`);
  }
}
