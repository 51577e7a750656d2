/**
 * The DNS servers of this node: one at each address of kube-dns, and one at the node's own address, for Pods that were
 * configured to use it while another cluster of the host had the address of kube-dns.
 * Owns: the listeners, and what is known of other clusters at these addresses.
 */
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Datagrams, DatagramServer } from '#src/base/ports/datagrams.ts';
import { refuseOthers } from './other-clusters.ts';
import type { Responder } from './respond.ts';

export interface DnsConfig {
  zone: string;
  /** The address ranges of Pods and Services: the names of these addresses are asked of no other resolver. */
  ranges: readonly string[];
  /** Tells the servers of two clusters on one host apart; absent: there is no other. */
  clusterId?: string;
  /** The node's own address among its Pods. There they ask while another cluster has that of kube-dns; absent: nowhere. */
  nodeIp?: string;
}

export const DNS_PORT = 53;
/** As the userspace proxy does it: 53 becomes 10053 where it needs privileges. */
const HIGH_PORT_OFFSET = 10_000;
/** Another cluster keeps an address for this long after its last answer. */
const LEFT_MS = 10 * 60_000;

export interface DnsServers {
  /** The addresses of kube-dns at which this node answers. */
  ips(): string[];
  portAt(ip: string): number;
  /** Returns true if this node answers at the address, or may. */
  isOwn(ip: string): boolean;
  /**
   * Listens at these addresses and no others. Returns true if all servers are there, or cannot be. `isStopped` ends the work
   * early.
   */
  apply(wanted: readonly string[], isStopped: () => boolean): Promise<boolean>;
  close(): Promise<void>;
  /** The reasons why names are not answered, in sentences for the node's condition. */
  limits(): string[];
  /** Returns true if a Pod that keeps the address of kube-dns for life will find this cluster's names there. */
  isReachable(): boolean;
  /** The node's own address, while Pods have to ask there. */
  ownAddress(): string | undefined;
}

interface ServerOptions {
  datagrams: Datagrams;
  clock: Clock;
  log: Log;
  /** Make an address of a Service one of this host's. */
  claimAddress: (ip: string) => Promise<void>;
  handle: Responder['handle'];
  config: DnsConfig;
}

