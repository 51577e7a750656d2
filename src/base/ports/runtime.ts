/**
 * Containers, shaped like the CRI (runtime.v1): a Pod sandbox that holds the network, and
 * containers in it. Drivers: docker, containerd, process, sim. Ids are the driver's own. Every object
 * carries the labels it was made with, so that a restarted kubelet adopts by them.
 * Faults: RUNTIME_UNAVAILABLE, RUNTIME_NOT_FOUND, RUNTIME_START_FAILED (bad command),
 * RUNTIME_IMAGE_PULL, RUNTIME_IMAGE_NEVER_PULL, RUNTIME_IMAGE_PRIVATE, RUNTIME_PERMISSION, RUNTIME_UNSUPPORTED.
 */
export interface RuntimeInfo {
  /** The version for status.nodeInfo.containerRuntimeVersion, e.g. `docker://20.10.24`. */
  version: string;
  /** The scheme of container ids in the status of a Pod: `docker` in `docker://0a1b…`. */
  idScheme: string;
  /**
   * The kind of containers on this runtime, which decides which fields of a Pod have an effect (src/api/effects). `isolated`: a
   * container has an image, mounts and limits of its own. `hostProcess`: it is a process of this machine, with the machine's
   * files.
   */
  containers: 'isolated' | 'hostProcess';
  /** How Pods get their address from this driver. */
  network: 'netns' | 'bridge' | 'loopback';
  /** The limitations of this machine, as sentences for a node condition. */
  limits: string[];
}

/** The engine chooses the parts that are left out. */
export type SeLinuxLabel = Partial<Record<'user' | 'role' | 'type' | 'level', string>>;

export interface SandboxSpec {
  podUid: string;
  podNamespace: string;
  podName: string;
  attempt: number;
  hostname: string;
  hostNetwork: boolean;
  /** The hostname with subdomain, namespace and cluster domain, when the Pod has one: what `hostname -f` prints. */
  fqdn?: string;
  /** The Pod's address, which the kubelet chooses from the node's podCIDR. Drivers that assign addresses themselves ignore it. */
  podIp?: string;
  /** The Pod's address of the second family, in addition to `podIp`. */
  secondIp?: string;
  dns?: DnsSpec;
  hostAliases?: { ip: string; hostnames: string[] }[];
  shareProcessNamespace?: boolean;
  hostPid?: boolean;
  hostIpc?: boolean;
  /**
   * The Pod has a user namespace: its users are not those of the machine. Faults: RUNTIME_UNSUPPORTED where the engine cannot do
   * that.
   */
  userNamespace?: boolean;
  /** Kernel settings of the Pod's own namespaces. */
  sysctls?: Record<string, string>;
  /** The handler of a RuntimeClass; absent: the engine's ordinary one. */
  runtimeHandler?: string;
  /** The SELinux label of resources that the containers share, such as memory. */
  seLinux?: SeLinuxLabel;
  hostPorts?: HostPort[];
  /**
   * The Pod consists of one container, apart from ephemeral ones, and needs nothing that outlasts it: a driver may do without the
   * process that otherwise holds a Pod's namespaces. Then the sandbox has a `netnsPath` only while a container runs.
   */
  isAlone?: boolean;
  labels: Record<string, string>;
}

export interface DnsServers {
  nameservers: string[];
  searches: string[];
  /** `ndots:5` and the like. */
  options: string[];
}

export interface DnsSpec extends DnsServers {
  /** The entries of the host's resolv.conf that follow those above. */
  fromHost?: 'all' | 'searches';
  /** Entries of the Pod's dnsConfig. They come last, and their options win. */
  more?: DnsServers;
}

/** A port of the host that leads into the Pod. */
export interface HostPort {
  /** '': every address. */
  hostIp: string;
  hostPort: number;
  containerPort: number;
  protocol: 'TCP' | 'UDP';
}

export interface SandboxState {
  id: string;
  podUid: string;
  attempt: number;
  state: 'ready' | 'notReady';
  /** Path of the network namespace (`/proc/<pid>/ns/net`), for the data plane. */
  netnsPath?: string;
  ip?: string;
  createdAtMs: number;
  labels: Record<string, string>;
  /** Only in the answer of `runSandbox`: requests that the engine could not fulfil exactly, in sentences for an Event. */
  notes?: string[];
}

