/**
 * Converts security settings to the engine's options. A profile that the engine does not enforce is rejected, because
 * the engine would silently ignore it. On a machine without SELinux, SELinux labels are omitted, as in Kubernetes.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { ContainerSpec, SecurityProfile } from '#src/base/ports/runtime.ts';

/** The directory of the seccomp profiles that Pods refer to, the same as for Kubernetes' kubelet. */
const SECCOMP_DIRECTORY = '/var/lib/kubelet/seccomp';

const CAP_SYS_RESOURCE = 24n;

/**
 * Returns true if CAP_SYS_RESOURCE is available, which privileged containers and negative OOM score adjustments need.
 */
export function hasCapSysResource(): boolean {
  if (process.platform !== 'linux') return true;
  const bounding = /^CapBnd:\s*([0-9a-f]+)$/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? 'f'.repeat(16);
  return ((BigInt(`0x${bounding}`) >> CAP_SYS_RESOURCE) & 1n) === 1n;
}

type Confined = Pick<ContainerSpec, 'noNewPrivileges' | 'seccomp' | 'appArmor' | 'seLinux' | 'privileged'>;

export const hasSeLinux = (enforced: readonly string[]): boolean =>
  enforced.some((option) => option.split(',')[0] === 'name=selinux');

/**
 * Builds a container's security options. `enforced` is the engine's own list, such as `name=seccomp,profile=default`.
 * @throws RUNTIME_UNSUPPORTED.
 */
export function buildContainerSecurityOptions(spec: Confined, enforced: readonly string[]): string[] {
  return [
    ...(spec.noNewPrivileges ? ['no-new-privileges:true'] : []),
    ...profileOption('seccomp', spec.seccomp, enforced),
    ...profileOption('apparmor', spec.appArmor, enforced),
    ...seLinuxOptions(spec, enforced),
  ];
}

export const seLinuxOptions = (
  { seLinux = {} }: Pick<ContainerSpec, 'seLinux'>,
  enforced: readonly string[],
): string[] =>
  hasSeLinux(enforced)
    ? Object.entries(seLinux).flatMap(([part, value]) => (value === '' ? [] : [`label=${part}:${value}`]))
    : [];

function profileOption(
  name: 'seccomp' | 'apparmor',
  profile: SecurityProfile | undefined,
  enforced: readonly string[],
): string[] {
  if (profile === undefined) return [];
  if (profile.type === 'Unconfined') return [`${name}=unconfined`];
  if (!enforced.some((option) => option.split(',')[0] === `name=${name}`))
    throw new KontikiError(
      'RUNTIME_UNSUPPORTED',
      `the container engine of this node does not enforce ${name} profiles`,
      'never',
    );
  if (profile.type === 'RuntimeDefault') return [];
  const { profile: own } = profile as SecurityProfile & { type: 'Localhost' };
  return [`${name}=${name === 'seccomp' ? seccompFile(own) : own}`];
}

/** The path of a seccomp profile. @throws RUNTIME_UNSUPPORTED if it is outside the profile directory. */
export function seccompPath(name: string): string {
  if (name.startsWith('/') || name.split('/').includes('..'))
    throw new KontikiError(
      'RUNTIME_UNSUPPORTED',
      `seccomp profile '${name}' is not below ${SECCOMP_DIRECTORY}`,
      'never',
    );
  return join(SECCOMP_DIRECTORY, name);
}

/** Reads a seccomp profile, because the engine needs its content and not its name. */
function seccompFile(name: string): string {
  const path = seccompPath(name);
  try {
    return JSON.stringify(JSON.parse(readFileSync(path, 'utf8')));
  } catch (error) {
    throw new KontikiError(
      'RUNTIME_UNSUPPORTED',
      `cannot load seccomp profile ${path}: ${errorMessageOf(error)}`,
      'later',
      error,
    );
  }
}

/** The labels by which drivers find their sandboxes and containers again after a restart of the node. */
export const RUNTIME_DRIVER_LABELS = {
  node: 'kontiki.node',
  directory: 'kontiki.directory',
  kind: 'kontiki.kind',
  podUid: 'kontiki.pod-uid',
  podName: 'kontiki.pod-name',
  attempt: 'kontiki.attempt',
  ip: 'kontiki.ip',
  hostNetwork: 'kontiki.host-network',
  sharePids: 'kontiki.share-pids',
  sandbox: 'kontiki.sandbox',
  container: 'kontiki.container',
  image: 'kontiki.image',
  hostPid: 'kontiki.host-pid',
  hostIpc: 'kontiki.host-ipc',
  handler: 'kontiki.runtime-handler',
  hostPorts: 'kontiki.host-ports',
  cgroupParent: 'kontiki.cgroup-parent',
  userNamespace: 'kontiki.user-namespace',
  message: 'kontiki.message',
  messageOrLogs: 'kontiki.message-or-logs',
  /** The label that marks a container which owns its namespaces, instead of joining those of another container. */
  isFirst: 'kontiki.is-first',
  /** Marks a Docker container whose `memory.oom.group` the node keeps set, also after a restart of the node. */
  oomGroup: 'kontiki.oom-group',
} as const;

/** The labels that the driver sets on every object but does not hide, because callers may set them too. */
const SHARED = new Set<string>([RUNTIME_DRIVER_LABELS.node]);
const OWN = new Set<string>(Object.values(RUNTIME_DRIVER_LABELS));

/** The labels that the caller gave an object, without the driver's own. */
export function withoutDriverLabels(labels: Record<string, string>): Record<string, string> {
  return Object.fromEntries(Object.entries(labels).filter(([key]) => !OWN.has(key) || SHARED.has(key)));
}
