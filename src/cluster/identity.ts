/**
 * Reads and writes the identity and the keys of a data directory.
 *
 *   identity.json   cluster, node, incarnation of the directory
 *   pki.json        this node's certificates and keys, and the key that decrypts the trust roots
 *   admin.json      on the first node, or one that was restored: the credentials for a kubeconfig
 *   kubeconfig      for kubectl, on every node
 *   join-token      on the first node: the token for other nodes
 */
import type { Disk } from '#src/base/ports/disk.ts';
import { KontikiError } from '#src/base/errors.ts';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import type { LeafCertificate, PublicTrustBundle } from './pki.ts';

export interface StoredNodeIdentity {
  version: 1;
  clusterId: string;
  nodeName: string;
  /** The Raft member name, if it differs from the node name because that name was used before (record-data.ts). */
  member?: string;
  /**
   * Set for an agent, which holds only the objects that concern its Pods. Absent for a server, which holds the whole
   * state.
   */
  role?: 'agent';
  /**
   * A random id that is generated with the data directory, and distinguishes it from a later directory of the same
   * node.
   */
  incarnation: string;
  /**
   * On agents: the id of the cluster that replaced `clusterId` after a recovery or a restore, and to which this node
   * now belongs. This machine's containers and packet rules keep the original id.
   */
  heir?: string;
  createdAtMs: number;
  podCidr: string;
  ranges: { pods: string; services: string };
  /** The peers' addresses by name, as known when this file was written. A restarted node contacts the cluster there. */
  peers: Record<string, string>;
  /**
   * The address at which clients reach the API regardless of which servers are up, as reported when this node joined.
   * Absent if there is none.
   */
  clientAddress?: string;
  /** The sites' address, as the server that admitted this node had it. */
  siteAddress?: string;
  /** On agents: the API address (HOST:PORT) of each server, keyed by member name. */
  apis?: Record<string, string>;
}

/** Returns the name that this directory's node uses in Raft and on peer links. */
export const memberNameOf = ({ member, nodeName }: Pick<StoredNodeIdentity, 'member' | 'nodeName'>): string =>
  member ?? nodeName;

/**
 * A node's certificates and keys, including those that decrypt the private keys in the store (own-key.ts). The running
 * node updates this object in place (node/credentials/certificates.ts), so read its fields when they are needed.
 */
export interface NodeKeys extends ClusterKeyring {
  peer: LeafCertificate;
  /** The API serving certificate. Empty on agents, which forward connections to a server. */
  serving: LeafCertificate;
  trust: PublicTrustBundle;
  /**
   * The trust roots' encrypted private keys, in hex, as last seen in the store. They let a node whose certificate has
   * expired issue a new one before it contacts any other node. Absent in directories of earlier releases until their
   * first start with this release.
   */
  sealedTrust?: string;
}

const IDENTITY = 'identity.json';
/** The file in the first node's data directory that holds the join token for other nodes. */
export const JOIN_TOKEN_FILE = 'join-token';
/** The file with the number of process starts, and one line for each of the most recent starts. */
const BOOTS = 'boots';
/** A file that exists while a recovery or a restore rewrites the directory. */
const REBUILDING = 'rebuilding';
/**
 * The marker file that exists if the cluster has rejected this directory as a copy of another. It contains the reason.
 */
const COPY = 'copy';
/**
 * The file that exists while an agent becomes a server (`kontiki role`). It contains the incarnation that the node had
 * as an agent.
 */
export const FORMER_INCARNATION_FILE = 'former';
/** The length to which a run id is shortened. */
const RUN_LENGTH = 13;
/** The number of recent starts that are recorded. Every hello message to a peer contains them. */
export const NODE_START_HISTORY_MAX = 256;
const KEYS = 'pki.json';
const FILE_BYTES_MAX = 1024 * 1024;
/**
 * The advice for a node that must rejoin. It never says to remove the data directory, which may be the last copy of the
 * data.
 */
const REJOIN_ADVICE =
  "while other nodes have a leader, end its membership (kontiki member remove) and let it rejoin ('kontiki join --anew' keeps its volumes)";

export async function readDiskTextFile(disk: Disk, path: string): Promise<string | undefined> {
  if (!(await disk.exists(path))) return undefined;
  const file = await disk.open(path);
  try {
    return new TextDecoder().decode(await file.read(0, FILE_BYTES_MAX));
  } finally {
    await file.close();
  }
}

/** An alias under the name that earlier releases export. */
export { writeFileAtomic as writeText };

function parse<T>(path: string, text: string): T {
  try {
    return JSON.parse(text) as T;
  } catch (error) {
    throw new KontikiError(
      'CLUSTER_IDENTITY_BROKEN',
      `${path} in the data directory is not valid JSON; restore it from a copy of the directory, or, ${REJOIN_ADVICE}`,
      'never',
      error,
    );
  }
}

/**
 * Reads the node's identity and keys, or returns undefined if the directory is empty.
 * @throws CLUSTER_FOREIGN_DIRECTORY, CLUSTER_IDENTITY_BROKEN.
 */
