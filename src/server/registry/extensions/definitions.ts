/** CustomResourceDefinitions: the fields that the server sets, and the rules beyond those of the type table. */
import type { StatusCause } from '#src/api/api-error.ts';
import { validateCrd, validateCrdUpdate } from '#src/api/custom/check-definition.ts';
import {
  acceptCrdNames,
  applyCrdDefaults,
  isCrdKind,
  markCrdTerminating,
  type CustomResourceDefinition,
  type TakenCrdNames,
} from '#src/api/custom/definition.ts';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import { deepEqual, formatTime } from '#src/api/object.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { decodeStoredObject } from '../bytes.ts';
import { objectKeyRange } from '../keys.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError } from '../refusals.ts';

/** Applies a CRD's defaults in place. Does nothing for other kinds. */
export function applyDefaultsIfCrd(kind: ApiKind, object: NamedObject): void {
  if (isCrdKind(kind) && 'spec' in object) applyCrdDefaults(object as unknown as CustomResourceDefinition);
}

/**
 * Applies a CRD's defaults in place, and validates it. Does nothing for other kinds. `current` is undefined for a
 * create.
 */
export function defaultAndValidateCrd(
  { kind, isChecked }: { kind: ApiKind; isChecked: boolean },
  object: NamedObject,
  current: NamedObject | undefined,
): StatusCause[] {
  if (!isCrdKind(kind)) return [];
  const definition = object as unknown as CustomResourceDefinition;
  const causes = new ValidationCauses();
  if ((definition.spec as unknown) === undefined) {
    causes.required('spec');
    return causes.list;
  }
  applyCrdDefaults(definition);
  const isSame =
    current !== undefined && deepEqual((current as unknown as CustomResourceDefinition).spec, definition.spec);
  if (current === undefined) delete definition.status;
  if (
    !isChecked &&
    (!isSame || !deepEqual((current as unknown as CustomResourceDefinition).status, definition.status))
  ) {
    validateCrd(causes, definition);
  }
  if (current !== undefined && !isSame)
    validateCrdUpdate(causes, definition, current as unknown as CustomResourceDefinition);
  return causes.list;
}

/** Sets the accepted names of a CRD whose spec has changed, in place. Does nothing for other kinds. */
export function acceptNamesIfCrd(
  { clock, view, kind, isChecked }: { clock: Clock; view: StoreView; kind: ApiKind; isChecked: boolean },
  object: NamedObject,
  current: NamedObject | undefined,
): void {
  const definition = object as unknown as CustomResourceDefinition;
  if (!isCrdKind(kind) || deepEqual((current as CustomResourceDefinition | undefined)?.spec, definition.spec)) return;
  // Built-in CRDs need no conflict check: a release adds them only to groups that have none, and their names differ
  // from each other.
  const others = isChecked ? [] : takenNames(view, kind, definition);
  acceptCrdNames(definition, others, formatTime(clock.wallMs()));
}

function takenNames(view: StoreView, kind: ApiKind, definition: CustomResourceDefinition): TakenCrdNames[] {
  const { group } = definition.spec;
  const fixed = BUILT_IN_KINDS.filter((known) => known.group === group).map((known) => ({
    plural: known.resource,
    singular: known.singular,
    shortNames: known.shortNames,
    kind: known.kind,
    listKind: known.listKind,
  }));
  const stored = view
    .range({ ...objectKeyRange(kind, undefined), ...UNLIMITED_RANGE_READ })
    .items.flatMap(({ key, value }) => {
      // A CRD's name ends with its group, so those of other groups need not be decoded.
      if (!key.endsWith(`.${group}`)) return [];
      const other = decodeStoredObject(value) as unknown as CustomResourceDefinition;
      const names = other.status?.acceptedNames;
      if (other.spec.group !== group || other.metadata.name === definition.metadata.name || names === undefined)
        return [];
      const { plural, singular = '', shortNames = [], kind: name, listKind = '' } = names;
      return plural === '' ? [] : [{ plural, singular, shortNames, kind: name, listKind }];
    });
  return [...fixed, ...stored];
}

/** Adds the cleanup finalizer and the condition Terminating to a definition that is being deleted. */
export function markTerminatingIfCrd(kind: ApiKind, object: NamedObject, nowMs: number): void {
  if (isCrdKind(kind)) markCrdTerminating(object as unknown as CustomResourceDefinition, formatTime(nowMs));
}

/** Rejects a create while the kind's CRD is being deleted. @throws ApiError 403. */
export function requireCrdNotTerminating(kind: ApiKind, name: string): void {
  if (kind.custom?.terminating === true)
    throw forbiddenError(kind, name, 'create not allowed while custom resource definition is terminating');
}
