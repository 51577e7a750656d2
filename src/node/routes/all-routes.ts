/**
 * All paths of a node's API server that are not Kubernetes' own: /cluster/v1, /telemetry, /prometheus and the dashboard at /ui.
 * Read next: routes.ts (/cluster/v1), log-routes.ts, metrics-routes.ts; server/apiserver/route.ts says what a route is.
 */
import { createKubeconfigPermissions } from '../credentials/access-rights.ts';
import { createDoctorService } from '#src/health/examination.ts';
import { sharedApiAddressOf, siteAddressOf } from '../network/moving-addresses.ts';
import type { ServerVolumes } from '../storage/volumes.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { TrustRotator } from '#src/cluster/rotator.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { LeaderDuties } from '../leader/duties.ts';
import { isLeaderKnownElsewhere } from '#src/health/overview.ts';
import { DASHBOARD_SERVER_IDENTITY } from '#src/health/server-identity.ts';
import type { IngressController } from '#src/network/ingress/ingress.ts';
import type { ApiRequestGate } from '#src/server/apiserver/gate.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import { createClusterProxy } from '#src/dashboard/clusters.ts';
import { createDashboard } from '#src/dashboard/dashboard.ts';
import { createBrowserPortForwards } from '#src/dashboard/port-forwards.ts';
import { createChartFetcher } from '#src/dashboard/charts.ts';
import { createObjectSearch, listReadableNamespaces } from '#src/dashboard/find.ts';
import { listRecentRevisions } from '#src/dashboard/recent-revisions.ts';
import { createNetworkInspector } from '#src/dashboard/network/network.ts';
import { createOverviewSource, type DashboardOverviewSource } from '#src/dashboard/overview.ts';
import { createOpenIdLogin } from '#src/dashboard/openid.ts';
import { createObjectHistory } from '#src/dashboard/past/past.ts';
import { createDashboardSessions } from '#src/dashboard/sessions.ts';
import { createStorageSummarizer } from '#src/dashboard/storage/storage.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import { LAST_BACKUP_TIME_GAUGE } from '../recovery/backups.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { isLoopbackHost } from '../settings/addresses.ts';
import { createClusterOutlook } from '#src/health/outlook.ts';
import { readDataProtectionFacts } from '#src/health/protection-facts.ts';
import { createClusterDiagnoser, type LiveSources, openSurvey, privilegedSourcesOf } from '#src/health/diagnoses.ts';
import { createNotificationWatch, type NotificationWatch } from '#src/health/notifications/notifications.ts';
import { NotificationStore } from '#src/health/notifications/store.ts';
import { surveyForNotifications } from '#src/health/notifications/survey.ts';
import { noLeaderReason } from '#src/health/status.ts';
import { notificationRoutes } from './notification-routes.ts';
import { createObserver } from '#src/health/observers.ts';
import { createClusterOverview } from '#src/health/overview.ts';
import { createCrashStatesRoutes } from '../crash-states/crash-states.ts';
import { createPodFaultRoutes } from '../faults/faults.ts';
import { createSiteAvailability } from '#src/health/site-availability.ts';
import { createLiveReporter, type LiveReporter } from '../live/live.ts';
import { createLiveRoutes } from '../live/routes.ts';
import { imageRoutes } from './image-routes.ts';
import { clusterRoutes } from './routes.ts';
import { createLogRoutes } from './log-routes.ts';
import { createMetricsRoutes } from './metrics-routes.ts';
import { withProxyLogs } from './proxy-logs.ts';
import { createWhyCommandService, type WhyCommandService } from './why.ts';
import { serverNodeNames } from '../companions.ts';
import type { WithFederation } from '../federation/federation.ts';
import { agentPeerNameOf, type ServerContext } from '../shared-parts.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import type { SchedulerPolicyReport } from '#actors/scheduler/scheduler.ts';
import { apiAddressOf } from '../settings/config.ts';
import { localhostEntranceOf } from '../network/local-access.ts';

const BACKUP_CONFIRM_MS = 5000;

type Overviewer = ReturnType<typeof createClusterOverview>;

