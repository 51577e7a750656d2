/**
 * Implements hostPort: ports of this host that lead into Pods. The node listens on them and proxies the connections,
 * which works with every kind of Pod network and needs no privileges; servers then see the node's address. If kernel
 * rules send clients directly to the Pod (dataplane/host-port-rules.ts), the node proxies only the rest: IPv6 from the
 * machine itself, or to a Pod without IPv6. Several nodes may share a host, so a port that is in use is retried at each
 * poll, and its Pod runs in the meantime.
 */
import { connect, createServer, isIPv6, type Server, type Socket } from 'node:net';
import type { Log } from '#src/base/ports/log.ts';
import type { HostPort } from '#src/base/ports/runtime.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ForwardedHostPort, HostPortRules } from '../dataplane/host-port-rules.ts';
import {
  type HostPortClientFilter,
  type HostPortListener,
  isIpv4Loopback,
  WILDCARD_HOST_IPS,
  splitHostPortBindings,
  type HostPortBinding,
} from './listen-addresses.ts';
import { forwardUdp, machineIpv4Addresses } from './udp.ts';

const CONNECTIONS_MAX = 4096;
/**
 * The time after startup by which the host ports of all Pods are open. After it, leftover rules from the node's
 * previous process can be removed.
 */
const SETTLED_MS = 2000;
/**
 * TCP keep-alive settings for clients. The Pod's server is connected to this process and cannot notice a vanished
 * client. Probes are rare, since a ten-second network outage during a probe drops the connection.
 */
export const PROXY_TCP_KEEP_ALIVE = { keepAlive: true, keepAliveInitialDelay: 2 * 3_600_000 };

export interface HostPorts {
  /** Opens a sandbox's host ports, and returns a message for each that could not be opened. Idempotent. */
  open(sandboxId: string, target: { ip: string; ports: HostPort[] }): Promise<string[]>;
  close(sandboxId: string): void;
  /** Closes the host ports of all sandboxes that are not in `sandboxIds`. */
  keepOnly(sandboxIds: ReadonlySet<string>): void;
}

interface Held {
  led: ForwardedHostPort;
  opened: HostPortListener;
}

/**
 * Creates the host port proxy. `rules` are the kernel rules of the data plane that connects these Pods, if it has any.
 */
export function createHostPorts(log: Log, rules?: HostPortRules): HostPorts {
  const held = new Map<string, Map<string, Held>>();
  let isListed = false;
  const isLocal = (): boolean => rules?.places()?.isLocal === true;

  const lead = async (): Promise<void> =>
    await rules?.lead([...held.values()].flatMap((own) => [...own.values()].map(({ led }) => led)));

  function close(sandboxId: string): void {
    const own = held.get(sandboxId);
    held.delete(sandboxId);
    for (const { opened } of own?.values() ?? []) opened.close();
    if (own && own.size > 0) void lead();
  }

  const forward = ({ port, hosts: some }: HostPortBinding, ip: string): Promise<HostPortListener> => {
    // The node's DNS server keeps its socket there, so the kernel rules alone lead to the Pod.
    if (rules?.isUnusedDnsPort(port.hostIp, port.hostPort) === true) return Promise.resolve({ close: () => undefined });
    if (rules?.isForNames(port.hostIp, port.hostPort) === true)
      return Promise.reject(new Error(`the cluster's DNS server answers Pods at ${port.hostIp}:${port.hostPort}`));
    const all = some ?? machineIpv4Addresses;
    const free = (at: string): boolean => rules?.isForNames(at, port.hostPort) !== true;
    if (port.protocol === 'UDP') return forwardUdp(port, ip, mayEnter(ip), () => all().filter(free));
    // A wildcard listener would keep other programs from listening on individual addresses.
    const isSingle = WILDCARD_HOST_IPS.includes(port.hostIp) && (some !== undefined || !all().every(free));
    const hosts = isSingle ? all().filter(free) : [port.hostIp];
    const ipv6Host = isLocal() ? '::1' : '::';
    return forwardTcp(port, ip, { hosts, ipv6Host: some && ipv6Host, mayEnter: mayEnter(ip) });
  };

  /**
   * NetworkPolicies never block traffic from a Pod's own machine. For other clients, the kernel rules decide.
   * A local cluster proxies no other clients, even at a `hostIP` that they reach.
   */
  const mayEnter =
    (ip: string): HostPortClientFilter =>
    (from, to) =>
      from === to || (rules?.isLimited(ip) !== true && (!isLocal() || isIpv4Loopback(from)));

  return {
    async open(sandboxId, { ip, ports }) {
      const own = held.get(sandboxId) ?? new Map<string, Held>();
      held.set(sandboxId, own);
      const before = own.size;
      const failures: string[] = [];
      for (const part of ports.flatMap((port) => splitHostPortBindings(port, rules?.places()))) {
        const { port } = part;
        const key = `${port.protocol} ${port.hostIp}:${port.hostPort}`;
        const known = own.get(key);
        if (known) {
          await known.opened.refresh?.();
          continue;
        }
        try {
          const opened = await forward(part, ip);
          if (held.get(sandboxId) === own) own.set(key, { opened, led: { ...port, ip } });
          else opened.close();
        } catch (error) {
          if (!part.isOptional)
            failures.push(`hostPort ${port.hostPort}/${port.protocol} cannot be opened: ${errorMessageOf(error)}`);
          log.debug('failed to open a hostPort', { port: key, error: errorMessageOf(error) });
        }
      }
      if (own.size > before) await lead();
      return failures;
    },
    close,
    keepOnly(sandboxIds) {
      for (const id of held.keys()) if (!sandboxIds.has(id)) close(id);
      if (!isListed && rules) setTimeout(() => void lead(), SETTLED_MS).unref();
      isListed = true;
    },
  };
}

