/**
 * The context that all components of a node share: the API's registry, clients, the cache and metrics.
 * Read next: parts.ts.
 */
import { type FetchNodeUsage, type NodeUsageReport, validateNodeUsageReport } from '#src/api/usage.ts';
import { checkBackupSettings } from '#src/backups/settings.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { errorMessageOf, type KontikiError } from '#src/base/errors.ts';
import { createMetrics, type Metrics } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { RuntimeInfo } from '#src/base/ports/runtime.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { createServerCache, type ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_SECTIONS } from '#src/client/cluster-settings.ts';
import { createServiceAccountKeys } from '#src/cluster/account-keys.ts';
import { podCidrOf } from '#src/cluster/cluster.ts';
import type { NodeKeys, NodeStartHistory, StoredNodeIdentity } from '#src/cluster/identity.ts';
import { decodeHexOrZeros } from '#src/cluster/join.ts';
import { findCurrentMember } from '#src/cluster/member-names.ts';
import { allClusterKeys, keyringForStoreState } from '#src/cluster/own-key.ts';
import type { ReplicaLatencyMeter } from '#src/cluster/pace-meter.ts';
import {
  getClusterRecord,
  listNodeRecords,
  NODE_RECORD_KEY_PREFIX,
  type NodeRecord,
} from '#src/cluster/record-data.ts';
import { type ClusterRecords, createClusterRecords } from '#src/cluster/records.ts';
import { clusterStoreQuotaOf } from '#src/cluster/store-limit.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import { parseChartRepositories } from '#src/dashboard/charts.ts';
import { isFederated } from '#src/federation/own-records.ts';
import { parseAcmeSettings } from '#src/network/ingress/acme/settings.ts';
import { parseYamlBody } from '#src/server/apiserver/body.ts';
import type { SettingsValidators } from '#src/server/registry/config.ts';
import { createRegistry, type Registry, type RegistryPorts } from '#src/server/registry/registry.ts';
import { createEncryptionAtRest, type EncryptionAtRest } from '#src/server/registry/encryption/encryption.ts';
import { isTokenRevoked } from '#src/server/registry/tokens/spent-tokens.ts';
import { parseLogSettings } from '#src/telemetry/logs/settings.ts';
import { validateMetricsSettings } from '#src/telemetry/settings-object.ts';
import { listVolumeRecords } from '#src/volumes/records/records.ts';
import { createRevokedCertificateGuard, type RevokedCertificateGuard } from './credentials/access-guard.ts';
import { createSideChannel, type SideChannel } from './faults/side-channel.ts';
import type { NodeIdentity } from './membership/bootstrap.ts';
import { createNodeCertificates, type NodeCertificates } from './credentials/certificates.ts';
import type { NodeConfig } from './settings/config.ts';
import { routingWriteWarnings } from '#src/network/ingress/migration/write-warnings.ts';
import { cordonWarnings } from './storage/cordon-warnings.ts';
import type { PreparedNetwork } from './membership/links.ts';
import { sharedApiAddressOf } from './network/moving-addresses.ts';
import type { NodeOptions } from './options.ts';
import { createClusterKeySync } from './credentials/own-key.ts';
import type { KontikiNodeStatus } from '#src/health/status.ts';
import { watchCompromises } from '#src/cluster/compromise.ts';

/** The context that exists before a node's components are created. */
export interface NodeBootContext extends PreparedNetwork {
  options: NodeOptions;
  own: NodeIdentity;
  wire: Wire;
  replica: Replica;
  meter: ReplicaLatencyMeter;
  /** The record of this start of the node. */
  begun: NodeStartHistory & { run: string };
  /** The kind of network that the runtime gives to Pods. */
  podNetwork: RuntimeInfo['network'];
  status: () => KontikiNodeStatus;
  onFatal: (fault: KontikiError) => void;
}

/**
 * What a registry needs from its server besides the store, to serve requests that involve other nodes and aggregated
 * API servers.
 */
export type RegistryServerDependencies = Required<Pick<RegistryPorts, 'measureNode' | 'frontProxy'>>;

/** The context that all components of a server share. */
export interface ServerContext extends NodeBootContext {
  records: ClusterRecords;
  registry: Registry;
  registryLinks: RegistryServerDependencies;
  /** Encryption of stored Secrets. */
  sealing: EncryptionAtRest;
  clientOf: (user: string, ...groups: string[]) => Client;
  nodeClient: Client;
  cache: ServerCache;
  metrics: Metrics;
  /** The peer links, addressed by node name instead of member name. */
  peers: Peers;
  /** Like `peers`, but its requests get past injected faults. */
  sideChannel: SideChannel;
  certificates: NodeCertificates;
  /** The guard that makes this node's HTTP servers reject revoked certificates. */
  access: RevokedCertificateGuard;
}

