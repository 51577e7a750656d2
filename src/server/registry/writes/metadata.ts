/** Decides which metadata fields a write may set, and which keep their stored values. Pure. */
import { writableMetadataParts } from '#src/api/writable-fields.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type { NamedObject } from '../reads/raw.ts';

type Metadata = NamedObject['metadata'];

const SYSTEM_FIELDS = [
  'name',
  'namespace',
  'uid',
  'creationTimestamp',
  'deletionTimestamp',
  'deletionGracePeriodSeconds',
  'generation',
  'resourceVersion',
] as const;

/** The metadata fields that Kubernetes sets after mutating admission. */
export const FIELDS_SET_AT_CREATION = ['uid', 'creationTimestamp', 'generation', 'resourceVersion'] as const;
export type SystemField = (typeof FIELDS_SET_AT_CREATION)[number];

/** Returns the system fields that the body of a PUT leaves to the server. */
export const unsentSystemFields = ({ metadata }: NamedObject): SystemField[] =>
  FIELDS_SET_AT_CREATION.filter((field) => !metadata?.[field]);

/** Returns the metadata that results from writing a subresource. */
export function metadataAfterSubresourceWrite(
  { kind, subresource, isOwnPut }: { kind: ApiKind; subresource: string; isOwnPut: boolean },
  sent: Metadata,
  current: Metadata,
): Metadata {
  // Our own components may send a status with little metadata, and then mean to keep the finalizers. Any other write that
  // omits them removes them, as in Kubernetes.
  const parts = writableMetadataParts(kind, subresource).filter(
    (part) => part !== 'finalizers' || !isOwnPut || sent.finalizers !== undefined,
  );
  return { ...current, ...Object.fromEntries(parts.map((part) => [part, sent[part]])) };
}

/** Returns the sent metadata with the stored system fields, and without managedFields, which managers.ts writes. */
export function withSystemFields(sent: Metadata, kept: Metadata): Metadata {
  const metadata: Record<string, unknown> = {};
  // The order of the stored object is kept, so that an unchanged one has unchanged bytes.
  for (const key of new Set([...Object.keys(kept), ...Object.keys(sent)])) {
    metadata[key] = (sent as Record<string, unknown>)[key];
  }
  for (const key of SYSTEM_FIELDS) {
    if (kept[key] === undefined) delete metadata[key];
    else metadata[key] = kept[key];
  }
  delete metadata['selfLink'];
  delete metadata['managedFields'];
  for (const key of Object.keys(metadata)) if (metadata[key] === undefined) delete metadata[key];
  return metadata as Metadata;
}

/** Sets managedFields as the last member of the metadata, which ../reads/raw.ts relies on. */
export function withManagedFields(
  { managedFields: _before, ...metadata }: Metadata,
  managedFields: Metadata['managedFields'],
): Metadata {
  return managedFields === undefined || managedFields.length === 0 ? metadata : { ...metadata, managedFields };
}

/** Increments metadata.generation if the desired state has changed. */
export function updateGeneration(kind: ApiKind, updated: NamedObject, current: NamedObject): void {
  const before = current as unknown as Record<string, unknown>;
  const after = updated as unknown as Record<string, unknown>;
  if (generationFieldsOf(kind, before, after).some((field) => !deepEqual(before[field], after[field]))) {
    updated.metadata.generation = (current.metadata.generation ?? 0) + 1;
  }
}

/**
 * Returns the fields whose changes increment the generation. In a custom resource that is every field except the
 * metadata, and except the status if it is a subresource.
 */
function generationFieldsOf(kind: ApiKind, before: object, after: object): readonly string[] {
  if (kind.custom === undefined) return kind.generationFields;
  const ignored = new Set(['apiVersion', 'kind', 'metadata', ...(kind.hasStatus ? ['status'] : [])]);
  return [...new Set([...Object.keys(before), ...Object.keys(after)])].filter((field) => !ignored.has(field));
}
