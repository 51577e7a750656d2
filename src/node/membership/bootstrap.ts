/** Gives a node its identity: from its data directory, from the bootstrap of a new cluster, or by joining one. */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import { choosePodAndServiceRanges, hostRoutesShadowedBy } from '#src/cluster/address-ranges.ts';
import { bootstrapCluster, type ClusterAccessCredentials, type NewCluster } from '#src/cluster/cluster.ts';
import {
  FORMER_INCARNATION_FILE,
  JOIN_TOKEN_FILE,
  memberNameOf,
  type NodeKeys,
  readDiskTextFile,
  readNodeIdentity,
  type StoredNodeIdentity,
  writeNodeIdentity,
} from '#src/cluster/identity.ts';
import { joinCluster } from '#src/cluster/join.ts';
import { formatKubeconfigText } from '#src/cluster/kubeconfig.ts';
import { removeWal } from '#src/consensus/wal/repair.ts';
import { apiHostOf, CONSENSUS_DIRECTORY, type NodeConfig } from '../settings/config.ts';
import { AWAITS_JOIN_FILE, MAY_BOOTSTRAP_FILE, requireBootstrapAllowed } from './founding.ts';
import {
  addressRangeConflicts,
  addressRangeSettingMistakes,
  type ClusterAddressRanges,
} from '../settings/range-conflicts.ts';

const RANGE_CONFLICT: ProblemKind = {
  part: 'address-ranges',
  effect: 'Pods and hosts in the overlap cannot reach each other.',
  remedy: 'Only a new cluster can have other ranges.',
  afterMs: 0,
};

export interface NodeIdentity {
  identity: StoredNodeIdentity;
  keys: NodeKeys;
  /** The new cluster's initial data. Set only on the first node, during its first run. */
  newCluster: NewCluster | undefined;
}

const JOIN_ATTEMPTS_MAX = 60;
const JOIN_RETRY_MS = 250;
/**
 * The file with the incarnation under which this data directory requests to join. It is kept until the node first
 * participates; until then the node has acknowledged nothing, and the cluster may have removed it
 * (cluster/operations.ts).
 */
const JOINING = 'joining';

interface BootstrapOptions {
  ports: Ports;
  config: NodeConfig;
  mode: 'routed' | 'loopback';
  routes: string[];
  /** Whether the node runs as the machine's installed service. */
  isInstalled?: boolean | undefined;
}

/**
 * Loads the node's identity, or creates it by bootstrapping or joining a cluster.
 * @throws CONFIG_INVALID, CLUSTER_EMPTY_DIRECTORY, CLUSTER_FOREIGN_DIRECTORY, CLUSTER_TOKEN, CLUSTER_JOIN_REFUSED, HTTP_*.
 */
export async function bootstrapOrJoin(options: BootstrapOptions): Promise<NodeIdentity> {
  const { ports, config } = options;
  const known = await readNodeIdentity(ports.disk, config.name);
  if (known !== undefined) requireSameRole(config, known.identity);
  else if (config.role === 'agent' && !config.join) throw lonelyAgent();
  if (!known && !config.join) return await bootstrap(options);
  if (known && config.join && (await ports.disk.exists(JOINING))) return await joinAgain(options, config.join, known);
  const own = known
    ? { ...known, newCluster: await unfinishedBootstrap(options, known) }
    : await join(options, config.join!);
  const { wrong, doubtful } = addressRangeConflicts(own.identity.ranges, await subnetsOf(ports));
  if (wrong.length > 0) ports.log.problems.failed(RANGE_CONFLICT, wrong.join('; '));
  for (const conflict of [...wrong, ...doubtful])
    ports.log.warn(
      `ignoring the configured address ranges, which cannot change after a cluster is created: ${conflict}`,
    );
  return own;
}

/**
 * Rejects a configured role that differs from the stored role: a server must keep its Raft log, and an agent has no key
 * for that log.
 * @throws CONFIG_INVALID.
 */
function requireSameRole({ role }: NodeConfig, { role: was }: StoredNodeIdentity): void {
  if (was === role) return;
  const change = `'kontiki role ${role ?? 'server'}' on this machine changes it`;
  throw new KontikiError(
    'CONFIG_INVALID',
    `setting 'role' is '${role ?? 'server'}', and this directory belongs to ${was === 'agent' ? 'an agent' : 'a server'}; ${change}`,
    'never',
  );
}

const lonelyAgent = (): KontikiError =>
  new KontikiError(
    'CONFIG_INVALID',
    "setting 'join' is missing; an agent must join a cluster with running servers",
    'never',
  );

const subnetsOf = async ({ dataplane }: Ports): Promise<string[]> => (await dataplane.capabilities()).subnets ?? [];

export const apiCertificateNamesOf = (config: NodeConfig): { dnsNames: string[]; ipAddresses: string[] } => {
  const host = apiHostOf(config);
  const isIp = /^\d+\.\d+\.\d+\.\d+$/.test(host);
  return isIp ? { dnsNames: [], ipAddresses: [host] } : { dnsNames: [host], ipAddresses: [] };
};

