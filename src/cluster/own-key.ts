/**
 * The cluster's own key. It seals the private keys in the store: those of the trust roots, of encrypted Secrets, and of the links to
 * other clusters. The key itself is never in the store, only its id; each server has it in `pki.json`. While it is replaced, and
 * after that, a server has several: what a node reads may have been sealed before.
 * Read next: own-key-rotation.ts (how it is replaced), node/own-certificates.ts (how a server comes to the next one).
 */
import { isFault } from '#src/base/fault.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import { OWN_KEY } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { OwnKeys } from './identity.ts';
import { unhex } from './join.ts';
import { openTrust, type Trust, TRUST_NAMES, type TrustName } from './pki.ts';
import { getRecord } from './record-data.ts';

const ID_DIGITS = 16;
/** Earlier keys that a server keeps. */
const FORMER_MAX = 8;

/** Its name in the list of trust roots that users see. */
export const OWN_KEY_NAME = 'clusterKey';
/** What can be replaced while everything runs. */
export type Rotated = TrustName | typeof OWN_KEY_NAME;
export const ROTATED: readonly Rotated[] = [OWN_KEY_NAME, ...TRUST_NAMES];

/** The record at OWN_KEY. Absent: the key is the first one. */
export interface OwnKeyRecord {
  /** Of the key that seals everything in this state; absent: the first one. */
  id?: string;
  madeMs?: number;
  /** The key is being replaced. */
  next?: {
    sinceMs: number;
    /** '': the leader has still to make it. */
    id: string;
    /** The members that may have it. It is given to no other. */
    members: string[];
    /** Trust roots that are replaced as soon as it seals, so that nothing new is ever sealed with the old one. */
    roots: string[];
  };
}

/** Identifies a key without revealing it. Backups identify theirs in this way. */
export function keyIdOf(clusterKey: string): string {
  return toHex(sha256(new TextEncoder().encode(`kontiki backup key ${clusterKey}`))).slice(0, ID_DIGITS);
}

export const allKeys = ({ clusterKey, nextClusterKey, formerClusterKeys = [] }: OwnKeys): string[] => [
  clusterKey,
  ...(nextClusterKey === undefined ? [] : [nextClusterKey]),
  ...formerClusterKeys,
];

export const ownKeyRecord = (view: StoreView): OwnKeyRecord | undefined => getRecord<OwnKeyRecord>(view, OWN_KEY);

/** The same keys, in their places as this state has them: `clusterKey` is the one that seals. */
export function keysAt<K extends OwnKeys>(keys: K, view: StoreView): K {
  const id = ownKeyRecord(view)?.id;
  if (id === undefined || keyIdOf(keys.clusterKey) === id) return keys;
  const present = allKeys(keys).find((key) => keyIdOf(key) === id);
  return present === undefined ? keys : withPresent(keys, present);
}

/** This key seals from now on. */
export function withPresent<K extends OwnKeys>(keys: K, clusterKey: string): K {
  const { nextClusterKey, ...rest } = keys;
  if (clusterKey === keys.clusterKey) return keys;
  const former = [keys.clusterKey, ...(keys.formerClusterKeys ?? [])].filter((key) => key !== clusterKey);
  const next = nextClusterKey === clusterKey ? {} : { nextClusterKey };
  return { ...rest, ...next, clusterKey, formerClusterKeys: former.slice(0, FORMER_MAX) } as K;
}

/** The trust roots, with the key that opened them. Faults: SEAL_BROKEN. */
export async function openWithAny(
  crypto: Crypto,
  keys: OwnKeys,
  sealed: string,
): Promise<{ trust: Trust; clusterKey: string }> {
  let first: unknown;
  for (const clusterKey of allKeys(keys)) {
    try {
      return { trust: await openTrust(crypto, unhex(clusterKey), unhex(sealed)), clusterKey };
    } catch (error) {
      if (!isFault(error, 'SEAL_BROKEN')) throw error;
      first ??= error;
    }
  }
  throw first;
}

/** Faults: SEAL_BROKEN. */
export const openOwnTrust = async (crypto: Crypto, keys: OwnKeys, sealed: string): Promise<Trust> =>
  (await openWithAny(crypto, keys, sealed)).trust;
