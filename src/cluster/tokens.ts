/**
 * The join tokens in the store, with their role, expiry and allowed uses. The store has only the hash of a token's
 * secret. A token whose record has no fields never expires; that applies to the first node's token and to tokens of
 * earlier releases.
 * Read next: join.ts (the token format), cluster.ts (a join).
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Proposer, StoreOperation } from '#src/base/store/command.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { hasExpiredOnTrustedClock, watchClockJumps } from '#src/base/stored-time.ts';
import {
  CLUSTER_RECORD_ATTEMPTS_MAX,
  CLUSTER_RECORD_DEADLINE_MS,
  getClusterRecord,
  JOIN_TOKEN_KEY_PREFIX,
  keyUnchangedCondition,
  putClusterRecord,
} from './record-data.ts';

export const JOIN_TOKENS_MAX = 100;
const DAY_MS = 86_400_000;
export const JOIN_TOKEN_DEFAULT_LIFE_MS = DAY_MS;
const LIFE_MS_MAX = 3650 * DAY_MS;
/** The length of a token's id, which is the first digits of its hash and cannot be used to join. */
const ID_DIGITS = 8;
/**
 * The key suffix of an agent-only token. An earlier release would ignore a role field and admit a server, but it does
 * not find this key.
 */
const FOR_AGENTS = '.agent';

export interface JoinTokenTerms {
  createdMs?: number;
  expiresMs?: number;
  /** True if only one node may join with the token. */
  isOnce?: boolean;
  /** Set if the token admits only agents. If absent, it admits servers and agents. */
  role?: 'agent';
}

interface TokenRecord extends JoinTokenTerms {
  /**
   * The incarnation of the node that used a single-use token. That node may use it again, since a response can be lost.
   */
  usedBy?: string;
  usedByName?: string;
  /** The role in which the token was used. Absent if an earlier release admitted the node. */
  usedAs?: 'server' | 'agent';
  /** The node that has this token in its data directory. The token is revoked when that node is removed. */
  node?: string;
}

export interface JoinTokenView extends JoinTokenTerms {
  id: string;
  /** The name of the node that used a single-use token. */
  usedBy?: string;
}

interface Joiner {
  name: string;
  incarnation: string;
  role?: 'agent' | undefined;
}

export interface JoinTokenRegistry {
  /** Allows joins with the secret that has this hash. Removes tokens that have expired. @throws CLUSTER_TOKENS. */
  allow(hash: string, terms: JoinTokenTerms, nowMs: number): Promise<JoinTokenView>;
  list(): Promise<JoinTokenView[]>;
  /** Revokes the token with this id. @throws CLUSTER_TOKEN_UNKNOWN. */
  withdraw(id: string): Promise<void>;
  /** Records that this node has the token in its data directory. Does nothing for an unknown token. */
  noteHolder(hash: string, node: string): Promise<void>;
  /** Revokes the tokens in this node's data directory, and returns them. */
  withdrawOfNode(node: string): Promise<JoinTokenView[]>;
  /** Whether a node could join with this token now. */
  isGood(hash: string, nowMs: number): Promise<boolean>;
  isForAgentsOnly(hash: string): Promise<boolean>;
  /**
   * Checks a joining node's token. A single-use token is marked as used, in which case the result is true.
   * @throws CLUSTER_TOKEN.
   */
  use(hash: string, joiner: Joiner, nowMs: number): Promise<boolean>;
  /** Makes a single-use token available again after the join was rejected. */
  giveBack(hash: string, joiner: Joiner): Promise<void>;
}

