/**
 * The components of a node, and the identity under which each acts. Each component is created once, from the components
 * listed before it.
 * Read next: leader/duties.ts (what the leader does), routes/routes.ts (/cluster/v1).
 */
import { withTutorialClasses } from '#src/network/ingress/classes.ts';
import type { NodeOptions } from './options.ts';
import { createUnstartedMemberRemover, type UnstartedMemberRemover } from '#src/cluster/unstarted.ts';
import type { NetworkPolicyEnforcer } from '#src/network/policy-enforcer.ts';
import { createApiServer, type ApiServer } from '#src/server/apiserver/apiserver.ts';
import { type AuditLog, createAuditLog } from '#src/server/apiserver/audit/log-file.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import { createKubeletServer, type KubeletServer } from '#src/server/apiserver/kubelet/kubelet-server.ts';
import { ZONE_LABEL } from '#src/api/well-known.ts';
import type { ClusterRecords } from '#src/cluster/records.ts';
import { memberNameOf } from '#src/cluster/identity.ts';
import { createClusterKeyRotation } from '#src/cluster/own-key-rotation.ts';
import { createTrustRotator, type TrustRotator } from '#src/cluster/rotator.ts';
import { createSlowLeaderMonitor, type SlowLeaderMonitor } from '#src/cluster/slow-leader.ts';
import { defaultStoreQuotaBytes } from '#src/cluster/store-limit.ts';
import type { ReplicaLatencyMeter } from '#src/cluster/pace-meter.ts';
import { createVoterManager, type VoterManager } from '#src/cluster/voters.ts';
import type { ClusterDns } from '#src/network/dns/dns.ts';
import type { IngressController } from '#src/network/ingress/ingress.ts';
import type { SiteAddressKeeper } from '#src/network/site-address/site-address.ts';
import { createServerSiteAddress } from './network/site-address.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { ServiceProxy } from '#src/network/proxy.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import type { NodeIdentity } from './membership/bootstrap.ts';
import { nodeProcessMemoryBytes } from './settings/capacity-settings.ts';
import { type ControlPlanePressureMonitor, createControlPlanePressureMonitor } from '#src/health/pressure.ts';
import type { NodeCertificates } from './credentials/certificates.ts';
import { clockAheadMs, type ClockSkewMonitor, createClockSkewMonitor } from '#src/health/clock-watch.ts';
import { createDiskSpaceMonitor, type DiskSpaceMonitor } from '#src/health/disk-space.ts';
import { exportNodeMetrics, exportProgramMetrics } from '#src/health/metrics.ts';
import { floatingAddresses, sharedApiAddressOf } from './network/moving-addresses.ts';
import { CLUSTER_KEY_ENCRYPTED_FIELDS } from './credentials/own-key.ts';
import type { BuiltInMetricApis } from './routes/own-metric-apis.ts';
import { createEncryptionAtRestWorker, type EncryptionAtRestWorker } from './credentials/encryption-at-rest.ts';
import { createSlowServerWatch } from './leader/slow-servers.ts';
import { createUnreachableNodeMonitor, type UnreachableNodeMonitor } from './leader/unreachable-nodes.ts';
import { requestMemberStatus } from '#src/health/overview.ts';
import { apiAddressOf } from './settings/config.ts';
import { apiPortForPods } from './network/network-address.ts';
import { createLeaderDuties, type LeaderDuties } from './leader/duties.ts';
import { createServerControllers } from './leader/leader-controllers.ts';
import type { LeaderDutiesOptions } from './leader/leader-objects.ts';
import type { NodeFederation, WithFederation } from './federation/federation.ts';
import { memberHealthStateOf, nodeUnreadyReason, noLeaderReason } from '#src/health/status.ts';
import { createNodeRegistration, type NodeRegistration } from './membership/registration.ts';
import { versionInfo } from './version.ts';
import { LinkMeter } from './leader/link-meter.ts';
import { createVoterPoll } from './leader/voter-poll.ts';
import { type MachineWatch, watchMachines } from './machine-watch.ts';
import { createServerVolumes, type ServerVolumes } from './storage/volumes.ts';
import type { NotificationWatch } from '#src/health/notifications/notifications.ts';
import type { LiveReporter } from './live/live.ts';
import { createNodeRoutes } from './routes/all-routes.ts';
import { createServerBackups } from './recovery/backups.ts';
import type { BackupSchedule } from '#src/backups/schedule.ts';
import { createBuiltInMetricApis, createNodeIngress, createServerTelemetry } from './companions.ts';
import { createAgentReportServer, type AgentReportServer } from './membership/agents.ts';
import { createApiWorkers, type ApiWorkers } from './api-workers/workers.ts';
import { createServerContext, type NodeBootContext, type ServerContext } from './shared-parts.ts';
import {
  createNodeDns,
  createNodeHealthChecks,
  createNodeKubelet,
  createNodePolicyEnforcer,
  createNodeServiceProxy,
} from './pod-parts.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { PODS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { NodeHealthMonitor } from '#src/health/health.ts';
import { formatNodeProblem } from '#src/base/problems.ts';
import type { Problem } from '#src/base/ports/problems.ts';

