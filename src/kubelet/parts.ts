/** The parts of a kubelet that the workers of Pods use. */
import type { Clock, Log } from '#src/base/ports/clock.ts';
import type { Dataplane } from '#src/base/ports/dataplane.ts';
import type { Prober } from '#src/base/ports/prober.ts';
import type {
  Runtime,
  RuntimeInfo,
  ContainerState,
  SandboxState,
  ContainerLog,
  ContainerLogs,
  RegistryCredentials,
} from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import type { RuntimeClass } from '#src/api/objects/policy.ts';
import type { Client } from '#src/client/client.ts';
import type { EventRecorder } from '#src/client/event-recorder.ts';
import type { CsiVolumes } from './csi/volumes.ts';
import type { DevicePlugins } from './device-plugins/device-plugins.ts';
import type { DeviceDrivers } from './devices.ts';
import type { References } from './spec/environment.ts';
import type { KubeletMetrics } from './metrics/kubelet-metrics.ts';
import type { OwnFolders, ShownVolumes } from './volumes/own-folders.ts';
import type { ImageExchange } from './images.ts';
import type { StatusWriter } from './status-writer.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import { messageOf, assert, Fault } from '#src/base/fault.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { ContainerDefaults } from './spec/security.ts';
import type { PodFile } from './static-pods.ts';
import type { MeasuredPod, OwnUsage, HostRoom } from './stats/usage.ts';
import type { Refusal } from './admission-rules.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const LEFTOVERS: ExpiringProblemKind = {
  part: 'kubelet',
  effect: 'Deleted Pods keep disk space and addresses on this node.',
  afterMs: 30_000,
  expiresMs: 120_000,
};

/** Resources that a container reserves on its node. */
export interface Claimed {
  cpuMillis: number;
  memoryBytes: number;
}

/** The Pods of this node, as the worker of one of them sees them (workers.ts). */
export interface Neighbours {
  measured(): MeasuredPod[];
  /** The resources that the node's other Pods were granted. */
  claimedByOthers(podUid: string): Claimed;
  /** The Pod has left this node, and nothing of it is here any more. */
  gone(worker: { readonly uid: string }): void;
}

export interface KubeletParts {
  client: Client;
  clock: Clock;
  log: Log;
  runtime: Runtime;
  volumes: Volumes;
  prober: Prober;
  metrics: KubeletMetrics;
  dataplane: Dataplane;
  events: EventRecorder;
  addresses: Addresses;
  statusWriter: StatusWriter;
  config: KubeletConfig;
  /** The facts that the runtime reports when it first answers. */
  engine: Pick<RuntimeInfo, 'containers' | 'idScheme'>;
  /** The RuntimeClass of this name; undefined: there is none. */
  runtimeClass(name: string): Promise<RuntimeClass | undefined>;
  /** The volumes of CSI drivers; absent: there are no drivers here. */
  csi: CsiVolumes | undefined;
  devices: DeviceDrivers;
  /** The devices of plug-ins; absent: there are no plug-ins here. */
  devicePlugins: Pick<DevicePlugins, 'grant'> | undefined;
  folders: OwnFolders;
  shownVolumes: ShownVolumes;
  logLinks: LogLinks;
  references(namespace: string, options?: { isLocal: boolean }): References;
  /** Waits for a place: only a few sandboxes start at once, since that costs processor time. */
  limitStarts<T>(start: () => Promise<T>): Promise<T>;
  /** The images of the other nodes. */
  images: ImageExchange;
  workers: Neighbours;
  /** The sandboxes and containers that the runtime has for this node, as they are now or a moment later. */
  runtimeView(): Promise<RuntimeView>;
  /** Decides if the node accepts a Pod that it has not begun yet; undefined: it does. */
  admit: Admit;
}

// The sandboxes and containers that the runtime has for this node, at one moment.

export interface RuntimeView {
  /** Monotonic ms when the lists were begun: what a worker learned since is newer than they are. */
  takenAtMs: number;
  sandboxes: SandboxState[];
  containers: ContainerState[];
}

