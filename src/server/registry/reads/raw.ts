/** Stored values as the API shows them: the stored bytes themselves when the requested version is the stored one. */
import { convertToVersion } from '#src/api/convert.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { deepCopy, type KubeObject, type ObjectMeta } from '#src/api/object.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { stripToCoreMetadata } from '#src/client/metadata-only.ts';
import { decodeStoredObject, utf8 } from '../bytes.ts';
import { scanMetadataBytes, type ScannedLabels, scanStoredLabels } from './skim-metadata.ts';

export type NamedObject = KubeObject & { metadata: ObjectMeta };

/** One object as JSON bytes, and as data when a caller needs it. */
export interface RawObject {
  /** The object's JSON. The store shares these bytes, so they must not be modified. */
  readonly bytes: Uint8Array;
  readonly revision: number;
  /** The stored value, which is identical for two raw objects of the same write. */
  readonly value: StoredValue;
  /** Decodes a new object on each call. With `isLean`, managedFields may be left out. */
  object(isLean?: boolean): NamedObject;
  /** Returns the bytes of the object's `metadata`. */
  metadata(): Uint8Array;
}

export function isServedAsStored(kind: ApiKind): boolean {
  if (kind.custom !== undefined) return kind.custom.readsStored;
  return kind.storedAs.apiVersion === kind.apiVersion && kind.storedAs.kind === kind.kind;
}

/** The pattern `s":null`, which matches null labels, annotations, finalizers and ownerReferences. */
const LEFT_NULL = new TextEncoder().encode('s":null');
const MANAGED_FIELDS = new TextEncoder().encode('"managedFields"');
const ANY_NULL = new TextEncoder().encode('":null');
const { indexOf } = Buffer.prototype;

/**
 * Returns true if readers can get the stored bytes themselves. They cannot when an earlier release has stored a null for a field
 * that an apply had removed: such a field is read as absent.
 */
function isReady(kind: ApiKind, value: StoredValue): boolean {
  if (!isServedAsStored(kind)) return false;
  const { bytes, revisionAt } = value;
  // In a custom resource any field may have such a null, and its schema says which nulls are allowed.
  if (kind.custom !== undefined) return indexOf.call(bytes, ANY_NULL) < 0;
  // These fields precede managedFields, the last and longest part of the metadata.
  const end = indexOf.call(bytes, MANAGED_FIELDS, revisionAt);
  return indexOf.call(end < 0 ? bytes : bytes.subarray(revisionAt, end), LEFT_NULL) < 0;
}

export function decodeObjectAsKind(kind: ApiKind, value: StoredValue, isLean = false): NamedObject {
  // A custom resource may have a field of its own with the name managedFields.
  const stored = decodeStoredObject(value, isLean && kind.custom === undefined);
  const isAsStored = kind.custom === undefined ? isServedAsStored(kind) : isReady(kind, value);
  return isAsStored ? stored : (convertToVersion(kind, stored) as NamedObject);
}

export function storedRawObject(kind: ApiKind, value: StoredValue): RawObject {
  return new StoredRaw(kind, value);
}

/** Decodes an object's core metadata, and the type of a Secret, without reading its content where that is possible. */
export function decodeCoreMetadata({ apiVersion, kind }: ApiKind, raw: RawObject): KubeObject & { type?: string } {
  const outline = raw.value.outline?.members as NamedObject | undefined;
  if (outline !== undefined) {
    const metadata = { ...outline.metadata, resourceVersion: String(raw.revision) };
    return deepCopy(stripToCoreMetadata({ ...outline, apiVersion, kind, metadata }));
  }
  if (kind === 'Secret') return stripToCoreMetadata(raw.object(true));
  return stripToCoreMetadata({ apiVersion, kind, metadata: parseExactJson(raw.metadata()) as ObjectMeta });
}