export function createJoinTokenRegistry(options: {
  confirm: () => Promise<StoreView>;
  proposer: Proposer;
  clock: Clock;
}): JoinTokenRegistry {
  const readClock = watchClockJumps(options.clock);
  const { confirm, proposer } = options;
  const write = async (operations: StoreOperation[]): Promise<void> =>
    void (await proposer.propose([{ conditions: [], operations }], { deadlineMs: CLUSTER_RECORD_DEADLINE_MS }));

  return {
    async allow(secretHash, { role, ...terms }, nowMs) {
      const hash = role === 'agent' ? secretHash + FOR_AGENTS : secretHash;
      const known = tokensIn(await confirm());
      const now = { ...readClock(), nowMs };
      const expired = known.filter(({ record }) =>
        known.length < JOIN_TOKENS_MAX
          ? hasExpiredOnTrustedClock(record.expiresMs ?? Infinity, now)
          : hasExpired(record, nowMs),
      );
      const present = known.find((one) => one.hash === hash);
      if (present !== undefined) return viewOf(present);
      if (known.length - expired.length >= JOIN_TOKENS_MAX) {
        const message = `the cluster has ${JOIN_TOKENS_MAX} join tokens already; withdraw one ('kontiki token list' shows them)`;
        throw new KontikiError('CLUSTER_TOKENS', message, 'never');
      }
      await write([...expired.map((one) => removal(one.hash)), putClusterRecord(JOIN_TOKEN_KEY_PREFIX + hash, terms)]);
      return viewOf({ hash, record: terms });
    },
    list: async () => tokensIn(await confirm()).map(viewOf),
    async withdraw(id) {
      const found = tokensIn(await confirm()).filter(({ hash }) => id.length >= ID_DIGITS && hash.startsWith(id));
      if (found.length === 0) {
        const message = `no join token has the id '${id.slice(0, 64)}'; 'kontiki token list' shows them`;
        throw new KontikiError('CLUSTER_TOKEN_UNKNOWN', message, 'never');
      }
      await write(found.map(({ hash }) => removal(hash)));
    },
    async noteHolder(hash, node) {
      const view = await confirm();
      const { key, record } = tokenIn(view, hash);
      if (record === undefined || record.node === node) return;
      const { revision: _own, ...terms } = record as TokenRecord & { revision?: number };
      // The condition keeps a token that is revoked meanwhile from being written again.
      const conditions = [keyUnchangedCondition(view, key)];
      await proposer.propose([{ conditions, operations: [putClusterRecord(key, { ...terms, node })] }], {
        deadlineMs: CLUSTER_RECORD_DEADLINE_MS,
      });
    },
    async withdrawOfNode(node) {
      const found = tokensIn(await confirm()).filter(({ record }) => record.node === node);
      if (found.length > 0) await write(found.map(({ hash }) => removal(hash)));
      return found.map(viewOf);
    },
    async isGood(hash, nowMs) {
      const { record } = tokenIn(await confirm(), hash);
      return record !== undefined && !hasExpired(record, nowMs) && record.usedBy === undefined;
    },
    isForAgentsOnly: async (hash) => tokenIn(await confirm(), hash).key.endsWith(FOR_AGENTS),
    async use(hash, { name, incarnation, role }, nowMs) {
      for (let attempt = 0; attempt < CLUSTER_RECORD_ATTEMPTS_MAX; attempt += 1) {
        const view = await confirm();
        const { key, record } = tokenIn(view, hash);
        if (record === undefined) throw refused('the join token is not from this cluster, or was withdrawn');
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
        const transaction = {
          conditions: [keyUnchangedCondition(view, key)],
          operations: [putClusterRecord(key, used)],
        };
        const [result] = await proposer.propose([transaction], { deadlineMs: CLUSTER_RECORD_DEADLINE_MS });
        if (result?.ok) return true;
      }
      throw new KontikiError('CLUSTER_BUSY', 'others use this join token at the same time; try again', 'later');
    },
    async giveBack(hash, { incarnation }) {
      const view = await confirm();
      const { key, record } = tokenIn(view, hash);
      if (record?.usedBy !== incarnation) return;
      const { createdMs, expiresMs } = record;
      const free = putClusterRecord(key, { createdMs, expiresMs, isOnce: true });
      await proposer.propose([{ conditions: [keyUnchangedCondition(view, key)], operations: [free] }], {
        deadlineMs: CLUSTER_RECORD_DEADLINE_MS,
      });
    },
  };
}

