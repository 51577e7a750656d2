/** Builds the CRI requests for sandboxes and containers. Pure. */
import type { ContainerResources, ContainerSpec, SandboxSpec, SecurityProfile } from '#src/base/ports/runtime.ts';
import type { BindMount } from '../engines/mounts.ts';
import { RUNTIME_DRIVER_LABELS, seccompPath } from '../engines/security.ts';

/** The CRI's NamespaceMode values, which say who owns a Linux namespace. */
const NAMESPACE = { pod: 0, container: 1, node: 2, target: 3 } as const;
const PROPAGATION = { HostToContainer: 1, Bidirectional: 2 } as const;
const PROFILE = { RuntimeDefault: 0, Unconfined: 1, Localhost: 2 } as const;
const CPU_PERIOD_US = 100_000;
const CPU_QUOTA_US_MIN = 1000;
const CPU_SHARES_MIN = 2;

/**
 * The parent cgroup when systemd manages cgroups. It must be a systemd slice, and Docker's containers use this same
 * slice.
 */
export const SYSTEMD_PARENT_CGROUP = 'system.slice';

export interface CriOwnerNode {
  node: string;
  directory: string;
  /** The parent cgroup; if undefined, containerd chooses it. */
  cgroupParent?: string | undefined;
}

export const criOwnerLabels = ({ node, directory }: CriOwnerNode): Record<string, string> => ({
  [RUNTIME_DRIVER_LABELS.node]: node,
  [RUNTIME_DRIVER_LABELS.directory]: directory,
});

const namespacesOf = (spec: SandboxSpec): Record<'network' | 'pid' | 'ipc', number> => ({
  network: spec.hostNetwork ? NAMESPACE.node : NAMESPACE.pod,
  pid: spec.hostPid ? NAMESPACE.node : spec.shareProcessNamespace ? NAMESPACE.pod : NAMESPACE.container,
  ipc: spec.hostIpc ? NAMESPACE.node : NAMESPACE.pod,
});

/**
 * Builds the sandbox configuration, which is sent when the sandbox is created and again with each of its containers.
 */
export function buildCriSandboxConfig(
  spec: SandboxSpec,
  owner: CriOwnerNode,
  logDirectory: string,
  privileged = false,
): object {
  return {
    metadata: { name: spec.podName, uid: spec.podUid, namespace: spec.podNamespace, attempt: spec.attempt },
    hostname: spec.hostNetwork ? '' : spec.hostname.slice(0, 64),
    logDirectory,
    labels: { ...spec.labels, ...criOwnerLabels(owner) },
    annotations: {
      ...(spec.podIp === undefined || spec.hostNetwork ? {} : { [RUNTIME_DRIVER_LABELS.ip]: spec.podIp }),
      ...(spec.hostPorts ? { [RUNTIME_DRIVER_LABELS.hostPorts]: JSON.stringify(spec.hostPorts) } : {}),
      [RUNTIME_DRIVER_LABELS.hostNetwork]: String(spec.hostNetwork),
    },
    linux: {
      cgroupParent: owner.cgroupParent ?? '',
      securityContext: {
        namespaceOptions: namespacesOf(spec),
        seccomp: { profileType: PROFILE.RuntimeDefault },
        ...(spec.seLinux ? { selinuxOptions: spec.seLinux } : {}),
        // containerd rejects a privileged container unless its sandbox is privileged too.
        privileged,
      },
      sysctls: spec.sysctls ?? {},
    },
  };
}

export function toCriResources({ cpuMillis, cpuRequestMillis, memoryBytes }: ContainerResources): object {
  return {
    cpuShares: Math.max(CPU_SHARES_MIN, Math.floor(((cpuRequestMillis ?? 0) * 1024) / 1000)),
    ...(cpuMillis === undefined
      ? {}
      : {
          cpuPeriod: CPU_PERIOD_US,
          cpuQuota: Math.max(CPU_QUOTA_US_MIN, Math.ceil((cpuMillis * CPU_PERIOD_US) / 1000)),
        }),
    ...(memoryBytes === undefined ? {} : { memoryLimitInBytes: memoryBytes, memorySwapLimitInBytes: memoryBytes }),
  };
}

const profileOf = (profile: SecurityProfile | undefined): object | undefined =>
  profile && {
    profileType: PROFILE[profile.type],
    ...(profile.type === 'Localhost' ? { localhostRef: profile.profile } : {}),
  };

/** containerd reads the seccomp profile itself, and needs its full path. */
const seccompOf = ({ seccomp }: Pick<ContainerSpec, 'seccomp'>): SecurityProfile | undefined =>
  seccomp?.type === 'Localhost' ? { ...seccomp, profile: seccompPath(seccomp.profile) } : seccomp;

/** Paths that expose kernel internals are masked, as with Docker. */
const MASKED = ['acpi', 'kcore', 'keys', 'latency_stats', 'timer_list', 'timer_stats', 'sched_debug', 'scsi'];
const READ_ONLY = ['bus', 'fs', 'irq', 'sys', 'sysrq-trigger'];

