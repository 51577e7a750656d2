/**
 * The kubelet, which manages the Pods of one node from binding to final deletion.
 * Owns: the kubelet's components and their wiring; the Node object and its Lease; the streams into this node's
 * containers.
 * Imports: base, ports, api, actors, client, wire's streams. Never: a container engine, the store.
 * Read next: pod-sync.ts (which Pods run here), pod/pod-worker.ts (the lifecycle of one Pod), serving.ts (requests to
 * this node).
 */
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Dataplane } from '#src/base/ports/dataplane.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Plugins } from '#src/base/ports/plugins.ts';
import type { Prober } from '#src/base/ports/prober.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { ContainerLogs, Runtime } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { createServerCache, type NodeCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { createEventRecorder } from '#src/client/event-recorder.ts';
import type { Informer } from '#src/client/informer.ts';
import { createEngineOutagePodFencer, type EngineOutagePodFencer } from './abandonment.ts';
import { createPodIpAllocator } from './addresses.ts';
import { createPodAdmission } from './admission.ts';
import { createPodReferenceReader } from './api-objects.ts';
import type { KubeletConfig } from './config.ts';
import { withVolumeMetrics } from './counted-volumes.ts';
import { createKubeletCsiManager, type KubeletCsiManager } from './csi/csi.ts';
import { createDevicePlugins, type DevicePlugins } from './device-plugins/device-plugins.ts';
import { createDraDeviceDrivers, type DraDeviceDrivers } from './devices.ts';
import { createEvictor, type Evictor } from './eviction/evictor.ts';
import type { KubeletMetricsReporter } from './metric-values.ts';
import { type ClusterImageDistributor, createClusterImageDistributor } from './images.ts';
import { OrphanedPodCleaner } from './leftovers.ts';
import { createContainerLogLinks } from './log-links.ts';
import { withRuntimeMetrics } from './metrics/counted-runtime.ts';
import { createKubeletMetrics, type KubeletMetrics } from './metrics/kubelet-metrics.ts';
import { createPodStartTimer, type PodStartTimer } from './metrics/pod-starts.ts';
import { pluginOfPodVolume } from './metrics/volume-plugin.ts';
import { createNodeImageList, type NodeImageList } from './node-images.ts';
import { createNodeObjectUpdater, type NodeObjectUpdater } from './node-object.ts';
import type { KubeletDependencies } from './parts.ts';
import { PodPowerSwitch } from './pod-power.ts';
import { PodSync } from './pod-sync.ts';
import type { PodWorkerView } from './pod/resize.ts';
import { listRuntimeState } from './runtime-view.ts';
import { serveKubelet } from './serving.ts';
import { coalesceCalls } from './shared-call.ts';
import { shutDownPodsGracefully } from './shutdown.ts';
import { createConcurrentStartLimiter } from './start-limit.ts';
import { createStaticPods, isStaticPod, type StaticPods } from './static-pods.ts';
import { createPodStatusWriter, type PodStatusWriter } from './status-writer.ts';
import {
  createSelfTestContainer,
  type SelfTestContainer,
  type SelfTestContainerOutcome,
  type SelfTestContainerRequest,
} from './test-container.ts';
import { createVolumeRemover, type VolumeRemover } from './volumes/claims.ts';
import { createPerNodeHostPaths } from './volumes/node-host-folders.ts';
import { createBackupAgentVolumeMounts } from './volumes/exposed-volumes.ts';
import { PodWorkers } from './workers.ts';

const NOT_STARTED: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'No Pod starts on this node.',
  remedy: 'Remove the cause and restart the node.',
  blocks: 'new-pods',
  afterMs: 0,
  expiresMs: Infinity,
};

export type { KubeletConfig } from './config.ts';

