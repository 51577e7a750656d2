/** PUT and PATCH: builds the draft of an update from the stored object and the desired one. */
import { addAlwaysSerializedFields } from '#src/api/always-written.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { applyResizeToPodSpec } from '#src/api/validation/fields/pod-resize.ts';
import { type StoredValue, storedValueByteLength, type StoreKey } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { admissionOptionsOf, thenMaybeAsync } from '../admission/admission.ts';
import { type ApiWriteDraft, isExternalWrite } from '../admission/attributes.ts';
import { requirePodBoundToCallingNode } from '../admission/node-restriction.ts';
import type { RegistryCore } from '../core.ts';
import { objectStoreKey } from '../keys.ts';
import { yieldIfLargeWrite } from './large-writes.ts';
import { metadataAfterSubresourceWrite, unsentSystemFields, withSystemFields } from './metadata.ts';
import { isNamespaceKind } from '../namespaces.ts';
import type { ApiWritePlanner, RegistryWriteRequest } from './plan.ts';
import { decodeObjectAsKind, type NamedObject } from '../reads/raw.ts';
import { badRequest, conflictError, notFoundError, OBJECT_MODIFIED_MESSAGE } from '../refusals.ts';
import { planApiWrite } from './write.ts';

/** Describes how an update turns the stored object into the desired one. */
export interface ObjectUpdateSpec {
  /**
   * Returns the desired object. It does not modify the current object, but may share parts with it. A PUT ignores the
   * current object.
   */
  produce: (current: NamedObject, view: StoreView) => { object: NamedObject; warnings: string[] };
  /** The plan of a create, for kinds that a PUT may create. */
  createInstead?: ApiWritePlanner;
  /** Set for a server-side apply, whose produced object already has its managedFields. */
  isApply?: boolean;
  /**
   * Set for a PUT, which must name a resourceVersion for some kinds. A patch never needs one, since it is applied to
   * the newest state.
   */
  isPut?: boolean;
  /**
   * The stored version that the caller read before it waited, for example for a webhook. The plan is based on this
   * version, so that a change in between makes the write be replanned instead of failing with a conflict.
   */
  from?: StoredValue;
}

/** The fields that each subresource may write, in addition to those of metadata. The other fields keep their values. */
const SUBRESOURCE_FIELDS: Record<string, string[]> = {
  binding: ['spec', 'status'],
  status: ['status'],
  finalize: ['spec'],
  scale: ['spec'],
  ephemeralcontainers: ['spec'],
  resize: ['spec'],
  approval: ['status'],
};

/**
 * Plans a PUT or PATCH: starts a draft from the stored object and the desired one, and keeps the fields that the caller
 * may not change.
 */
export function planObjectUpdate(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  change: ObjectUpdateSpec,
): ApiWritePlanner {
  const { kind, namespace, name, identity, options } = asked;
  const key = objectStoreKey(kind, namespace, name);
  return (view) => {
    const value = change.from ?? view.get(key);
    if (value === undefined) {
      if (change.createInstead !== undefined) return change.createInstead(view);
      throw notFoundError(kind, name);
    }
    const old = decodeObjectAsKind(kind, value);
    // An object stored by an earlier release may lack the fields that are always written, and adding them must not
    // count as a change.
    if (kind.custom === undefined) addAlwaysSerializedFields(kind.typeName, old);
    requirePodBoundToCallingNode(kind, identity, old);
    const bytes = Math.max(storedValueByteLength(value), options.bodyBytes ?? 0);
    return thenMaybeAsync(yieldIfLargeWrite(core.clock, bytes), () => {
      const produced = change.produce(old, view);
      return thenMaybeAsync(yieldIfLargeWrite(core.clock, bytes), () =>
        planApiWrite(begin(core, view, asked, { change, key, revision: value.modRevision, old, produced, bytes })),
      );
    });
  };
}

interface Started {
  change: ObjectUpdateSpec;
  key: StoreKey;
  revision: number;
  old: NamedObject;
  produced: ReturnType<ObjectUpdateSpec['produce']>;
  bytes: number;
}

function begin(core: RegistryCore, view: StoreView, asked: RegistryWriteRequest, started: Started): ApiWriteDraft {
  const { kind, namespace, name, subresource = '', identity, options } = asked;
  const { change, key, revision, old, produced, bytes } = started;
  const isPut = change.isPut === true;
  checkPreconditions(asked, isPut, produced.object, old);
  if (subresource === '' && isExternalWrite(asked)) refuseDeletionMarks(asked, produced.object, old);
  const updated = carryOver({ kind, subresource, isOwnPut: isPut && !isExternalWrite(asked) }, produced.object, old);
  return {
    core,
    request: asked,
    view,
    operation: 'UPDATE',
    kind,
    subresource,
    namespace,
    name,
    object: updated,
    old,
    identity,
    dryRun: options.dryRun === true,
    options: admissionOptionsOf(isPut ? 'UpdateOptions' : 'PatchOptions', options),
    warnings: [],
    annotations: core.annotations ?? {},
    ...(isPut && { unsent: unsentSystemFields(produced.object) }),
    key,
    result: updated,
    revision,
    bytes,
    fieldManager: options.fieldManager,
    sentManagers: produced.object.metadata.managedFields,
    isApply: change.isApply === true,
    isChecked: options.isChecked === true,
    isRestored: options.isRestored === true,
    sentWarnings: produced.warnings,
    conditions: [],
    operations: [],
  };
}

