/** Ports of its node that a Pod asks for, as `TCP/0.0.0.0/80`. Pure. */
import type { Pod } from './objects/pod.ts';

/** An init container has none: it is gone before others could ask for them. */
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

/** 0.0.0.0 collides with every address. */
export function isTaken(wanted: string, taken: ReadonlyMap<string, unknown>): boolean {
  if (taken.has(wanted)) return true;
  const [protocol, ip, port] = wanted.split('/');
  for (const used of taken.keys()) {
    const [usedProtocol, usedIp, usedPort] = used.split('/');
    if (protocol !== usedProtocol || port !== usedPort) continue;
    if (ip === '0.0.0.0' || usedIp === '0.0.0.0') return true;
  }
  return false;
}
