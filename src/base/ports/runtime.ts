/**
 * The port to a container runtime, modelled on the CRI (runtime.v1): a Pod sandbox holds the network namespace, and
 * containers run inside it. Drivers: docker, containerd, process, sim. Each driver chooses its own ids. Every sandbox
 * and container keeps the labels it was created with, so that a restarted kubelet can adopt it by its labels.
 * @throws RUNTIME_UNAVAILABLE, RUNTIME_NOT_FOUND, RUNTIME_START_FAILED (bad command), RUNTIME_IMAGE_PULL,
 * RUNTIME_IMAGE_NEVER_PULL, RUNTIME_IMAGE_PRIVATE, RUNTIME_PERMISSION, RUNTIME_UNSUPPORTED.
 */
export interface RuntimeInfo {
  /** The version for status.nodeInfo.containerRuntimeVersion, e.g. `docker://20.10.24`. */
  version: string;
  /** The scheme of container ids in the status of a Pod: `docker` in `docker://0a1b…`. */
  idScheme: string;
  /**
   * The kind of containers on this runtime, which decides which fields of a Pod have an effect (src/api/effects).
   * `isolated`: a container has its own image, mounts and limits. `hostProcess`: a container is a plain process of this
   * machine, and sees the machine's files.
   */
  containers: 'isolated' | 'hostProcess';
  /** How Pods get their address from this driver. */
  network: 'netns' | 'bridge' | 'loopback';
  /** The limitations of this machine, as sentences for a node condition. */
  limits: string[];
}

/**
 * How the host's files are protected from Pods that are processes only because no container engine was found.
 * `confined`: each container has its own root directory, in which they are read-only. `landlock`: their contents and
 * names are protected, but not their modes, owners and times. `unconfined`: the kernel allows neither.
 */
export type ProcessConfinement = 'confined' | 'landlock' | 'unconfined';

/** An SELinux label. The container engine chooses the fields that are omitted. */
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
  /** The Pod's address in the second IP family (dual stack), in addition to `podIp`. */
  secondIp?: string;
  dns?: DnsSpec;
  hostAliases?: { ip: string; hostnames: string[] }[];
  shareProcessNamespace?: boolean;
  hostPid?: boolean;
  hostIpc?: boolean;
  /**
   * Whether the Pod gets its own user namespace, in which its user ids differ from the host's.
   * @throws RUNTIME_UNSUPPORTED if the engine has no user namespaces.
   */
  userNamespace?: boolean;
  /** Kernel settings of the Pod's own namespaces. */
  sysctls?: Record<string, string>;
  /** The handler of the Pod's RuntimeClass. If absent, the engine uses its default runtime. */
  runtimeHandler?: string;
  /** The SELinux label of resources that the containers share, such as memory. */
  seLinux?: SeLinuxLabel;
  hostPorts?: HostPort[];
  /**
   * Whether the Pod has a single container (ephemeral ones aside) and needs nothing that outlives that container. A
   * driver may then skip the pause process that normally holds the Pod's namespaces, in which case the sandbox has a
   * `netnsPath` only while a container runs.
   */
  isSandboxless?: boolean;
  /** The limits of all containers together. A runtime that cannot enforce them says so in the sandbox's `notes`. */
  limits?: PodLimits;
  labels: Record<string, string>;
}

export interface ResolverSettings {
  nameservers: string[];
  searches: string[];
  /** Resolver options, such as `ndots:5`. */
  options: string[];
}

export interface DnsSpec extends ResolverSettings {
  /**
   * Selects which entries of the host's resolv.conf are appended after the nameservers, searches and options given
   * here: all of them, or only the search domains.
   */
  fromHost?: 'all' | 'searches';
  /** The entries of the Pod's dnsConfig. They come last in resolv.conf, and their options take precedence. */
  more?: ResolverSettings;
}

/** A host port that is forwarded to a port of the Pod. */
export interface HostPort {
  /** The host address to bind; '' means all addresses. */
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
  /**
   * Warnings about settings that the engine could not apply exactly, as messages for an Event. Set only in the result
   * of `runSandbox`.
   */
  notes?: string[];
}

