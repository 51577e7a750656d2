/**
 * Validation ratcheting: a rule that has become stricter must not block updates to existing objects. Every validation
 * error of a write passes through here, so a new rule needs no exception of its own: an error is ignored ("excused") if
 * the offending value was already stored. Only a write that would be rejected pays for this.
 * Read next: write.ts (the rules of a kind), ../admission/admission.ts (the rules of plugins).
 */
import type { StatusCause } from '#src/api/api-error.ts';
import { controllerOf, deepCopy, deepEqual, equalBut } from '#src/api/object.ts';
import { validateCreate } from '#src/api/validation.ts';
import { VALIDATION_CAUSES_MAX } from '#src/api/validation/causes.ts';
import { valueAtPath } from '#src/api/validation/field-path.ts';
import type { AdmissionAttributes } from '../admission/attributes.ts';
import type { RegistryCoreSubset } from '../core.ts';
import { objectStoreKey } from '../keys.ts';
import { decodeObjectAsKind, type NamedObject } from '../reads/raw.ts';

/** Validates an object as a new one, or as an update of `old`, and returns the errors. It may modify `object`. */
export type ObjectValidator = (object: NamedObject, old: NamedObject | undefined) => readonly StatusCause[];

const CONTROLLERS = 'system:kube-controller-manager';
const METADATA: ReadonlySet<string> = new Set(['metadata']);

/**
 * Returns the validation errors in `causes` that still reject the write, because the offending value was not already
 * stored. `rules` is the validation that found them.
 */
export function causesAfterRatcheting(
  attributes: AdmissionAttributes<RegistryCoreSubset<'kinds'>>,
  causes: readonly StatusCause[],
  rules: ObjectValidator,
): StatusCause[] {
  const { object, old, isRestored, identity, kind } = attributes;
  if (causes.length === 0 || object === undefined) return [...causes];
  if (isRestored === true) {
    // A restored object is rejected only for a change that is not allowed, or for a name that cannot be part of a store
    // key.
    if (!/^[^/%]+$/.test(attributes.name)) return [...causes];
    const own = faultsOf(attributes, object, rules).map((cause) => findingOf(cause, object));
    return unexcused(causes, object, own);
  }
  if (old === undefined) return identity.user === CONTROLLERS ? notInherited(attributes, object, causes) : [...causes];
  // If the list of errors has reached its limit, it may hide new errors behind those of the stored object, so no error
  // is ignored.
  if (
    causes.length >= VALIDATION_CAUSES_MAX &&
    (!equalBut(object, old, METADATA) || isOfMetadata(causes[VALIDATION_CAUSES_MAX - 1]))
  )
    return [...causes];
  // A custom resource's schema has its own ratcheting, as in Kubernetes (check-value.ts, rules.ts).
  const faults = faultsOf(attributes, old, rules).filter((cause) => kind.custom === undefined || isOfMetadata(cause));
  const stored = faults.map((cause) => findingOf(cause, old));
  // Some rules tolerate a stored error themselves. The matching entries of `stored` are used up first, so that they
  // cannot excuse a second error.
  const excused = rules(deepCopy(object), undefined).filter((cause) => !isAmong(causes, cause));
  unexcused(excused, object, stored);
  return unexcused(causes, object, stored);
}

const isAmong = (causes: readonly StatusCause[], cause: StatusCause): boolean =>
  causes.some(({ field, message }) => field === cause.field && message === cause.message);

const isOfMetadata = (cause: StatusCause | undefined): boolean => cause?.field?.startsWith('metadata.') === true;

/**
 * Returns the errors that the object has regardless of any change: those found by validating it as a new object, and as
 * an update that changes nothing.
 */
function faultsOf({ old }: AdmissionAttributes<unknown>, object: NamedObject, rules: ObjectValidator): StatusCause[] {
  const asNew = rules(deepCopy(object), undefined);
  const unchanged = old === undefined ? [] : rules(deepCopy(object), object);
  return [...asNew, ...unchanged.filter((cause) => !isAmong(asNew, cause))];
}

interface Finding {
  /** The field's path without list indexes, since an item moves when another is inserted before it. */
  field: string;
  message: string;
  /** The field's value, kept because some messages do not include it. */
  value: unknown;
}

function findingOf({ field = '', message }: StatusCause, object: NamedObject): Finding {
  let value = field === '' ? { ...object, metadata: {} } : valueAtPath(object, field);
  // An invalid label is reported on its map, whose other entries may change, so the value is not compared.
  if (typeof value === 'object' && /^Invalid value: "[^"]/.test(message)) value = undefined;
  return { field: field.replace(/\[\d+\]/g, '[]'), message, value };
}

/**
 * Returns the validation errors that match no error of the stored object. Each entry of `known` matches once and is
 * then removed, so a second copy of an invalid item is a new error.
 */
function unexcused(causes: readonly StatusCause[], object: NamedObject, known: Finding[]): StatusCause[] {
  return causes.filter((cause) => {
    const finding = findingOf(cause, object);
    const at = known.findIndex((one) => deepEqual(one, finding));
    if (at >= 0) known.splice(at, 1);
    return at < 0;
  });
}

/**
 * Returns the causes that are not inherited from the owner. A controller creates Pods, ReplicaSets and Jobs from a
 * stored owner's template, including any errors in it.
 */
function notInherited(
  attributes: AdmissionAttributes<RegistryCoreSubset<'kinds'>>,
  object: NamedObject,
  causes: readonly StatusCause[],
): StatusCause[] {
  const { core, view, namespace } = attributes;
  const reference = controllerOf(object);
  const kind = reference && core.kinds.of(reference.apiVersion, reference.kind);
  const value =
    kind?.namespaced === true ? view.get(objectStoreKey(kind, namespace, reference?.name ?? '')) : undefined;
  if (kind === undefined || value === undefined) return [...causes];
  const shortly = ({ field = '', message }: StatusCause): string => `${field.split('.').at(-1)} ${message}`;
  const inherited = new Set(validateCreate(kind, decodeObjectAsKind(kind, value)).map(shortly));
  return causes.filter((cause) => !inherited.has(shortly(cause)));
}
