/**
 * The cluster key, which encrypts the private keys in the store: those of the trust roots, of encrypted Secrets, and of
 * the links to other clusters. The store contains only the key's id; each server has the key itself in `pki.json`.
 * During and after a rotation a server has several keys, because a node may read data that was encrypted earlier.
 * Read next: own-key-rotation.ts (the rotation), node/credentials/own-certificates.ts (how a server fetches the next key).
 */
import { isKontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import { CLUSTER_KEY_STORE_KEY } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { ClusterKeyring } from './identity.ts';
import { decodeHexOrZeros } from './join.ts';
import { decryptTrustWithKey, TRUST_BUNDLE_ENTRY_NAMES, type TrustBundle, type TrustBundleEntryName } from './pki.ts';
import { getClusterRecord } from './record-data.ts';

const ID_DIGITS = 16;
/** The maximum number of earlier cluster keys that a server keeps. */
const FORMER_MAX = 8;

/** The cluster key's name in the list of trust roots that users see. */
export const CLUSTER_KEY_NAME = 'clusterKey';
/** The name of something that can be rotated without downtime: a trust root or the cluster key. */
export type KeyRotationTarget = TrustBundleEntryName | typeof CLUSTER_KEY_NAME;
export const KEY_ROTATION_TARGETS: readonly KeyRotationTarget[] = [CLUSTER_KEY_NAME, ...TRUST_BUNDLE_ENTRY_NAMES];

/** The store record at `CLUSTER_KEY_STORE_KEY`. It is absent while the cluster still uses its first key. */
export interface ClusterKeyRecord {
  /** The id of the key that encrypts everything in this state. Absent for the first key. */
  id?: string;
  madeMs?: number;
  /** The rotation in progress, if any. */
  next?: {
    sinceMs: number;
    /** The id of the next key, or '' if the leader has not generated it yet. */
    id: string;
    /** The members that may receive the next cluster key. No other member is given it. */
    members: string[];
    /** The trust roots to rotate once the new key is in use, so that no new root is ever encrypted with the old key. */
    roots: string[];
  };
}

/** Returns an id that identifies a cluster key without revealing it. Backups identify their key in the same way. */
export function clusterKeyIdOf(clusterKey: string): string {
  return toHex(sha256(new TextEncoder().encode(`kontiki backup key ${clusterKey}`))).slice(0, ID_DIGITS);
}

export const allClusterKeys = ({ clusterKey, nextClusterKey, formerClusterKeys = [] }: ClusterKeyring): string[] => [
  clusterKey,
  ...(nextClusterKey === undefined ? [] : [nextClusterKey]),
  ...formerClusterKeys,
];

export const readClusterKeyRecord = (view: StoreView): ClusterKeyRecord | undefined =>
  getClusterRecord<ClusterKeyRecord>(view, CLUSTER_KEY_STORE_KEY);

/** Rearranges the keys to match a store state, so that `clusterKey` is the key that encrypts in that state. */
export function keyringForStoreState<K extends ClusterKeyring>(keys: K, view: StoreView): K {
  const id = readClusterKeyRecord(view)?.id;
  if (id === undefined || clusterKeyIdOf(keys.clusterKey) === id) return keys;
  const present = allClusterKeys(keys).find((key) => clusterKeyIdOf(key) === id);
  return present === undefined ? keys : withCurrentClusterKey(keys, present);
}

/** Returns the keys with `clusterKey` as the current key, and the previous current key moved to the former keys. */
export function withCurrentClusterKey<K extends ClusterKeyring>(keys: K, clusterKey: string): K {
  const { nextClusterKey, ...rest } = keys;
  if (clusterKey === keys.clusterKey) return keys;
  const former = [keys.clusterKey, ...(keys.formerClusterKeys ?? [])].filter((key) => key !== clusterKey);
  const next = nextClusterKey === clusterKey ? {} : { nextClusterKey };
  return { ...rest, ...next, clusterKey, formerClusterKeys: former.slice(0, FORMER_MAX) } as K;
}

/**
 * Decrypts the trust roots with any of the server's keys, and returns them with the key that worked.
 * @throws SEAL_BROKEN.
 */
export async function decryptTrustWithAnyKey(
  crypto: Crypto,
  keys: ClusterKeyring,
  sealed: string,
): Promise<{ trust: TrustBundle; clusterKey: string }> {
  let first: unknown;
  for (const clusterKey of allClusterKeys(keys)) {
    try {
      return {
        trust: await decryptTrustWithKey(crypto, decodeHexOrZeros(clusterKey), decodeHexOrZeros(sealed)),
        clusterKey,
      };
    } catch (error) {
      if (!isKontikiError(error, 'SEAL_BROKEN')) throw error;
      first ??= error;
    }
  }
  throw first;
}

/** Decrypts the trust roots with any of the server's cluster keys. @throws SEAL_BROKEN. */
export const decryptTrustBundle = async (crypto: Crypto, keys: ClusterKeyring, sealed: string): Promise<TrustBundle> =>
  (await decryptTrustWithAnyKey(crypto, keys, sealed)).trust;