export function createServerContext<B extends NodeBootContext>(beginning: B): B & ServerContext {
  const { options, own, wire, replica } = beginning;
  const { ports, config } = options;
  const { clock, random, log } = ports;
  const { identity, keys } = own;
  const records = createClusterRecords({ proposer: replica.writes, reader: replica.reads, clock });
  const peers = byNodeNames(
    wire,
    (node) => agentPeerNameOf(records, node) ?? findCurrentMember(replica.members.status(), node) ?? node,
  );
  const sideChannel = createSideChannel({
    ports,
    peers,
    clusterId: identity.clusterId,
    members: () => replica.members.status(),
  });
  const sealing = createEncryptionAtRest({
    clock,
    random,
    log,
    crypto: ports.crypto,
    clusterKeys: (view) => allClusterKeys(keyringForStoreState(keys, view)).map(decodeHexOrZeros),
    proposer: replica.writes,
    reader: replica.reads,
    isNew: own.newCluster !== undefined,
    commandVersion: () => replica.store.commandVersion,
    appliedIndex: () => replica.store.appliedIndex,
    forgetHistory: (revision) => replica.state.forgetHistory(revision),
  });
  const access = createRevokedCertificateGuard({
    http: ports.http,
    clock,
    log,
    access: records.clientCertificates,
    isSignedOut: (person) => isTokenRevoked(replica.reads.local(), person),
  });
  const certificates = createNodeCertificates({
    ...beginning,
    ports,
    config,
    records,
    otherNames: () => otherNames(config, own.identity, replica.store),
    followOwnKey: createClusterKeySync({ keys, reader: replica.reads, membership: replica.members, wire, log }),
    onLook: () => access.enforce(),
  });
  const isCompromised = watchCompromises(keys);
  certificates.onRenewal(({ peer, serving, trust }) => {
    wire.renew({ ...peer, authorityPem: trust.peer });
    access.renew({ ...serving, clientAuthorityPem: trust.client });
    if (!isCompromised()) return;
    wire.reconnect();
    sideChannel.closeLinks?.();
    access.cutAll();
  });
  const registryLinks: RegistryServerDependencies = {
    measureNode: createNodeMeasure({ peers, clock, log: log.scope('node') }),
    frontProxy: () => certificates.frontProxy(),
  };
  const registry = createServerRegistry({ ports, config, identity, keys, records, sealing, links: registryLinks });
  const clientOf = (user: string, ...groups: string[]): Client => {
    const client = registry.clientFor({ user, groups: [...groups, 'system:authenticated'] });
    return options.steps?.client(client) ?? client;
  };
  // The node client is in system:masters, because node restrictions would protect nothing inside a server, which holds
  // the complete state.
  const nodeClient = clientOf(`system:node:${config.name}`, 'system:nodes', 'system:masters');
  const cache = createServerCache({ client: clientOf('system:apiserver', 'system:masters'), clock, random, log });
  const made = {
    records,
    registry,
    registryLinks,
    sealing,
    clientOf,
    nodeClient,
    cache,
    metrics: createMetrics(),
    peers,
    sideChannel,
  };
  return { ...beginning, ...made, certificates, access };
}

/** Creates the registry of a server, or of one of its helper processes. */
export function createServerRegistry({
  ports,
  config,
  identity,
  keys,
  records,
  sealing,
  links,
}: {
  ports: Pick<Ports, 'clock' | 'random' | 'log' | 'crypto' | 'http' | 'jwtVerifier'>;
  config: Pick<NodeConfig, 'access' | 'network' | 'podSecurity' | 'times'>;
  identity: Pick<StoredNodeIdentity, 'clusterId' | 'ranges'>;
  keys: NodeKeys;
  records: Pick<ClusterRecords, 'sealedTrust' | 'clientCertificates'>;
  sealing: Pick<EncryptionAtRest, 'proposer' | 'reader'>;
  /**
   * The server's links. Undefined only in a helper process that forwards to its server every request that needs them.
   */
  links: RegistryServerDependencies | undefined;
}): Registry {
  const { clock, random, log, crypto, http, jwtVerifier } = ports;
  return createRegistry({
    ...links,
    clock,
    random,
    log,
    http,
    jwtVerifier,
    proposer: sealing.proposer,
    reader: sealing.reader,
    tokens: createServiceAccountKeys({ crypto, keys, records }),
    isFederated: (view) => isFederated(view, identity.clusterId),
    podCidrOf(view, node) {
      const record = getClusterRecord<NodeRecord>(view, NODE_RECORD_KEY_PREFIX + node);
      return record && podCidrOf(identity.ranges.pods, record.podIndex);
    },
    storeLimit: clusterStoreQuotaOf,
    settingsChecks: CLUSTER_SETTINGS_VALIDATORS,
    routingWarnings: routingWriteWarnings,
    cordonWarnings: (view, node, objects) => cordonWarnings(node, { ...objects, records: listVolumeRecords(view) }),
    config: {
      serviceCidr: identity.ranges.services,
      secondServiceCidr: config.network.ipv6?.services ?? '',
      externalAuth: config.access ?? {},
      ...(config.podSecurity === undefined ? {} : { podSecurity: config.podSecurity }),
      evictionTolerationSeconds: Math.round(config.times.podEvictionMs / 1000),
    },
  });
}

