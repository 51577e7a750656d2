/**
 * The container in which the nodes of a local cluster run. Their Pods are sibling containers on the same engine. The
 * nodes' data is in a volume, which the container mounts at the engine's own path for it, because the engine mounts
 * parts of it into Pods.
 * Owns: that container and that volume.
 * Read next: up.ts, routing.ts (what runs inside), image.ts, forwarder.ts (the ports).
 */
import { posix } from 'node:path';
import { getCACertificates } from 'node:tls';
import type { ContainerCreateOptions, MountSettings } from 'dockerode';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { callDockerEngine, callDockerOrDefault, dockerErrorStatus } from '#src/drivers/docker/engine.ts';
import { hasCapSysResource, RUNTIME_DRIVER_LABELS } from '#src/drivers/engines/security.ts';
import type { TarEntry } from '#src/drivers/engines/tar.ts';
import { CONTAINER_ENGINE_FS_ROOT, NODE_CONTAINER_ENV } from '#src/drivers/system/node-container.ts';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import type { ClusterFileLayout, ClusterTopology, NodeContainerInfo } from '#src/local/layout.ts';
import type { InspectedContainerEngine } from './engine.ts';
import { copyFilesToContainer, execAndCaptureOutput } from './exec.ts';

/** The label on the container and the volume that records the user's data directory. */
const DATA_LABEL = 'kontiki.data';
/** The command in the image that runs the container's end of the port-forwarding tunnel. */
export const NODE_CONTAINER_TUNNEL_COMMAND = 'kontiki-tunnel';
const AUTHORITIES = '/etc/kontiki/authorities.pem';
const SOCKET = '/run/kontiki-engine.sock';
/** The container's stop timeout, which is longer than the time that `kontiki down` waits for a node. */
const STOP_SECONDS = 60;
/**
 * The container's main script. It runs `kontiki down` on `docker stop`, and otherwise sleeps. Its parent is a process
 * of the engine, so /proc/$PPID/root leads to the engine's file system.
 */
const MAIN = [
  `ln -sfn /proc/$PPID/root ${CONTAINER_ENGINE_FS_ROOT}`,
  // A rootless engine without cgroups would leave the sleep running.
  `trap 'kill $!; kontiki down --data "$1"; exit' TERM INT`,
  'while :; do sleep 86400 & wait $!; done',
].join('\n');
/**
 * The number of ports reserved for Pods. They follow the two Ingress ports, and end where the next cluster's ports
 * begin, since clusters are ten ports apart.
 */
const POD_PORTS = 8;
const PORT_MAX = 65_535;
/** Device cgroup rules for /dev/fuse, /dev/loop-control and the loop devices. */
const VOLUME_DEVICES = ['c 10:229 rwm', 'c 10:237 rwm', 'b 7:* rwm'];

export interface NodeContainer {
  engine: InspectedContainerEngine;
  name: string;
  /** The user's data directory. */
  layout: ClusterFileLayout;
  /** The path of the volume, which is the same for the engine and inside the container. */
  volume: string;
  /** The cluster's data directory in the container. */
  directory: string;
  /** The forwarded ports through which the dashboard exposes ports of Pods. */
  podPorts: number[];
}

/** The container's privileges beyond networking, from most to least. */
type Rights = 'devices' | 'mounts' | 'none';

interface Attempt {
  image: string;
  rights: Rights;
  canRaiseLimits: boolean;
  /** The reason why the container has no access to devices. */
  refusal: string | undefined;
}

export async function createClusterDataVolume(
  engine: InspectedContainerEngine,
  name: string,
  layout: ClusterFileLayout,
): Promise<void> {
  const volume = { Name: name, Labels: { [DATA_LABEL]: layout.directory } };
  await callDockerEngine(engine, `volume ${name}`, engine.calls.createVolume(volume));
}

/** Looks up the cluster's volume and returns the description of its container. @throws CLI_NO_VOLUME. */
export async function findNodeContainer(
  engine: InspectedContainerEngine,
  layout: ClusterFileLayout,
  { name, shape, engine: firstEngine }: NodeContainerInfo,
): Promise<NodeContainer> {
  const found = await callDockerOrDefault(engine, `volume ${name}`, engine.calls.getVolume(name).inspect(), undefined);
  if (found !== undefined) {
    const volume = found.Mountpoint;
    return { engine, name, layout, volume, directory: posix.join(volume, 'cluster'), podPorts: podPortsOf(shape) };
  }
  const remedy =
    firstEngine === engine.where
      ? "it was removed; 'kontiki up --fresh' creates a new cluster"
      : `the cluster was created on ${firstEngine}; select that engine with 'docker context use' or DOCKER_HOST, or delete ${layout.directory} if it is gone`;
  const message = `the engine at ${engine.where} has no volume ${name}, which holds the data of this cluster`;
  throw new KontikiError('CLI_NO_VOLUME', `${message}: ${remedy}`, 'never');
}

