/** The last step of a write: a draft becomes the conditions and operations of a transaction. */
import { convertToStorageVersion } from '#src/api/convert.ts';
import { isCrdKind } from '#src/api/custom/definition.ts';
import { type ApiKind, missingControllerWarnings } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import { objectWarnings } from '#src/api/warnings.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import { type ApiWriteDraft, isPodKind } from '../admission/attributes.ts';
import { releaseCrdGroupKey } from '../admission/definition-names.ts';
import { releaseQuota } from '../admission/resource-quota.ts';
import { decodeStoredObject, splitAroundRevision } from '../bytes.ts';
import type { RegistryCoreSubset } from '../core.ts';
import { deleteOpenNamespaceMarker, isNamespaceKind, putOpenNamespaceMarker } from '../namespaces.ts';
import type { ApiWritePlan } from './plan.ts';
import type { NamedObject } from '../reads/raw.ts';
import { alreadyExistsError, generatedNameTakenError } from '../refusals.ts';
import { deleteEndpointsOf } from '../services/service-endpoints.ts';
import { allocateServiceAddresses, isServiceKind, releaseServiceAddresses } from '../services/services.ts';

export function encodeDraftAsWritePlan(
  draft: ApiWriteDraft<RegistryCoreSubset<'clock' | 'config' | 'objectCache' | 'random'>>,
): ApiWritePlan {
  return draft.old === undefined ? planNew(draft) : planChanged(draft, draft.old);
}

/** Returns the plan for a write that changes nothing. */
export function planNoOpWrite(kind: ApiKind, object: NamedObject, warnings: string[]): ApiWritePlan {
  const name = object.metadata.name ?? '';
  return { resource: kind, name, outcome: 'unchanged', object, conditions: [], operations: [], warnings };
}

/** Plans the write of a new object. @throws ApiError 409 if the name is taken. */
function planNew(draft: ApiWriteDraft<RegistryCoreSubset<'config' | 'random'>>): ApiWritePlan {
  const { kind, key, name, result, taken } = draft;
  if (taken !== undefined) {
    const isGoing = decodeStoredObject(taken).metadata.deletionTimestamp !== undefined;
    throw draft.isGenerated === true ? generatedNameTakenError(kind, name) : alreadyExistsError(kind, name, isGoing);
  }
  const allocation = isServiceKind(kind) ? allocateServiceAddresses(draft, result, undefined) : undefined;
  const stored = convertToStorageVersion(kind, result);
  // The JSON in the template fingerprint is reused, since it equals the stored object's JSON unless a
  // conversion or newly allocated addresses have changed it.
  const content = stored === result && allocation === undefined ? draft.fingerprint?.content : undefined;
  const put: StoreOperation = { type: 'put', key, ...splitAroundRevision(stored, content) };
  const marker = isNamespaceKind(kind) ? [putOpenNamespaceMarker(name)] : [];
  return {
    resource: kind,
    name,
    outcome: 'created',
    object: asRead(kind, result),
    conditions: [{ type: 'absent', key }, ...draft.conditions, ...(allocation?.conditions ?? [])],
    operations: [put, ...marker, ...(allocation?.operations ?? []), ...draft.operations],
    warnings: [
      ...draft.sentWarnings,
      ...missingControllerWarnings(kind),
      ...objectWarnings(kind, result),
      ...draft.warnings,
    ],
  };
}

/**
 * Returns the object as a reader will see it. A custom resource is stored without a status, but reading it fills in the
 * defaults from its schema.
 */
function asRead(kind: ApiKind, object: NamedObject): NamedObject {
  if (kind.custom === undefined) return object;
  const read = { ...object };
  kind.custom.applyDefaults(read);
  return read;
}

/** Whether the update has to be written; false if it leaves the object unchanged. */
function isWritten(draft: ApiWriteDraft<unknown>): boolean {
  const { allocation, isSame, result, old } = draft;
  if (isSame !== true || (allocation?.operations.length ?? 0) > 0) return true;
  return !deepEqual(result.metadata.managedFields, old?.metadata.managedFields) || isInFormerStorageVersion(draft);
}

