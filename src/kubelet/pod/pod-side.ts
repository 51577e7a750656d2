/** The side of a Pod's worker that its parts see: the sandbox and the containers. */
import type { ContainerEvent } from '#actors/container/container.ts';
import type { PodEvent } from '#actors/pod/pod.ts';
import type { Pod, PodStatus } from '#src/api/objects/pod.ts';
import { allocatableOf, type KubeletParts } from '../parts.ts';
import { isInitialized, viewOf, type Tracked } from './tracked.ts';
import type { Log } from '#src/base/ports/clock.ts';
import { messageOf } from '#src/base/fault.ts';
import { podStatus, sameStatus, type Ending, type ResizeView } from './status.ts';
import { secondAddress } from '#src/api/cidr.ts';
import type { SandboxState } from '#src/base/ports/runtime.ts';
import type { PodFacts, References } from '../spec/environment.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const STEP_FAILS: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'That Pod does not advance.',
  afterMs: 30_000,
  expiresMs: 120_000,
};

export interface PodSide {
  readonly uid: string;
  readonly pod: Pod;
  readonly containers: readonly Tracked[];
  /** The worker has ended, and nothing is left to do. */
  readonly closed: boolean;
  /** The state of the Pod's machine. */
  readonly phase: string;
  readonly reports: PodReports;
  readonly tasks: PodTasks;
  readonly ending: PodEnding;
  /** Sends an event to the machine of the Pod. */
  tell(event: PodEvent): void;
  /** Sends an event to the machine of a container. */
  send(tracked: Tracked, event: ContainerEvent): void;
  /** Looks at the other containers: they may wait for what has just happened. */
  progress(): void;
  /** The status may have changed. */
  report(): void;
}

/** The labels by which the runtime's sandboxes and containers are found again. */
export function labelsOf({ config }: KubeletParts, { metadata }: Pod): Record<string, string> {
  return {
    'io.kubernetes.pod.uid': metadata.uid ?? '',
    'io.kubernetes.pod.name': metadata.name ?? '',
    'io.kubernetes.pod.namespace': metadata.namespace ?? '',
    'kontiki.cluster': config.clusterId,
    'kontiki.node': config.nodeName,
  };
}

/** The asynchronous work for one Pod. A clean-up waits for what is being made, and would else leave it behind. */
export class PodTasks {
  readonly #log: Log;
  readonly #podName: string;
  /** Sandboxes and containers that are being made. */
  readonly #making = new Set<Promise<void>>();

  constructor(log: Log, podName: string) {
    this.#log = log;
    this.#podName = podName;
  }

  /** Starts an asynchronous intent; an error that it throws is a mistake of ours, and is loud. */
  run(work: () => Promise<void>): void {
    void this.#end(work);
  }

  /** The same for work that makes sandboxes and containers. */
  make(work: () => Promise<void>): void {
    const making = this.#end(work);
    this.#making.add(making);
    void making.then(() => this.#making.delete(making));
  }

  /** Resolves when all that is being made now is there, or has failed. */
  async made(): Promise<void> {
    await Promise.all(this.#making);
  }

  async #end(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.#log.error('a pod intent failed', { pod: this.#podName, error: messageOf(error) }, STEP_FAILS);
    }
  }
}

export const EVICTED = 'Evicted';
/** States of the Pod's machine in which it has ended, or is about to. */
const ENDED = ['finished', 'terminating', 'cleaning', 'cleaningLater', 'gone'];

/** The containers of the Pod (pod-containers.ts). */
interface Stoppable {
  /** Those that are being stopped get no more than this time. */
  shorten(graceSeconds: number): void;
}

/** The end of a Pod before its time: its deadline has passed, the node runs short, or the node rejects it. */
export class PodEnding {
  readonly #pod: PodSide;
  readonly #containers: Stoppable;
  #reason: Ending | undefined;

  constructor(pod: PodSide, containers: Stoppable) {
    this.#pod = pod;
    this.#containers = containers;
  }

  /** The reason why the Pod is ended before its time. */
  get reason(): Ending | undefined {
    return this.#reason;
  }

