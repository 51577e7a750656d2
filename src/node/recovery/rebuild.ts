/**
 * Builds a data directory from a store, as the last step of `kontiki snapshot restore` and `kontiki recover`. The
 * result is a new cluster with one voter. The cluster id is new, so that nodes of the old cluster are rejected and
 * cannot return with their majority (docs/developers/raft-traps.md A3.27). The revision jumps far ahead, so that no
 * client mistakes new state for old. The trust roots are kept, so kubeconfigs and Pods' tokens keep working.
 */
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import {
  beginDataDirectoryRebuild,
  endDataDirectoryRebuild,
  writeNodeIdentity,
  type StoredNodeIdentity,
  type NodeKeys,
} from '#src/cluster/identity.ts';
import {
  decryptTrustWithKey,
  issuePeerCertificate,
  issueServingCertificate,
  toPublicTrustBundle,
} from '#src/cluster/pki.ts';
import {
  CLUSTER_RECORD_KEY,
  getClusterRecord,
  listNodeRecords,
  putClusterRecord,
  putJoinTokenHash,
  TRUST_RECORD_KEY,
  type ClusterRecord,
  type NodeRecord,
} from '#src/cluster/record-data.ts';
import { issueClusterAccessCredentials, podCidrOf, servingCertificateNames } from '#src/cluster/cluster.ts';
import { decodeHexOrZeros } from '#src/cluster/join.ts';
import { readClusterKeyRecord } from '#src/cluster/own-key.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { encodeConfiguration } from '#src/consensus/raft/configuration.ts';
import type { RaftConfiguration } from '#src/consensus/raft/types.ts';
import { KontikiError } from '#src/base/errors.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { CLUSTER_KEY_STORE_KEY, type StoreOperation } from '#src/base/store/command.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { openWal } from '#src/consensus/wal/wal.ts';
import { writeClusterAccessCredentials } from '../membership/bootstrap.ts';
import { CONSENSUS_DIRECTORY } from '../settings/config.ts';

export { CONSENSUS_DIRECTORY };

/** The ports that a rebuild needs. */
export type DataDirectoryRebuildPorts = Pick<Ports, 'disk' | 'log' | 'random' | 'crypto' | 'clock'>;

export interface DataDirectoryRebuildOptions {
  ports: DataDirectoryRebuildPorts;
  store: KeyValueStore;
  nodeName: string;
  /** host:port where peers reach the node. */
  peerAddress: string;
  addresses: { dnsNames: string[]; ipAddresses: string[] };
  /** The cluster key in hex, which decrypts the trust roots in the store. */
  clusterKey: string;
  /** host:port of the node's API, for a kubeconfig, where that is known. */
  apiAddress?: string;
  /** The first Raft term of the new cluster, higher than any term of the old one. */
  term: number;
  /**
   * The revision up to which the history is certainly the same as in the old cluster. By default none of it is assumed
   * to be.
   */
  knownRevision?: number;
}

/**
 * Writes the new data directory, which must be empty except for the files that are replaced.
 * @throws REBUILD_NO_CLUSTER, SEAL_BROKEN, and those of the disk.
 */
export async function rebuildDataDirectory(options: DataDirectoryRebuildOptions): Promise<StoredNodeIdentity> {
  const { ports, store, nodeName, peerAddress } = options;
  const cluster = getClusterRecord<ClusterRecord>(store, CLUSTER_RECORD_KEY);
  const sealed = getClusterRecord<{ sealed: string }>(store, TRUST_RECORD_KEY);
  if (cluster === undefined || sealed === undefined)
    throw new KontikiError(
      'REBUILD_NO_CLUSTER',
      'the state holds no cluster: it was taken before the cluster had finished bootstrapping',
      'never',
    );
  const trust = await decryptTrustWithKey(
    ports.crypto,
    decodeHexOrZeros(options.clusterKey),
    decodeHexOrZeros(sealed.sealed),
  );
  const known = getClusterRecord<NodeRecord>(store, `/kontiki/nodes/${nodeName}`);
  // The Pod ranges of the other nodes stay reserved: their Node objects name them, and nodes with the same names may
  // rejoin.
  const record: NodeRecord = {
    incarnation: ports.random.uuid(),
    peerAddress,
    podIndex: known?.podIndex ?? freePodIndex(store),
    boots: 0,
  };
  const clusterId = ports.random.uuid();
  const {
    tokenHash,
    record: accessRecord,
    ...access
  } = await issueClusterAccessCredentials(ports.crypto, ports.random, trust, {
    madeMs: ports.clock.wallMs(),
    node: nodeName,
  });
  applyWithoutConsensus(store, options.term, [
    { type: 'deleteRange', from: '/kontiki/nodes/', to: '/kontiki/nodes0', limit: RECORDS_MAX },
    { type: 'deleteRange', from: '/kontiki/held/', to: '/kontiki/held0', limit: RECORDS_MAX },
    putClusterRecord(CLUSTER_RECORD_KEY, {
      clusterId,
      ranges: cluster.ranges,
      former: [cluster.clusterId, ...(cluster.former ?? [])].slice(0, FORMER_MAX),
    }),
    ...awaitedAgents(store, nodeName),
    putClusterRecord(`/kontiki/nodes/${nodeName}`, record),
    { type: 'deleteRange', from: '/kontiki/certificates/', to: '/kontiki/certificates0', limit: RECORDS_MAX },
    ...settledOwnKey(store),
    putJoinTokenHash(tokenHash),
    accessRecord,
    putClusterRecord(`/kontiki/podcidr/${record.podIndex}`, { node: nodeName }),
  ]);
  const podCidr = podCidrOf(cluster.ranges.pods, record.podIndex);
  const [peer, serving] = await Promise.all([
    issuePeerCertificate(ports.crypto, trust, nodeName),
    issueServingCertificate(
      ports.crypto,
      trust,
      nodeName,
      servingCertificateNames(options.addresses, cluster.ranges.services, podCidr),
    ),
  ]);
  const identity: StoredNodeIdentity = {
    version: 1,
    clusterId,
    nodeName,
    incarnation: record.incarnation,
    createdAtMs: ports.clock.wallMs(),
    podCidr,
    ranges: cluster.ranges,
    peers: { [nodeName]: peerAddress },
  };
  await beginDataDirectoryRebuild(ports.disk);
  await writeLog(ports, {
    store,
    clusterId,
    nodeName,
    peerAddress,
    term: options.term,
    knownRevision: options.knownRevision ?? 0,
  });
  const { clusterKey } = options;
  const keys: NodeKeys = { peer, serving, trust: toPublicTrustBundle(trust), clusterKey, sealedTrust: sealed.sealed };
  await writeNodeIdentity(ports.disk, identity, keys);
  await writeClusterAccessCredentials(ports.disk, access, options.apiAddress);
  await endDataDirectoryRebuild(ports.disk);
  return identity;
}