export interface ContainerMount {
  /** The volume's name in the Pod. */
  volume: string;
  hostPath: string;
  /** A path below `hostPath`, which is made if it is missing. Links are followed, but never out of `hostPath`. */
  subPath?: string;
  containerPath: string;
  readOnly: boolean;
  /** The volume comes from `writeVolume`: its files are replaced while the container runs. */
  isWritten?: boolean;
  /** Mounts below this read-only one are read-only, too. `Enabled`: the container is refused if the engine cannot do that. */
  recursiveReadOnly?: 'IfPossible' | 'Enabled';
  /** Which side sees the mounts that the other one makes later. */
  propagation?: 'HostToContainer' | 'Bidirectional';
}

/** The confinement of a container by the kernel; absent: the engine's own. */
export type SecurityProfile = { type: 'RuntimeDefault' | 'Unconfined' } | { type: 'Localhost'; profile: string };

export interface ContainerSpec {
  name: string;
  attempt: number;
  image: string;
  /** The name under which the engine holds that image, if it is another. The container's state has `image`. */
  engineImage?: string;
  /** Entrypoint; absent: the image's own. */
  command?: string[];
  args?: string[];
  workingDir?: string;
  env: { name: string; value: string }[];
  mounts: ContainerMount[];
  resources: ContainerResources;
  /** Devices by their names in the Container Device Interface: `vendor.com/class=name`. */
  cdiDevices?: string[];
  /** Devices of the machine; `permissions` are some of the letters `rwm`. */
  devices?: { hostPath: string; containerPath: string; permissions: string }[];
  /** Annotations for the program that runs containers below the engine; an engine that does not pass them on ignores them. */
  annotations?: Record<string, string>;
  /** The user of the container's programs; `name` is one that the image knows. */
  user?: { uid?: number; name?: string; gid?: number };
  /** Groups in addition to those that the image gives its user. */
  supplementalGroups?: number[];
  readOnlyRootFilesystem?: boolean;
  /** Names in capitals without `CAP_`, or `ALL`. No name is in both lists. */
  capabilities?: { add: string[]; drop: string[] };
  privileged?: boolean;
  /** No program of the container gets more rights than it was started with. */
  noNewPrivileges?: boolean;
  seccomp?: SecurityProfile;
  appArmor?: SecurityProfile;
  /** The SELinux label. An engine without SELinux ignores it. */
  seLinux?: SeLinuxLabel;
  /** The most processes and threads at a time; absent: no limit. */
  processesMax?: number;
  /** The container sees all of /proc, also the parts that the engine normally hides. */
  unmaskedProc?: boolean;
  /** The kernel ends processes with a higher value first when the machine is out of memory: 1000 before -997. */
  oomScoreAdj?: number;
  /** Replaces the stop signal that the image names. */
  stopSignal?: string;
  /**
   * The file with the termination message. `orLogs`: the end of the log replaces it if the container failed and the file is
   * empty.
   */
  terminationMessage?: { path: string; orLogs: boolean };
  /** An ephemeral container shares the processes of this running container. */
  targetContainerId?: string;
  tty: boolean;
  stdin: boolean;
  /** The container's input ends with that of the first client that attaches. */
  stdinOnce?: boolean;
  labels: Record<string, string>;
}

export interface ContainerResources {
  cpuMillis?: number;
  cpuRequestMillis?: number;
  memoryBytes?: number;
}

export interface ContainerState {
  id: string;
  sandboxId: string;
  podUid: string;
  name: string;
  attempt: number;
  state: 'created' | 'running' | 'exited' | 'unknown';
  image: string;
  imageId: string;
  pid?: number;
  createdAtMs: number;
  startedAtMs?: number;
  finishedAtMs?: number;
  exitCode?: number;
  signal?: number;
  /** The reason of the end in Kubernetes' words: Completed, Error, OOMKilled, StartError, ContainerCannotRun. */
  reason?: string;
  /** The termination message, or the error that kept the container from starting. */
  message?: string;
  /** The signal that asks the container to end; absent: SIGTERM. */
  stopSignal?: string;
  /**
   * The file of this machine to which the engine writes the container's log; absent if there is none, or it is not known at the
   * moment.
   */
  logPath?: string;
  labels: Record<string, string>;
}

