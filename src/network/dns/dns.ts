/**
 * The DNS of the cluster, on every node: it answers at the address of the Service kube-dns from the node's own cache, so
 * that no name needs another machine. A kube-dns with a selector or endpoints is somebody else's server: then this one rests.
 * Owns: the moments at which the servers are looked after.
 * Imports: std, ports, api, the node's cache.
 * Read next: respond.ts (packet to packet), answer.ts (which names there are), forward.ts (all others), respond.ts.
 */
import { isAnsweredByNodes } from '#src/api/well-known.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock, Timer, Log, Random } from '#src/base/ports/clock.ts';
import type { Datagrams, DatagramServer, DatagramTarget } from '#src/base/ports/transport.ts';
import type { NodeCache } from '#src/client/cache.ts';
import type { Metrics } from '#src/base/metrics.ts';
import { createForwarder } from './forward.ts';
import { createResponder, type DnsSurroundings, type Responder } from './respond.ts';
import { podIndices, serviceIndices, sliceIndices, viewOf, type DnsInformers } from './message.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import { decode, encode } from 'dns-packet';
import { clusterIdName } from './answer.ts';

const RETRY_MS = 5000;
const COALESCE_MS = 20;
/** Pods do not wait longer to be told where to ask. */
const LOOK_MS = 5000;

interface DnsConfig {
  zone: string;
  /** The address ranges of Pods and Services: the names of these addresses are asked of no other resolver. */
  ranges: readonly string[];
  /** Tells the servers of two clusters on one host apart; absent: there is no other. */
  clusterId?: string;
  /** The node's own address among its Pods. There they ask while another cluster has that of kube-dns; absent: nowhere. */
  nodeIp?: string;
}

export interface Dns {
  start(): void;
  stop(): Promise<void>;
  /** The reasons why names are not answered, in sentences for the node's condition. */
  limits(): string[];
  /**
   * Returns true if Pods that ask at the address of kube-dns get answers, or will in a moment. A Pod keeps its resolv.conf for
   * life.
   */
  isReachable(): boolean;
  /** The address that Pods of this node ask in place of kube-dns; undefined: they ask kube-dns. */
  ownAddress(): string | undefined;
  /**
   * Resolves soon, when this node has looked for other clusters once. A Pod that got its resolver earlier would keep it for life.
   */
  looked(): Promise<void>;
  /** IP:PORT where Pods must get answers from this node; `pending`: it is about to listen; undefined: kube-dns is not this node's to serve. */
  serverForPods(): string | undefined;
  /** A query has failed: gives this host the address of kube-dns again, in case another program removed it. */
  repair(): void;
}

export function createDns(options: {
  cache: NodeCache;
  clock: Clock;
  random: Random;
  log: Log;
  datagrams: Datagrams;
  /** Make an address of a Service one of this host's. */
  claimAddress: (ip: string) => Promise<void>;
  surroundings: () => DnsSurroundings;
  metrics?: Metrics | undefined;
  config: DnsConfig;
}): Dns {
  const { clock, random, datagrams, config, surroundings } = options;
  const log = options.log.scope('dns');
  const informers = informersOf(options.cache);
  const looked = Promise.withResolvers<void>();
  const view = viewOf(informers, { ...config, serverIps: () => servers.ips() });
  // A host that finds names of the cluster by this address has no other help in it.
  const upstreams = (): DnsSurroundings => {
    const { servers: all, ...rest } = surroundings();
    return { ...rest, servers: all.filter(({ host, port }) => port !== DNS_PORT || !servers.isOwn(host)) };
  };
  const forwarder = createForwarder({ datagrams, clock, random, log, upstreams });
  const responder = createResponder({ ...options, view, forwarder, log });
  const servers = createDnsServers({ ...options, log, handle: responder.handle });
  let isStopped = false;
  let isBinding = false;
  let appliedIps: string | undefined;
  let lookTimer: Timer | undefined;

  function wantedIps(): string[] {
    const service = view.service('kube-system', 'kube-dns');
    if (!service || !isAnsweredByNodes(service, view.slices('kube-system', 'kube-dns'))) return [];
    return (service.spec?.clusterIPs ?? [service.spec?.clusterIP ?? '']).filter((ip) => ip !== '' && ip !== 'None');
  }

  /** Returns the pause until the next time, where one is needed. */
  async function bind(): Promise<number> {
    isBinding = true;
    const wanted = wantedIps();
    const isWhole = await servers.apply(wanted, () => isStopped);
    appliedIps = wanted.join();
    isBinding = false;
    looked.resolve();
    // The zone names its servers.
    responder.forget();
    if (isStopped) await servers.close();
    return isWhole ? Infinity : RETRY_MS;
  }

  const binding = createLoop({ clock, look: bind, pauseMs: Infinity });

  return {
    start() {
      lookTimer = clock.after(LOOK_MS, looked.resolve);
      for (const informer of Object.values(informers)) informer.start();
      const synced = Object.values(informers).map((informer) => informer.synced());
      // Before all objects are listed, existing names would be answered as missing.
      void Promise.all(synced).then(() => {
        if (isStopped) return;
        const isOfServer = ({ metadata }: KubeObject): boolean =>
          metadata?.namespace === 'kube-system' && (metadata.name ?? '').startsWith('kube-dns');
        const follow = (object: KubeObject): void => {
          responder.forget();
          if (isOfServer(object)) binding.soon(COALESCE_MS);
        };
        informers.services.onChange((_, service) => follow(service));
        informers.slices.onChange((_, slice) => follow(slice));
        informers.namespaces.onChange(() => responder.forget());
        binding.start(0);
      });
    },
    async stop() {
      isStopped = true;
      binding.stop();
      lookTimer?.cancel();
      looked.resolve();
      for (const informer of Object.values(informers)) informer.stop();
      if (!isBinding) await servers.close();
    },
    limits: () => [...servers.limits(), ...[forwarder.trouble() ?? []].flat()],
    isReachable: () => servers.isReachable(),
    looked: () => looked.promise,
    ownAddress: () => servers.ownAddress(),
    serverForPods() {
      const wanted = wantedIps();
      const ip = wanted.find((one) => !one.includes(':'));
      if (ip === undefined) return undefined;
      if (appliedIps !== wanted.join()) return 'pending';
      const own = servers.ownAddress();
      return own === undefined ? `${ip}:${servers.portAt(ip)}` : `${own}:${DNS_PORT}`;
    },
    repair() {
      for (const ip of servers.ips())
        options
          .claimAddress(ip)
          .catch((error: unknown) => log.debug('the address of kube-dns is not claimed', { error: messageOf(error) }));
    },
  };
}

