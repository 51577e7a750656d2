/**
 * Reads and writes the identity of a data directory, and its keys.
 *
 *   identity.json   cluster, node, incarnation of the directory
 *   pki.json        this node's certificates and keys, and the key to the sealed trust roots
 *   admin.json      on the first node, or one that was restored: the credentials for a kubeconfig
 *   kubeconfig      for kubectl, on every node
 *   join-token      on the first node: the token for other nodes
 */
import type { Disk } from '#src/base/ports/disk.ts';
import { Fault } from '#src/base/fault.ts';
import { writeWhole } from '#src/base/ports/whole-file.ts';
import type { Leaf, PublicTrust } from './pki.ts';

export interface Identity {
  version: 1;
  clusterId: string;
  nodeName: string;
  /** The member's name when it differs from the node's name, because that was used before (record-data.ts). */
  member?: string;
  /** The node holds only what concerns its Pods; absent: a server, which holds the whole state. */
  role?: 'agent';
  /** A random id that is made with the directory, and distinguishes it from a later directory of the same node. */
  incarnation: string;
  /**
   * On agents: the cluster that succeeds `clusterId` since a recovery or a restore, and to which this node belongs now. Containers and
   * packet rules of this machine keep the first id.
   */
  heir?: string;
  createdAtMs: number;
  podCidr: string;
  ranges: { pods: string; services: string };
  /** Addresses of peers by name, as known when this was written. A restarted node looks for the cluster there. */
  peers: Record<string, string>;
  /** Where clients find the API, whichever servers live, as the cluster reported when this node joined; absent: nowhere. */
  clientAddress?: string;
  /** On agents: HOST:PORT of the API of each server, by member. */
  apis?: Record<string, string>;
}

/** The name of this directory's node in consensus and on peer links. */
export const memberNameOf = ({ member, nodeName }: Pick<Identity, 'member' | 'nodeName'>): string => member ?? nodeName;

/**
 * The running node keeps them up to date in place (node/certificates.ts), so read them when they are needed. They include the keys to
 * the sealed private keys in the store (own-key.ts).
 */
export interface Keys extends OwnKeys {
  peer: Leaf;
  /** Of the API; empty on agents, which pass connections on. */
  serving: Leaf;
  trust: PublicTrust;
  /**
   * The sealed private keys, in hex, as the store had them last. With them a node whose certificate has expired makes another
   * before it talks to anybody. Absent in directories of earlier releases, until they have started once.
   */
  sealedTrust?: string;
}

const IDENTITY = 'identity.json';
/** The token for other nodes, in the directory of the first one. */
export const JOIN_TOKEN = 'join-token';
/** A file with the count of starts and a line for each of the newest. */
const BOOTS = 'boots';
/** A file that exists while a recovery or a restore rewrites the directory. */
const REBUILDING = 'rebuilding';
/** A file that exists only when the cluster has refused this directory as a copy; it contains the reason. */
const COPY = 'copy';
/** A file that exists while an agent becomes a server (`kontiki role`): the incarnation that it had as an agent. */
export const FORMER = 'former';
/** The number of characters that are kept of a run's id. */
const RUN_LENGTH = 13;
/** The number of starts that are noted. Every hello to a peer contains them. */
export const RUNS_MAX = 256;
const KEYS = 'pki.json';
const FILE_BYTES_MAX = 1024 * 1024;
/** The advice never says to remove the directory, because it may be the last copy of the data. */
const REJOIN_ADVICE =
  "while other nodes have a leader, end its membership (kontiki member remove) and let it rejoin ('kontiki join --anew' keeps its volumes)";

export async function readText(disk: Disk, path: string): Promise<string | undefined> {
  if (!(await disk.exists(path))) return undefined;
  const file = await disk.open(path);
  try {
    return new TextDecoder().decode(await file.read(0, FILE_BYTES_MAX));
  } finally {
    await file.close();
  }
}

/** The name in earlier releases. */
export { writeWhole as writeText };

function parse<T>(path: string, text: string): T {
  try {
    return JSON.parse(text) as T;
  } catch (error) {
    throw new Fault(
      'CLUSTER_IDENTITY_BROKEN',
      `${path} in the data directory is not valid JSON; restore it from a copy of the directory, or, ${REJOIN_ADVICE}`,
      'never',
      error,
    );
  }
}

