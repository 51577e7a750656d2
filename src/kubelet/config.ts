/** The settings of a kubelet. */
import type { Service } from '#src/api/objects/service.ts';
import type { PodsCgroup } from '#src/base/ports/pods-cgroup.ts';
import type { RegistryCredentials } from '#src/base/ports/runtime.ts';
import type { ContainerDefaults } from './spec/security.ts';
import type { StaticPodFile } from './static-pods.ts';
import type { HostFreeResources } from './stats/disk-meter.ts';
import type { NodeCpuAndMemoryUsage } from './stats/usage.ts';

export interface KubeletConfig {
  clusterId: string;
  nodeName: string;
  podCidr: string;
  /** True for an agent node, which relies on another node to serve the API; absent for a server node. */
  isAgent?: boolean;
  /** The cluster's IPv6 range, from which each Pod gets a second address; absent for IPv4 only. */
  secondPods?: string | undefined;
  /**
   * The Services that the kubelet assumes to exist until it has listed the real ones, because static Pods start without
   * waiting for that list.
   */
  presumedServices?: readonly Service[];
  /** The address of the node, for status.hostIP. */
  hostIp: string;
  labels: Record<string, string>;
  /** True if a cloud-controller-manager initializes the Node and adds its addresses. */
  hasCloudProvider?: boolean;
  /** The address at which users reach the node, if they cannot reach `hostIp`. */
  externalIp?: string | undefined;
  cpuMillis: number;
  memoryBytes: number;
  /** The part of `cpuMillis` and `memoryBytes` that is not offered to Pods; by default nothing. */
  reserved?: { cpuMillis: number; memoryBytes: number } | undefined;
  /** The size of the disk with the Pods' data; 0 if unknown. */
  diskBytes?: number;
  podsMax: number;
  /** The default settings for containers; if absent, the engine decides. */
  containers?: ContainerDefaults;
  leaseRenewMs: number;
  /** True if several nodes of the cluster share this machine; they renew their Leases at the same moments. */
  isOneOfMany?: boolean;
  leaseDurationSeconds: number;
  version: string;
  /** The machine's system information, for example linux, amd64, 6.1.0, Debian GNU/Linux 12. */
  system: { os: string; architecture: string; kernel: string; image: string; machineId: string; bootId: string };
  /** Describes the limitations of this machine, one sentence each, for a node condition. */
  limits: () => Promise<string[]>;
  /** Returns annotations for the Node object that other nodes read. */
  annotations?: (() => Promise<Record<string, string>>) | undefined;
  /** Returns the reason why an agent may not connect to this port of a Pod; undefined if it may. */
  refusalOfDial?: ((place: { namespace: string; pod: string; port: number }) => string | undefined) | undefined;
  /** Returns true if Pods can reach the nodes' own DNS server. If this callback is absent, that is assumed. */
  answersNames?: (() => boolean) | undefined;
  /** Returns the Pods' DNS server, if it is not at the address of kube-dns. */
  nameServer?: (() => string | undefined | Promise<string | undefined>) | undefined;
  /** Measures the machine's free resources. If absent, no Pod is evicted for resource pressure. */
  measureFreeResources?: (() => Promise<HostFreeResources>) | undefined;
  /** The cgroup of all Pods. If absent, a shortage is noticed only at the regular check. */
  podsCgroup?: PodsCgroup | undefined;
  /** Provides registry credentials in addition to those in a Pod's Secrets. */
  lookUpCredentials?: RegistryCredentialLookup | undefined;
  /** Reads the files of static Pods, which run regardless of the API; absent if there are none. */
  staticPods?: (() => Promise<StaticPodFile[]>) | undefined;
  /** The node's own resource usage, with or without its containers; absent if it cannot be measured. */
  ownUsage?: (() => NodeCpuAndMemoryUsage) | undefined;
}

/** A Pod's ServiceAccount, as passed to credential providers that issue credentials per account (KEP-4412). */
export interface ImagePullServiceAccount {
  namespace: string;
  name: string;
  uid: string;
  annotations: Readonly<Record<string, string>>;
  /** Requests a token for the ServiceAccount that is bound to the Pod. */
  token(audience: string): Promise<string>;
}

/**
 * Looks up registry credentials for an image. `account` returns the Pod's ServiceAccount, or undefined if it has none.
 */
export type RegistryCredentialLookup = (
  image: string,
  account?: () => Promise<ImagePullServiceAccount | undefined>,
) => Promise<RegistryCredentials[]>;

/** The CPU and memory that the node offers to Pods. */
export function allocatableOf({ cpuMillis, memoryBytes, reserved }: KubeletConfig): {
  cpuMillis: number;
  memoryBytes: number;
} {
  return { cpuMillis: cpuMillis - (reserved?.cpuMillis ?? 0), memoryBytes: memoryBytes - (reserved?.memoryBytes ?? 0) };
}
