/** Compares a copy with its desired form, and defines the steps that bring it back to that form. Pure. */
import { withImpliedValues } from '#src/api/always-written.ts';
import { EDITABLE_PROPAGATED_KINDS } from '#src/api/copy-changes.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { deepCopy, type KubeObject } from '#src/api/object.ts';
import { applyMergePatch, computeMergePatch } from '#src/api/patch/merge-patch.ts';
import { OWNER_CLUSTER_LABEL } from '#src/api/well-known.ts';
import type { PropagatedObjectKey } from './records.ts';
import { toPropagatedForm } from './sent-form.ts';

/**
 * The changes that users made to a copy since it was written with the desired content `form`, as a merge patch;
 * undefined if there are none.
 */
export function userEditOfCopy(kind: ApiKind, form: KubeObject, stored: KubeObject): object | undefined {
  if (!EDITABLE_PROPAGATED_KINDS.has(kind.kind)) return undefined;
  const given = deepCopy(form);
  applyDefaults(kind, given);
  return computeMergePatch(comparable(kind, given), comparable(kind, stored)) as object | undefined;
}

/**
 * The annotation on a copy that holds what its cluster adds by itself, for example through a webhook, as a merge patch.
 * These additions are not propagated.
 */
export const LOCAL_ADDITIONS_ANNOTATION = 'kontiki/added';

/** Returns a copy's desired content plus the fields that this cluster adds to it, for example through webhooks. */
export function withLocallyAddedFields(form: KubeObject, stored: KubeObject): KubeObject {
  const text = stored.metadata?.annotations?.[LOCAL_ADDITIONS_ANNOTATION];
  if (text === undefined) return form;
  try {
    return applyMergePatch(form, JSON.parse(text)) as KubeObject;
  } catch {
    return form; // The annotation is malformed.
  }
}

/** The merge patch that reduces a copy to its desired form; undefined if the copy has nothing extra. */
export function patchToRemoveExtraCopyFields(kind: ApiKind, form: KubeObject, stored: KubeObject): object | undefined {
  if (!EDITABLE_PROPAGATED_KINDS.has(kind.kind)) return undefined;
  const given = deepCopy(form);
  applyDefaults(kind, given);
  return computeMergePatch(comparable(kind, stored), comparable(kind, given)) as object | undefined;
}

/**
 * The parts of an object that are compared. Annotations are ignored, because programs use them for things that concern
 * only one cluster.
 */
function comparable({ typeName }: ApiKind, object: KubeObject): object {
  const {
    metadata = {},
    apiVersion: _version,
    kind: _kind,
    ...fields
  } = toPropagatedForm(withImpliedValues(typeName, object));
  const { [OWNER_CLUSTER_LABEL]: _home, ...labels } = metadata.labels ?? {};
  return { ...fields, metadata: { labels } };
}

/**
 * The annotation on a copy that identifies the desired form it was last written with, so that it is rewritten only when
 * that changes.
 */
export const COPY_DESIRED_STATE_ANNOTATION = 'kontiki/form';

export type PropagatedCopyStep =
  /**
   * Creates or updates a copy. `takesOver` is true if it replaces an existing local object; `over` is the copy as the
   * plan saw it.
   */
  | { type: 'apply'; key: PropagatedObjectKey; copy: KubeObject; takesOver: boolean; over?: KubeObject | undefined }
  | { type: 'delete'; key: PropagatedObjectKey; copy: KubeObject }
  /** Turns the copy into an ordinary object of this cluster. */
  | { type: 'release'; key: PropagatedObjectKey; copy: KubeObject }
  /**
   * Annotates the original object with how it differs in its owner cluster. `here` is undefined if it is no longer
   * propagated.
   */
  | { type: 'mark'; key: PropagatedObjectKey; object: KubeObject; here: string | undefined };

/** A change that a copy has to report to the other clusters. */
export interface CopyEditToReport {
  /** A merge patch for the effective object; undefined if the object already contains the changes. */
  change: object | undefined;
  /** The id of the last change that is recorded on the copy. */
  id: string;
}
