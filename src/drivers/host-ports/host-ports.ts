/**
 * hostPort: ports of this host that lead into Pods. The node listens at them and carries the connections, which works with
 * every way to connect Pods and needs no rights; servers see the node's address. If rules of the kernel lead clients to the Pod
 * itself (dataplane/host-port-rules.ts), the node carries only the rest: IPv6 from the machine itself, or to a Pod that has
 * none. Several nodes may share a host, so a port that is taken is tried again at each look, and its Pod runs meanwhile.
 */
import { connect, createServer, isIPv6, type Server, type Socket } from 'node:net';
import type { Log } from '#src/base/ports/log.ts';
import type { HostPort } from '#src/base/ports/runtime.ts';
import { messageOf } from '#src/base/fault.ts';
import type { HostPortRules, LedPort } from '../dataplane/host-port-rules.ts';
import { type MayEnter, type Opened, EVERY, partsOf, type PortPart } from './listen-addresses.ts';
import { forwardUdp, ownAddresses } from './udp.ts';

const CONNECTIONS_MAX = 4096;
/** The time after a start by which the ports of all Pods are open: other rules that an earlier process left can then go. */
const SETTLED_MS = 2000;
/**
 * The Pod's server is connected to this process and cannot notice a vanished client, so keep-alives probe it after this much
 * silence. They are rare, since a ten-second network outage at that moment drops the connection.
 */
export const KEEP_ALIVE = { keepAlive: true, keepAliveInitialDelay: 2 * 3_600_000 };

export interface HostPorts {
  /** Idempotent. Sentences on those that could not be opened. */
  open(sandboxId: string, target: { ip: string; ports: HostPort[] }): Promise<string[]>;
  close(sandboxId: string): void;
  /** Close the ports of all other sandboxes. */
  keepOnly(sandboxIds: ReadonlySet<string>): void;
}

interface Held {
  led: LedPort;
  opened: Opened;
}

/** `rules`: of the data plane that connects these Pods, where it has some. */
export function createHostPorts(log: Log, rules?: HostPortRules): HostPorts {
  const held = new Map<string, Map<string, Held>>();
  let isListed = false;

  const lead = async (): Promise<void> =>
    await rules?.lead([...held.values()].flatMap((own) => [...own.values()].map(({ led }) => led)));

  function close(sandboxId: string): void {
    const own = held.get(sandboxId);
    held.delete(sandboxId);
    for (const { opened } of own?.values() ?? []) opened.close();
    if (own && own.size > 0) void lead();
  }

  const forward = ({ port, hosts: some }: PortPart, ip: string): Promise<Opened> => {
    const all = some ?? ownAddresses;
    const free = (at: string): boolean => rules?.isForNames(at, port.hostPort) !== true;
    if (port.protocol === 'UDP') return forwardUdp(port, ip, mayEnter(ip), () => all().filter(free));
    // A server on all addresses would keep others from listening at single ones.
    const isSingle = EVERY.includes(port.hostIp) && (some !== undefined || !all().every(free));
    const hosts = isSingle ? all().filter(free) : [port.hostIp];
    return forwardTcp(port, ip, { hosts, hasIpv6: some !== undefined, mayEnter: mayEnter(ip) });
  };

  /** Policies never keep a Pod from its own machine; the rules of the kernel decide about other clients. */
  const mayEnter =
    (ip: string): MayEnter =>
    (from, to) =>
      from === to || rules?.isLimited(ip) !== true;

  return {
    async open(sandboxId, { ip, ports }) {
      const own = held.get(sandboxId) ?? new Map<string, Held>();
      held.set(sandboxId, own);
      const before = own.size;
      const failures: string[] = [];
      for (const part of ports.flatMap((port) => partsOf(port, rules?.places()))) {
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
            failures.push(`hostPort ${port.hostPort}/${port.protocol} cannot be opened: ${messageOf(error)}`);
          log.debug('a hostPort cannot be opened', { port: key, error: messageOf(error) });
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

/** A server for both families writes IPv4 addresses in the form of IPv6. */
const plain = (ip = ''): string => (isIPv6(ip) ? ip.replace(/^::ffff:(?=\d+\.)/i, '') : ip);

/** `hosts`: the addresses to listen at; '' is all of them. */
async function forwardTcp(
  { hostPort, containerPort }: HostPort,
  ip: string,
  { hosts, hasIpv6, mayEnter }: { hosts: readonly string[]; hasIpv6: boolean; mayEnter: MayEnter },
): Promise<Opened> {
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
    if (hasIpv6) {
      const everywhere = { port: hostPort, host: '::', ipv6Only: true };
      const server = await listen(carry, everywhere).catch(() => undefined); // Off, or another server has it.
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
  const server = createServer({ ...KEEP_ALIVE, allowHalfOpen: true }, carry);
  server.maxConnections = CONNECTIONS_MAX;
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ port, ipv6Only, ...(host === '' ? {} : { host }) }, () => {
      server.off('error', reject);
      server.on('error', () => undefined); // The error is about one connection: the server continues.
      server.unref();
      resolve(server);
    });
  });
}
