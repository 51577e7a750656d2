/** Builds the engine requests for sandboxes and containers. Pure. */
import type { ContainerCreateOptions, HostConfig } from 'dockerode';
import type { ContainerMount, ContainerSpec, SandboxSpec } from '#src/base/ports/runtime.ts';
import { imageNameInContainerEngine } from '../engines/demo-image.ts';
import { isDemoImage } from '#src/base/demo-image.ts';
import { type BindMount, nodeProvidedFileMounts, type NodeProvidedFiles } from '../engines/mounts.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import { bindOptionsOf, DOCKER_MOUNT_PROPAGATION } from './read-only-mounts.ts';
import { hostNetworkMode } from '../system/node-container.ts';

/** Information about the Pod of a new container, from the labels of its sandbox. */
export interface DockerSandboxInfo {
  id: string;
  podUid: string;
  podName: string;
  attempt: number;
  hostNetwork: boolean;
  sharePids: boolean;
  hostPid?: boolean;
  hostIpc?: boolean;
  userNamespace?: boolean;
  handler?: string;
  /** The cgroup that bounds the Pod's containers together. */
  cgroupParent?: string;
  ip?: string;
}

export function sandboxInfoFromLabels(id: string, labels: Record<string, string>): DockerSandboxInfo {
  const ip = labels[RUNTIME_DRIVER_LABELS.ip];
  const handler = labels[RUNTIME_DRIVER_LABELS.handler];
  const cgroupParent = labels[RUNTIME_DRIVER_LABELS.cgroupParent];
  return {
    id,
    podUid: labels[RUNTIME_DRIVER_LABELS.podUid] ?? '',
    podName: labels[RUNTIME_DRIVER_LABELS.podName] ?? '',
    attempt: Number(labels[RUNTIME_DRIVER_LABELS.attempt] ?? 0),
    hostNetwork: labels[RUNTIME_DRIVER_LABELS.hostNetwork] === 'true',
    sharePids: labels[RUNTIME_DRIVER_LABELS.sharePids] === 'true',
    ...(labels[RUNTIME_DRIVER_LABELS.hostPid] === 'true' ? { hostPid: true } : {}),
    ...(labels[RUNTIME_DRIVER_LABELS.hostIpc] === 'true' ? { hostIpc: true } : {}),
    ...(labels[RUNTIME_DRIVER_LABELS.userNamespace] === 'true' ? { userNamespace: true } : {}),
    ...(handler === undefined ? {} : { handler }),
    ...(cgroupParent === undefined ? {} : { cgroupParent }),
    ...(ip === undefined ? {} : { ip }),
  };
}

export interface DockerOwnerNode {
  node: string;
  directory: string;
}

/** The name of a container, which only `docker ps` shows. */
function nameOf(parts: string[], unique: string): string {
  return ['kontiki', ...parts, unique]
    .join('_')
    .replaceAll(/[^a-zA-Z0-9_.-]/g, '-')
    .slice(0, 200);
}

