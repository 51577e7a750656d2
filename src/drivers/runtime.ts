/**
 * Chooses a node's container runtime: Docker if an engine responds, otherwise confined processes on this host. The choice
 * is stored with the node's data, because its containers stay with their engine.
 * The engine is the one that `docker` would use (docker/engine-address.ts).
 */
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ImageVerification, ProcessConfinement } from '#src/base/ports/runtime.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { HOST_FILE_ACCESS, processConfinementOf, WITHOUT_ENGINE } from '#src/base/process-runtime.ts';
import type { HostPortRules } from './dataplane/host-port-rules.ts';
import type { ContainerEngine } from './engines/pod-files.ts';
import { removeAllPods } from './engines/remove-pods.ts';
import { findProcessConfinement } from './process/confinement/confinement.ts';
import { createProcessRuntime } from './process/process.ts';

export interface RuntimeChoice {
  /**
   * The requested runtime. `auto` selects the engine that the node used before. A node that has had none selects
   * `docker` if the engine responds, otherwise `process`.
   */
  wanted: 'auto' | 'docker' | 'containerd' | 'process';
  node: string;
  /** The node's data directory; the driver keeps its files in `runtime` below it. */
  directory: string;
  /**
   * True if the data plane can connect network namespaces, which needs root; otherwise the engine assigns addresses.
   */
  routed: boolean;
  /** The hostPort rules of the data plane that connects the Pods. */
  hostPorts?: HostPortRules | undefined;
  imageVerification?: ImageVerification | undefined;
  /** True if containers go into the cgroup of all Pods (pods-cgroup/pods-cgroup.ts). */
  hasPodsCgroup?: boolean;
  /** True if Docker's containers go there even though the node sets no limits. */
  groupsPods?: boolean;
  /** The node's setting `local`. */
  isLocal?: boolean;
  /** True if the other nodes of a local cluster run on this machine. */
  hasSiblings?: boolean;
  clock: Clock;
  log: Log;
}

/** A node that has an engine starts without its answer. One that chooses must not take a busy engine for none. */
const ENGINE_ANSWER_MS = { kept: 3000, choosing: 10_000 };

const PROCESS_LIMITS = [
  'the process runtime runs programs of this host: images are not unpacked, and CPU and memory limits, mounts and capabilities are not enforced',
];

type Kind = 'docker' | 'containerd' | 'process';

/** The file that records the chosen runtime, relative to the data directory. */
const KEPT = 'runtime/chosen';

/**
 * The runtime that this node used before, which still has its containers. If an older version did not record it, it is
 * inferred from the files in the directory.
 */
export function keptRuntimeKind(directory: string): Kind | undefined {
  const at = (path: string): string => join(directory, path);
  if (existsSync(at(KEPT))) {
    const kept = readFileSync(at(KEPT), 'utf8').trim();
    return kept === 'docker' || kept === 'containerd' || kept === 'process' ? kept : undefined;
  }
  const holds = (path: string): boolean => existsSync(at(path)) && readdirSync(at(path)).length > 0;
  if (holds('runtime/docker')) return 'docker';
  return holds('runtime/sandboxes') ? 'process' : undefined;
}

/** The file with `RuntimeInfo.version`, if the node runs processes. */
const PROCESS_VERSION = 'runtime/process-version';

/** How the Pods of a node that has found no engine are confined. Earlier releases recorded nothing, and confined nothing. */
export function keptProcessConfinement(directory: string): ProcessConfinement {
  const path = join(directory, PROCESS_VERSION);
  return (existsSync(path) ? processConfinementOf(readFileSync(path, 'utf8').trim()) : undefined) ?? 'unconfined';
}

/** Writes only a change, so that a node starts on a full disk. */
function keep(path: string, value: string): void {
  if (existsSync(path) && readFileSync(path, 'utf8').trim() === value) return;
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `${value}\n`);
}

/**
 * Chooses and creates the runtime of a starting node.
 * @throws RUNTIME_UNAVAILABLE or RUNTIME_PERMISSION if Docker was explicitly requested.
 */
export async function chooseRuntime(choice: RuntimeChoice): Promise<ContainerEngine> {
  const log = choice.log.scope('runtime');
  const before = keptRuntimeKind(choice.directory);
  const kept = choice.wanted === 'auto' && before !== 'process' ? before : undefined;
  // Without a routed network, its containers and its siblings' processes would not reach each other. They all move at once.
  const waitsForMove =
    choice.wanted === 'auto' && before === 'process' && !choice.routed && choice.hasSiblings === true;
  const { kind, runtime } = waitsForMove
    ? await confinedProcesses(choice, log)
    : await makeRuntime({ ...choice, wanted: kept ?? choice.wanted }, { log, isKept: kept !== undefined });
  if (before === 'process' && kind !== 'process') {
    // The engine starts these Pods again. The choice is recorded afterwards, so that a crash cannot leave them running twice.
    const pods = await removeAllPods(processRuntime(choice, log), choice.clock);
    log.info('stopped the Pods that ran as host processes; they start again as containers', { pods: pods.length });
  }
  if (kind === 'process') keep(join(choice.directory, PROCESS_VERSION), (await runtime.info()).version);
  keep(join(choice.directory, KEPT), kind);
  return runtime;
}

