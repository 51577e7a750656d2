/**
 * Objects as stored bytes: JSON with a gap for the resourceVersion. The gap is the first member of `metadata`, so its
 * position is known without a search.
 */
import { deepEqual, type KubeObject, type ObjectMeta } from '#src/api/object.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { scanManagedFieldsRange } from './reads/skim-metadata.ts';

const encoder = new TextEncoder();

export function utf8(text: string): Uint8Array {
  return encoder.encode(text);
}

/**
 * Serializes an object as the bytes before and after the digits of metadata.resourceVersion, ignoring its current
 * value. `content` is the JSON of the members other than the metadata, if the caller already has it.
 */
export function splitAroundRevision(object: KubeObject, content?: string): { head: Uint8Array; tail: Uint8Array } {
  const { apiVersion, kind, metadata, ...rest } = object;
  const { resourceVersion: _ignored, ...meta } = metadata ?? {};
  const metaText = JSON.stringify(meta);
  const restText = content ?? JSON.stringify(rest);
  return {
    head: headOf(apiVersion, kind),
    tail: encoder.encode(
      `"${metaText === '{}' ? '}' : `,${metaText.slice(1)}`}${restText === '{}' ? '}' : `,${restText.slice(1)}`}`,
    ),
  };
}

const HEADS = new BoundedCache<string, Uint8Array>({ bytesMax: MIB });

/**
 * Returns the stored bytes that precede the resourceVersion. All objects of a kind share them, so they must not be
 * modified.
 */
function headOf(apiVersion: string | undefined, kind: string | undefined): Uint8Array {
  const key = `${apiVersion} ${kind}`;
  let head = HEADS.get(key);
  if (head === undefined) {
    head = encoder.encode(
      `{"apiVersion":${JSON.stringify(apiVersion)},"kind":${JSON.stringify(kind)},"metadata":{"resourceVersion":"`,
    );
    HEADS.set(key, head);
  }
  return head;
}

/**
 * Decodes a stored value into a new object that the caller may modify. `isLean` leaves out managedFields, which make up
 * half of an object's size.
 */
export function decodeStoredObject(value: StoredValue, isLean = false): KubeObject & { metadata: ObjectMeta } {
  const cut = isLean ? scanManagedFieldsRange(value) : undefined;
  const object = parseExactJson(value.bytes, cut) as KubeObject & { metadata: ObjectMeta };
  const metadata = object.metadata as unknown as Record<string, unknown>;
  // Earlier releases stored a null when an apply had removed the last label, annotation, finalizer or owner.
  for (const name in metadata) if (metadata[name] === null) delete metadata[name];
  return object;
}

/** Returns the value of a marker key, which names the object that holds the key. */
export function encodeMarkerKeyValue(holder: Record<string, string>): { head: Uint8Array; tail: Uint8Array } {
  return {
    head: encoder.encode(`{"holder":${JSON.stringify(holder)},"revision":"`),
    tail: encoder.encode('"}'),
  };
}

export function isMarkerKeyHeldBy(marker: StoredValue, holder: Record<string, string>): boolean {
  const { holder: found } = parseExactJson(marker.bytes) as { holder?: Record<string, string> };
  return deepEqual(found, holder);
}
