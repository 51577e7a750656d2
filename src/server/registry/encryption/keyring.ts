/**
 * The data keys for encrypted values, and the settings for what is encrypted. Both are records in the store, so every
 * replica finds them in the same state as the values:
 *
 * - /kontiki/sealed: marks that there are, or may be, encrypted values (`ENCRYPTION_MARKER_KEY`)
 * - /kontiki/sealing/settings: which resources are encrypted, and what the leader still has to do
 * - /kontiki/sealing/key/ID: the key for new values; there is only one
 * - /kontiki/sealing/old/ID: a decrypt-only key, kept until no value needs it
 *
 * Each key record is itself encrypted with the cluster key, which is in each server's data directory and not in the
 * store.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { toHex } from '#src/base/sha256.ts';
import {
  CLUSTER_KEY_STORE_KEY,
  type StoredValue,
  type StoreKey,
  type StoreOperation,
  type TransactionCondition,
} from '#src/base/store/command.ts';
import { FIRST_KEY_RANGE_READ, type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { DATA_KEY_ID_LENGTH, type DataEncryptionKey } from './encrypted-value.ts';

export const ENCRYPTION_SETTINGS_KEY = '/kontiki/sealing/settings';
export const ACTIVE_DATA_KEY_PREFIX = '/kontiki/sealing/key/';
export const OLD_DATA_KEYS_PREFIX = '/kontiki/sealing/old/';
const KEY_BYTES = 32;

/** A resource name in the form that these settings use: `secrets`, `example.com/widgets`. */
export type EncryptedResourceName = string;

export interface EncryptionSettings {
  /** For each resource: true if it is encrypted, false if it has been switched back to plaintext. */
  resources: Record<EncryptedResourceName, boolean>;
  /** Whether the operator has turned encryption off. */
  isOff?: boolean;
  /** Whether values in plaintext, or under older keys, may still be in the history, logs and snapshots. */
  isStale?: boolean;
  /**
   * Whether the operator wants the plaintext and old-key values purged now, without waiting for the history to be
   * compacted.
   */
  isHurried?: boolean;
  /**
   * The log index from which no entry or state contains plaintext or old-key values. Each node saves a snapshot and
   * removes everything before this index.
   */
  cleanIndex?: number;
}

export const DEFAULT_ENCRYPTED_RESOURCES: EncryptionSettings['resources'] = { secrets: true };

export interface DataKeyRecord {
  /** The key, encrypted with the cluster key, in hex. */
  secret: string;
  madeMs: number;
}

/** Returns the store key prefix of all objects of a resource. */
export const resourceKeyPrefixOf = (resource: EncryptedResourceName): StoreKey =>
  `/registry/${resource.includes('/') ? '' : 'core/'}${resource}/`;

const prefixes = new WeakMap<EncryptionSettings, StoreKey[]>();

/**
 * Returns the key prefixes under which values may be encrypted. The result is computed once per version of the
 * settings.
 */
export function encryptedKeyPrefixes(settings: EncryptionSettings): readonly StoreKey[] {
  let known = prefixes.get(settings);
  if (known === undefined) prefixes.set(settings, (known = Object.keys(settings.resources).map(resourceKeyPrefixOf)));
  return known;
}

export function putEncryptionRecord(key: StoreKey, record: object): StoreOperation {
  const text = JSON.stringify(record).slice(0, -1);
  const encoder = new TextEncoder();
  const head = encoder.encode(`${text}${text === '{' ? '' : ','}"revision":`);
  return { type: 'put', key, head, tail: encoder.encode('}') };
}

export function decodeEncryptionRecord<T>(value: StoredValue): T {
  return JSON.parse(new TextDecoder().decode(value.bytes)) as T;
}

export function listDataKeys(view: StoreView, prefix: StoreKey): { id: string; record: DataKeyRecord }[] {
  const { items } = view.range({ from: prefix, to: `${prefix}~`, ...UNLIMITED_RANGE_READ, uncounted: true });
  return items.map(({ key, value }) => ({
    id: key.slice(prefix.length),
    record: decodeEncryptionRecord<DataKeyRecord>(value),
  }));
}