/** The resources that a running container has used. */
export interface ContainerUsage {
  containerId: string;
  /** Processor time of all its processes since it started. */
  cpuMicros: number;
  /** Memory in use now, without pages that the kernel can reclaim at once. */
  memoryBytes: number;
  /** The memory with reclaimable pages, and its parts. */
  memory?: { usageBytes: number; rssBytes: number; cacheBytes: number; swapBytes?: number };
  /** Bytes since the container started. */
  disk?: { readBytes: number; writtenBytes: number };
  /** Bytes read and written by device, with the number of operations. */
  devices?: DeviceTraffic[];
  processes?: number;
  /** The periods of a limit of processor time since the container's start, and those in which the container had to wait. */
  throttled?: { periods: number; waits: number; waitMicros: number };
}

export interface DeviceTraffic {
  /** `/dev/sda` */
  device: string;
  readBytes: number;
  writtenBytes: number;
  reads: number;
  writes: number;
}

interface Passed {
  bytes: number;
  packets: number;
  errors: number;
  dropped: number;
}

/** Packets of one network interface since it was made. */
export interface InterfaceTraffic {
  name: string;
  received: Passed;
  sent: Passed;
}

export interface RuntimeEvent {
  type: 'containerStarted' | 'containerExited' | 'sandboxExited';
  podUid: string;
  sandboxId: string;
  containerId?: string;
}

export interface LogOptions {
  follow: boolean;
  timestamps: boolean;
  tailLines?: number;
  limitBytes?: number;
  sinceMs?: number;
  /** The only stream that is read; absent: both. */
  stream?: 'stdout' | 'stderr';
}

/** A source of bytes with back-pressure: it waits for each call of the handler. */
export interface OutputStream {
  /** Resolves when the stream has ended. */
  pump(handle: (chunk: Uint8Array, stream: 'stdout' | 'stderr') => void | Promise<void>): Promise<void>;
  cancel(): void;
}

/** A TCP connection into a Pod. */
export interface DialedConnection {
  output: OutputStream;
  /** Resolves when the connection takes more. A connection that is gone takes everything. */
  write(chunk: Uint8Array): Promise<void>;
  /** Ends this direction. The other side may still send. */
  end(): void;
}

export interface ExecSession {
  output: OutputStream;
  /** Resolves when the process's input takes more. An input that is gone takes everything. */
  write(chunk: Uint8Array): Promise<void>;
  closeStdin(): void;
  resize(columns: number, rows: number): void;
  /** End the session, and the process where the engine leaves it running. */
  cancel(): void;
  /** End the session, and leave the process running. Absent if the process cannot outlive its session. */
  detach?(): void;
  exited: Promise<{
    exitCode: number;
    /** The command never ran, and the output has the engine's reason. Other engines reject with RUNTIME_START_FAILED. */
    isStartFailure?: boolean;
    /** Set by an engine that enforces `timeoutMs` itself, and ignores `cancel`. */
    isLate?: boolean;
  }>;
}

/** A login for a registry: the host (and path) that it is for, as in a Docker configuration. */
export interface RegistryCredentials {
  registry: string;
  username: string;
  password: string;
  /** The holder whose Pods may use images that were pulled with the login; absent if it is the node's own, and all Pods may. */
  holder?: CredentialHolder;
}

/** The present images for which a Pod needs a valid login. The names of the policies are those of Kubernetes' kubelet. */
export interface ImageVerification {
  policy: 'NeverVerify' | 'NeverVerifyPreloadedImages' | 'NeverVerifyAllowlistedImages' | 'AlwaysVerify';
  /** The repositories, or `registry.example.com/team/*`, whose images need no login with NeverVerifyAllowlistedImages. */
  allowlist?: readonly string[];
}

