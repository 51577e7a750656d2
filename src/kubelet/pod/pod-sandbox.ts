/** Creates, adopts, releases and cleans up the sandbox of one Pod, with its network and volumes. */
import { ipv6AddressFor } from '#src/api/dual-stack.ts';
import { pause } from '#src/base/loop.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { SandboxSpec, SandboxState } from '#src/base/ports/runtime.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { NO_DRA_DEVICES, type DraDevicesByClaim } from '../devices.ts';
import type { KubeletDependencies } from '../parts.ts';
import { lostSandboxes, type ContainerRuntimeListing } from '../runtime-view.ts';
import { findUnsupportedPodField } from '../spec/refused-fields.ts';
import { requiredVolumeNames } from '../spec/resolve.ts';
import { isStaticPod } from '../static-pods.ts';
import { createPodTokens, type PodTokens } from '../volumes/tokens.ts';
import { type PodWorkerContext, runtimeLabelsOfPod } from './pod-worker-context.ts';
import { ensurePodImage } from '../pull.ts';
import { fallsBackToHostDns } from '../spec/dns.ts';
import { buildSandboxSpec } from '../spec/sandbox-spec.ts';
import { mountVolumes, type MountedVolumes, type VolumeSources } from '../volumes/volumes.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NOT_ADOPTED: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'The affected Pod may lack a volume, a device or its network.',
  remedy: 'Delete the Pod if it does not work.',
  afterMs: 0,
  expiresMs: 120_000,
  needsLeader: true,
};

const TOKEN_STALE: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'The affected Pod loses access to the API when its token expires.',
  afterMs: 30_000,
  expiresMs: 120_000,
  needsLeader: true,
};

const VOLUME_REFRESH_MS = 20_000;
/** If the engine fails to stop a sandbox, the stop is retried at this interval, not on every check. */
const RETIRE_RETRY_MS = 10_000;
/**
 * The retry interval for connecting the network of an adopted Pod. A container that an earlier process of this node
 * started may still be waiting for its network, which it does for ten minutes at most.
 */
const CONNECT_RETRY_MS = 1000;
const CONNECT_MS_MAX = 600_000;
/**
 * The delay before a finished Pod's network is removed, because its last packets may still be in flight. Kubernetes has
 * a similar delay, for other reasons.
 */
const LAST_SENT_MS = 500;

export class PodSandbox {
  readonly #kubelet: KubeletDependencies;
  readonly #pod: PodWorkerContext;
  #state: SandboxState | undefined;
  /**
   * The Pod's lost sandboxes. Their exited containers are kept for their logs (`kubectl logs --previous`) until the
   * current sandbox is lost too.
   */
  #earlier: { id: string; isOver: boolean }[];
  #madeAtMs = -Infinity;
  #retiredAtMs = -Infinity;
  #timer: Timer | undefined;
  #mounted: MountedVolumes = { paths: new Map(), written: new Map() };
  #devices: DraDevicesByClaim = NO_DRA_DEVICES;
  readonly #tokens: PodTokens;
  readonly #ended = new AbortController();

