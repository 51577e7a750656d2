/** The description of a write that admission gets, and the interface of a plugin. */
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { ManagedFieldsEntry } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { assert } from '#src/base/errors.ts';
import type { TransactionCondition, StoreOperation, StoreKey, StoredValue } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Identity } from '#src/client/client.ts';
import type { SharedContentFingerprint } from '../writes/validation-cache.ts';
import type { AdmissionContext, ApiWriteContext } from '../core.ts';
import type { SystemField } from '../writes/metadata.ts';
import type { NamedObject } from '../reads/raw.ts';
import type { ServiceAllocation } from '../services/services.ts';

export type AdmissionOperation = 'CREATE' | 'UPDATE' | 'DELETE' | 'CONNECT';

/** The type of a subresource's body, where that is not the object itself (binding.ts). */
export interface SubresourceBodyKind {
  group: string;
  version: string;
  kind: string;
}

export interface AdmissionAttributes<Core = AdmissionContext> {
  /** The parts of the registry core that the function receiving these attributes uses; `unknown` if it uses none. */
  core: Core;
  /** The caller's original request. It stays the same object when the write is replanned. */
  request: object;
  /** The state that this write is planned from. When it is replanned, the whole chain runs again with a newer state. */
  view: StoreView;
  operation: AdmissionOperation;
  kind: ApiKind;
  /** The subresource; '' for the object itself. */
  subresource: string;
  /** The type of `object` and `old`, if it differs from `kind`. */
  body?: SubresourceBodyKind;
  namespace: string | undefined;
  name: string;
  /** The new object, which plugins change in place in the mutating phase; undefined for DELETE. */
  object: NamedObject | undefined;
  /** The stored object, which nobody may change here; undefined for CREATE. */
  old: NamedObject | undefined;
  identity: Identity;
  dryRun: boolean;
  /** `CreateOptions`, `UpdateOptions` …, as webhooks see them. */
  options: Record<string, unknown>;
  /** The texts for `Warning` headers, in order. */
  warnings: string[];
  /** The audit annotations, keyed by `plugin/key`. */
  annotations: Record<string, string>;
  /** Whether the object comes from a backup, which means that some release has already accepted it. */
  isRestored?: boolean;
  /** Set during mutating admission. Returns `object` as webhooks and policies see it in that phase. */
  asSent?: (() => NamedObject) | undefined;
}

/** A write in progress. Admission sees it as `AdmissionAttributes`; the write stages add what the transaction needs. */
export interface ApiWriteDraft<Core = ApiWriteContext> extends AdmissionAttributes<Core> {
  readonly key: StoreKey;
  /** The object that will be stored: `object`, except for a deletion, which shows admission no new object. */
  readonly result: NamedObject;
  /** The modRevision of the stored object that the write starts from; 0 for a new object. */
  readonly revision: number;
  /**
   * For a new object: the value stored under its name when planning began, if any. If the name is taken later, the
   * write is replanned.
   */
  readonly taken?: StoredValue | undefined;
  /** Fields that the server has filled in, and that mutating admission does not see. */
  readonly unsent?: readonly SystemField[];
  /** The size of the write; a large one lets other work run between its stages. */
  readonly bytes: number;
  readonly fieldManager?: string | undefined;
  /**
   * The managedFields that the client sent. For a server-side apply they have already been computed, and are stored as
   * they are.
   */
  readonly sentManagers?: ManagedFieldsEntry[] | undefined;
  readonly isApply: boolean;
  /** Whether the object is already known to pass its kind's validation. */
  readonly isChecked?: boolean;
  /** Whether the server generated the new object's name. */
  readonly isGenerated?: boolean;
  /** The warnings of decoding and patching, which come before those of admission. */
  readonly sentWarnings: readonly string[];
  /** Conditions and operations of the transaction, in addition to those of the object itself. */
  readonly conditions: TransactionCondition[];
  readonly operations: StoreOperation[];
  /** The addresses and ports that a changed Service allocates and releases. */
  allocation?: ServiceAllocation;
  /**
   * For a new Pod, a fingerprint of its stored content, without the fields that differ between Pods of one template.
   */
  fingerprint?: SharedContentFingerprint | undefined;
  /** Returns the managedFields entries, computing them on the first call. Set by `computeFieldOwnership`. */
  managersOf?: () => ManagedFieldsEntry[] | undefined;
  /** Whether the update changes nothing, except possibly managedFields. */
  isSame?: boolean;
}

/** The conditions and operations that a plugin adds to the transaction of the write. */
export interface AdmissionEffect {
  conditions: TransactionCondition[];
  operations: StoreOperation[];
}

export interface AdmissionPlugin {
  readonly name: string;
  /** Changes `object` in place. @throws ApiError. */
  mutate?(attributes: AdmissionAttributes): void;
  /** Validates the object in the form in which it will be stored. @throws ApiError. */
  validate?(attributes: AdmissionAttributes): AdmissionEffect | undefined;
}

export function isPodKind(kind: ApiKind): boolean {
  return kind.group === '' && kind.resource === 'pods';
}

/** Looks up a built-in kind, for use as a module constant. */
export function requireBuiltInKind(group: string, version: string, resource: string): ApiKind {
  const kind = findKindByResource({ group, version, resource } satisfies ResourceRef);
  assert(kind !== undefined, `${resource} of ${group}/${version} is no kind`);
  return kind;
}

const JUDGES = new Map(
  [
    'mutatingwebhookconfigurations',
    'validatingwebhookconfigurations',
    'mutatingadmissionpolicies',
    'mutatingadmissionpolicybindings',
    'validatingadmissionpolicies',
    'validatingadmissionpolicybindings',
  ].map((resource) => [resource, requireBuiltInKind('admissionregistration.k8s.io', 'v1', resource)]),
);

/**
 * Returns a kind of admissionregistration.k8s.io. These are cached, because every write looks them up several times.
 */
export function admissionConfigKind(resource: string): ApiKind {
  const kind = JUDGES.get(resource);
  assert(kind !== undefined, `${resource} judge no writes`);
  return kind;
}

/** Matches the user names of controllers, nodes, the federation and Kontiki's other components. */
const OWN_WRITER = /^system:(?!serviceaccount:|anonymous$)/;

/**
 * Whether a write comes from outside the cluster's own components. Only such writes get the `external` checks of the
 * validation tables. The cluster's components derive objects from stored objects, which a release with fewer rules may
 * have accepted: the Pods of an old template, or the mirror of a running Pod. ratchet.ts covers all other rules.
 */
export function isExternalWrite({ identity, isChecked }: Pick<ApiWriteDraft, 'identity' | 'isChecked'>): boolean {
  return isChecked !== true && !OWN_WRITER.test(identity.user);
}
