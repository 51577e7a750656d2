/** Replaces the object of a write with the result of mutating webhooks and policies. */
import type { NamedObject } from '../reads/raw.ts';

/** Replaces the body of a subresource, but not its kind. */
export function replaceSubresourceBody(object: NamedObject, by: NamedObject): void {
  const { kind, apiVersion } = object;
  const into = object as unknown as Record<string, unknown>;
  for (const key of Object.keys(into)) delete into[key];
  Object.assign(into, by, { kind, apiVersion });
}

/** Replaces the content of the object in place, since the plan holds the same object. Fields that the system sets are kept. */
export function replaceObjectContent(object: NamedObject, by: NamedObject): void {
  const { name, namespace, uid, creationTimestamp, generation, resourceVersion, managedFields } = object.metadata;
  const own = { name, namespace, uid, creationTimestamp, generation, resourceVersion, managedFields };
  const into = object as unknown as Record<string, unknown>;
  for (const key of Object.keys(into)) delete into[key];
  Object.assign(into, by);
  const metadata: Record<string, unknown> = { ...by.metadata };
  for (const [key, value] of Object.entries(own)) {
    if (value === undefined) delete metadata[key];
    else metadata[key] = value;
  }
  object.metadata = metadata as NamedObject['metadata'];
}
