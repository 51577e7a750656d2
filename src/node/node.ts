/**
 * Builds a whole node from ports and a configuration: the composition root. The same code runs on real drivers and in the
 * simulator.
 * Owns: the order of starting and stopping.
 * Imports: everything but drivers, sim and cli.
 * Read next: membership/bootstrap.ts (a new cluster, or join one), parts.ts (the parts of a node).
 */
import type { Peers } from '#src/base/ports/peers.ts';
import { issueKubeconfigCredentials, type ClusterAccessCredentials } from '#src/cluster/cluster.ts';
import { isKubeconfigOutdated, type KubeconfigCertificates } from '#src/cluster/access.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { requireReachableMemberAddress } from '#src/cluster/reach.ts';
import type { Federation } from '#src/federation/federation.ts';
import { createReplica, type Replica, replicaLimitsForMemory } from '#src/consensus/replica/replica.ts';
import { KontikiError } from '#src/base/errors.ts';
import { serveApiToAgents } from './membership/agents.ts';
import { type NodeIdentity, removeJoinRecord } from './membership/bootstrap.ts';
import { nodeProcessMemoryBytes } from './settings/capacity-settings.ts';
import { serveStoreClients } from './membership/store-clients.ts';
import {
  announceStop,
  CLOSE_API_TIMEOUT_MS,
  CLOSE_RAFT_LOG_TIMEOUT_MS,
  createShutdownStepRunner,
  DRAIN_API_TIMEOUT_MS,
  type RunShutdownStep,
} from './shutdown-steps.ts';
import { startKubeletServer } from './kubelet-serving.ts';
import { createPeerAdmissionGuard, type PeerAdmissionGuard } from './membership/member-guard.ts';
import { sharedApiAddressOf } from './network/moving-addresses.ts';
import type { LiveReporter } from './live/live.ts';
import type { NodeOptions } from './options.ts';
import { kubeletSettings } from './settings/kubelet-settings.ts';
import type { NodeAddresses } from './network/network-address.ts';
import { createNodeComponents, type NodeComponents } from './parts.ts';
import { buildNodeStatus, type KontikiNodeStatus } from '#src/health/status.ts';
import { JOIN_TOKEN_FILE, memberNameOf, readDiskTextFile } from '#src/cluster/identity.ts';
import { sha256HexOfText } from '#src/cluster/join.ts';
import { createReplicaLatencyMeter, type ReplicaLatencyMeter } from '#src/cluster/pace-meter.ts';
import { NodeFederation, type WithFederation } from './federation/federation.ts';
import type { NodeBootContext } from './shared-parts.ts';
import { ensureValidPeerCertificate } from './credentials/own-certificates.ts';
import { openNodeLinks, prepareNetwork } from './membership/links.ts';
import { nodeIpInPodCidr } from '#src/kubelet/addresses.ts';
import type { ApiServer } from '#src/server/apiserver/apiserver.ts';
import type { NodeCertificates } from './credentials/certificates.ts';
import { WILDCARD_LISTEN_ADDRESS } from './settings/addresses.ts';
import type { NodeConfig } from './settings/config.ts';
import { replicaSettingsFromTimes } from './settings/times.ts';
import type { HttpHelperProcesses } from '#src/base/ports/http.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import { CONSENSUS_DIRECTORY } from './recovery/rebuild.ts';
import { formatKontikiVersion } from './version.ts';

export type { HostInfo, HostUsage, NodeOptions } from './options.ts';
export type { KontikiNodeStatus } from '#src/health/status.ts';

