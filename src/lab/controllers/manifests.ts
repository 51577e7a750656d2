/** Manifests that users give to an experiment or a throw-away cluster: the objects in their documents, and how one is applied. */
import type { KubeObject } from '#src/api/object.ts';
import { pathOf, type Resource } from './discovery.ts';
import type { Api } from './stage.ts';

/** A misspelled field would be dropped, and the test would cover less than it says. */
export const STRICT = 'fieldValidation=Strict';

/** Unpacks Lists and skips empty documents. Check each object with `missingFieldsOf`. */
export function objectsIn(documents: readonly unknown[]): KubeObject[] {
  return documents.flatMap((one) => {
    const { kind, items } = (one ?? {}) as { kind?: unknown; items?: unknown };
    return kind === 'List' && Array.isArray(items) ? (items as unknown[]) : one === null ? [] : [one];
  }) as KubeObject[];
}

export function missingFieldsOf(object: KubeObject | null): string[] {
  const fields = { apiVersion: object?.apiVersion, kind: object?.kind, 'metadata.name': object?.metadata?.name };
  return Object.entries(fields).flatMap(([name, value]) => (typeof value === 'string' ? [] : [name]));
}

/** The request for a server-side apply. */
export function applyRequest(object: KubeObject, resource: Resource, fieldManager: string): Parameters<Api['send']> {
  // A manifest that was read from a cluster has these, and an apply would be refused for them.
  const { managedFields: _managers, resourceVersion: _version, uid: _uid, ...metadata } = object.metadata ?? {};
  const path = pathOf(resource, metadata.namespace ?? 'default', metadata.name ?? '');
  const query = `fieldManager=${fieldManager}&force=true&${STRICT}`;
  return ['PATCH', `${path}?${query}`, { ...object, metadata }, 'application/apply-patch+yaml'];
}