export interface CredentialHolder {
  kind: 'Secret' | 'ServiceAccount';
  namespace: string;
  name: string;
  uid: string;
}

export interface EnsuredImage {
  imageId: string;
  pulled: boolean;
  bytes: number;
  /** The user of the image's programs: a name or a number, with or without a group; '' is root. */
  user: string;
}

export interface ListedImage {
  id: string;
  names: string[];
  bytes: number;
  /** The names by digest under which it was pulled: `app@sha256:…`. */
  digests?: string[];
}

/** An image in an archive. Its `digest`, that of its configuration, covers all its layers and is the same on every engine. */
export interface ArchivedImage {
  digest: string;
  names: string[];
  /** The CPU architecture that the image's configuration names, such as `arm64`. */
  architecture?: string;
}

/** Gets the images of an archive, and returns those to load with their new names. If it throws, the engine stores none. */
export type ChooseImages = (found: ArchivedImage[]) => Promise<ArchivedImage[]>;

/** A node's note that it has installed one of the cluster's loaded images. */
export interface ImageReceipt {
  /** Tells the loads of one name apart. It is only compared, never waited for. */
  loadedAt: string;
  digest: string;
  /** The engine's id of the image; most engines use the digest. */
  imageId: string;
}

/** The receipts by the engine's name of the image. They outlive the process, and `removeUnusedImage` spares their images. */
export interface ImageReceipts {
  readonly all: ReadonlyMap<string, ImageReceipt>;
  set(name: string, receipt: ImageReceipt | undefined): void;
}

export interface Runtime {
  info(): Promise<RuntimeInfo>;
  /** Cheap liveness check; rejects with RUNTIME_UNAVAILABLE. */
  ping(timeoutMs: number): Promise<void>;
  runSandbox(spec: SandboxSpec): Promise<SandboxState>;
  /** Kills all processes of the sandbox and stops it. Idempotent. */
  stopSandbox(id: string): Promise<void>;
  removeSandbox(id: string): Promise<void>;
  /** `notes` are requests that the engine cannot fulfil exactly, in sentences for an Event. */
  createContainer(sandboxId: string, spec: ContainerSpec): Promise<{ id: string; notes?: string[] }>;
  /**
   * `connect` is called when the container has a network of its own that is not connected yet; the container's program runs once it
   * is connected.
   */
  startContainer(id: string, connect?: (netnsPath: string) => Promise<void>): Promise<void>;
  /** Change the limits and weights of a container while it runs. */
  resizeContainer(id: string, resources: ContainerResources): Promise<void>;
  /** Signal name such as SIGTERM. Idempotent on an exited container. */
  signalContainer(id: string, signal: string): Promise<void>;
  removeContainer(id: string): Promise<void>;
  /** All sandboxes that the engine has of this cluster and node. */
  listSandboxes(): Promise<SandboxState[]>;
  listContainers(): Promise<ContainerState[]>;
  inspectContainer(id: string): Promise<ContainerState>;
  /** The usage of running containers; a container that cannot be measured (any more) is left out. */
  usage(containerIds: string[]): Promise<ContainerUsage[]>;
  /**
   * Traffic of the network in which this process of a container runs, or of the host's; undefined: the process has no network.
   * Absent: not counted.
   */
  traffic?(pid: number | 'self'): Promise<InterfaceTraffic[] | undefined>;
  /** Events are hints and may be lost, so the kubelet also lists. Returns the function that ends the subscription. */
  onEvent(handle: (event: RuntimeEvent) => void): () => void;
  logs(containerId: string, options: LogOptions): Promise<OutputStream>;
  /** `timeoutMs`: the caller will cancel the session after this time, and needs the output only at the end. */
  exec(
    containerId: string,
    options: { command: string[]; tty: boolean; stdin: boolean; timeoutMs?: number },
  ): Promise<ExecSession>;
  attach(containerId: string, options: { tty: boolean; stdin: boolean }): Promise<ExecSession>;
  /**
   * Connect to a TCP port inside the sandbox, for port-forward and proxies. With `tls` the connection carries what is
   * inside a TLS session; the server's certificate is not verified, as Kubernetes' proxy to Pods does not.
   */
  dial(sandboxId: string, port: number, options?: { tls: boolean }): Promise<DialedConnection>;
  /**
   * Makes sure that the image is present and that the Pod may use it: with a login that the registry has accepted for it, or with
   * any if it needed none. For other Pods the registry is asked; with the policy `Never` they are refused
   * (RUNTIME_IMAGE_PRIVATE).
   */
  ensureImage(
    image: string,
    policy: 'Always' | 'IfNotPresent' | 'Never',
    /** The logins are tried in turn, and at last the image is pulled without one. */
    credentials?: RegistryCredentials[],
  ): Promise<EnsuredImage>;
  listImages(): Promise<ListedImage[]>;
  /** Write an image as an archive that `loadImages` takes, on this node or another. Faults: RUNTIME_NOT_FOUND. */
  saveImage(image: string): Promise<OutputStream>;
  /**
   * Loads an archive of images, and returns their names. All Pods may use them, or with `granted` those with this login for that
   * image. With `choose` it may be an OCI archive or compressed, and its images count as pulled. Faults: RUNTIME_IMAGE_LOAD.
   */
  loadImages(
    archive: AsyncIterable<Uint8Array>,
    granted?: { image: string; login: RegistryCredentials },
    choose?: ChooseImages,
  ): Promise<string[]>;
  /** Removes a name, and the image with its last one. Absent: there are no images. Faults: RUNTIME_REFUSED if a container uses it. */
  removeImage?(name: string): Promise<void>;
  /** Absent: there are no images. */
  readonly imageReceipts?: ImageReceipts;
  /**
   * Remove the least recently used image among those that this node has pulled and that no container uses. Returns its name;
   * undefined if there is none.
   */
  removeUnusedImage(): Promise<string | undefined>;
  /** The directory of this machine in which the engine keeps images and containers. Absent or undefined: unknown. */
  imageDirectory?(): Promise<string | undefined>;
  /** Bytes that a container has written outside of its volumes, with its log. Absent: not counted. */
  diskBytes?(containerId: string): Promise<number>;
  /** The parts of `diskBytes`; `writtenBytes` is absent where a container has no files of its own. Absent: not counted. */
  diskParts?(containerId: string): Promise<{ writtenBytes?: number; logBytes: number }>;
}

