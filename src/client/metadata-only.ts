/** The part of an object that readers of all kinds need: the garbage collector, namespace deletion and metrics. */
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';

export const CORE_METADATA_FIELDS = [
  'name',
  'namespace',
  'uid',
  'resourceVersion',
  'ownerReferences',
  'finalizers',
  'creationTimestamp',
  'deletionTimestamp',
] as const satisfies (keyof ObjectMeta)[];

/** Strips an object down to `CORE_METADATA_FIELDS`. Its type is kept, because the metrics of Secrets report it. */
export function stripToCoreMetadata({
  apiVersion,
  kind,
  metadata = {},
  type,
}: KubeObject & { type?: unknown }): KubeObject {
  const kept: Record<string, unknown> = {};
  for (const name of CORE_METADATA_FIELDS) {
    // Earlier releases stored a null when an apply had removed the last finalizer or owner.
    const value = metadata[name] ?? undefined;
    if (value !== undefined) kept[name] = value;
  }
  return {
    ...(apiVersion === undefined ? {} : { apiVersion }),
    ...(kind === undefined ? {} : { kind }),
    ...(typeof type === 'string' ? { type } : {}),
    metadata: kept,
  };
}
