/**
 * The container runtime for a Docker engine. A Pod is either a sandbox container that holds its namespaces plus the
 * containers that join it, or a single container that owns the namespaces itself (sandboxless-pods.ts). All state
 * is in labels and in the Pod's files, so that a node killed with -9 finds everything again. Several nodes can share an
 * engine; each sees only the objects labelled with its data directory.
 * Read next: sandboxes.ts and containers.ts (operations), specs.ts (what is created), states.ts (what is read).
 */
import { join } from 'node:path';
import type { ContainerInfo, ContainerInspectInfo } from 'dockerode';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type {
  ImageVerification,
  Runtime,
  RuntimeContainerState,
  RuntimeInfo,
  SandboxState,
} from '#src/base/ports/runtime.ts';
import type { HostPortRules } from '../dataplane/host-port-rules.ts';
import { isContainerProcess } from '../engines/container-processes.ts';
import { dialSandbox, wrapConnectionInTls } from '../engines/dial.ts';
import { withOomKilledReason } from '../engines/oom-kills.ts';
import type { ContainerEngine } from '../engines/pod-files.ts';
import { hasCapSysResource } from '../engines/security.ts';
import { readListeningSockets } from '../engines/listeners.ts';
import { findStrayData } from '../engines/stray-data.ts';
import { readNetworkTraffic } from '../engines/traffic.ts';
import { createHostPorts } from '../host-ports/host-ports.ts';
import { podsParentOf, preparePodsParent } from '../pods-cgroup/parent.ts';
import { createSubPathMounts } from '../volumes/sub-path-mounts.ts';
import { fileSizeOrZero } from '../volumes/volumes.ts';
import {
  createContainer,
  removeDockerContainer,
  resizeContainer,
  signalContainer,
  startDockerContainer,
} from './containers.ts';
import type { cgroupsOfContainer } from '../engines/cgroup.ts';
import { renewContainerOomGroup } from '../engines/cgroup-settings.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import { callDockerEngine, connectDockerEngine, type DockerEngine, pingDockerEngine, withDeadline } from './engine.ts';
import { createDockerEventSource } from './events.ts';
import {
  cgroupManagerOf,
  DOCKER_INSPECT_TIMEOUT_MS,
  type DockerDriverState,
  inspectContainerCached,
  inspectDockerContainer,
  inspectListedContainer,
  listOwnContainers,
  mapInspectsConcurrently,
} from './host.ts';
import { readImageDirectory } from './image-directory.ts';
import { createImageUserGroupLookup } from './image-groups.ts';
import { createDockerImages } from './images.ts';
import {
  installHostStartGate,
  killRestartedContainer,
  listSandboxlessContainers,
  withStartFailure,
} from './sandboxless-containers.ts';
import { createSandboxlessPods, sandboxlessPodNetnsPath } from './sandboxless-pods.ts';
import { createDockerNetworks, dockerNetworkName } from './networks.ts';
import { listSandboxes, removeSandbox, runSandbox, stopSandbox } from './sandboxes.ts';
import {
  attachToDockerContainer,
  attachToExitedContainer,
  openDockerContainerLogs,
  startDockerExec,
} from './sessions.ts';
import { containerStateFromDocker, sandboxStateFromDocker, uninspectedContainerState } from './states.ts';
import { createTerminationMessages } from './termination-messages.ts';
import { readDockerContainerUsage } from './usage.ts';
import { readRemappedRootUser } from './user-namespace.ts';
import { createDockerVolumes } from './volumes.ts';

const NOT_INSPECTED: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'The state of a container is unknown.',
  remedy: 'Restart the Docker engine.',
  expiresMs: 60_000,
};

export { connectDockerEngine, pingDockerEngine } from './engine.ts';

