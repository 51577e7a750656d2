/**
 * Builds an agent from ports and a configuration. An agent is a node that runs Pods and holds only the data that
 * concerns them. Servers hold the cluster state; the agent reads and writes through one of them under its node's
 * identity, and forwards client requests.
 * Owns: the order of starting and stopping.
 * Imports: what runs and connects Pods. Never: the replica, the registry, controllers.
 * Read next: servers.ts (how it chooses a server), ../pod-parts.ts (its components), ../membership/agents.ts (the server side).
 */
import { truncateNodeProblems } from '#src/api/node-problems.ts';
import type { ObjectList } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import { ZONE_LABEL } from '#src/api/well-known.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { createMetrics } from '#src/base/metrics.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { RelayListener } from '#src/base/ports/relay.ts';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import { createServerCache } from '#src/client/cache.ts';
import {
  createOfflineCachingClient,
  type OfflineCachingClient,
  type OfflineListStorage,
} from '#src/client/remote/offline-cache.ts';
import { createRemoteClient } from '#src/client/remote/remote-client.ts';
import { describeAgentKeys } from '#src/cluster/agent-keys.ts';
import { writeNodeIdentity } from '#src/cluster/identity.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { ClusterDns } from '#src/network/dns/dns.ts';
import type { NetworkPolicyEnforcer } from '#src/network/policy-enforcer.ts';
import type { ServiceProxy } from '#src/network/proxy.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import type { VolumeProcessSupervisor } from '#src/volumes/records/process-client.ts';
import { PACKET_PADDING } from '#src/cluster/large-packets.ts';
import { VOLUME_REQUEST_RPC } from '#src/volumes/records/messages.ts';
import type { AgentReport, ServerAddressList } from '../membership/agent-report.ts';
import { removeJoinRecord } from '../membership/bootstrap.ts';
import { apiAddressOf } from '../settings/config.ts';
import { announceStop, createShutdownStepRunner } from '../shutdown-steps.ts';
import type { HealthReport, NodeHealthMonitor } from '#src/health/health.ts';
import { type NodeIdentityAndLinks, openNodeLinks, prepareNetwork } from '../membership/links.ts';
import { createPeerAdmissionGuard } from '../membership/member-guard.ts';
import type { NodeOptions } from '../options.ts';
import {
  createNodeDns,
  createNodeHealthChecks,
  createNodeKubelet,
  createNodePolicyEnforcer,
  createNodeServiceProxy,
  type PodComponentContext,
} from '../pod-parts.ts';
import { formatKontikiVersion } from '../version.ts';
import { createVolumeProcessClient } from '../storage/volumes.ts';
import { EXPLAIN_OBJECT_RPC } from '../routes/why.ts';
import { type AgentIngressForwarder, createAgentIngressForwarder } from './ingress-forward.ts';
import { type AgentServerSelector, createAgentServerSelector } from './servers.ts';
import { createAgentTelemetry } from './telemetry.ts';
import { watchCompromises } from '#src/cluster/compromise.ts';

const REMOVED: ExpiringProblemKind = {
  part: 'membership',
  effect: 'This agent gets no Pods and no updates.',
  remedy: "Run 'kontiki down' or 'kontiki join --anew' on its machine.",
  afterMs: 0,
  expiresMs: Infinity,
};

const NOT_SAVED: ExpiringProblemKind = {
  part: 'agent-identity',
  effect: 'After a restart this agent may lack current certificates and server addresses.',
  remedy: 'Check the free space and the permissions of the data directory.',
  afterMs: 0,
  expiresMs: 3_600_000,
};

export interface AgentNode {
  /** Starts the agent. @throws those of its components, each with a remedy. */
  start(): Promise<void>;
  /** Stops the agent. Containers keep running, unless the machine is shutting down. */
  stop(options?: { isGoingDown: boolean }): Promise<void>;
  status(): AgentStatus;
}