export interface KontikiNode {
  /** Starts the node. @throws those of its components, each with a remedy. */
  start(): Promise<void>;
  /** Transfers leadership to another node, if this one leads. No write is possible until there is a new leader. */
  handOver(): Promise<void>;
  /** A clean stop: leadership moves first, and containers keep running unless the machine is shutting down. */
  stop(options?: { isGoingDown: boolean }): Promise<void>;
  status(): KontikiNodeStatus;
  /** Whether a kubeconfig of this cluster was revoked, or depends on a certificate that is about to expire. */
  isOutdated(credentials: KubeconfigCertificates): boolean;
  /** Registers the kubeconfig in this node's data directory, if an earlier release created it. */
  noteKubeconfig(certificatePem: string): Promise<void>;
  /** Records that this node has the join token in its data directory, if it has one. */
  noteJoinToken(): Promise<void>;
  /** Registers a callback for the events that may outdate a kubeconfig: new trust roots and revocations. */
  onCredentialsChange(changed: () => void): void;
  /** Issues the credentials for a kubeconfig. @throws those of a quorum-confirmed read. */
  issueAdmin(): Promise<ClusterAccessCredentials['admin']>;
  /** Returns the replica, for the simulator's checkers; undefined before the node has started. */
  inspect(): Replica | undefined;
  /** Returns the API port's routes and handler, for the simulator's checkers; undefined before the node has started. */
  api(): Pick<ApiServer, 'routes' | 'handle'> | undefined;
  /** Returns the source of the live view, for the playground; undefined before the node has started. */
  reporter(): LiveReporter | undefined;
  /** Returns the cluster's federation while this node represents the cluster in it, for the simulator's checkers. */
  federation(): Federation | undefined;
}

export function createKontikiNode(options: NodeOptions): KontikiNode {
  const { ports, config } = options;
  const log = ports.log.scope('node');
  const version = formatKontikiVersion(options.host.commit);
  const step = createShutdownStepRunner({ clock: ports.clock, log });
  let parts: NodeComponents | undefined;
  let sequence: Step[] = [];
  let stopping = false;
  let isRestart = true;
  let isRouted = false;
  const guard = createPeerAdmissionGuard({
    disk: ports.disk,
    known: () => parts && { replica: parts.replica.members, records: parts.records },
    onFatal: fatal,
  });

  function fatal(fault: KontikiError): void {
    if (!stopping) options.onFatal(fault);
  }

  async function start(): Promise<void> {
    await ports.disk.lock(fatal);
    const beginning = await begin({ options, version, guard, status, onFatal: fatal });
    parts = createNodeComponents(beginning);
    isRouted = beginning.isRouted;
    sequence = sequenceOf(parts, {
      options,
      addresses: beginning.addresses,
      step,
      isStopping: () => stopping,
      isRestart: () => isRestart,
    });
    const { own, wire, replica } = beginning;
    const { identity } = own;
    wire.judgeAgain();
    serveStoreClients(wire, replica);
    serveApiToAgents({ wire, clock: ports.clock }, parts.apiServer.handle);
    await removeJoinRecord(ports.disk);
    await startInOrder(sequence);
    log.info('started', { node: config.name, cluster: identity.clusterId, version });
  }

  function status(): KontikiNodeStatus {
    if (!parts) throw notStarted();
    return buildNodeStatus({
      ...parts,
      replica: parts.replica.members,
      name: config.name,
      pid: options.host.pid,
      version,
      clusterId: parts.own.identity.clusterId,
      clients: clientsOf(parts),
      estranged: guard.estranged(),
    });
  }

  /**
   * Returns the shared API address, or undefined on a machine without network privileges, which cannot hold an
   * additional address.
   */
  function clientsOf({ own }: NodeComponents): string | undefined {
    const address = sharedApiAddressOf(config, own.identity);
    return address && isRouted ? `${address.ip}:${address.port}` : undefined;
  }

  const notStarted = () => new KontikiError('NODE_NOT_STARTED', `node ${config.name} has not started`, 'later');

  function started(): NodeComponents {
    if (!parts) throw notStarted();
    return parts;
  }

  async function handOver(): Promise<void> {
    // Federation leadership is transferred first, because that is only possible while this node still leads its
    // cluster.
    await parts?.federation.handOver();
    await parts?.replica.handOver();
  }

  async function stop({ isGoingDown } = { isGoingDown: false }): Promise<void> {
    // This node keeps serving during the handover, so that its requests in progress complete on the new leader.
    await handOver();
    if (parts) {
      const announced = announceStop(step, parts.kubelet, isGoingDown);
      if (parts.siteAddress) await parts.siteAddress.handOver();
      await announced;
    }
    stopping = true;
    isRestart = !isGoingDown;
    if (!parts) return;
    await stopInReverse(sequence);
    log.info('stopped', { node: config.name });
  }

  async function issueAdmin(): Promise<ClusterAccessCredentials['admin']> {
    const { own, records } = started();
    const nowMs = ports.clock.wallMs();
    return await issueKubeconfigCredentials(
      { crypto: ports.crypto, keys: own.keys, records, nowMs },
      { node: config.name },
    );
  }

  function isOutdated(credentials: KubeconfigCertificates): boolean {
    const { own, records } = started();
    const { crypto, clock } = ports;
    return isKubeconfigOutdated(
      { crypto, keys: own.keys, access: records.clientCertificates, nowMs: clock.wallMs() },
      credentials,
    );
  }

  async function noteKubeconfig(certificatePem: string): Promise<void> {
    if (!parts) throw notStarted();
    const { crypto, clock } = ports;
    const { fingerprint, commonName: name, notAfterMs } = crypto.describeCertificate(certificatePem);
    const { clientCertificates } = parts.records;
    // The file may hold the kubeconfig of another cluster, which is ignored.
    if (!(await crypto.verifyCertificate(certificatePem, parts.own.keys.trust.client, clock.wallMs()))) return;
    const known = clientCertificates.local().get(fingerprint);
    if (known !== undefined && (known.node !== undefined || known.madeMs !== undefined)) return;
    await clientCertificates.register(
      fingerprint,
      { ...known, name, expiresMs: notAfterMs, node: config.name },
      clock.wallMs(),
    );
  }

  return {
    start,
    handOver,
    stop,
    status,
    isOutdated,
    noteKubeconfig,
    noteJoinToken: () => noteJoinToken(options, started().records),
    onCredentialsChange(changed) {
      started().certificates.onRenewal(changed);
      started().access.onRevocation(changed);
    },
    issueAdmin,
    inspect: () => parts?.replica,
    api: () => parts?.apiServer,
    reporter: () => parts?.reporter,
    federation: () => parts?.federation.current,
  };
}

