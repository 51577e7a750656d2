/**
 * How a server obtains the new cluster key after a rotation (cluster/own-key-rotation.ts): it requests it from another
 * server over the peer links. Agents and removed members are rejected. A server that was down during the rotation
 * requests it in the same way; until then its old key decrypts everything that it needs.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import { CLUSTER_KEY_STORE_KEY } from '#src/base/store/command.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import type { ClusterKeyring } from '#src/cluster/identity.ts';
import type { EncryptedRecordGroup } from '#src/cluster/own-key-rotation.ts';
import { allClusterKeys, clusterKeyIdOf, keyringForStoreState, readClusterKeyRecord } from '#src/cluster/own-key.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import { LINK_CA_ENCRYPTION_CONTEXT } from '#src/federation/links/credentials.ts';
import { FEDERATION_SELF_KEY } from '#src/federation/own-records.ts';
import {
  ACTIVE_DATA_KEY_PREFIX,
  dataKeyEncryptionContext,
  ENCRYPTION_SETTINGS_KEY,
  OLD_DATA_KEYS_PREFIX,
} from '#src/server/registry/encryption/keyring.ts';

/** The store records that the cluster key encrypts, besides the trust roots. */
export const CLUSTER_KEY_ENCRYPTED_FIELDS: readonly EncryptedRecordGroup[] = [
  ...[ACTIVE_DATA_KEY_PREFIX, OLD_DATA_KEYS_PREFIX].map((prefix) => ({
    prefix,
    field: 'secret',
    contextOf: dataKeyEncryptionContext,
    guard: ENCRYPTION_SETTINGS_KEY,
  })),
  {
    prefix: FEDERATION_SELF_KEY,
    field: 'sealedAuthority',
    contextOf: () => LINK_CA_ENCRYPTION_CONTEXT,
    guard: FEDERATION_SELF_KEY,
  },
];

const METHOD = 'cluster.key';
const TIMEOUT_MS = 3000;

/**
 * Updates the node's cluster keys to match the local state. Returns true if they changed and still have to be written
 * to disk.
 */
export type SyncClusterKey = () => Promise<boolean>;

export function createClusterKeySync(options: {
  keys: ClusterKeyring;
  reader: Pick<StoreReader, 'local'>;
  membership: Pick<RaftMembership, 'status'>;
  wire: Pick<Wire, 'onRequest' | 'request'>;
  log: Log;
}): SyncClusterKey {
  const { keys, reader, membership, wire } = options;
  const log = options.log.scope('certificates');
  /** The cluster key record that the current keys match. */
  let followed: unknown;
  /** The upcoming cluster key, as last seen by this node. */
  let nextKey = keys.nextClusterKey;

  const membersNow = (): string[] => {
    const { voters, learners } = membership.status();
    return [...voters, ...learners];
  };
  const find = (id: string): string | undefined => allClusterKeys(keys).find((key) => clusterKeyIdOf(key) === id);

  wire.onRequest(METHOD, async (from, payload): Promise<{ key: string }> => {
    const { id } = (payload ?? {}) as { id?: unknown };
    const record = readClusterKeyRecord(reader.local());
    const isPresent = record?.id === id && membersNow().includes(from);
    const isNext = record?.next?.id === id && record?.next?.members.includes(from) === true;
    const key = typeof id === 'string' && id !== '' && (isPresent || isNext) ? find(id) : undefined;
    if (key === undefined)
      throw new KontikiError('CLUSTER_KEY', `there is no such key for ${from} here (yet)`, 'later');
    return { key };
  });

  async function requestKey(id: string): Promise<string | undefined> {
    const { self, leader } = membership.status();
    const others = membersNow().filter((member) => member !== self);
    for (const member of others.toSorted((a, b) => Number(b === leader) - Number(a === leader))) {
      try {
        const { key } = (await wire.request(member, METHOD, { id }, { timeoutMs: TIMEOUT_MS })) as { key: string };
        if (clusterKeyIdOf(key) === id) return key;
      } catch (error) {
        log.debug('failed to fetch the cluster key from a member', { member, error: errorMessageOf(error) });
      }
    }
    return undefined;
  }

  /** Fetches the keys that the record names. Returns false if a key is still missing and must be requested again. */
  async function follow(): Promise<boolean> {
    const view = reader.local();
    const { id, next } = readClusterKeyRecord(view) ?? {};
    if (id !== undefined && find(id) === undefined) {
      const present = await requestKey(id);
      if (present === undefined) return false;
      keys.formerClusterKeys = [...(keys.formerClusterKeys ?? []), present];
    }
    place(keys, keyringForStoreState(keys, view));
    const { self, role } = membership.status();
    // The leader generates the next key itself, so only followers fetch it.
    if (next === undefined || next.id === '' || find(next.id) !== undefined) return true;
    if (role === 'leader' || !next.members.includes(self)) return false;
    const given = await requestKey(next.id);
    if (given !== undefined) keys.nextClusterKey = given;
    return given !== undefined;
  }

  return async () => {
    const record = reader.local().get(CLUSTER_KEY_STORE_KEY);
    const present = keys.clusterKey;
    if (record !== followed && (await follow())) followed = record;
    const isChanged = keys.clusterKey !== present || keys.nextClusterKey !== nextKey;
    nextKey = keys.nextClusterKey;
    return isChanged;
  };
}

/** Updates `keys` in place, because every component of the node shares this object. */
function place(keys: ClusterKeyring, { clusterKey, nextClusterKey, formerClusterKeys }: ClusterKeyring): void {
  if (clusterKey === keys.clusterKey) return;
  Object.assign(keys, { clusterKey, formerClusterKeys });
  if (nextClusterKey === undefined) delete keys.nextClusterKey;
}
