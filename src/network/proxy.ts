/**
 * The service proxy: turns Services and EndpointSlices into the rules of this host's data plane, and Nodes into its
 * routes.
 * Owns: when rules and routes are applied; on each host only one node applies them.
 * Imports: base, ports, api, registry's Client. Never: the kubelet, controllers, Docker, nft.
 * Read next: service-rules.ts (the pure part), ports/dataplane.ts.
 */
import { deepEqual } from '#src/api/object.ts';
import { parseAddressRange } from '#src/api/address-pool.ts';
import { isNodeUnfitForTraffic, nodesForExternalTraffic } from '#src/api/node-problems.ts';
import type { NetworkPolicy } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Dataplane, RemotePodDialer } from '#src/base/ports/dataplane.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import { runInTimeSlices, TimeSlicer } from '#src/base/slices.ts';
import { createServerCache, type NodeCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { indexByService } from '#src/client/indices.ts';
import type { Informer } from '#src/client/informer.ts';
import { addressesAnnouncedBy, ANNOUNCE_MS } from './announcements.ts';
import { createDebouncedApplier, type DebouncedApplier } from './applier.ts';
import { createLostConnectionSweeper } from './lost-connections.ts';
import {
  hostAddressOfNode,
  isNodeReadyAndReachable,
  nodesOnSameHost,
  podCidrsRequiringPodSourceIp,
} from './node-facts.ts';
import { podRoutes } from './routes.ts';
import { createServicePortEvents, type ServicePortEvents } from './service-port-events.ts';
import { createRemotePodServicePortsBuilder, createServiceRulesBuilder, serviceHealthChecks } from './service-rules.ts';
import { SITE_PORT_WANTED, withoutPortsOfSites } from './site-address/reserved-ports.ts';

const NOT_OWNED: ExpiringProblemKind = {
  part: 'service-rules',
  effect: 'This node does not update the rules of Services.',
  remedy: 'Restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

/** Rules are applied again this often even without a change, in case someone removed them. */
const REPAIR_MS = 30_000;
/**
 * How often routes are checked, because a network link that goes down loses its routes. A check that finds them intact
 * starts no process.
 */
const ROUTE_CHECK_MS = 2000;
/**
 * The pause between route updates, per route. While many machines join, each node adds their routes in batches, because
 * running `ip` for each one would cost quadratic time across the cluster.
 */
const REST_MS_PER_ROUTE = 20;
/** How often a node checks whether it is cut off and must release its load balancer addresses to other nodes. */
const CUT_OFF_CHECK_MS = 1000;

/** The port at which clouds' load balancers ask kube-proxy about the node. */
const NODE_HEALTH_PORT = 10_256;
/** How long updates of the rules may fail before the node fails that check. The old rules still serve, and kube-proxy waits as long. */
const STALE_RULES_MS_MAX = 60_000;
/** The taint with which the cluster autoscaler marks a node that it is about to remove. */
const SCALE_DOWN_TAINT = 'ToBeDeletedByClusterAutoscaler';

interface ProxyOptions {
  client: Client;
  clock: Clock;
  random: Random;
  log: Log;
  dataplane: Dataplane;
  nodeName: string;
  /** Relays connections for a data plane that has no routes to other machines. */
  dialRemotePod?: RemotePodDialer;
  /** If true, the node answers the health check of clouds' load balancers. */
  hasCloudProvider?: boolean;
  /** The address pool for load balancers, if there is one. */
  balancerAddresses?: readonly string[];
  /**
   * Returns true if this node is cut off from the cluster, in which case other nodes take over its load balancer
   * addresses. If absent, the node is never considered cut off.
   */
  isCutOff?: (() => boolean) | undefined;
  /** The node's informer cache. If absent, the proxy creates its own. */
  cache?: NodeCache;
  metrics?: Metrics;
  /** Called when this node has applied a change of the rules. */
  onApplied?: (() => void) | undefined;
}

/**
 * The longest pause between two rule updates, each of which reads all Services. This is the default of kube-proxy's
 * minSyncPeriod.
 */
const RULES_REST_MS_MAX = 1000;

export interface ServiceProxy {
  start(): void;
  /** Returns true once this node has read the Services and, if it writes its host's rules, has tried to write them. */
  hasBegun(): boolean;
  /** Called when traffic has failed: checks at once whether the rules are still in place. */
  repair(): void;
  stop(): Promise<void>;
}

const SERVICES_PER_SLICE = 500;
/** The histogram buckets for sync durations, the same as in kube-proxy. */
const SYNC_SECONDS = Array.from({ length: 15 }, (_, at) => Number((0.001 * 2 ** at).toPrecision(6)));

/** The informers for the objects from which the rules are computed. */
interface ProxyInformers {
  services: Informer<Service>;
  slices: Informer<EndpointSlice>;
  nodes: Informer<Node>;
  policies: Informer<NetworkPolicy>;
}

const slicesOf = ({ slices }: ProxyInformers, { metadata }: Service): EndpointSlice[] =>
  slices.byIndex('service', `${metadata.namespace}/${metadata.name}`);

export function createServiceProxy(options: ProxyOptions): ServiceProxy {
  const { clock, dataplane, nodeName, cache = createServerCache(options) } = options;
  const log = options.log.scope('proxy');
  const informers: ProxyInformers = {
    services: cache.shared<Service>('services'),
    slices: cache.shared<EndpointSlice>('endpointSlices', { indices: { service: indexByService } }),
    nodes: cache.shared<Node>('nodes'),
    policies: cache.shared<NetworkPolicy>('networkPolicies'),
  };
  const { services, slices, nodes, policies } = informers;
  const portEvents = createServicePortEvents({ ...options, log }, services);
  const rules = createServiceRules({ ...options, log, portEvents }, informers, () => {
    if (options.hasCloudProvider === true) balancers.changed();
  });
  const balancers = createBalancers({ ...options, log }, informers, () => rules.isHealthy());
  let routeCount = 0;
  const routes = createDebouncedApplier({
    clock,
    log,
    what: 'the routes to Pods of other machines',
    repairMs: ROUTE_CHECK_MS,
    restMsMin: () => Math.min(ROUTE_CHECK_MS, routeCount * REST_MS_PER_ROUTE),
    async apply() {
      if (!dataplane.owns()) return;
      const wanted = podRoutes(nodes.list(), nodeName);
      routeCount = wanted.length;
      await dataplane.applyRoutes(wanted);
    },
    problem: {
      part: 'pod-routes',
      effect: 'Pods on this machine may not reach Pods on other machines.',
    },
  });
  const sweeper =
    dataplane.resets && createLostConnectionSweeper({ clock, log, nodeName, nodes, slices, resets: dataplane.resets });
  let isStopped = false;
  let isSynced = false;

  async function own(): Promise<void> {
    await Promise.all([services.synced(), slices.synced(), nodes.synced(), policies.synced()]);
    isSynced = true;
    await dataplane.acquire();
    log.info('this node now manages the Service rules and Pod routes of its host');
    services.onChange((_, service, previous) => {
      rules.changed();
      if ([service, previous].some((one) => one?.spec?.type === 'LoadBalancer')) balancers.changed();
    });
    slices.onChange((_, slice) => {
      rules.changed();
      const name = slice.metadata.labels?.[SERVICE_NAME_LABEL] ?? '';
      if (services.get(slice.metadata.namespace, name)?.spec?.type === 'LoadBalancer') balancers.changed();
    });
    const onNodes = [
      whenOther(() => JSON.stringify(nodesOnSameHost(nodes.list(), nodeName)), rules),
      whenOther(() => podCidrsRequiringPodSourceIp(nodes.list(), nodeName).join(), rules),
      whenOther(() => JSON.stringify(podRoutes(nodes.list(), nodeName)), routes),
      whenOther(
        () =>
          String(
            nodes
              .list()
              .map((node) => [
                node.metadata.name,
                isNodeReadyAndReachable(node),
                isNodeUnfitForTraffic(node),
                isBeingRemoved(node),
              ]),
          ),
        balancers,
      ),
    ];
    // Checking reads all Nodes, so one check covers all changes in an event-loop turn, as well as the Nodes that
    // already exist.
    let isLookDue = true;
    const checkNodes = (): void => {
      isLookDue = false;
      if (!isStopped) for (const look of onNodes) look();
    };
    nodes.onChange((type, node, previous) => {
      if (isLookDue || (type === 'MODIFIED' && previous && deepEqual(factsOf(node), factsOf(previous)))) return;
      isLookDue = true;
      clock.endOfTurn(checkNodes);
    });
    checkNodes();
    policies.onChange(whenOther(() => String(policies.list().length > 0), rules));
    dataplane.onRulesRemoved?.(() => rules.repair());
    rules.changed();
    routes.changed();
    balancers.start();
  }

  return {
    start() {
      for (const part of [services, slices, nodes, policies, sweeper]) part?.start();
      own().catch((error: unknown) => {
        if (!isStopped)
          log.error(
            'failed to start managing the Service rules and Pod routes of this host',
            { error: errorMessageOf(error) },
            NOT_OWNED,
          );
      });
    },
    hasBegun: () => isSynced && (!dataplane.owns() || rules.hasTried()),
    repair: () => rules.repair(),
    async stop() {
      isStopped = true;
      for (const part of [rules, routes, balancers, portEvents, sweeper, services, slices, nodes, policies])
        part?.stop();
      await dataplane.release();
    },
  };
}

/** Returns the fields of a Node that the data plane reads. Node heartbeats change none of them. */
function factsOf(node: Node): unknown[] {
  const { metadata, spec, status } = node;
  return [
    metadata.labels,
    metadata.annotations,
    metadata.deletionTimestamp,
    spec,
    status?.addresses,
    isNodeReadyAndReachable(node),
    isNodeUnfitForTraffic(node),
  ];
}

const isBeingRemoved = ({ metadata, spec }: Node): boolean =>
  metadata.deletionTimestamp !== undefined || spec?.taints?.some(({ key }) => key === SCALE_DOWN_TAINT) === true;

/** Returns a function that calls `part.changed()` if `textOf` returns a different text than at the previous call. */
function whenOther(textOf: () => string, part: Pick<DebouncedApplier, 'changed'>): () => void {
  let before = '';
  return () => {
    const text = textOf();
    if (text !== before) part.changed();
    before = text;
  };
}

function createServiceRules(
  options: ProxyOptions & { portEvents: ServicePortEvents },
  informers: ProxyInformers,
  onHealthChange: () => void,
): DebouncedApplier & { hasTried(): boolean; isHealthy(): boolean; repair(): void } {
  const { clock, log, dataplane, nodeName, dialRemotePod } = options;
  const usesRemotePodDialer = dialRemotePod !== undefined && dataplane.useRemotePodDialer(dialRemotePod);
  const rulesFor = createServiceRulesBuilder();
  const podPorts = createRemotePodServicePortsBuilder();
  const took = options.metrics?.histogram(
    'kubeproxy_sync_proxy_rules_duration_seconds',
    'How long it took to sync the rules of Services',
    [],
    SYNC_SECONDS,
  );
  let hasTried = false;
  let hasChanged = false;
  /** True if the rules have been written, and their updates have not been failing for long. */
  let isHealthy = false;
  let failingSinceMs: number | undefined;
  function noteAttempt(isApplied: boolean): void {
    hasTried = true;
    failingSinceMs = isApplied ? undefined : (failingSinceMs ?? clock.monotonicMs());
    const next =
      failingSinceMs === undefined || (isHealthy && clock.monotonicMs() - failingSinceMs < STALE_RULES_MS_MAX);
    if (next === isHealthy) return;
    isHealthy = next;
    onHealthChange();
  }
  const applier = createDebouncedApplier({
    clock,
    log,
    what: 'the service rules',
    restMsMax: RULES_REST_MS_MAX,
    repairMs: REPAIR_MS,
    async apply() {
      if (!dataplane.owns()) return;
      const fromMs = clock.monotonicMs();
      const isChange = hasChanged;
      hasChanged = false;
      const all = informers.slices.list();
      const host = nodesOnSameHost(informers.nodes.list(), nodeName);
      const pauses = new TimeSlicer(clock, SERVICES_PER_SLICE);
      const asked = await runInTimeSlices(rulesFor.steps(informers.services.list(), all, host), pauses);
      const { allowed: wanted, refused } = withoutPortsOfSites(asked, informers.nodes.list());
      reportOrClearProblem(log.problems, SITE_PORT_WANTED, refused);
      const ofPods = usesRemotePodDialer ? await runInTimeSlices(podPorts.steps(all, host), pauses) : [];
      if (!dataplane.owns()) return;
      await dataplane
        .applyServices(
          usesRemotePodDialer ? [...wanted, ...ofPods] : wanted,
          host.flatMap(({ ip }) => ip ?? []),
          {
            podCidrs: host.map(({ podCidr }) => podCidr),
            hasPolicies: informers.policies.list().length > 0,
            needPodSource: podCidrsRequiringPodSourceIp(informers.nodes.list(), nodeName),
          },
        )
        .catch((error: unknown) => {
          noteAttempt(false);
          throw error;
        });
      noteAttempt(true);
      options.portEvents.set(dataplane.servicePortWarnings?.() ?? []);
      if (isChange) options.onApplied?.();
      took?.observe({}, (clock.monotonicMs() - fromMs) / 1000);
    },
    problem: {
      part: 'service-rules',
      effect: 'Services on this machine do not answer, or lead to Pods that are gone.',
      blocks: 'traffic',
    },
  });
  return {
    ...applier,
    changed() {
      hasChanged = true;
      applier.changed();
    },
    repair: () => applier.changed(),
    hasTried: () => hasTried,
    isHealthy: () => isHealthy,
  };
}

/** Announces the load balancer addresses that this machine is responsible for, and serves their health checks. */
function createBalancers(
  options: ProxyOptions,
  informers: ProxyInformers,
  areRulesHealthy: () => boolean,
): Pick<DebouncedApplier, 'changed' | 'stop'> & { start: () => void } {
  const { clock, dataplane, nodeName, isCutOff = () => false } = options;
  const pool = (options.balancerAddresses ?? []).flatMap((text) => parseAddressRange(text) ?? []);
  let wasCutOff = false;
  const applier = createDebouncedApplier({
    clock,
    log: options.log,
    what: 'the addresses of load balancers',
    repairMs: pool.length === 0 ? REPAIR_MS : ANNOUNCE_MS,
    async apply() {
      if (!dataplane.owns()) return;
      const services = informers.services.list();
      const nodes = informers.nodes.list();
      const own = hostAddressOfNode(informers.nodes.get(undefined, nodeName));
      const ofService = (service: Service): EndpointSlice[] => slicesOf(informers, service);
      wasCutOff = isCutOff();
      if (pool.length > 0)
        await dataplane.announce(
          wasCutOff ? [] : addressesAnnouncedBy(own, { services, nodes, pool, slicesOf: ofService }),
        );
      const open = new Set(nodesForExternalTraffic(nodes).map(({ metadata }) => metadata.name));
      const names = new Set(nodesOnSameHost(nodes, nodeName).flatMap(({ name }) => (open.has(name) ? name : [])));
      const node = informers.nodes.get(undefined, nodeName);
      const isEligible = node !== undefined && open.has(nodeName) && !isBeingRemoved(node);
      await dataplane.applyHealthChecks([
        ...serviceHealthChecks(informers.services.list(), ofService, names),
        ...(options.hasCloudProvider === true
          ? [{ port: NODE_HEALTH_PORT, isHealthy: areRulesHealthy(), isEligible }]
          : []),
      ]);
    },
    problem: {
      part: 'load-balancers',
      effect: 'This machine does not answer for the addresses of load balancers.',
    },
  });
  const checking = createLoop({
    clock,
    pauseMs: CUT_OFF_CHECK_MS,
    run() {
      if (isCutOff() !== wasCutOff) applier.changed();
    },
  });
  return {
    start() {
      applier.changed();
      if (pool.length > 0) checking.start(0);
    },
    changed: () => applier.changed(),
    stop() {
      checking.stop();
      applier.stop();
    },
  };
}