  /**
   * Creates the manager of one Pod's sandbox. `listing` holds the Pod's sandboxes and containers as the runtime lists
   * them.
   */
  constructor(kubelet: KubeletDependencies, pod: PodWorkerContext, listing: ContainerRuntimeListing) {
    this.#kubelet = kubelet;
    this.#pod = pod;
    const [newest, ...others] = listing.sandboxes.toSorted(
      (a, b) => b.attempt - a.attempt || b.createdAtMs - a.createdAtMs,
    );
    this.#state = newest;
    this.#earlier = [...others, ...lostSandboxes(listing)].map(({ id }) => ({ id, isOver: false }));
    this.#tokens = createPodTokens({
      client: kubelet.client,
      clock: kubelet.clock,
      onFailure: (error) =>
        kubelet.log.warn(
          'failed to renew the ServiceAccount token of a Pod; retrying',
          { pod: pod.pod.metadata.name, error },
          TOKEN_STALE,
        ),
    });
  }

  get state(): SandboxState | undefined {
    return this.#state;
  }

  get isReady(): boolean {
    return this.#state?.state === 'ready';
  }

  /** True if the engine did not confirm that the sandbox stopped when the Pod finished, and it is time to retry. */
  get isLeft(): boolean {
    const sinceMs = this.#kubelet.clock.monotonicMs() - this.#retiredAtMs;
    return this.isReady && sinceMs >= RETIRE_RETRY_MS && sinceMs < Infinity;
  }

  /** When the sandbox was created, in monotonic ms. Runtime listings that began earlier may not include it. */
  get madeAtMs(): number {
    return this.#madeAtMs;
  }

  /** The path of each volume on this host. */
  get volumes(): Map<string, string> {
    return this.#mounted.paths;
  }

  /**
   * The Pod's devices. After a restart of the node their driver may register only after the Pod is adopted, so they are
   * requested again if necessary.
   */
  async devices(): Promise<DraDevicesByClaim> {
    if (this.#devices === NO_DRA_DEVICES) this.#devices = await this.#kubelet.devices.prepare(this.#pod.pod);
    return this.#devices;
  }

  /** Takes over a sandbox that kept running from an earlier process of this node. */
  async adopt(): Promise<void> {
    const { ipAllocator, log } = this.#kubelet;
    if (this.#state?.ip !== undefined) ipAllocator.adopt(this.#pod.uid, this.#state.ip);
    // Each step runs even if the others fail: the network can be connected without the API, and failed volume mounts
    // are retried later.
    for (const part of [
      () => this.#makeFolder(),
      () => this.#mountEach({ anew: true, isRunning: true }),
      () => this.#attachOrRetry(),
      () => this.devices(),
      () => this.#endEarlier(),
    ]) {
      try {
        await part();
      } catch (error) {
        // The Pod has exited since the engine listed it. The next listing shows that, and it starts anew.
        if (isKontikiError(error, 'DATAPLANE_POD_GONE')) continue;
        const { name } = this.#pod.pod.metadata;
        const what = 'network, volumes or devices after a node restart';
        log.warn(`failed to restore a running Pod's ${what}; the Pod keeps running`, {
          pod: name,
          error: errorMessageOf(error),
        });
        log.problems.failed(
          NOT_ADOPTED,
          `failed to restore the ${what} for Pod ${name}: ${errorMessageOf(error)}`,
          this.#pod.uid,
        );
      }
    }
  }

  #makeFolder(): Promise<void> {
    return this.#kubelet.volumes.makePodFolder({ podUid: this.#pod.uid, isStatic: isStaticPod(this.#pod.pod) });
  }

  /**
   * Mounts the volumes, and returns a message for each that failed. With `anew`, their sources (such as ConfigMaps and
   * Secrets) are reread from the API and the files are always rewritten; otherwise this node's local state is used.
   */
  async #mount(options: { anew: boolean; isRunning?: boolean; notOlderThan?: string | undefined }): Promise<string[]> {
    const { anew, isRunning = false, notOlderThan } = options;
    const side = this.#pod;
    const { pod } = side;
    const event = side.reports.event.bind(side.reports);
    const references = side.reports.references({ isLocal: !anew, notOlderThan });
    const from: VolumeSources = {
      facts: side.reports.facts(),
      references,
      getImage: (image, policy) => ensurePodImage(this.#kubelet, { pod, image, policy, references, event }),
      tokens: this.#tokens,
      csi: this.#kubelet.csi,
      folders: this.#kubelet.hostPaths,
      neighbours: () => this.#kubelet.workers.measured(),
      client: this.#kubelet.client,
      nowMs: () => this.#kubelet.clock.wallMs(),
      isRunning,
      podEnded: this.#ended.signal,
    };
    const { failures, ...mounted } = await mountVolumes(
      this.#kubelet.volumes,
      side.pod,
      from,
      anew ? undefined : this.#mounted,
    );
    this.#mounted = mounted;
    await this.#kubelet.shownVolumes.show(side.pod, mounted.paths);
    return failures;
  }

  /** Mounts the volumes of a running Pod. A broken volume is reported, and is no reason to terminate the Pod. */
  async #mountEach(options: { anew: boolean; isRunning?: boolean }): Promise<void> {
    for (const failure of await this.#mount(options)) this.#pod.reports.event('Warning', 'FailedMount', failure);
  }

  /** True if a volume could not be mounted for a Pod that has its sandbox. */
  get lacksVolumes(): boolean {
    return [...requiredVolumeNames(this.#pod.pod)].some((name) => !this.#mounted.paths.has(name));
  }

  /**
   * Remounts volumes that have lost their mounts. Those that cannot be mounted again are reported, and are missing from
   * `volumes`.
   */
  async mountAgain(names: readonly string[]): Promise<void> {
    for (const name of names) this.#mounted.paths.delete(name);
    await this.#mountEach({ anew: false });
  }

  /**
   * Refreshes the volumes periodically, because ConfigMaps, Secrets and the like change while the Pod runs, and a
   * failed mount may now succeed.
   */
  refreshVolumes(): void {
    const { clock, log } = this.#kubelet;
    if ((this.#pod.pod.spec?.volumes ?? []).length === 0) return;
    this.#timer?.cancel();
    this.#timer = clock.after(VOLUME_REFRESH_MS, () =>
      this.#pod.tasks.run(async () => {
        try {
          if (['initializing', 'running'].includes(this.#pod.phase)) await this.#mountEach({ anew: false });
        } catch (error) {
          log.debug('failed to refresh the volumes of a Pod', {
            pod: this.#pod.pod.metadata.name,
            error: errorMessageOf(error),
          });
        }
        if (!this.#pod.closed) this.refreshVolumes();
      }),
    );
  }

  /** Stops waiting for volumes, now and later, because the Pod will start no more containers. */
  cancelMounts(): void {
    // With a reason, no DOMException and its stack trace are built for every Pod.
    this.#ended.abort('the Pod has ended');
  }

  stop(): void {
    this.#kubelet.log.problems.ended(NOT_ADOPTED, this.#pod.uid);
    this.#timer?.cancel();
  }

  /** Creates the sandbox. Returns false if that failed; the failure has already been reported. */
  async prepare(attempt: number): Promise<boolean> {
    const { runtime, ipAllocator, config } = this.#kubelet;
    const { pod, uid } = this.#pod;
    try {
      await this.#endEarlier();
      const refused = findUnsupportedPodField(pod, this.#kubelet.engine.containers);
      if (refused !== undefined)
        throw new KontikiError(
          refused.startsWith('spec.volumes') ? 'KUBELET_VOLUME' : 'KUBELET_SANDBOX',
          refused,
          'never',
        );
      const podIp = pod.spec?.hostNetwork ? undefined : ipAllocator.take(uid);
      const nameServer = await config.nameServer?.();
      const spec = buildSandboxSpec(pod, {
        attempt,
        podIp,
        secondPods: config.secondPods,
        nodeName: config.nodeName,
        services: this.#pod.reports.references().services(),
        answersNames: config.answersNames?.() ?? true,
        nameServer,
        handler: await this.#handler(),
        labels: runtimeLabelsOfPod(this.#kubelet, this.#pod.pod),
      });
      await this.#makeFolder();
      this.#devices = await this.#kubelet.devices.prepare(pod);
      // A new Pod must see every ConfigMap and Secret that was written before it was created or bound. Revisions count
      // all writes of the store, so any state that has reached the Pod's own revision has them, and the read needs no
      // quorum, which would cost every Pod two round trips on a follower. A later sandbox belongs to a Pod that may be
      // months old. Its revision proves nothing, so those reads are confirmed.
      const isNew = attempt === 0 && this.#earlier.length === 0;
      const [failure] = await this.#mount({
        anew: true,
        notOlderThan: isNew ? pod.metadata.resourceVersion : undefined,
      });
      if (failure !== undefined) throw new KontikiError('KUBELET_VOLUME', failure, 'later');
      const { notes = [], ...state } = await this.#kubelet.limitStarts(() => runtime.runSandbox(spec));
      this.#state = state;
      for (const note of notes) this.#pod.reports.event('Warning', 'Adjusted', note);
      this.#reportHostDns(spec);
      this.#madeAtMs = this.#kubelet.clock.monotonicMs();
      await this.#attach();
      return true;
    } catch (error) {
      if (this.#pod.closed) return false;
      if (isKontikiError(error, 'KUBELET_SYSCTL')) {
        ipAllocator.release(this.#pod.uid);
        this.#pod.ending.reject('SysctlForbidden', errorMessageOf(error));
        return false;
      }
      this.#pod.reports.event('Warning', ...failureOf(error));
      this.#kubelet.log.warn('failed to set up a Pod', {
        pod: pod.metadata.name,
        node: config.nodeName,
        error: errorMessageOf(error),
      });
      if (this.#state) await runtime.removeSandbox(this.#state.id).catch(() => undefined); // If the removal fails, the next cleanup of orphaned sandboxes retries it.
      this.#state = undefined;
      return false;
    }
  }

  /** Records an Event if the Pod gets the machine's resolvers on a node that has a DNS server. */
  #reportHostDns({ dns }: SandboxSpec): void {
    const { answersNames } = this.#kubelet.config;
    if (answersNames === undefined || !fallsBackToHostDns(this.#pod.pod, dns)) return;
    // On a node without root this is expected, and the node's condition KontikiLimited explains it.
    const [type, why] = answersNames()
      ? (['Warning', 'the Service kube-system/kube-dns has no cluster IP'] as const)
      : (['Normal', "Pods on this node do not reach the cluster's DNS server"] as const);
    const message = `The Pod uses the machine's resolvers and cannot resolve Services: ${why}`;
    this.#pod.reports.event(type, 'MissingClusterDNS', message);
  }

  /** The handler that the Pod's RuntimeClass names; '' is the engine's default handler. */
  async #handler(): Promise<string | undefined> {
    const name = this.#pod.pod.spec?.runtimeClassName;
    if (!name) return undefined;
    const found = await this.#kubelet.runtimeClass(name);
    if (found) return found.handler;
    throw new KontikiError(
      'KUBELET_SANDBOX',
      `failed to get sandbox runtime: runtimeclass.node.k8s.io "${name}" not found`,
      'later',
    );
  }

  /**
   * Connects the network. Without a namespace path there is nothing to connect yet; the container that owns the network
   * is connected when it starts.
   */
  async #attach(): Promise<void> {
    if (this.#state?.netnsPath !== undefined) await this.connect(this.#state.netnsPath);
  }

  async #attachOrRetry(): Promise<void> {
    try {
      await this.#attach();
    } catch (error) {
      this.#connectLater(this.#kubelet.clock.monotonicMs() + CONNECT_MS_MAX);
      throw error;
    }
  }

  #connectLater(endMs: number): void {
    const { clock, log } = this.#kubelet;
    clock.after(CONNECT_RETRY_MS, () =>
      this.#pod.tasks.run(async () => {
        if (this.#pod.closed || !this.isReady || clock.monotonicMs() > endMs) return;
        try {
          // The network namespace path is looked up again, because another container may have started meanwhile and the
          // old container's pid may have been reused.
          const { sandboxes } = await this.#kubelet.runtimeView();
          const netnsPath = sandboxes.find(({ id }) => id === this.#state?.id)?.netnsPath;
          if (netnsPath !== undefined) await this.connect(netnsPath);
        } catch (error) {
          log.debug('failed to reconnect a running Pod to the network; retrying', {
            pod: this.#pod.pod.metadata.name,
            error: errorMessageOf(error),
          });
          this.#connectLater(endMs);
        }
      }),
    );
  }

  async connect(netnsPath: string): Promise<void> {
    const { ip } = this.#state ?? {};
    if (ip === undefined || this.#pod.pod.spec?.hostNetwork) return;
    const { secondPods } = this.#kubelet.config;
    const ip6 = secondPods === undefined ? {} : { ip6: ipv6AddressFor(secondPods, ip) };
    await this.#kubelet.dataplane.attachPod({ podUid: this.#pod.uid, ip, ...ip6, netnsPath });
  }

  /**
   * Drops the reference to a lost sandbox. The returned function stops what is left of that sandbox, and removes the
   * older lost sandbox.
   */
  forget(): () => Promise<void> {
    const { runtime, dataplane, log } = this.#kubelet;
    const lost = this.#state;
    if (lost === undefined) return () => Promise.resolve();
    const old = this.#earlier;
    this.#state = undefined;
    this.#earlier = [{ id: lost.id, isOver: false }];
    return async () => {
      await dataplane.detachPod(this.#pod.uid).catch(() => undefined); // An error is ignored, because the Pod's network link may already have been removed with its namespace.
      for (const { id } of old)
        await runtime
          .removeSandbox(id)
          .catch((error: unknown) =>
            log.warn('failed to remove a dead Pod sandbox', { sandbox: id, error: errorMessageOf(error) }),
          );
      await this.#endEarlier().catch(() => undefined); // An error is ignored here; the next attempt to create a sandbox reports it.
    };
  }

  /**
   * Stops the Pod's earlier sandboxes and their containers, so that the Pod does not run twice once a new sandbox
   * starts.
   */
  async #endEarlier(): Promise<void> {
    for (const one of this.#earlier) {
      if (one.isOver) continue;
      await this.#kubelet.runtime.stopSandbox(one.id);
      one.isOver = true;
    }
  }

  /**
   * Releases the network of a finished Pod, as in Kubernetes; its address stays in the status as history. Failures are
   * retried: the sandbox by a later check of this Pod, volumes and devices by the sweeps of the kubelet.
   */
  async retire(): Promise<void> {
    const { runtime, dataplane, ipAllocator, clock, log } = this.#kubelet;
    const sandbox = this.#state;
    if (sandbox?.state !== 'ready') return;
    const isFirst = this.#retiredAtMs === -Infinity;
    this.#retiredAtMs = clock.monotonicMs();
    this.#state = { ...sandbox, state: 'notReady' };
    const warn = (message: string, error: unknown): void =>
      log.warn(message, { pod: this.#pod.pod.metadata.name, error: errorMessageOf(error) });
    if (isFirst && sandbox.ip !== undefined) await pause(clock, LAST_SENT_MS);
    // The Pod was cleaned up in the meantime, or is left to the node's next process.
    if (this.#pod.closed) return;
    try {
      await dataplane.detachPod(this.#pod.uid);
      await runtime.stopSandbox(sandbox.id);
    } catch (error) {
      if (isFirst) warn('failed to stop the sandbox of a finished Pod; retrying', error);
      this.#state = sandbox;
      return;
    }
    ipAllocator.release(this.#pod.uid);
    // The volumes are released at once, since another node may want them.
    const volumes = this.#kubelet.csi?.unpublish(this.#pod.uid) ?? Promise.resolve();
    for (const result of await Promise.allSettled([volumes, this.#kubelet.devices.unprepare(this.#pod.uid)]))
      if (result.status === 'rejected')
        warn('failed to release the volumes or devices of a finished Pod', result.reason);
  }

  /** Removes everything that the runtime has of this Pod. */
  async cleanUp(): Promise<void> {
    const { runtime, dataplane, ipAllocator } = this.#kubelet;
    const { uid } = this.#pod;
    const { sandboxes: all, containers } = await this.#kubelet.runtimeView();
    const own = containers.filter((state) => state.podUid === uid);
    await Promise.all(own.map(({ id }) => runtime.removeContainer(id)));
    await dataplane.detachPod(uid);
    for (const sandbox of all.filter((state) => state.podUid === uid)) await runtime.removeSandbox(sandbox.id);
    await this.#kubelet.csi?.unpublish(uid);
    await this.#kubelet.devices.unprepare(uid);
    await this.#kubelet.shownVolumes.hide(uid);
    await this.#kubelet.volumes.remove(uid);
    ipAllocator.release(uid);
  }
}

/** The reason and message of the Event for a failure, in Kubernetes' wording. */
function failureOf(error: unknown): [reason: string, message: string] {
  if (isKontikiError(error, 'KUBELET_VOLUME')) return ['FailedMount', errorMessageOf(error)];
  if (isKontikiError(error, 'KUBELET_DEVICES'))
    return ['FailedPrepareDynamicResources', `Failed to prepare dynamic resources: ${errorMessageOf(error)}`];
  return ['FailedCreatePodSandBox', `Failed to create pod sandbox: ${errorMessageOf(error)}`];
}
