/**
 * Extracts the objects from manifests that users pass to an experiment or a throw-away cluster, and builds the requests
 * that apply them.
 */
import type { KubeObject } from '#src/api/object.ts';
import { withoutServerFields } from '#src/sim/story/steps.ts';
import { discoveredObjectPath, type DiscoveredResource } from './discovery.ts';
import type { TestbedApiClient } from '#src/lab/controllers/stage.ts';

/**
 * Requests strict field validation. Otherwise a misspelled field would be dropped, and the test would cover less than
 * it claims.
 */
export const STRICT_VALIDATION_QUERY = 'fieldValidation=Strict';

/** Unpacks Lists and skips empty documents. Check each object with `missingManifestFields`. */
export function extractManifestObjects(documents: readonly unknown[]): KubeObject[] {
  return documents.flatMap((one) => {
    const { kind, items } = (one ?? {}) as { kind?: unknown; items?: unknown };
    return kind === 'List' && Array.isArray(items) ? (items as unknown[]) : one === null ? [] : [one];
  }) as KubeObject[];
}

export function missingManifestFields(object: KubeObject | null): string[] {
  const fields = { apiVersion: object?.apiVersion, kind: object?.kind, 'metadata.name': object?.metadata?.name };
  return Object.entries(fields).flatMap(([name, value]) => (typeof value === 'string' ? [] : [name]));
}

/** The request for a server-side apply. */
export function serverSideApplyRequest(
  object: KubeObject,
  resource: DiscoveredResource,
  fieldManager: string,
): Parameters<TestbedApiClient['send']> {
  const { metadata = {} } = object;
  const path = discoveredObjectPath(resource, metadata.namespace ?? 'default', metadata.name ?? '');
  const query = `fieldManager=${fieldManager}&force=true&${STRICT_VALIDATION_QUERY}`;
  return ['PATCH', `${path}?${query}`, withoutServerFields(object), 'application/apply-patch+yaml'];
}
