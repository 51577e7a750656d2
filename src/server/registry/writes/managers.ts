/** managedFields: the manager name under which a write is recorded, and the fields that it comes to own. */
import {
  beginManagedFieldsUpdate,
  FIELD_MANAGER_LENGTH_MAX,
  type FieldManagerIdentity,
  explicitlySetManagedFields,
} from '#src/api/managed-fields/managed-fields.ts';
import { deepEqual, equalBut, formatTime } from '#src/api/object.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Identity } from '#src/client/client.ts';
import { type ApiWriteDraft, isPodKind } from '../admission/attributes.ts';
import { fieldOutlineOf, sharedContentFingerprintOf, type SharedContentFingerprint } from './validation-cache.ts';
import type { RegistryCoreSubset } from '../core.ts';
import { LARGE_OBJECT_BYTES } from './large-writes.ts';
import { withManagedFields } from './metadata.ts';
import type { NamedObject } from '../reads/raw.ts';

/**
 * Returns the field manager's name: the one in the request, else the program in the user agent, else the last part of
 * the user's name.
 */
export function fieldManagerNameOf(identity: Identity, fieldManager: string | undefined): string {
  if (fieldManager !== undefined && fieldManager !== '') return fieldManager;
  const program = identity.userAgent?.split('/')[0] ?? '';
  if (program !== '') return program.slice(0, FIELD_MANAGER_LENGTH_MAX);
  if (identity.user.startsWith('system:node:')) return 'kubelet';
  return identity.user.slice(identity.user.lastIndexOf(':') + 1).slice(0, FIELD_MANAGER_LENGTH_MAX);
}

export function managedFieldsWriterOf(
  core: { clock: Clock },
  identity: Identity,
  { fieldManager, subresource = '' }: { fieldManager?: string | undefined; subresource?: string },
): FieldManagerIdentity {
  // A write to the scale, binding or resize subresource changes the object itself, so its managedFields entry names the
  // subresource.
  return { manager: fieldManagerNameOf(identity, fieldManager), subresource, time: formatTime(core.clock.wallMs()) };
}

/**
 * Returns the validation cache's fingerprint of a new Pod, unless it is too large to serialize quickly. Other objects
 * rarely come from a template.
 */
export function fingerprintOfNewObject({
  kind,
  result,
  bytes,
}: ApiWriteDraft<unknown>): SharedContentFingerprint | undefined {
  return isPodKind(kind) && bytes < LARGE_OBJECT_BYTES ? sharedContentFingerprintOf(result) : undefined;
}

/** Prepares the computation of which fields the write changes. */
export function computeFieldOwnership(draft: ApiWriteDraft<RegistryCoreSubset<'validationCache' | 'clock'>>): void {
  const compute = draft.old === undefined ? managersOfNew(draft) : managersOfChanged(draft, draft.old);
  let known: { entries: Entries } | undefined;
  draft.managersOf = () => (known ??= { entries: compute() }).entries;
}

/** Writes the resulting managedFields into the object. */
export function recordManagedFields(draft: ApiWriteDraft<unknown>): void {
  const { old, result, managersOf } = draft;
  if (old !== undefined) draft.isSame = saysTheSame(old, result);
  result.metadata = withManagedFields(result.metadata, managersOf?.());
}

type Entries = NamedObject['metadata']['managedFields'];

function managersOfNew(draft: ApiWriteDraft<RegistryCoreSubset<'validationCache' | 'clock'>>): () => Entries {
  const { core, kind, result, sentManagers } = draft;
  if (draft.isApply || (draft.isChecked === true && sentManagers !== undefined)) return () => sentManagers;
  const writer = managedFieldsWriterOf(core, draft.identity, draft);
  // The creation time is used, so that a replanned write shows webhooks the same object.
  writer.time = result.metadata.creationTimestamp ?? writer.time;
  const outline = kind.custom === undefined && draft.bytes < LARGE_OBJECT_BYTES ? fieldOutlineOf(result) : undefined;
  const known = outline === undefined ? undefined : core.validationCache.managedFields(kind, outline, writer);
  if (known !== undefined) return () => known;
  const entries = beginManagedFieldsUpdate(kind, undefined, result, writer);
  return () => {
    const managedFields = entries();
    if (outline !== undefined) core.validationCache.note(kind, outline, writer, managedFields);
    return managedFields;
  };
}

function managersOfChanged(draft: ApiWriteDraft<RegistryCoreSubset<'clock'>>, old: NamedObject): () => Entries {
  const { core, kind, result, sentManagers } = draft;
  if (draft.isApply || draft.isChecked === true) return () => sentManagers;
  const before = old.metadata.managedFields;
  // A client may edit the managedFields entries directly, or clear them.
  const isEdited = draft.subresource === '' && !deepEqual(sentManagers, before);
  const managedFields = (isEdited ? explicitlySetManagedFields(sentManagers) : undefined) ?? before;
  if (saysTheSame(old, result)) return () => managedFields;
  const live = { ...old, metadata: withManagedFields(old.metadata, managedFields) };
  return beginManagedFieldsUpdate(kind, live, result, managedFieldsWriterOf(core, draft.identity, draft));
}

const METADATA: ReadonlySet<string> = new Set(['metadata']);
const UNCOMPARED: ReadonlySet<string> = new Set(['resourceVersion', 'managedFields']);

/**
 * Whether two versions are equal apart from resourceVersion and managedFields. A write that changes nothing does not
 * change field ownership either.
 */
function saysTheSame(old: NamedObject, result: NamedObject): boolean {
  return equalBut(old, result, METADATA) && equalBut(old.metadata, result.metadata, UNCOMPARED);
}
