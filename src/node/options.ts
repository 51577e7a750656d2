/** The options that a node is built from: its ports, its settings, and facts about its host. */
import type { ControllersSetup } from '#actors/controllers/controllers.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { KontikiError } from '#src/base/errors.ts';
import type { PodsCgroup } from '#src/base/ports/pods-cgroup.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Archives } from '#src/base/ports/volumes.ts';
import type { DiagnosedPeer, DiagnosticFinding } from '#src/cluster/findings.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import type { Replica, ReplicaOptions, ReplicaPlantedBug, ReplicaSettings } from '#src/consensus/replica/replica.ts';
import type { DashboardAssets } from '#src/dashboard/dashboard.ts';
import type { RegistryCredentialLookup } from '#src/kubelet/config.ts';
import type { StaticPodFile } from '#src/kubelet/static-pods.ts';
import type { HostFreeResources } from '#src/kubelet/stats/disk-meter.ts';
import type { NodeCpuAndMemoryUsage } from '#src/kubelet/stats/usage.ts';
import type { BackupFolderDisk } from '#src/backups/places/directory-target.ts';
import type { CompressionCodec } from '#src/backups/format/sealed-files.ts';
import type { SelfTestImage } from '#src/health/container-probe.ts';
import type { ControllerManager, ControllerManagerSetup } from './leader/controller-manager.ts';
import type { NodeConfig } from './settings/config.ts';
import type { StepRecorder } from './step-recorder.ts';
import type { NodeProcessStats } from '#src/health/metrics.ts';

/**
 * Measures CPU time and memory: of the whole machine if the node has it to itself, or of the process if several nodes
 * share it.
 */
export type HostUsage = (options: { isAlone: boolean }) => NodeCpuAndMemoryUsage;

export interface HostInfo {
  cpuMillis: number;
  memoryBytes: number;
  /** The memory limit of this process's cgroup, if it has one. */
  memoryLimitBytes?: number;
  /** The size of the disk that holds the node's data, if known. */
  diskBytes?: number;
  pid: number;
  /** Whether the node runs as the machine's installed service (membership/founding.ts). */
  isInstalled?: boolean;
  /** The full hash of the commit from which this program was built, if known. */
  commit?: string | undefined;
  /** The IPv4 address at which other machines reach this one. Absent if the API's host is already such an address. */
  ip?: string;
  /** The machine's address on the container engine's default bridge (docker0), if it has one. */
  engineIp?: string;
  /** The machine's address in its own network, regardless of the settings, if it has one. */
  outsideIp?: string;
  /**
   * For a node in a container: the only free ports that the user's browser can reach. If absent, it can reach all
   * ports.
   */
  forwardedPorts?: readonly number[] | undefined;
  /**
   * Set if the node runs in a container, into which the user's computer forwards ports: from any of its loopback addresses,
   * or only from 127.0.0.1, as on macOS.
   */
  forwardedFrom?: 'loopback' | 'localhost' | undefined;
  /** The address at which Pods reach the user's computer, if the node runs in a container. */
  computerIp?: string | undefined;
  /** Measures the host's usage for metrics.k8s.io. If absent, the node reports no usage. */
  usage?: HostUsage;
  /** Returns the machine's free memory and disk space. If absent, no Pod is evicted for resource pressure. */
  measureFreeResources?: () => Promise<HostFreeResources>;
  /** The cgroup that holds all Pods of the machine, if this node limits it. */
  podsCgroup?: PodsCgroup | undefined;
  /** Registry credentials from programs on this machine, if any. */
  lookUpCredentials?: RegistryCredentialLookup;
  /**
   * Opens a directory outside the node's data directory, for backups. Its calls must use no thread of this process, since
   * it may hang. Absent if the node has no such access.
   */
  openDirectory?: (path: string) => BackupFolderDisk;
  /** The compression for volume data in backups. If absent, the data is written uncompressed. */
  compression?: CompressionCodec;
  /**
   * Packs and unpacks the files of `local-path` claims for backups. If absent, this node neither backs up nor restores
   * them.
   */
  archives?: Archives;
  /**
   * Finds out which disk a directory is on. `unmounted` is a mount point above the directory at which nothing is
   * mounted.
   */
  placeOf?: (path: string) => Promise<{ isOnDataDisk: boolean; unmounted?: string }>;
  /**
   * Checks this machine and its connectivity to other members, for `kontiki doctor`. If absent, the machine is not
   * checked.
   */
  examine?: (neighbours: readonly DiagnosedPeer[]) => Promise<DiagnosticFinding[]>;
  /** Provides the image for the self-test container. If absent, no such container is run. */
  selfTestImage?: () => Promise<SelfTestImage>;
  /** Returns the files of static Pods, which this node runs regardless of the API. */
  staticPods?: () => Promise<StaticPodFile[]>;
  /** Returns the host's DNS resolvers, from its resolv.conf. */
  resolvers?: () => { nameservers: string[]; searches: string[] };
  /** The port of the kubelet's own HTTP server. If absent, the kubelet has no server. */
  kubeletPort?: number;
  /** The address ranges that the host already routes. */
  routes?: string[];
  /** The files of the dashboard. If absent, this node serves no dashboard. */
  dashboard?: DashboardAssets;
  system?: { os: string; architecture: string; kernel: string; image: string; machineId: string; bootId: string };
}