async function noteJoinToken({ ports, config }: NodeOptions, { tokens }: NodeComponents['records']): Promise<void> {
  const secret = (await readDiskTextFile(ports.disk, JOIN_TOKEN_FILE))?.trim().split('.').at(-1);
  if (secret !== undefined) await tokens.noteHolder(sha256HexOfText(ports.crypto, secret), config.name);
}

/** A component of a node, or one stage of a component that starts or stops in several stages. */
interface Step {
  start?(): Promise<void> | void;
  stop?(): Promise<void> | void;
}

/** Lists all components of a node. They start from top to bottom and stop from bottom to top. */
function sequenceOf(
  parts: NodeComponents,
  {
    options,
    addresses,
    step,
    isStopping,
    isRestart,
  }: {
    options: NodeOptions;
    addresses: NodeAddresses;
    step: RunShutdownStep;
    isStopping: () => boolean;
    isRestart: () => boolean;
  },
): Step[] {
  const { ports, config } = options;
  const { own, replica, federation, apiServer, apiWorkers, certificates, kubelet, kubeletServer, proxy, dns } = parts;
  const { kubeletPort: port } = options.host;
  return [
    { stop: () => step('close the peer connections', () => parts.wire.close()) },
    { stop: () => step('close the audit log', async () => await parts.auditLog?.close()) },
    // The listeners are opened by a later step, but closed only after the Raft log, so that clients get responses for
    // as long as possible.
    {
      async stop() {
        apiWorkers.stop();
        await Promise.all([
          step('stop the DNS server', () => dns.stop()),
          step('stop the Service proxy', () => proxy.stop()),
          step('close the kubelet’s server', () => kubeletServer.stop()),
          step('close the API', () => apiServer.stop(), CLOSE_API_TIMEOUT_MS),
        ]);
      },
    },
    {
      start: () => replica.start(),
      async stop() {
        // Requests are drained first, because once the log is closed the outcome of their writes is unknown.
        await step('finish the API requests in flight', () => apiServer.settle(), DRAIN_API_TIMEOUT_MS);
        // Leadership is transferred once more, in case this node was re-elected since the handover.
        await step('close the Raft log', () => replica.stop({ transfer: true }), CLOSE_RAFT_LOG_TIMEOUT_MS);
      },
    },
    { start: () => federation.start(), stop: () => step('disconnect from the federation', () => federation.stop()) },
    parts.voters,
    parts.silence,
    parts.registration,
    parts.clockWatch,
    parts.diskRoom,
    parts.leaderWatch,
    parts.pressure,
    parts.unstarted,
    parts.sealing,
    certificates,
    parts.rotator,
    parts.agents,
    parts.backups,
    parts.duties,
    parts.machines,
    { start: () => startServing({ config, addresses, own, apiServer, certificates, helpers: apiWorkers.helpers }) },
    { start: () => apiWorkers.start() },
    {
      start() {
        if (port === undefined) return;
        const host = kubeletSettings(options, own.identity, addresses).hostIp;
        startKubeletServer({ ports, own, port, server: kubeletServer, kubelet, host, certificates, isStopping });
      },
    },
    parts.network,
    kubelet,
    { start: () => proxy.start() },
    { start: () => dns.start() },
    { start: () => parts.ingress?.start(), stop: () => parts.ingress?.stop(isRestart()) },
    parts.siteAddress,
    parts.telemetry,
    parts.volumes,
    parts.health,
    parts.notifications,
    parts.availability,
  ].filter((one) => one !== undefined);
}