export async function readNodeIdentity(
  disk: Disk,
  nodeName: string,
): Promise<{ identity: StoredNodeIdentity; keys: NodeKeys } | undefined> {
  const text = await readDiskTextFile(disk, IDENTITY);
  if (text === undefined) return undefined;
  const identity = parse<StoredNodeIdentity>(IDENTITY, text);
  if (identity.nodeName !== nodeName) {
    throw new KontikiError(
      'CLUSTER_FOREIGN_DIRECTORY',
      `the data directory belongs to node '${identity.nodeName}' of cluster ${identity.clusterId}, and this node is '${nodeName}'; name another directory, or set name: ${identity.nodeName}`,
      'never',
    );
  }
  const keys = await readDiskTextFile(disk, KEYS);
  if (keys === undefined) {
    throw new KontikiError(
      'CLUSTER_IDENTITY_BROKEN',
      `${KEYS} is missing in the data directory; restore it from a copy of the directory, or, ${REJOIN_ADVICE}`,
      'never',
    );
  }
  return { identity, keys: parse<NodeKeys>(KEYS, keys) };
}

export async function writeNodeKeys(disk: Disk, keys: NodeKeys): Promise<void> {
  await writeFileAtomic(disk, KEYS, `${JSON.stringify(keys)}\n`);
}

/** Writes the keys first, because an identity without keys would be a broken node. */
export async function writeNodeIdentity(disk: Disk, identity: StoredNodeIdentity, keys: NodeKeys): Promise<void> {
  await writeNodeKeys(disk, keys);
  await writeFileAtomic(disk, IDENTITY, `${JSON.stringify(identity, null, 2)}\n`);
}

/** One process start on a data directory: its sequence number, and the starts before it. */
export interface NodeStartHistory {
  boots: number;
  /** The short run ids of the most recent starts, oldest first and ending with this start. */
  runs: string[];
}

/** Shortens a run id to a prefix that is long enough to distinguish runs. */
export const shortRunId = (run: string): string => run.slice(0, RUN_LENGTH);

/**
 * Durably counts a process start and records its run id, before the node contacts any other node. This lets the cluster
 * detect an old copy of the directory, which has a lower count. After enough starts such a copy's count catches up, but
 * it still lacks the run ids that the cluster has seen since.
 */
export async function recordNodeStart(disk: Disk, run: string): Promise<NodeStartHistory> {
  const text = await readDiskTextFile(disk, BOOTS);
  const [count, ...runs] = (text ?? '0').trim().split(/\s+/);
  const before = Number(count);
  if (!Number.isSafeInteger(before) || before < 0) {
    throw new KontikiError(
      'CLUSTER_IDENTITY_BROKEN',
      `${BOOTS} in the data directory holds ${JSON.stringify(text)} and not a number of starts; ${REJOIN_ADVICE}; otherwise 'kontiki recover DIR' creates a new cluster from its data`,
      'never',
    );
  }
  const start = { boots: before + 1, runs: [...runs, shortRunId(run)].slice(-NODE_START_HISTORY_MAX) };
  await writeFileAtomic(disk, BOOTS, `${start.boots}\n${start.runs.join('\n')}\n`);
  return start;
}

/**
 * Returns true if this process start is the start that the cluster last saw, or a later start of the same data
 * directory.
 */
export function isSameOrLaterNodeStart(
  start: NodeStartHistory,
  seen: { boots: number; run: string | undefined },
): boolean {
  if (start.boots < seen.boots) return false;
  const then = start.runs.at(seen.boots - start.boots - 1);
  // If the start that the cluster saw is older than all recorded run ids, only the counts can be compared.
  if (seen.run === undefined || start.boots - seen.boots >= start.runs.length) return start.boots > seen.boots;
  return then === shortRunId(seen.run);
}

/**
 * Marks the data directory as a copy, so that it never starts again. Another process with the same node name was active
 * at the same time, and this directory lacks that process's votes and acknowledged entries.
 */
export async function markDirectoryAsCopy(disk: Disk, why: string): Promise<void> {
  await writeFileAtomic(disk, COPY, `${why}\n`);
}

/** Marks the directory as incomplete until `endDataDirectoryRebuild`. */
export async function beginDataDirectoryRebuild(disk: Disk): Promise<void> {
  await writeFileAtomic(disk, REBUILDING, 'a new life of the cluster is being written here\n');
}

export async function endDataDirectoryRebuild(disk: Disk): Promise<void> {
  for (const name of [BOOTS, COPY, REBUILDING]) await disk.remove(name);
  await disk.syncDirectory('');
}

/**
 * Rejects a directory that is marked as a copy or as partly rebuilt, which neither a node nor a command may use.
 * @throws CLUSTER_COPY, CLUSTER_IDENTITY_BROKEN.
 */
export async function checkDirectoryUsable(disk: Disk): Promise<void> {
  if (await disk.exists(REBUILDING)) {
    throw new KontikiError(
      'CLUSTER_IDENTITY_BROKEN',
      "a recovery or restore of this data directory was interrupted; repeat it from the copy that was made before it ('.before-recover-'), or from the backup in an empty directory",
      'never',
    );
  }
  const why = await readDiskTextFile(disk, COPY);
  if (why === undefined) return;
  throw new KontikiError(
    'CLUSTER_COPY',
    `this data directory is a copy of one that was in use: ${why.trim()}; remove it, and join under another name where a node is wanted here`,
    'never',
  );
}

/** A server's cluster keys, in hex. They encrypt the private keys in the store. */
export interface ClusterKeyring {
  /** The key that currently encrypts, as far as this server knows; '' on agents. */
  clusterKey: string;
  /** The next key during a rotation, which encrypts nothing yet. Absent if no rotation is in progress. */
  nextClusterKey?: string;
  /** Earlier keys, newest first, which decrypt older logs and backups. Absent if there are none. */
  formerClusterKeys?: string[];
}