export interface DockerRuntimeOptions {
  docker?: DockerEngine;
  node: string;
  /** Nodes with the same label share a Docker network. Used only with `network: 'bridge'`. */
  clusterLabel?: string;
  /** The node's data directory. */
  directory: string;
  /**
   * How Pods are connected. With `netns` a Pod gets an empty network namespace that the data plane connects; with
   * `bridge` the engine assigns addresses.
   */
  network: 'netns' | 'bridge';
  log: Log;
  /** The timeout for one list or inspect call; 5 s by default. */
  answerTimeoutMs?: number;
  /**
   * The policy that decides which Pods must present registry credentials before they may use an image that is already
   * present.
   */
  imageVerification?: ImageVerification | undefined;
  /** True if an image that was built on this engine runs whatever its pull policy, as in a local cluster. */
  runsBuiltImages?: boolean | undefined;
  /** The hostPort rules of the data plane that connects these Pods. */
  hostPorts?: HostPortRules | undefined;
  /** True if containers go into the cgroup of all Pods. */
  hasPodsCgroup?: boolean | undefined;
  /** True if they go there only to share its CPU weight. That needs no rights on the machine. */
  groupsPods?: boolean | undefined;
  /** Finds the cgroups of a listed container; by default in `/proc`. */
  cgroupsOf?: typeof cgroupsOfContainer;
}

export function createDockerRuntime(options: DockerRuntimeOptions): ContainerEngine {
  const engine = options.docker ?? connectDockerEngine();
  const { answerTimeoutMs = DOCKER_INSPECT_TIMEOUT_MS } = options;
  const { clusterLabel = 'default' } = options;
  const networkMode = options.network === 'netns' ? 'none' : dockerNetworkName(clusterLabel);
  const host = createHost(options, { engine, networkMode, answerTimeoutMs });
  const image = async (): Promise<string> => (await host.images.pause()).image;
  const networks = createDockerNetworks({ engine, clusterLabel, image, log: options.log });
  let version = 'docker://unknown';
  const attachments = createAttachments(host);
  const events = createDockerEventSource({
    engine,
    directory: options.directory,
    log: options.log,
    onChange(id, action) {
      host.known.delete(id);
      if (action === 'start') void killRestartedContainer(host, id);
    },
  });

  return {
    volumes: createDockerVolumes(host),
    async info() {
      // If the engine is unreachable, the last known version is used. Reporting the outage is left to `ping`.
      version = await readVersion(engine, answerTimeoutMs).catch(() => version);
      return infoOf(version, options.network);
    },
    ping: (timeoutMs) => pingDockerEngine(engine, timeoutMs),

    async runSandbox(spec) {
      if (options.network === 'bridge' && !spec.hostNetwork) await networks.ensure();
      return runSandbox(host, spec);
    },
    stopSandbox: (id) => stopSandbox(host, id),
    async removeSandbox(id) {
      await removeSandbox(host, id);
      if (options.network === 'bridge') await networks.removeWhenEmpty();
    },

    createContainer: (sandboxId, spec) => createContainer(host, sandboxId, spec),
    startContainer: (id, connect) => startDockerContainer(host, id, connect),
    resizeContainer: (id, resources) => resizeContainer(host, id, resources),
    signalContainer: (id, signal) => signalContainer(host, id, signal),
    removeContainer(id) {
      attachments.forget(id);
      return removeDockerContainer(host, id);
    },
    listSandboxes: () => listSandboxes(host),
    async listContainers() {
      const all = await listOwnContainers(host, 'container');
      return (await mapInspectsConcurrently(all, (listed) => listedContainer(host, listed, options.cgroupsOf))).flatMap(
        (state) => state ?? [],
      );
    },
    async inspectContainer(id) {
      return await stateOf(host, await inspectDockerContainer(host, id));
    },
    async diskBytes(id) {
      const { writtenBytes, logBytes } = await diskPartsOf(engine, id);
      return writtenBytes + logBytes;
    },
    diskParts: (id) => diskPartsOf(engine, id),
    usage: async (ids) =>
      (await mapInspectsConcurrently(ids, (id) => readDockerContainerUsage(host, id))).flatMap((usage) => usage ?? []),
    traffic: (pid) => Promise.resolve(readNetworkTraffic(pid)),
    listeners: readListeningSockets,
    strayData: findStrayData,
    onEvent: (handle) => events.subscribe(handle),

    async logs(id, logOptions) {
      const info = await inspectContainerCached(host, id);
      return openDockerContainerLogs(engine, id, { ...logOptions, tty: info.Config.Tty });
    },
    async exec(id, execOptions) {
      const { State } = await inspectContainerCached(host, id);
      return await startDockerExec(engine, id, { ...execOptions, containerPid: State.Pid });
    },
    attach: attachments.attach,
    async dial(sandboxId, port, { tls } = { tls: false }) {
      const { ip, netnsPath } = await placeOf(host, sandboxId, port);
      const connection = await dialSandbox({ ip, netnsPath }, port);
      return tls ? await wrapConnectionInTls(connection) : connection;
    },

    ensureImage: (image, policy, credentials) => host.images.ensure(image, policy, credentials),
    listImages: () => host.images.list(),
    saveImage: (image) => host.images.save(image),
    loadImages: (archive, granted, choose) => host.images.load(archive, granted, choose),
    removeImage: (name) => host.images.remove(name),
    imageReceipts: host.images.receipts,
    removeUnusedImage: () => host.images.removeUnused(),
    imageDirectory: () => readImageDirectory(engine),
  };
}