/**
 * Starts the steps in order. Steps that return no promise run in the same event-loop turn, so that no event sees only
 * some of them done.
 */
async function startInOrder(sequence: readonly Step[]): Promise<void> {
  for (const one of sequence) {
    const started = one.start?.();
    if (started instanceof Promise) await started;
  }
}

async function stopInReverse(sequence: readonly Step[]): Promise<void> {
  for (const one of sequence.toReversed()) {
    const stopped = one.stop?.();
    if (stopped instanceof Promise) await stopped;
  }
}

/** Runs a server's first startup steps: its links, its network and its log. */
async function begin({
  guard,
  version,
  ...given
}: Pick<NodeBootContext, 'options' | 'status' | 'onFatal'> & { guard: PeerAdmissionGuard; version: string }): Promise<
  WithFederation<NodeBootContext>
> {
  const { options, onFatal } = given;
  const { ports, config } = options;
  const federation = new NodeFederation();
  const { own, wire, begun, podNetwork } = await openNodeLinks(options, {
    version,
    checkAdmission: (name, process) => guard.refusalOf(name, process),
    acceptsCluster: (relative) => guard.acceptsCluster(relative),
    onAdmitted: (name, process) => guard.admitted(name, process),
    isWithdrawn: (fingerprint) => guard.isWithdrawn(fingerprint),
    sharedPortServers: federation.sharedPortServers,
    prepare: (own) => ensureValidPeerCertificate({ ports, config, own }),
  });
  const meter = createReplicaLatencyMeter(ports);
  const replica = await joinReplication({ options, own, wire, meter, onFatal });
  // The peer address is validated before other nodes learn it.
  const member = memberNameOf(own.identity);
  requireReachableMemberAddress({
    name: member,
    address: config.peer.advertise,
    addresses: replica.members.status().addresses,
  });
  const network = await prepareNetwork(options, own.identity, podNetwork);
  guard.watch(wire);
  return { ...given, own, wire, replica, meter, begun, podNetwork, federation, ...network };
}