export function buildDockerSandboxRequest(
  spec: SandboxSpec,
  options: {
    owner: DockerOwnerNode;
    image: string;
    command: string[] | undefined;
    networkMode: string;
    securityOptions?: string[];
    /** True if the engine creates user namespaces by default. */
    remaps?: boolean;
    /** The cgroup for the Pod's containers. The sandbox stays outside, where the Pod's memory limit cannot kill it. */
    cgroupParent?: string | undefined;
    oomScoreAdj?: number;
    unique: string;
  },
): ContainerCreateOptions {
  return {
    name: nameOf([spec.podNamespace, spec.podName, 'sandbox'], options.unique),
    Image: options.image,
    ...(options.command ? { Entrypoint: options.command } : {}),
    // A Pod in the host's network keeps the host's name.
    ...(spec.hostNetwork ? {} : { Hostname: spec.hostname.slice(0, 64) }),
    // With NetworkDisabled the container gets the same empty namespace, but the engine starts no extra process to set
    // it up, which halves the time.
    ...(!spec.hostNetwork && options.networkMode === 'none' ? { NetworkDisabled: true } : {}),
    Labels: {
      ...spec.labels,
      [RUNTIME_DRIVER_LABELS.node]: options.owner.node,
      [RUNTIME_DRIVER_LABELS.directory]: options.owner.directory,
      [RUNTIME_DRIVER_LABELS.kind]: 'sandbox',
      [RUNTIME_DRIVER_LABELS.podUid]: spec.podUid,
      [RUNTIME_DRIVER_LABELS.podName]: spec.podName,
      [RUNTIME_DRIVER_LABELS.attempt]: String(spec.attempt),
      [RUNTIME_DRIVER_LABELS.hostNetwork]: String(spec.hostNetwork),
      [RUNTIME_DRIVER_LABELS.sharePids]: String(spec.shareProcessNamespace ?? false),
      ...(spec.hostPid ? { [RUNTIME_DRIVER_LABELS.hostPid]: 'true' } : {}),
      ...(spec.hostIpc ? { [RUNTIME_DRIVER_LABELS.hostIpc]: 'true' } : {}),
      ...(spec.userNamespace ? { [RUNTIME_DRIVER_LABELS.userNamespace]: 'true' } : {}),
      ...(spec.runtimeHandler === undefined ? {} : { [RUNTIME_DRIVER_LABELS.handler]: spec.runtimeHandler }),
      ...(options.cgroupParent === undefined ? {} : { [RUNTIME_DRIVER_LABELS.cgroupParent]: options.cgroupParent }),
      ...(spec.hostPorts ? { [RUNTIME_DRIVER_LABELS.hostPorts]: JSON.stringify(spec.hostPorts) } : {}),
      ...(spec.podIp !== undefined && !spec.hostNetwork && options.networkMode === 'none'
        ? { [RUNTIME_DRIVER_LABELS.ip]: spec.podIp }
        : {}),
    },
    HostConfig: {
      NetworkMode: spec.hostNetwork ? hostNetworkMode() : options.networkMode,
      IpcMode: spec.hostIpc ? 'host' : 'shareable',
      ...usersOf(spec, options.remaps),
      ...(spec.sysctls ? { Sysctls: spec.sysctls } : {}),
      ...(spec.runtimeHandler === undefined ? {} : { Runtime: spec.runtimeHandler }),
      ...(options.oomScoreAdj === undefined ? {} : { OomScoreAdj: options.oomScoreAdj }),
      LogConfig: { Type: 'none', Config: {} },
      ReadonlyRootfs: true,
      SecurityOpt: ['no-new-privileges:true', ...(options.securityOptions ?? [])],
    },
  };
}

const usersOf = ({ userNamespace }: { userNamespace?: boolean }, remaps = false): HostConfig =>
  remaps && !userNamespace ? { UsernsMode: 'host' } : {};

const CPU_PERIOD_US = 100_000;
/** The smallest CPU quota that the kernel accepts. */
const CPU_QUOTA_US_MIN = 1000;
/**
 * The kernel's minimum CPU weight. A container that requests no CPU gets only the CPU time that other containers leave
 * unused.
 */
const CPU_SHARES_MIN = 2;
/** The smallest memory limit that the engine accepts. */
export const DOCKER_MEMORY_BYTES_MIN = 6 * 1024 * 1024;

export function toDockerResourceLimits({
  cpuMillis,
  cpuRequestMillis,
  memoryBytes,
}: ContainerSpec['resources']): HostConfig {
  return {
    ...(cpuMillis === undefined
      ? {}
      : {
          CpuPeriod: CPU_PERIOD_US,
          CpuQuota: Math.max(CPU_QUOTA_US_MIN, Math.ceil((cpuMillis * CPU_PERIOD_US) / 1000)),
        }),
    CpuShares: Math.min(262_144, Math.max(CPU_SHARES_MIN, Math.floor(((cpuRequestMillis ?? 0) * 1024) / 1000))),
    // Without MemorySwap the engine would allow the same amount again as swap.
    ...(memoryBytes === undefined
      ? {}
      : {
          Memory: Math.max(memoryBytes, DOCKER_MEMORY_BYTES_MIN),
          MemorySwap: Math.max(memoryBytes, DOCKER_MEMORY_BYTES_MIN),
        }),
  };
}