export interface AgentStatus extends Partial<HealthReport> {
  name: string;
  /** The release, as `kontiki version` prints it. */
  version: string;
  clusterId: string;
  ready: boolean;
  unready?: string;
  /** The server that the agent currently uses; absent if none responds. */
  server?: string;
  /** HOST:PORT of the API of each server, by member. */
  apis: Record<string, string>;
}

/**
 * The timeout for dialing a server. It is generous because all agents dial a server that has just started, and giving
 * up early wastes the handshake that the server has begun.
 */
const DIAL_MS = 5000;
/** The time allowed for starting the stand-in relay process, even on a busy machine. */
const STAND_IN_MS = 5000;
const VOLUMES_MS = 15_000;
const NO_SERVER =
  "no server answers it, and its Pods keep running unless they lose a replica of a volume; if the cluster was restored at other addresses: 'kontiki join TOKEN@HOST:PORT --anew' here";

interface Parts {
  links: NodeIdentityAndLinks;
  wire: Wire;
  servers: AgentServerSelector;
  network: NetworkPolicyEnforcer;
  dns: ClusterDns;
  kubelet: Kubelet;
  proxy: ServiceProxy;
  health: NodeHealthMonitor;
  memory: OfflineCachingClient;
  ingress: AgentIngressForwarder;
  /** The metrics and log history; undefined if this agent keeps none. */
  telemetry: Telemetry | undefined;
  /** The client of the volume process; undefined if this agent hosts no replicated volumes. */
  volumes: VolumeProcessSupervisor | undefined;
  apiRelay: RelayListener | undefined;
}

