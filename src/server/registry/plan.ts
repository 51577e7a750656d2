/** What a write is on its way between the two forms that others see: asked for as `Write`, applied as `Transaction`. */
import type { Transaction } from '#src/base/store/command.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { NamedObject } from './raw.ts';
import { ApiError } from '#src/api/api-error.ts';
import { decodeKind } from '#src/api/decode.ts';
import type { CustomType, Kind } from '#src/api/kinds.ts';
import { GO_TEXT_MAX, goText, applyStrategicMerge } from '#src/api/patch/strategic-merge.ts';
import { applyJsonPatch } from '#src/api/patch/json-patch.ts';
import { applyMergePatch } from '#src/api/patch/merge-patch.ts';
import { REDACTED } from '#src/api/validation/causes.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Identity, Patch, WriteOptions } from '#src/client/client.ts';

export interface Place {
  namespace?: string | undefined;
  name: string;
  /** '' or absent: the object itself. */
  subresource?: string | undefined;
}

/** A write without its content. It is the same object whenever the write is planned anew. */
export interface Asked extends Place {
  readonly kind: Kind;
  readonly identity: Identity;
  readonly options: WriteOptions;
}

export interface WriteAnswer {
  /** The object as written, or as it was before its removal. */
  object: NamedObject;
  /** The stored bytes, built at first use; undefined when nothing was written, or when they are in another version. */
  readonly bytes?: Uint8Array | undefined;
  /** The change of the object. */
  outcome: 'created' | 'updated' | 'unchanged' | 'removed';
  /** Texts for `Warning` headers. */
  warnings: string[];
}

/**
 * The transaction of a write, whose first operation is that on the object itself, and what its caller is answered when it is applied.
 * `object` is there without its new resourceVersion; an unchanged or removed object has the old one. Without operations nothing is
 * written.
 */
export interface Plan extends Transaction, Omit<WriteAnswer, 'bytes'> {
  resource: ResourceRef;
  name: string;
}

/** Makes the plan of one write from a state of the store. @throws ApiError for a refusal. */
export type Planner = (view: StoreView) => Plan | Promise<Plan>;

// PATCH: applies a patch to the current object and decodes the result as strictly as a body.

const SECRET_TYPE = 'io.k8s.api.core.v1.Secret';

/** The type of the object that the patch changes. */
export interface PatchedType {
  typeName: string;
  custom?: CustomType;
}

export function applyPatch(
  type: PatchedType,
  current: unknown,
  patch: Patch,
): { object: NamedObject; warnings: string[] } {
  const patched = applyBody(type, current, patch);
  if (typeof patched !== 'object' || patched === null || Array.isArray(patched)) {
    throw new ApiError(422, 'Invalid', 'the patch does not leave an object');
  }
  const decoded = decodeKind(patched, type, {
    fieldValidation: patch.fieldValidation ?? 'Ignore',
    ...(patch.duplicates === undefined ? {} : { duplicates: patch.duplicates }),
    refuse: (problem) => unfit(shownOf(type, patch, patched), problem),
    words: patch.type === 'strategic' ? 'converter' : 'decoder',
  });
  const object = decoded.object as unknown as NamedObject;
  object.metadata ??= {};
  return { object, warnings: decoded.warnings };
}

/** Who may patch a Secret may not always read it, and refusals come into logs. */
function shownOf({ typeName }: PatchedType, patch: Patch, patched: unknown): string {
  if (typeName === SECRET_TYPE) return REDACTED;
  return patch.type === 'strategic' ? goText(patch.body) : shortened(patched);
}

/** The result is no object of the type; kubectl shows `The request is invalid: patch: …`. */
function unfit(shown: string, problem: string): ApiError {
  const message = `Invalid value: ${JSON.stringify(shown)}: ${problem}`;
  return new ApiError(422, 'Invalid', ` "" is invalid: patch: ${message}`, {
    details: { causes: [{ reason: 'FieldValueInvalid', field: 'patch', message }] },
  });
}

function shortened(value: unknown): string {
  const text = JSON.stringify(value);
  return text.length <= GO_TEXT_MAX ? text : `${text.slice(0, GO_TEXT_MAX)} …`;
}

function applyBody(type: PatchedType, current: unknown, patch: Patch): unknown {
  if (patch.type === 'json') return applyJsonPatch(current, patch.body);
  if (patch.type === 'merge') return applyMergePatch(current, patch.body);
  // The schema of a custom resource does not say how a strategic patch merges its lists.
  if (type.custom !== undefined) {
    const accepted = ['application/json-patch+json', 'application/merge-patch+json', 'application/apply-patch+yaml'];
    const text = `the body of the request was in an unknown format - accepted media types include: ${accepted.join(', ')}`;
    throw new ApiError(415, 'UnsupportedMediaType', text);
  }
  return applyStrategicMerge(current, patch.body, type.typeName);
}

/** The type of the body of a subresource: that of the object, unless the subresource has its own. */
export function bodyType(kind: Kind, subresource: string): PatchedType {
  const typeName = kind.subresources.find((known) => known.name === subresource)?.typeName;
  return typeName === undefined ? kind : { typeName };
}