function podPortsOf({ sharedPort }: ClusterTopology): number[] {
  const last = localIngressPorts(sharedPort)?.https;
  if (last === undefined) return [];
  return Array.from({ length: POD_PORTS }, (_, at) => last + 1 + at).filter((port) => port <= PORT_MAX);
}

/** Returns the image of the running container, or undefined if the container is stopped or missing. */
export async function runningNodeContainerImage({
  engine,
  name,
}: Pick<NodeContainer, 'engine' | 'name'>): Promise<string | undefined> {
  const found = await callDockerOrDefault(engine, name, engine.calls.getContainer(name).inspect(), undefined);
  return found?.State.Running === true ? found.Config.Image : undefined;
}

/**
 * Starts the nodes' container with as many privileges as the engine allows, replacing a stopped container if there is
 * one.
 */
export async function startNodeContainer(container: NodeContainer, image: string): Promise<void> {
  // Privileged Pods need SYS_RESOURCE. An engine that itself runs in a restricted container may be unable to grant it.
  const canRaiseLimits = !container.engine.isLocal || hasCapSysResource();
  try {
    await startWithMostRights(container, { image, canRaiseLimits });
  } catch (error) {
    if (!canRaiseLimits || !isRefusal(error)) throw error;
    await startWithMostRights(container, { image, canRaiseLimits: false });
  }
}

/**
 * Returns true if the container engine rejected the container's settings. A 409 conflict is not a rejection: it means
 * that another command is starting the same container.
 */
const isRefusal = (error: unknown): boolean =>
  isKontikiError(error, 'RUNTIME_REFUSED') && dockerErrorStatus(error.cause) !== 409;

async function startWithMostRights(
  container: NodeContainer,
  wanted: Pick<Attempt, 'image' | 'canRaiseLimits'>,
): Promise<void> {
  const { engine, name } = container;
  let refusal = engine.isRootless ? 'the engine is rootless' : undefined;
  const attempts: Rights[] = engine.isRootless ? ['mounts', 'none'] : ['devices', 'mounts', 'none'];
  for (const rights of attempts) {
    // Do not force the removal, because another command may have just started the container.
    await callDockerOrDefault(engine, `remove ${name}`, engine.calls.getContainer(name).remove(), undefined);
    try {
      const options = containerOptions(container, { ...wanted, rights, refusal });
      const made = await callDockerEngine(engine, `create ${name}`, engine.calls.createContainer(options));
      await copyFilesToContainer(engine, made.id, [authoritiesOfMachine()]);
      await callDockerEngine(engine, `start ${name}`, made.start());
      if (rights === 'none' || (await mountsReachEngine(container))) return;
      await killNodeContainer(container);
      refusal ??= "the engine does not see the container's mounts";
    } catch (error) {
      if (rights === 'none' || !isRefusal(error)) throw error;
      refusal ??= `the engine refused them (${errorMessageOf(error)})`;
    }
  }
}

/**
 * Checks that mounts made in the container propagate to the engine. Podman accepts a shared mount of a directory that
 * is not shared, and Pods would then get empty directories instead of their volumes.
 */
async function mountsReachEngine({ engine, name, volume }: NodeContainer): Promise<boolean> {
  const script = [
    `[ -L ${CONTAINER_ENGINE_FS_ROOT} ] || sleep 1`,
    'mkdir -p "$0" && mount -t tmpfs tmpfs "$0" || exit 0',
    `mkdir -p "$0/mark"; [ ! -d "${CONTAINER_ENGINE_FS_ROOT}$0/mark" ] || echo seen`,
    'umount "$0"',
  ].join('\n');
  const said = await execAndCaptureOutput(engine, name, {
    command: ['sh', '-c', script, posix.join(volume, 'mount-probe')],
  });
  return said.includes('seen');
}

/** Returns this machine's trusted CA certificates as a file for the container, so that the nodes trust them too. */
function authoritiesOfMachine(): TarEntry {
  const all = [...getCACertificates('system'), ...getCACertificates('extra')];
  return { path: AUTHORITIES.slice(1), type: 'file', content: Buffer.from(all.join('\n')), mode: 0o644 };
}