export function createAgent(options: NodeOptions): AgentNode {
  const { ports, config } = options;
  const log = ports.log.scope('node');
  const version = formatKontikiVersion(options.host.commit);
  const step = createShutdownStepRunner({ clock: ports.clock, log });
  let parts: Parts | undefined;
  let isStopping = false;
  let isRouted = false;
  let isRemoved = false;

  const fatal = (fault: KontikiError): void => {
    if (!isStopping) options.onFatal(fault);
  };

  async function start(): Promise<void> {
    await ports.disk.lock(fatal);
    const guard = createPeerAdmissionGuard({ disk: ports.disk, known: () => undefined, onFatal: fatal });
    const links = await openNodeLinks(options, {
      version,
      dialTimeoutMs: DIAL_MS,
      acceptsCluster: (one) => parts?.servers.mayFollow(one) === true,
    });
    const { own, wire } = links;
    const network = await prepareNetwork(options, own.identity, links.podNetwork);
    guard.watch(wire);
    wire.onDisconnect((name, reason) => {
      if (isRemoved || !reason.includes(FIXED_TEXTS.memberRemoved)) return;
      isRemoved = true;
      log.error(`${name} refuses this agent: ${reason}; its Pods keep running until 'kontiki down'`, {}, REMOVED);
      parts?.servers.leave();
    });
    await removeJoinRecord(ports.disk);
    isRouted = network.isRouted;
    const servers = serversOf(links);
    const made = partsOf({ ...links, ...network, options, servers });
    parts = { links, wire, servers, ...made, apiRelay: undefined };
    wire.onRequest(EXPLAIN_OBJECT_RPC, (_from, question) => {
      const { uid } = (question ?? {}) as { uid?: string };
      return Promise.resolve({ actor: made.kubelet.listActors().find((actor) => actor.uid === uid) });
    });
    servers.start();
    await made.ingress.start();
    made.network.start();
    made.kubelet.start();
    made.proxy.start();
    made.dns.start();
    made.telemetry?.start();
    made.volumes?.start();
    made.health.start();
    parts.apiRelay = await ports.relay?.listen(config.api, () => servers.apis());
    log.info('started', { node: config.name, cluster: own.identity.clusterId, version, role: 'agent' });
  }

  function serversOf({ own, wire, begun }: NodeIdentityAndLinks): AgentServerSelector {
    const { identity, keys } = own;
    const { disk, crypto } = ports;
    /**
     * The latest server addresses. Keys and addresses are written together, so each write must use the latest of both.
     */
    let places: ServerAddressList = { peers: { ...identity.peers, ...config.peers }, apis: identity.apis ?? {} };
    /**
     * Writes are chained, because one response may bring both new keys and new addresses, and concurrent writes would
     * remove each other's files.
     */
    let written = Promise.resolve();
    const write = (): void => {
      written = written
        .then(async () => {
          const { peers, apis } = places;
          await writeNodeIdentity(disk, { ...identity, peers, apis }, keys);
        })
        .catch((error: unknown) =>
          log.warn(
            'failed to save the keys and server addresses of this agent to disk',
            { error: errorMessageOf(error) },
            NOT_SAVED,
          ),
        );
    };
    const isCompromised = watchCompromises(keys);
    return createAgentServerSelector({
      wire,
      clock: ports.clock,
      random: ports.random,
      log: ports.log,
      known: places,
      first: options.firstServer,
      changed(known) {
        // The addresses are saved, because otherwise an agent that restarts after all servers have moved could not find
        // them.
        places = known;
        write();
      },
      onKeys(next) {
        Object.assign(keys, next);
        wire.renew({ ...keys.peer, authorityPem: keys.trust.peer });
        if (isCompromised()) wire.reconnect();
        write();
        log.info('this agent has new certificates');
      },
      report: (): AgentReport => ({
        incarnation: identity.incarnation,
        ...begun,
        peerAddress: config.peer.advertise,
        apiAddress: apiAddressOf(config),
        zone: config.labels[ZONE_LABEL] ?? '',
        version,
        keys: describeAgentKeys(crypto, keys),
        isCarrying: !isRouted,
        ...readiness(),
        problems: truncateNodeProblems(log.problems.list()),
      }),
      onClusterRestored(clusterId) {
        identity.heir = clusterId;
        wire.belongTo(clusterId);
        write();
        log.info('this agent has joined the restored cluster', { cluster: clusterId });
      },
      onRemoved: fatal,
    });
  }

  const readiness = (): { ready: boolean; unready?: string } =>
    parts?.kubelet.isReady() === true ? { ready: true } : { ready: false, unready: 'its Node object is not Ready yet' };

  function status(): AgentStatus {
    if (!parts) throw new KontikiError('NODE_NOT_STARTED', `node ${config.name} has not started`, 'later');
    const { links, servers } = parts;
    const server = servers.current();
    return {
      name: config.name,
      version,
      clusterId: links.own.identity.heir ?? links.own.identity.clusterId,
      ...(server === undefined ? { ready: false, unready: NO_SERVER } : { ...readiness(), server }),
      apis: servers.all().apis,
      ...parts.health.report(),
    };
  }

  async function stop({ isGoingDown } = { isGoingDown: false }): Promise<void> {
    if (parts) await announceStop(step, parts.kubelet, isGoingDown);
    isStopping = true;
    if (!parts) return;
    const { kubelet, network, dns, proxy, wire, servers, memory, ingress, telemetry, volumes, apiRelay } = parts;
    if (!isGoingDown) await step('keep the Ingress ports open', () => ingress.leaveOpen(), STAND_IN_MS);
    parts.health.stop();
    apiRelay?.close();
    volumes?.stop();
    telemetry?.stop();
    ingress.stop();
    kubelet.stop();
    network.stop();
    await step('stop the DNS server', () => dns.stop());
    await step('stop the Service proxy', () => proxy.stop());
    servers.stop();
    await step('save the cached API objects', () => memory.stop());
    await step('close the peer connections', () => wire.close());
    log.info('stopped', { node: config.name });
  }

  return { start, stop, status };
}

