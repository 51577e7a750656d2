/**
 * The store as the registry reads it: encrypted values are decrypted, and all others are returned unchanged. A value
 * that cannot be decrypted is reported by name, and left out of lists and watches so that the other objects can still
 * be read.
 *
 * The first reader of a value, usually the node's cache, decrypts it and leaves an outline: its length, type and
 * most of its metadata. It is decrypted again only when its bytes are read. So a list that selects by label pays only
 * for what it returns, and caches none of the other values in plaintext.
 */
import { ApiError } from '#src/api/api-error.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { EncryptedValueSummary, StoredValue, StoreEvent, StoreKey } from '#src/base/store/command.ts';
import { scanObjectSummary } from '../reads/skim-fields.ts';
import { encryptedKeyPrefixes, type Keyring } from './keyring.ts';
import {
  type DataEncryptionKey,
  dataKeyIdOf,
  decryptWithoutRevision,
  decryptStoredValue,
  isEncryptedValue,
} from './encrypted-value.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { KeyRange, StoreRangeOptions, StoreRangeResult, StoreView, StoreWatch } from '#src/base/store/view.ts';

const UNREADABLE: ExpiringProblemKind = {
  part: 'encryption',
  effect: 'The affected object cannot be read.',
  remedy: 'Restore it from a backup, or delete it.',
  afterMs: 0,
  expiresMs: 3_600_000,
};

/** Decrypted values are cached up to this many bytes, since many readers read the same one. */
const OPENED_BYTES_MAX = 16 * MIB;

/**
 * Returns the display name for a store key: `/registry/core/secrets/default/db` becomes `secrets/default/db`, and other
 * groups look like `widgets.example.com/default/w`.
 */
export function displayNameOfStoreKey(key: StoreKey): string {
  const [, , group = '', resource = '', ...place] = key.split('/');
  return [group === 'core' ? resource : `${resource}.${group}`, ...place].join('/');
}

/** An encrypted value that is known to be decryptable, and is decrypted when its bytes are read. */
class OutlinedValue implements StoredValue {
  readonly revisionAt: number;
  readonly revisionLength: number;
  readonly modRevision: number;
  readonly createRevision: number;
  readonly outline: EncryptedValueSummary;
  readonly #decrypt: () => StoredValue;

  constructor(
    { revisionLength, modRevision, createRevision }: StoredValue,
    { bytes, revisionAt }: ReturnType<typeof decryptWithoutRevision>,
    decrypt: () => StoredValue,
  ) {
    this.revisionAt = revisionAt;
    this.revisionLength = revisionLength;
    this.modRevision = modRevision;
    this.createRevision = createRevision;
    this.outline = { byteLength: bytes.length + revisionLength, members: scanObjectSummary(bytes) };
    this.#decrypt = decrypt;
  }

  get bytes(): Uint8Array {
    return this.#decrypt().bytes;
  }
}

/**
 * Decrypts every value into the same memory, so each result is valid only until the next call. The memory grows with the
 * largest value, which the limit on proposals bounds.
 */
function withReusedPlaintext(crypto: Crypto): Pick<Crypto, 'openNow'> {
  let memory = new Uint8Array(0);
  return {
    openNow(key, sealed, context) {
      if (memory.length < sealed.length) memory = new Uint8Array(sealed.length);
      return crypto.openNow(key, sealed, context, memory);
    },
  };
}

export class ValueDecrypter {
  readonly #crypto: Pick<Crypto, 'openNow'>;
  readonly #keyring: Keyring;
  readonly #log: Log;
  readonly #opened = new BoundedCache<StoredValue, StoredValue>({ bytesMax: OPENED_BYTES_MAX });
  /** Values that were reported as unreadable. */
  readonly #reported = new BoundedCache<string, true>({ bytesMax: MIB });
  /** The outline of each encrypted value. The map is weak, so an entry is freed with its value. */
  readonly #outlined = new WeakMap<StoredValue, OutlinedValue>();

  constructor(of: { crypto: Crypto; keyring: Keyring; log: Log }) {
    this.#crypto = withReusedPlaintext(of.crypto);
    this.#keyring = of.keyring;
    this.#log = of.log;
  }

  /** Whether a key range may contain encrypted values. If not, readers need not check for them. */
  mayConcern(view: StoreView, { from, to }: { from: StoreKey; to: StoreKey }): boolean {
    const settings = this.#keyring.settings(view);
    if (settings === undefined) return false;
    return encryptedKeyPrefixes(settings).some((prefix) => from < `${prefix}~` && to > prefix);
  }

