/** The interface of a Pod's worker that its components, the sandbox and the containers, depend on. */
import type { ContainerMachineEvent } from '#actors/container/container.ts';
import type { PodMachineEvent } from '#actors/pod/pod.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { KubeletDependencies } from '../parts.ts';
import { isStaticPod } from '../static-pods.ts';
import type { PodStatusReporter } from './pod-reports.ts';
import type { PodTasks } from './pod-tasks.ts';
import type { PodTerminationReason } from './status.ts';
import type { ContainerStopRecord } from './stop-record.ts';
import type { TrackedContainer } from './tracked.ts';

export interface PodWorkerContext {
  readonly uid: string;
  readonly pod: Pod;
  readonly containers: readonly TrackedContainer[];
  /** True once the worker has finished and nothing is left to do. */
  readonly closed: boolean;
  /** The state of the Pod's state machine. */
  readonly phase: string;
  readonly reports: PodStatusReporter;
  readonly tasks: PodTasks;
  readonly ending: EarlyPodTermination;
  readonly stops: ContainerStopRecord;
  /** Sends an event to the Pod's state machine. */
  dispatch(event: PodMachineEvent): void;
  /** Sends an event to a container's state machine. */
  send(tracked: TrackedContainer, event: ContainerMachineEvent): void;
  /** Re-evaluates the Pod's other containers, which may have been waiting for this container's state change. */
  progress(): void;
  /** Reports the Pod's status, which may have changed. */
  report(): void;
}

/** The labels by which the runtime's sandboxes and containers are found again. */
export function runtimeLabelsOfPod({ config }: KubeletDependencies, { metadata }: Pod): Record<string, string> {
  return {
    'io.kubernetes.pod.uid': metadata.uid ?? '',
    'io.kubernetes.pod.name': metadata.name ?? '',
    'io.kubernetes.pod.namespace': metadata.namespace ?? '',
    'kontiki.cluster': config.clusterId,
    'kontiki.node': config.nodeName,
  };
}

export const POD_EVICTED_REASON = 'Evicted';
/** The states of the Pod's state machine in which the Pod has ended, or is about to. */
const ENDED = ['finished', 'terminating', 'cleaning', 'cleaningLater', 'gone'];

/** The containers of the Pod (pod-containers.ts). */
interface Stoppable {
  /** Caps the remaining grace period of the containers that are being stopped. */
  shorten(graceSeconds: number): void;
}

/** Terminates a Pod early: because its deadline has passed, the node is under pressure, or the node rejects it. */
export class EarlyPodTermination {
  readonly #pod: PodWorkerContext;
  readonly #containers: Stoppable;
  #reason: PodTerminationReason | undefined;

  constructor(pod: PodWorkerContext, containers: Stoppable) {
    this.#pod = pod;
    this.#containers = containers;
    this.#reason = pod.stops.pod?.ending;
  }

  /** The reason why the Pod is terminated early. */
  get reason(): PodTerminationReason | undefined {
    return this.#reason;
  }

  /**
   * Terminates the Pod early. Returns false if the Pod is currently between losing one sandbox and getting the next;
   * the caller then retries later.
   */
  expire(ending: PodTerminationReason, graceSeconds?: number): boolean {
    if (ENDED.includes(this.#pod.phase)) return true;
    if (this.#pod.phase === 'lost') return false;
    // The termination of a static Pod is not recorded: it starts again with its node, since no controller would replace
    // it.
    if (this.#reason === undefined && !isStaticPod(this.#pod.pod)) this.#pod.stops.recordPod(ending, graceSeconds);
    this.#reason ??= ending;
    this.#pod.dispatch({ type: 'EXPIRED' });
    const isEnding = this.#pod.phase.startsWith('expir');
    if (isEnding) {
      const { reason, message } = this.#reason;
      this.#pod.reports.event(reason === POD_EVICTED_REASON ? 'Warning' : 'Normal', reason, message);
    }
    return isEnding;
  }

  /**
   * Terminates the Pod on the node's own initiative. The Pod is then Failed, whatever its containers' exit codes are.
   */
  endEarly(ending: PodTerminationReason, graceSeconds: number): void {
    if (this.#reason === undefined && this.expire(ending, graceSeconds)) this.#containers.shorten(graceSeconds);
  }

  /** Rejects the Pod, which this node will never run. */
  reject(reason: string, message: string): void {
    this.#pod.reports.event('Warning', reason, message);
    this.#reason ??= { reason, message: `Pod was rejected: ${message}`, isRejection: true };
    this.#pod.dispatch({ type: 'EXPIRED' });
  }
}