export function buildCriContainerConfig(
  spec: Omit<ContainerSpec, 'mounts'> & { mounts: BindMount[] },
  from: {
    owner: CriOwnerNode;
    sandbox: { id: string; spec: SandboxSpec };
    image: string;
    files: { hostPath: string; containerPath: string }[];
    message: string | undefined;
    logPath: string;
    canSpare: boolean;
    /** True if the machine uses cgroup v2. */
    isUnified?: boolean;
    canRecurse?: boolean;
  },
): object {
  const { sandbox } = from;
  const files = from.files.map((file) => ({ ...file, readOnly: false, isOwn: true }));
  const mounts: BindMount[] = [...files, ...spec.mounts];
  const namespaceOptions = {
    ...namespacesOf(sandbox.spec),
    ...(spec.targetContainerId === undefined ? {} : { pid: NAMESPACE.target, targetId: spec.targetContainerId }),
  };
  const { uid, name, gid } = spec.user ?? {};
  return {
    metadata: { name: spec.name, attempt: spec.attempt },
    image: { image: from.image },
    command: spec.command ?? [],
    args: spec.args ?? [],
    workingDir: spec.workingDir ?? '',
    envs: spec.env.map(({ name: key, value }) => ({ key, value })),
    mounts: mounts.map(({ hostPath, containerPath, readOnly, recursiveReadOnly, isOwn, propagation }) => ({
      hostPath,
      containerPath,
      readonly: readOnly,
      selinuxRelabel: isOwn ?? false,
      recursiveReadOnly: readOnly && recursiveReadOnly !== undefined && from.canRecurse === true,
      propagation: propagation === undefined ? 0 : PROPAGATION[propagation],
    })),
    labels: { ...spec.labels, ...criOwnerLabels(from.owner) },
    ...(spec.devices === undefined ? {} : { devices: spec.devices }),
    annotations: {
      ...spec.annotations,
      [RUNTIME_DRIVER_LABELS.podUid]: sandbox.spec.podUid,
      [RUNTIME_DRIVER_LABELS.image]: spec.image,
      ...(from.message === undefined ? {} : { [RUNTIME_DRIVER_LABELS.message]: from.message }),
      ...(spec.terminationMessage?.orLogs ? { [RUNTIME_DRIVER_LABELS.messageOrLogs]: 'true' } : {}),
      ...(spec.stopSignal === undefined ? {} : { [CRI_STOP_SIGNAL_KEY]: spec.stopSignal }),
    },
    logPath: from.logPath,
    stdin: spec.stdin,
    stdinOnce: spec.stdinOnce ?? false,
    ...(spec.cdiDevices === undefined ? {} : { cdiDevices: spec.cdiDevices.map((name) => ({ name })) }),
    tty: spec.tty,
    linux: {
      resources: {
        ...toCriResources(spec.resources),
        // With cgroup v1 the process limit is set after the start (`setContainerPidsLimit`).
        ...(from.isUnified && {
          unified: {
            ...(spec.processesMax !== undefined && { 'pids.max': String(spec.processesMax) }),
            ...(spec.isOomGroup === true && { 'memory.oom.group': '1' }),
          },
        }),
        oomScoreAdj: from.canSpare ? (spec.oomScoreAdj ?? 0) : Math.max(0, spec.oomScoreAdj ?? 0),
      },
      securityContext: {
        capabilities: {
          addCapabilities: spec.capabilities?.add ?? [],
          dropCapabilities: spec.capabilities?.drop ?? [],
        },
        privileged: spec.privileged ?? false,
        namespaceOptions,
        ...(uid === undefined ? {} : { runAsUser: { value: uid } }),
        ...(uid === undefined && name !== undefined ? { runAsUsername: name } : {}),
        ...(gid === undefined ? {} : { runAsGroup: { value: gid } }),
        readonlyRootfs: spec.readOnlyRootFilesystem ?? false,
        supplementalGroups: spec.supplementalGroups ?? [],
        noNewPrivs: spec.noNewPrivileges ?? false,
        ...(spec.unmaskedProc || spec.privileged
          ? {}
          : {
              maskedPaths: [...MASKED.map((path) => `/proc/${path}`), '/sys/firmware'],
              readonlyPaths: READ_ONLY.map((path) => `/proc/${path}`),
            }),
        seccomp: profileOf(seccompOf(spec)) ?? { profileType: PROFILE.RuntimeDefault },
        ...(spec.seLinux ? { selinuxOptions: spec.seLinux } : {}),
        ...(spec.appArmor ? { apparmor: profileOf(spec.appArmor) } : {}),
      },
    },
  };
}

/**
 * The key under which a container's stop signal is stored. The CRI has no field for it, so the driver sends the signal
 * itself.
 */
export const CRI_STOP_SIGNAL_KEY = 'kontiki.stop-signal';
