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
 *   /kontiki/spent-tokens/…     logins and sessions of people that ended before their time (registry/tokens/person.ts)
 *   /kontiki/signed-out/USER    when a user ended all sessions
 */
import type { Condition, Operation, Proposer, Transaction } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';
import { Fault } from '#src/base/fault.ts';

export const CLUSTER_KEY = '/kontiki/cluster';
export const TRUST_KEY = '/kontiki/trust';
const TOKENS = '/kontiki/join-tokens/';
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
  /** The clusters from which this one goes on since a recovery or a restore, the last one first. Their agents may come back. */
  former?: string[];
}

export interface NodeRecord {
  /** The member's name when it differs from the node's name (record-data.ts). */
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

export function listNodes(view: StoreView): Map<string, Readonly<NodeRecord>> {
  const { items } = view.range({ from: NODES, to: `${NODES}~`, limit: 0 });
  return new Map(items.map(({ key, value }) => [key.slice(NODES.length), decode(value.bytes)]));
}

/** Used Pod ranges by number. */
export function podRangesOf(view: StoreView): Map<number, { node: string; revision: number }> {
  const { items } = view.range({ from: POD_RANGES, to: `${POD_RANGES}~`, limit: 0 });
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

// Names of members in the consensus group and on peer links. A node's first membership has the node's name. After a removal a
// node may join again under the same name with an empty directory. It is then another member (`n2`, then `n2.2`, `n2.3`), because
// promises of the old disk must never count for it (docs/developers/raft-traps.md A3.12). A node's name has no dot.

type Members = Pick<ReplicaStatus, 'voters' | 'learners' | 'removed'>;

/** The name of the member's node. */
export function nodeOf(member: string): string {
  return member.split('.', 1)[0] ?? member;
}

/** The number of the membership of its node, from 1 on. */
export function lifeOf(member: string): number {
  return Number(member.split('.')[1] ?? 1);
}

export function memberOf(node: string, life: number): string {
  return life === 1 ? node : `${node}.${life}`;
}

/** The present member of this node. A member's own name works, too. */
export function presentMember({ voters, learners }: Omit<Members, 'removed'>, name: string): string | undefined {
  const members = [...voters, ...learners];
  return members.find((id) => id === name) ?? members.find((id) => nodeOf(id) === name);
}

/** The node's last removed member; undefined when none was removed. */
export function lastRemoved({ removed }: Pick<Members, 'removed'>, node: string): string | undefined {
  return removed.filter((id) => nodeOf(id) === node).toSorted((a, b) => lifeOf(b) - lifeOf(a))[0];
}

// Join tokens in the store: who may join, until when, and how often. The store has only the hash of a token's secret.
// A record without fields is a token for ever: that of the first node, and those of earlier releases.
// Read next: join.ts (the form of a token), cluster.ts (a join).

export const TOKENS_MAX = 100;
const DAY_MS = 86_400_000;
export const LIFE_MS_DEFAULT = DAY_MS;
const LIFE_MS_MAX = 3650 * DAY_MS;
/** A token is named by the first digits of its hash: the name helps nobody to join. */
const ID_DIGITS = 8;
/** Ends the key of a token for agents. An earlier release, which would ignore a field and admit a server, does not find it. */
const FOR_AGENTS = '.agent';

export interface TokenTerms {
  createdMs?: number;
  expiresMs?: number;
  /** Only one node may join with it. */
  isOnce?: boolean;
  /** Absent: it admits servers and agents. */
  role?: 'agent';
}

interface TokenRecord extends TokenTerms {
  /** The incarnation of the node that joined with a token for one. It may join again, since an answer can be lost. */
  usedBy?: string;
  usedByName?: string;
  /** Absent where an earlier release has admitted the node. */
  usedAs?: 'server' | 'agent';
}

export interface TokenView extends TokenTerms {
  id: string;
  /** The node that joined with a token for one. */
  usedBy?: string;
}

interface Joiner {
  name: string;
  incarnation: string;
  role?: 'agent' | undefined;
}

export interface Tokens {
  /** Allows joins with the secret that has this hash. Removes tokens that have expired. Faults: CLUSTER_TOKENS. */
  allow(hash: string, terms: TokenTerms, nowMs: number): Promise<TokenView>;
  list(): Promise<TokenView[]>;
  /** Faults: CLUSTER_TOKEN_UNKNOWN. */
  withdraw(id: string): Promise<void>;
  /** Whether a node could join with it now. */
  isGood(hash: string, nowMs: number): Promise<boolean>;
  isForAgentsOnly(hash: string): Promise<boolean>;
  /** Checks a joiner's token, and marks one for a single use: then the answer is true. Faults: CLUSTER_TOKEN. */
  use(hash: string, joiner: Joiner, nowMs: number): Promise<boolean>;
  /** The joiner was not let in after all. */
  giveBack(hash: string, joiner: Joiner): Promise<void>;
}

export function createTokens(options: { confirm: () => Promise<StoreView>; proposer: Proposer }): Tokens {
  const { confirm, proposer } = options;
  const write = async (operations: Operation[]): Promise<void> =>
    void (await proposer.propose([{ conditions: [], operations }], { deadlineMs: DEADLINE_MS }));

  return {
    async allow(secretHash, { role, ...terms }, nowMs) {
      const hash = role === 'agent' ? secretHash + FOR_AGENTS : secretHash;
      const known = tokensIn(await confirm());
      const expired = known.filter(({ record }) => hasExpired(record, nowMs));
      const present = known.find((one) => one.hash === hash);
      if (present !== undefined) return viewOf(present);
      if (known.length - expired.length >= TOKENS_MAX) {
        const message = `the cluster has ${TOKENS_MAX} join tokens already; withdraw one ('kontiki token list' shows them)`;
        throw new Fault('CLUSTER_TOKENS', message, 'never');
      }
      await write([...expired.map((one) => removal(one.hash)), putRecord(TOKENS + hash, terms)]);
      return viewOf({ hash, record: terms });
    },
    list: async () => tokensIn(await confirm()).map(viewOf),
    async withdraw(id) {
      const found = tokensIn(await confirm()).filter(({ hash }) => id.length >= ID_DIGITS && hash.startsWith(id));
      if (found.length === 0) {
        const message = `no join token has the id '${id.slice(0, 64)}'; 'kontiki token list' shows them`;
        throw new Fault('CLUSTER_TOKEN_UNKNOWN', message, 'never');
      }
      await write(found.map(({ hash }) => removal(hash)));
    },
    async isGood(hash, nowMs) {
      const { record } = tokenIn(await confirm(), hash);
      return record !== undefined && !hasExpired(record, nowMs) && record.usedBy === undefined;
    },
    isForAgentsOnly: async (hash) => tokenIn(await confirm(), hash).key.endsWith(FOR_AGENTS),
    async use(hash, { name, incarnation, role }, nowMs) {
      for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
        const view = await confirm();
        const { key, record } = tokenIn(view, hash);
        if (record === undefined) throw refused('the join token is not one of this cluster, or was withdrawn');
        if (hasExpired(record, nowMs)) throw refused(`the join token expired at ${timeOf(record.expiresMs)}`);
        if (key.endsWith(FOR_AGENTS) && role !== 'agent') throw refused('the join token admits agents only (--agent)');
        const usedAs = role ?? 'server';
        const isRepeated =
          record.usedBy === incarnation && record.usedByName === name && (record.usedAs ?? usedAs) === usedAs;
        if (record.isOnce !== true || isRepeated) return false;
        if (record.usedBy !== undefined)
          throw refused(`the join token was for one node, and ${record.usedByName} has joined with it`);
        const { createdMs, expiresMs } = record;
        const used = { createdMs, expiresMs, isOnce: true, usedBy: incarnation, usedByName: name, usedAs };
        const transaction = { conditions: [unchanged(view, key)], operations: [putRecord(key, used)] };
        const [result] = await proposer.propose([transaction], { deadlineMs: DEADLINE_MS });
        if (result?.ok) return true;
      }
      throw new Fault('CLUSTER_BUSY', 'others use this join token at the same time; try again', 'later');
    },
    async giveBack(hash, { incarnation }) {
      const view = await confirm();
      const { key, record } = tokenIn(view, hash);
      if (record?.usedBy !== incarnation) return;
      const { createdMs, expiresMs } = record;
      const free = putRecord(key, { createdMs, expiresMs, isOnce: true });
      await proposer.propose([{ conditions: [unchanged(view, key)], operations: [free] }], { deadlineMs: DEADLINE_MS });
    },
  };
}

function tokenIn(view: StoreView, hash: string): { key: string; record: TokenRecord | undefined } {
  const key = view.get(TOKENS + hash) === undefined ? TOKENS + hash + FOR_AGENTS : TOKENS + hash;
  return { key, record: getRecord<TokenRecord>(view, key) };
}

const refused = (why: string): Fault =>
  new Fault('CLUSTER_TOKEN', `${why}; 'kontiki token create' on a node of the cluster makes another`, 'never');
const timeOf = (ms = 0): string => new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');
const hasExpired = ({ expiresMs }: TokenRecord, nowMs: number): boolean =>
  expiresMs !== undefined && expiresMs <= nowMs;
const removal = (hash: string): Operation => ({
  type: 'deleteRange',
  from: TOKENS + hash,
  to: `${TOKENS + hash} `,
  limit: 1,
});

interface Known {
  hash: string;
  record: TokenRecord;
}

function tokensIn(view: StoreView): Known[] {
  const { items } = view.range({ from: TOKENS, to: `${TOKENS}~`, limit: 0 });
  return items.map(({ key, value }) => ({
    hash: key.slice(TOKENS.length),
    record: JSON.parse(new TextDecoder().decode(value.bytes)) as TokenRecord,
  }));
}

function viewOf({ hash, record: { createdMs, expiresMs, isOnce, usedByName } }: Known): TokenView {
  return {
    id: hash.slice(0, ID_DIGITS),
    ...(createdMs === undefined ? {} : { createdMs }),
    ...(expiresMs === undefined ? {} : { expiresMs }),
    ...(isOnce === true ? { isOnce } : {}),
    ...(hash.endsWith(FOR_AGENTS) ? { role: 'agent' } : {}),
    ...(usedByName === undefined ? {} : { usedBy: usedByName }),
  };
}

/** Reads the body of a request for a token. `lifeSeconds` 0 is a token for ever. Faults: CLUSTER_REQUEST. */
export function parseTerms(body: unknown, nowMs: number): TokenTerms {
  const {
    lifeSeconds = LIFE_MS_DEFAULT / 1000,
    once = false,
    role = 'server',
  } = (body ?? {}) as {
    lifeSeconds?: unknown;
    once?: unknown;
    role?: unknown;
  };
  if (role !== 'server' && role !== 'agent')
    throw new Fault('CLUSTER_REQUEST', 'role must be server or agent', 'never');
  if (typeof once !== 'boolean') throw new Fault('CLUSTER_REQUEST', 'once must be true or false', 'never');
  if (typeof lifeSeconds !== 'number' || !(lifeSeconds >= 0 && lifeSeconds * 1000 <= LIFE_MS_MAX)) {
    const message = `lifeSeconds must be a number from 0 (for ever) to ${LIFE_MS_MAX / 1000}`;
    throw new Fault('CLUSTER_REQUEST', message, 'never');
  }
  const createdMs = Math.round(nowMs);
  return {
    createdMs,
    ...(lifeSeconds === 0 ? {} : { expiresMs: createdMs + Math.round(lifeSeconds * 1000) }),
    ...(once ? { isOnce: true } : {}),
    ...(role === 'agent' ? { role } : {}),
  };
}