function environmentOf(spec: ContainerSpec, sandbox: DockerSandboxInfo, owner: DockerOwnerNode): string[] {
  const env = new Map(
    isDemoImage(spec.image)
      ? [
          ['POD_NAME', sandbox.podName],
          ['NODE_NAME', owner.node],
        ]
      : [],
  );
  for (const { name, value } of spec.env) env.set(name, value);
  return [...env].map(([name, value]) => `${name}=${value}`);
}

/** Formats a mount in the older `Binds` syntax, the only one for which Docker does SELinux relabelling. */
function relabelledBind({ hostPath, containerPath, readOnly, propagation }: BindMount): string {
  const options = [
    readOnly ? 'ro' : 'rw',
    'z',
    ...(propagation === undefined ? [] : [DOCKER_MOUNT_PROPAGATION[propagation]]),
  ];
  return `${hostPath}:${containerPath}:${options.join(',')}`;
}

interface DockerContainerOptions extends NodeProvidedFiles {
  owner: DockerOwnerNode;
  sandbox: DockerSandboxInfo;
  securityOptions?: string[];
  remaps?: boolean;
  /** True if the engine uses SELinux, so that containers may use only files with their label. */
  relabels?: boolean;
  /** The container's host name, if the engine does not take it from the sandbox. */
  hostname?: string;
  /** The container's limit of open files. If absent, the engine's default applies. */
  openFilesMax?: number | undefined;
  /** The cgroup of all Pods, for a Pod that has none of its own. */
  podsParent?: string | undefined;
  unique: string;
}

