/**
 * The cluster DNS, on every node: it answers at the address of the Service kube-dns from the node's own cache, so that no
 * lookup needs another machine. It stays off if kube-dns has a selector or endpoints, which means that another server is
 * installed.
 * Owns: when the servers are reconciled.
 * Imports: base, ports, api, the node's cache.
 * Read next: respond.ts (packet to packet), answer.ts (cluster names), forward.ts (all others).
 */
import type { KubeObject } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { isDnsServedByNodes } from '#src/api/well-known.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Datagrams } from '#src/base/ports/datagrams.ts';
import type { NodeCache } from '#src/client/cache.ts';
import { createDnsForwarder } from './forward.ts';
import { createDnsResponder, type HostDnsConfig } from './respond.ts';
import { createNodeDnsServers, type DnsConfig, STANDARD_DNS_PORT } from './servers.ts';
import { createDnsView, dnsEndpointSliceIndices, type DnsInformers, dnsPodIndices, dnsServiceIndices } from './view.ts';

const RETRY_MS = 5000;
const COALESCE_MS = 20;
/** The longest time that Pods wait for their resolver's address to be determined. */
const POLL_MS = 5000;

export interface ClusterDns {
  start(): void;
  stop(): Promise<void>;
  /** Returns the reasons why DNS queries are not answered, as sentences for the node's condition. */
  limits(): string[];
  /**
   * Returns true if Pods that query the kube-dns address get answers, or soon will. This matters because a Pod's
   * resolv.conf never changes.
   */
  isReachable(): boolean;
  /** The address that this node's Pods query instead of kube-dns; undefined if they use kube-dns. */
  ownAddress(): string | undefined;
  /**
   * Resolves once this node has checked for other clusters' DNS servers, or after a short timeout. A Pod that started
   * earlier could get the wrong resolver, and would keep it for its whole life.
   */
  looked(): Promise<void>;
  /**
   * Returns the IP:PORT at which this node must answer its Pods; `pending` if it is about to listen; undefined if this
   * node does not serve kube-dns.
   */
  serverForPods(): string | undefined;
  /** Returns why no server answers at the address of kube-dns, if its Service shows that. */
  serviceOutage(): string | undefined;
  /**
   * Call this after a failed query. It assigns the kube-dns address to this host again, in case another program removed
   * it.
   */
  repair(): void;
}

export function createClusterDns(options: {
  cache: NodeCache;
  clock: Clock;
  random: Random;
  log: Log;
  datagrams: Datagrams;
  /** Assigns a Service's address to this host. */
  claimAddress: (ip: string) => Promise<void>;
  /** Called when Pods have to query the node's own address. */
  onOwnAddressUsed?: () => Promise<void> | undefined;
  surroundings: () => HostDnsConfig;
  metrics?: Metrics | undefined;
  config: DnsConfig;
}): ClusterDns {
  const { clock, random, datagrams, config, surroundings } = options;
  const log = options.log.scope('dns');
  const informers = informersOf(options.cache);
  const looked = Promise.withResolvers<void>();
  const view = createDnsView(informers, { ...config, serverIps: () => servers.ips() });
  // Exclude this node's own DNS addresses from the upstreams. A host may list one to resolve cluster names, but it
  // cannot resolve anything else.
  const upstreams = (): HostDnsConfig => {
    const { servers: all, ...rest } = surroundings();
    return { ...rest, servers: all.filter(({ host, port }) => port !== STANDARD_DNS_PORT || !servers.isOwn(host)) };
  };
  const forwarder = createDnsForwarder({ datagrams, clock, random, log, upstreams });
  const responder = createDnsResponder({ ...options, view, forwarder, log });
  const servers = createNodeDnsServers({ ...options, log, handle: responder.handle });
  let isStopped = false;
  let isBinding = false;
  let appliedIps: string | undefined;
  let lookTimer: Timer | undefined;

  function wantedIps(): string[] {
    const service = view.service('kube-system', 'kube-dns');
    if (!service || !isDnsServedByNodes(service, view.slices('kube-system', 'kube-dns'))) return [];
    return (service.spec?.clusterIPs ?? [service.spec?.clusterIP ?? '']).filter((ip) => ip !== '' && ip !== 'None');
  }

  /** Binds the DNS servers to the desired addresses. Returns the delay until a retry, if one is needed. */
  async function bind(): Promise<number> {
    isBinding = true;
    const wanted = wantedIps();
    const isWhole = await servers.apply(wanted, () => isStopped);
    if (servers.ownAddress() !== undefined) await options.onOwnAddressUsed?.();
    appliedIps = wanted.join();
    isBinding = false;
    looked.resolve();
    // Drop the cached replies, because the zone's records include its servers' addresses.
    responder.forget();
    if (isStopped) await servers.close();
    return isWhole ? Infinity : RETRY_MS;
  }

  const binding = createLoop({ clock, run: bind, pauseMs: Infinity });

  return {
    start() {
      lookTimer = clock.after(POLL_MS, looked.resolve);
      for (const informer of Object.values(informers)) informer.start();
      const synced = Object.values(informers).map((informer) => informer.synced());
      // Wait for the informers to sync, or existing names would be answered as missing.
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
      return own === undefined ? `${ip}:${servers.portAt(ip)}` : `${own}:${STANDARD_DNS_PORT}`;
    },
    serviceOutage() {
      const service = view.service('kube-system', 'kube-dns');
      if (!service) return 'the Service kube-system/kube-dns is missing';
      const slices = view.slices('kube-system', 'kube-dns');
      const isReady = slices.some(({ endpoints }) => endpoints?.some(({ conditions }) => conditions?.ready !== false));
      if (isReady || isDnsServedByNodes(service, slices)) return undefined;
      return 'the Service kube-system/kube-dns has no ready endpoint; start its DNS server, or delete the Service so that the nodes answer again';
    },
    repair() {
      for (const ip of servers.ips())
        options
          .claimAddress(ip)
          .catch((error: unknown) =>
            log.debug('failed to assign the kube-dns address to this host', { error: errorMessageOf(error) }),
          );
    },
  };
}

function informersOf(cache: NodeCache): DnsInformers {
  return {
    services: cache.shared<Service>('services', { indices: dnsServiceIndices }),
    slices: cache.shared<EndpointSlice>('endpointSlices', { indices: dnsEndpointSliceIndices }),
    namespaces: cache.shared('namespaces'),
    pods: cache.networkPods({ indices: dnsPodIndices }),
  };
}
