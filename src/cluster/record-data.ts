/**
 * The keys and contents of the cluster's own records in the store, under /kontiki/. Pure; records.ts reads and writes
 * them.
 *
 *   /kontiki/cluster            id, address ranges
 *   /kontiki/trust              encrypted private keys of the roots, including those being rotated
 *   /kontiki/certificates/NODE  a node's certificates, and the roots that it trusts (rotation.ts)
 *   /kontiki/access/SHA256      certificates of kubeconfigs and tools (access.ts)
 *   /kontiki/withdrawn/SHA256   revoked certificates
 *   /kontiki/join-tokens/HASH   join tokens; HASH.agent admits only agents
 *   /kontiki/nodes/NAME         member name, incarnation, addresses, Pod range, zone, process starts
 *   /kontiki/held/NAME          a member that the operator keeps as a standby
 *   /kontiki/decisions          the latest membership changes, with their reasons
 *   /kontiki/podcidr/INDEX      allocated Pod ranges, by number
 *   /kontiki/spent-tokens/…     user logins and sessions that ended early (registry/tokens/dashboard-tokens.ts)
 *   /kontiki/signed-out/USER    when a user ended all sessions
 */
import type { StoreOperation, Transaction, TransactionCondition } from '#src/base/store/command.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';

export const CLUSTER_RECORD_KEY = '/kontiki/cluster';
export const TRUST_RECORD_KEY = '/kontiki/trust';
export const JOIN_TOKEN_KEY_PREFIX = '/kontiki/join-tokens/';
export const NODE_RECORD_KEY_PREFIX = '/kontiki/nodes/';
export const POD_RANGE_KEY_PREFIX = '/kontiki/podcidr/';
export const PINNED_LEARNER_KEY_PREFIX = '/kontiki/held/';
export const CERTIFICATE_REPORT_KEY_PREFIX = '/kontiki/certificates/';
export const MEMBERSHIP_DECISIONS_KEY = '/kontiki/decisions';
/** The number of membership changes that are kept in the record. */
export const MEMBERSHIP_DECISIONS_MAX = 20;

export const CLUSTER_RECORD_DEADLINE_MS = 10_000;
export const CLUSTER_RECORD_ATTEMPTS_MAX = 20;

export interface ClusterRecord {
  clusterId: string;
  ranges: { pods: string; services: string };
  /**
   * The ids of the clusters from which this one was recovered or restored, newest first. Their agents may reconnect.
   */
  former?: string[];
}

export interface NodeRecord {
  /** The Raft member name, if it differs from the node name (member-names.ts). */
  member?: string;
  /** Set for an agent, which is not a member of the Raft group. Absent for a server. */
  role?: 'agent';
  /** Set for an agent that belonged to the cluster before a recovery or a restore, and has not reconnected yet. */
  isAwaited?: true;
  /** True if the operator has removed an agent, or cancelled a join that was never completed. */
  left?: boolean;
  incarnation: string;
  peerAddress: string;
  /** The node's API address as HOST:PORT. Absent until the node has started with a release that reports it. */
  apiAddress?: string;
  podIndex: number;
  /** The failure domain, from the label topology.kubernetes.io/zone. */
  zone?: string;
  /** How often the node's process has started. A data directory with a lower count is an old copy. */
  boots?: number;
  /** The run id of the last start. A different start with the same count comes from a copy of the data directory. */
  run?: string;
  /**
   * The largest state that this server can hold, and the size of the state when the server first reported that quota
   * (store-limit.ts).
   */
  store?: { quotaBytes: number; foundBytes: number };
}

/** The record of a membership change that the leader decided. */
export interface MembershipDecision {
  /** The time of the decision, by the leader's wall clock. */
  atMs: number;
  reason: string;
}

/**
 * Builds the operation that writes a record as JSON. The store inserts the revision into every value, here as the
 * `revision` field.
 */
export function putClusterRecord(key: string, record: object): StoreOperation {
  const text = JSON.stringify(record);
  const head = `${text.slice(0, -1)}${text === '{}' ? '' : ','}"revision":`;
  return { type: 'put', key, head: new TextEncoder().encode(head), tail: new TextEncoder().encode('}') };
}

export function getClusterRecord<T>(view: StoreView, key: string): T | undefined {
  const value = view.get(key);
  return value && (JSON.parse(new TextDecoder().decode(value.bytes)) as T);
}

/** Builds the operation that allows joins with the secret that has this hash. */
export function putJoinTokenHash(hash: string): StoreOperation {
  return putClusterRecord(JOIN_TOKEN_KEY_PREFIX + hash, {});
}

/** Builds the first transaction of a cluster. Its condition fails if the store already contains a cluster. */
export function buildBootstrapTransaction(options: {
  cluster: ClusterRecord;
  sealedTrust: string;
  tokenHash: string;
  node: { name: string; record: NodeRecord };
  /** Additional records to write in the same transaction. */
  others?: StoreOperation[];
}): Transaction {
  return {
    conditions: [{ type: 'absent', key: CLUSTER_RECORD_KEY }],
    operations: [
      putClusterRecord(CLUSTER_RECORD_KEY, options.cluster),
      putClusterRecord(TRUST_RECORD_KEY, { sealed: options.sealedTrust }),
      putJoinTokenHash(options.tokenHash),
      putClusterRecord(NODE_RECORD_KEY_PREFIX + options.node.name, options.node.record),
      putClusterRecord(`${POD_RANGE_KEY_PREFIX}${options.node.record.podIndex}`, { node: options.node.name }),
      ...(options.others ?? []),
    ],
  };
}

/** Returns a transaction condition that holds if the key has not been written since this view. */
export function keyUnchangedCondition(view: StoreView, key: string): TransactionCondition {
  const value = view.get(key);
  return value ? { type: 'modRevision', key, revision: value.modRevision } : { type: 'absent', key };
}

/** A cache of decoded node records. Every readiness probe reads them, and they change only when a node starts. */
const decoded = new WeakMap<Uint8Array, Readonly<NodeRecord>>();
function decode(bytes: Uint8Array): Readonly<NodeRecord> {
  const known = decoded.get(bytes);
  if (known !== undefined) return known;
  const record = JSON.parse(new TextDecoder().decode(bytes)) as NodeRecord;
  decoded.set(bytes, record);
  return record;
}

export function getNodeRecord(view: StoreView, name: string): Readonly<NodeRecord> | undefined {
  const value = view.get(NODE_RECORD_KEY_PREFIX + name);
  return value && decode(value.bytes);
}

export function listNodeRecords(view: StoreView): Map<string, Readonly<NodeRecord>> {
  const { items } = view.range({
    from: NODE_RECORD_KEY_PREFIX,
    to: `${NODE_RECORD_KEY_PREFIX}~`,
    ...UNLIMITED_RANGE_READ,
  });
  return new Map(items.map(({ key, value }) => [key.slice(NODE_RECORD_KEY_PREFIX.length), decode(value.bytes)]));
}

/** Returns the allocated Pod ranges, keyed by their number. */
export function podRangesOf(view: StoreView): Map<number, { node: string; revision: number }> {
  const { items } = view.range({ from: POD_RANGE_KEY_PREFIX, to: `${POD_RANGE_KEY_PREFIX}~`, ...UNLIMITED_RANGE_READ });
  return new Map(
    items.map(({ key, value }) => [
      Number(key.slice(POD_RANGE_KEY_PREFIX.length)),
      {
        node: (JSON.parse(new TextDecoder().decode(value.bytes)) as { node: string }).node,
        revision: value.modRevision,
      },
    ]),
  );
}
