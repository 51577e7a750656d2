/**
 * The way of every write through the registry. create.ts, patch.ts and delete.ts say how their draft begins; the stages
 * below lead it to the plan that commit.ts proposes.
 * Owns: the order of the stages, which is that of kube-apiserver.
 * Read next: admission/admission.ts, strategy.ts, metadata.ts, commit.ts.
 */
import type { StatusCause } from '#src/api/api-error.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import { invalid, validateCreate, validateFields, validateNewMetadata, validateUpdate } from '#src/api/validation.ts';
import { mutate, validate } from './admission/admission.ts';
import { isPodKind, type Draft, isFromOutside } from './admission/attributes.ts';
import { judgeApiService } from './api-services.ts';
import { judgeDefinition } from './definitions.ts';
import { judgeDevices } from './device-rules.ts';
import { encode, isWritten } from './encode-draft.ts';
import { betweenStages } from './large-writes.ts';
import { compareFields, likenessOfNew, recordManagers } from './managers.ts';
import { countGeneration } from './metadata.ts';
import type { Plan } from './plan.ts';
import { checkPolicyTypes } from './policy-types.ts';
import { allocateAddresses, isServiceKind } from './services.ts';
import { prepareForCreate, prepareForUpdate } from './strategy.ts';

/** A stage returns a promise only when it must wait, so that most writes are planned synchronously. @throws ApiError. */
type Stage = (draft: Draft) => void | Promise<void>;

const STAGES: readonly Stage[] = [
  fillDefaults,
  mutate,
  applyStrategy,
  judge,
  // Two stages of about equal length.
  compareFields,
  recordManagers,
  admit,
];

/** A deletion has no new object that could be prepared, judged or managed. */
const DELETION_STAGES: readonly Stage[] = [mutate, admit];

/** The plan of a draft, from the stage `from` on. @throws ApiError. */
export function planWrite(draft: Draft, from = 0): Plan | Promise<Plan> {
  const stages = draft.operation === 'DELETE' ? DELETION_STAGES : STAGES;
  for (let at = from; at < stages.length; at += 1) {
    const waiting = stages[at]!(draft) ?? betweenStages(draft.core.clock, draft.bytes);
    if (waiting !== undefined) return waiting.then(() => planWrite(draft, at + 1));
  }
  return encode(draft);
}

function fillDefaults({ kind, result }: Draft): void {
  applyDefaults(kind, result);
}

/** After mutating admission: what a LimitRange gives a Pod counts for its quality of service. */
function applyStrategy(draft: Draft): void {
  const { core, view, kind, result, old, identity, subresource } = draft;
  const request = { identity, nowMs: core.clock.wallMs(), subresource };
  if (old === undefined) {
    prepareForCreate(kind, result, request);
    return;
  }
  prepareForUpdate(kind, result, old, request);
  if (isServiceKind(kind) && subresource === '')
    draft.allocation = allocateAddresses({ core, view, kind }, result, old);
  // The node is not something that the Pod's owner has asked for.
  if (subresource !== 'binding') countGeneration(kind, result, old);
}

/** The rules of the kind. @throws ApiError 422 with all that is wrong. */
function judge(draft: Draft): void {
  const { core, view, kind, result, old } = draft;
  const causes = [
    ...(old === undefined ? judgeNew(draft) : validateUpdate(kind, result, old, draft.subresource)),
    ...judgeDefinition({ clock: core.clock, view, kind, isChecked: draft.isChecked === true }, result, old),
    ...judgeApiService(core.clock, kind, result),
    ...judgeDevices({ view, kind }, result, old),
  ];
  if (isFromOutside(draft))
    causes.push(...validateFields(kind, result, { current: old, subresource: draft.subresource, known: causes }));
  if (causes.length > 0) throw invalid(kind, draft.name, causes, result);
  if (draft.subresource === '') checkPolicyTypes(core.kinds, kind, result);
}

/** The rules of Pods look at the spec alone: they are not asked again about one that the last new Pod had. */
function judgeNew(draft: Draft): StatusCause[] {
  const { core, kind, result } = draft;
  if (draft.isChecked === true) return validateNewMetadata(kind, result);
  if (isPodKind(kind)) draft.likeness = likenessOfNew(draft);
  const isKnown = draft.likeness !== undefined && core.alike.isKnown(kind, draft.likeness);
  return isKnown ? validateNewMetadata(kind, result) : validateCreate(kind, result);
}

/** Validating admission; what its plugins want to hold or to count becomes part of the transaction. */
function admit(draft: Draft): void | Promise<void> {
  return validate(draft, draft, isWritten(draft));
}
