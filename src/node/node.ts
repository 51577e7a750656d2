/**
 * Builds a whole node from ports and a configuration: the composition root. The same code runs on real drivers and in the
 * simulator.
 * Owns: the order of starting and stopping.
 * Imports: everything but drivers, sim and cli.
 * Read next: bootstrap.ts (a new cluster, or join one), parts.ts (the parts of a node).
 */
import type { Peers } from '#src/base/ports/peers.ts';
import { issueAdminFor, type ClusterAccess } from '#src/cluster/cluster.ts';
import { isOutdated as isCredentialOutdated, type Credentials } from '#src/cluster/access.ts';
import { nodeOf } from '#src/cluster/member-names.ts';
import { requireReachable } from '#src/cluster/reach.ts';
import type { Federation } from '#src/federation/federation.ts';
import {
  createReplica,
  type Replica,
  type ReplicaSettings,
  settingsForMemory,
} from '#src/consensus/replica/replica.ts';
import { Fault } from '#src/base/fault.ts';
import { openAgentApi } from './agents.ts';
import { firstStartSucceeded, type NodeIdentity } from './bootstrap.ts';
import { ownMemoryOf } from './capacity-settings.ts';
import { openClientDoor } from './store-clients.ts';
import { announceStop, CLOSE_API_MS, CLOSE_LOG_MS, endingOf, type EndStep, SETTLE_API_MS } from './shutdown-steps.ts';
import { startKubeletServer } from './kubelet-serving.ts';
import { createMemberGuard, type MemberGuard } from './member-guard.ts';
import { clientAddressOf } from './moving-addresses.ts';
import type { NodeOptions } from './options.ts';
import { kubeletSettings } from './kubelet-settings.ts';
import type { NodeAddresses } from './network-address.ts';
import { createParts, type Parts } from './parts.ts';
import { statusOf, type NodeStatus } from './status.ts';
import { memberNameOf } from '#src/cluster/identity.ts';
import { createPaceMeter, type PaceMeter } from '#src/cluster/pace-meter.ts';
import { FederationPart, type Allied } from './federation.ts';
import type { Beginning } from './shared-parts.ts';
import { requireValidPeer } from './own-certificates.ts';
import { openLinks, prepareNetwork } from './links.ts';
import { nodeAddressOf } from '#src/kubelet/addresses.ts';
import type { ApiServer } from '#src/server/apiserver/apiserver.ts';
import type { NodeCertificates } from './certificates.ts';
import { ALL_ADDRESSES } from './addresses.ts';
import type { NodeConfig, NodeTimes } from './config.ts';
import type { HttpHelpers } from '#src/base/ports/http.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import { CONSENSUS_DIRECTORY } from './rebuild.ts';
import { versionOf } from './version.ts';

export type { HostFacts, HostUsage, NodeOptions } from './options.ts';
export type { NodeStatus } from './status.ts';

export interface Node {
  /** Faults: those of the parts, each with what to do. */
  start(): Promise<void>;
  /** Make another node the leader, if this one leads: until there is one no write is possible. */
  handOver(): Promise<void>;
  /** A clean stop: leadership moves first, and containers keep running unless the machine is shutting down. */
  stop(options?: { isGoingDown: boolean }): Promise<void>;
  status(): NodeStatus;
  /** Whether a kubeconfig of this cluster was withdrawn, or depends on something that is about to expire. */
  isOutdated(credentials: Credentials): boolean;
  /** Records the kubeconfig of this node's data directory, if an earlier release has made it. */
  noteKubeconfig(certificatePem: string): Promise<void>;
  /** Issue the credentials for a kubeconfig. Faults: those of a read that is confirmed by a quorum. */
  issueAdmin(): Promise<ClusterAccess['admin']>;
  /** The replica, for checkers; undefined before the start. */
  inspect(): Replica | undefined;
  /** The routes of its API's port and their handler, for checkers; undefined before the start. */
  api(): Pick<ApiServer, 'routes' | 'handle'> | undefined;
  /** The federation of its cluster, for checkers, while this node speaks for the cluster. */
  federation(): Federation | undefined;
}