  /** Returns false if the Pod cannot be ended now, between two sandboxes; the caller asks again later. */
  expire(ending: Ending): boolean {
    if (ENDED.includes(this.#pod.phase)) return true;
    if (this.#pod.phase === 'lost') return false;
    this.#reason ??= ending;
    this.#pod.tell({ type: 'EXPIRED' });
    const isEnding = this.#pod.phase.startsWith('expir');
    if (isEnding) {
      const { reason, message } = this.#reason;
      this.#pod.reports.event(reason === EVICTED ? 'Warning' : 'Normal', reason, message);
    }
    return isEnding;
  }

  /** Ends the Pod for a reason of the node: it has failed then, whatever its containers say. */
  endEarly(ending: Ending, graceSeconds: number): void {
    if (this.#reason === undefined && this.expire(ending)) this.#containers.shorten(graceSeconds);
  }

  /** This node will never run the Pod. */
  reject(reason: string, message: string): void {
    this.#pod.reports.event('Warning', reason, message);
    this.#reason ??= { reason, message: `Pod was rejected: ${message}`, isRejection: true };
    this.#pod.tell({ type: 'EXPIRED' });
  }
}

/** The Pod that the reports are about. Its fields are read anew each time. */
export interface Subject {
  pod: () => Pod;
  sandbox: () => SandboxState | undefined;
}

/** A container runs that counts one more restart than before. */
function hasRestarted(before: PodStatus | undefined, { containerStatuses = [] }: PodStatus): boolean {
  return containerStatuses.some(
    ({ name, restartCount, state }) =>
      restartCount > 0 &&
      state?.running !== undefined &&
      restartCount > (before?.containerStatuses?.find((one) => one.name === name)?.restartCount ?? 0),
  );
}

/** The reports of a Pod's worker to other parts: Events, the status, and the facts that containers get. */
export class PodReports {
  readonly #kubelet: KubeletParts;
  readonly #subject: Subject;

  constructor(kubelet: KubeletParts, subject: Subject) {
    this.#kubelet = kubelet;
    this.#subject = subject;
  }

  event(type: 'Normal' | 'Warning', reason: string, message: string, tracked?: Tracked): void {
    const kind = tracked?.isInit ? 'initContainers' : tracked?.isEphemeral ? 'ephemeralContainers' : 'containers';
    this.#kubelet.events.record(
      { ...this.#subject.pod(), apiVersion: 'v1', kind: 'Pod' },
      { type, reason, message, ...(tracked ? { fieldPath: `spec.${kind}{${tracked.spec.name}}` } : {}) },
    );
  }

  facts(): PodFacts {
    const { hostIp, nodeName, diskBytes = 0, secondPods } = this.#kubelet.config;
    const { cpuMillis, memoryBytes } = allocatableOf(this.#kubelet.config);
    const isOnHost = this.#subject.pod().spec?.hostNetwork === true;
    const own = isOnHost ? hostIp : this.#subject.sandbox()?.ip;
    const hasSecond = own !== undefined && !isOnHost && secondPods !== undefined;
    const allocatable = {
      cpu: `${cpuMillis}m`,
      memory: String(memoryBytes),
      'ephemeral-storage': String(diskBytes),
    };
    const secondIp = hasSecond ? secondAddress(secondPods, own) : undefined;
    return { podIp: own, secondIp, hostIp, nodeName, allocatable };
  }

  references(options?: { isLocal: boolean }): References {
    return this.#kubelet.references(this.#subject.pod().metadata.namespace ?? '', options);
  }

  /** The Pod with its new status, which is on its way to the API; undefined when nothing has changed. */
  status(seen: {
    machine: string;
    containers: readonly Tracked[];
    ending: Ending | undefined;
    resize: ResizeView;
  }): Pod | undefined {
    const pod = this.#subject.pod();
    const status = podStatus(
      {
        pod,
        machine: seen.machine,
        containers: seen.containers.map(viewOf),
        podIp: this.facts().podIp,
        secondIp: this.facts().secondIp,
        hostIp: this.#kubelet.config.hostIp,
        hasSandbox: this.#subject.sandbox()?.state === 'ready',
        initialized: isInitialized(seen.containers),
        ending: seen.ending,
        resize: seen.resize,
        nowMs: this.#kubelet.clock.wallMs(),
      },
      this.#kubelet.engine.idScheme,
    );
    if (sameStatus(pod.status, status)) return undefined;
    const next = { ...pod, status };
    this.#kubelet.statusWriter.write(next, hasRestarted(pod.status, status));
    return next;
  }
}