function createHost(
  options: DockerRuntimeOptions,
  { engine, ...settings }: Pick<DockerDriverState, 'engine' | 'networkMode' | 'answerTimeoutMs'>,
): DockerDriverState {
  const { node, directory, log } = options;
  const runtimeDirectory = join(directory, 'runtime');
  const files = join(runtimeDirectory, 'docker');
  const host: DockerDriverState = {
    node,
    directory,
    log,
    engine,
    ...settings,
    images: createDockerImages(engine, log, runtimeDirectory, {
      verification: options.imageVerification,
      runsBuiltImages: options.runsBuiltImages,
    }),
    imageGroups: createImageUserGroupLookup(engine, options.directory),
    hostPorts: createHostPorts(log, options.hostPorts),
    terminationMessages: createTerminationMessages(engine),
    subPaths: createSubPathMounts(join(runtimeDirectory, 'sub-paths'), log),
    enforced: keptOnce(() => readEnforced(engine)),
    remapped: keptOnce(() => readRemappedRootUser(engine)),
    isPodman: keptOnce(async () => isPodman(await callDockerEngine(engine, 'version', engine.calls.version()))),
    podsParent:
      options.hasPodsCgroup || options.groupsPods
        ? keptOnce(async () => {
            const manager = await cgroupManagerOf(host);
            return options.hasPodsCgroup ? await preparePodsParent(manager) : podsParentOf(manager);
          })
        : undefined,
    files,
    sandboxlessPods: createSandboxlessPods(files, () => listSandboxlessContainers(host), log),
    coming: new Map(),
    mounted: new Map(),
    oomGroups: new Set(),
    gate: keptOnce(() => installHostStartGate(host)),
    // The cache is bounded because entries are dropped on removal events, which a broken event stream may lose.
    known: new BoundedCache({ bytesMax: 128 * MIB, entriesMax: 8192 }),
    inspecting: new Map(),
  };
  return host;
}

/** The IP address and network namespace through which a Pod's servers are reached. */
async function placeOf(
  host: DockerDriverState,
  sandboxId: string,
  port: number,
): Promise<Pick<SandboxState, 'ip' | 'netnsPath'>> {
  const over = (): Error =>
    new KontikiError('RUNTIME_NOT_FOUND', `sandbox ${sandboxId.slice(0, 12)} does not run any more`, 'later');
  const sandboxless = await host.sandboxlessPods.find(sandboxId);
  if (sandboxless) {
    const netnsPath = sandboxlessPodNetnsPath(sandboxless);
    if (sandboxless.spec.hostNetwork) return {};
    if (netnsPath === undefined && !sandboxless.isStopped)
      // The container is between two restarts.
      throw new KontikiError('RUNTIME_DIAL', `dial tcp port ${port} in the Pod: connect: connection refused`, 'later');
    if (netnsPath === undefined) throw over();
    return { netnsPath, ...(sandboxless.spec.podIp === undefined ? {} : { ip: sandboxless.spec.podIp }) };
  }
  const info = await inspectContainerCached(host, sandboxId);
  const state = sandboxStateFromDocker(info);
  // The container may have exited unnoticed, and its PID may belong to another process by now.
  if (state.netnsPath !== undefined && !isContainerProcess(info.State.Pid, info.Id)) throw over();
  return state;
}

/** The disk usage of a container's writable layer and log. The engine computes the size on request. */
async function diskPartsOf(engine: DockerEngine, id: string): Promise<{ writtenBytes: number; logBytes: number }> {
  const container = engine.calls.getContainer(id) as unknown as Sized;
  const { SizeRw = 0, LogPath } = await callDockerEngine(engine, 'size', container.inspect({ size: true }));
  return { writtenBytes: SizeRw, logBytes: fileSizeOrZero(LogPath) };
}

