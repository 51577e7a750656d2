/**
 * The work of every proxy worker: it accepts clients on its ports and handles their requests according to the latest
 * routing table.
 * Read next: listeners.ts (where clients come in), client.ts, handler.ts, client-certificates.ts.
 */
import { BlockList } from 'node:net';
import { errorMessageOf } from '#src/base/errors.ts';
import { hostPatternSpecificity } from '#src/network/ingress/listeners.ts';
import {
  INGRESS_PROXY_DRAIN_MS_MAX,
  type IngressProxySettings,
  type MessageFromIngressProxy,
} from '#src/network/ingress/messages.ts';
import {
  applyRoutingEntryChanges,
  emptyKeyedRoutingTable,
  type KeyedRoutingTable,
  routingEntriesSortedByKey,
  type RoutingTableChange,
} from '#src/network/ingress/parts.ts';
import type { RoutingListener } from '#src/network/ingress/route.ts';
import { AgentTrust } from './agent-trust.ts';
import { createProxyCertificates } from './certificates.ts';
import { ClientQuotas } from './client-quotas.ts';
import { createClientConnections, type ProxyClientConnections } from './clients.ts';
import type { ProxyPortOptions } from './listener.ts';
import type { ProxyPortSet } from './listeners.ts';
import { createExternalNameCache } from './external-names.ts';
import { addCidrsToBlockList, createTrustedForwarders } from './forwarded.ts';
import { createProxyRequestHandler, type ProxyRequestHandler } from './handler.ts';
import { createIngressRequestRecorder, type IngressRequestRecorder } from './request-records.ts';
import { createRoutePatterns } from './patterns.ts';
import { coarseClock, PROXY_TICK_MS } from './pod-link.ts';
import { PodConnectionPool } from './pods.ts';
import type { ClientRateLimiter } from './rate-limits.ts';
import { SpoolSpace } from './spool-space.ts';

const DOUBTS_EVERY_TICKS = 600;
/** After a handover, idle connections stay open for this long: their clients may be sending a request just now. */
const DRAIN_MS = 5000;

export interface ProxyServer<D extends ProxyPortSet> {
  readonly portSet: D;
  readonly notes: IngressRequestRecorder;
  readonly clients: ProxyClientConnections;
  readonly agents: AgentTrust;
  readonly handler: ProxyRequestHandler;
  /** This worker's copy of the routing table. */
  readonly held: KeyedRoutingTable;
  /** Applies a change to the routing table, after all earlier changes. */
  use(change: RoutingTableChange): Promise<void>;
  /** Applies the settings. `mayMoveLog` is false if another process rotates the log file when it is full. */
  heed(settings: IngressProxySettings & { logFile?: string | undefined }, mayMoveLog: boolean): void;
  /**
   * Stops accepting clients, and calls `ended` when all requests have finished. `isHandedOver` means that another proxy
   * has taken over the ports.
   */
  end(isHandedOver?: boolean): void;
  /** Enforces the deadlines of connections and requests as of `nowMs`. The server calls this itself every second. */
  checkDeadlines(nowMs: number): void;
  /** After a handover: closes idle connections now. */
  stopDraining(): void;
}

