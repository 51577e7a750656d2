/**
 * The container runtime for a Docker engine. A Pod is either a sandbox container that holds its namespaces plus the
 * containers that join it, or a single container that owns the namespaces itself (single-container-pods.ts). All state
 * is in labels and in the Pod's files, so that a node killed with -9 finds everything again. Several nodes can share an
 * engine; each sees only the objects labelled with its data directory.
 * Read next: sandboxes.ts and containers.ts (operations), specs.ts (what is created), states.ts (what is read).
 */
import { join } from 'node:path';
import type { ContainerInfo, ContainerInspectInfo } from 'dockerode';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { errorMessageOf, Fault } from '#src/base/fault.ts';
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
import { isOfContainer } from '../engines/container-processes.ts';
import { dialSandbox, overTls } from '../engines/dial.ts';
import { withOomKill } from '../engines/oom-kills.ts';
import type { ContainerEngine } from '../engines/pod-files.ts';
import { hasSysResource } from '../engines/security.ts';
import { trafficOf } from '../engines/traffic.ts';
import { createHostPorts } from '../host-ports/host-ports.ts';
import { createSubPaths } from '../volumes/sub-path-mounts.ts';
import { fileBytes } from '../volumes/volumes.ts';
import { createContainer, remove, resizeContainer, signalContainer, startContainer } from './containers.ts';
import { call, connectEngine, type Engine, pingEngine, withDeadline } from './engine.ts';
import { createEvents } from './events.ts';
import { ANSWER_TIMEOUT_MS, type Host, inAll, inspect, inspectKnown, inspectListed, listKind } from './host.ts';
import { readImageDirectory } from './image-directory.ts';
import { createImageGroups } from './image-groups.ts';
import { createImages } from './images.ts';
import { endRestarted, findMembers, gateOf, withStartFailure } from './single-containers.ts';
import { createLonePods, networkOf } from './single-container-pods.ts';
import { createNetworks, networkName } from './networks.ts';
import { listSandboxes, removeSandbox, runSandbox, stopSandbox } from './sandboxes.ts';
import { attachTo, openLogs, startExec, whatWasSaid } from './sessions.ts';
import { containerState, sandboxState, uncertainState } from './states.ts';
import { createTerminationMessages } from './termination-messages.ts';
import { usageOf } from './usage.ts';
import { readRemappedRoot } from './user-namespace.ts';
import { createDockerVolumes } from './volumes.ts';

const NOT_INSPECTED: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'The state of a container is unknown.',
  remedy: 'Restart the Docker engine.',
  expiresMs: 60_000,
};

export { connectEngine, pingEngine } from './engine.ts';

export interface DockerRuntimeOptions {
  docker?: Engine;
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
  /** The hostPort rules of the data plane that connects these Pods. */
  hostPorts?: HostPortRules | undefined;
}