export interface ContainerMount {
  /** The volume's name in the Pod. */
  volume: string;
  hostPath: string;
  /**
   * A path below `hostPath`, which is created if it is missing. Symbolic links are followed, but never out of
   * `hostPath`.
   */
  subPath?: string;
  containerPath: string;
  readOnly: boolean;
  /** True if the volume was created by `Volumes.write`, so that its files may be replaced while the container runs. */
  isWritten?: boolean;
  /**
   * Makes the mounts below this read-only mount read-only too. With `Enabled`, the container is rejected if the engine
   * cannot do that.
   */
  recursiveReadOnly?: 'IfPossible' | 'Enabled';
  /** Mount propagation: whether later mounts are visible only from host to container, or in both directions. */
  propagation?: 'HostToContainer' | 'Bidirectional';
}

/** A seccomp or AppArmor profile for a container. Without a profile, the container engine applies its default. */
export type SecurityProfile = { type: 'RuntimeDefault' | 'Unconfined' } | { type: 'Localhost'; profile: string };

export interface ContainerSpec {
  name: string;
  attempt: number;
  image: string;
  /**
   * The name under which the engine stores the image, if it differs from `image`. The container's state still reports
   * `image`.
   */
  engineImage?: string;
  /** The entrypoint. If absent, the image's entrypoint is used. */
  command?: string[];
  args?: string[];
  workingDir?: string;
  env: { name: string; value: string }[];
  mounts: ContainerMount[];
  resources: ContainerResources;
  /** Devices by their names in the Container Device Interface: `vendor.com/class=name`. */
  cdiDevices?: string[];
  /** Host devices to expose in the container; `permissions` is a subset of the letters `rwm`. */
  devices?: { hostPath: string; containerPath: string; permissions: string }[];
  /** Annotations for the low-level runtime that the engine calls. An engine that cannot pass them on ignores them. */
  annotations?: Record<string, string>;
  /** The user that the container's processes run as; `name` must be a user defined in the image. */
  user?: { uid?: number; name?: string; gid?: number };
  /** Groups in addition to those that the image gives its user. */
  supplementalGroups?: number[];
  readOnlyRootFilesystem?: boolean;
  /** Linux capabilities to add and drop, in upper case without `CAP_`, or `ALL`. No name is in both lists. */
  capabilities?: { add: string[]; drop: string[] };
  privileged?: boolean;
  /** Prevents the container's processes from gaining more privileges than they started with. */
  noNewPrivileges?: boolean;
  seccomp?: SecurityProfile;
  appArmor?: SecurityProfile;
  /** The SELinux label. An engine without SELinux ignores it. */
  seLinux?: SeLinuxLabel;
  /** The maximum number of processes and threads in the container. If absent, there is no limit. */
  processesMax?: number;
  /** The container sees all of /proc, also the parts that the engine normally hides. */
  unmaskedProc?: boolean;
  /**
   * The OOM score adjustment. When the host is out of memory, the kernel kills processes with a higher value first:
   * 1000 before -997.
   */
  oomScoreAdj?: number;
  /** With cgroup v2, the kernel kills all of the container's processes when it kills one for lack of memory. */
  isOomGroup?: boolean;
  /** Replaces the stop signal that the image names. */
  stopSignal?: string;
  /**
   * The file with the termination message. With `orLogs`, the end of the container's log is used instead if the
   * container failed and the file is empty.
   */
  terminationMessage?: { path: string; orLogs: boolean };
  /** For an ephemeral container: the running container whose process namespace it shares. */
  targetContainerId?: string;
  tty: boolean;
  stdin: boolean;
  /** If true, the container's stdin is closed when the first attached client closes its stdin. */
  stdinOnce?: boolean;
  labels: Record<string, string>;
}

export interface ContainerResources {
  cpuMillis?: number;
  cpuRequestMillis?: number;
  memoryBytes?: number;
}

export type PodLimits = Pick<ContainerResources, 'cpuMillis' | 'memoryBytes'>;

export interface RuntimeContainerState {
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
  /** The termination reason as Kubernetes reports it: Completed, Error, OOMKilled, StartError or ContainerCannotRun. */
  reason?: string;
  /** The termination message, or the error that kept the container from starting. */
  message?: string;
  /** The signal that stops the container. The default is SIGTERM. */
  stopSignal?: string;
  /**
   * The host path of the file to which the engine writes the container's log. Absent if there is no such file or its
   * path is currently unknown.
   */
  logPath?: string;
  labels: Record<string, string>;
}

