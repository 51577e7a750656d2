/**
 * Rotates the cluster key without downtime. The leader generates the next key and keeps it in its data directory; the
 * other servers fetch it. When every server has stored it, one transaction re-encrypts all private keys in the store:
 *
 *   wanted      an operator has requested a rotation; the key does not exist yet
 *   spreading   the servers fetch it (node/credentials/own-certificates.ts) and report that they have it (rotation.ts)
 *   stable      the new key encrypts; the former key decrypts older data
 *
 * The next key is never in the store, so the former key cannot reveal it. A leader that lacks the next key generates
 * another, which is safe because nothing is encrypted with it yet. The same happens when a server that may have the key
 * leaves the cluster.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { type StoreReader, type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import {
  CLUSTER_KEY_STORE_KEY,
  type Proposer,
  type StoreKey,
  type StoreOperation,
  type Transaction,
  type TransactionCondition,
} from '#src/base/store/command.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { decodeHexOrZeros, encodeHex } from './join.ts';
import { nodeNameOfMember } from './member-names.ts';
import {
  CLUSTER_RECORD_ATTEMPTS_MAX,
  CLUSTER_RECORD_DEADLINE_MS,
  getClusterRecord,
  keyUnchangedCondition,
  putClusterRecord,
  TRUST_RECORD_KEY,
} from './record-data.ts';
import {
  allClusterKeys,
  clusterKeyIdOf,
  type ClusterKeyRecord,
  decryptTrustWithAnyKey,
  keyringForStoreState,
  readClusterKeyRecord,
} from './own-key.ts';
import {
  encryptTrustWithKey,
  INITIAL_CA_NAMES,
  rootCaCreatedAtMs,
  TRUST_ROOT_NAMES,
  type TrustBundle,
  type TrustBundleEntryName,
} from './pki.ts';
import type { ClusterRecords } from './records.ts';
import { beginCaRotation, describeNodeBlockingRotation } from './rotation.ts';
import type { ClusterKeyring } from './identity.ts';

const KEY_BYTES = 32;

/** Describes a group of store records, other than the trust roots, that have a field encrypted with the cluster key. */
export interface EncryptedRecordGroup {
  prefix: StoreKey;
  /** The name of the encrypted field, whose value is hex. */
  field: string;
  /** Returns a record's encryption context. `name` is the part of the record's key after the prefix. */
  contextOf: (name: string) => string;
  /** The key of a guard record that is written whenever a record is added to this group. */
  guard: StoreKey;
}

export interface ClusterKeyView {
  /** The key's id, as in the header of a backup. */
  id: string;
  /** When the key was created. Absent if that is no longer known. */
  madeMs?: number;
  state: 'stable' | 'spreading';
  /** The servers that do not have the next key yet. */
  waitsFor: string[];
  /** The trust roots that will be rotated after the cluster key. */
  roots: TrustBundleEntryName[];
}

export interface ClusterKeyRotation {
  /** Starts rotating the cluster key; the given trust roots are rotated afterwards. @throws CLUSTER_ROTATING. */
  begin(roots: readonly TrustBundleEntryName[]): Promise<void>;
  /** Advances the rotation by one step, if possible. Only the leader calls this. */
  step(): Promise<void>;
  view(trust: TrustBundle): ClusterKeyView;
}

