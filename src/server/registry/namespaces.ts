/** Namespaces in the writes of other objects: whether they accept new objects, and which cannot be deleted. */
import { KINDS, type Kind } from '#src/api/kinds.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import { NAMESPACE_NAME_LABEL } from '#src/api/well-known.ts';
import { NAMESPACES } from '#src/api/resources.ts';
import type { Condition, Operation } from '#src/base/store/command.ts';
import { markerBytes, decodeValue } from './bytes.ts';
import { openNamespaceKey, objectRange } from './keys.ts';
import type { NamedObject } from './raw.ts';
import { forbidden, notFound } from './refusals.ts';
import { ApiError, type StatusCause } from '#src/api/api-error.ts';
import { deepEqual, formatTime } from '#src/api/object.ts';
import { Causes } from '#src/api/validation/causes.ts';
import { checkDefinition, checkDefinitionUpdate } from '#src/api/custom/check-definition.ts';
import {
  acceptDefinition,
  defaultDefinition,
  isDefinitionKind,
  withTerminating,
  type Definition,
  type TakenNames,
} from '#src/api/custom/definition.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { RegistryCore } from './core.ts';

const NAMESPACE_KEY_PREFIX = '/registry/core/namespaces/';
/** These cannot be deleted, as in the NamespaceLifecycle admission of Kubernetes. */
const PROTECTED = ['default', 'kube-system', 'kube-public'];

export function isNamespaceKind(kind: Kind): boolean {
  return kind.group === '' && kind.resource === 'namespaces';
}

/** The condition of every create in a namespace. @throws ApiError 404 without it, 403 while it is being deleted. */
export function requireOpenNamespace(view: StoreView, kind: Kind, namespace: string, name: string): Condition {
  const key = openNamespaceKey(namespace);
  if (view.get(key) !== undefined) return { type: 'exists', key };
  const stored = view.get(NAMESPACE_KEY_PREFIX + namespace);
  if (stored === undefined) throw notFound(NAMESPACES, namespace);
  throw forbidden(kind, name, `unable to create new content in namespace ${namespace} because it is being terminated`, [
    {
      reason: 'NamespaceTerminating',
      message: `namespace ${namespace} is being terminated`,
      field: 'metadata.namespace',
    },
  ]);
}

export function openMarker(namespace: string): Operation {
  return { type: 'put', key: openNamespaceKey(namespace), ...markerBytes({ namespace }) };
}

/** Works also when the marker is gone already, unlike `delete`. */
export function closeMarker(namespace: string): Operation {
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

/** @throws ApiError 403 for the namespaces that every cluster needs. */
export function refuseProtected(kind: Kind, name: string): void {
  if (isNamespaceKind(kind) && PROTECTED.includes(name)) {
    throw forbidden(kind, name, 'this namespace may not be deleted');
  }
}

// CustomResourceDefinitions: the fields that the server sets, and the rules beyond those of the type table.

/**
 * Fills in defaults, validates, and accepts the names of the definition, in place. It does nothing for other kinds. `current`
 * is undefined for a create.
 */
export function judgeDefinition(
  { core, view, kind, isChecked }: { core: RegistryCore; view: StoreView; kind: Kind; isChecked: boolean },
  object: NamedObject,
  current: NamedObject | undefined,
): StatusCause[] {
  if (!isDefinitionKind(kind)) return [];
  const definition = object as unknown as Definition;
  const causes = new Causes();
  if ((definition.spec as unknown) === undefined) {
    causes.required('spec');
    return causes.list;
  }
  defaultDefinition(definition);
  const isSame = current !== undefined && deepEqual((current as unknown as Definition).spec, definition.spec);
  if (current === undefined) delete definition.status;
  if (!isChecked && (!isSame || !deepEqual((current as unknown as Definition).status, definition.status))) {
    checkDefinition(causes, definition);
  }
  if (current !== undefined && !isSame) checkDefinitionUpdate(causes, definition, current as unknown as Definition);
  if (causes.list.length > 0 || isSame) return causes.list;
  // A release gives definitions only to groups that have none, and its own have different names.
  const others = isChecked ? [] : takenNames(view, kind, definition);
  acceptDefinition(definition, others, formatTime(core.clock.wallMs()));
  return [];
}

function takenNames(view: StoreView, kind: Kind, definition: Definition): TakenNames[] {
  const { group } = definition.spec;
  const fixed = KINDS.filter((known) => known.group === group).map((known) => ({
    plural: known.resource,
    singular: known.singular,
    shortNames: known.shortNames,
    kind: known.kind,
    listKind: known.listKind,
  }));
  const stored = view.range({ ...objectRange(kind, undefined), limit: 0 }).items.flatMap(({ key, value }) => {
    // The name of a definition ends with its group, so that those of other groups need not be decoded.
    if (!key.endsWith(`.${group}`)) return [];
    const other = decodeValue(value) as unknown as Definition;
    const names = other.status?.acceptedNames;
    if (other.spec.group !== group || other.metadata.name === definition.metadata.name || names === undefined)
      return [];
    const { plural, singular = '', shortNames = [], kind: name, listKind = '' } = names;
    return plural === '' ? [] : [{ plural, singular, shortNames, kind: name, listKind }];
  });
  return [...fixed, ...stored];
}

/** Adds the condition Terminating to a definition that is being deleted. */
export function markTerminating(kind: Kind, object: NamedObject, nowMs: number): void {
  if (isDefinitionKind(kind)) withTerminating(object as unknown as Definition, formatTime(nowMs));
}

/** @throws ApiError 405 while the definition of the kind is being deleted. */
export function requireOpenDefinition(kind: Kind): void {
  if (kind.custom?.terminating !== true) return;
  const text = 'create not allowed while custom resource definition is terminating';
  throw new ApiError(405, 'MethodNotAllowed', text, { details: { group: kind.group, kind: kind.resource } });
}