/**
 * Returns the cluster's address ranges. Configured ranges are kept, and the others are chosen so that they do not
 * overlap them.
 */
function rangesFor(
  { pods, services }: NonNullable<NodeConfig['ranges']> = {},
  choose: (taken: string[]) => ClusterAddressRanges,
): ClusterAddressRanges {
  if (pods !== undefined && services !== undefined) return { pods, services };
  const chosen = choose([pods ?? [], services ?? []].flat());
  return { pods: pods ?? chosen.pods, services: services ?? chosen.services };
}

async function bootstrap({
  ports,
  config,
  mode,
  routes,
  isInstalled = false,
}: BootstrapOptions): Promise<NodeIdentity> {
  await requireBootstrapAllowed(ports.disk, isInstalled);
  const [mistake] = addressRangeSettingMistakes(config.ranges);
  if (mistake !== undefined) throw new KontikiError('CONFIG_INVALID', mistake.message, 'never');
  const subnets = await subnetsOf(ports);
  const ranges = rangesFor(config.ranges, (taken) =>
    // The search for free address ranges starts at a random position, so that two clusters on one host rarely choose
    // the same ranges.
    choosePodAndServiceRanges(mode, routes, ports.random.below(32), [...taken, ...subnets]),
  );
  const { wrong, doubtful } = addressRangeConflicts(ranges, subnets);
  if (wrong.length > 0) throw new KontikiError('CONFIG_INVALID', wrong.join('; '), 'never');
  for (const conflict of doubtful) ports.log.warn(conflict);
  const hidden = hostRoutesShadowedBy(ranges, routes).join();
  if (hidden !== '')
    ports.log.warn('the Pod or Service CIDR overlaps routes of this machine; hosts in the overlap are unreachable', {
      ...ranges,
      routes: hidden,
    });
  const newCluster = await bootstrapCluster({
    crypto: ports.crypto,
    random: ports.random,
    nowMs: ports.clock.wallMs(),
    nodeName: config.name,
    peerAddress: config.peer.advertise,
    addresses: apiCertificateNamesOf(config),
    ranges,
  });
  // The cluster's initial data is kept in a file until the store has it, so that a crash in between loses nothing.
  await writeFileAtomic(ports.disk, 'birth.json', `${JSON.stringify(encodeNewCluster(newCluster))}\n`);
  await writeNodeIdentity(ports.disk, newCluster.identity, newCluster.keys);
  ports.log.info('created a new cluster', {
    cluster: newCluster.identity.clusterId,
    pods: ranges.pods,
    services: ranges.services,
  });
  return { identity: newCluster.identity, keys: newCluster.keys, newCluster };
}

/**
 * Converts a new cluster's initial data to a JSON value. The values in the store's first transaction are themselves
 * JSON, so their bytes can be written as text.
 */
function encodeNewCluster(newCluster: NewCluster): unknown {
  const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
  const operations = newCluster.transaction.operations.map((operation) =>
    operation.type === 'put' ? { ...operation, head: text(operation.head), tail: text(operation.tail) } : operation,
  );
  return { ...newCluster, transaction: { ...newCluster.transaction, operations } };
}

function decodeNewCluster(value: unknown): NewCluster {
  const given = value as Omit<NewCluster, 'transaction'> & {
    transaction: {
      conditions: NewCluster['transaction']['conditions'];
      operations: { type: string; key: string; head: string; tail: string }[];
    };
  };
  const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
  const operations = given.transaction.operations.map(({ key, head, tail }) => ({
    type: 'put' as const,
    key,
    head: bytes(head),
    tail: bytes(tail),
  }));
  return { ...given, transaction: { conditions: given.transaction.conditions, operations } };
}

async function unfinishedBootstrap(
  { ports }: BootstrapOptions,
  known: { identity: StoredNodeIdentity },
): Promise<NewCluster | undefined> {
  if (!(await ports.disk.exists('birth.json'))) return undefined;
  const file = await ports.disk.open('birth.json');
  try {
    const newCluster = decodeNewCluster(JSON.parse(new TextDecoder().decode(await file.read(0, await file.size()))));
    return newCluster.identity.clusterId === known.identity.clusterId ? newCluster : undefined;
  } finally {
    await file.close();
  }
}

/**
 * Writes the join token and the administrator's credentials. A kubeconfig is written only if `server`, the host:port of
 * this node's API, is given.
 */
export async function writeClusterAccessCredentials(
  disk: Disk,
  { joinToken, admin }: ClusterAccessCredentials,
  server?: string,
): Promise<void> {
  if (server !== undefined)
    await writeFileAtomic(
      disk,
      'kubeconfig',
      formatKubeconfigText({ ...admin, defaultServer: `https://${server}`, nodes: [] }),
    );
  await writeFileAtomic(disk, JOIN_TOKEN_FILE, `${joinToken}\n`);
  await writeFileAtomic(disk, 'admin.json', `${JSON.stringify(admin)}\n`);
}