export function createProxyServer<D extends ProxyPortSet>(options: {
  send: (message: MessageFromIngressProxy) => void;
  rates: ClientRateLimiter;
  createPortSet: (options: Omit<ProxyPortOptions, 'isSecure'>, clients: ProxyClientConnections) => D;
  /** A callback that is called every second. */
  onTick: () => void;
  ended: () => void;
}): ProxyServer<D> {
  const { send, rates } = options;
  const notes = createIngressRequestRecorder();
  const held = emptyKeyedRoutingTable();
  let siteAddress: string | undefined;
  let hasLegacyCiphers = false;
  const certificates = createProxyCertificates(() => hasLegacyCiphers);
  const agents = new AgentTrust();
  const quotas = new ClientQuotas((address) => agents.isAgent(address));
  const patterns = createRoutePatterns();
  const balancers = new BlockList();
  const forwarders = createTrustedForwarders();
  /** Whether any pool has ever pointed to a DNS name outside the cluster. */
  let hasNames = false;
  let ticks = 0;
  /** The certificate problems that were last reported. */
  let doubts = '';
  /** The ports that IngressClasses are tied to. */
  let classPorts: ReadonlySet<number> = new Set();
  const isForIngresses = (port: number): boolean => portSet.isForIngresses(port) || classPorts.has(port);
  const gatewayListeners = (): RoutingListener[] =>
    routingEntriesSortedByKey(held.listeners).filter(({ isOfIngressClass }) => isOfIngressClass !== true);
  const pods = new PodConnectionPool();
  const spool = new SpoolSpace((why) => send({ type: 'unbuffered', why }));
  let localhost: IngressProxySettings['localhost'];
  const handler = createProxyRequestHandler({
    pods,
    rates,
    compile: patterns.compile,
    quotas,
    spool,
    contextToOpen: (listenPort, name) => certificates.contextToOpen(listenPort, name),
    ports: () => portSet.ports,
    localhost: () => localhost,
    isForIngresses,
    note: (note) => notes.note(note),
    noteTunnel: (opened) => notes.noteTunnel({ ...opened, durationMs: 0 }),
    notePassed: (passed) => notes.notePassed(passed),
  });
  const { handle, noteRefusal } = handler;
  const clients = createClientConnections({ handle, noteRefusal, forwarders, quotas });
  const portSet: D = options.createPortSet(
    {
      balancers,
      agents,
      isForIngresses: (listenPort) => portSet.isForIngresses(listenPort),
      quotas,
      noteRefusal,
      siteAddress: () => siteAddress,
      hasLegacyCiphers: () => hasLegacyCiphers,
      certificateFor: (listenPort, name) => certificates.certificateFor(listenPort, isForIngresses(listenPort), name),
      asksAnybody: () => certificates.asksAnybody(),
      trustFor(listenPort, name) {
        const trust = certificates.trustFor(listenPort, isForIngresses(listenPort), name);
        const host = trust && isForIngresses(listenPort) ? handler.ingressHostFor(name) : undefined;
        if (trust === undefined || host === undefined) return trust;
        // As in nginx, a wildcard does not ask the clients of a host with rules of its own. Nor does a Gateway ask those of an Ingress.
        const isOwn =
          trust.listener === undefined
            ? trust.names.includes(host)
            : host === '' || trust.names.some((own) => hostPatternSpecificity(own) > hostPatternSpecificity(host));
        return isOwn ? trust : undefined;
      },
      askingContext: (ready, trust) => certificates.askingContext(ready, trust),
      mayPassThrough: (listenPort) => handler.mayPassThrough(listenPort),
      passThrough: (socket, bytes, origin) => handler.passThrough(socket, bytes, origin),
      podFor: (listenPort) => handler.podFor(listenPort),
      welcome: (socket, origin, bytes) => clients.welcome(socket, origin, bytes),
    },
    clients,
  );
  const names = createExternalNameCache({
    changed() {
      for (const [id, pool] of held.pools) if (pool.external !== undefined) held.pools.set(id, names.fill(pool));
      handler.use(gatewayListeners(), held);
    },
    warn: (message) => send({ type: 'log', level: 'warn', message }),
  });
  const timer = setInterval(() => {
    // The coarse clock advances by at most two ticks, so that a pause of this process, in which it could read nothing,
    // does not trigger Pod and client timeouts.
    coarseClock.nowMs = Math.min(performance.now(), coarseClock.nowMs + 2 * PROXY_TICK_MS);
    if (hasNames) names.check(held.pools.values(), performance.now());
    checkDeadlines(coarseClock.nowMs);
    notes.flush();
    ticks += 1;
    // Certificates can expire without any change to the routing table, so they are checked periodically.
    if (ticks % DOUBTS_EVERY_TICKS === 0) reportDoubts();
    options.onTick();
  }, PROXY_TICK_MS);

  function checkDeadlines(nowMs: number): void {
    clients.check(nowMs);
    handler.check(nowMs);
    portSet.check(nowMs);
  }

  async function apply(change: RoutingTableChange): Promise<void> {
    await patterns.prepare(Object.values(change.routes ?? {}));
    if (Object.values(change.pools ?? {}).some((pool) => pool?.protocol === 'h2' || pool?.protocol === 'h2c'))
      await pods.prepareHttp2();
    for (const { key, now, before } of applyRoutingEntryChanges(held.routes, change.routes))
      handler.put(key, now, before);
    for (const { key, now } of applyRoutingEntryChanges(held.certificates, change.certificates))
      certificates.put(key, now);
    const outdated = new Set<string>();
    for (const { key, now, before } of applyRoutingEntryChanges(held.clientTrusts, change.clientTrusts)) {
      certificates.putTrust(key, now);
      if (before !== undefined && JSON.stringify(before) !== JSON.stringify(now)) outdated.add(before.id);
    }
    // A certificate is verified only in the handshake, so a revoked client could stay as long as its connection.
    if (outdated.size > 0) clients.finishVerifiedBy(outdated);
    for (const { key, now } of applyRoutingEntryChanges(held.pools, change.pools)) {
      if (now?.external === undefined) continue;
      hasNames = true;
      held.pools.set(key, names.fill(now));
    }
    if (hasNames) names.check(held.pools.values(), performance.now());
    applyRoutingEntryChanges(held.listeners, change.listeners);
    notes.use(held);
    const listeners = routingEntriesSortedByKey(held.listeners);
    classPorts = new Set(listeners.flatMap(({ port, isOfIngressClass }) => (isOfIngressClass === true ? port : [])));
    const ofGateways = gatewayListeners();
    handler.use(ofGateways, held);
    certificates.serve(ofGateways);
    reportDoubts();
    await portSet.follow(listeners);
  }

  function reportDoubts(): void {
    const problems = certificates.problems(Date.now());
    const text = JSON.stringify(problems);
    if (text !== doubts) send({ type: 'certificates', problems });
    doubts = text;
  }
  let last: Promise<void> = Promise.resolve();
  let isDraining = false;

  return {
    portSet,
    notes,
    clients,
    agents,
    handler,
    held,
    checkDeadlines,
    /**
     * Applies routing table changes in order. A change may have to wait for modules to load, and a later change must
     * not overtake it.
     */
    use(change) {
      const used = last.then(() => apply(change));
      last = used.catch(() => undefined); // The error is ignored here, because the caller receives it from `used`.
      return used;
    },
    heed(settings, mayMoveLog) {
      const { proxyProtocolFrom = [], forwardedFrom = [], connectionsPerClient, legacyCiphers, logFile } = settings;
      siteAddress = settings.siteAddress;
      localhost = settings.localhost;
      spool.configure(settings.spool);
      hasLegacyCiphers = legacyCiphers === true;
      quotas.configure([...proxyProtocolFrom, ...forwardedFrom], connectionsPerClient);
      addCidrsToBlockList(balancers, proxyProtocolFrom);
      forwarders.trust(forwardedFrom);
      try {
        if (logFile !== undefined) notes.openLog(logFile, mayMoveLog);
      } catch (error) {
        send({
          type: 'log',
          level: 'warn',
          message: `failed to write the Ingress access log: ${errorMessageOf(error)}`,
        });
      }
    },
    stopDraining() {
      isDraining = false;
    },
    end(isHandedOver = false) {
      isDraining = isHandedOver;
      portSet.close();
      const began = performance.now();
      const wait = setInterval(() => {
        if (isDraining && performance.now() - began < DRAIN_MS) return clients.drain();
        clients.finish();
        const isBusy = clients.isBusy || handler.isPassingThrough;
        if (isBusy && performance.now() - began < INGRESS_PROXY_DRAIN_MS_MAX) return;
        clearInterval(wait);
        clearInterval(timer);
        notes.flush();
        options.ended();
      }, 50);
    },
  };
}