export function createDnsServers(options: ServerOptions): DnsServers {
  const { clock, log, datagrams, config } = options;
  const servers = new Map<string, DatagramServer>();
  const failures = new Map<string, string>();
  /** Addresses whose port 53 this node may not have, now or later. */
  const moved = new Set<string>();
  /** Addresses where another cluster answers, with names of its own, and when it last did. */
  const foreign = new Map<string, number>();
  const own = createOwnServer(options);

  /**
   * The node of that address may only be restarting, and its Pods use the address for life. Pods of this node use another one
   * meanwhile.
   */
  async function leaveToOther(ip: string): Promise<void> {
    const answeredMs = foreign.get(ip);
    if (answeredMs === undefined || !own.isOpen() || clock.monotonicMs() - answeredMs > LEFT_MS) return;
    if (await refuseOthers(datagrams, { host: ip, port: DNS_PORT }, config)) return;
    const why = `${ip}:${DNS_PORT} is left to another cluster on this host, which may come back`;
    throw new Fault('DNS_LEFT', why, 'later');
  }

  async function open(ip: string): Promise<void> {
    try {
      await options.claimAddress(ip);
      await leaveToOther(ip);
      servers.set(ip, await listen(options, ip, DNS_PORT));
      failures.delete(ip);
      foreign.delete(ip);
      log.info('answering names', { address: `${ip}:${DNS_PORT}` });
    } catch (error) {
      if (!failures.has(ip)) log.warn('names are not answered', { address: ip, error: messageOf(error) });
      if (isFault(error, 'DNS_OTHER_CLUSTER')) foreign.set(ip, clock.monotonicMs());
      else if (!isFault(error, 'DNS_LEFT')) foreign.delete(ip);
      const isHelped = foreign.has(ip) && own.isOpen();
      failures.set(ip, `${isHelped ? '' : 'Pods find no Services by their names: '}${messageOf(error)}`);
      if (isFault(error, 'DATAGRAM_PERMISSION')) await openHigh(ip);
    }
  }

  async function openHigh(ip: string): Promise<void> {
    const port = DNS_PORT + HIGH_PORT_OFFSET;
    moved.add(ip);
    servers.set(ip, await listen(options, ip, port));
    failures.set(
      ip,
      `names of Services are answered at ${ip}:${port}, since port ${DNS_PORT} needs privileges; Pods ask whom the host asks`,
    );
  }

  return {
    ips: () => [...servers.keys()],
    portAt: (ip) => DNS_PORT + (moved.has(ip) ? HIGH_PORT_OFFSET : 0),
    isOwn: (ip) => servers.has(ip) || ip === config.nodeIp,
    async apply(wanted, isStopped) {
      for (const [ip, server] of servers) {
        if (wanted.includes(ip)) continue;
        servers.delete(ip);
        await server.close();
      }
      for (const known of [failures, moved, foreign])
        for (const ip of known.keys()) if (!wanted.includes(ip)) known.delete(ip);
      if (wanted.length === 0) return true;
      await own.open();
      for (const ip of wanted) {
        if (servers.has(ip) || isStopped()) continue;
        await open(ip).catch((error: unknown) => void failures.set(ip, messageOf(error)));
      }
      return wanted.every((ip) => servers.has(ip)) && !own.isAwaited();
    },
    async close() {
      const all = [...servers.values()];
      servers.clear();
      await Promise.all([own.close(), ...all.map((server) => server.close())]);
    },
    limits: () => [...failures.values()],
    // At an address where another cluster answers a Pod would get the addresses of that cluster's Services.
    isReachable: () => moved.size === 0 && (foreign.size === 0 || own.isOpen()),
    ownAddress: () => (foreign.size > 0 && own.isOpen() ? config.nodeIp : undefined),
  };
}

/** The server at the node's own address. It stays open, since a Pod keeps its resolver for life. */
function createOwnServer(options: ServerOptions): {
  open(): Promise<void>;
  close(): Promise<void>;
  isOpen(): boolean;
  /** Returns true if the server could not be opened, and another attempt may succeed. */
  isAwaited(): boolean;
} {
  const { nodeIp } = options.config;
  let server: DatagramServer | undefined;
  let trouble: string | undefined;
  return {
    async open() {
      if (server || nodeIp === undefined) return;
      try {
        server = await listen(options, nodeIp, DNS_PORT);
        trouble = undefined;
      } catch (error) {
        const message = messageOf(error);
        // While kube-dns has its address, only Pods that were configured earlier need it.
        if (message !== trouble)
          options.log.debug('names are not answered at the address of the node', { error: message });
        trouble = isFault(error) && error.retry === 'never' ? undefined : message;
      }
    },
    async close() {
      const open = server;
      server = undefined;
      await open?.close();
    },
    isOpen: () => server !== undefined,
    isAwaited: () => trouble !== undefined,
  };
}

async function listen(
  { datagrams, handle, config }: ServerOptions,
  host: string,
  port: number,
): Promise<DatagramServer> {
  const where = { host, port };
  await requireOwn(datagrams, host);
  await refuseOthers(datagrams, where, config);
  const server = await datagrams.serve({ ...where, shared: true, handle });
  try {
    // Two nodes may both have looked before either of them listened.
    await refuseOthers(datagrams, where, config);
  } catch (error) {
    await server.close();
    throw error;
  }
  return server;
}

/** An address that is not this host's may belong to a stranger, whom Pods must not ask. */
async function requireOwn(datagrams: Datagrams, host: string): Promise<void> {
  try {
    const probe = await datagrams.serve({ host, port: 0, handle: () => undefined });
    await probe.close();
  } catch (error) {
    // The port is taken by chance, so the address exists.
    if (!isFault(error, 'DATAGRAM_ADDRESS_IN_USE')) throw error;
  }
}
