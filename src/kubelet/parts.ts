/** The kubelet's components that Pod workers depend on. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { RuntimeClass } from '#src/api/objects/policy.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Dataplane } from '#src/base/ports/dataplane.ts';
import type { Prober } from '#src/base/ports/prober.ts';
import type { Runtime, RuntimeInfo } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import type { Client } from '#src/client/client.ts';
import type { EventRecorder } from '#src/client/event-recorder.ts';
import type { PodIpAllocator } from './addresses.ts';
import type { PodAdmissionRejection } from './admission-rules.ts';
import type { PodReferenceFreshness } from './api-objects.ts';
import type { KubeletConfig } from './config.ts';
import type { CsiVolumes } from './csi/volumes.ts';
import type { DevicePlugins } from './device-plugins/device-plugins.ts';
import type { DraDeviceDrivers } from './devices.ts';
import type { ClusterImageDistributor } from './images.ts';
import type { ContainerLogLinks } from './log-links.ts';
import type { KubeletMetrics } from './metrics/kubelet-metrics.ts';
import type { ContainerRuntimeListing } from './runtime-view.ts';
import type { PodReferenceLookup } from './spec/environment.ts';
import type { PodWithVolumePaths } from './stats/disk-meter.ts';
import type { PodStatusWriter } from './status-writer.ts';
import type { PerNodeHostPaths } from './volumes/node-host-folders.ts';
import type { BackupAgentVolumeMounts } from './volumes/exposed-volumes.ts';

/** Resources that a container reserves on its node. */
export interface ReservedResources {
  cpuMillis: number;
  memoryBytes: number;
}

/** The Pods of this node, as the worker of one of them sees them (workers.ts). */
export interface NodePodWorkers {
  measured(): PodWithVolumePaths[];
  /** The resources that were granted to the node's other Pods. */
  reservedByOthers(podUid: string): ReservedResources;
  /** Called when a Pod has left this node and nothing of it remains. */
  gone(worker: { readonly uid: string }): void;
}

export interface KubeletDependencies {
  client: Client;
  clock: Clock;
  log: Log;
  runtime: Runtime;
  volumes: Volumes;
  /**
   * The per-Pod stop records that an earlier process of this node has saved, keyed by Pod uid. Each Pod's worker picks
   * up its own record (pod/stop-record.ts).
   */
  podNotes: Map<string, string>;
  prober: Prober;
  metrics: KubeletMetrics;
  dataplane: Dataplane;
  events: EventRecorder;
  ipAllocator: PodIpAllocator;
  statusWriter: PodStatusWriter;
  config: KubeletConfig;
  /** The information that the runtime reported when it first responded. */
  engine: Pick<RuntimeInfo, 'containers' | 'idScheme'>;
  /** The RuntimeClass of this name; undefined if there is none. */
  runtimeClass(name: string): Promise<RuntimeClass | undefined>;
  /** The CSI volumes; absent if there are no drivers here. */
  csi: CsiVolumes | undefined;
  devices: DraDeviceDrivers;
  /** The device plug-ins; absent if there are no plug-ins here. */
  devicePlugins: Pick<DevicePlugins, 'grant'> | undefined;
  hostPaths: PerNodeHostPaths;
  shownVolumes: BackupAgentVolumeMounts;
  logLinks: ContainerLogLinks;
  references(namespace: string, options?: PodReferenceFreshness): PodReferenceLookup;
  /** Runs a sandbox start with limited concurrency, since starts cost CPU time. */
  limitStarts<T>(start: () => Promise<T>): Promise<T>;
  /** By a Pod's uid: what an experiment does between the creation and the start of each container. */
  beforeContainerStart: Map<string, () => Promise<unknown>>;
  /** By a Pod's uid: the end of an injected fault that keeps its containers from starting. */
  keptDown: Map<string, Promise<true>>;
  /** The component that exchanges images with the other nodes. */
  images: ClusterImageDistributor;
  workers: NodePodWorkers;
  /** Lists the sandboxes and containers that the runtime has for this node, as of now or a moment later. */
  runtimeView(): Promise<ContainerRuntimeListing>;
  /** Decides whether the node admits a Pod that it has not started yet; returns undefined if it does. */
  admit: AdmitPod;
}

export interface AdmissionCandidate {
  readonly pod: Pod;
  /** True once the Pod is admitted, so that its resource requests and host ports are reserved. */
  isAdmitted: boolean;
}

export interface PodAdmissionDecision extends PodAdmissionRejection {
  /** True if the rejection is delayed by a back-off: the Pod is not marked Failed yet, and admission is retried. */
  isHeld: boolean;
}

/** Decides whether the node admits a Pod; returns undefined if it does. */
export type AdmitPod = (applicant: AdmissionCandidate) => Promise<PodAdmissionDecision | undefined>;