export interface Kubelet {
  readonly images: ClusterImageDistributor;
  /** The metrics that the kubelet serves at /metrics. */
  readonly metrics: Metrics;
  /** The values of all of the kubelet's metrics pages, without the text format. */
  readonly metricsReporter: KubeletMetricsReporter;
  readonly power: PodPowerSwitch;
  start(): void;
  /** Returns true if the Node object in the API is Ready. */
  isReady(): boolean;
  /** Sets the port of the kubelet's own HTTP server (apiserver/kubelet), which the Node advertises. */
  servedAt(port: number): void;
  /** Writes the Node object now, since the node's problems have changed. */
  problemsChanged(): void;
  runTestContainer: SelfTestContainer['run'];
  listActors(): PodWorkerView[];
  /** Lets the running containers of a Pod restart at once after their next exit, which an injected fault will cause. */
  resetBackoff(podUid: string): void;
  /** Starts a Pod over as a restart of its machine would: in a new sandbox, and from its first init container. */
  rebootPod(podUid: string): Promise<void>;
  /** The paths of a Pod's volumes on this node, by their names in the Pod. */
  volumePathsOf(podUid: string): ReadonlyMap<string, string>;
  /**
   * Terminates the Pods because the machine is shutting down, so that traffic, Pods and volumes move to other nodes
   * (shutdown.ts). Takes up to `POD_SHUTDOWN_TOTAL_MS_MAX`.
   */
  endPods(): Promise<void>;
  /**
   * Extends the Lease when only this process is about to stop, so that the node has the full grace period to return.
   */
  extendLease(): Promise<void>;
  /** Stops the kubelet. Containers keep running. */
  stop(): void;
  /** Stops the kubelet and removes every container of this node, for when the operator takes the cluster down. */
  removeContainers(): Promise<void>;
}

export interface KubeletOptions {
  client: Client;
  clock: Clock;
  random: Random;
  log: Log;
  runtime: Runtime;
  volumes: Volumes;
  prober: Prober;
  dataplane: Dataplane;
  peers: Peers;
  config: KubeletConfig;
  /** The plug-ins of this machine; absent if there are no volume drivers here. */
  plugins?: Plugins | undefined;
  /** The links to the containers' log files; absent if the logs are read only through the API. */
  containerLogs?: ContainerLogs | undefined;
  /** The node's shared informer cache; if absent, the kubelet creates its own. */
  cache?: NodeCache;
}

export function createKubelet(options: KubeletOptions): Kubelet {
  return new NodeKubelet(options);
}

/**
 * The kubelet's implementation. The constructor creates each component once, in order. A component may refer to one
 * that is created later, provided that it does not call it during construction.
 */
class NodeKubelet implements Kubelet {
  readonly #options: KubeletOptions & { cache: NodeCache };
  readonly #workers = new PodWorkers();
  readonly #kubeletMetrics: KubeletMetrics;
  readonly #runtime: Runtime;
  readonly #volumes: Volumes;
  readonly #nodeImages: NodeImageList;
  readonly #starts: PodStartTimer;
  readonly #stored: Informer<Pod>;
  readonly #staticPods: StaticPods;
  readonly #evictor: Evictor;
  readonly #keeper: NodeObjectUpdater;
  readonly #devicePlugins: DevicePlugins | undefined;
  readonly #devices: DraDeviceDrivers;
  readonly #csi: KubeletCsiManager | undefined;
  readonly #volumeRemover: VolumeRemover;
  readonly #parts: KubeletDependencies;
  readonly #orphanCleaner: OrphanedPodCleaner;
  readonly #abandonment: EngineOutagePodFencer;
  readonly #sync: PodSync;
  readonly #services: Informer<Service>;
  readonly #nodes: Informer<Node>;
  readonly #testContainer: SelfTestContainer;
  /** The port of this kubelet's HTTP server; undefined if it is not listening yet. */
  #port: number | undefined;
  readonly images: ClusterImageDistributor;
  readonly metricsReporter: KubeletMetricsReporter;
  readonly power: PodPowerSwitch;

