/**
 * Reconciles the API, the static Pod files and the runtime: starts a worker for each new Pod, notifies the workers of
 * changes, and stops what belongs to no Pod. Nothing is removed until a quorum has confirmed a list of this node's Pods
 * during the lifetime of this process.
 * Read next: leftovers.ts (what is removed).
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { PODS } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop, pause, type PeriodicLoop } from '#src/base/loop.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { Informer } from '#src/client/informer.ts';
import type { OrphanedPodCleaner } from './leftovers.ts';
import type { PodStartTimer } from './metrics/pod-starts.ts';
import type { KubeletDependencies } from './parts.ts';
import { PodWorker } from './pod/pod-worker.ts';
import { findLingeringPods, type LingeringPods, lingeringPodWaitReason } from './predecessors.ts';
import { type ContainerRuntimeListing, runtimeListingOfPod } from './runtime-view.ts';
import { NODE_SHUTDOWN_POD_REASON } from './shutdown.ts';
import { isMirrorPod, isStaticPod, type StaticPods } from './static-pods.ts';
import type { PodWorkers } from './workers.ts';

const POD_FAILED: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'The affected Pod does not start.',
  afterMs: 0,
  expiresMs: 600_000,
};

/** Runtime events are hints and may be lost; a full resync runs at this interval. */
const RESYNC_MS = 10_000;
const RESYNC_RETRY_MS = 1000;
/** Runtime events within this time are batched into one reconciliation. */
const HINT_MS = 5;
/** Static Pods wait this long for their state in the API, and then start without it. */
const API_WAIT_MS = 2000;

export interface PodSyncDependencies {
  kubelet: KubeletDependencies;
  workers: PodWorkers;
  /** The Pods of this node in the API, including mirror Pods. */
  stored: Informer<Pod>;
  services: Informer<Service>;
  staticPods: StaticPods;
  starts: PodStartTimer;
  orphanCleaner: OrphanedPodCleaner;
}

/**
 * The initial status of a static Pod, taken from its mirror Pod. A Pod that was terminated by a machine shutdown starts
 * again, since no controller would replace it.
 */
const statusOf = (mirror: Pod | undefined): Pick<Pod, 'status'> =>
  mirror?.status && mirror.status.reason !== NODE_SHUTDOWN_POD_REASON ? { status: mirror.status } : {};

export class PodSync {
  readonly #parts: PodSyncDependencies;
  /** True once Pods and Services have been listed. */
  #isListed = false;
  #stopped = false;
  #isGoingDown = false;
  /** True once this process has seen a linearizable list of the node's Pods. */
  #isProven = false;
  /** True once the IP addresses of the sandboxes that kept running across a restart have been reserved. */
  #hasAddresses = false;
  readonly #addressesKnown = Promise.withResolvers<void>();
  readonly #loop: PeriodicLoop;
  #isLooking = false;
  #unsubscribe: (() => void) | undefined;
  /** The uids of Pods that wait for other Pods to terminate before they start. */
  readonly #waiting = new Set<string>();
  /** The uids of Pods that are switched off (pod-power.ts). */
  readonly #held = new Set<string>();
  /**
   * The final statuses of deleted Pods that are still in the cache, as those with a finalizer are. The cache may be older
   * than that write, and a Pod that is adopted from it would report its removed containers as lost.
   */
  readonly #finalStatuses = new Map<string, Pick<Pod, 'status'>>();

