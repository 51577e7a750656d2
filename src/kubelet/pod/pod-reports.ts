/**
 * What a Pod's worker reports to other components: Events, the Pod's status, and the information that containers get.
 */
import type { Pod, PodStatus } from '#src/api/objects/pod.ts';
import { ipv6AddressFor } from '#src/api/dual-stack.ts';
import type { SandboxState } from '#src/base/ports/runtime.ts';
import type { PodReferenceFreshness } from '../api-objects.ts';
import { allocatableOf } from '../config.ts';
import type { KubeletDependencies } from '../parts.ts';
import type { DownwardApiValues, PodReferenceLookup } from '../spec/environment.ts';
import {
  buildPodStatus,
  POD_FENCED,
  isSamePodStatus,
  type PodResizeView,
  type PodTerminationReason,
} from './status.ts';
import { isPodInitialized, toContainerStatusInputs, type TrackedContainer } from './tracked.ts';

/** Accessors for the Pod that the reports are about; they are called again for each report. */
export interface PodReportSource {
  pod: () => Pod;
  sandbox: () => SandboxState | undefined;
}

/** Whether a container is running with a higher restart count than before. */
function hasRestarted(before: PodStatus | undefined, { containerStatuses = [] }: PodStatus): boolean {
  return containerStatuses.some(
    ({ name, restartCount, state }) =>
      restartCount > 0 &&
      state?.running !== undefined &&
      restartCount > (before?.containerStatuses?.find((one) => one.name === name)?.restartCount ?? 0),
  );
}

export class PodStatusReporter {
  readonly #kubelet: KubeletDependencies;
  readonly #subject: PodReportSource;
  #isFenced = false;

  constructor(kubelet: KubeletDependencies, subject: PodReportSource) {
    this.#kubelet = kubelet;
    this.#subject = subject;
  }

  event(type: 'Normal' | 'Warning', reason: string, message: string, tracked?: TrackedContainer): void {
    const kind = tracked?.isInit ? 'initContainers' : tracked?.isEphemeral ? 'ephemeralContainers' : 'containers';
    this.#kubelet.events.record(
      { ...this.#subject.pod(), apiVersion: 'v1', kind: 'Pod' },
      { type, reason, message, ...(tracked ? { fieldPath: `spec.${kind}{${tracked.spec.name}}` } : {}) },
    );
  }

  /** Returns true if that changes the Pod's status. */
  noteFence(isFenced: boolean): boolean {
    if (isFenced === this.#isFenced) return false;
    this.#isFenced = isFenced;
    if (isFenced) this.event('Warning', POD_FENCED.reason, POD_FENCED.message);
    return true;
  }

  facts(): DownwardApiValues {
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
    const secondIp = hasSecond ? ipv6AddressFor(secondPods, own) : undefined;
    return { podIp: own, secondIp, hostIp, nodeName, allocatable };
  }

  references(options?: PodReferenceFreshness): PodReferenceLookup {
    return this.#kubelet.references(this.#subject.pod().metadata.namespace ?? '', options);
  }

  /** Sends the Pod's new status to the API, and returns the Pod with that status; undefined if nothing has changed. */
  status(seen: {
    machine: string;
    containers: readonly TrackedContainer[];
    terminationReason: PodTerminationReason | undefined;
    isWithdrawn: boolean;
    resize: PodResizeView;
  }): Pod | undefined {
    const pod = this.#subject.pod();
    const status = buildPodStatus(
      {
        pod,
        machine: seen.machine,
        containers: seen.containers.map(toContainerStatusInputs),
        podIp: this.facts().podIp,
        secondIp: this.facts().secondIp,
        hostIp: this.#kubelet.config.hostIp,
        hasSandbox: this.#subject.sandbox()?.state === 'ready',
        initialized: isPodInitialized(seen.containers),
        terminationReason: seen.terminationReason,
        isWithdrawn: seen.isWithdrawn,
        isFenced: this.#isFenced,
        resize: seen.resize,
        nowMs: this.#kubelet.clock.wallMs(),
      },
      this.#kubelet.engine.idScheme,
    );
    if (isSamePodStatus(pod.status, status)) return undefined;
    const next = { ...pod, status };
    this.#kubelet.statusWriter.write(next, hasRestarted(pod.status, status));
    return next;
  }
}