/**
 * Starts the API's listeners, including the one for Pods. The serving certificate covers these addresses
 * (credentials/certificates.ts).
 */
async function startServing(options: {
  config: NodeConfig;
  addresses: NodeAddresses;
  own: NodeIdentity;
  apiServer: ApiServer;
  certificates: NodeCertificates;
  helpers: HttpHelperProcesses | undefined;
}): Promise<void> {
  const { config, own, apiServer, addresses } = options;
  const { host, port, sharedPort } = config.api;
  const podSide = nodeIpInPodCidr(own.identity.podCidr);
  const isEverywhere = host === WILDCARD_LISTEN_ADDRESS;
  const serving = await options.certificates.ready();
  await apiServer.start({
    listen: [
      { host, port },
      // Programs that an earlier release configured with this address still use it.
      ...(isEverywhere ? [] : [{ host: podSide, port }]),
      ...(sharedPort === 0 ? [] : [{ host, port: sharedPort, shared: true }]),
      // The port is opened as a shared port, because nodes that use the container engine's network all have the same
      // address. In any other network the address belongs to this node alone.
      ...(isEverywhere || isIn([`${podSide}:${port}`, `${host}:${port}`, `${host}:${sharedPort}`], addresses.api)
        ? []
        : [{ host: addresses.api.ip, port: addresses.api.port, shared: true }]),
    ],
    ...serving,
    clientAuthorityPem: own.keys.trust.client,
    helpers: options.helpers,
  });
}

const isIn = (places: readonly string[], { ip, port }: NodeAddresses['api']): boolean =>
  places.includes(`${ip}:${port}`);

/**
 * Starts this node's member of the Raft group, with the node's settings and the peer addresses that the operator
 * configured.
 */
async function joinReplication(from: {
  options: NodeOptions;
  own: NodeIdentity;
  wire: Wire;
  meter: ReplicaLatencyMeter;
  onFatal: (fault: KontikiError) => void;
}): Promise<Replica> {
  const { options, own, wire, meter, onFatal } = from;
  const { ports, config } = options;
  const { identity } = own;
  const replica = await (options.createReplica ?? createReplica)({
    ports: { ...ports, clock: meter.clock, disk: meter.disk },
    directory: CONSENSUS_DIRECTORY,
    clusterId: identity.clusterId,
    self: memberNameOf(identity),
    peers: withKnownAddresses(wire, config.peers),
    config: {
      settings: {
        ...replicaSettingsFromTimes(config.times),
        ...replicaLimitsForMemory(nodeProcessMemoryBytes(config, options.host)),
        ...options.replica,
      },
      rules: options.rules,
      ...(own.newCluster ? { bootstrap: { voters: [config.name], addresses: identity.peers } } : {}),
      ...(options.walSegmentBytes === undefined ? {} : { walSegmentBytes: options.walSegmentBytes }),
    },
    ...(options.mutations ? { mutations: options.mutations } : {}),
    mark: options.mark,
    onFatal,
  });
  const knownPeers = Object.keys(identity.peers);
  for (const name of knownPeers) wire.setAddress(name, config.peers[nodeNameOfMember(name)] ?? identity.peers[name]);
  for (const [name, address] of Object.entries(config.peers))
    if (!knownPeers.some((one) => nodeNameOfMember(one) === name)) wire.setAddress(name, address);
  return replica;
}

/** Wraps the wire so that a peer address set by the operator takes precedence until the log has the same address. */
function withKnownAddresses(wire: Wire, known: Readonly<Record<string, string>>): Peers {
  const left = new Map(Object.entries(known));
  return {
    ...wire,
    setAddress(member, address) {
      const name = nodeNameOfMember(member);
      const better = left.get(name);
      if (address === undefined || better === address) left.delete(name);
      wire.setAddress(member, address === undefined ? undefined : (left.get(name) ?? address));
    },
  };
}
