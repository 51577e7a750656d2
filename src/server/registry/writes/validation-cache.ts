/**
 * Results that a new object can share with the previous one of its kind, since controllers create hundreds of similar
 * objects in a row. A Pod that differs only in its name and that of its token volume is valid too. An object with the
 * same fields has the same managedFields.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { FieldManagerIdentity } from '#src/api/managed-fields/managed-fields.ts';
import type { KubeObject, ManagedFieldsEntry } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isRecord } from '#src/base/is-record.ts';

/** The size limit for cached objects. Larger ones are rare and would only use memory. */
const CACHED_CHARS_MAX = 16 * 1024;

/** An object's content without the fields that differ between objects from the same template. */
export interface SharedContentFingerprint {
  /** JSON of the members other than apiVersion, kind and metadata. */
  readonly content: string;
  /** `content` with a gap wherever the name of a Pod's token volume occurs. */
  readonly shape: string;
}

interface Last {
  outline: string;
  manager: string;
  managedFields: readonly ManagedFieldsEntry[];
}

/** The placeholder for the token volume's name. No JSON text contains this character. */
const GAP = '\0';
/** Matches the name of a token volume. All names of this form are equally valid. */
const TOKEN_VOLUME = /^kube-api-access-[a-z0-9]{5}$/;

export function sharedContentFingerprintOf({
  apiVersion: _version,
  kind,
  metadata: _metadata,
  ...members
}: KubeObject): SharedContentFingerprint {
  const volumes = kind === 'Pod' ? (members as Pod).spec?.volumes : undefined;
  const volume = volumes?.find(({ name }) => TOKEN_VOLUME.test(name))?.name;
  const content = JSON.stringify(members);
  const shape = volume === undefined ? content : content.replaceAll(volume, GAP);
  return { content, shape };
}

/**
 * Describes all that decides which fields the creator of a value owns. Non-empty strings are left out, except in lists,
 * whose items are identified by their values.
 */
export function fieldOutlineOf(value: unknown): string {
  if (typeof value === 'string') return value === '' ? '""' : '"';
  if (Array.isArray(value)) return JSON.stringify(value);
  if (!isRecord(value)) return String(value);
  let outline = '{';
  for (const key of Object.keys(value)) outline += `${key.length}:${key}${fieldOutlineOf(value[key])},`;
  return `${outline}}`;
}

export class ValidationCache {
  readonly #last = new WeakMap<ApiKind, Last>();
  /** The fingerprint shape of each kind's last valid object, after admission. */
  readonly #valid = new WeakMap<ApiKind, string>();

  /** Whether the last valid object of the kind had the same content, so that the new object is valid too. */
  isKnown(kind: ApiKind, { shape }: SharedContentFingerprint): boolean {
    return this.#valid.get(kind) === shape;
  }

  noteValid(kind: ApiKind, { shape }: SharedContentFingerprint): void {
    if (shape.length <= CACHED_CHARS_MAX) this.#valid.set(kind, shape);
  }

  /** Returns the cached managedFields for a new object; undefined if they must be computed. */
  managedFields(kind: ApiKind, outline: string, writer: FieldManagerIdentity): ManagedFieldsEntry[] | undefined {
    const last = this.#last.get(kind);
    if (last?.outline !== outline || last.manager !== writer.manager) return undefined;
    return last.managedFields.map((entry) => ({ ...entry, time: writer.time }));
  }

  note(kind: ApiKind, outline: string, { manager }: FieldManagerIdentity, managedFields: ManagedFieldsEntry[]): void {
    if (outline.length > CACHED_CHARS_MAX) return;
    this.#last.set(kind, { outline, manager, managedFields });
  }
}