export async function lookAtRuntime(runtime: Runtime, clock: Clock): Promise<RuntimeView> {
  const takenAtMs = clock.monotonicMs();
  const [sandboxes, containers] = await Promise.all([runtime.listSandboxes(), runtime.listContainers()]);
  return { takenAtMs, sandboxes, containers };
}

/** Sandboxes that were removed behind the back of this node (`docker rm -f`), and left containers that may run. */
export function lostSandboxes({ sandboxes, containers }: RuntimeView): Pick<SandboxState, 'id' | 'podUid'>[] {
  const known = new Set(sandboxes.map(({ id }) => id));
  const lost = new Map<string, Pick<SandboxState, 'id' | 'podUid'>>();
  for (const { sandboxId: id, podUid } of containers) if (!known.has(id)) lost.set(id, { id, podUid });
  return [...lost.values()];
}

/** The part of the view that belongs to one Pod. */
export function partOf(seen: RuntimeView, podUid: string): RuntimeView {
  return {
    takenAtMs: seen.takenAtMs,
    sandboxes: seen.sandboxes.filter((s) => s.podUid === podUid),
    containers: seen.containers.filter((c) => c.podUid === podUid),
  };
}

interface LogLinks {
  /** Called at once, since the first lines of a container often matter most. */
  started(container: ContainerState): void;
  looked(seen: Pick<RuntimeView, 'takenAtMs' | 'containers'>): void;
  /** The containers of this node are gone for good. */
  clear(): void;
}

/** Tells collectors of logs where the logs of this node's containers are. */
export function createLogLinks({ logs, clock }: { logs: ContainerLogs | undefined; clock: Clock }): LogLinks {
  const known = new Map<string, { log: ContainerLog; sinceMs: number }>();
  const note = (state: ContainerState): void => {
    const log = logOf(state);
    if (log !== undefined) known.set(state.id, { log, sinceMs: known.get(state.id)?.sinceMs ?? clock.monotonicMs() });
  };
  const show = (): void => logs?.show([...known.values()].map(({ log }) => log));
  return {
    started(container) {
      note(container);
      show();
    },
    looked({ takenAtMs, containers }) {
      const ids = new Set(containers.map(({ id }) => id));
      // A container that has started since is not in the list.
      for (const [id, { sinceMs }] of known) if (!ids.has(id) && sinceMs < takenAtMs) known.delete(id);
      containers.forEach(note);
      show();
    },
    clear() {
      known.clear();
      show();
    },
  };
}

/** The log of a container; undefined: its Pod is not known. */
function logOf({ id, podUid, name, attempt, labels, logPath }: ContainerState): ContainerLog | undefined {
  const podNamespace = labels['io.kubernetes.pod.namespace'];
  const podName = labels['io.kubernetes.pod.name'];
  if (podNamespace === undefined || podName === undefined) return undefined;
  const log = { id, podNamespace, podName, podUid, container: name, attempt };
  return logPath ? { ...log, path: logPath } : log;
}

/** The name of a Pod's folder. Beside these are the volumes of claims, which outlive Pods. */
const POD_UID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

type Stranger = Pick<SandboxState, 'id' | 'podUid'>;

/**
 * Removes what the node holds of Pods that are no longer its own: sandboxes, containers, volumes, addresses.
 * Its caller has the proof that the Pods are gone (pod-sync.ts).
 */
export class Leftovers {
  readonly #kubelet: KubeletParts;
  readonly #workers: ReadonlyMap<string, unknown>;
  /** Volumes of earlier lives of this node were looked for. */
  #hasSweptVolumes = false;
  /** Ids of sandboxes that are being removed. */
  readonly #removing = new Set<string>();

  constructor(kubelet: KubeletParts, workers: ReadonlyMap<string, unknown>) {
    this.#kubelet = kubelet;
    this.#workers = workers;
  }

