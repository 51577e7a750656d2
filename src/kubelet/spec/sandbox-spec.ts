/** Builds the runtime request for a Pod's sandbox. Pure. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { SAFE_SYSCTLS } from '#src/api/scalars.ts';
import { ipv6AddressFor } from '#src/api/dual-stack.ts';
import { CLUSTER_DOMAIN } from '#src/api/well-known.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { HostPort, SandboxSpec } from '#src/base/ports/runtime.ts';
import { canRunWithoutSandbox } from './single-container.ts';
import { resolvePodDns } from './dns.ts';
import { containerRuntimeResources } from './environment.ts';

/** The kernel's limit on the length of a hostname. */
const HOSTNAME_MAX = 64;
const LABEL_MAX = 63;

/**
 * Rejects the Pod for a sysctl. The node will not run it and reports that in its status, as Kubernetes' kubelet does at
 * admission.
 */
function reject(what: string): never {
  throw new KontikiError('KUBELET_SYSCTL', what, 'never');
}

function refuse(what: string): never {
  throw new KontikiError('KUBELET_SANDBOX', what, 'never');
}

function namesOf({ metadata, spec }: Pod, nodeName: string): { hostname: string; fqdn?: string } {
  if (spec?.hostNetwork) return { hostname: nodeName };
  if (spec?.hostnameOverride) return { hostname: spec.hostnameOverride };
  const hostname = (spec?.hostname ?? metadata.name ?? '').slice(0, LABEL_MAX).replace(/[-.]+$/, '');
  if (!spec?.subdomain) return { hostname };
  const fqdn = `${hostname}.${spec.subdomain}.${metadata.namespace}.svc.${CLUSTER_DOMAIN}`;
  if (!spec.setHostnameAsFQDN) return { hostname, fqdn };
  if (fqdn.length > HOSTNAME_MAX)
    refuse(
      `Failed to construct FQDN from Pod hostname and cluster domain, FQDN ${fqdn} is too long (${HOSTNAME_MAX} characters is the max, ${fqdn.length} characters requested)`,
    );
  return { hostname: fqdn, fqdn };
}

function sysctlsOf({ spec }: Pod): Record<string, string> | undefined {
  const wanted = spec?.securityContext?.sysctls ?? [];
  if (wanted.length === 0) return undefined;
  const own = spec?.hostNetwork ? 'net.' : spec?.hostIPC ? 'kernel.' : undefined;
  return Object.fromEntries(
    wanted.map(({ name, value }) => {
      const dotted = name.replaceAll('/', '.');
      if (!SAFE_SYSCTLS.some(([, safe]) => safe === dotted)) reject(`forbidden sysctl: "${name}" not allowlisted`);
      if (own !== undefined && dotted.startsWith(own))
        reject(`forbidden sysctl: "${name}" not allowed with ${own === 'net.' ? 'host net' : 'host ipc'} enabled`);
      return [dotted, value];
    }),
  );
}

/** Validates a Pod's sysctls. @throws KUBELET_SYSCTL. */
export const checkSysctls = (pod: Pod): void => void sysctlsOf(pod);

function hostPortsOf({ spec }: Pod): HostPort[] {
  // In the host's network every port of the Pod is already a port of the host.
  if (!spec || spec.hostNetwork) return [];
  const sidecars = (spec.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  return [...sidecars, ...spec.containers]
    .flatMap(({ ports = [] }) => ports)
    .flatMap(({ hostIP = '', hostPort = 0, containerPort, protocol = 'TCP' }) => {
      if (hostPort === 0) return [];
      if (protocol !== 'TCP' && protocol !== 'UDP') refuse(`hostPort ${hostPort}: ${protocol} is not carried here`);
      return [{ hostIp: hostIP, hostPort, containerPort, protocol: protocol as 'TCP' | 'UDP' }];
    });
}

function sharedLimitsOf(pod: Pod): Pick<SandboxSpec, 'limits'> {
  const limits = containerRuntimeResources(pod, { name: '' });
  const count = (pod.spec?.containers.length ?? 0) + (pod.spec?.initContainers?.length ?? 0);
  return count > 1 && Object.keys(limits).length > 0 ? { limits } : {};
}

/** Builds the SandboxSpec of a Pod. @throws KUBELET_SANDBOX, KUBELET_SYSCTL, with Kubernetes' messages. */
export function buildSandboxSpec(
  pod: Pod,
  from: {
    attempt: number;
    podIp: string | undefined;
    /** The cluster's IPv6 range, from which Pods get a second address. */
    secondPods?: string | undefined;
    nodeName: string;
    services: readonly Service[];
    /** True if Pods can reach the nodes' own DNS server. */
    answersNames?: boolean;
    /** The Pods' DNS server, if it is not at the address of kube-dns. */
    nameServer?: string | undefined;
    /** The handler of the Pod's RuntimeClass. */
    handler: string | undefined;
    labels: Record<string, string>;
  },
): SandboxSpec {
  const { spec, metadata } = pod;
  const dns = resolvePodDns(pod, from.services, from.answersNames, from.nameServer);
  const sysctls = sysctlsOf(pod);
  const hostPorts = hostPortsOf(pod);
  const seLinux = spec?.securityContext?.seLinuxOptions;
  return {
    podUid: metadata.uid ?? '',
    podNamespace: metadata.namespace ?? '',
    podName: metadata.name ?? '',
    attempt: from.attempt,
    ...namesOf(pod, from.nodeName),
    hostNetwork: spec?.hostNetwork === true,
    ...(from.podIp === undefined ? {} : { podIp: from.podIp }),
    ...(from.podIp === undefined || from.secondPods === undefined
      ? {}
      : { secondIp: ipv6AddressFor(from.secondPods, from.podIp) }),
    ...(dns ? { dns } : {}),
    ...(spec?.hostAliases
      ? { hostAliases: spec.hostAliases.map(({ ip, hostnames = [] }) => ({ ip, hostnames })) }
      : {}),
    ...(spec?.shareProcessNamespace ? { shareProcessNamespace: true } : {}),
    ...(spec?.hostPID ? { hostPid: true } : {}),
    ...(spec?.hostIPC ? { hostIpc: true } : {}),
    ...(spec?.hostUsers === false ? { userNamespace: true } : {}),
    ...(sysctls ? { sysctls } : {}),
    ...(from.handler ? { runtimeHandler: from.handler } : {}),
    ...(seLinux ? { seLinux } : {}),
    ...(hostPorts.length > 0 ? { hostPorts } : {}),
    // A single container has the Pod's limits as its own.
    ...(canRunWithoutSandbox(pod) ? { isSandboxless: true } : sharedLimitsOf(pod)),
    labels: from.labels,
  };
}
