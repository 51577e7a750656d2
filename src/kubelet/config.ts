/** The settings of a kubelet. */
import type { Service } from '#src/api/objects/service.ts';
import type { RegistryCredentials } from '#src/base/ports/runtime.ts';
import type { ContainerDefaults } from './spec/security.ts';
import type { PodFile } from './static-pods.ts';
import type { HostRoom } from './stats/disk-meter.ts';
import type { OwnUsage } from './stats/usage.ts';

export interface KubeletConfig {
  clusterId: string;
  nodeName: string;
  podCidr: string;
  /** Another node serves the API; absent: this one does. */
  isAgent?: boolean;
  /** The cluster's IPv6 range, of which each Pod has an address, too; absent: IPv4 only. */
  secondPods?: string | undefined;
  /** The Services that are assumed until the cluster's are listed: static Pods do not wait for that. */
  presumedServices?: readonly Service[];
  /** The address of the node, for status.hostIP. */
  hostIp: string;
  labels: Record<string, string>;
  cpuMillis: number;
  memoryBytes: number;
  /** The part of `cpuMillis` and `memoryBytes` that is not offered to Pods; absent: none. */
  reserved?: { cpuMillis: number; memoryBytes: number } | undefined;
  /** The size of the disk with the Pods' data; 0: unknown. */
  diskBytes?: number;
  podsMax: number;
  /** The defaults of containers; absent: the engine decides. */
  containers?: ContainerDefaults;
  leaseRenewMs: number;
  /** Several nodes of the cluster share this machine, and renew their leases at the same moments. */
  isOneOfMany?: boolean;
  leaseDurationSeconds: number;
  version: string;
  /** e.g. linux, amd64, 6.1.0, Debian GNU/Linux 12 */
  system: { os: string; architecture: string; kernel: string; image: string; machineId: string; bootId: string };
  /** The limitations of this machine, in sentences for a condition. */
  limits: () => Promise<string[]>;
  /** Annotations of the Node object that other nodes read; absent: none. */
  annotations?: (() => Promise<Record<string, string>>) | undefined;
  /** Returns why an agent may not connect to this port of a Pod; undefined if it may. */
  refusalOfDial?: ((place: { namespace: string; pod: string; port: number }) => string | undefined) | undefined;
  /** Returns true if Pods can reach the nodes' own DNS; absent if they can. */
  answersNames?: (() => boolean) | undefined;
  /** The resolver of the Pods, if not at the address of kube-dns; absent: there. */
  nameServer?: (() => string | undefined | Promise<string | undefined>) | undefined;
  /** The free resources of the machine; absent: no Pod is evicted for a shortage. */
  room?: (() => Promise<HostRoom>) | undefined;
  /** Logins in addition to those of a Pod's Secrets; absent: none. */
  logins?: RegistryLogins | undefined;
  /** The files of static Pods, which run whatever the API says; absent if there are none. */
  staticPods?: (() => Promise<PodFile[]>) | undefined;
  /** The node's own resource usage, with or without its containers; absent if it cannot be measured. */
  ownUsage?: (() => OwnUsage) | undefined;
}

/** The ServiceAccount for programs that give logins to one (KEP-4412). */
export interface PullingAccount {
  namespace: string;
  name: string;
  uid: string;
  annotations: Readonly<Record<string, string>>;
  /** Bound to the Pod. */
  token(audience: string): Promise<string>;
}

/** `account`: that of the Pod; undefined if it has none. */
export type RegistryLogins = (
  image: string,
  account?: () => Promise<PullingAccount | undefined>,
) => Promise<RegistryCredentials[]>;

/** The processor time and memory that the node offers to Pods. */
export function allocatableOf({ cpuMillis, memoryBytes, reserved }: KubeletConfig): {
  cpuMillis: number;
  memoryBytes: number;
} {
  return { cpuMillis: cpuMillis - (reserved?.cpuMillis ?? 0), memoryBytes: memoryBytes - (reserved?.memoryBytes ?? 0) };
}