/**
 * Writes the files that the operator who started the cluster needs: the credentials for a kubeconfig, and the join
 * token.
 */
export async function finishBootstrap(
  ports: Pick<Ports, 'disk'>,
  newCluster: NewCluster,
  server: string,
): Promise<void> {
  await writeClusterAccessCredentials(ports.disk, newCluster, server);
  for (const name of [MAY_BOOTSTRAP_FILE, AWAITS_JOIN_FILE])
    if (await ports.disk.exists(name)) await ports.disk.remove(name);
  await ports.disk.remove('birth.json');
  await ports.disk.syncDirectory('');
}

/**
 * Returns the incarnation of this data directory. It is made durable before the cluster learns it, because a node that
 * is admitted and then killed before its identity is written must return as the same incarnation.
 */
async function incarnationOf(ports: Pick<Ports, 'disk' | 'random'>): Promise<string> {
  if (await ports.disk.exists(JOINING)) {
    const file = await ports.disk.open(JOINING);
    try {
      return new TextDecoder().decode(await file.read(0, await file.size())).trim();
    } finally {
      await file.close();
    }
  }
  const incarnation = ports.random.uuid();
  await writeFileAtomic(ports.disk, JOINING, `${incarnation}\n`);
  return incarnation;
}

/** Removes the file that marks a join in progress. This must happen before the replica sends its first message. */
export async function removeJoinRecord(disk: Disk): Promise<void> {
  if (!(await disk.exists(JOINING))) return;
  for (const name of [FORMER_INCARNATION_FILE, AWAITS_JOIN_FILE]) if (await disk.exists(name)) await disk.remove(name);
  await disk.remove(JOINING);
  await disk.syncDirectory('');
}

/**
 * Repeats the join for a node that was admitted but never participated. If the cluster is unreachable, the node
 * continues with the identity that it has.
 */
async function joinAgain(
  options: BootstrapOptions,
  at: { server: string; token: string },
  known: Pick<NodeIdentity, 'identity' | 'keys'>,
): Promise<NodeIdentity> {
  const { disk, log } = options.ports;
  try {
    const own = await join(options, at, 1);
    // If the cluster abandoned the first join in the meantime, the node is now a different member, and its existing log
    // belongs to the former member.
    if (memberNameOf(own.identity) !== memberNameOf(known.identity))
      await removeWal({ disk, directory: CONSENSUS_DIRECTORY });
    return own;
  } catch (error) {
    log.info('resuming an interrupted attempt to join the cluster', { error: errorMessageOf(error) });
    return { ...known, newCluster: undefined };
  }
}

async function join(
  { ports, config }: BootstrapOptions,
  at: { server: string; token: string },
  attemptsMax = JOIN_ATTEMPTS_MAX,
): Promise<NodeIdentity> {
  const incarnation = await incarnationOf(ports);
  const former = (await readDiskTextFile(ports.disk, FORMER_INCARNATION_FILE))?.trim();
  for (let attempt = 1; ; attempt += 1) {
    try {
      const answer = await joinCluster({
        http: ports.http,
        crypto: ports.crypto,
        clock: ports.clock,
        server: at.server,
        token: at.token,
        request: {
          nodeName: config.name,
          incarnation,
          peerAddress: config.peer.advertise,
          apiAddresses: apiCertificateNamesOf(config),
          ...(config.role === undefined ? {} : { role: config.role }),
          ...(former === undefined ? {} : { former }),
        },
      });
      if (answer.role !== config.role)
        throw new KontikiError(
          'CLUSTER_JOIN_REFUSED',
          'the servers run an older release without support for agents',
          'never',
        );
      const identity: StoredNodeIdentity = {
        version: 1,
        clusterId: answer.clusterId,
        nodeName: config.name,
        ...(answer.member === undefined || answer.member === config.name ? {} : { member: answer.member }),
        ...(answer.role === undefined ? {} : { role: answer.role }),
        incarnation,
        createdAtMs: ports.clock.wallMs(),
        podCidr: answer.podCidr,
        ...(answer.clientAddress === undefined ? {} : { clientAddress: answer.clientAddress }),
        ...(answer.siteAddress === undefined ? {} : { siteAddress: answer.siteAddress }),
        ranges: answer.ranges,
        peers: answer.peers,
      };
      await writeNodeIdentity(ports.disk, identity, answer.keys);
      return { identity, keys: answer.keys, newCluster: undefined };
    } catch (error) {
      const mayRetry = isKontikiError(error) && error.retry !== 'never' && attempt < attemptsMax;
      if (!mayRetry)
        throw new KontikiError(
          'CLUSTER_JOIN',
          `node '${config.name}' cannot join through ${at.server}: ${errorMessageOf(error)}`,
          'never',
          error,
        );
      // The first attempt is logged at info level; otherwise an operator who started the node by hand would see nothing
      // for minutes.
      ports.log[attempt === 1 ? 'info' : 'debug']('cannot join yet; retrying', {
        server: at.server,
        error: errorMessageOf(error),
      });
      await pause(ports.clock, JOIN_RETRY_MS);
    }
  }
}
