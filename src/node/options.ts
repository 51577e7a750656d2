/** The options that a node is built from: its ports, its settings, and facts about its host. */
import type { ControllersSetup } from '#actors/controllers/controllers.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Fault } from '#src/base/fault.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Archives } from '#src/base/ports/volumes.ts';
import type { Finding, Neighbour } from '#src/cluster/findings.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import type { ReplicaMutation, ReplicaSettings } from '#src/consensus/replica/replica.ts';
import type { PageFiles } from '#src/dashboard/dashboard.ts';
import type { RegistryLogins } from '#src/kubelet/config.ts';
import type { PodFile } from '#src/kubelet/static-pods.ts';
import type { HostRoom } from '#src/kubelet/stats/disk-meter.ts';
import type { OwnUsage } from '#src/kubelet/stats/usage.ts';
import type { Compression } from '#src/backups/volumes.ts';
import type { NodeConfig } from './config.ts';
import type { ProcessFacts } from './metrics.ts';

/** Processor time and memory: of the machine for a node that has it alone, of the program where several share it. */
export type HostUsage = (options: { isAlone: boolean }) => OwnUsage;

export interface HostFacts {
  cpuMillis: number;
  memoryBytes: number;
  /** The limit of this process's control group; absent: it has none. */
  memoryLimitBytes?: number;
  /** The size of the disk with the node's data; absent: unknown. */
  diskBytes?: number;
  pid: number;
  /** The node runs as the machine's installed unit (founding.ts). */
  isInstalled?: boolean;
  /** The full commit from which this program was built; absent: unknown. */
  commit?: string | undefined;
  /** IPv4 of this machine towards the others; absent: the host of the API is one. */
  ip?: string;
  /** The address of the machine towards its own network, whatever the settings say; absent: it has none. */
  engineIp?: string;
  /** The machine's towards its own network, whatever the settings say; absent: it has none. */
  outsideIp?: string;
  /** The only free ports that the user's browser reaches, for a node in a container; absent: it reaches all. */
  forwardedPorts?: readonly number[] | undefined;
  /** Measures the host for metrics.k8s.io; absent: nodes have no numbers. */
  usage?: HostUsage;
  /** The free memory and disk space of the machine; absent: no Pod is evicted for a shortage. */
  room?: () => Promise<HostRoom>;
  /** Logins for registries, from programs of this machine; absent: none. */
  logins?: RegistryLogins;
  /** Opens a directory of the machine outside of the node's own, for scheduled backups; absent: there is none. */
  openDirectory?: (path: string) => Disk;
  /** For the content of volumes in backups; absent: it is written as it is. */
  compression?: Compression;
  /** For the files of `local-path` claims in backups; absent: this node gives and takes none. */
  archives?: Archives;
  /** The disk that a directory is on. `unmounted` is a mount point above it at which nothing is mounted. */
  placeOf?: (path: string) => Promise<{ isOnDataDisk: boolean; unmounted?: string }>;
  /** Examines this machine, and the ways to other members, for `kontiki doctor`; absent: it says nothing of the machine. */
  examine?: (neighbours: readonly Neighbour[]) => Promise<Finding[]>;
  /** Provides the image of the self-test's container; absent: none is run. */
  selfTestImage?: () => Promise<SelfTestImage>;
  /** Files of Pods that this node runs whatever the API says; absent: none. */
  staticPods?: () => Promise<PodFile[]>;
  /** The resolvers of the host, from its resolv.conf; absent: none. */
  resolvers?: () => { nameservers: string[]; searches: string[] };
  /** The port of the kubelet's own HTTP server; absent: it has none. */
  kubeletPort?: number;
  /** Ranges that the host routes already. */
  routes?: string[];
  /** The files of the dashboard; absent: this node has none. */
  dashboard?: PageFiles;
  system?: { os: string; architecture: string; kernel: string; image: string; machineId: string; bootId: string };
}

/** The command takes a host and a port, and exits with 0 if it could connect. Otherwise it prints why not. */
export interface SelfTestImage {
  image: string;
  command: string[];
}

export interface NodeOptions {
  ports: Ports;
  config: NodeConfig;
  host: HostFacts;
  /**
   * The objects that every cluster starts with, requested when this node becomes leader. Objects that exist already, as
   * `isThere` tells by type and name, may be left out.
   */
  manifests: (isThere?: (head: KubeObject) => Promise<boolean>) => Promise<KubeObject[]> | KubeObject[];
  /** A text that changes with the manifests of a release; absent: ''. */
  manifestsVersion?: string;
  /** The definitions of the kinds that a cluster gets by being in a federation; absent: none. */
  federationKinds?: () => Promise<KubeObject[]>;
  /** The texts of `kubectl explain`; field '' is the type itself. */
  describe?: (typeName: string, field: string) => string | undefined;
  /** This node cannot continue: its disk failed, or its state is corrupt. */
  onFatal: (fault: Fault) => void;
  /** Test-only: planted bugs for the simulator. */
  mutations?: ReadonlySet<ReplicaMutation>;
  walSegmentBytes?: number;
  /** Notes that a branch was taken, for the simulator's coverage. */
  mark?: ((mark: string) => void) | undefined;
  /** The facts of the process for /metrics. */
  processFacts?: (() => ProcessFacts) | undefined;
  /** Settings that differ from the replica's defaults; the simulator takes snapshots early. */
  replica?: Partial<ReplicaSettings>;
  /** Changes to today's rules of consensus, for experiments (docs/developers/laboratory.md). */
  rules?: Partial<RaftRules> | undefined;
  /** Replaced lifecycles, for experiments. They apply to controllers in the node's own thread. */
  controllers?: Pick<ControllersSetup, 'machines' | 'onRefusal'> | undefined;
}
