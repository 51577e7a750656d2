/**
 * Resolves, once, what a container's spec leaves to the kubelet, for the container, its probes and its hooks. Engines
 * disagree on each of these points, so drivers get the resolved values and only translate them. Pure.
 * Read next: environment.ts (what also depends on other objects, and is resolved at each start).
 */
import type { Capabilities, Container, HTTPGetAction, LifecycleHandler, Probe } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { ProbeTarget } from '#src/base/ports/prober.ts';
import { expandEnvReferences } from './environment.ts';

/**
 * A resolved container spec. The kubelet's components that run containers accept only this type, so that none can use
 * an unresolved spec.
 */
export type ResolvedContainer = Container & { readonly isResolved: true; terminationMessagePath: string };

const MESSAGE_PATH = '/dev/termination-log';

/** The known capabilities, from capabilities(7) for Linux 5.9 and later. */
const CAPABILITIES = new Set(
  `ALL CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE NET_BROADCAST
  NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE
  SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND
  AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE`.split(/\s+/),
);

export function resolveContainer(container: Container): ResolvedContainer {
  const { volumeMounts, volumeDevices, securityContext, lifecycle } = container;
  const resolved: ResolvedContainer = {
    ...container,
    isResolved: true,
    terminationMessagePath: normalizeContainerPath(container.terminationMessagePath || MESSAGE_PATH),
  };
  if (volumeMounts) {
    // If two mounts have the same path, only the later mount is kept, because it would hide the earlier mount.
    const byPath = new Map(volumeMounts.map((mount) => [normalizeContainerPath(mount.mountPath), mount]));
    resolved.volumeMounts = [...byPath].map(([mountPath, mount]) => ({ ...mount, mountPath }));
  }
  if (volumeDevices)
    resolved.volumeDevices = volumeDevices.map((one) => ({
      ...one,
      devicePath: normalizeContainerPath(one.devicePath),
    }));
  if (securityContext?.capabilities)
    resolved.securityContext = { ...securityContext, capabilities: resolveCapabilities(securityContext.capabilities) };
  for (const kind of ['startupProbe', 'livenessProbe', 'readinessProbe'] as const) {
    const probe = container[kind];
    if (probe) resolved[kind] = withPortNumbers(withExpandedCommand(probe, container), container);
  }
  for (const kind of ['postStart', 'preStop'] as const) {
    const hook = lifecycle?.[kind];
    if (hook) resolved.lifecycle = { ...resolved.lifecycle, [kind]: withPortNumbers(hook, container) };
  }
  return resolved;
}

/** Normalizes a container path; a relative path starts at the container's root. */
export function normalizeContainerPath(path: string): string {
  const parts: string[] = [];
  for (const part of path.split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '' && part !== '.') parts.push(part);
  }
  return `/${parts.join('/')}`;
}

/**
 * Resolves capabilities as containerd does: `drop` wins over `add`, `ALL` is applied before single names, and unknown
 * names are ignored.
 */
function resolveCapabilities(given: Capabilities): Capabilities {
  const known = (names: string[] = []): Set<string> =>
    new Set(names.map((name) => name.toUpperCase().replace(/^CAP_(?!ALL$)/, ''))).intersection(CAPABILITIES);
  const drop = known(given.drop);
  return { add: [...known(given.add).difference(drop)], drop: [...drop] };
}

/**
 * Expands `$(NAME)` in a probe's command, which Kubernetes does for probes but not for hooks. It uses only the literal
 * `env` values, so a variable with `valueFrom` is empty, and no Secret reaches an Event.
 */
function withExpandedCommand(probe: Probe, { env = [] }: Container): Probe {
  if (!probe.exec?.command) return probe;
  const written = new Map(env.map(({ name, value = '' }) => [name, value]));
  return { ...probe, exec: { command: probe.exec.command.map((word) => expandEnvReferences(word, written)) } };
}

/** Replaces port names by their numbers. A name that matches none of the container's ports is left unchanged. */
function withPortNumbers<Action extends Probe | LifecycleHandler>(action: Action, { ports = [] }: Container): Action {
  const numbered = <T extends { port: number | string }>(target: T): T => ({
    ...target,
    port: ports.find(({ name }) => name === target.port)?.containerPort ?? target.port,
  });
  const { httpGet, tcpSocket } = action;
  return {
    ...action,
    ...(httpGet && { httpGet: numbered(httpGet) }),
    ...(tcpSocket && { tcpSocket: numbered(tcpSocket) }),
  };
}

/** The port number of a resolved probe or hook. @throws KUBELET_PROBE if the port is still a name. */
export function portNumberOf(port: number | string): number {
  if (typeof port === 'string') throw new KontikiError('KUBELET_PROBE', `couldn't find port: ${port}`, 'never');
  return port;
}

/** The HTTP request of a resolved probe or hook. @throws KUBELET_PROBE. */
export function httpTargetOf(get: HTTPGetAction, podIp: string): ProbeTarget & { type: 'http' } {
  return {
    type: 'http',
    host: get.host || podIp,
    port: portNumberOf(get.port),
    path: get.path || '/',
    scheme: get.scheme === 'HTTPS' ? 'https' : 'http',
    headers: get.httpHeaders ?? [],
  };
}

/** The names of the volumes that the Pod's containers need in order to start. */
export function requiredVolumeNames({ spec }: Pod): Set<string> {
  const containers = [
    ...(spec?.initContainers ?? []),
    ...(spec?.containers ?? []),
    ...(spec?.ephemeralContainers ?? []),
  ];
  return new Set(
    containers.flatMap(({ volumeMounts = [], volumeDevices = [], env = [] }) => [
      ...[...volumeMounts, ...volumeDevices].map(({ name }) => name),
      ...env.flatMap(({ valueFrom }) => valueFrom?.fileKeyRef?.volumeName ?? []),
    ]),
  );
}

/**
 * The size of a memory-backed emptyDir: its own limit or the Pod's, whichever is less; undefined if neither has one.
 */
export function memoryVolumeBytes(pod: Pod, sizeLimit: string | undefined): number | undefined {
  const bytes = Math.min(bytesOf(sizeLimit), podLimitBytes(pod, 'memory'));
  return bytes === Infinity ? undefined : bytes;
}

const bytesOf = (quantity: string | undefined): number =>
  quantityWholeValue(parseQuantity(quantity ?? '0')) || Infinity;

/**
 * The limit for all containers together, as Kubernetes computes it (KEP-753). If one container has no limit, the Pod
 * has none either.
 */
export function podLimitBytes({ spec }: Pod, resource: 'memory' | 'ephemeral-storage'): number {
  const own = spec?.resources?.limits?.[resource];
  if (own !== undefined) return bytesOf(own);
  const limitOf = ({ resources }: Container): number => bytesOf(resources?.limits?.[resource]);
  let sidecars = 0;
  let peak = 0;
  for (const container of spec?.initContainers ?? [])
    if (container.restartPolicy === 'Always') sidecars += limitOf(container);
    else peak = Math.max(peak, sidecars + limitOf(container));
  return Math.max(
    peak,
    (spec?.containers ?? []).reduce((sum, container) => sum + limitOf(container), sidecars),
  );
}
