/** PATCH: applies a patch to the current object and decodes the result as strictly as a body. */
import { ApiError } from '#src/api/api-error.ts';
import { decodeObjectOfKind } from '#src/api/decode.ts';
import type { ApiKind, CustomResourceType } from '#src/api/kinds.ts';
import { formatAsGoValue, GO_VALUE_TEXT_LENGTH_MAX } from '#src/api/patch/go-text.ts';
import { applyJsonPatch } from '#src/api/patch/json-patch.ts';
import { mergeWithoutCopy } from '#src/api/patch/merge-patch.ts';
import { applyStrategicMerge } from '#src/api/patch/strategic-merge.ts';
import { REDACTED_SECRET_TEXT } from '#src/api/validation/causes.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { Patch } from '#src/client/client.ts';
import type { NamedObject } from '../reads/raw.ts';

const SECRET_TYPE = 'io.k8s.api.core.v1.Secret';

/** The type of the object that the patch changes. */
export interface PatchedType {
  typeName: string;
  custom?: CustomResourceType;
}

export function applyPatch(
  type: PatchedType,
  current: unknown,
  patch: Patch,
): { object: NamedObject; warnings: string[] } {
  const patched = applyBody(type, current, patch);
  if (!isRecord(patched)) {
    throw new ApiError(422, 'Invalid', 'the patch does not leave an object');
  }
  const decoded = decodeObjectOfKind(patched, type, {
    fieldValidation: patch.fieldValidation ?? 'Ignore',
    ...(patch.duplicates === undefined ? {} : { duplicates: patch.duplicates }),
    stored: current,
    refuse: (problem) => unfit(shownOf(type, patch, patched), problem),
    words: patch.type === 'strategic' ? 'converter' : 'decoder',
  });
  const object = decoded.object as unknown as NamedObject;
  object.metadata ??= {};
  return { object, warnings: decoded.warnings };
}

/**
 * Returns the text quoted in an error. It is redacted for Secrets, because a user who may patch a Secret may not be
 * allowed to read it, and error messages end up in logs.
 */
function shownOf({ typeName }: PatchedType, patch: Patch, patched: unknown): string {
  if (typeName === SECRET_TYPE) return REDACTED_SECRET_TEXT;
  return patch.type === 'strategic' ? formatAsGoValue(patch.body) : shortened(patched);
}

/**
 * Returns the error for a patch whose result is not a valid object of the type; kubectl shows `The request is invalid:
 * patch: …`.
 */
function unfit(shown: string, problem: string): ApiError {
  const message = `Invalid value: ${JSON.stringify(shown)}: ${problem}`;
  return new ApiError(422, 'Invalid', ` "" is invalid: patch: ${message}`, {
    details: { causes: [{ reason: 'FieldValueInvalid', field: 'patch', message }] },
  });
}

function shortened(value: unknown): string {
  const text = JSON.stringify(value);
  return text.length <= GO_VALUE_TEXT_LENGTH_MAX ? text : `${text.slice(0, GO_VALUE_TEXT_LENGTH_MAX)} …`;
}

function applyBody(type: PatchedType, current: unknown, patch: Patch): unknown {
  if (patch.type === 'json') return applyJsonPatch(current, patch.body);
  // The result is copied when it is decoded.
  if (patch.type === 'merge') return mergeWithoutCopy(current, patch.body);
  // The schema of a custom resource does not say how a strategic patch merges its lists.
  if (type.custom !== undefined) {
    const accepted = ['application/json-patch+json', 'application/merge-patch+json', 'application/apply-patch+yaml'];
    const text = `the body of the request was in an unknown format - accepted media types include: ${accepted.join(', ')}`;
    throw new ApiError(415, 'UnsupportedMediaType', text);
  }
  return applyStrategicMerge(current, patch.body, type.typeName);
}

/** The type of the body of a subresource: that of the object, unless the subresource has its own. */
export function subresourceBodyType(kind: ApiKind, subresource: string): PatchedType {
  const typeName = kind.subresources.find((known) => known.name === subresource)?.typeName;
  return typeName === undefined ? kind : { typeName };
}