  constructor(given: KubeletOptions) {
    const { cache = createServerCache(given), clock, config, peers, plugins } = given;
    const options = { ...given, cache, log: given.log.scope('kubelet') };
    const { client, log } = options;
    const { nodeName } = config;
    const changed = (): void => this.#keeper.requestUpdate();
    this.#options = options;
    this.#kubeletMetrics = createKubeletMetrics(clock);
    this.#runtime = withRuntimeMetrics(given.runtime, {
      metrics: this.#kubeletMetrics,
      imagesChanged: () => this.#nodeImages.changed(),
    });
    this.#volumes = withVolumeMetrics(given.volumes, {
      metrics: this.#kubeletMetrics,
      pluginOf: (podUid, volume) => pluginOfPodVolume(this.#workers.get(podUid)?.pod, volume),
    });
    this.#nodeImages = createNodeImageList(this.#runtime, clock);
    this.#starts = createPodStartTimer(clock, this.#kubeletMetrics);
    this.#stored = cache.podsOf(nodeName);
    this.#services = cache.shared<Service>('services');
    this.#nodes = cache.shared<Node>('nodes');
    this.#staticPods = this.#createStaticPods();
    this.#volumeRemover = createVolumeRemover({ client, clock, log, cache, directories: this.#volumes, nodeName });
    this.#evictor = this.#createEvictor();
    this.#keeper = this.#createKeeper();
    const pods = (): Pod[] => this.#workers.pods();
    this.#devicePlugins = plugins && createDevicePlugins({ plugins, clock, log, pods, changed });
    this.#devices = createDraDeviceDrivers({ plugins, client, log, nodeName, devicePlugins: this.#devicePlugins });
    this.#csi = plugins && createKubeletCsiManager({ ...options, plugins, nodeName, devices: this.#devices, changed });
    this.images = createClusterImageDistributor({
      peers,
      runtime: this.#runtime,
      clock,
      log,
      client,
      onInstalled: (image) => {
        for (const worker of this.#workers.all()) worker.imageLoaded(image);
      },
    });
    this.#testContainer = createSelfTestContainer({
      kubelet: () => this.#parts,
      runtime: given.runtime,
      services: () => this.#sync.services(),
      addressesKnown: () => this.#sync.addressesKnown,
    });
    this.#parts = this.#createParts();
    this.#orphanCleaner = new OrphanedPodCleaner(this.#parts, this.#workers);
    this.#abandonment = createEngineOutagePodFencer({
      kubelet: this.#parts,
      workers: this.#workers,
      stored: () => this.#stored.list(),
      hasListed: () => this.#sync.hasListedContainers,
    });
    this.#sync = new PodSync({
      kubelet: this.#parts,
      workers: this.#workers,
      stored: this.#stored,
      services: this.#services,
      staticPods: this.#staticPods,
      starts: this.#starts,
      orphanCleaner: this.#orphanCleaner,
    });
    this.power = new PodPowerSwitch({ workers: this.#workers, sync: this.#sync, kubelet: this.#parts });
    this.#workers.onGone((worker) => {
      this.#starts.forget(worker.uid);
      this.#kubeletMetrics.keepPods(this.#workers.pods());
      this.#sync.gone(worker);
    });
    this.metricsReporter = serveKubelet({
      kubelet: this.#parts,
      peers,
      workers: this.#workers,
      port: () => this.#port,
    });
  }

  #createStaticPods(): StaticPods {
    const { client, clock, log, config } = this.#options;
    return createStaticPods({
      client,
      clock,
      log,
      nodeName: config.nodeName,
      files: config.staticPods,
      stored: () => this.#stored.list(),
      changed: () => this.#sync.reconcile(),
    });
  }

  #createEvictor(): Evictor {
    const { clock, log, peers, config } = this.#options;
    return createEvictor({
      clock,
      log,
      runtime: this.#runtime,
      volumes: this.#volumes,
      peers,
      bootId: config.system.bootId,
      measureFreeResources: config.measureFreeResources,
      podsCgroup: config.podsCgroup,
      workers: () => this.#workers.all(),
      changed: () => this.#keeper.requestUpdate(),
      evicted: (signal) => this.#kubeletMetrics.evicted(signal),
    });
  }

  #createKeeper(): NodeObjectUpdater {
    const { client, clock, log, config } = this.#options;
    return createNodeObjectUpdater({
      client,
      clock,
      log,
      runtime: this.#runtime,
      config,
      pressures: () => this.#evictor.pressures(),
      isGoingDown: () => this.#sync.isGoingDown,
      pluginResources: () => this.#devicePlugins?.resources(),
      volumesInUse: () => (this.#csi === undefined ? [] : this.#csi.inUse()),
      hasReplicatedVolumes: () =>
        this.#csi?.mounts().some(({ driver }) => driver === REPLICATED_VOLUME_DRIVER) === true,
      engineChecked: (isUp) => this.#abandonment.engineChecked(isUp),
      images: this.#nodeImages,
      port: () => this.#port,
    });
  }

  /** A static Pod's status is reported through its mirror Pod. */
  #createStatusWriter(): PodStatusWriter {
    const writer = createPodStatusWriter(this.#options);
    return {
      ...writer,
      write: (pod, isRestart) => {
        this.#starts.observe(pod);
        const mirror = isStaticPod(pod) ? this.#staticPods.mirrorOf(pod) : pod;
        if (mirror) writer.write({ ...pod, metadata: mirror.metadata }, isRestart);
      },
    };
  }

  /** Creates the dependencies that each Pod's worker uses. */
  #createParts(): KubeletDependencies {
    const { client, clock, log, config, random, dataplane, prober, containerLogs, plugins } = this.#options;
    const runtime = this.#runtime;
    const volumes = this.#volumes;
    const metrics = this.#kubeletMetrics;
    const workers = this.#workers;
    const csi = this.#csi;
    const objects = createPodReferenceReader({
      client,
      clock,
      services: () => this.#sync.services(),
      isStopped: () => this.#sync.isStopped,
    });
    return {
      client,
      clock,
      log,
      config,
      dataplane,
      prober,
      runtime,
      volumes,
      metrics,
      csi,
      ...objects,
      podNotes: new Map(),
      devices: this.#devices,
      devicePlugins: this.#devicePlugins,
      engine: { idScheme: 'containerd', containers: 'isolated' },
      runtimeView: coalesceCalls(() =>
        metrics.relist(() => listRuntimeState(runtime, clock, this.#testContainer.isHidden)),
      ),
      events: createEventRecorder({ client, clock, log, random, component: 'kubelet', host: config.nodeName }),
      ipAllocator: createPodIpAllocator(config.podCidr),
      statusWriter: this.#createStatusWriter(),
      hostPaths: createPerNodeHostPaths({
        pathOf: (path) => containerLogs?.ownPath(path) ?? csi?.ownPath(path) ?? path,
        volumes,
        log,
      }),
      shownVolumes: createBackupAgentVolumeMounts({
        folder: plugins?.folder,
        log,
        pods: () => workers.pods(),
        references: (namespace) => objects.references(namespace, { isLocal: true }),
      }),
      logLinks: createContainerLogLinks({ logs: containerLogs, clock }),
      limitStarts: createConcurrentStartLimiter(clock),
      beforeContainerStart: new Map(),
      keptDown: new Map(),
      images: this.images,
      workers,
      admit: createPodAdmission({
        client,
        clock,
        config,
        cachedNode: () => this.#nodes.get(undefined, config.nodeName),
        pressures: () => this.#evictor.pressures(),
        admitted: () => workers.admitted(),
        makeRoom: (pod, node) => workers.makeRoom(pod, node),
      }),
    };
  }

  get metrics(): Metrics {
    return this.#kubeletMetrics.own;
  }

  start(): void {
    this.#stored.start();
    this.#services.start();
    this.#nodes.start();
    this.#keeper.start();
    this.#evictor.start();
    this.images.installer?.start();
    this.#volumeRemover.start();
    this.#csi?.start();
    this.#devicePlugins?.start();
    this.#sync
      .start()
      .catch((error: unknown) =>
        this.#options.log.error('the kubelet could not start', { error: errorMessageOf(error) }, NOT_STARTED),
      );
  }

  isReady(): boolean {
    return this.#keeper.isReady();
  }

  problemsChanged(): void {
    this.#keeper.requestUpdate();
  }

  runTestContainer(request: SelfTestContainerRequest): Promise<SelfTestContainerOutcome> {
    return this.#testContainer.run(request);
  }

  servedAt(port: number): void {
    this.#port = port;
    this.#keeper.requestUpdate();
  }

  async endPods(): Promise<void> {
    await shutDownPodsGracefully({
      kubelet: this.#parts,
      workers: this.#workers,
      sync: this.#sync,
      keeper: this.#keeper,
    });
  }

  async extendLease(): Promise<void> {
    await this.#keeper.extendLease();
  }

  resetBackoff(podUid: string): void {
    for (const tracked of this.#workers.get(podUid)?.containers ?? [])
      if (tracked.state.value === 'running')
        tracked.state = { ...tracked.state, context: { ...tracked.state.context, backoffMs: 0 } };
  }

  async rebootPod(podUid: string): Promise<void> {
    await this.#workers.get(podUid)?.reboot();
  }

  volumePathsOf(podUid: string): ReadonlyMap<string, string> {
    return this.#workers.get(podUid)?.volumePaths ?? new Map();
  }

  listActors(): PodWorkerView[] {
    return this.#workers.all().map((worker) => worker.view());
  }

  stop(): void {
    this.#sync.stop();
    void this.#testContainer.stop();
    for (const worker of this.#workers.values()) worker.close();
    this.#keeper.stop();
    this.#abandonment.stop();
    this.#evictor.stop();
    this.images.installer?.stop();
    this.#staticPods.stop();
    this.#volumeRemover.stop();
    this.#csi?.stop();
    this.#devicePlugins?.stop();
    this.#options.containerLogs?.stop();
    this.#parts.statusWriter.stop();
    this.#parts.events.stop();
    this.#stored.stop();
    this.#services.stop();
    this.#nodes.stop();
  }

  async removeContainers(): Promise<void> {
    this.stop();
    await this.#testContainer.stop();
    await this.#orphanCleaner.removeAll();
  }
}
