/** Namespaces in the writes of other objects: whether they accept new objects, and which cannot be deleted. */
import type { ApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import { NAMESPACES } from '#src/api/resources.ts';
import { NAMESPACE_NAME_LABEL } from '#src/api/well-known.ts';
import type { StoreOperation, TransactionCondition } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { encodeMarkerKeyValue } from './bytes.ts';
import { openNamespaceKey } from './keys.ts';
import type { NamedObject } from './reads/raw.ts';
import { forbiddenError, notFoundError } from './refusals.ts';

const NAMESPACE_KEY_PREFIX = '/registry/core/namespaces/';
/** The namespaces that cannot be deleted, as in Kubernetes' NamespaceLifecycle admission. */
const PROTECTED = ['default', 'kube-system', 'kube-public'];

export function isNamespaceKind(kind: ApiKind): boolean {
  return kind.group === '' && kind.resource === 'namespaces';
}

/**
 * Returns the condition for every create in a namespace. @throws ApiError 404 if the namespace does not exist, 403
 * while it is being deleted.
 */
export function requireOpenNamespace(
  view: StoreView,
  kind: ApiKind,
  namespace: string,
  name: string,
): TransactionCondition {
  const key = openNamespaceKey(namespace);
  if (view.get(key) !== undefined) return { type: 'exists', key };
  const stored = view.get(NAMESPACE_KEY_PREFIX + namespace);
  if (stored === undefined) throw notFoundError(NAMESPACES, namespace);
  throw terminatingNamespaceError(kind, namespace, name);
}

export function terminatingNamespaceError(kind: ApiKind, namespace: string, name: string): ApiError {
  return forbiddenError(
    kind,
    name,
    `unable to create new content in namespace ${namespace} because it is being terminated`,
    [
      {
        reason: 'NamespaceTerminating',
        message: `namespace ${namespace} is being terminated`,
        field: 'metadata.namespace',
      },
    ],
  );
}

export function putOpenNamespaceMarker(namespace: string): StoreOperation {
  return { type: 'put', key: openNamespaceKey(namespace), ...encodeMarkerKeyValue({ namespace }) };
}

/**
 * Returns the operation that removes a namespace's marker. Unlike `delete`, it also works if the marker is already
 * gone.
 */
export function deleteOpenNamespaceMarker(namespace: string): StoreOperation {
  const key = openNamespaceKey(namespace);
  return { type: 'deleteRange', from: key, to: `${key}\u0000`, limit: 1 };
}

/** Sets the fields that the namespace strategy of Kubernetes sets in a new Namespace. */
export function prepareNamespace(object: NamedObject): void {
  const namespace = object as NamedObject & Namespace;
  const finalizers = namespace.spec?.finalizers ?? [];
  namespace.spec = {
    ...namespace.spec,
    finalizers: finalizers.includes('kubernetes') ? finalizers : [...finalizers, 'kubernetes'],
  };
  namespace.status = { phase: 'Active' };
  namespace.metadata.labels = {
    ...namespace.metadata.labels,
    [NAMESPACE_NAME_LABEL]: namespace.metadata.name ?? '',
  };
}

/** Rejects the deletion of a namespace that every cluster needs. @throws ApiError 403. */
export function rejectProtectedNamespace(kind: ApiKind, name: string): void {
  if (isNamespaceKind(kind) && PROTECTED.includes(name)) {
    throw forbiddenError(kind, name, 'this namespace may not be deleted');
  }
}
