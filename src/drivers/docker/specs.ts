/** Builds the engine requests for sandboxes and containers. Pure. */
import type { ContainerCreateOptions, HostConfig } from 'dockerode';
import type { ContainerMount, ContainerSpec, SandboxSpec } from '#src/base/ports/runtime.ts';
import { referenceOf } from '../engines/demo-image.ts';
import { isDemo } from '../engines/demo-name.ts';
import { type BindMount, type MountedFiles, mountedFiles } from '../engines/mounts.ts';
import { LABEL } from '../engines/security.ts';
import { bindOptionsOf, PROPAGATION } from './read-only-mounts.ts';
import { hostNetworkMode } from '../system/node-container.ts';

/** Information about the Pod of a new container, from the labels of its sandbox. */
export interface SandboxFacts {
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
  ip?: string;
}

export function sandboxFacts(id: string, labels: Record<string, string>): SandboxFacts {
  const ip = labels[LABEL.ip];
  const handler = labels[LABEL.handler];
  return {
    id,
    podUid: labels[LABEL.podUid] ?? '',
    podName: labels[LABEL.podName] ?? '',
    attempt: Number(labels[LABEL.attempt] ?? 0),
    hostNetwork: labels[LABEL.hostNetwork] === 'true',
    sharePids: labels[LABEL.sharePids] === 'true',
    ...(labels[LABEL.hostPid] === 'true' ? { hostPid: true } : {}),
    ...(labels[LABEL.hostIpc] === 'true' ? { hostIpc: true } : {}),
    ...(labels[LABEL.userNamespace] === 'true' ? { userNamespace: true } : {}),
    ...(handler === undefined ? {} : { handler }),
    ...(ip === undefined ? {} : { ip }),
  };
}

export interface Owner {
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

export function sandboxBody(
  spec: SandboxSpec,
  options: {
    owner: Owner;
    image: string;
    command: string[] | undefined;
    networkMode: string;
    securityOptions?: string[];
    /** True if the engine creates user namespaces by default. */
    remaps?: boolean;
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
      [LABEL.node]: options.owner.node,
      [LABEL.directory]: options.owner.directory,
      [LABEL.kind]: 'sandbox',
      [LABEL.podUid]: spec.podUid,
      [LABEL.podName]: spec.podName,
      [LABEL.attempt]: String(spec.attempt),
      [LABEL.hostNetwork]: String(spec.hostNetwork),
      [LABEL.sharePids]: String(spec.shareProcessNamespace ?? false),
      ...(spec.hostPid ? { [LABEL.hostPid]: 'true' } : {}),
      ...(spec.hostIpc ? { [LABEL.hostIpc]: 'true' } : {}),
      ...(spec.userNamespace ? { [LABEL.userNamespace]: 'true' } : {}),
      ...(spec.runtimeHandler === undefined ? {} : { [LABEL.handler]: spec.runtimeHandler }),
      ...(spec.hostPorts ? { [LABEL.hostPorts]: JSON.stringify(spec.hostPorts) } : {}),
      ...(spec.podIp !== undefined && !spec.hostNetwork && options.networkMode === 'none'
        ? { [LABEL.ip]: spec.podIp }
        : {}),
    },
    HostConfig: {
      NetworkMode: spec.hostNetwork ? hostNetworkMode() : options.networkMode,
      IpcMode: spec.hostIpc ? 'host' : 'shareable',
      ...usersOf(spec, options.remaps),
      ...(spec.sysctls ? { Sysctls: spec.sysctls } : {}),
      ...(spec.runtimeHandler === undefined ? {} : { Runtime: spec.runtimeHandler }),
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
/** The kernel's minimum CPU weight. A container that requests no CPU gets only what others leave. */
const CPU_SHARES_MIN = 2;
/** The smallest memory limit that the engine accepts. */
export const MEMORY_BYTES_MIN = 6 * 1024 * 1024;

export function limitsOf({ cpuMillis, cpuRequestMillis, memoryBytes }: ContainerSpec['resources']): HostConfig {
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
      : { Memory: Math.max(memoryBytes, MEMORY_BYTES_MIN), MemorySwap: Math.max(memoryBytes, MEMORY_BYTES_MIN) }),
  };
}

function environmentOf(spec: ContainerSpec, sandbox: SandboxFacts, owner: Owner): string[] {
  const env = new Map(
    isDemo(spec.image)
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
  const options = [readOnly ? 'ro' : 'rw', 'z', ...(propagation === undefined ? [] : [PROPAGATION[propagation]])];
  return `${hostPath}:${containerPath}:${options.join(',')}`;
}

export function containerBody(
  spec: Omit<ContainerSpec, 'mounts'> & { mounts: (ContainerMount & { isOwn?: boolean })[] },
  options: MountedFiles & {
    owner: Owner;
    sandbox: SandboxFacts;
    securityOptions?: string[];
    remaps?: boolean;
    /** True if the engine uses SELinux, so that containers may use only files with their label. */
    relabels?: boolean;
    /** The container's host name, if the engine does not take it from the sandbox. */
    hostname?: string;
    unique: string;
  },
): ContainerCreateOptions {
  const { sandbox, owner } = options;
  const joined = `container:${sandbox.id}`;
  const mounts: BindMount[] = [
    ...mountedFiles(options, spec).map((file) => ({ ...file, readOnly: false, isOwn: true })),
    ...spec.mounts,
  ];
  const relabelled = mounts.filter((mount) => options.relabels && mount.isOwn && !mount.hostPath.includes(':'));
  return {
    name: nameOf([sandbox.podName, spec.name, String(spec.attempt)], options.unique),
    Image: referenceOf(spec.engineImage ?? spec.image),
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
      [LABEL.node]: owner.node,
      [LABEL.directory]: owner.directory,
      [LABEL.kind]: 'container',
      [LABEL.podUid]: sandbox.podUid,
      [LABEL.sandbox]: sandbox.id,
      [LABEL.container]: spec.name,
      [LABEL.attempt]: String(spec.attempt),
      [LABEL.image]: spec.image,
      ...(options.message === undefined ? {} : { [LABEL.message]: options.message }),
      ...(spec.terminationMessage?.orLogs ? { [LABEL.messageOrLogs]: 'true' } : {}),
    },
    HostConfig: {
      NetworkMode: joined,
      IpcMode: sandbox.hostIpc ? 'host' : joined,
      ...pidMode(spec, sandbox),
      ...usersOf(sandbox, options.remaps),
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
      ...limitsOf(spec.resources),
    },
  };
}

function pidMode(spec: ContainerSpec, sandbox: SandboxFacts): HostConfig {
  if (spec.targetContainerId !== undefined) return { PidMode: `container:${spec.targetContainerId}` };
  if (sandbox.hostPid) return { PidMode: 'host' };
  return sandbox.sharePids ? { PidMode: `container:${sandbox.id}` } : {};
}