function partsOf(
  given: Omit<PodComponentContext, 'cache' | 'nodeClient' | 'metrics' | 'peers'> & { servers: AgentServerSelector },
): Pick<Parts, 'network' | 'dns' | 'kubelet' | 'proxy' | 'memory' | 'ingress' | 'telemetry' | 'volumes' | 'health'> {
  const { options, servers, wire } = given;
  const { clock, random, log } = options.ports;
  const user = `system:node:${options.config.name}`;
  const direct = createRemoteClient({
    ask: servers.ask,
    identity: { user, groups: ['system:nodes', 'system:authenticated'], userAgent: 'kontiki' },
  });
  const remote = options.steps?.client(direct) ?? direct;
  const memory = createOfflineCachingClient(remote, { store: createListFiles(options.ports.disk), clock });
  const cache = createServerCache({ client: memory.client, clock, random, log });
  // The kubelet treats its list results as authoritative, so lists always come from a server and never from the local
  // cache.
  const nodeClient = { ...memory.client, list: remote.list.bind(remote) };
  const peers: Peers = {
    ...wire,
    request: (node, method, payload, how) => wire.request(servers.reach(node), method, payload, how),
    openStream: (node, method, header) => wire.openStream(servers.reach(node), method, header),
  };
  const ingress = createAgentIngressForwarder({
    relay: options.ports.lastingRelay,
    clock,
    random,
    disk: options.ports.disk,
    crypto: options.ports.crypto,
    log: log.scope('ingress'),
    host: options.config.api.host,
    addresses: options.config.ingress?.addresses,
    nodes: cache.shared<Node>('nodes'),
    nodeName: options.config.name,
  });
  const context: PodComponentContext = {
    ...given,
    nodeClient,
    cache,
    metrics: createMetrics(),
    peers,
    annotations: () => ingress.annotations(),
  };
  const network = createNodePolicyEnforcer(context);
  const dns = createNodeDns(context);
  const kubelet = createNodeKubelet(context, { dns, network });
  const isCutOff = (): boolean => servers.current() === undefined;
  const telemetry = createAgentTelemetry(context, { kubelet, servers, client: nodeClient });
  const proxy = createNodeServiceProxy(context, { client: nodeClient, isCutOff, onApplied: () => health.changed() });
  const health: NodeHealthMonitor = createNodeHealthChecks(context, { kubelet, proxy, dns, telemetry }, () => ({
    cutOff: isCutOff() ? NO_SERVER : undefined,
    alarms: [],
  }));
  const volumes = createVolumeProcessClient(options, {
    keys: given.own.keys,
    incarnation: given.own.identity.incarnation,
    peers,
    cluster: {
      mark: () => servers.volumesMark(),
      async ask(question) {
        // Behind a link that drops large packets, a writer must not get to exclude its healthy replica.
        const request = 'change' in question ? { ...question, padding: PACKET_PADDING } : question;
        return await wire.request(servers.current() ?? '', VOLUME_REQUEST_RPC, request, { timeoutMs: VOLUMES_MS });
      },
    },
  });
  return { network, dns, kubelet, memory, ingress, telemetry, proxy, volumes, health };
}

const FOLDER = 'lists';

/** The lists that an agent keeps on disk, one file for each resource; readable for the owner of the data directory only. */
function createListFiles(disk: Disk): OfflineListStorage {
  const pathOf = (name: string): string => `${FOLDER}/${name}.json`;
  return {
    async load(name) {
      if (!(await disk.exists(pathOf(name)))) return undefined;
      const file = await disk.open(pathOf(name));
      try {
        return JSON.parse(new TextDecoder().decode(await file.read(0, await file.size()))) as ObjectList;
      } catch {
        return undefined; // A damaged file is treated as missing, since the servers have the objects.
      } finally {
        await file.close();
      }
    },
    async save(name, list) {
      if (!(await disk.exists(FOLDER))) await disk.makeDirectory(FOLDER);
      await writeFileAtomic(disk, pathOf(name), JSON.stringify(list));
    },
  };
}