/** Wraps an object that was computed for this request and is not stored. */
export function computedRawObject(kind: ApiKind, object: KubeObject): RawObject {
  const bytes = utf8(JSON.stringify(object));
  return storedRawObject(kind, { bytes, revisionAt: 0, revisionLength: 0, modRevision: 0, createRevision: 0 });
}

/** A stored value as a `RawObject`. A list has one for each object, so it converts and encodes only on demand. */
class StoredRaw implements RawObject {
  readonly value: StoredValue;
  readonly #kind: ApiKind;
  #bytes: Uint8Array | undefined;

  constructor(kind: ApiKind, value: StoredValue) {
    this.#kind = kind;
    this.value = value;
  }

  get revision(): number {
    return this.value.modRevision;
  }

  get bytes(): Uint8Array {
    if (this.#bytes !== undefined) return this.#bytes;
    const bytes = isReady(this.#kind, this.value) ? this.value.bytes : utf8(JSON.stringify(this.object()));
    // The bytes of an encrypted value are not cached, because a list holds all its objects until the last is sent, and
    // would keep a decrypted copy of each.
    if (this.value.outline === undefined) this.#bytes = bytes;
    return bytes;
  }

  object(isLean = false): NamedObject {
    return decodeObjectAsKind(this.#kind, this.value, isLean);
  }

  metadata(): Uint8Array {
    const ready = isReady(this.#kind, this.value) ? scanMetadataBytes(this.value) : undefined;
    return ready ?? utf8(JSON.stringify(this.object().metadata));
  }
}

/** A `RawObject` with the value and revision of `at`, but with a different object, which is built on demand. */
export class DerivedRawObject implements RawObject {
  readonly value: StoredValue;
  readonly revision: number;
  readonly #make: () => NamedObject;
  #json: string | undefined;
  #bytes: Uint8Array | undefined;

  constructor(at: RawObject, make: () => NamedObject) {
    this.value = at.value;
    this.revision = at.revision;
    this.#make = make;
  }

  get bytes(): Uint8Array {
    this.#bytes ??= utf8(this.#text());
    return this.#bytes;
  }

  object(): NamedObject {
    return parseExactJson(this.bytes) as NamedObject;
  }

  metadata(): Uint8Array {
    return utf8(JSON.stringify(this.object().metadata));
  }

  #text(): string {
    this.#json ??= JSON.stringify(this.#make());
    return this.#json;
  }
}

/** The size of the cache of decoded objects. It exists because the selectors of many watchers read the same event. */
export const DECODED_CACHE_BYTES_MAX = 32 * MIB;
/** A decoded object takes about this many times the bytes of its JSON. */
const DECODED_FACTOR = 2;

const SKIMMED_MAX = 512;

/** A cache of recently decoded values. The objects are shared and must not be modified. */
export class DecodedObjectCache {
  /** Decoded objects by value. Each is stored with its kind, since another version of a kind has other fields. */
  readonly #objects = new BoundedCache<StoredValue, { kind: ApiKind | 'stored'; object: NamedObject }[]>({
    bytesMax: DECODED_CACHE_BYTES_MAX,
  });
  /** Labels of the most recently selected values, for the next selector. */
  readonly #labels = new BoundedCache<StoredValue, ScannedLabels>({ bytesMax: 4 * MIB, entriesMax: SKIMMED_MAX });

  skim(value: StoredValue): ScannedLabels {
    const known = this.#labels.get(value);
    if (known !== undefined) return known;
    const labels = scanStoredLabels(value);
    this.#labels.set(value, labels);
    return labels;
  }

  peek(kind: ApiKind, value: StoredValue): NamedObject {
    const as = isServedAsStored(kind) ? 'stored' : kind;
    const known = this.#objects.get(value);
    const found = known?.find((one) => one.kind === as);
    if (found !== undefined) return found.object;
    const object = decodeObjectAsKind(kind, value);
    const forms = [...(known ?? []), { kind: as, object } as const];
    this.#objects.set(value, forms, forms.length * value.bytes.length * DECODED_FACTOR);
    return object;
  }
}