export function createClusterKeyRotation(options: {
  crypto: Crypto;
  clock: Clock;
  random: Random;
  log: Log;
  keys: ClusterKeyring;
  proposer: Proposer;
  reader: StoreReader;
  records: Pick<ClusterRecords, 'localReports'>;
  membership: Pick<RaftMembership, 'status'>;
  places: readonly EncryptedRecordGroup[];
}): ClusterKeyRotation {
  const { crypto, clock, random, keys, reader, records, membership } = options;
  const log = options.log.scope('certificates');

  const servers = (): string[] => {
    const { voters, learners } = membership.status();
    return [...voters, ...learners].toSorted();
  };

  /**
   * Proposes the transaction that `next` builds, retrying on conflicts. `next` returns undefined if there is nothing to
   * change.
   */
  async function change(next: (view: StoreView) => Promise<Transaction | undefined>): Promise<boolean> {
    for (let attempt = 0; attempt < CLUSTER_RECORD_ATTEMPTS_MAX; attempt += 1) {
      const transaction = await next(
        await reader.confirm({ type: 'linearizable' }, { deadlineMs: CLUSTER_RECORD_DEADLINE_MS }),
      );
      if (transaction === undefined) return false;
      const [result] = await options.proposer.propose([transaction], { deadlineMs: CLUSTER_RECORD_DEADLINE_MS });
      if (result?.ok === true) return true;
    }
    throw new KontikiError('CLUSTER_BUSY', "others change the cluster's keys at the same time; try again", 'later');
  }

  /** Updates the stored state of the cluster key rotation, provided that it still refers to the key with this id. */
  const rewrite = (id: string, next: Partial<NonNullable<ClusterKeyRecord['next']>>): Promise<boolean> =>
    change(async (view) => {
      const record = recordIn(view);
      if (record.next?.id !== id) return undefined;
      const changed = { ...record, next: { ...record.next, ...next } };
      return {
        conditions: [keyUnchangedCondition(view, CLUSTER_KEY_STORE_KEY)],
        operations: [putClusterRecord(CLUSTER_KEY_STORE_KEY, changed)],
      };
    });

  const lacking = (id: string): string[] => {
    const reports = records.localReports();
    const nodes = servers().map(nodeNameOfMember);
    return nodes
      .filter((node) => id === '' || reports.get(node)?.nextKey !== id)
      .map((node) => describeNodeBlockingRotation(node, reports.get(node)));
  };

  /**
   * Re-encrypts everything with the next key in one transaction, so that every state and every backup needs only one
   * key.
   */
  async function seal(id: string): Promise<void> {
    const next = allClusterKeys(keys).find((key) => clusterKeyIdOf(key) === id);
    if (next === undefined) return;
    const isDone = await change(async (view) => {
      const record = recordIn(view);
      if (record.next?.id !== id) return undefined;
      const nowMs = clock.wallMs();
      const roots = await sealedRoots(view, next, record.next.roots as TrustBundleEntryName[]);
      const others = options.places.map((place) => resealed({ crypto, keys, next, view }, place));
      return {
        conditions: [
          ...[CLUSTER_KEY_STORE_KEY, TRUST_RECORD_KEY].map((key) => keyUnchangedCondition(view, key)),
          ...others.flatMap(({ conditions }) => conditions),
        ],
        operations: [
          putClusterRecord(CLUSTER_KEY_STORE_KEY, { id, madeMs: nowMs }),
          roots,
          ...others.flatMap(({ operations }) => operations),
        ],
      };
    });
    if (isDone)
      log.info("the cluster key was rotated; export it with 'kontiki secrets key FILE' to decrypt backups", { id });
  }

  async function sealedRoots(
    view: StoreView,
    next: string,
    names: readonly TrustBundleEntryName[],
  ): Promise<StoreOperation> {
    const { sealed } = getClusterRecord<{ sealed: string }>(view, TRUST_RECORD_KEY)!;
    let { trust } = await decryptTrustWithAnyKey(crypto, keys, sealed);
    for (const name of names)
      if (trust.rotations?.[name] === undefined) trust = await beginCaRotation(crypto, trust, name, clock.wallMs());
    const counted = { ...trust, changes: (trust.changes ?? 0) + 1 };
    return putClusterRecord(TRUST_RECORD_KEY, {
      sealed: encodeHex(await encryptTrustWithKey(crypto, decodeHexOrZeros(next), counted)),
    });
  }

  return {
    async begin(roots) {
      await change(async (view) => {
        const record = recordIn(view);
        if (record.next !== undefined)
          throw new KontikiError('CLUSTER_ROTATING', 'clusterKey is already being rotated', 'never');
        const next = { sinceMs: clock.wallMs(), id: '', members: [], roots: [...roots] };
        return {
          conditions: [keyUnchangedCondition(view, CLUSTER_KEY_STORE_KEY)],
          operations: [putClusterRecord(CLUSTER_KEY_STORE_KEY, { ...record, next })],
        };
      });
    },
    async step() {
      const next = readClusterKeyRecord(reader.local())?.next;
      if (next === undefined) return;
      const members = servers();
      const isHeld = keys.nextClusterKey !== undefined && clusterKeyIdOf(keys.nextClusterKey) === next.id;
      if (!isHeld || next.members.some((member) => !members.includes(member))) {
        keys.nextClusterKey = encodeHex(random.bytes(KEY_BYTES));
        await rewrite(next.id, { id: clusterKeyIdOf(keys.nextClusterKey), members });
      } else if (members.some((member) => !next.members.includes(member))) await rewrite(next.id, { members });
      else if (lacking(next.id).length === 0) await seal(next.id);
    },
    view(trust) {
      const view = reader.local();
      const { next, madeMs = bornMs(crypto, trust) } = recordIn(view);
      return {
        id: clusterKeyIdOf(keyringForStoreState(keys, view).clusterKey),
        ...(madeMs === undefined ? {} : { madeMs }),
        state: next === undefined ? 'stable' : 'spreading',
        waitsFor: next === undefined ? [] : lacking(next.id),
        roots: (next?.roots ?? []) as TrustBundleEntryName[],
      };
    },
  };
}