export const dataKeyEncryptionContext = (id: string): string => `kontiki key v1 ${id}`;

/** Returns the cluster keys, 32 bytes each, for a given state. The first one encrypts, and all of them decrypt. */
export type ClusterKeys = (view: StoreView) => readonly Uint8Array[];

/**
 * Returns a condition that holds until the cluster key is rotated. A data key that was encrypted with the old cluster
 * key must not be written after that.
 */
export function clusterKeyUnchangedCondition(view: StoreView): TransactionCondition {
  const value = view.get(CLUSTER_KEY_STORE_KEY);
  return value === undefined
    ? { type: 'absent', key: CLUSTER_KEY_STORE_KEY }
    : { type: 'modRevision', key: CLUSTER_KEY_STORE_KEY, revision: value.modRevision };
}

export class Keyring {
  readonly #crypto: Crypto;
  readonly #clusterKeys: ClusterKeys;
  /**
   * A cache of decrypted keys. Old keys stay in it, because events queued in a slow watch may need them longer than the
   * store does.
   */
  readonly #known = new BoundedCache<string, DataEncryptionKey>({ bytesMax: MIB });
  #settings: { value: StoredValue; settings: EncryptionSettings } | undefined;

  constructor(crypto: Crypto, clusterKeys: ClusterKeys) {
    this.#crypto = crypto;
    this.#clusterKeys = clusterKeys;
  }

  /** Returns the encryption settings; undefined in a cluster that has never encrypted anything. */
  settings(view: StoreView): EncryptionSettings | undefined {
    const value = view.get(ENCRYPTION_SETTINGS_KEY);
    if (value === undefined) return undefined;
    if (this.#settings?.value !== value)
      this.#settings = { value, settings: decodeEncryptionRecord<EncryptionSettings>(value) };
    return this.#settings.settings;
  }

  /** Returns the key for new values. @throws SEAL_BROKEN if this node has the cluster key of another cluster. */
  sealing(view: StoreView): DataEncryptionKey | undefined {
    const [first] = view.range({
      from: ACTIVE_DATA_KEY_PREFIX,
      to: `${ACTIVE_DATA_KEY_PREFIX}~`,
      ...FIRST_KEY_RANGE_READ,
      uncounted: true,
    }).items;
    return first && this.find(view, first.key.slice(ACTIVE_DATA_KEY_PREFIX.length));
  }

  /** Returns the data key with the given id. @throws SEAL_BROKEN. */
  find(view: StoreView, id: string): DataEncryptionKey | undefined {
    const known = this.#known.get(id);
    if (known !== undefined) return known;
    const value = view.get(ACTIVE_DATA_KEY_PREFIX + id) ?? view.get(OLD_DATA_KEYS_PREFIX + id);
    if (value === undefined) return undefined;
    const sealed = Buffer.from(decodeEncryptionRecord<DataKeyRecord>(value).secret, 'hex');
    const key = { id, secret: this.#open(view, sealed, dataKeyEncryptionContext(id)) };
    this.#known.set(id, key);
    return key;
  }

  #open(view: StoreView, sealed: Uint8Array, context: string): Uint8Array {
    let first: unknown;
    for (const key of this.#clusterKeys(view)) {
      try {
        return this.#crypto.openNow(key, sealed, context);
      } catch (error) {
        first ??= error;
      }
    }
    throw first;
  }

  make(view: StoreView, random: Random, nowMs: number): { id: string; record: DataKeyRecord } {
    const id = toHex(random.bytes(DATA_KEY_ID_LENGTH / 2));
    const [clusterKey = new Uint8Array()] = this.#clusterKeys(view);
    const sealed = this.#crypto.sealNow(clusterKey, random.bytes(KEY_BYTES), dataKeyEncryptionContext(id));
    return { id, record: { secret: toHex(sealed), madeMs: Math.round(nowMs) } };
  }

  /** Returns why this node cannot decrypt the keys; undefined if it can. */
  trouble(view: StoreView): string | undefined {
    try {
      this.sealing(view);
      return undefined;
    } catch (error) {
      return errorMessageOf(error);
    }
  }
}