interface RoutedParts {
  duties: LeaderDuties;
  kubelet: Kubelet;
  ingress: IngressController | undefined;
  rotator: TrustRotator;
  volumes: ServerVolumes;
  backupRoutes: NodeHttpRoute[];
  /** Runs the self-tests of this node. */
  testNow: (waitMs: number) => Promise<void>;
}

/** Also returns the watches for notifications and availability, which ask the same judge as the routes. */
export function createNodeRoutes(
  context: WithFederation<ServerContext>,
  { telemetry, gate, ...parts }: RoutedParts & { telemetry: Telemetry | undefined; gate: () => ApiRequestGate },
): {
  routes: NodeHttpRoute[];
  notifications: NotificationWatch | undefined;
  availability: NotificationWatch | undefined;
  reporter: LiveReporter;
} {
  const { replica, wire, status } = context;
  const overview = createClusterOverview({ membership: replica.members, wire, status });
  const { registry, options } = context;
  const proxies = { peers: context.peers, ingress: parts.ingress, servers: () => serverNodeNames(context) };
  const logs = telemetry && withProxyLogs(telemetry, proxies);
  const { why, live } = judgeOf(context, { ...parts, telemetry });
  const { clock, crypto } = options.ports;
  const objects = createOverviewSource({ cache: context.cache, clock, crypto, registry });
  const notifications = notificationsOf(context, { telemetry, objects, live });
  const faults = createPodFaultRoutes(context, parts.kubelet);
  const reporter = createLiveReporter(context, parts);
  const routes = [
    ...(logs === undefined ? [] : createLogRoutes({ registry, telemetry: logs, clock: options.ports.clock })),
    ...(telemetry === undefined ? [] : createMetricsRoutes({ registry: context.registry, telemetry })),
    ...context.federation.routes,
    ...(faults?.routes ?? []),
    ...createLiveRoutes(context, reporter, faults && ((nodes) => faults.nodes.list(nodes))),
    ...createCrashStatesRoutes(context, parts.kubelet),
    ...clusterRoutesOf(context, { ...parts, overview, why }),
    ...dashboardOf(context, { members: overview, volumes: parts.volumes, telemetry, gate, live, objects }),
    ...notifications.routes,
  ];
  const availability = parts.ingress && availabilityOf(context, { ingress: parts.ingress, live });
  return { routes, notifications: notifications.watch, availability, reporter };
}

function availabilityOf(
  { options, registry, replica }: ServerContext,
  { ingress, live }: { ingress: IngressController; live: LiveSources },
) {
  const { clock, crypto, log } = options.ports;
  // The dashboard's caches of all workloads would then never close, and sites need few kinds.
  const objects = { cached: () => Promise.resolve(() => undefined) };
  const availability = createSiteAvailability({
    clock,
    log: log.scope('availability'),
    isOnDuty: () => ingress.visits.hasSites() && replica.members.status().role === 'leader',
    openSources: async () =>
      (await openSurvey({ registry, clock, crypto, objects, live }, { identity: DASHBOARD_SERVER_IDENTITY })).sources,
  });
  ingress.publishVerdicts(availability.metricsText);
  return availability;
}

function notificationsOf(
  context: ServerContext,
  {
    telemetry,
    objects,
    live,
  }: { telemetry: Telemetry | undefined; objects: DashboardOverviewSource; live: LiveSources },
): { routes: NodeHttpRoute[]; watch: NotificationWatch | undefined } {
  const {
    options: { ports, config },
    own,
    registry,
    replica,
    wire,
    clientOf,
  } = context;
  const { clock, crypto, log } = ports;
  const client = clientOf('system:apiserver', 'system:masters');
  const store = new NotificationStore(client);
  const ask = telemetry?.ask;
  const watch =
    ask &&
    createNotificationWatch({
      clock,
      log,
      nodeName: config.name,
      store,
      ask,
      standing() {
        const { role, term, self, removed } = replica.members.status();
        if (role === 'leader') return { term };
        return removed.includes(self) ? {} : { outage: noLeaderReason(replica.members, wire) };
      },
      isLeaderKnownElsewhere: () => isLeaderKnownElsewhere(replica.members, wire),
      onLeadership: (handle) => replica.members.onLeadership(handle),
      cluster() {
        const shared = sharedApiAddressOf(config, own.identity);
        const address = shared === undefined ? apiAddressOf(config) : `${shared.ip}:${shared.port}`;
        return { name: serverNodeNames(context).toSorted().slice(0, 3).join('+'), dashboard: `https://${address}/ui/` };
      },
      survey: () => surveyForNotifications({ registry, clock, crypto, objects, live }),
    });
  return { routes: notificationRoutes({ store, client, clock, ask }), watch };
}