  /** Returns the plaintext value, or the reason why it cannot be decrypted. */
  open(view: StoreView, key: StoreKey, value: StoredValue): StoredValue | string {
    if (!isEncryptedValue(value)) return value;
    const known = this.#outlined.get(value);
    if (known !== undefined) return known;
    const id = dataKeyIdOf(value);
    try {
      const by = this.#keyring.find(view, id);
      if (by === undefined) return this.#report(key, value, `its key ${id} is not there`);
      const plain = decryptWithoutRevision(this.#crypto, by, key, value);
      const outlined = new OutlinedValue(value, plain, () => this.#decrypted(by, key, value));
      this.#outlined.set(value, outlined);
      return outlined;
    } catch (error) {
      return this.#report(key, value, errorMessageOf(error));
    }
  }

  /** Decrypts a value, using the cache. @throws SEAL_BROKEN. */
  #decrypted(by: DataEncryptionKey, key: StoreKey, value: StoredValue): StoredValue {
    const known = this.#opened.get(value);
    if (known !== undefined) return known;
    const opened = decryptStoredValue(this.#crypto, by, key, value);
    this.#opened.set(value, opened);
    return opened;
  }

  #report(key: StoreKey, { modRevision }: StoredValue, why: string): string {
    const which = `${key}@${modRevision}`;
    if (!this.#reported.get(which)) {
      this.#reported.set(which, true);
      this.#log.error(
        'an encrypted object cannot be read',
        { object: displayNameOfStoreKey(key), reason: why },
        UNREADABLE,
      );
    }
    return why;
  }
}

export class DecryptingStoreView implements StoreView {
  readonly #view: StoreView;
  readonly #decrypter: ValueDecrypter;

  constructor(view: StoreView, decrypter: ValueDecrypter) {
    this.#view = view;
    this.#decrypter = decrypter;
  }

  get revision(): number {
    return this.#view.revision;
  }

  get compactedRevision(): number {
    return this.#view.compactedRevision;
  }

  /** Returns the decrypted value. @throws ApiError 500 if it cannot be decrypted. */
  get(key: StoreKey): StoredValue | undefined {
    return this.#readable(key, this.#view.get(key));
  }

  /** Returns the decrypted value at a revision. @throws ApiError 500 if it cannot be decrypted. */
  getAt(key: StoreKey, revision: number): StoredValue | undefined {
    return this.#readable(key, this.#view.getAt(key, revision));
  }

  get storedBytes(): number {
    return this.#view.storedBytes;
  }

  storedBytesIn(range: KeyRange): number {
    return this.#view.storedBytesIn(range);
  }

  range(options: StoreRangeOptions): StoreRangeResult {
    const found = this.#view.range(options);
    if (!this.#decrypter.mayConcern(this.#view, options)) return found;
    const first = found.items.findIndex(({ value }) => isEncryptedValue(value));
    if (first === -1) return found;
    const items = found.items.slice(0, first);
    for (const { key, value } of found.items.slice(first)) {
      const opened = this.#decrypter.open(this.#view, key, value);
      if (typeof opened !== 'string') items.push({ key, value: opened });
    }
    const last = found.items.at(-1);
    // A page without a readable object would look like the end of the list, so the next page is read.
    if (items.length === 0 && found.more && last !== undefined)
      return this.range({ ...options, from: `${last.key}\0` });
    return { ...found, items, count: Math.max(0, found.count - (found.items.length - items.length)) };
  }

  counter(key: StoreKey): number {
    return this.#view.counter(key);
  }

  watch(options: Parameters<StoreView['watch']>[0]): StoreWatch {
    const watch = this.#view.watch(options);
    return {
      next: () => watch.next(),
      progress: () => watch.progress(),
      cancel: () => watch.cancel(),
      readable: (event) => this.#readableEvent(event),
    };
  }

  #readable(key: StoreKey, value: StoredValue | undefined): StoredValue | undefined {
    if (value === undefined || !isEncryptedValue(value)) return value;
    const opened = this.#decrypter.open(this.#view, key, value);
    if (typeof opened !== 'string') return opened;
    const remedy = `'kontiki secrets status' lists all that cannot be read, and how to remove them`;
    throw new ApiError(
      500,
      'InternalError',
      `${displayNameOfStoreKey(key)} is encrypted and cannot be read: ${opened}; ${remedy}`,
    );
  }

  #readableEvent(event: StoreEvent): StoreEvent | undefined {
    const { key, previous } = event;
    if (!isEncryptedValue(event.value) && (previous === undefined || !isEncryptedValue(previous))) return event;
    const value = this.#decrypter.open(this.#view, key, event.value);
    if (typeof value === 'string') return undefined;
    const before = previous && this.#decrypter.open(this.#view, key, previous);
    if (event.type === 'put') return { ...event, value, previous: typeof before === 'string' ? undefined : before };
    return { ...event, value, previous: before === undefined || typeof before === 'string' ? value : before };
  }
}