export function buildDockerContainerRequest(
  spec: Omit<ContainerSpec, 'mounts'> & { mounts: (ContainerMount & { isOwn?: boolean })[] },
  options: DockerContainerOptions,
): ContainerCreateOptions {
  const { sandbox, owner, openFilesMax } = options;
  const cgroupParent = sandbox.cgroupParent ?? options.podsParent;
  const joined = `container:${sandbox.id}`;
  const mounts: BindMount[] = [
    ...nodeProvidedFileMounts(options, spec).map((file) => ({ ...file, readOnly: false, isOwn: true })),
    ...spec.mounts,
  ];
  const relabelled = mounts.filter((mount) => options.relabels && mount.isOwn && !mount.hostPath.includes(':'));
  return {
    name: nameOf([sandbox.podName, spec.name, String(spec.attempt)], options.unique),
    Image: imageNameInContainerEngine(spec.engineImage ?? spec.image),
    ...(options.hostname === undefined || sandbox.hostNetwork ? {} : { Hostname: options.hostname }),
    ...(spec.command && spec.command.length > 0 ? { Entrypoint: spec.command } : {}),
    ...(spec.args ? { Cmd: spec.args } : {}),
    ...(spec.workingDir ? { WorkingDir: spec.workingDir } : {}),
    ...(spec.stopSignal === undefined ? {} : { StopSignal: spec.stopSignal }),
    ...(spec.user
      ? { User: `${spec.user.uid ?? spec.user.name ?? ''}${spec.user.gid === undefined ? '' : `:${spec.user.gid}`}` }
      : {}),
    Env: environmentOf(spec, sandbox, owner),
    // Kubernetes has probes, and never runs an image's HEALTHCHECK.
    Healthcheck: { Test: ['NONE'] },
    Tty: spec.tty,
    OpenStdin: spec.stdin,
    StdinOnce: spec.stdinOnce ?? false,
    Labels: {
      ...spec.labels,
      [RUNTIME_DRIVER_LABELS.node]: owner.node,
      [RUNTIME_DRIVER_LABELS.directory]: owner.directory,
      [RUNTIME_DRIVER_LABELS.kind]: 'container',
      [RUNTIME_DRIVER_LABELS.podUid]: sandbox.podUid,
      [RUNTIME_DRIVER_LABELS.sandbox]: sandbox.id,
      [RUNTIME_DRIVER_LABELS.container]: spec.name,
      [RUNTIME_DRIVER_LABELS.attempt]: String(spec.attempt),
      [RUNTIME_DRIVER_LABELS.image]: spec.image,
      ...(options.message === undefined ? {} : { [RUNTIME_DRIVER_LABELS.message]: options.message }),
      ...(spec.terminationMessage?.orLogs ? { [RUNTIME_DRIVER_LABELS.messageOrLogs]: 'true' } : {}),
      ...(spec.isOomGroup === true ? { [RUNTIME_DRIVER_LABELS.oomGroup]: 'true' } : {}),
    },
    HostConfig: {
      NetworkMode: joined,
      IpcMode: sandbox.hostIpc ? 'host' : joined,
      ...pidMode(spec, sandbox),
      ...usersOf(sandbox, options.remaps),
      ...(cgroupParent === undefined ? {} : { CgroupParent: cgroupParent }),
      ...(sandbox.handler === undefined ? {} : { Runtime: sandbox.handler }),
      ...(spec.cdiDevices === undefined ? {} : { DeviceRequests: [{ Driver: 'cdi', DeviceIDs: spec.cdiDevices }] }),
      ...(spec.devices === undefined
        ? {}
        : {
            Devices: spec.devices.map(({ hostPath, containerPath, permissions }) => ({
              PathOnHost: hostPath,
              PathInContainer: containerPath,
              CgroupPermissions: permissions,
            })),
          }),
      ...(spec.annotations === undefined ? {} : { Annotations: spec.annotations }),
      LogConfig: { Type: 'json-file', Config: { 'max-size': '10m', 'max-file': '2' } },
      // The kubelet restarts containers, with its own back-off.
      RestartPolicy: { Name: 'no' },
      ...(relabelled.length > 0 ? { Binds: relabelled.map(relabelledBind) } : {}),
      Mounts: mounts
        .filter((mount) => !relabelled.includes(mount))
        .map((mount) => ({
          Type: 'bind',
          Source: mount.hostPath,
          Target: mount.containerPath,
          ReadOnly: mount.readOnly,
          BindOptions: bindOptionsOf(mount) as never,
        })),
      CapAdd: spec.capabilities?.add ?? [],
      CapDrop: spec.capabilities?.drop ?? [],
      ReadonlyRootfs: spec.readOnlyRootFilesystem ?? false,
      Privileged: spec.privileged ?? false,
      ...(options.securityOptions?.length ? { SecurityOpt: options.securityOptions } : {}),
      ...(spec.supplementalGroups?.length ? { GroupAdd: spec.supplementalGroups.map(String) } : {}),
      ...(spec.unmaskedProc ? { MaskedPaths: [], ReadonlyPaths: [] } : {}),
      ...(spec.oomScoreAdj === undefined ? {} : { OomScoreAdj: spec.oomScoreAdj }),
      ...(spec.processesMax === undefined ? {} : { PidsLimit: spec.processesMax }),
      ...(openFilesMax === undefined ? {} : { Ulimits: [{ Name: 'nofile', Soft: openFilesMax, Hard: openFilesMax }] }),
      ...toDockerResourceLimits(spec.resources),
    },
  };
}

function pidMode(spec: ContainerSpec, sandbox: DockerSandboxInfo): HostConfig {
  if (spec.targetContainerId !== undefined) return { PidMode: `container:${spec.targetContainerId}` };
  if (sandbox.hostPid) return { PidMode: 'host' };
  return sandbox.sharePids ? { PidMode: `container:${sandbox.id}` } : {};
}