/** Connects the judge of health to what running nodes know. */
function judgeOf(
  context: WithFederation<ServerContext>,
  { duties, kubelet, volumes, ingress, telemetry }: RoutedParts & { telemetry: Telemetry | undefined },
): { why: WhyCommandService; live: LiveSources } {
  const { wire, peers, replica, records, registry, federation } = context;
  const { clock, crypto } = context.options.ports;
  const observe = createObserver({
    peers,
    ingress,
    alerting: telemetry && { registry, telemetry },
    servers: () => serverNodeNames(context),
  });
  const readProtection = () =>
    readDataProtectionFacts(context.clientOf('system:apiserver', 'system:masters'), {
      isLoopback: isLoopbackHost(context.options.config.api.host),
      nodeCount: serverNodeNames(context).length + records.localAgents().length,
    });
  const live: LiveSources = (identity) => {
    let protection: ReturnType<typeof readProtection> | undefined;
    return {
      placement: (pod) => why.placement(pod),
      copies: (volume) => volumes.copiesOf(volume),
      movesPodsEarly: context.options.config.movePodsEarly !== false,
      observe: observe(identity),
      protection: () => (protection ??= readProtection()),
    };
  };
  const why: WhyCommandService = createWhyCommandService({
    registry,
    wire,
    membership: replica.members,
    controller: (of) => duties.views.viewActor(of),
    placement: (pod) => duties.views.explainPlacement(pod),
    agentOf: (node) => agentPeerNameOf(records, node),
    kubelet: () => kubelet.listActors(),
    sources: (identity) => ({
      nowMs: clock.wallMs(),
      ...privilegedSourcesOf(registry.clientFor(DASHBOARD_SERVER_IDENTITY), crypto),
      ...live(identity),
    }),
    elsewhere: (cluster, of) => federation.whyIn(cluster, of),
  });
  federation.explainWith(why.explain);
  return { why, live };
}

function clusterRoutesOf(
  context: WithFederation<ServerContext>,
  {
    duties,
    kubelet,
    rotator,
    volumes,
    backupRoutes,
    testNow,
    overview,
    why,
  }: RoutedParts & { overview: Overviewer; why: WhyCommandService },
): NodeHttpRoute[] {
  const { options, own, wire, replica, records, registry, status, metrics } = context;
  const { ports, config } = options;
  return clusterRoutes({
    ports,
    keys: own.keys,
    records,
    membership: replica.members,
    wire,
    status,
    overview,
    examination: createDoctorService({ wire, status, testNow, examine: options.host.examine }),
    scheduling: createSchedulingView({
      membership: replica.members,
      wire,
      policies: () => duties.views.schedulingPolicies(),
    }),
    actors: async () =>
      [...(await duties.views.listActors()), ...kubelet.listActors()].map((actor) => ({ node: config.name, ...actor })),
    why: why.answer,
    name: config.name,
    clusterId: own.identity.clusterId,
    clientAddress: sharedApiAddressOf(config, own.identity)?.ip,
    siteAddress: siteAddressOf(config, own.identity),
    store: () => replica.store,
    confirm: () => replica.reads.confirm({ type: 'linearizable' }, { deadlineMs: BACKUP_CONFIRM_MS }),
    imageRoutes: imageRoutes({
      images: kubelet.images,
      client: context.clientOf('system:apiserver', 'system:masters'),
      clock: ports.clock,
    }),
    sealing: context.sealing,
    kinds: registry.kinds,
    rotator,
    volumes,
    backupRoutes,
    rights: createKubeconfigPermissions(context.clientOf('system:apiserver', 'system:masters')),
    backedUp: () => metrics.gauge(...LAST_BACKUP_TIME_GAUGE).set({}, ports.clock.wallMs() / 1000),
    removeContainers: () => kubelet.removeContainers().then(() => ports.dataplane.removeAll()),
  });
}

