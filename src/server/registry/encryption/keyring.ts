/**
 * The keys of encrypted values, and what is to be encrypted. Both are records of the store, so every replica finds them in the same
 * state as the values:
 *
 *   /kontiki/sealed             there are, or may be, encrypted values (SEALED_KEY)
 *   /kontiki/sealing/settings   which resources are encrypted, and what the leader has still to do
 *   /kontiki/sealing/key/ID     the key for new values; only one
 *   /kontiki/sealing/old/ID     a key that only opens, until no value needs it any more
 *
 * A record of a key is itself encrypted with the cluster's own key, which is in the data directory of each server and not in the store.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { toHex } from '#src/base/sha256.ts';
import { type Condition, type Key, type Operation, OWN_KEY, type Value } from '#src/base/store/command.ts';
import { FIRST_KEY, type StoreView, WHOLE_RANGE } from '#src/base/store/view.ts';
import { KEY_ID_LENGTH, type SealKey } from './sealed-value.ts';

export const SETTINGS = '/kontiki/sealing/settings';
export const SEALING_KEY = '/kontiki/sealing/key/';
export const OLD_KEYS = '/kontiki/sealing/old/';
const KEY_BYTES = 32;

/** The cluster's own way to name a resource: `secrets`, `example.com/widgets`. */
export type ResourceName = string;

export interface SealingSettings {
  /** True: encrypted; false: in clear again, after it was encrypted. */
  resources: Record<ResourceName, boolean>;
  /** The operator wants nothing encrypted. */
  isOff?: boolean;
  /** Values in clear, or under older keys, may still be in the history, logs and snapshots. */
  isStale?: boolean;
  /** The operator does not want to wait until the history has forgotten them. */
  isHurried?: boolean;
  /** No entry from this index on, and no state after it, has them: each node saves a snapshot and removes what is before it. */
  cleanIndex?: number;
}

export const FIRST_RESOURCES: SealingSettings['resources'] = { secrets: true };

export interface KeyRecord {
  /** The key, encrypted with the cluster's; hex. */
  secret: string;
  madeMs: number;
}

/** All objects of a resource are below this. */
export const prefixOf = (resource: ResourceName): Key =>
  `/registry/${resource.includes('/') ? '' : 'core/'}${resource}/`;

const prefixes = new WeakMap<SealingSettings, Key[]>();

/** Where encrypted values can be. Settings are decoded once for each change of them. */
export function prefixesIn(settings: SealingSettings): readonly Key[] {
  let known = prefixes.get(settings);
  if (known === undefined) prefixes.set(settings, (known = Object.keys(settings.resources).map(prefixOf)));
  return known;
}

export function putRecord(key: Key, record: object): Operation {
  const text = JSON.stringify(record).slice(0, -1);
  const encoder = new TextEncoder();
  const head = encoder.encode(`${text}${text === '{' ? '' : ','}"revision":`);
  return { type: 'put', key, head, tail: encoder.encode('}') };
}

export function recordOf<T>(value: Value): T {
  return JSON.parse(new TextDecoder().decode(value.bytes)) as T;
}

export function keysIn(view: StoreView, prefix: Key): { id: string; record: KeyRecord }[] {
  const { items } = view.range({ from: prefix, to: `${prefix}~`, ...WHOLE_RANGE, uncounted: true });
  return items.map(({ key, value }) => ({ id: key.slice(prefix.length), record: recordOf<KeyRecord>(value) }));
}

export const contextOf = (id: string): string => `kontiki key v1 ${id}`;

/** The cluster's own keys, 32 bytes each, as they are at this state: the first one seals, and all of them open. */
export type ClusterKeys = (view: StoreView) => readonly Uint8Array[];

/** Holds until another of the cluster's own keys seals: a key that was sealed before must not be written after that. */
export function sameClusterKey(view: StoreView): Condition {
  const value = view.get(OWN_KEY);
  return value === undefined
    ? { type: 'absent', key: OWN_KEY }
    : { type: 'modRevision', key: OWN_KEY, revision: value.modRevision };
}

export class Keyring {
  readonly #crypto: Crypto;
  readonly #clusterKeys: ClusterKeys;
  /** Old keys stay cached: events that wait in a slow watch may need them longer than the store. */
  readonly #known = new BoundedCache<string, SealKey>({ bytesMax: MIB });
  #settings: { value: Value; settings: SealingSettings } | undefined;

  constructor(crypto: Crypto, clusterKeys: ClusterKeys) {
    this.#crypto = crypto;
    this.#clusterKeys = clusterKeys;
  }

  /** Undefined in a cluster that has never encrypted anything. */
  settings(view: StoreView): SealingSettings | undefined {
    const value = view.get(SETTINGS);
    if (value === undefined) return undefined;
    if (this.#settings?.value !== value) this.#settings = { value, settings: recordOf<SealingSettings>(value) };
    return this.#settings.settings;
  }

  /** The key for new values. Faults: SEAL_BROKEN when this node has the key of another cluster. */
  sealing(view: StoreView): SealKey | undefined {
    const [first] = view.range({ from: SEALING_KEY, to: `${SEALING_KEY}~`, ...FIRST_KEY, uncounted: true }).items;
    return first && this.find(view, first.key.slice(SEALING_KEY.length));
  }

  /** Faults: SEAL_BROKEN. */
  find(view: StoreView, id: string): SealKey | undefined {
    const known = this.#known.get(id);
    if (known !== undefined) return known;
    const value = view.get(SEALING_KEY + id) ?? view.get(OLD_KEYS + id);
    if (value === undefined) return undefined;
    const sealed = Buffer.from(recordOf<KeyRecord>(value).secret, 'hex');
    const key = { id, secret: this.#open(view, sealed, contextOf(id)) };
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

  make(view: StoreView, random: Random, nowMs: number): { id: string; record: KeyRecord } {
    const id = toHex(random.bytes(KEY_ID_LENGTH / 2));
    const [clusterKey = new Uint8Array()] = this.#clusterKeys(view);
    const sealed = this.#crypto.sealNow(clusterKey, random.bytes(KEY_BYTES), contextOf(id));
    return { id, record: { secret: toHex(sealed), madeMs: Math.round(nowMs) } };
  }

  /** Why this node cannot open the keys; undefined when it can. */
  trouble(view: StoreView): string | undefined {
    try {
      this.sealing(view);
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  }
}