/**
 * The folders that log collectors read on a machine: `/var/log/pods` and `/var/log/containers`. Each node has folders of
 * its own, which its Pods find at these paths. Real: drivers/container-logs.ts.
 */
export interface ContainerLog {
  id: string;
  podNamespace: string;
  podName: string;
  podUid: string;
  container: string;
  attempt: number;
  /** The file that the engine writes, as this machine knows it; absent: not known at the moment. */
  path?: string;
}

export interface ContainerLogs {
  /** A path of the host that a Pod names; undefined if it is none of these folders. */
  ownPath(path: string): string | undefined;
  /** Shows the logs of these containers in the folders, and no others. */
  show(logs: readonly ContainerLog[]): void;
  /** Stops keeping the folders up to date. Their content stays, since the containers run on. */
  stop(): void;
}

/**
 * What the real drivers can fail with, as `operation CODE`. test/base/ports/failures.test.ts holds drivers and simulator to it.
 * The ports Volumes and Prober share these codes.
 */
export const RUNTIME_FAILURES = [
  'ping RUNTIME_UNAVAILABLE',
  'ping RUNTIME_PERMISSION',
  'runSandbox RUNTIME_REFUSED',
  'runSandbox RUNTIME_UNSUPPORTED',
  'inspectContainer RUNTIME_NOT_FOUND',
  'startContainer RUNTIME_START_FAILED',
  'dial RUNTIME_DIAL',
  'ensureImage RUNTIME_IMAGE_PULL',
  'ensureImage RUNTIME_IMAGE_NEVER_PULL',
  'ensureImage RUNTIME_IMAGE_PRIVATE',
  'loadImages RUNTIME_IMAGE_LOAD',
  'openHostPath RUNTIME_VOLUME',
  'makeEmptyDir RUNTIME_VOLUME_LOST',
  'probe RUNTIME_PROBE',
] as const;