/** The identity; undefined when the directory is empty. Faults: CLUSTER_FOREIGN_DIRECTORY, CLUSTER_IDENTITY_BROKEN. */
export async function readIdentity(
  disk: Disk,
  nodeName: string,
): Promise<{ identity: Identity; keys: Keys } | undefined> {
  const text = await readText(disk, IDENTITY);
  if (text === undefined) return undefined;
  const identity = parse<Identity>(IDENTITY, text);
  if (identity.nodeName !== nodeName) {
    throw new Fault(
      'CLUSTER_FOREIGN_DIRECTORY',
      `the data directory belongs to node '${identity.nodeName}' of cluster ${identity.clusterId}, and this node is '${nodeName}'; name another directory, or set name: ${identity.nodeName}`,
      'never',
    );
  }
  const keys = await readText(disk, KEYS);
  if (keys === undefined) {
    throw new Fault(
      'CLUSTER_IDENTITY_BROKEN',
      `${KEYS} is missing in the data directory; restore it from a copy of the directory, or, ${REJOIN_ADVICE}`,
      'never',
    );
  }
  return { identity, keys: parse<Keys>(KEYS, keys) };
}

export async function writeKeys(disk: Disk, keys: Keys): Promise<void> {
  await writeWhole(disk, KEYS, `${JSON.stringify(keys)}\n`);
}

/** Writes the keys first, because an identity without keys would be a broken node. */
export async function writeIdentity(disk: Disk, identity: Identity, keys: Keys): Promise<void> {
  await writeKeys(disk, keys);
  await writeWhole(disk, IDENTITY, `${JSON.stringify(identity, null, 2)}\n`);
}

/** One start of a data directory's process: its number, and the starts before it. */
export interface Start {
  boots: number;
  /** The newest starts as short run ids, the oldest first; this start is the last. */
  runs: string[];
}

/** The beginning of a run's id, which is enough to distinguish runs. */
export const shortRun = (run: string): string => run.slice(0, RUN_LENGTH);

/**
 * Counts a start of this directory's process and notes its run, durably and before it contacts any other node. An older copy of
 * the directory has a lower count. After enough starts its count catches up, but it still lacks the runs that the cluster has
 * seen since.
 */
export async function countBoot(disk: Disk, run: string): Promise<Start> {
  const text = await readText(disk, BOOTS);
  const [count, ...runs] = (text ?? '0').trim().split(/\s+/);
  const before = Number(count);
  if (!Number.isSafeInteger(before) || before < 0) {
    throw new Fault(
      'CLUSTER_IDENTITY_BROKEN',
      `${BOOTS} in the data directory holds ${JSON.stringify(text)} and not a number of starts; ${REJOIN_ADVICE}; otherwise 'kontiki recover DIR' creates a new cluster from its data`,
      'never',
    );
  }
  const start = { boots: before + 1, runs: [...runs, shortRun(run)].slice(-RUNS_MAX) };
  await writeWhole(disk, BOOTS, `${start.boots}\n${start.runs.join('\n')}\n`);
  return start;
}

/** Returns true if this start is the one that the cluster has seen, or a later start of the same directory. */
export function followsOn(start: Start, seen: { boots: number; run: string | undefined }): boolean {
  if (start.boots < seen.boots) return false;
  const then = start.runs.at(seen.boots - start.boots - 1);
  // For a start that is older than all noted runs only the count can be compared.
  if (seen.run === undefined || start.boots - seen.boots >= start.runs.length) return start.boots > seen.boots;
  return then === shortRun(seen.run);
}

/**
 * Marks the directory as a copy, which never starts again: another process of the same name was active at the same time, and this
 * one lacks its promises.
 */
export async function markCopy(disk: Disk, why: string): Promise<void> {
  await writeWhole(disk, COPY, `${why}\n`);
}

/** Marks the directory as incomplete until `endRebuild`. */
export async function beginRebuild(disk: Disk): Promise<void> {
  await writeWhole(disk, REBUILDING, 'a new life of the cluster is being written here\n');
}

export async function endRebuild(disk: Disk): Promise<void> {
  for (const name of [BOOTS, COPY, REBUILDING]) await disk.remove(name);
  await disk.syncDirectory('');
}

/** Refuses a directory that neither a node nor a command may use. Faults: CLUSTER_COPY, CLUSTER_IDENTITY_BROKEN. */
export async function checkUsable(disk: Disk): Promise<void> {
  if (await disk.exists(REBUILDING)) {
    throw new Fault(
      'CLUSTER_IDENTITY_BROKEN',
      "a recovery or restore of this data directory was interrupted; repeat it from the copy that was made before it ('.before-recover-'), or from the backup in an empty directory",
      'never',
    );
  }
  const why = await readText(disk, COPY);
  if (why === undefined) return;
  throw new Fault(
    'CLUSTER_COPY',
    `this data directory is a copy of one that was in use: ${why.trim()}; remove it, and join under another name where a node is wanted here`,
    'never',
  );
}

/** The keys of a server, in hex. */
export interface OwnKeys {
  /** The one that seals, as far as this server has followed; '' on agents. */
  clusterKey: string;
  /** The next one, which seals nothing yet. Absent: none is coming. */
  nextClusterKey?: string;
  /** Earlier ones, the newest first. They open older logs and backups. Absent: none. */
  formerClusterKeys?: string[];
}