export function createNode(options: NodeOptions): Node {
  const { ports, config } = options;
  const log = ports.log.scope('node');
  const version = versionOf(options.host.commit);
  const step = endingOf({ clock: ports.clock, log });
  let parts: Parts | undefined;
  let sequence: Step[] = [];
  let stopping = false;
  let isRestart = true;
  let isRouted = false;
  const guard = createMemberGuard({
    disk: ports.disk,
    known: () => parts && { replica: parts.replica.members, records: parts.records },
    onFatal: fatal,
  });

  function fatal(fault: Fault): void {
    if (!stopping) options.onFatal(fault);
  }

  async function start(): Promise<void> {
    await ports.disk.lock(fatal);
    const beginning = await begin({ options, version, guard, status, onFatal: fatal });
    parts = createParts(beginning);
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
    openClientDoor(wire, replica);
    openAgentApi({ wire, clock: ports.clock }, parts.apiServer.handle);
    await firstStartSucceeded(ports.disk);
    await startInOrder(sequence);
    log.info('started', { node: config.name, cluster: identity.clusterId, version });
  }

  function status(): NodeStatus {
    if (!parts) throw notStarted();
    return statusOf({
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

  /** Machines without rights on the network cannot answer for another address. */
  function clientsOf({ own }: Parts): string | undefined {
    const address = clientAddressOf(config, own.identity);
    return address && isRouted ? `${address.ip}:${address.port}` : undefined;
  }

  const notStarted = () => new Fault('NODE_NOT_STARTED', `node ${config.name} has not started`, 'later');

  async function handOver(): Promise<void> {
    // While this node leads its cluster, it can still let another cluster lead their federation.
    await parts?.federation.handOver();
    await parts?.replica.handOver();
  }

  async function stop({ isGoingDown } = { isGoingDown: false }): Promise<void> {
    // This node still answers during the handover, so that requests under way here end on the new leader.
    await handOver();
    if (parts) await announceStop(step, parts.kubelet, isGoingDown);
    stopping = true;
    isRestart = !isGoingDown;
    if (!parts) return;
    await stopInReverse(sequence);
    log.info('stopped', { node: config.name });
  }

  async function issueAdmin(): Promise<ClusterAccess['admin']> {
    if (!parts) throw notStarted();
    const { own, records } = parts;
    const nowMs = ports.clock.wallMs();
    return await issueAdminFor({ crypto: ports.crypto, keys: own.keys, records, nowMs }, { node: config.name });
  }

  function isOutdated(credentials: Credentials): boolean {
    if (!parts) throw notStarted();
    const { own, records } = parts;
    const { crypto, clock } = ports;
    return isCredentialOutdated({ crypto, keys: own.keys, access: records.access, nowMs: clock.wallMs() }, credentials);
  }

  async function noteKubeconfig(certificatePem: string): Promise<void> {
    if (!parts) throw notStarted();
    const { crypto, clock } = ports;
    const { fingerprint, commonName: name, notAfterMs } = crypto.describeCertificate(certificatePem);
    const { access } = parts.records;
    // Users may keep the kubeconfig of another cluster there.
    if (!(await crypto.verifyCertificate(certificatePem, parts.own.keys.trust.client, clock.wallMs()))) return;
    const known = access.local().get(fingerprint);
    if (known !== undefined && (known.node !== undefined || known.madeMs !== undefined)) return;
    await access.register(fingerprint, { ...known, name, expiresMs: notAfterMs, node: config.name }, clock.wallMs());
  }

  return {
    start,
    handOver,
    stop,
    status,
    isOutdated,
    noteKubeconfig,
    issueAdmin,
    inspect: () => parts?.replica,
    api: () => parts?.apiServer,
    federation: () => parts?.federation.current,
  };
}

/** A part of a node, or a stage of one that starts or ends in several. */
interface Step {
  start?(): Promise<void> | void;
  stop?(): Promise<void> | void;
}

/** All parts of a node. They start from the top and stop from the bottom. */
function sequenceOf(
  parts: Parts,
  {
    options,
    addresses,
    step,
    isStopping,
    isRestart,
  }: {
    options: NodeOptions;
    addresses: NodeAddresses;
    step: EndStep;
    isStopping: () => boolean;
    isRestart: () => boolean;
  },
): Step[] {
  const { ports, config } = options;
  const { own, replica, federation, apiServer, apiWorkers, certificates, kubelet, kubeletServer, proxy, dns } = parts;
  const { kubeletPort: port } = options.host;
  return [
    { stop: () => step('close the links', () => parts.wire.close()) },
    { stop: () => step('close the audit log', async () => await parts.auditLog?.close()) },
    // What listens opens late (below), and closes only after the log: clients get answers for as long as there are any.
    {
      async stop() {
        apiWorkers.stop();
        await Promise.all([
          step('close the DNS', () => dns.stop()),
          step('close the data plane', () => proxy.stop()),
          step('close the kubelet’s server', () => kubeletServer.stop()),
          step('close the API', () => apiServer.stop(), CLOSE_API_MS),
        ]);
      },
    },
    {
      start: () => replica.start(),
      async stop() {
        // Once the log is closed, the outcome of their writes is unknown.
        await step('answer the requests under way', () => apiServer.settle(), SETTLE_API_MS);
        // This node may have been elected again.
        await step('close the log', () => replica.stop({ transfer: true }), CLOSE_LOG_MS);
      },
    },
    { start: () => federation.start(), stop: () => step('end the part in the federation', () => federation.stop()) },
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
    parts.telemetry,
    parts.volumes,
    parts.health,
  ].filter((one) => one !== undefined);
}

/** Steps that return no promise follow each other in one turn, so that no event finds only some of them done. */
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

/** The first steps of a server: its links, its network and its log. */
async function begin({
  guard,
  version,
  ...given
}: Pick<Beginning, 'options' | 'status' | 'onFatal'> & { guard: MemberGuard; version: string }): Promise<
  Allied<Beginning>
> {
  const { options, onFatal } = given;
  const { ports, config } = options;
  const federation = new FederationPart();
  const { own, wire, begun, podNetwork } = await openLinks(options, {
    version,
    refusal: (name, process) => guard.refusalOf(name, process),
    isKin: (relative) => guard.isKin(relative),
    onAdmitted: (name, process) => guard.admitted(name, process),
    isWithdrawn: (fingerprint) => guard.isWithdrawn(fingerprint),
    guests: federation.guests,
    prepare: (own) => requireValidPeer({ ports, config, own }),
  });
  const meter = createPaceMeter(ports);
  const replica = await joinReplication({ options, own, wire, meter, onFatal });
  // Checked before other nodes learn of the address.
  const member = memberNameOf(own.identity);
  requireReachable({ name: member, address: config.peer.advertise, addresses: replica.members.status().addresses });
  const network = await prepareNetwork(options, own.identity, podNetwork);
  guard.watch(wire);
  return { ...given, own, wire, replica, meter, begun, podNetwork, federation, ...network };
}

/** The API listens, also where Pods reach it. Its certificate names these addresses (certificates.ts). */
async function startServing(options: {
  config: NodeConfig;
  addresses: NodeAddresses;
  own: NodeIdentity;
  apiServer: ApiServer;
  certificates: NodeCertificates;
  helpers: HttpHelpers | undefined;
}): Promise<void> {
  const { config, own, apiServer, addresses } = options;
  const { host, port, sharedPort } = config.api;
  const podSide = nodeAddressOf(own.identity.podCidr);
  const isEverywhere = host === ALL_ADDRESSES;
  const serving = await options.certificates.ready();
  await apiServer.start({
    listen: [
      { host, port },
      // Programs that an earlier release configured with this address still use it.
      ...(isEverywhere ? [] : [{ host: podSide, port }]),
      ...(sharedPort === 0 ? [] : [{ host, port: sharedPort, shared: true }]),
      // Only this node has its own address, but nodes in the engine's network have one in common.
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

/** This node's member of the Raft group: with the settings of the node, and the addresses that its operator knows. */
async function joinReplication(from: {
  options: NodeOptions;
  own: NodeIdentity;
  wire: Wire;
  meter: PaceMeter;
  onFatal: (fault: Fault) => void;
}): Promise<Replica> {
  const { options, own, wire, meter, onFatal } = from;
  const { ports, config } = options;
  const { identity } = own;
  const replica = await createReplica({
    ports: { ...ports, clock: meter.clock, disk: meter.disk },
    directory: CONSENSUS_DIRECTORY,
    clusterId: identity.clusterId,
    self: memberNameOf(identity),
    peers: withKnownAddresses(wire, config.peers),
    config: {
      settings: {
        ...paceOf(config.times),
        ...settingsForMemory(ownMemoryOf(config, options.host)),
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
  for (const name of knownPeers) wire.setAddress(name, config.peers[nodeOf(name)] ?? identity.peers[name]);
  for (const [name, address] of Object.entries(config.peers))
    if (!knownPeers.some((one) => nodeOf(one) === name)) wire.setAddress(name, address);
  return replica;
}

/** An address that the operator has set wins until the log has the same. */
function withKnownAddresses(wire: Wire, known: Readonly<Record<string, string>>): Peers {
  const left = new Map(Object.entries(known));
  return {
    ...wire,
    setAddress(member, address) {
      const name = nodeOf(member);
      const better = left.get(name);
      if (address === undefined || better === address) left.delete(name);
      wire.setAddress(member, address === undefined ? undefined : (left.get(name) ?? address));
    },
  };
}

function paceOf(times: NodeTimes): Partial<ReplicaSettings> {
  const { heartbeatMs, electionMinMs, electionMaxMs, powerCutWaitMs, leaderWaitMs } = times;
  const electionSpread = (electionMaxMs - electionMinMs) / electionMinMs;
  return { heartbeatMs, electionMs: electionMinMs, electionSpread, doubtMs: powerCutWaitMs, leaderWaitMs };
}