export function createDockerRuntime(options: DockerRuntimeOptions): ContainerEngine {
  const engine = options.docker ?? connectEngine();
  const { answerTimeoutMs = ANSWER_TIMEOUT_MS } = options;
  const { clusterLabel = 'default' } = options;
  const networkMode = options.network === 'netns' ? 'none' : networkName(clusterLabel);
  const host = createHost(options, { engine, networkMode, answerTimeoutMs });
  const image = async (): Promise<string> => (await host.images.pause()).image;
  const networks = createNetworks({ engine, clusterLabel, image, log: options.log });
  let version = 'docker://unknown';
  const attachments = createAttachments(host);
  const events = createEvents({
    engine,
    directory: options.directory,
    log: options.log,
    onChange(id, action) {
      host.known.delete(id);
      if (action === 'start') void endRestarted(host, id);
    },
  });

  return {
    volumes: createDockerVolumes(host),
    async info() {
      // If the engine is unreachable, the last known version is used. Reporting the outage is left to `ping`.
      version = await readVersion(engine, answerTimeoutMs).catch(() => version);
      return infoOf(version, options.network);
    },
    ping: (timeoutMs) => pingEngine(engine, timeoutMs),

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
    startContainer: (id, connect) => startContainer(host, id, connect),
    resizeContainer: (id, resources) => resizeContainer(host, id, resources),
    signalContainer: (id, signal) => signalContainer(host, id, signal),
    removeContainer(id) {
      attachments.forget(id);
      return remove(host, id);
    },
    listSandboxes: () => listSandboxes(host),
    async listContainers() {
      const all = await listKind(host, 'container');
      return (await inAll(all, (listed) => listedContainer(host, listed))).flatMap((state) => state ?? []);
    },
    async inspectContainer(id) {
      return await stateOf(host, await inspect(host, id));
    },
    async diskBytes(id) {
      const { writtenBytes, logBytes } = await diskPartsOf(engine, id);
      return writtenBytes + logBytes;
    },
    diskParts: (id) => diskPartsOf(engine, id),
    usage: async (ids) => (await inAll(ids, (id) => usageOf(host, id))).flatMap((usage) => usage ?? []),
    traffic: (pid) => Promise.resolve(trafficOf(pid)),
    onEvent: (handle) => events.subscribe(handle),

    async logs(id, logOptions) {
      const info = await inspectKnown(host, id);
      return openLogs(engine, id, { ...logOptions, tty: info.Config.Tty });
    },
    async exec(id, execOptions) {
      const { State } = await inspectKnown(host, id);
      return await startExec(engine, id, { ...execOptions, containerPid: State.Pid });
    },
    attach: attachments.attach,
    async dial(sandboxId, port, { tls } = { tls: false }) {
      const { ip, netnsPath } = await placeOf(host, sandboxId, port);
      const connection = await dialSandbox({ ip, netnsPath }, port);
      return tls ? await overTls(connection) : connection;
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
  { engine, ...settings }: Pick<Host, 'engine' | 'networkMode' | 'answerTimeoutMs'>,
): Host {
  const { node, directory, log } = options;
  const runtimeDirectory = join(directory, 'runtime');
  const files = join(runtimeDirectory, 'docker');
  const host: Host = {
    node,
    directory,
    log,
    engine,
    ...settings,
    images: createImages(engine, log, runtimeDirectory, options.imageVerification),
    imageGroups: createImageGroups(engine, options.directory),
    hostPorts: createHostPorts(log, options.hostPorts),
    terminationMessages: createTerminationMessages(engine),
    subPaths: createSubPaths(join(runtimeDirectory, 'sub-paths'), log),
    enforced: keptOnce(() => readEnforced(engine)),
    remapped: keptOnce(() => readRemappedRoot(engine)),
    isPodman: keptOnce(async () => isPodman(await call(engine, 'version', engine.calls.version()))),
    files,
    lonePods: createLonePods(files, () => findMembers(host), log),
    coming: new Map(),
    mounted: new Map(),
    gate: keptOnce(() => gateOf(host)),
    // The cache is bounded because entries are dropped on removal events, which a broken event stream may lose.
    known: new BoundedCache({ bytesMax: 128 * MIB, entriesMax: 8192 }),
    inspecting: new Map(),
  };
  return host;
}

/** The IP address and network namespace through which a Pod's servers are reached. */
async function placeOf(host: Host, sandboxId: string, port: number): Promise<Pick<SandboxState, 'ip' | 'netnsPath'>> {
  const over = (): Error =>
    new Fault('RUNTIME_NOT_FOUND', `sandbox ${sandboxId.slice(0, 12)} does not run any more`, 'later');
  const lone = await host.lonePods.find(sandboxId);
  if (lone) {
    const netnsPath = networkOf(lone);
    if (lone.spec.hostNetwork) return {};
    if (netnsPath === undefined && !lone.isStopped)
      // The container is between two restarts.
      throw new Fault('RUNTIME_DIAL', `dial tcp port ${port} in the Pod: connect: connection refused`, 'later');
    if (netnsPath === undefined) throw over();
    return { netnsPath, ...(lone.spec.podIp === undefined ? {} : { ip: lone.spec.podIp }) };
  }
  const info = await inspectKnown(host, sandboxId);
  const state = sandboxState(info);
  // The container may have exited unnoticed, and its PID may belong to another process by now.
  if (state.netnsPath !== undefined && !isOfContainer(info.State.Pid, info.Id)) throw over();
  return state;
}

/** The disk usage of a container's writable layer and log. The engine computes the size on request. */
async function diskPartsOf(engine: Engine, id: string): Promise<{ writtenBytes: number; logBytes: number }> {
  const container = engine.calls.getContainer(id) as unknown as Sized;
  const { SizeRw = 0, LogPath } = await call(engine, 'size', container.inspect({ size: true }));
  return { writtenBytes: SizeRw, logBytes: fileBytes(LogPath) };
}

/** The `size` option of inspect, which dockerode's types lack. */
interface Sized {
  inspect(options: { size: boolean }): Promise<{ SizeRw?: number; LogPath?: string }>;
}

async function readEnforced(engine: Engine): Promise<readonly string[]> {
  const { SecurityOptions } = (await call(engine, 'info', engine.calls.info())) as { SecurityOptions?: string[] };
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
async function readVersion(engine: Engine, timeoutMs: number): Promise<string> {
  const asked = call(engine, 'version', engine.calls.version());
  asked.catch(() => undefined); // The call may still fail after the deadline.
  const answer = await withDeadline(asked, timeoutMs, () => new Error('no answer'));
  return `${isPodman(answer) ? 'podman' : 'docker'}://${answer.Version}`;
}

function infoOf(version: string, network: DockerRuntimeOptions['network']): RuntimeInfo {
  const limits: string[] = [];
  if (!hasSysResource())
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

async function stateOf(host: Host, info: ContainerInspectInfo): Promise<RuntimeContainerState> {
  return await host.terminationMessages.add(info, withStartFailure(host, withOomKill(containerState(info))));
}

async function listedContainer(host: Host, listed: ContainerInfo): Promise<RuntimeContainerState | undefined> {
  try {
    const info = await inspectListed(host, listed);
    return info && (await stateOf(host, info));
  } catch (error) {
    host.log.warn(
      'a container cannot be inspected',
      { container: listed.Id, error: errorMessageOf(error) },
      NOT_INSPECTED,
    );
    return uncertainState(listed);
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
function createAttachments(host: Host): Attachments {
  const { engine } = host;
  /** Containers whose output so far was already sent to a client. */
  const attached = new BoundedCache<string, true>({ bytesMax: MIB });
  return {
    forget: (id) => attached.delete(id),
    async attach(id, attachOptions) {
      const info = await inspectKnown(host, id);
      // The container was created for a client that attaches (`kubectl run -i`), and may exit before the client
      // connects.
      const logs = info.Config.StdinOnce && !attached.get(info.Id);
      if (logs) attached.set(info.Id, true);
      const { State } = logs ? await inspect(host, id) : info;
      if (logs && !State.Running)
        return await whatWasSaid(engine, id, { tty: info.Config.Tty, exitCode: State.ExitCode });
      return await attachTo(engine, id, { ...attachOptions, tty: info.Config.Tty, logs });
    },
  };
}