function informersOf(cache: NodeCache): DnsInformers {
  return {
    services: cache.shared<Service>('services', { indices: serviceIndices }),
    slices: cache.shared<EndpointSlice>('endpointSlices', { indices: sliceIndices }),
    namespaces: cache.shared('namespaces'),
    pods: cache.networkPods({ indices: podIndices }),
  };
}

// The DNS servers of this node: one at each address of kube-dns, and one at the node's own address, for Pods that were told
// to ask there while another cluster of the host had the address of kube-dns.
// Owns: the listeners, and what is known of other clusters at these addresses.

const DNS_PORT = 53;
/** As the userspace proxy does it: 53 becomes 10053 where it needs privileges. */
const HIGH_PORT_OFFSET = 10_000;
/** The address of another cluster is left to it for so long after its last answer. */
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

function createDnsServers(options: ServerOptions): DnsServers {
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

/** The server at the node's own address. It stays open: a Pod that was told to ask there keeps that for life. */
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
        // Only Pods that were told so before need it while kube-dns has its address.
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

/**
 * The nodes of a cluster that share a host share the port of its DNS. The kernel would share the port among clusters, too, and give
 * each a part of the other's questions. So a node first asks which cluster answers there.
 */

/**
 * The kernel chooses the socket of a question by the port that it comes from, so one of this many nearly always reaches another
 * cluster.
 */
const QUESTIONS = 8;
const PATIENCE_MS = 300;

async function clusterAt(datagrams: Datagrams, target: DatagramTarget, zone: string): Promise<string | undefined> {
  const message = encode({ type: 'query', id: 1, questions: [{ type: 'TXT', name: clusterIdName(zone) }] });
  try {
    const way = 'udp';
    const reply = await datagrams.ask({ target, way, message, accept: () => true, timeoutMs: PATIENCE_MS });
    const [answer] = decode(Buffer.from(reply)).answers ?? [];
    return answer?.type === 'TXT' ? [answer.data].flat().join('') : undefined;
  } catch (error) {
    if (isFault(error) || error instanceof RangeError) return undefined; // No server answers there, or none of Kontiki's.
    throw error;
  }
}

/** Returns true if nodes of this cluster answer there. Faults: DNS_OTHER_CLUSTER. */
async function refuseOthers(
  datagrams: Datagrams,
  target: DatagramTarget,
  { zone, clusterId }: { zone: string; clusterId?: string },
): Promise<boolean> {
  if (clusterId === undefined) return false;
  const found = await Promise.all(Array.from({ length: QUESTIONS }, () => clusterAt(datagrams, target, zone)));
  const other = found.find((id) => id !== undefined && id !== clusterId);
  if (other !== undefined)
    throw new Fault(
      'DNS_OTHER_CLUSTER',
      `${target.host}:${target.port} belongs to another cluster on this host (${other}); make one of them with other ranges.services`,
      'later',
    );
  return found.includes(clusterId);
}