const readYaml = (text: string): unknown => parseYamlBody(new TextEncoder().encode(text)).value ?? {};

/**
 * The validators that run when cluster settings are written. Readers validate the settings again, because an earlier
 * release may have stored them.
 */
export const CLUSTER_SETTINGS_VALIDATORS: SettingsValidators = {
  telemetry: { 'telemetry.yaml': (text) => validateMetricsSettings(readYaml(text)), 'logs.yaml': parseLogSettings },
  backups: { 'backups.yaml': (text) => checkBackupSettings(readYaml(text)) },
  [CLUSTER_SETTINGS_SECTIONS.certificates.name](data) {
    const settings = parseAcmeSettings(data);
    if ('problem' in settings) throw new Error(settings.problem);
  },
  [CLUSTER_SETTINGS_SECTIONS.helmRepositories.name]: (data) => parseChartRepositories(data),
};

/** Returns the peer name of the agent that runs the given node; undefined if the node is a server. */
export const agentPeerNameOf = (records: ClusterRecords, node: string): string | undefined =>
  records.localAgent(node)?.member;

/** Wraps the wire for components that address peers by node name instead of Raft member name. */
function byNodeNames(wire: Wire, memberOf: (node: string) => string): Peers {
  return {
    ...wire,
    request: (node, method, payload, how) => wire.request(memberOf(node), method, payload, how),
    openStream: (node, method, header) => wire.openStream(memberOf(node), method, header),
  };
}

/**
 * Returns the extra names and addresses for a server's certificate: the shared API address, the setting `api.names`,
 * and the addresses of agents, which forward connections without decrypting them.
 */
function otherNames(config: NodeConfig, identity: StoredNodeIdentity, store: StoreView): string[] {
  const address = sharedApiAddressOf(config, identity);
  const agents = [...listNodeRecords(store).values()].flatMap(({ role, left, apiAddress = '' }) =>
    role === 'agent' && left !== true && apiAddress !== '' ? [apiAddress.slice(0, apiAddress.lastIndexOf(':'))] : [],
  );
  return [...(address === undefined ? [] : [address.ip]), ...(config.api.names ?? []), ...agents];
}

/** How long a node's response, or its failure to respond, is cached. */
const REMEMBERED_MS = 2_000;
/** The response timeout. A node needs a second for its first response, and its container engine may be slow. */
const ANSWER_TIMEOUT_MS = 5_000;

/**
 * Returns a function that fetches a node's resource usage over the peer links. Results are cached briefly, since many
 * clients may ask at once.
 */
function createNodeMeasure({ peers, clock, log }: { peers: Peers; clock: Clock; log: Log }): FetchNodeUsage {
  const asked = new BoundedCache<string, { untilMs: number; answer: Promise<NodeUsageReport | undefined> }>({
    bytesMax: 64 * MIB,
    idle: { clock, ms: ANSWER_TIMEOUT_MS },
  });

  async function requestUsage(node: string): Promise<NodeUsageReport | undefined> {
    try {
      return validateNodeUsageReport(await peers.request(node, 'kubelet.usage', {}, { timeoutMs: ANSWER_TIMEOUT_MS }));
    } catch (error) {
      log.debug('failed to get the resource usage of a node', { node, error: errorMessageOf(error) });
      return undefined;
    }
  }

  return async (node) => {
    const known = asked.get(node);
    if (known !== undefined && clock.monotonicMs() < known.untilMs) return await known.answer;
    const entry = { untilMs: Infinity, answer: requestUsage(node) };
    asked.set(node, entry);
    const answer = await entry.answer;
    entry.untilMs = clock.monotonicMs() + REMEMBERED_MS;
    asked.set(node, entry, answer);
    return answer;
  };
}