/** The resources that a running container has used. */
export interface ContainerUsage {
  containerId: string;
  /** The CPU time that all processes of the container have used since it started. */
  cpuMicros: number;
  /** Memory in use now, without pages that the kernel can reclaim at once. */
  memoryBytes: number;
  /** Total memory usage including reclaimable pages, with its breakdown. */
  memory?: { usageBytes: number; rssBytes: number; cacheBytes: number; swapBytes?: number };
  /** Bytes read from and written to disk since the container started. */
  disk?: { readBytes: number; writtenBytes: number };
  /** Bytes read and written by device, with the number of operations. */
  devices?: BlockDeviceIoCounters[];
  processes?: number;
  /**
   * CPU throttling since the container started: the number of CPU quota periods, the number in which it was throttled,
   * and the time it waited.
   */
  throttled?: { periods: number; waits: number; waitMicros: number };
}

export interface BlockDeviceIoCounters {
  /** The device path, such as `/dev/sda`. */
  device: string;
  readBytes: number;
  writtenBytes: number;
  reads: number;
  writes: number;
}

interface PacketCounters {
  bytes: number;
  packets: number;
  errors: number;
  dropped: number;
}

/** The traffic counters of one network interface since it was created. */
export interface InterfaceTraffic {
  name: string;
  received: PacketCounters;
  sent: PacketCounters;
}

export interface ListeningSocket {
  port: number;
  /** Whether it is bound to 127.0.0.0/8 or ::1, where only its own Pod reaches it. */
  isLoopback: boolean;
}

export interface RuntimeEvent {
  type: 'containerStarted' | 'containerExited' | 'sandboxExited';
  podUid: string;
  sandboxId: string;
  containerId?: string;
}

export interface ContainerLogOptions {
  follow: boolean;
  timestamps: boolean;
  tailLines?: number;
  limitBytes?: number;
  sinceMs?: number;
  /** Reads only this stream. If absent, both streams are read. */
  stream?: 'stdout' | 'stderr';
}

/** A stream of output bytes with backpressure: the next chunk is delivered only after the handler has finished. */
export interface OutputStream {
  /** Resolves when the stream has ended. */
  pump(handle: (chunk: Uint8Array, stream: 'stdout' | 'stderr') => void | Promise<void>): Promise<void>;
  cancel(): void;
}

/** A TCP connection into a Pod. */
export interface DialedConnection {
  output: OutputStream;
  /** Resolves when the connection can accept more data. Writes to a closed connection are discarded. */
  write(chunk: Uint8Array): Promise<void>;
  /** Closes the sending direction. The peer may still send data. */
  end(): void;
}

export interface ExecSession {
  output: OutputStream;
  /** Resolves when the process's stdin can accept more data. Writes to a closed stdin are discarded. */
  write(chunk: Uint8Array): Promise<void>;
  closeStdin(): void;
  resize(columns: number, rows: number): void;
  /** Ends the session, and also kills the process if the engine would leave it running. */
  cancel(): void;
  /** End the session, and leave the process running. Absent if the process cannot outlive its session. */
  detach?(): void;
  exited: Promise<{
    exitCode: number;
    /**
     * True if the command never ran; the output then contains the engine's error. An engine that does not set this
     * field rejects with RUNTIME_START_FAILED instead.
     */
    isStartFailure?: boolean;
    /** True if the command timed out. Set only by an engine that enforces `timeoutMs` itself and ignores `cancel`. */
    isLate?: boolean;
  }>;
}

/**
 * Credentials for an image registry. `registry` is the host (and optional path) they apply to, as in a Docker
 * configuration file.
 */
export interface RegistryCredentials {
  registry: string;
  username: string;
  password: string;
  /**
   * The Secret or ServiceAccount that supplied the credentials; its Pods may use the images pulled with them. Absent
   * for the node's own credentials, whose images all Pods may use.
   */
  holder?: ImagePullCredentialSource;
}

/**
 * Selects the locally present images for which a Pod must still have valid registry credentials. The policy names are
 * those of the Kubernetes kubelet.
 */
export interface ImageVerification {
  policy: 'NeverVerify' | 'NeverVerifyPreloadedImages' | 'NeverVerifyAllowlistedImages' | 'AlwaysVerify';
  /** The repositories, or `registry.example.com/team/*`, whose images need no login with NeverVerifyAllowlistedImages. */
  allowlist?: readonly string[];
}

export interface ImagePullCredentialSource {
  kind: 'Secret' | 'ServiceAccount';
  namespace: string;
  name: string;
  uid: string;
}

export interface EnsuredImage {
  imageId: string;
  pulled: boolean;
  bytes: number;
  /** The user that the image runs as: a name or a number, optionally with a group; '' means root. */
  user: string;
}

