/**
 * The DNS servers of this node: one at each address of kube-dns, and one at the node's own address, for Pods that were
 * configured to use it while another cluster of the host had the address of kube-dns.
 * Owns: the listeners, and what is known of other clusters at these addresses.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Datagrams, DatagramServer } from '#src/base/ports/datagrams.ts';
import { probeDnsServerOwnership } from './other-clusters.ts';
import type { DnsResponder } from './respond.ts';

export interface DnsConfig {
  zone: string;
  /** The address ranges of Pods and Services. Reverse lookups of these addresses are never forwarded. */
  ranges: readonly string[];
  /** The id that distinguishes the servers of two clusters on one host; absent if there can be no other cluster. */
  clusterId?: string;
  /**
   * The node's own address in the Pod network. Pods query it while another cluster holds the kube-dns address. If it is
   * absent, there is no such fallback.
   */
  nodeIp?: string;
  /** The address of the user's computer, in a local cluster. */
  computerIp?: string | undefined;
}

export const STANDARD_DNS_PORT = 53;
/** The offset added to a privileged port that cannot be opened: 53 becomes 10053, as in the userspace proxy. */
const HIGH_PORT_OFFSET = 10_000;
/** How long this node avoids an address after another cluster's DNS server last answered there. */
const LEFT_MS = 10 * 60_000;

export interface NodeDnsServers {
  /** The addresses of kube-dns at which this node answers. */
  ips(): string[];
  portAt(ip: string): number;
  /** Returns true if this node answers DNS queries at the address, or may do so. */
  isOwn(ip: string): boolean;
  /**
   * Listens on exactly these addresses. Returns true if every server is running or cannot ever be started. `isStopped`
   * aborts the work early.
   */
  apply(wanted: readonly string[], isStopped: () => boolean): Promise<boolean>;
  close(): Promise<void>;
  /** Returns the reasons why DNS queries are not answered, as sentences for the node's condition. */
  limits(): string[];
  /**
   * Returns true if a Pod that is configured with the kube-dns address will be able to resolve this cluster's names
   * there.
   */
  isReachable(): boolean;
  /** Returns the node's own address while Pods have to use it instead of kube-dns. */
  ownAddress(): string | undefined;
}

interface ServerOptions {
  datagrams: Datagrams;
  clock: Clock;
  log: Log;
  /** Assigns a Service's address to this host. */
  claimAddress: (ip: string) => Promise<void>;
  handle: DnsResponder['handle'];
  config: DnsConfig;
}

export function createNodeDnsServers(options: ServerOptions): NodeDnsServers {
  const { clock, log, datagrams, config } = options;
  const servers = new Map<string, DatagramServer>();
  const failures = new Map<string, string>();
  /** The addresses on which this node is not permitted to open port 53. */
  const moved = new Set<string>();
  /** The addresses at which another cluster's DNS answers, each with the time of its last answer. */
  const foreign = new Map<string, number>();
  const own = createOwnServer(options);

  /**
   * Leaves a DNS address to another cluster that recently answered there. That cluster's node may only be restarting,
   * and its Pods never change their resolver. This node's Pods use another address meanwhile.
   */
  async function leaveToOther(ip: string): Promise<void> {
    const answeredMs = foreign.get(ip);
    if (answeredMs === undefined || !own.isOpen() || clock.monotonicMs() - answeredMs > LEFT_MS) return;
    if (await probeDnsServerOwnership(datagrams, { host: ip, port: STANDARD_DNS_PORT }, config)) return;
    const why = `${ip}:${STANDARD_DNS_PORT} is left to another cluster on this host, which may come back`;
    throw new KontikiError('DNS_LEFT', why, 'later');
  }

  async function open(ip: string): Promise<void> {
    try {
      await options.claimAddress(ip);
      await leaveToOther(ip);
      servers.set(ip, await listen(options, ip, STANDARD_DNS_PORT));
      failures.delete(ip);
      foreign.delete(ip);
      log.info('the DNS server is listening', { address: `${ip}:${STANDARD_DNS_PORT}` });
    } catch (error) {
      if (!failures.has(ip)) log.warn('the DNS server failed to listen', { address: ip, error: errorMessageOf(error) });
      if (isKontikiError(error, 'DNS_OTHER_CLUSTER')) foreign.set(ip, clock.monotonicMs());
      else if (!isKontikiError(error, 'DNS_LEFT')) foreign.delete(ip);
      const isHelped = foreign.has(ip) && own.isOpen();
      failures.set(ip, `${isHelped ? '' : 'Pods find no Services by their names: '}${errorMessageOf(error)}`);
      if (isKontikiError(error, 'DATAGRAM_PERMISSION')) await openHigh(ip);
    }
  }

  async function openHigh(ip: string): Promise<void> {
    const port = STANDARD_DNS_PORT + HIGH_PORT_OFFSET;
    moved.add(ip);
    servers.set(ip, await listen(options, ip, port));
    failures.set(
      ip,
      `names of Services are answered at ${ip}:${port}, since port ${STANDARD_DNS_PORT} needs privileges; Pods ask whom the host asks`,
    );
  }

  return {
    ips: () => [...servers.keys()],
    portAt: (ip) => STANDARD_DNS_PORT + (moved.has(ip) ? HIGH_PORT_OFFSET : 0),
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
        await open(ip).catch((error: unknown) => void failures.set(ip, errorMessageOf(error)));
      }
      return wanted.every((ip) => servers.has(ip)) && !own.isAwaited();
    },
    async close() {
      const all = [...servers.values()];
      servers.clear();
      await Promise.all([own.close(), ...all.map((server) => server.close())]);
    },
    limits: () => [...failures.values()],
    // At an address where another cluster answers, a Pod would get the addresses of that cluster's Services.
    isReachable: () => moved.size === 0 && (foreign.size === 0 || own.isOpen()),
    ownAddress: () => (foreign.size > 0 && own.isOpen() ? config.nodeIp : undefined),
  };
}

/** Creates the server on the node's own address. It stays open, because a Pod never changes its resolver. */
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
        server = await listen(options, nodeIp, STANDARD_DNS_PORT);
        trouble = undefined;
      } catch (error) {
        const message = errorMessageOf(error);
        // This is only a debug message: while kube-dns has its address, only Pods that were configured earlier need
        // this server.
        if (message !== trouble)
          options.log.debug("the DNS server failed to listen on the node's address", { error: message });
        trouble = isKontikiError(error) && error.retry === 'never' ? undefined : message;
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
  await probeDnsServerOwnership(datagrams, where, config);
  const server = await datagrams.serve({ ...where, shared: true, handle });
  try {
    // Check again after binding, because two nodes may both have checked before either was listening.
    await probeDnsServerOwnership(datagrams, where, config);
  } catch (error) {
    await server.close();
    throw error;
  }
  return server;
}

/**
 * Throws unless the address is this host's. Otherwise it may belong to an unrelated machine, which Pods must not query.
 */
async function requireOwn(datagrams: Datagrams, host: string): Promise<void> {
  try {
    const probe = await datagrams.serve({ host, port: 0, handle: () => undefined });
    await probe.close();
  } catch (error) {
    // The port happens to be in use, which shows that the address exists.
    if (!isKontikiError(error, 'DATAGRAM_ADDRESS_IN_USE')) throw error;
  }
}