/** As in Kubernetes, an update without a change moves a custom resource to its storage version. Migrations rely on it. */
function isInFormerStorageVersion({ kind, view, key }: ApiWriteDraft<unknown>): boolean {
  const value = kind.custom === undefined ? undefined : view.get(key);
  return value !== undefined && decodeStoredObject(value, true).apiVersion !== kind.storedAs.apiVersion;
}

function planChanged(
  draft: ApiWriteDraft<RegistryCoreSubset<'clock' | 'objectCache'>>,
  old: NamedObject,
): ApiWritePlan {
  const { kind, key, name, result, allocation = { conditions: [], operations: [] } } = draft;
  const unchanged = planNoOpWrite(kind, old, warningsOfChange(draft, old));
  if (!isWritten(draft)) return unchanged;
  const conditions: ApiWritePlan['conditions'] = [{ type: 'modRevision', key, revision: draft.revision }];
  if (isReadyForRemoval(kind, result)) {
    const endpoints = isServiceKind(kind) ? deleteEndpointsOf(draft, old) : undefined;
    const group = isCrdKind(kind) ? releaseCrdGroupKey(draft.view, kind, old) : undefined;
    // An update returns the updated object. A delete returns the object as it was, or a Pod with its deletion timestamp
    // and grace period.
    return {
      ...unchanged,
      outcome: 'removed',
      removedBytes: draft.bytes,
      object: draft.object ?? (isPodKind(kind) ? result : old),
      conditions: [...conditions, ...(endpoints?.conditions ?? []), ...(group?.conditions ?? [])],
      operations: [...removalOf(draft, old), ...(endpoints?.operations ?? []), ...(group?.operations ?? [])],
    };
  }
  const put: StoreOperation = { type: 'put', key, ...splitAroundRevision(convertToStorageVersion(kind, result)) };
  const { deletionTimestamp } = old.metadata;
  const isMarked = deletionTimestamp === undefined && result.metadata.deletionTimestamp !== undefined;
  const marker = isMarked && isNamespaceKind(kind) ? [deleteOpenNamespaceMarker(name)] : [];
  return {
    ...unchanged,
    outcome: 'updated',
    isDeletion: draft.operation === 'DELETE',
    object: result,
    conditions: [...conditions, ...allocation.conditions, ...draft.conditions],
    operations: [put, ...marker, ...allocation.operations, ...draft.operations],
  };
}

function warningsOfChange({ kind, operation, result, ...draft }: ApiWriteDraft<unknown>, old: NamedObject): string[] {
  const isWritersOwn = operation === 'UPDATE' && result.metadata.generation !== old.metadata.generation;
  const own = isWritersOwn ? [...missingControllerWarnings(kind), ...objectWarnings(kind, result)] : [];
  return [...draft.sentWarnings, ...own, ...draft.warnings];
}

/**
 * Returns the operations that remove an object, starting with its own delete. They release the resources that the
 * stored version holds, not those of the version that this write would have produced.
 */
function removalOf(
  { core, view, kind, key, name }: ApiWriteDraft<RegistryCoreSubset<'clock' | 'objectCache'>>,
  old: NamedObject,
): StoreOperation[] {
  const operations: StoreOperation[] = [{ type: 'delete', key }];
  if (isServiceKind(kind)) operations.push(...releaseServiceAddresses(view, old));
  if (isNamespaceKind(kind)) operations.push(deleteOpenNamespaceMarker(name));
  return [...operations, ...releaseQuota({ core, view }, kind, old, core.clock.wallMs())];
}

/**
 * Whether an object is marked for deletion and has no finalizers and no grace period left. The write that leaves it in
 * this state removes it.
 */
export function isReadyForRemoval(kind: ApiKind, object: NamedObject): boolean {
  const { metadata } = object;
  if (metadata.deletionTimestamp === undefined) return false;
  if ((metadata.finalizers ?? []).length > 0 || (metadata.deletionGracePeriodSeconds ?? 0) > 0) return false;
  return !isNamespaceKind(kind) || ((object as NamedObject & Namespace).spec?.finalizers ?? []).length === 0;
}