export interface ListedImage {
  id: string;
  names: string[];
  bytes: number;
  /** The digest references under which the image was pulled, such as `app@sha256:…`. */
  digests?: string[];
}

/**
 * An image in an archive. `digest` is the digest of the image configuration, which covers all layers and is the same on
 * every engine.
 */
export interface ArchivedImage {
  digest: string;
  names: string[];
  /** The CPU architecture that the image's configuration names, such as `arm64`. */
  architecture?: string;
}

/**
 * A callback that receives the images found in an archive and returns the images to load, with their new names. If it
 * throws, the container engine stores no image.
 */
export type ArchivedImageChooser = (found: ArchivedImage[]) => Promise<ArchivedImage[]>;

/** A node's record that it has installed one of the images that were loaded into the cluster. */
export interface InstalledImageRecord {
  /**
   * The load time, which distinguishes repeated loads of the same image name. It is only compared, never used as a
   * deadline.
   */
  loadedAt: string;
  digest: string;
  /** The engine's id of the image; most engines use the digest. */
  imageId: string;
}

/**
 * A node's records of the loaded images that it has installed, keyed by the container engine's name for the image. They
 * persist across restarts, and `removeUnusedImage` does not remove these images.
 */
export interface InstalledImageRecords {
  readonly all: ReadonlyMap<string, InstalledImageRecord>;
  set(name: string, receipt: InstalledImageRecord | undefined): void;
}