export interface NodeOptions {
  ports: Ports;
  config: NodeConfig;
  host: HostInfo;
  /**
   * Returns the objects that every cluster starts with. Called when this node becomes leader. Objects that already
   * exist, as `isThere` reports by type and name, may be left out.
   */
  manifests: (isThere?: (head: KubeObject) => Promise<boolean>) => Promise<KubeObject[]> | KubeObject[];
  /** A string that changes whenever a release's manifests change; '' by default. */
  manifestsVersion?: string;
  /** Returns the CustomResourceDefinitions that a cluster gets when it joins a federation. */
  federationKinds?: () => Promise<KubeObject[]>;
  /** Returns the description for `kubectl explain`. The field '' means the type itself. */
  describe?: (typeName: string, field: string) => string | undefined;
  /** Called when this node cannot continue, because its disk failed or its state is corrupt. */
  onFatal: (fault: KontikiError) => void;
  /** Test-only: planted bugs for the simulator. */
  mutations?: ReadonlySet<ReplicaPlantedBug>;
  walSegmentBytes?: number;
  /** Notes that a branch was taken, for the simulator's coverage. */
  mark?: ((mark: string) => void) | undefined;
  /** Returns the process statistics for /metrics. */
  processFacts?: (() => NodeProcessStats) | undefined;
  /** Settings that differ from the replica's defaults; the simulator takes snapshots early. */
  replica?: Partial<ReplicaSettings>;
  /** Overrides of the current Raft rules, for experiments (docs/own-protocol.md). */
  rules?: Partial<RaftRules> | undefined;
  /** Replacement state machines, for experiments. They apply to controllers in the node's own thread. */
  controllers?: Pick<ControllersSetup, 'machines' | 'onRefusal'> | undefined;
  /** For simulated experiments: builds the replica, in order to observe it or to put another protocol in its place. */
  createReplica?: ((options: ReplicaOptions) => Promise<Replica>) | undefined;
  /** For simulated experiments: builds the controllers and the scheduler, with weaker guarantees or on another member. */
  createControllerManager?: ((setup: ControllerManagerSetup) => ControllerManager) | undefined;
  /** For experiments that draw the way of a Pod as a waterfall. */
  steps?: StepRecorder | undefined;
  /** For experiments: the most members that vote, in place of the odd number up to five. */
  votersMax?: number | undefined;
  /** For experiments: the server with which an agent begins, in place of the first that answers. */
  firstServer?: string | undefined;
  /** For experiments: a leader with a slow disk or slow links keeps the leadership. */
  keepsSlowLeader?: boolean;
}