  /**
   * Removes what belongs to none of the node's Pods (`own`). It is not awaited: an engine that hangs on one sandbox must not
   * delay new Pods. `removed` is called after each sandbox.
   */
  sweep(seen: RuntimeView, own: readonly Pod[], removed: () => void): void {
    const { csi, devices, shownVolumes, log } = this.#kubelet;
    const explained = new Set([...this.#workers.keys(), ...own.map((pod) => pod.metadata.uid ?? '')]);
    const inUse = podsInUse(seen, own, explained);
    csi?.sweep(inUse);
    devices.sweep(inUse);
    shownVolumes.sweep(inUse);
    if (!this.#hasSweptVolumes) {
      this.#hasSweptVolumes = true;
      const holders = [...seen.sandboxes, ...seen.containers].map(({ podUid }) => podUid);
      this.#sweepVolumes(new Set([...explained, ...holders])).catch((error: unknown) => {
        this.#hasSweptVolumes = false;
        log.warn('volumes of deleted pods stay', { error: messageOf(error) }, LEFTOVERS);
      });
    }
    for (const sandbox of [...seen.sandboxes, ...lostSandboxes(seen)]) {
      if (explained.has(sandbox.podUid) || this.#removing.has(sandbox.id)) continue;
      this.#removing.add(sandbox.id);
      this.#removeSandbox(sandbox, seen)
        .then(removed)
        .catch((error: unknown) =>
          log.warn('a sandbox stays', { sandbox: sandbox.id, error: messageOf(error) }, LEFTOVERS),
        )
        .finally(() => this.#removing.delete(sandbox.id));
    }
  }

  /** Volumes of Pods that were deleted while the node was away, and that have no sandbox. */
  async #sweepVolumes(inUse: ReadonlySet<string>): Promise<void> {
    const { volumes, log } = this.#kubelet;
    for (const podUid of (await volumes.owners?.()) ?? []) {
      // A Pod may have begun since.
      if (!POD_UID.test(podUid) || inUse.has(podUid) || this.#workers.has(podUid)) continue;
      log.info('removing the volumes of a pod that is not of this node any more', { pod: podUid });
      await volumes.remove(podUid);
    }
  }

  async #removeSandbox({ id, podUid }: Stranger, seen: RuntimeView): Promise<void> {
    const { runtime, volumes, dataplane, csi, addresses, log } = this.#kubelet;
    log.info('removing a sandbox whose pod is not of this node any more', { sandbox: id, pod: podUid });
    for (const container of seen.containers)
      if (container.sandboxId === id) await runtime.removeContainer(container.id);
    await dataplane.detachPod(podUid);
    await runtime.removeSandbox(id);
    await csi?.unpublish(podUid);
    await volumes.remove(podUid);
    addresses.release(podUid);
  }

  /** Remove every container of this node, whatever the API says. */
  async removeAll(): Promise<void> {
    const { runtime, volumes, dataplane, logLinks, log } = this.#kubelet;
    const seen = await this.#kubelet.runtimeView();
    for (const container of seen.containers) await runtime.removeContainer(container.id);
    for (const sandbox of seen.sandboxes) {
      await dataplane.detachPod(sandbox.podUid);
      await runtime.removeSandbox(sandbox.id);
      await volumes.remove(sandbox.podUid);
    }
    // A Pod may have volumes and no sandbox yet. Their mounts would keep the data directory from being deleted.
    for (const podUid of (await volumes.owners?.()) ?? []) if (POD_UID.test(podUid)) await volumes.remove(podUid);
    logLinks.clear();
    log.info('removed all containers of this node', { sandboxes: seen.sandboxes.length });
  }
}

/** Uids of the Pods that may still use their volumes and devices. */
function podsInUse(seen: RuntimeView, own: readonly Pod[], explained: ReadonlySet<string>): Set<string> {
  // Volumes and devices that a container still uses are removed after the container.
  const inUse = new Set([...explained, ...seen.sandboxes.map(({ podUid }) => podUid)]);
  // A Pod that has ended gives everything back itself; that may have failed, and other Pods wait for it.
  const running = new Set(seen.sandboxes.flatMap(({ podUid, state }) => (state === 'ready' ? podUid : [])));
  for (const pod of own) {
    const { uid = '' } = pod.metadata;
    if (hasEnded(pod) && !running.has(uid)) inUse.delete(uid);
  }
  return inUse;
}

/** The settings of a kubelet. */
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
  /** Returns why an agent may not connect to this port of a Pod; undefined: it may. */
  refusalOfDial?: ((place: { namespace: string; pod: string; port: number }) => string | undefined) | undefined;
  /** Returns true if Pods can reach the nodes' own DNS; absent: they can. */
  answersNames?: (() => boolean) | undefined;
  /** The resolver of the Pods, if not at the address of kube-dns; absent: there. */
  nameServer?: (() => string | undefined | Promise<string | undefined>) | undefined;
  /** The free resources of the machine; absent: no Pod is evicted for a shortage. */
  room?: (() => Promise<HostRoom>) | undefined;
  /** Logins beside those of a Pod's Secrets; absent: none. */
  logins?: RegistryLogins | undefined;
  /** The files of static Pods, which run whatever the API says; absent: there are none. */
  staticPods?: (() => Promise<PodFile[]>) | undefined;
  /** The node's own use of resources, beside or with its containers; absent: it cannot be measured. */
  ownUsage?: (() => OwnUsage) | undefined;
}

