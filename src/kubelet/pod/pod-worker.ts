/**
 * Manages one Pod: steps the state machines of the Pod and its containers, performs their intents through the runtime,
 * and feeds the results back as events. All its state can be derived again from the Pod and from the runtime's
 * containers.
 * Read next: pod-sandbox.ts, pod-containers.ts, pod-removal.ts (the operations), tracked.ts (the state of each
 * container), pod-reports.ts (what is reported).
 */
import { containerStepper, type ContainerMachineEvent } from '#actors/container/container.ts';
import {
  derivePodState,
  podEntryIntents,
  STOPPED_POD_STATES,
  podStepper,
  type PodMachineContext,
  type PodMachineEvent,
  type PodIntent,
} from '#actors/pod/pod.ts';
import type { StateMachineSnapshot } from '#actors/container/plain-state.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ContainerRuntimeListing } from '../runtime-view.ts';
import { planContainerSteps } from './container-order.ts';
import { DEADLINE_EXCEEDED, type PodDeadlineWatch, watchPodDeadline } from './deadline.ts';
import { PodTransitionJournal } from './journal.ts';
import { markPodDeleted, PodRemoval } from './pod-removal.ts';
import type { KubeletDependencies, ReservedResources } from '../parts.ts';
import { PodStatusReporter } from './pod-reports.ts';
import { PodTasks } from './pod-tasks.ts';
import { type StorageLimitWatch, watchStorageLimits } from './size-limits.ts';
import { describePodWorker, PodResizer, type PodWorkerView } from './resize.ts';
import {
  isPodInitialized,
  stopTrackingContainer,
  trackContainer,
  trackContainers,
  type TrackedContainer,
} from './tracked.ts';
import { findLoadedImageForPod, type LoadedImage } from '#src/client/loaded-images.ts';
import { CONTAINER_GRACE_SECONDS_MIN, PodContainers } from './pod-containers.ts';
import { EarlyPodTermination, POD_EVICTED_REASON, type PodWorkerContext } from './pod-worker-context.ts';
import { PodSandbox } from './pod-sandbox.ts';
import { ContainerStopRecord } from './stop-record.ts';
import { tryAdmitPod } from '../admission.ts';
import { isStaticPod } from '../static-pods.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NOT_CLEANED: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'The affected Pod stays Terminating.',
  afterMs: 30_000,
  expiresMs: 60_000,
};

export class PodWorker implements PodWorkerContext {
  readonly uid: string;
  /** True if the node has admitted this Pod, in this process or before a restart. */
  isAdmitted: boolean;
  readonly #kubelet: KubeletDependencies;
  #pod: Pod;
  #state: StateMachineSnapshot<PodMachineContext>;
  readonly #sandbox: PodSandbox;
  readonly containers: TrackedContainer[] = [];
  readonly #parts: PodContainers;
  readonly #resize: PodResizer;
  readonly #deadline: PodDeadlineWatch;
  readonly #sizeLimits: StorageLimitWatch;
  readonly #journal: PodTransitionJournal;
  readonly reports: PodStatusReporter;
  #timer: Timer | undefined;
  readonly ending: EarlyPodTermination;
  readonly stops: ContainerStopRecord;
  readonly tasks: PodTasks;
  readonly #removal: PodRemoval;
  #handling = 0;
  #closed = false;
  /** True if the Pod no longer exists in the API, so that its clean-up has nothing to delete there. */
  #goneFromApi = false;
  #isWithdrawn = false;

