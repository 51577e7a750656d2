/**
 * The pipeline that every registry write passes through. create.ts, patch.ts and delete.ts build the initial draft, and
 * the stages below turn it into the plan that commit.ts proposes.
 * Owns: the order of the stages, which is that of kube-apiserver.
 * Read next: ../admission/admission.ts, ../strategy.ts, metadata.ts, commit.ts.
 */
import type { StatusCause } from '#src/api/api-error.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import {
  invalidObjectError,
  validateCreate,
  validateExternalWrite,
  validateNewMetadata,
  validateUpdate,
} from '#src/api/validation.ts';
import { runMutatingAdmission, runValidatingAdmission, thenMaybeAsync } from '../admission/admission.ts';
import { type ApiWriteDraft, isExternalWrite } from '../admission/attributes.ts';
import { defaultAndValidateApiService, markLocalApiService } from '../extensions/api-services.ts';
import type { AdmissionContext, RegistryCoreSubset } from '../core.ts';
import { acceptNamesIfCrd, applyDefaultsIfCrd, defaultAndValidateCrd } from '../extensions/definitions.ts';
import { validateDeviceResourceFields } from '../device-rules.ts';
import { encodeDraftAsWritePlan } from './encode-draft.ts';
import { yieldIfLargeWrite } from './large-writes.ts';
import { computeFieldOwnership, fingerprintOfNewObject, recordManagedFields } from './managers.ts';
import { updateGeneration, withManagedFields } from './metadata.ts';
import type { ApiWritePlan } from './plan.ts';
import { typeCheckAdmissionPolicy } from '../extensions/policy-types.ts';
import { causesAfterRatcheting } from './ratchet.ts';
import type { NamedObject } from '../reads/raw.ts';
import { allocateServiceAddresses, isServiceKind } from '../services/services.ts';
import { prepareForCreate, prepareForUpdate } from '../strategy.ts';
import { applyVersionGates } from './version-gates.ts';

/** A stage returns a promise only when it must wait, so that most writes are planned synchronously. @throws ApiError. */
type Stage = (draft: ApiWriteDraft) => void | Promise<void>;

const STAGES: readonly Stage[] = [
  fillDefaults,
  // The field manager owns the fields that it sent and the defaults. Fields added by admission and strategies have no
  // owner.
  computeFieldOwnership,
  mutateAsSent,
  applyVersionGates,
  applyStrategy,
  validateKind,
  recordManagedFields,
  admit,
];

/** A deletion has no new object that could be prepared, validated or managed. */
const DELETION_STAGES: readonly Stage[] = [runMutatingAdmission, admit];

/** Runs a draft through the stages, starting at index `from`, and returns its plan. @throws ApiError. */
export function planApiWrite(draft: ApiWriteDraft, from = 0): ApiWritePlan | Promise<ApiWritePlan> {
  const stages = draft.operation === 'DELETE' ? DELETION_STAGES : STAGES;
  for (let at = from; at < stages.length; at += 1) {
    const waiting = stages[at]!(draft) ?? yieldIfLargeWrite(draft.core.clock, draft.bytes);
    if (waiting !== undefined) return waiting.then(() => planApiWrite(draft, at + 1));
  }
  return encodeDraftAsWritePlan(draft);
}

function fillDefaults({ kind, result }: ApiWriteDraft<unknown>): void {
  applyDefaults(kind, result);
  applyDefaultsIfCrd(kind, result);
}

function mutateAsSent(draft: ApiWriteDraft<AdmissionContext>): void | Promise<void> {
  draft.asSent = () => {
    const metadata = { ...withManagedFields(draft.result.metadata, draft.managersOf?.()) };
    for (const field of draft.unsent ?? []) delete metadata[field];
    return { ...draft.result, metadata };
  };
  return thenMaybeAsync(runMutatingAdmission(draft), () => (draft.asSent = undefined));
}

/**
 * Applies the strategy of the kind. This runs after mutating admission, because the resources that a LimitRange adds to
 * a Pod affect its QoS class.
 */
function applyStrategy(draft: ApiWriteDraft<RegistryCoreSubset<'clock' | 'config' | 'random'>>): void {
  const { core, kind, result, old, identity, subresource } = draft;
  const request = { identity, nowMs: core.clock.wallMs(), subresource };
  if (old === undefined) {
    prepareForCreate(kind, result, request);
    return;
  }
  prepareForUpdate(kind, result, old, request);
  if (isServiceKind(kind) && subresource === '') draft.allocation = allocateServiceAddresses(draft, result, old);
  // A binding does not increment the generation, because the Pod's owner did not request the node.
  if (subresource !== 'binding') updateGeneration(kind, result, old);
}

/** Validates the object against the rules of its kind. @throws ApiError 422 with all violations. */
function validateKind(draft: ApiWriteDraft<RegistryCoreSubset<'validationCache' | 'clock' | 'kinds'>>): void {
  const { core, view, kind, result, old } = draft;
  const isChecked = draft.isChecked === true;
  if (old === undefined && !isChecked) draft.fingerprint = fingerprintOfNewObject(draft);
  // Pod validation reads only the spec, so it is skipped if the previous new Pod had the same spec.
  const isKnown = draft.fingerprint !== undefined && core.validationCache.isKnown(kind, draft.fingerprint);
  const found = causesOf(draft, result, old, isKnown || isChecked);
  if (found.length > 0) {
    const causes = causesAfterRatcheting(draft, found, (object, current) => causesOf(draft, object, current, false));
    if (causes.length > 0) throw invalidObjectError(kind, draft.name, causes, result);
  } else if (draft.fingerprint !== undefined) core.validationCache.noteValid(kind, draft.fingerprint);
  acceptNamesIfCrd({ clock: core.clock, view, kind, isChecked }, result, old);
  markLocalApiService(core.clock, kind, result);
  if (draft.subresource === '') typeCheckAdmissionPolicy(core.kinds, kind, result);
}

/**
 * Collects the validation errors. `isKnown` means that a new object is already known to be valid apart from its
 * metadata.
 */
function causesOf(
  draft: ApiWriteDraft<unknown>,
  object: NamedObject,
  old: NamedObject | undefined,
  isKnown: boolean,
): StatusCause[] {
  const { view, kind, subresource } = draft;
  const validateNew = isKnown ? validateNewMetadata : validateCreate;
  const causes = [
    ...(old === undefined ? validateNew(kind, object) : validateUpdate(kind, object, old, subresource)),
    ...defaultAndValidateCrd({ kind, isChecked: draft.isChecked === true }, object, old),
    ...defaultAndValidateApiService(kind, object),
    ...validateDeviceResourceFields({ view, kind }, object, old),
  ];
  if (isExternalWrite(draft))
    causes.push(...validateExternalWrite(kind, object, { current: old, subresource, known: causes }));
  return causes;
}

/** Runs validating admission. Conditions and usage counts that its plugins add become part of the transaction. */
function admit(draft: ApiWriteDraft<AdmissionContext>): void | Promise<void> {
  return runValidatingAdmission(draft, draft);
}