export interface NodeComponents {
  own: NodeIdentity;
  wire: Wire;
  links: LinkMeter;
  replica: Replica;
  apiServer: ApiServer;
  apiWorkers: ApiWorkers;
  auditLog: AuditLog | undefined;
  kubelet: Kubelet;
  kubeletServer: KubeletServer;
  network: NetworkPolicyEnforcer;
  proxy: ServiceProxy;
  dns: ClusterDns;
  health: NodeHealthMonitor;
  /** The ingress proxy; undefined if this node cannot start one. */
  ingress: IngressController | undefined;
  /** Undefined if this server has no address for the sites. */
  siteAddress: SiteAddressKeeper | undefined;
  /** The metrics and log history; undefined if this node keeps none. */
  telemetry: Telemetry | undefined;
  duties: LeaderDuties;
  reporter: LiveReporter;
  voters: VoterManager;
  records: ClusterRecords;
  registration: NodeRegistration;
  /** The detector of unreachable nodes. It exists only if there are addresses that one node at a time holds. */
  silence: UnreachableNodeMonitor | undefined;
  machines: MachineWatch;
  clockWatch: ClockSkewMonitor;
  diskRoom: DiskSpaceMonitor;
  leaderWatch: SlowLeaderMonitor;
  pressure: ControlPlanePressureMonitor;
  meter: ReplicaLatencyMeter;
  unstarted: UnstartedMemberRemover;
  federation: NodeFederation;
  sealing: EncryptionAtRestWorker;
  certificates: NodeCertificates;
  access: ServerContext['access'];
  rotator: TrustRotator;
  agents: AgentReportServer;
  volumes: ServerVolumes;
  backups: BackupSchedule;
  notifications: NotificationWatch | undefined;
  availability: NotificationWatch | undefined;
}