/** Cancels a pending cluster key rotation, because only the old cluster's servers have the next key. */
function settledOwnKey(store: KeyValueStore): StoreOperation[] {
  const { id, madeMs, next } = readClusterKeyRecord(store) ?? {};
  if (next === undefined) return [];
  return [
    id === undefined
      ? { type: 'delete', key: CLUSTER_KEY_STORE_KEY }
      : putClusterRecord(CLUSTER_KEY_STORE_KEY, { id, madeMs }),
  ];
}

/**
 * Marks the agents as expected to return. They hold no Raft state, so they rejoin by themselves, each with its name and
 * Pod range (../agent/servers.ts).
 */
const awaitedAgents = (store: KeyValueStore, self: string): StoreOperation[] =>
  [...listNodeRecords(store)]
    .filter(([name, { role, left }]) => role === 'agent' && left !== true && name !== self)
    .map(([name, record]) => {
      const { revision: _, ...known } = record as NodeRecord & { revision?: number };
      return putClusterRecord(`/kontiki/nodes/${name}`, { ...known, isAwaited: true });
    });

/** The maximum number of former clusters to remember, for agents that have not yet learned of a restore. */
const FORMER_MAX = 16;
/** The maximum number of node records removed at once; a cluster has far fewer. */
const RECORDS_MAX = 100_000;

function freePodIndex(store: KeyValueStore): number {
  const { items } = store.range({ from: '/kontiki/podcidr/', to: '/kontiki/podcidr0', ...UNLIMITED_RANGE_READ });
  const taken = new Set(items.map(({ key }) => Number(key.slice('/kontiki/podcidr/'.length))));
  let index = 0;
  while (taken.has(index)) index += 1;
  return index;
}

/** Applies operations without consensus, since no other node has this store. Each call needs its own session. */
export function applyWithoutConsensus(
  store: KeyValueStore,
  term: number,
  operations: StoreOperation[],
  session = 'rebuild',
): void {
  const commands = [
    encodeStoreCommand({ version: 1, type: 'openSession', session }),
    encodeStoreCommand({
      version: 1,
      type: 'batch',
      items: [{ session, sequence: 1, transactions: [{ conditions: [], operations }] }],
    }),
  ];
  for (const data of commands) store.apply({ index: store.appliedIndex + 1, term, data });
}

async function writeLog(
  { disk, log }: DataDirectoryRebuildPorts,
  what: {
    store: KeyValueStore;
    clusterId: string;
    nodeName: string;
    peerAddress: string;
    term: number;
    knownRevision: number;
  },
): Promise<void> {
  const { store, clusterId, nodeName, peerAddress, term } = what;
  const configuration: RaftConfiguration = {
    voters: [nodeName],
    votersOutgoing: [],
    learners: [],
    addresses: { [nodeName]: peerAddress },
    reason: 'created a new cluster from the recovered state',
  };
  const { wal } = await openWal({ disk, log, directory: CONSENSUS_DIRECTORY, clusterId, nodeId: nodeName });
  const index = store.appliedIndex + 1;
  const capture = store.snapshotAfterJump({ known: what.knownRevision });
  await wal.saveSnapshot({ index, term, configuration, configurationIndex: index }, capture.chunks());
  await wal.append({
    hardState: { currentTerm: term, votedFor: undefined, commitIndex: index + 1 },
    entries: [{ index: index + 1, term, type: 'configuration', data: encodeConfiguration(configuration) }],
  });
  await wal.close();
}
