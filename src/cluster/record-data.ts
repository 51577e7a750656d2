/**
 * Keys and content of the cluster's own records in the store, under /kontiki/. Pure; records.ts reads and writes them.
 *
 *   /kontiki/cluster            id, address ranges
 *   /kontiki/trust              private keys of the roots, also of those that come and go, sealed
 *   /kontiki/certificates/NODE  the certificates of a node, and what it trusts (rotation.ts)
 *   /kontiki/access/SHA256      certificates of kubeconfigs and tools (access.ts)
 *   /kontiki/withdrawn/SHA256   those of them that are refused
 *   /kontiki/join-tokens/HASH   who may join; HASH.agent: as an agent only
 *   /kontiki/nodes/NAME         member's name, incarnation, addresses, Pod range, zone, starts of its process
 *   /kontiki/held/NAME          a member that the operator keeps as a standby
 *   /kontiki/decisions          the last changes of members, with their reasons
 *   /kontiki/podcidr/INDEX      taken Pod ranges, by number
 *   /kontiki/spent-tokens/…     logins and sessions of users that ended before their time (registry/tokens/person.ts)
 *   /kontiki/signed-out/USER    when a user ended all sessions
 */
import type { Condition, Operation, Transaction } from '#src/base/store/command.ts';
import { type StoreView, WHOLE_RANGE } from '#src/base/store/view.ts';

export const CLUSTER_KEY = '/kontiki/cluster';
export const TRUST_KEY = '/kontiki/trust';
export const TOKENS = '/kontiki/join-tokens/';
export const NODES = '/kontiki/nodes/';
export const POD_RANGES = '/kontiki/podcidr/';
export const HELD = '/kontiki/held/';
export const CERTIFICATES = '/kontiki/certificates/';
export const DECISIONS = '/kontiki/decisions';
/** The number of changes of members that are remembered. */
export const DECISIONS_MAX = 20;

export const DEADLINE_MS = 10_000;
export const ATTEMPTS_MAX = 20;

export interface ClusterRecord {
  clusterId: string;
  ranges: { pods: string; services: string };
  /** The predecessors of this cluster through recoveries or restores, newest first. Their agents may come back. */
  former?: string[];
}

export interface NodeRecord {
  /** The member's name when it differs from the node's name (member-names.ts). */
  member?: string;
  /** An agent, which is no member of the Raft group; absent: a server. */
  role?: 'agent';
  /** An agent of the cluster before a recovery or a restore, which has not come back yet. */
  isAwaited?: true;
  /** The operator has ended a join that was never completed, or the part of an agent. */
  left?: boolean;
  incarnation: string;
  peerAddress: string;
  /** HOST:PORT of the node's API; absent until the node has started with a program that reports it. */
  apiAddress?: string;
  podIndex: number;
  /** The failure domain, from the label topology.kubernetes.io/zone. */
  zone?: string;
  /** How often the node's process has started. A data directory with a lower count is an old copy. */
  boots?: number;
  /** The id of the last start. Another start with the same count runs on a copy of the directory. */
  run?: string;
  /** How large a state this server can hold, and how large it was when the server first said so (store-limit.ts). */
  store?: { quotaBytes: number; foundBytes: number };
}

/** A decided change of members. */
export interface Decision {
  /** The wall time of the leader. */
  atMs: number;
  reason: string;
}

/** Writes a record as JSON. The store puts the revision into every value, here into a field of its own. */
export function putRecord(key: string, record: object): Operation {
  const text = JSON.stringify(record);
  const head = `${text.slice(0, -1)}${text === '{}' ? '' : ','}"revision":`;
  return { type: 'put', key, head: new TextEncoder().encode(head), tail: new TextEncoder().encode('}') };
}

export function getRecord<T>(view: StoreView, key: string): T | undefined {
  const value = view.get(key);
  return value && (JSON.parse(new TextDecoder().decode(value.bytes)) as T);
}

/** Allows joins with the secret that has this hash. */
export function putToken(hash: string): Operation {
  return putRecord(TOKENS + hash, {});
}

/** The first transaction of a cluster. Its condition refuses it when the store has a cluster already. */
export function bootstrapTransaction(options: {
  cluster: ClusterRecord;
  sealedTrust: string;
  tokenHash: string;
  node: { name: string; record: NodeRecord };
  /** Further records. */
  others?: Operation[];
}): Transaction {
  return {
    conditions: [{ type: 'absent', key: CLUSTER_KEY }],
    operations: [
      putRecord(CLUSTER_KEY, options.cluster),
      putRecord(TRUST_KEY, { sealed: options.sealedTrust }),
      putToken(options.tokenHash),
      putRecord(NODES + options.node.name, options.node.record),
      putRecord(`${POD_RANGES}${options.node.record.podIndex}`, { node: options.node.name }),
      ...(options.others ?? []),
    ],
  };
}

/** The condition that the key has not been written since this view. */
export function unchanged(view: StoreView, key: string): Condition {
  const value = view.get(key);
  return value ? { type: 'modRevision', key, revision: value.modRevision } : { type: 'absent', key };
}

/** Decoded records are cached: each readiness probe reads them, and they change only when a node starts. */
const decoded = new WeakMap<Uint8Array, Readonly<NodeRecord>>();
function decode(bytes: Uint8Array): Readonly<NodeRecord> {
  const known = decoded.get(bytes);
  if (known !== undefined) return known;
  const record = JSON.parse(new TextDecoder().decode(bytes)) as NodeRecord;
  decoded.set(bytes, record);
  return record;
}

export function getNode(view: StoreView, name: string): Readonly<NodeRecord> | undefined {
  const value = view.get(NODES + name);
  return value && decode(value.bytes);
}

export function listNodes(view: StoreView): Map<string, Readonly<NodeRecord>> {
  const { items } = view.range({ from: NODES, to: `${NODES}~`, ...WHOLE_RANGE });
  return new Map(items.map(({ key, value }) => [key.slice(NODES.length), decode(value.bytes)]));
}

/** Used Pod ranges by number. */
export function podRangesOf(view: StoreView): Map<number, { node: string; revision: number }> {
  const { items } = view.range({ from: POD_RANGES, to: `${POD_RANGES}~`, ...WHOLE_RANGE });
  return new Map(
    items.map(({ key, value }) => [
      Number(key.slice(POD_RANGES.length)),
      {
        node: (JSON.parse(new TextDecoder().decode(value.bytes)) as { node: string }).node,
        revision: value.modRevision,
      },
    ]),
  );
}
