/**
 * Checks with a quorum read whether an object exists. A possibly stale cache is not enough before a step that cannot be
 * undone.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';

/** Finds a stored object; undefined if there is none of that name. */
export async function findStoredObject<T extends KubeObject>(
  client: Client,
  resource: ResourceRef,
  { name, namespace }: { name: string; namespace?: string | undefined },
): Promise<T | undefined> {
  try {
    return await client.get<T>(resource, name, namespace === undefined ? {} : { namespace });
  } catch (error) {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  }
}
