/** The host ports that a Pod requests, in the form `TCP/0.0.0.0/80`. Pure. */
import type { Pod } from './objects/pod.ts';

/**
 * Returns the host ports of a Pod's containers and sidecars. Other init containers are ignored, since they exit before
 * a conflict could matter.
 */
export function hostPortsOf({ spec }: Pod): string[] {
  const ports: string[] = [];
  const sidecars = (spec?.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  for (const container of [...(spec?.containers ?? []), ...sidecars]) {
    for (const { hostPort = 0, hostIP, protocol } of container.ports ?? []) {
      if (hostPort > 0) ports.push(`${protocol ?? 'TCP'}/${hostIP || '0.0.0.0'}/${hostPort}`);
    }
  }
  return ports;
}

/** Returns true if a host port conflicts with one in use. 0.0.0.0 conflicts with every address. */
export function isHostPortTaken(wanted: string, taken: ReadonlyMap<string, unknown>): boolean {
  if (taken.has(wanted)) return true;
  const [protocol, ip, port] = wanted.split('/');
  for (const used of taken.keys()) {
    const [usedProtocol, usedIp, usedPort] = used.split('/');
    if (protocol !== usedProtocol || port !== usedPort) continue;
    if (ip === '0.0.0.0' || usedIp === '0.0.0.0') return true;
  }
  return false;
}