function checkPreconditions(
  asked: RegistryWriteRequest,
  isPut: boolean,
  wanted: NamedObject,
  current: NamedObject,
): void {
  const { kind, name, namespace } = asked;
  const meta = wanted.metadata ?? {};
  const sentName = meta.name ?? '';
  if (sentName !== name) {
    if (sentName === '' && isPut) throw badRequest('name must be provided');
    throw badRequest(`the name of the object (${sentName}) does not match the name on the URL (${name})`);
  }
  if (kind.namespaced && (meta.namespace ?? '') !== '' && meta.namespace !== namespace) {
    const text = `the namespace of the object (${meta.namespace}) does not match the namespace on the request (${namespace})`;
    throw badRequest(text);
  }
  if ((meta.uid ?? '') !== '' && meta.uid !== current.metadata.uid) {
    // Controllers that adopt an object with a patch rely on this 422 to detect a different object with the same name.
    if (!isPut && asked.subresource !== 'scale' && isExternalWrite(asked)) {
      const causes = new ValidationCauses();
      causes.immutable('metadata.uid', meta.uid);
      throw invalidObjectError(kind, name, causes.list);
    }
    const why = `Precondition failed: UID in precondition: ${meta.uid ?? ''}, UID in object meta: ${current.metadata.uid ?? ''}`;
    throw conflictError(kind, name, why);
  }
  const revision = meta.resourceVersion ?? '';
  if (revision === '' || revision === '0') {
    if (isPut && !kind.allowUnconditionalUpdate) {
      throw invalidObjectError(kind, name, [
        {
          reason: 'FieldValueInvalid',
          field: 'metadata.resourceVersion',
          message: 'Invalid value: 0: must be specified for an update',
        },
      ]);
    }
    return;
  }
  if (revision !== current.metadata.resourceVersion) throw conflictError(kind, name, OBJECT_MODIFIED_MESSAGE);
}

/** Rejects an update that sets the deletion fields, because only a delete may start a deletion. */
function refuseDeletionMarks(
  { kind, name }: RegistryWriteRequest,
  { metadata }: NamedObject,
  current: NamedObject,
): void {
  if (current.metadata.deletionTimestamp !== undefined) return;
  const causes = new ValidationCauses();
  for (const mark of ['deletionTimestamp', 'deletionGracePeriodSeconds'] as const)
    if (metadata[mark] !== undefined && metadata[mark] !== null) causes.immutable(`metadata.${mark}`, metadata[mark]);
  if (causes.list.length > 0) throw invalidObjectError(kind, name, causes.list);
}

/** The sent object with the stored values of all fields that the caller may not change. */
function carryOver(
  write: { kind: ApiKind; subresource: string; isOwnPut: boolean },
  wanted: NamedObject,
  current: NamedObject,
): NamedObject {
  const { kind, subresource } = write;
  const sent = wanted.metadata;
  const fields = SUBRESOURCE_FIELDS[subresource];
  const metadata = subresource === '' ? sent : metadataAfterSubresourceWrite(write, sent, current.metadata);
  const updated = subresource === '' ? { ...wanted } : { ...current };
  const into = updated as unknown as Record<string, unknown>;
  // An absent field must stay absent: validation and admission would take a key without a value for a value.
  const takeOver = (field: string, source: object): void => {
    const value = (source as Record<string, unknown>)[field];
    if (value === undefined) delete into[field];
    else into[field] = value;
  };
  for (const field of fields ?? []) takeOver(field, wanted);
  // Other changes of the spec are ignored, as in Kubernetes.
  if (subresource === 'ephemeralcontainers')
    into['spec'] = withEphemeralContainers((current as Pod).spec, (wanted as Pod).spec);
  if (subresource === 'resize') into['spec'] = applyResizeToPodSpec((current as Pod).spec, (wanted as Pod).spec);
  if (subresource === '' && kind.hasStatus) takeOver('status', current);
  updated.apiVersion = kind.apiVersion;
  updated.kind = kind.kind;
  updated.metadata = withSystemFields(metadata, current.metadata);
  if (isNamespaceKind(kind) && subresource === '') keepNamespaceFinalizers(updated, current);
  return updated;
}

function withEphemeralContainers(current: PodSpec | undefined, wanted: PodSpec | undefined): PodSpec {
  const { ephemeralContainers: _before, ...spec } = { containers: [], ...current };
  const after = wanted?.ephemeralContainers ?? [];
  return { ...spec, ...(after.length === 0 ? {} : { ephemeralContainers: after }) };
}

/** spec.finalizers of a Namespace changes only through its finalize subresource. */
function keepNamespaceFinalizers(updated: NamedObject, current: NamedObject): void {
  (updated as NamedObject & Namespace).spec = { ...(current as NamedObject & Namespace).spec };
}