function tokenIn(view: StoreView, hash: string): { key: string; record: TokenRecord | undefined } {
  const key =
    view.get(JOIN_TOKEN_KEY_PREFIX + hash) === undefined
      ? JOIN_TOKEN_KEY_PREFIX + hash + FOR_AGENTS
      : JOIN_TOKEN_KEY_PREFIX + hash;
  return { key, record: getClusterRecord<TokenRecord>(view, key) };
}

const refused = (why: string): KontikiError =>
  new KontikiError(
    'CLUSTER_TOKEN',
    `${why}; 'kontiki token create' on a node of the cluster creates a new one`,
    'never',
  );
const timeOf = (ms = 0): string => new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');
const hasExpired = ({ expiresMs }: TokenRecord, nowMs: number): boolean =>
  expiresMs !== undefined && expiresMs <= nowMs;
const removal = (hash: string): StoreOperation => ({
  type: 'deleteRange',
  from: JOIN_TOKEN_KEY_PREFIX + hash,
  to: `${JOIN_TOKEN_KEY_PREFIX + hash} `,
  limit: 1,
});

interface Known {
  hash: string;
  record: TokenRecord;
}

function tokensIn(view: StoreView): Known[] {
  const { items } = view.range({
    from: JOIN_TOKEN_KEY_PREFIX,
    to: `${JOIN_TOKEN_KEY_PREFIX}~`,
    ...UNLIMITED_RANGE_READ,
  });
  return items.map(({ key, value }) => ({
    hash: key.slice(JOIN_TOKEN_KEY_PREFIX.length),
    record: JSON.parse(new TextDecoder().decode(value.bytes)) as TokenRecord,
  }));
}

function viewOf({ hash, record: { createdMs, expiresMs, isOnce, usedByName } }: Known): JoinTokenView {
  return {
    id: hash.slice(0, ID_DIGITS),
    ...(createdMs === undefined ? {} : { createdMs }),
    ...(expiresMs === undefined ? {} : { expiresMs }),
    ...(isOnce === true ? { isOnce } : {}),
    ...(hash.endsWith(FOR_AGENTS) ? { role: 'agent' } : {}),
    ...(usedByName === undefined ? {} : { usedBy: usedByName }),
  };
}

/** Reads the body of a request for a token. `lifeSeconds` 0 means no expiry. @throws CLUSTER_REQUEST. */
export function parseJoinTokenTerms(body: unknown, nowMs: number): JoinTokenTerms {
  const {
    lifeSeconds = JOIN_TOKEN_DEFAULT_LIFE_MS / 1000,
    once = false,
    role = 'server',
  } = (body ?? {}) as {
    lifeSeconds?: unknown;
    once?: unknown;
    role?: unknown;
  };
  if (role !== 'server' && role !== 'agent')
    throw new KontikiError('CLUSTER_REQUEST', 'role must be server or agent', 'never');
  if (typeof once !== 'boolean') throw new KontikiError('CLUSTER_REQUEST', 'once must be true or false', 'never');
  if (typeof lifeSeconds !== 'number' || !(lifeSeconds >= 0 && lifeSeconds * 1000 <= LIFE_MS_MAX)) {
    const message = `lifeSeconds must be a number from 0 (for ever) to ${LIFE_MS_MAX / 1000}`;
    throw new KontikiError('CLUSTER_REQUEST', message, 'never');
  }
  const createdMs = Math.round(nowMs);
  return {
    createdMs,
    ...(lifeSeconds === 0 ? {} : { expiresMs: createdMs + Math.round(lifeSeconds * 1000) }),
    ...(once ? { isOnce: true } : {}),
    ...(role === 'agent' ? { role } : {}),
  };
}