  constructor(kubelet: KubeletDependencies, pod: Pod, listing: ContainerRuntimeListing) {
    this.#kubelet = kubelet;
    this.#pod = pod;
    this.uid = pod.metadata.uid ?? '';
    this.stops = new ContainerStopRecord(kubelet, this.uid);
    this.#journal = new PodTransitionJournal(kubelet.clock);
    this.reports = new PodStatusReporter(kubelet, { pod: () => this.#pod, sandbox: () => this.#sandbox.state });
    this.tasks = new PodTasks(kubelet.log, pod.metadata.name ?? '');
    this.#sandbox = new PodSandbox(kubelet, this, listing);
    this.#removal = new PodRemoval(kubelet, this.#sandbox, this.tasks);
    const sandbox = this.#sandbox.state;
    this.isAdmitted = listing.sandboxes.length > 0 || pod.status?.startTime !== undefined;
    this.#parts = new PodContainers(kubelet, this, this.#sandbox);
    this.ending = new EarlyPodTermination(this, this.#parts);
    this.#resize = new PodResizer(kubelet, this);
    this.#deadline = watchPodDeadline(
      kubelet.clock,
      () => this.#pod,
      () => this.ending.expire(DEADLINE_EXCEEDED),
    );
    this.#sizeLimits = watchStorageLimits({
      ...kubelet,
      pod: () => this.#pod,
      containers: () => this.#running(),
      // The eviction has no grace period, because all Pods share the disk.
      evict: ({ signal, message }) => {
        kubelet.metrics.evicted(signal);
        this.ending.endEarly({ reason: POD_EVICTED_REASON, message }, 0);
      },
    });
    this.containers.push(...trackContainers({ pod, sandboxId: sandbox?.id, listing, stops: this.stops }));
    this.#state = derivePodState({
      deleting: pod.metadata.deletionTimestamp !== undefined,
      finished: isPodTerminal(pod),
      expiring: this.ending.reason !== undefined,
      sandbox: { state: sandbox?.state ?? 'absent', attempt: sandbox?.attempt ?? 0 },
      initialized: isPodInitialized(this.containers),
      anyContainer: listing.containers.length > 0,
    });
  }

  /** Starts managing the Pod. A Pod whose containers kept running is adopted as it is. */
  async activate(): Promise<void> {
    const derived = this.#state;
    if (this.#sandbox.isReady) {
      await this.#sandbox.adopt();
      if (this.#closed) return;
    }
    this.#journal.note('derive', '', this.#state.value);
    for (const tracked of this.containers) this.#parts.resume(tracked);
    this.#startEphemeral();
    // If the Pod was deleted or lost its sandbox in the meantime, that transition has already triggered its own
    // actions.
    if (this.#state === derived) for (const intent of podEntryIntents(derived)) this.#perform(intent);
    const graceSeconds = this.stops.pod?.graceSeconds;
    if (graceSeconds !== undefined) this.#parts.shorten(graceSeconds);
    this.#sandbox.refreshVolumes();
    this.report();
    this.#deadline.check();
    this.#sizeLimits.start();
  }

  /** Handles a change of the Pod in the API. */
  update(pod: Pod): void {
    const { deletionTimestamp: before, deletionGracePeriodSeconds: graceBefore = Infinity } = this.#pod.metadata;
    this.#pod = pod;
    for (const spec of [...(pod.spec?.initContainers ?? []), ...(pod.spec?.containers ?? [])]) {
      const tracked = this.containerNamed(spec.name);
      if (tracked) this.#parts.takeSpec(tracked, spec);
    }
    this.#takeEphemeral();
    this.#resize.reconcile();
    const { deletionTimestamp, deletionGracePeriodSeconds: grace = Infinity } = pod.metadata;
    if (deletionTimestamp !== undefined && before === undefined) this.dispatch({ type: 'DELETE' });
    // A shorter grace period also applies to containers that were already stopping for another reason.
    if (deletionTimestamp !== undefined && grace < graceBefore)
      this.#parts.shorten(Math.max(grace, CONTAINER_GRACE_SECONDS_MIN));
    this.#heedPhase();
    this.report();
    this.#deadline.check();
  }

  /** Ends the back-off of the containers that wait for an image which this node has just got. */
  imageLoaded(image: LoadedImage): void {
    const { namespace = '' } = this.#pod.metadata;
    for (const tracked of this.containers)
      if (findLoadedImageForPod([image], { image: tracked.spec.image ?? '', namespace }) !== undefined)
        this.#parts.retryStart(tracked);
  }

  /**
   * Terminates the Pod if another API client has set its phase to Succeeded or Failed, because a controller may already
   * have replaced the Pod.
   */
  #heedPhase(): void {
    if (isPodTerminal(this.#pod) && !this.isOver && !this.isEnding) this.dispatch({ type: 'EXPIRED' });
  }

  /** Terminates the Pod because it no longer exists in the API. */
  end(): void {
    if (this.#goneFromApi) return;
    this.#goneFromApi = true;
    // A static Pod gets its normal grace period, since removing its file is the usual way to stop it. Any other Pod
    // disappears at once only by a forced delete.
    const graceSeconds = isStaticPod(this.#pod) ? Number(this.#pod.spec?.terminationGracePeriodSeconds ?? 1) : 1;
    this.#pod = markPodDeleted(this.#pod, graceSeconds, this.#kubelet.clock.wallMs());
    this.dispatch({ type: 'DELETE' });
    // The Pod may already have been terminating with its full grace period.
    this.#parts.shorten(Math.max(graceSeconds, CONTAINER_GRACE_SECONDS_MIN));
  }

  /** Updates the Pod from a runtime listing, after a runtime event or a periodic resync. */
  observe(listing: ContainerRuntimeListing): void {
    if (this.#closed) return;
    this.#parts.observe(listing);
    this.#heedPhase();
    this.#resize.reconcile();
    if (this.#sandbox.isLeft && ['finished', 'expired'].includes(this.#state.value))
      this.tasks.run(() => this.#retire());
    const sandbox = listing.sandboxes.find((state) => state.id === this.#sandbox.state?.id);
    if (this.#sandbox.madeAtMs >= listing.takenAtMs) return;
    if (this.#sandbox.state && sandbox?.state !== 'ready' && ['initializing', 'running'].includes(this.#state.value)) {
      this.reports.event('Normal', 'SandboxChanged', 'Pod sandbox changed, it will be killed and re-created.');
      this.dispatch({ type: 'SANDBOX_LOST' });
    }
  }

  /** Gives up the sandbox with all its processes, for an injected power cut. */
  async reboot(): Promise<void> {
    // A container whose start is under way would be taken for one of the new sandbox.
    await this.tasks.made();
    if (!['initializing', 'running'].includes(this.#state.value)) return;
    this.#handle(() => {
      this.#parts.losePower();
      this.dispatch({ type: 'SANDBOX_LOST' });
    });
  }

  claimed(): ReservedResources {
    return this.#resize.claimed();
  }

  /** Whether the Pod no longer uses any resources of the node. */
  get isOver(): boolean {
    return STOPPED_POD_STATES.includes(this.#state.value);
  }

  /**
   * Returns true if the Pod's requests and ports count against those of new Pods. A Pod that is gone from the API does
   * not count, since it is about to terminate.
   */
  get takesRoom(): boolean {
    return this.isAdmitted && !this.isOver && !this.#goneFromApi;
  }

  get isEnding(): boolean {
    return this.ending.reason !== undefined || this.#state.value === 'terminating';
  }

  #running(): Map<string, string> {
    const running = this.containers.filter(({ current }) => current?.state === 'running');
    return new Map(running.map(({ spec, current }) => [spec.name, current?.id ?? '']));
  }

  runningIds(): string[] {
    return [...this.#running().values()];
  }

  get isGone(): boolean {
    return this.#state.value === 'gone';
  }

  get pod(): Pod {
    return this.#pod;
  }

  containerNamed(name: string): TrackedContainer | undefined {
    return this.containers.find((tracked) => tracked.spec.name === name);
  }

  /** The path of each volume on this host. */
  get volumePaths(): Map<string, string> {
    return this.#sandbox.volumes;
  }

  get sandboxId(): string | undefined {
    return this.#sandbox.state?.id;
  }

  /** The address of the Pod's sandbox; undefined on the host's network. */
  get sandboxIp(): string | undefined {
    return this.#pod.spec?.hostNetwork === true ? undefined : this.#sandbox.state?.ip;
  }

  /** Marks the Pod as not ready from now on, regardless of its probes, so that it gets no more traffic. */
  withdraw(): void {
    this.#isWithdrawn = true;
    this.report();
  }

  /** Stops the worker when the node stops. The containers keep running. */
  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#deadline.stop();
    this.#sizeLimits.stop();
    this.#sandbox.stop();
    this.#removal.stop();
    for (const tracked of this.containers) stopTrackingContainer(tracked);
  }

  /** Stops and removes the Pod at once, regardless of the API, for when the operator takes the cluster down. */
  async removeNow(): Promise<void> {
    this.close();
    await this.#removal.cleanUp();
  }

  view(): PodWorkerView {
    return describePodWorker(this, this.#journal);
  }

  get closed(): boolean {
    return this.#closed;
  }

  get phase(): string {
    return this.#state.value;
  }

  // ── machines ────────────────────────────────────────────────────────────────────────────────

  /** Tracks the ephemeral containers that were added to the Pod. */
  #takeEphemeral(): void {
    for (const spec of this.#pod.spec?.ephemeralContainers ?? []) {
      if (this.containerNamed(spec.name)) continue;
      const listing = { takenAtMs: this.#kubelet.clock.monotonicMs(), sandboxes: [], containers: [] };
      const from = { pod: this.#pod, sandboxId: this.sandboxId, listing, stops: this.stops };
      this.containers.push(trackContainer(spec, 'ephemeral', from));
    }
    this.#startEphemeral();
  }

  /**
   * Starts ephemeral containers as soon as there is a sandbox, because they are also used to debug init containers that
   * hang.
   */
  #startEphemeral(): void {
    if (!this.#sandbox.isReady || !['initializing', 'running'].includes(this.#state.value)) return;
    for (const tracked of this.containers)
      if (tracked.isEphemeral && tracked.state.value === 'waiting' && !tracked.current)
        this.send(tracked, { type: 'START' });
  }

  /** Sends an event to the Pod's state machine. */
  dispatch(event: PodMachineEvent): void {
    if (this.#closed) return;
    if (event.type === 'DELETE' || event.type === 'EXPIRED') this.#sandbox.cancelMounts();
    const { state, intents, changed } = podStepper.step(this.#state, event);
    if (changed) this.#journal.note(event.type, this.#state.value, state.value);
    this.#state = state;
    this.#handle(() => {
      for (const intent of intents) this.#perform(intent);
    });
  }

  /** Sends an event to a container's state machine. */
  send(tracked: TrackedContainer, event: ContainerMachineEvent): void {
    if (this.#closed) return;
    const { state, intents, changed } = containerStepper.step(tracked.state, event);
    if (changed) this.#journal.note(`${tracked.spec.name}.${event.type}`, tracked.state.value, state.value);
    const { stopCause: cause } = state.context;
    if (cause !== undefined && cause !== tracked.state.context.stopCause && tracked.current) {
      const stop = { containerId: tracked.current.id, cause, graceSeconds: tracked.probeGraceSeconds };
      this.stops.recordContainer(tracked.spec.name, stop);
    }
    tracked.state = state;
    this.#handle(() => {
      for (const intent of intents) this.#parts.perform(tracked, intent);
      this.progress();
    });
  }

  /**
   * Handles an event and any events that it triggers at once. The Pod's status is computed only after all of them,
   * because that costs more than a state machine step.
   */
  #handle(act: () => void): void {
    this.#handling += 1;
    try {
      act();
    } finally {
      this.#handling -= 1;
    }
    this.report();
  }

  /** Acts on a container's change, which may affect the Pod and the other containers. */
  progress(): void {
    this.#parts.proceed();
    const { start = [], stop = [], event: podEvent } = planContainerSteps(this.#state.value, this.containers);
    for (const tracked of start) this.send(tracked, { type: 'START' });
    for (const tracked of stop) this.send(tracked, { type: 'STOP' });
    if (podEvent !== undefined) this.dispatch({ type: podEvent });
  }

  // ── intents of the Pod ──────────────────────────────────────────────────────────────────────

  #perform(intent: PodIntent): void {
    switch (intent.kind) {
      case 'prepare':
        this.tasks.make(() => this.#prepare(intent.attempt));
        break;
      case 'startInit':
        this.progress();
        break;
      case 'startContainers':
        this.#startEphemeral();
        this.progress();
        break;
      case 'stopContainers':
        for (const tracked of this.containers) this.send(tracked, { type: 'STOP' });
        this.progress();
        break;
      case 'retire':
        for (const tracked of this.containers) tracked.prober?.stop();
        this.#sizeLimits.stop();
        this.tasks.run(async () => {
          await this.tasks.made();
          await this.#retire();
        });
        break;
      case 'dropSandbox':
        this.tasks.run(async () => {
          await this.#removal.dropSandbox(this.containers);
          this.dispatch({ type: 'STOPPED' });
        });
        break;
      case 'cleanUp':
        this.tasks.run(() => this.#cleanUp());
        break;
      case 'forget':
        this.tasks.run(() => this.#forget());
        break;
      case 'timer':
        this.#timer?.cancel();
        this.#timer = this.#kubelet.clock.after(intent.delayMs, () => this.dispatch({ type: 'TIMER.retry' }));
        break;
    }
  }

  async #prepare(attempt: number): Promise<void> {
    const isMade =
      (this.isAdmitted || (await tryAdmitPod(this.#kubelet, this))) && (await this.#sandbox.prepare(attempt));
    if (!this.#closed) this.dispatch({ type: isMade ? 'PREPARED' : 'FAILED' });
  }

  async #retire(): Promise<void> {
    await this.#removal.retire((this.ending.reason ?? this.#pod.status)?.reason === POD_EVICTED_REASON);
    this.report();
  }

  async #cleanUp(): Promise<void> {
    try {
      await this.#removal.cleanUp();
      this.dispatch({ type: 'CLEANED' });
    } catch (error) {
      const pod = this.#pod.metadata.name;
      this.#kubelet.log.warn('failed to clean up a Pod; retrying', { pod, error: errorMessageOf(error) }, NOT_CLEANED);
      this.reports.event(
        'Warning',
        'FailedCleanUp',
        `Failed to remove the Pod from its node: ${errorMessageOf(error)}`,
      );
      this.dispatch({ type: 'FAILED' });
    }
  }

  async #forget(): Promise<void> {
    const forgotten = (): void => {
      this.close();
      this.#kubelet.workers.gone(this);
    };
    // The final status is written first, because with a finalizer the Pod outlives its last delete, and its Job waits
    // for the final phase.
    if (!this.#goneFromApi) await this.#kubelet.statusWriter.written(this.uid);
    if (this.#closed) return;
    this.#kubelet.statusWriter.forget(this.uid);
    if (this.#goneFromApi) forgotten();
    else await this.#removal.forget(this.#pod, forgotten);
  }

  /** Reports the Pod's status, which may have changed. */
  report(): void {
    if (this.#closed || this.isGone || this.#handling > 0) return;
    const { containers, ending, phase: machine } = this;
    const seen = {
      machine,
      containers,
      terminationReason: ending.reason,
      isWithdrawn: this.#isWithdrawn,
      resize: this.#resize.view,
    };
    this.#pod = this.reports.status(seen) ?? this.#pod;
  }
}