/** The `size` option of inspect, which dockerode's types lack. */
interface Sized {
  inspect(options: { size: boolean }): Promise<{ SizeRw?: number; LogPath?: string }>;
}

async function readEnforced(engine: DockerEngine): Promise<readonly string[]> {
  const { SecurityOptions } = (await callDockerEngine(engine, 'info', engine.calls.info())) as {
    SecurityOptions?: string[];
  };
  return SecurityOptions ?? [];
}

/** Memoizes an async call. A failed call is retried on the next use. */
function keptOnce<T>(read: () => Promise<T>): () => Promise<T> {
  let kept: Promise<T> | undefined;
  return () =>
    (kept ??= read().catch((error: unknown) => {
      kept = undefined;
      throw error;
    }));
}

const isPodman = ({ Components }: { Components?: { Name?: string }[] }): boolean =>
  Components?.some(({ Name }) => Name === 'Podman Engine') ?? false;

/** Reads the engine's name and version, such as `docker://20.10.24`. */
async function readVersion(engine: DockerEngine, timeoutMs: number): Promise<string> {
  const asked = callDockerEngine(engine, 'version', engine.calls.version());
  asked.catch(() => undefined); // The call may still fail after the deadline.
  const answer = await withDeadline(asked, timeoutMs, () => new Error('no answer'));
  return `${isPodman(answer) ? 'podman' : 'docker'}://${answer.Version}`;
}

function infoOf(version: string, network: DockerRuntimeOptions['network']): RuntimeInfo {
  const limits: string[] = [];
  if (!hasCapSysResource())
    limits.push(
      'this host lacks CAP_SYS_RESOURCE: privileged containers cannot be started, and no container is spared when memory runs out',
    );
  if (process.getuid?.() !== 0) limits.push('not root: an emptyDir of medium Memory is stored on disk');
  if (network === 'bridge')
    limits.push(
      "Pods have addresses of the engine's network: port-forward reaches servers that listen on the Pod's address",
      'Pods reach each other, but neither Services nor the API, which answer on the loopback addresses of this machine: a node that is root, with ip, nft and nsenter, connects them',
    );
  return { version, idScheme: 'docker', containers: 'isolated', network, limits };
}

async function stateOf(host: DockerDriverState, info: ContainerInspectInfo): Promise<RuntimeContainerState> {
  return await host.terminationMessages.add(
    info,
    withStartFailure(host, withOomKilledReason(containerStateFromDocker(info))),
  );
}

async function listedContainer(
  host: DockerDriverState,
  listed: ContainerInfo,
  cgroupsOf: DockerRuntimeOptions['cgroupsOf'],
): Promise<RuntimeContainerState | undefined> {
  try {
    const info = await inspectListedContainer(host, listed);
    // The kubelet lists its containers every 10 s, so the setting is never lost for longer.
    if (info?.State.Running && info.Config.Labels[RUNTIME_DRIVER_LABELS.oomGroup] === 'true')
      renewContainerOomGroup(info.State.Pid, info.Id, cgroupsOf);
    return info && (await stateOf(host, info));
  } catch (error) {
    host.log.warn(
      'failed to inspect a container',
      { container: listed.Id, error: errorMessageOf(error) },
      NOT_INSPECTED,
    );
    return uninspectedContainerState(listed);
  }
}

interface Attachments {
  attach: Runtime['attach'];
  /** Drops the state of a removed container. */
  forget(id: string): void;
}

/**
 * Handles clients that attach to containers. If a container was created for attaching, its first client also gets the
 * earlier output.
 */
function createAttachments(host: DockerDriverState): Attachments {
  const { engine } = host;
  /** Containers whose output so far was already sent to a client. */
  const attached = new BoundedCache<string, true>({ bytesMax: MIB });
  return {
    forget: (id) => attached.delete(id),
    async attach(id, attachOptions) {
      const info = await inspectContainerCached(host, id);
      // The container was created for a client that attaches (`kubectl run -i`), and may exit before the client
      // connects.
      const logs = info.Config.StdinOnce && !attached.get(info.Id);
      if (logs) attached.set(info.Id, true);
      const { State } = logs ? await inspectDockerContainer(host, id) : info;
      if (logs && !State.Running)
        return await attachToExitedContainer(engine, id, { tty: info.Config.Tty, exitCode: State.ExitCode });
      return await attachToDockerContainer(engine, id, { ...attachOptions, tty: info.Config.Tty, logs });
    },
  };
}