// Pod addresses of one node: the lowest free one of its range; .0 and .1 (the node) stay out. Pure.

interface Addresses {
  /** The same Pod gets the same address. Faults: KUBELET_NO_ADDRESS. */
  take(podUid: string): string;
  /** Take over the address of a sandbox that runs on after a restart. */
  adopt(podUid: string, ip: string): void;
  release(podUid: string): void;
}

function parse(ip: string): number {
  return ip.split('.').reduce((value, part) => value * 256 + Number(part), 0);
}

function format(value: number): string {
  return [24, 16, 8, 0].map((shift) => Math.floor(value / 2 ** shift) % 256).join('.');
}

/** The node's own address in its range. */
export function nodeAddressOf(podCidr: string): string {
  return format(parse(podCidr.split('/')[0] ?? '') + 1);
}

export function createAddresses(podCidr: string): Addresses {
  const [ip = '', bits = ''] = podCidr.split('/');
  const base = parse(ip);
  const size = 2 ** (32 - Number(bits));
  assert(size >= 4, `the Pod range ${podCidr} is too small`);
  const byPod = new Map<string, number>();
  const taken = new Set<number>();
  /** Addresses are given out in a circle, so that a fresh Pod seldom gets one that others still remember. */
  let cursor = 2;
  return {
    take(podUid) {
      const known = byPod.get(podUid);
      if (known !== undefined) return format(base + known);
      for (let tried = 0; tried < size; tried += 1) {
        const offset = cursor;
        cursor = cursor + 1 >= size - 1 ? 2 : cursor + 1;
        if (taken.has(offset)) continue;
        taken.add(offset);
        byPod.set(podUid, offset);
        return format(base + offset);
      }
      throw new Fault('KUBELET_NO_ADDRESS', `all ${size - 3} Pod addresses of ${podCidr} are in use`, 'later');
    },
    adopt(podUid, address) {
      const offset = parse(address) - base;
      if (offset < 2 || offset >= size) return;
      taken.add(offset);
      byPod.set(podUid, offset);
    },
    release(podUid) {
      const offset = byPod.get(podUid);
      if (offset === undefined) return;
      byPod.delete(podUid);
      taken.delete(offset);
    },
  };
}

export interface Applicant {
  readonly pod: Pod;
  /** The Pod's requests and ports count as taken. */
  isAdmitted: boolean;
}

export interface Decision extends Refusal {
  /** The Pod does not fail yet, and asks again. */
  isHeld: boolean;
}

/** Decides if the node takes a Pod; undefined: it does. */
export type Admit = (applicant: Applicant) => Promise<Decision | undefined>;

/** The ServiceAccount for programs that give logins to one (KEP-4412). */
export interface PullingAccount {
  namespace: string;
  name: string;
  uid: string;
  annotations: Readonly<Record<string, string>>;
  /** Bound to the Pod. */
  token(audience: string): Promise<string>;
}

/** `account`: that of the Pod; undefined: it has none. */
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