export function createNodeComponents(beginning: WithFederation<NodeBootContext>): NodeComponents {
  const { options, own, wire, replica } = beginning;
  const { ports, config } = options;
  const { clock } = ports;
  const context = createServerContext(beginning);
  const { metrics, records } = context;
  const network = createNodePolicyEnforcer(context);
  const dns = createNodeDns(context);
  const kubelet = createNodeKubelet(context, { dns, network });
  const ingress = createNodeIngress(context, () => health.changed());
  const telemetry = createServerTelemetry(context, { kubelet, ingress });
  const metricApis = telemetry && createBuiltInMetricApis(context, telemetry);
  const links = new LinkMeter(ports);
  const volumes = createServerVolumes(context, links);
  const duties = dutiesOf(context, metricApis);
  context.federation.open(context);
  const { crypto, log } = ports;
  const rotator = createTrustRotator({
    crypto,
    clock,
    log,
    records,
    keys: own.keys,
    membership: replica.members,
    ownKey: createClusterKeyRotation({
      crypto,
      clock,
      log,
      records,
      random: ports.random,
      keys: own.keys,
      proposer: replica.writes,
      reader: replica.reads,
      membership: replica.members,
      places: CLUSTER_KEY_ENCRYPTED_FIELDS,
    }),
    podsBefore: createPodsBefore({ client: context.clientOf('system:apiserver', 'system:masters'), clock }),
  });
  const backups = createServerBackups(context, volumes, kubelet.images.installer);
  const { routes, ...watches } = createNodeRoutes(context, {
    duties,
    kubelet,
    ingress,
    telemetry,
    rotator,
    volumes,
    backupRoutes: backups.routes,
    testNow: (waitMs) => health.runNow(waitMs),
    gate: () => apiServer.gate,
  });
  const unheardBy = createVoterPoll(replica.members, wire);
  const machines = watchMachines(context, { volumes, links, unheardBy });
  const siteAddress = createServerSiteAddress(context, ingress);
  const silence =
    floatingAddresses(config, own.identity).length === 0 && siteAddress === undefined
      ? undefined
      : createUnreachableNodeMonitor({
          membership: replica.members,
          wire,
          unheardBy,
          slowServers: createSlowServerWatch({ wire, prober: ports.prober, clock }),
          client: context.clientOf('system:apiserver', 'system:masters'),
          agents: () => records.localAgents().map(({ member }) => member),
          clock,
          log: ports.log,
        });
  exportNodeMetrics(metrics, {
    replica,
    version: versionInfo(options.host.commit, options.host.system?.architecture),
    processFacts: options.processFacts,
    clockAheadMs: () => clockAheadMs(wire),
  });
  exportProgramMetrics(kubelet.metrics, {
    version: versionInfo(options.host.commit, options.host.system?.architecture),
    processFacts: options.processFacts,
  });
  const diskRoom = createDiskSpaceMonitor(ports);
  const proxy = createNodeServiceProxy(context, {
    client: context.clientOf('system:kube-proxy'),
    isCutOff: silence && (() => silence.isCutOff()),
    onApplied: () => health.changed(),
  });
  const health: NodeHealthMonitor = createNodeHealthChecks(context, { kubelet, proxy, dns, ingress, telemetry }, () =>
    memberHealthStateOf(replica.members, wire, diskRoom),
  );
  const auditLog = config.audit && createAuditLog({ ...ports, settings: config.audit });
  const apiServer: ApiServer = apiServerOf(context, { routes, auditLog, ingress, metricApis });
  return {
    own,
    wire,
    links,
    replica,
    apiServer,
    apiWorkers: createApiWorkers(context, { auditLog }),
    auditLog,
    kubelet,
    kubeletServer: createKubeletServer({
      http: context.access.http,
      clock,
      log: ports.log,
      node: config.name,
      registry: context.registry,
      gate: apiServer.gate,
      streams: context.peers,
    }),
    duties,
    network,
    dns,
    proxy,
    health,
    silence,
    siteAddress,
    machines,
    ingress,
    telemetry,
    ...watches,
    records,
    voters: createVoterManager({
      membership: replica.members,
      clock,
      log: ports.log,
      facts: () => ({ ...records.localPlacementConstraints(), votersMax: options.votersMax }),
      note: (reason) => records.note({ atMs: clock.wallMs(), reason }),
      replaceAfterMs: config.times.voterReplaceMs,
      outage: () => noLeaderReason(replica.members, wire),
    }),
    registration: registrationOf(context),
    backups: backups.schedule,
    unstarted: createUnstartedMemberRemover({ membership: replica.members, records, clock, log: ports.log }),
    sealing: createEncryptionAtRestWorker({ ...ports, sealing: context.sealing, replica }),
    clockWatch: createClockSkewMonitor({ wire, clock, log: ports.log }),
    diskRoom,
    meter: beginning.meter,
    leaderWatch: createSlowLeaderMonitor({
      keepsSlowLeader: options.keepsSlowLeader,
      meter: beginning.meter,
      membership: replica.members,
      culprit: () => apiServer.gate.culprit(),
      isDiskFull: () => diskRoom.alarm() !== undefined,
      isDegraded: (member) => machines.isDegraded(member),
      isAtBrokenPath: (member) => machines.isAtBrokenPath(member),
      ask: async (member) => (await requestMemberStatus(wire, member)).replica,
      clock,
      log: ports.log,
      note: (reason) => records.note({ atMs: clock.wallMs(), reason }),
    }),
    pressure: createControlPlanePressureMonitor({
      store: replica.store,
      membership: replica.members,
      lostLeaders: () => replica.lostLeaders(),
      records,
      culprit: () => apiServer.gate.culprit(),
      clock,
      log: ports.log,
    }),
    federation: context.federation,
    certificates: context.certificates,
    access: context.access,
    rotator,
    agents: createAgentReportServer({
      crypto: ports.crypto,
      keys: own.keys,
      wire,
      records,
      membership: replica.members,
      clock,
      log: ports.log,
      volumesMark: () => volumes.changeToken(),
    }),
    volumes,
  };
}

function dutiesOf(context: WithFederation<ServerContext>, metricApis: BuiltInMetricApis | undefined): LeaderDuties {
  const { options, own, replica, registry, clientOf, cache, certificates } = context;
  const { ports, config } = options;
  const { clock, log, disk } = ports;
  const duties: LeaderDutiesOptions = {
    clientOf,
    cache,
    clock,
    log,
    disk,
    own,
    membership: replica.members,
    proposer: replica.writes,
    quotas: registry.quotas,
    onRenewal: (apply) => certificates.onRenewal(apply),
    clientAddress: sharedApiAddressOf(config, own.identity),
    manifests: { read: firstObjectsOf(options), version: options.manifestsVersion ?? '' },
    // This address always belongs to the node itself, and is in its certificate.
    apiHost: config.api.host === '0.0.0.0' ? '127.0.0.1' : config.api.host,
    apiPort: config.api.port,
    servicePort: apiPortForPods(config.api),
  };
  return createLeaderDuties(duties, createServerControllers(context, metricApis));
}