export interface Runtime {
  info(): Promise<RuntimeInfo>;
  /** Cheap liveness check; rejects with RUNTIME_UNAVAILABLE. */
  ping(timeoutMs: number): Promise<void>;
  runSandbox(spec: SandboxSpec): Promise<SandboxState>;
  /** Kills all processes of the sandbox and stops it. Idempotent. */
  stopSandbox(id: string): Promise<void>;
  removeSandbox(id: string): Promise<void>;
  /**
   * Creates a container in a sandbox. `notes` are warnings about settings that the engine cannot apply exactly, as
   * messages for an Event.
   */
  createContainer(sandboxId: string, spec: ContainerSpec): Promise<{ id: string; notes?: string[] }>;
  /**
   * Starts a container. `connect` is called if the container has its own network namespace that is not connected yet;
   * the container's program runs once it is connected.
   */
  startContainer(id: string, connect?: (netnsPath: string) => Promise<void>): Promise<void>;
  /** Change the limits and weights of a container while it runs. */
  resizeContainer(id: string, resources: ContainerResources): Promise<void>;
  /** Sends a signal, such as SIGTERM, to a container. Idempotent on an exited container. */
  signalContainer(id: string, signal: string): Promise<void>;
  removeContainer(id: string): Promise<void>;
  /** Lists all sandboxes in the engine that belong to this cluster and node. */
  listSandboxes(): Promise<SandboxState[]>;
  listContainers(): Promise<RuntimeContainerState[]>;
  inspectContainer(id: string): Promise<RuntimeContainerState>;
  /** The usage of running containers; a container that cannot be measured (any more) is left out. */
  usage(containerIds: string[]): Promise<ContainerUsage[]>;
  /**
   * Returns the traffic counters of the network namespace that the given container process runs in, or the host's for
   * 'self'. Returns undefined if the process has no network. A driver that does not count traffic omits this method.
   */
  traffic?(pid: number | 'self'): Promise<InterfaceTraffic[] | undefined>;
  /**
   * Returns the listening TCP sockets in the network namespace of a container process. Returns undefined if the process
   * has exited or shares the host's network. A driver that cannot see them omits this method.
   */
  listeners?(pid: number): Promise<ListeningSocket[] | undefined>;
  /**
   * Looks for data of a running container outside the Pod's volumes. `claimPaths` are where it mounts claims. Finding none proves
   * nothing. A driver whose containers have no files of their own omits this method.
   */
  strayData?(container: RuntimeContainerState, claimPaths: readonly string[]): Promise<StrayData | undefined>;
  /**
   * Subscribes to container events, and returns the function that ends the subscription. Events are hints and may be
   * lost, so the kubelet also lists the containers.
   */
  onEvent(handle: (event: RuntimeEvent) => void): () => void;
  logs(containerId: string, options: ContainerLogOptions): Promise<OutputStream>;
  /**
   * Runs a command in a container. If `timeoutMs` is set, the caller will cancel the session after that time and needs
   * the output only at the end.
   */
  exec(
    containerId: string,
    options: { command: string[]; tty: boolean; stdin: boolean; timeoutMs?: number },
  ): Promise<ExecSession>;
  attach(containerId: string, options: { tty: boolean; stdin: boolean }): Promise<ExecSession>;
  /**
   * Connects to a TCP port inside the sandbox, for port-forward and proxies. With `tls`, the driver opens a TLS session
   * and the connection carries the plaintext. As in the Kubernetes Pod proxy, the server's certificate is not verified.
   */
  dial(sandboxId: string, port: number, options?: { tls: boolean }): Promise<DialedConnection>;
  /**
   * Makes sure that the image is present and that the Pod may use it. A Pod may use an image that needed no
   * credentials, or an image for which the registry has already accepted the Pod's credentials. Any other Pod is
   * checked against the registry, or rejected with RUNTIME_IMAGE_PRIVATE if the pull policy is `Never`.
   */
  ensureImage(
    image: string,
    policy: 'Always' | 'IfNotPresent' | 'Never',
    /** Registry credentials, tried in order. If none works, the image is pulled anonymously. */
    credentials?: RegistryCredentials[],
  ): Promise<EnsuredImage>;
  listImages(): Promise<ListedImage[]>;
  /** Exports an image as an archive that `loadImages` accepts on any node. @throws RUNTIME_NOT_FOUND. */
  saveImage(image: string): Promise<OutputStream>;
  /**
   * Loads an archive of images and returns their names. All Pods may use the images, unless `granted` restricts an
   * image to Pods that have the given credentials. With `choose`, the archive may be in OCI format or compressed, and
   * its images are treated as if they had been pulled.
   * @throws RUNTIME_IMAGE_LOAD.
   */
  loadImages(
    archive: AsyncIterable<Uint8Array>,
    granted?: { image: string; login: RegistryCredentials },
    choose?: ArchivedImageChooser,
  ): Promise<string[]>;
  /**
   * Removes an image name, and the image itself if that was its last name. Drivers without images omit this method.
   * @throws RUNTIME_REFUSED if a container uses the image.
   */
  removeImage?(name: string): Promise<void>;
  /** The node's records of the loaded images that it has installed. Absent in drivers that have no images. */
  readonly imageReceipts?: InstalledImageRecords;
  /**
   * Remove the least recently used image among those that this node has pulled and that no container uses. Returns its name;
   * undefined if there is none.
   */
  removeUnusedImage(): Promise<string | undefined>;
  /**
   * Returns the host directory in which the engine stores images and containers. If the method is absent or returns
   * undefined, the directory is unknown.
   */
  imageDirectory?(): Promise<string | undefined>;
  /**
   * Returns the bytes that a container has written outside its volumes, including its log. Drivers that cannot measure
   * this omit the method.
   */
  diskBytes?(containerId: string): Promise<number>;
  /**
   * Returns `diskBytes` split into written files and log. `writtenBytes` is absent if a container has no files of its
   * own. Drivers that cannot measure this omit the method.
   */
  diskParts?(containerId: string): Promise<{ writtenBytes?: number; logBytes: number }>;
  /** Returns true while the lease of a Pod has expired. Its containers are then frozen, which no engine reports. */
  isFenced?(podUid: string): boolean;
}

/**
 * A container log that is published in the directories that log collectors read: `/var/log/pods` and
 * `/var/log/containers`. Each node has its own directories, which its Pods see at these paths. Real driver:
 * drivers/container-logs.ts.
 */
export interface ContainerLog {
  id: string;
  podNamespace: string;
  podName: string;
  podUid: string;
  container: string;
  attempt: number;
  /** The host path of the log file that the engine writes. Absent if the path is currently unknown. */
  path?: string;
}

export interface ContainerLogs {
  /**
   * Maps a host path named by a Pod to this node's own log directory. Returns undefined if the path is not in one of
   * the log directories.
   */
  ownPath(path: string): string | undefined;
  /** Publishes exactly these containers' logs in the log directories. */
  show(logs: readonly ContainerLog[]): void;
  /** Stops updating the log directories. Their content remains, because the containers keep running. */
  stop(): void;
}

/** A folder with data that ends with its container. */
export interface StrayData {
  path: string;
  /** It is a `VOLUME` of the image below the mount of a claim, so it only seems to be in the claim. */
  isCoveringClaim: boolean;
}
