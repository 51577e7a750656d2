/**
 * A cache for validating Pods created from one template, as a controller does hundreds of times in a row. Pods
 * that differ only in their names and in the random name of the token volume share the first one's result:
 * its spec is valid, and its creator manages the same fields.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { FieldManagerIdentity } from '#src/api/managed-fields/managed-fields.ts';
import type { KubeObject, ManagedFieldsEntry } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';

/** The size limit for cached objects. Larger ones are rare and would only use memory. */
const CACHED_CHARS_MAX = 16 * 1024;

/** An object's content without the fields that differ between objects from the same template. */
export interface SharedContentFingerprint {
  /** JSON of the members other than apiVersion, kind and metadata. */
  readonly content: string;
  /** `content` with a gap wherever the name of a Pod's token volume occurs. */
  readonly shape: string;
  readonly metadata: string;
}

interface Last extends SharedContentFingerprint {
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
  metadata,
  ...members
}: KubeObject): SharedContentFingerprint {
  const { name: _name, uid: _uid, creationTimestamp: _created, ...others } = metadata ?? {};
  const volumes = kind === 'Pod' ? (members as Pod).spec?.volumes : undefined;
  const volume = volumes?.find(({ name }) => TOKEN_VOLUME.test(name))?.name;
  const content = JSON.stringify(members);
  const shape = volume === undefined ? content : content.replaceAll(volume, GAP);
  return { content, shape, metadata: JSON.stringify(others) };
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
  managedFields(
    kind: ApiKind,
    { content, metadata }: SharedContentFingerprint,
    writer: FieldManagerIdentity,
  ): ManagedFieldsEntry[] | undefined {
    const last = this.#last.get(kind);
    if (last === undefined || last.content !== content || last.metadata !== metadata) return undefined;
    if (last.manager !== writer.manager) return undefined;
    return last.managedFields.map((entry) => ({ ...entry, time: writer.time }));
  }

  note(
    kind: ApiKind,
    fingerprint: SharedContentFingerprint,
    { manager }: FieldManagerIdentity,
    managedFields: ManagedFieldsEntry[],
  ): void {
    if (fingerprint.content.length + fingerprint.metadata.length > CACHED_CHARS_MAX) return;
    this.#last.set(kind, { ...fingerprint, manager, managedFields });
  }
}