function apiServerOf(
  {
    options,
    wire,
    replica,
    registry,
    sealing,
    metrics,
    peers,
    addresses,
    access,
    federation,
  }: WithFederation<ServerContext>,
  {
    routes,
    auditLog,
    ingress,
    metricApis,
  }: Pick<NodeComponents, 'auditLog' | 'ingress'> & {
    routes: NodeHttpRoute[];
    metricApis: BuiltInMetricApis | undefined;
  },
): ApiServer {
  const { ports, config } = options;
  const problemsText = (isMeant: (problem: Problem) => boolean): string | undefined =>
    ports.log.problems.list().filter(isMeant).map(formatNodeProblem).join(' ') || undefined;
  return createApiServer({
    http: access.http,
    clock: ports.clock,
    log: ports.log,
    registry,
    streams: peers,
    config: {
      version: versionInfo(options.host.commit, options.host.system?.architecture),
      serverAddress: addresses.server,
      describe: options.describe,
    },
    outage: () => noLeaderReason(replica.members, wire),
    readinessChecks: [
      { name: 'consensus', check: () => nodeUnreadyReason(replica.members, wire) },
      {
        name: 'problems',
        check: () => problemsText((problem) => problem.blocks !== undefined),
        warning: () => problemsText((problem) => problem.blocks === undefined),
      },
    ],
    extraRoutes: routes,
    computed: metricApis,
    clusters: federation.clusters,
    metrics: { ...metrics, text: () => metrics.text() + (ingress?.metricsText() ?? '') },
    ...(auditLog && config.audit
      ? {
          audit: {
            policy: config.audit.policy,
            sink: auditLog,
            random: ports.random,
            isConfidential: sealing.isWanted,
          },
        }
      : {}),
  });
}

function registrationOf({ options, own, wire, replica, records, begun, onFatal }: ServerContext): NodeRegistration {
  const { ports, config } = options;
  const { identity } = own;
  return createNodeRegistration({
    membership: replica.members,
    records,
    wire,
    clock: ports.clock,
    log: ports.log,
    name: config.name,
    member: memberNameOf(identity),
    start: {
      incarnation: identity.incarnation,
      peerAddress: config.peer.advertise,
      apiAddress: apiAddressOf(config),
      zone: config.labels[ZONE_LABEL] ?? '',
      ...begun,
    },
    storeQuotaBytes: config.store?.quotaBytes ?? defaultStoreQuotaBytes(nodeProcessMemoryBytes(config, options.host)),
    onFatal,
  });
}

/** How long the result of `createPodsBefore` is cached, since computing it reads all Pods. */
const KEEP_MS = 2 * 60_000;
/** The maximum number of Pods listed by name; the rest are only counted. */
const NAMED_MAX = 5;
const AUTHORITY = 'kube-root-ca.crt';

function hasRead({ spec, status }: Pod, startedMs: number): boolean {
  const reads = spec?.volumes?.some(({ projected }) =>
    projected?.sources?.some(({ configMap }) => configMap?.name === AUTHORITY),
  );
  const isOver = status?.phase === 'Succeeded' || status?.phase === 'Failed';
  return reads === true && !isOver && Date.parse(status?.startTime ?? '') < startedMs;
}

/**
 * Returns a function that lists the Pods which read the API's serving CA before a new one was published. Programs read
 * the CA once, at startup, and would not trust a certificate signed only by the new one.
 */
function createPodsBefore({ client, clock }: { client: Client; clock: Clock }): (ms: number) => Promise<string[]> {
  let known: { atMs: number; startedMs: number; listed: string[] } | undefined;
  return async (startedMs) => {
    const nowMs = clock.monotonicMs();
    if (known?.startedMs === startedMs && nowMs - known.atMs < KEEP_MS) return known.listed;
    const { items } = await client.list<Pod>(PODS, { isLean: true });
    const found = items.filter((pod) => hasRead(pod, startedMs));
    const names = found.slice(0, NAMED_MAX).map(({ metadata }) => `Pod ${metadata.namespace}/${metadata.name}`);
    const listed = found.length > NAMED_MAX ? [...names, `${found.length - NAMED_MAX} more Pods`] : names;
    known = { atMs: nowMs, startedMs, listed };
    return listed;
  };
}

const firstObjectsOf = ({ manifests, config }: NodeOptions): NodeOptions['manifests'] =>
  config.local === true ? async (isThere) => (await manifests(isThere)).map(withTutorialClasses) : manifests;