  constructor(parts: PodSyncDependencies) {
    this.#parts = parts;
    const { clock, log } = parts.kubelet;
    this.#loop = createLoop({
      clock,
      pauseMs: RESYNC_MS,
      retryMs: RESYNC_RETRY_MS,
      run: async () => {
        this.#isLooking = true;
        await this.#reconcileOnce().finally(() => (this.#isLooking = false));
      },
      failed: (error) =>
        log.warn('the container runtime is not responding; retrying', { error: errorMessageOf(error) }),
      log,
      problem: {
        part: 'container-runtime',
        effect: 'No container starts or stops on this node.',
        remedy: 'Check that the container engine runs and answers.',
      },
    });
  }

  get isStopped(): boolean {
    return this.#stopped;
  }

  /**
   * Resolves once the IP addresses of running sandboxes are reserved, so that none of them can be assigned to a new
   * Pod.
   */
  get addressesKnown(): Promise<void> {
    return this.#addressesKnown.promise;
  }

  get hasListedContainers(): boolean {
    return this.#hasAddresses;
  }

  get isGoingDown(): boolean {
    return this.#isGoingDown;
  }

  /** Stops starting new Pods, because the machine is shutting down. */
  goDown(): void {
    this.#isGoingDown = true;
  }

  /**
   * Returns the cluster's Services. Those that every cluster has are presumed while they are missing, because the leader
   * is about to create them, and a Pod keeps its resolver and its variables for life.
   */
  services(): Service[] {
    const { kubelet, services } = this.#parts;
    const presumed = kubelet.config.presumedServices ?? [];
    if (!this.#isListed) return [...presumed];
    const missing = presumed.filter(
      ({ metadata }) => services.get(metadata.namespace, metadata.name ?? '') === undefined,
    );
    return [...services.list(), ...missing];
  }

  /** Starts reconciling, once the API has been listed or is known not to respond. */
  async start(): Promise<void> {
    const { kubelet, stored, services, staticPods } = this.#parts;
    kubelet.engine = await kubelet.runtime.info();
    kubelet.podNotes = await kubelet.volumes.readNotes();
    const listed = Promise.all([stored.synced(), services.synced()]).then(() => (this.#isListed = true));
    await Promise.race([listed, pause(kubelet.clock, API_WAIT_MS)]);
    if (this.#stopped) return;
    this.#unsubscribe = kubelet.runtime.onEvent(({ type }) => {
      // Start events are ignored, because the kubelet starts containers itself. Other events are batched into one
      // reconciliation.
      if (type !== 'containerStarted') this.#loop.soon(HINT_MS);
    });
    this.#loop.start(Infinity);
    staticPods.start();
    await listed;
    if (this.#stopped) return;
    staticPods.mirrorChanged();
    stored.onChange((type, pod) => this.#changed(type, pod));
    this.reconcile();
    void this.#prove();
  }

  stop(): void {
    this.#stopped = true;
    this.#loop.stop();
    this.#unsubscribe?.();
  }

  /** Gives a Pod no new worker until `release`. */
  hold(podUid: string): void {
    this.#held.add(podUid);
  }

  /**
   * Starts a held Pod, of which the runtime has nothing. It is not left to a reconciliation, whose listing may be from
   * before the Pod's containers were removed.
   */
  release(podUid: string): void {
    const { kubelet, workers } = this.#parts;
    const pod = this.#ownPods().find(({ metadata }) => metadata.uid === podUid);
    if (!this.#held.delete(podUid) || pod === undefined || workers.has(podUid)) return;
    this.#adopt(pod, { takenAtMs: kubelet.clock.monotonicMs(), sandboxes: [], containers: [] });
  }

  /** Called when a Pod's worker has finished, since a replacement Pod may be waiting for it. */
  gone(worker: PodWorker): void {
    const { metadata, status } = worker.pod;
    if (metadata.deletionTimestamp !== undefined && status) this.#finalStatuses.set(worker.uid, { status });
    if (isStaticPod(worker.pod) || this.#waiting.size > 0) this.reconcile();
  }

  /**
   * Schedules a full reconciliation, which starts workers for new Pods, updates the others, and removes what belongs to
   * no Pod.
   */
  reconcile(): void {
    this.#loop.soon(this.#isLooking ? HINT_MS : 0);
  }

  #ownPods(): Pod[] {
    const { staticPods, stored } = this.#parts;
    return [...staticPods.list(), ...(this.#isListed ? stored.list().filter((pod) => !isMirrorPod(pod)) : [])];
  }

  /** Handles a change of a Pod in the API. */
  #changed(type: string, pod: Pod): void {
    const { kubelet, workers, staticPods } = this.#parts;
    const { uid = '', namespace = '', name = '' } = pod.metadata;
    if (isMirrorPod(pod)) {
      staticPods.mirrorChanged();
      const worker = type === 'ADDED' ? workers.named(namespace, name) : undefined;
      if (worker) kubelet.statusWriter.write(worker.pod);
      return;
    }
    const worker = workers.get(uid);
    if (worker && type !== 'DELETED') kubelet.metrics.pod('update', () => worker.update(pod));
    else this.reconcile();
  }

  async #reconcileOnce(): Promise<void> {
    const { kubelet, workers, orphanCleaner } = this.#parts;
    const seen = await kubelet.runtimeView();
    if (this.#stopped) return;
    kubelet.logLinks.looked(seen);
    this.#keepAddresses(seen);
    const own = this.#ownPods();
    const uids = new Set(own.map(({ metadata }) => metadata.uid ?? ''));
    this.#updateWorkers(own, { seen, others: findLingeringPods(seen, uids, workers) });
    for (const uid of this.#waiting) if (!uids.has(uid) || workers.has(uid)) this.#waiting.delete(uid);
    for (const uid of this.#finalStatuses.keys()) if (!uids.has(uid)) this.#finalStatuses.delete(uid);
    for (const worker of workers.values()) {
      if (uids.has(worker.uid)) continue;
      // The Pod is missing from the API (force-deleted or moved). That is trusted only after a confirmed list.
      worker.observe(runtimeListingOfPod(seen, worker.uid));
      if (this.#isProven && !worker.isGone) worker.end();
    }
    if (this.#isProven) orphanCleaner.sweep(seen, own, () => void (this.#waiting.size > 0 && this.reconcile()));
  }

  /** Reserves the addresses of all running sandboxes, adopted or not, before any new Pod is given one. */
  #keepAddresses(seen: ContainerRuntimeListing): void {
    if (this.#hasAddresses) return;
    for (const { podUid, ip, state } of seen.sandboxes)
      if (ip !== undefined && state === 'ready') this.#parts.kubelet.ipAllocator.adopt(podUid, ip);
    this.#hasAddresses = true;
    this.#addressesKnown.resolve();
  }

  #updateWorkers(
    own: readonly Pod[],
    { seen, others }: { seen: ContainerRuntimeListing; others: LingeringPods },
  ): void {
    const { kubelet, workers } = this.#parts;
    for (const pod of own) {
      const uid = pod.metadata.uid ?? '';
      const worker = workers.get(uid);
      const part = runtimeListingOfPod(seen, uid);
      if (worker) kubelet.metrics.pod('sync', () => worker.observe(part));
      // A Pod that already has a sandbox is adopted, even if a deleted Pod that it replaces is still running.
      else if (part.sandboxes.length > 0 || !this.#hasPredecessor(pod, others))
        this.#adopt({ ...pod, ...this.#newerStatusOf(pod) }, part);
    }
  }

  #newerStatusOf(pod: Pod): Pick<Pod, 'status'> | undefined {
    if (isStaticPod(pod)) return statusOf(this.#parts.staticPods.mirrorOf(pod));
    // A restore may bring back a Pod with its uid, and without its deletion.
    return pod.metadata.deletionTimestamp === undefined ? undefined : this.#finalStatuses.get(pod.metadata.uid ?? '');
  }

  #hasPredecessor(pod: Pod, others: LingeringPods): boolean {
    const { kubelet, workers } = this.#parts;
    if (isStaticPod(pod)) return workers.hasFormerFile(pod);
    const reason = lingeringPodWaitReason(pod, others);
    if (reason === undefined) return false;
    const { uid = '' } = pod.metadata;
    if (!this.#waiting.has(uid))
      kubelet.events.record(
        { ...pod, apiVersion: 'v1', kind: 'Pod' },
        { type: 'Normal', reason: 'WaitingForPredecessor', message: `Begins later: ${reason}` },
      );
    this.#waiting.add(uid);
    return true;
  }

  /** Adopts a Pod. It is not awaited, because one Pod whose volumes hang must not block the others. */
  #adopt(pod: Pod, seen: ContainerRuntimeListing): void {
    if (this.#isGoingDown || this.#held.has(pod.metadata.uid ?? '')) return;
    const { kubelet, workers, starts } = this.#parts;
    const { uid = '', name, deletionTimestamp } = pod.metadata;
    if (isPodTerminal(pod) && seen.sandboxes.length === 0 && deletionTimestamp === undefined) return;
    const worker = new PodWorker(kubelet, pod, seen);
    workers.set(uid, worker);
    if (seen.sandboxes.length > 0)
      kubelet.log.info('adopted a Pod that was already running', { pod: name, containers: seen.containers.length });
    else starts.begin(uid);
    kubelet.metrics
      .pod('create', () => worker.activate())
      .catch((error: unknown) =>
        kubelet.log.error(
          'failed to start managing a Pod assigned to this node',
          { pod: name, error: errorMessageOf(error) },
          POD_FAILED,
        ),
      );
  }

  /** Confirms the list of this node's Pods. A list without a resourceVersion is linearizable. */
  async #prove(): Promise<void> {
    const { kubelet, stored, staticPods } = this.#parts;
    while (!this.#isProven && !this.#stopped) {
      try {
        await kubelet.client.list(PODS, { fieldSelector: `spec.nodeName=${kubelet.config.nodeName}`, limit: 1 });
        await stored.synced();
        await staticPods.read;
        this.#isProven = true;
      } catch (error) {
        kubelet.log.debug("failed to get an up-to-date list of this node's Pods; retrying", {
          error: errorMessageOf(error),
        });
        await pause(kubelet.clock, RESYNC_RETRY_MS);
      }
    }
    if (!this.#stopped) this.reconcile();
  }
}