function dashboardOf(
  context: WithFederation<ServerContext>,
  {
    members,
    volumes,
    telemetry,
    gate,
    live,
    objects,
  }: {
    objects: DashboardOverviewSource;
    live: LiveSources;
    members: Overviewer;
    volumes: ServerVolumes;
    telemetry: Telemetry | undefined;
    gate: () => ApiRequestGate;
  },
): NodeHttpRoute[] {
  const {
    options: { ports, host, config },
    registry,
    replica,
  } = context;
  const { clock, crypto, random } = ports;
  const sessions = createDashboardSessions({ keys: registry.tokens, clock, random, registry });
  return createDashboard({
    registry,
    random,
    files: host.dashboard,
    sessions,
    clusters: createClusterProxy({ registry, http: ports.http }),
    charts: createChartFetcher({ registry, http: ports.http, clock }),
    openid: createOpenIdLogin({
      settings: config.access?.oidc,
      http: ports.http,
      clock,
      random,
      authenticateToken: registry.authenticateToken,
      login: (identity, untilMs) => sessions.loginOf(identity, untilMs),
    }),
    objects,
    diagnose: createClusterDiagnoser({ registry, clock, crypto, objects, live }),
    ...createClusterOutlook({
      registry,
      clock,
      crypto,
      objects,
      live,
      notifications: new NotificationStore(context.clientOf('system:apiserver', 'system:masters')),
      voters: () => replica.members.status().voters.map((member) => nodeNameOfMember(member)),
      async voterHealth() {
        const { silent, dispensable } = await members();
        const nameOf = (member: string): string => nodeNameOfMember(member);
        return { silent: Object.keys(silent).map(nameOf), dispensable: dispensable?.map(nameOf) };
      },
    }),
    find: createObjectSearch({ registry, clock, view: () => replica.store }),
    namespaces: (identity, listed) =>
      listReadableNamespaces({ registry, clock, view: () => replica.store }, identity, listed),
    members,
    network: createNetworkInspector({ registry, objects, localhost: localhostEntranceOf(config) }),
    storage: createStorageSummarizer({ registry, objects, copiesOf: (volume) => volumes.copiesOf(volume) }),
    doors: createBrowserPortForwards({
      clock,
      random,
      registry,
      gate,
      http: ports.http,
      streams: context.peers,
      host: config.api.host,
      ports: context.options.host.forwardedPorts,
      certificate: () => context.certificates.ready(),
    }),
    past:
      telemetry &&
      createObjectHistory({
        registry,
        clock,
        nodeName: config.name,
        view: () => context.sealing.reader.local(),
        servers: () => serverNodeNames(context),
        askAll: (question, body, how) => telemetry.askAll(question, body, how),
      }),
    moments: () =>
      listRecentRevisions({
        clock,
        moments: () => replica.revisionTimes(),
        compactedRevision: () => replica.store.compactedRevision,
      }),
  });
}

const METHOD = 'cluster.scheduling';
const TIMEOUT_MS = 2_000;

interface Scheduling {
  /** The name of the leader, or null if there is none. */
  by: string | null;
  policies: SchedulerPolicyReport[];
}

/** GET /cluster/v1/scheduling, on any node: the leader's view of the active and shadow scheduling policies. */
function createSchedulingView(options: {
  membership: RaftMembership;
  wire: Peers;
  policies: () => Promise<SchedulerPolicyReport[]>;
}): () => Promise<Scheduling> {
  const { membership, wire, policies } = options;
  const own = async (): Promise<Scheduling> => ({ by: membership.status().self, policies: await policies() });
  wire.onRequest(METHOD, own);
  return async () => {
    const { leader, self } = membership.status();
    if (leader === undefined) return { by: null, policies: [] };
    return leader === self
      ? await own()
      : ((await wire.request(leader, METHOD, null, { timeoutMs: TIMEOUT_MS })) as Scheduling);
  };
}