function containerOptions(
  { engine, name, layout, volume, directory, podPorts }: NodeContainer,
  { image, rights, canRaiseLimits, refusal }: Attempt,
): ContainerCreateOptions {
  const bind = (Source: string, Target = Source): MountSettings => ({ Type: 'bind', Source, Target });
  return {
    name,
    Image: image,
    Hostname: name,
    Entrypoint: ['/bin/sh', '-c', MAIN, 'sh', directory],
    // This working directory makes `docker exec NAME tail n1.log` work.
    WorkingDir: directory,
    Env: [
      'PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
      'HOME=/root',
      `SSL_CERT_FILE=${AUTHORITIES}`,
      'NODE_COMPILE_CACHE=/tmp/node-compile-cache',
      `DOCKER_HOST=unix://${SOCKET}`,
      `${NODE_CONTAINER_ENV.name}=${name}`,
      `${NODE_CONTAINER_ENV.podPorts}=${podPorts.join(',')}`,
      ...(process.platform === 'linux' ? [] : [`${NODE_CONTAINER_ENV.onlyLocalhost}=1`]),
      ...(rights === 'none' ? [`${NODE_CONTAINER_ENV.privateMounts}=1`] : []),
      ...(refusal === undefined ? [] : [`${NODE_CONTAINER_ENV.noReplicatedVolumes}=${refusal}`]),
    ],
    Labels: { [DATA_LABEL]: layout.directory },
    StopTimeout: STOP_SECONDS,
    HostConfig: {
      // The nodes enter the network namespaces of their Pods, and read their control groups.
      PidMode: 'host',
      CgroupnsMode: 'host',
      UsernsMode: 'host',
      CapAdd: ['NET_ADMIN', 'NET_RAW', 'SYS_ADMIN', 'SYS_PTRACE', ...(canRaiseLimits ? ['SYS_RESOURCE'] : [])],
      SecurityOpt: ['seccomp=unconfined', 'apparmor=unconfined', 'label=disable'],
      // Mask no paths, because the nodes write to /proc/sys/net.
      MaskedPaths: [],
      ReadonlyPaths: [],
      DeviceCgroupRules: rights === 'devices' ? VOLUME_DEVICES : [],
      Mounts: [
        bind(engine.socket, SOCKET),
        // Only a bind mount can be shared. Docker Desktop on Windows looks for a bind's source in the user's WSL
        // distribution, where the engine's path does not exist, so the last attempt mounts the volume by name.
        rights === 'none'
          ? { Type: 'volume', Source: name, Target: volume }
          : { ...bind(volume), BindOptions: { Propagation: 'rshared' } },
        // Also mount the volume by name, so that `docker volume prune` sees that it is in use.
        { Type: 'volume', Source: name, Target: '/volume', ReadOnly: true },
        // Bind-mount /proc on a rootless engine, because a user namespace may not mount /proc for the host's processes,
        // and Docker 20.10 does not bind it automatically.
        ...(engine.isRootless ? [bind('/proc')] : []),
        // Bind all of /dev, because loop devices are created after the container starts.
        ...(rights === 'devices' ? [bind('/dev')] : []),
      ],
    } as NonNullable<ContainerCreateOptions['HostConfig']>,
  };
}

/** Whether the engine has containers of this cluster's Pods. */
export async function hasPodContainers({ engine, directory }: NodeContainer): Promise<boolean> {
  const all = await callDockerEngine(
    engine,
    'list',
    engine.calls.listContainers({ all: true, filters: { label: [RUNTIME_DRIVER_LABELS.directory] } }),
  );
  return all.some(({ Labels }) => Labels[RUNTIME_DRIVER_LABELS.directory]?.startsWith(`${directory}/`));
}

/** Stops the nodes and removes their Pods, without output. The container must run. */
export async function stopNodesAndRemovePods({ engine, name, directory }: NodeContainer): Promise<void> {
  const command = ['sh', '-c', '[ ! -s "$1/cluster.json" ] || kontiki down --data "$1"', 'sh', directory];
  await execAndCaptureOutput(engine, name, { command });
}

/** Kills the container and all its processes. The container is not removed, so its volume remains in use. */
export async function killNodeContainer({ engine, name }: NodeContainer): Promise<void> {
  const container = engine.calls.getContainer(name);
  try {
    await callDockerEngine(engine, `kill ${name}`, container.kill());
  } catch (error) {
    if ((await runningNodeContainerImage({ engine, name })) !== undefined) throw error;
  }
  await callDockerOrDefault(engine, `wait for ${name}`, container.wait(), undefined);
}

/** Removes the container, and the volume with all data of the cluster. */
export async function removeContainerAndVolume({ engine, name }: NodeContainer): Promise<void> {
  await callDockerOrDefault(
    engine,
    `remove ${name}`,
    engine.calls.getContainer(name).remove({ force: true }),
    undefined,
  );
  await callDockerOrDefault(engine, `remove volume ${name}`, engine.streams.getVolume(name).remove(), undefined);
}