/** Reads the cluster key record, without the revision that the store inserts into each record. */
function recordIn(view: StoreView): ClusterKeyRecord {
  const { revision: _own, ...record } = (readClusterKeyRecord(view) ?? {}) as ClusterKeyRecord & { revision?: number };
  return record;
}

/** Returns when the first cluster key was created, which is the creation time of the first trust roots. */
function bornMs(crypto: Crypto, trust: TrustBundle): number | undefined {
  const first = TRUST_ROOT_NAMES.map((root) => ({
    root,
    ...crypto.describeCertificate(trust[root].certificatePem),
  })).find(({ root, commonName }) => commonName === INITIAL_CA_NAMES[root]);
  return first && rootCaCreatedAtMs(first);
}

/** Builds the conditions and operations that re-encrypt one group of records with the next key. @throws SEAL_BROKEN. */
function resealed(
  { crypto, keys, next, view }: { crypto: Crypto; keys: ClusterKeyring; next: string; view: StoreView },
  { prefix, field, contextOf, guard }: EncryptedRecordGroup,
): { conditions: TransactionCondition[]; operations: StoreOperation[] } {
  const { items } = view.range({ from: prefix, to: `${prefix}~`, ...UNLIMITED_RANGE_READ });
  const operations = items.map(({ key }) => {
    const { revision: _own, ...record } = getClusterRecord<Record<string, unknown>>(view, key)!;
    const context = contextOf(key.slice(prefix.length));
    const plain = openNow(crypto, keys, { sealed: decodeHexOrZeros(String(record[field])), context });
    return putClusterRecord(key, {
      ...record,
      [field]: encodeHex(crypto.sealNow(decodeHexOrZeros(next), plain, context)),
    });
  });
  return {
    conditions: [guard, ...items.map(({ key }) => key)].map((key) => keyUnchangedCondition(view, key)),
    operations,
  };
}

function openNow(
  crypto: Crypto,
  keys: ClusterKeyring,
  { sealed, context }: { sealed: Uint8Array; context: string },
): Uint8Array {
  let first: unknown;
  for (const key of allClusterKeys(keys)) {
    try {
      return crypto.openNow(decodeHexOrZeros(key), sealed, context);
    } catch (error) {
      if (!isKontikiError(error, 'SEAL_BROKEN')) throw error;
      first ??= error;
    }
  }
  throw first;
}
