/**
 * In-place resizing of the CPU and memory of running containers (KEP-1287). A resize is accepted for the whole Pod if
 * it fits on the node, and then applied in place, or by a restart if the container's resizePolicy requires that.
 */
import { describeLifecycleState } from '#src/base/state-texts.ts';
import { isSemanticallyEqual, withImpliedValues } from '#src/api/always-written.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { KubeletDependencies, ReservedResources } from '../parts.ts';
import { containerRuntimeResources } from '../spec/environment.ts';
import { checkResizeFits, reservedResourcesOf, sumReservedResources } from './claimed-resources.ts';
import type { PodJournalEntry, PodTransitionJournal } from './journal.ts';
import type { PodWorkerContext } from './pod-worker-context.ts';
import type { PodResizeView } from './status.ts';
import { isMainContainer, type TrackedContainer } from './tracked.ts';

/** The API type under which resources are compared, so that equal quantities match however they are written. */
const RESOURCES = 'io.k8s.api.core.v1.ResourceRequirements';

const counts = (tracked: TrackedContainer): boolean => isMainContainer(tracked) || tracked.isSidecar;

export class PodResizer {
  readonly #kubelet: KubeletDependencies;
  readonly #pod: PodWorkerContext;
  #pending: PodResizeView['pending'];
  readonly #errors = new Map<string, string>();
  readonly #applying = new Set<string>();

  constructor(kubelet: KubeletDependencies, pod: PodWorkerContext) {
    this.#kubelet = kubelet;
    this.#pod = pod;
  }

  get view(): PodResizeView {
    const [error] = this.#errors.values();
    const isRunning = this.#errors.size > 0 || this.#applying.size > 0;
    return {
      ...(this.#pending === undefined ? {} : { pending: this.#pending }),
      ...(isRunning ? { running: error === undefined ? {} : { error } } : {}),
    };
  }

  /** The node's resources that are allocated to this Pod. */
  claimed(): ReservedResources {
    return sumReservedResources(
      this.#pod.containers.filter(counts).map(({ allocated }) => reservedResourcesOf(allocated)),
    );
  }

  /** Re-evaluates the resize, since the Pod's desired resources may have changed, or an earlier request may fit now. */
  reconcile(): void {
    const own = this.#pod.containers.filter(counts);
    const wants = own.filter(({ allocated, spec }) => !isSemanticallyEqual(RESOURCES, allocated, spec.resources ?? {}));
    this.#pending = undefined;
    if (wants.length > 0) {
      const { cpuMillis, memoryBytes } = this.#kubelet.config;
      const wanted = sumReservedResources(own.map(({ spec }) => reservedResourcesOf(spec.resources ?? {})));
      const others = this.#kubelet.workers.reservedByOthers(this.#pod.uid);
      this.#pending = checkResizeFits(wanted, others, { cpuMillis, memoryBytes });
      if (!this.#pending) for (const tracked of wants) tracked.allocated = tracked.spec.resources ?? {};
    }
    for (const tracked of own) this.#give(tracked);
  }

  #give(tracked: TrackedContainer): void {
    const { spec, allocated, applied, current, state } = tracked;
    if (state.value !== 'running' || current?.state !== 'running' || applied === undefined) return;
    if (this.#applying.has(current.id)) return;
    if (isSemanticallyEqual(RESOURCES, applied, allocated)) {
      // Nothing is left to apply: the resize was reverted, or takes effect only when the container restarts.
      if (this.#errors.delete(spec.name)) this.#pod.report();
      return;
    }
    const before = withImpliedValues(RESOURCES, applied);
    const after = withImpliedValues(RESOURCES, allocated);
    const changed = ['cpu', 'memory'].filter(
      (name) => before.limits?.[name] !== after.limits?.[name] || before.requests?.[name] !== after.requests?.[name],
    );
    const mustRestart = (spec.resizePolicy ?? []).some(
      ({ resourceName, restartPolicy }) => restartPolicy === 'RestartContainer' && changed.includes(resourceName),
    );
    if (mustRestart) {
      const message = `Container ${spec.name} resize requires restart`;
      this.#pod.reports.event('Normal', 'Killing', message, tracked);
      this.#pod.send(tracked, { type: 'CHANGED', message });
      return;
    }
    this.#applying.add(current.id);
    this.#pod.tasks.run(async () => {
      try {
        await this.#kubelet.runtime.resizeContainer(
          current.id,
          containerRuntimeResources(this.#pod.pod, { ...spec, resources: allocated }),
        );
        this.#errors.delete(spec.name);
        if (tracked.current?.id === current.id) tracked.applied = allocated;
        this.#pod.reports.event('Normal', 'ResizeCompleted', `Resized container ${spec.name}`, tracked);
      } catch (error) {
        // The next check retries the resize, because a lower memory limit may fail only while the container briefly
        // uses more memory.
        this.#errors.set(spec.name, errorMessageOf(error));
      } finally {
        this.#applying.delete(current.id);
      }
      if (!this.#pod.closed) this.#pod.report();
    });
  }
}

export interface PodWorkerView {
  kind: 'pod';
  namespace: string;
  name: string;
  uid: string;
  state: string;
  waitsFor: string;
  transitions: PodJournalEntry[];
}

/** The human-readable report of a Pod's worker (`kontiki actors`). */
export function describePodWorker(
  { pod, uid, phase, containers }: PodWorkerContext,
  { transitions }: PodTransitionJournal,
): PodWorkerView {
  const waiting = containers.filter((tracked) => !['running', 'done'].includes(tracked.state.value));
  return {
    kind: 'pod',
    namespace: pod.metadata.namespace ?? '',
    name: pod.metadata.name ?? '',
    uid,
    state: phase,
    waitsFor: waiting
      .map(({ spec, state }) => `container ${spec.name} (${describeLifecycleState('Container', state.value)})`)
      .join(', '),
    transitions,
  };
}