/** Opens a runtime that a stopped node may have used, and leaves the node's choice as it is. */
export async function openRuntime(choice: RuntimeChoice & { wanted: Kind }): Promise<ContainerEngine> {
  return (await makeRuntime(choice, { log: choice.log.scope('runtime'), isKept: false })).runtime;
}

async function makeRuntime(
  choice: RuntimeChoice,
  { log, isKept }: { log: Log; isKept: boolean },
): Promise<{ kind: Kind; runtime: ContainerEngine }> {
  if (choice.wanted === 'containerd') return { kind: 'containerd', runtime: await containerdRuntime(choice, log) };
  if (choice.wanted === 'process') return { kind: 'process', runtime: processRuntime(choice, log) };
  try {
    return { kind: 'docker', runtime: await dockerRuntime(choice, { log, isKept }) };
  } catch (error) {
    // A bug in this program must not be mistaken for a machine without an engine.
    if (choice.wanted === 'docker' || !isKontikiError(error)) throw error;
    log.info('Docker is unavailable; running containers as host processes', { error: errorMessageOf(error) });
  }
  return await confinedProcesses(choice, log);
}

async function confinedProcesses(choice: RuntimeChoice, log: Log): Promise<{ kind: Kind; runtime: ContainerEngine }> {
  const confinement = await findProcessConfinement(resolve(choice.directory, 'runtime'), log);
  return { kind: 'process', runtime: processRuntime(choice, log, confinement) };
}

const processRuntime = (choice: RuntimeChoice, log: Log, confinement?: ProcessConfinement): ContainerEngine =>
  createProcessRuntime({
    // The path is absolute, because containers receive paths below it and have their own working directory.
    directory: resolve(choice.directory, 'runtime'),
    namespaces: choice.routed,
    confinement,
    limits: confinement === undefined ? PROCESS_LIMITS : [WITHOUT_ENGINE, HOST_FILE_ACCESS[confinement]],
    log,
    hostPorts: choice.hostPorts,
  });

async function containerdRuntime(
  { node, directory, routed, ...rest }: RuntimeChoice,
  log: Log,
): Promise<ContainerEngine> {
  if (process.getuid?.() !== 0)
    throw new KontikiError('RUNTIME_PERMISSION', 'runtime: containerd needs root; use docker or process', 'never');
  const { connectCri } = await import('./cri/client.ts');
  const { createCriRuntime } = await import('./cri/cri.ts');
  const { prepareCriEngine } = await import('./cri/prepare.ts');
  const engine = connectCri();
  const facts = await prepareCriEngine(engine, log);
  if (facts.network === 'netns' && !routed)
    throw new KontikiError(
      'RUNTIME_UNSUPPORTED',
      'containerd has no network for Pods, and Kontiki cannot make one here: install ip, nft and nsenter, or a CNI plug-in',
      'never',
    );
  const { hostPorts, imageVerification, hasPodsCgroup } = rest;
  const settings = { hostPorts, imageVerification, hasPodsCgroup };
  return createCriRuntime({ engine, node, directory: resolve(directory), log, facts, ...settings });
}

async function dockerRuntime(
  { node, directory, routed, hostPorts, imageVerification, hasPodsCgroup, groupsPods, isLocal }: RuntimeChoice,
  { log, isKept }: { log: Log; isKept: boolean },
): Promise<ContainerEngine> {
  // The driver is loaded lazily, so that nodes without Docker do not load its client.
  const { connectDockerEngine, createDockerRuntime, pingDockerEngine } = await import('./docker/docker.ts');
  const docker = connectDockerEngine();
  try {
    await pingDockerEngine(docker, isKept ? ENGINE_ANSWER_MS.kept : ENGINE_ANSWER_MS.choosing);
  } catch (error) {
    // The node's containers keep running in the engine, so the node waits for it and is not ready in the meantime.
    if (!isKept) throw error;
    log.warn("waiting for Docker, which runs this node's containers and is not responding", {
      error: errorMessageOf(error),
    });
  }
  const data = resolve(directory);
  return createDockerRuntime({
    docker,
    node,
    directory: data,
    // The nodes of a local cluster are in sibling directories.
    clusterLabel: hash('sha256', dirname(data)).slice(0, 8),
    network: routed ? 'netns' : 'bridge',
    log,
    // Without the data plane's addresses, a host port is opened at all addresses of the machine.
    hostPorts: routed || isLocal === true ? hostPorts : undefined,
    imageVerification,
    runsBuiltImages: isLocal,
    hasPodsCgroup,
    groupsPods,
  });
}