/** Strips the `::ffff:` prefix with which a dual-stack server reports IPv4 addresses. */
const plain = (ip = ''): string => (isIPv6(ip) ? ip.replace(/^::ffff:(?=\d+\.)/i, '') : ip);

/** Proxies a TCP host port. `hosts` are the addresses to listen on; '' means all. `ipv6Host` is one more, if it can be had. */
async function forwardTcp(
  { hostPort, containerPort }: HostPort,
  ip: string,
  {
    hosts,
    ipv6Host,
    mayEnter,
  }: { hosts: readonly string[]; ipv6Host: string | undefined; mayEnter: HostPortClientFilter },
): Promise<HostPortListener> {
  const servers: Server[] = [];
  const close = (): void => {
    for (const server of servers) server.close();
  };
  const carry = (client: Socket): void => {
    if (!mayEnter(plain(client.remoteAddress), plain(client.localAddress))) {
      client.resetAndDestroy();
      return;
    }
    const inside = connect({ host: ip, port: containerPort, allowHalfOpen: true });
    const end = (): void => {
      client.destroy();
      inside.destroy();
    };
    for (const socket of [client, inside]) socket.on('error', end);
    client.pipe(inside);
    inside.pipe(client);
  };
  try {
    for (const host of hosts) servers.push(await listen(carry, { port: hostPort, host }));
    if (ipv6Host !== undefined) {
      const place = { port: hostPort, host: ipv6Host, ipv6Only: true };
      const server = await listen(carry, place).catch(() => undefined); // IPv6 is disabled, or another server has the port.
      if (server) servers.push(server);
    }
  } catch (error) {
    close();
    throw error;
  }
  return { close };
}

function listen(
  carry: (client: Socket) => void,
  { port, host, ipv6Only = false }: { port: number; host: string; ipv6Only?: boolean },
): Promise<Server> {
  const server = createServer({ ...PROXY_TCP_KEEP_ALIVE, allowHalfOpen: true }, carry);
  server.maxConnections = CONNECTIONS_MAX;
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ port, ipv6Only, ...(host === '' ? {} : { host }) }, () => {
      server.off('error', reject);
      server.on('error', () => undefined); // The error affects only one connection, and the server continues.
      server.unref();
      resolve(server);
    });
  });
}
