/** How a copy differs from the form that it was given, and the steps that bring it back to that form. Pure. */
import { withImplied } from '#src/api/always-written.ts';
import { EDITABLE } from '#src/api/copy-changes.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import type { Kind } from '#src/api/kinds.ts';
import { deepCopy, type KubeObject } from '#src/api/object.ts';
import { applyMergePatch, differenceOf } from '#src/api/patch/merge-patch.ts';
import { HOME_LABEL } from '#src/api/well-known.ts';
import type { ObjectKey } from './records.ts';
import { asSent } from './sent-form.ts';

/** What users changed in a copy since it was given this form, as a merge patch; undefined if nothing. */
export function editOf(kind: Kind, form: KubeObject, stored: KubeObject): object | undefined {
  if (!EDITABLE.has(kind.kind)) return undefined;
  const given = deepCopy(form);
  applyDefaults(kind, given);
  return differenceOf(comparable(kind, given), comparable(kind, stored)) as object | undefined;
}

/** On a copy: what its cluster adds by itself, for example through a webhook, as a merge patch. It is not propagated. */
export const ADDED_ANNOTATION = 'kontiki/added';

/** The form with what this cluster adds to it. */
export function withAdded(form: KubeObject, stored: KubeObject): KubeObject {
  const text = stored.metadata?.annotations?.[ADDED_ANNOTATION];
  if (text === undefined) return form;
  try {
    return applyMergePatch(form, JSON.parse(text)) as KubeObject;
  } catch {
    return form; // The annotation is malformed.
  }
}

/** The merge patch that reduces a copy to this form; undefined if it has nothing else. */
export function excessOf(kind: Kind, form: KubeObject, stored: KubeObject): object | undefined {
  if (!EDITABLE.has(kind.kind)) return undefined;
  const given = deepCopy(form);
  applyDefaults(kind, given);
  return differenceOf(comparable(kind, stored), comparable(kind, given)) as object | undefined;
}

/** Annotations are ignored: programs use them for things that concern one cluster. */
function comparable({ typeName }: Kind, object: KubeObject): object {
  const { metadata = {}, apiVersion: _version, kind: _kind, ...fields } = asSent(withImplied(typeName, object));
  const { [HOME_LABEL]: _home, ...labels } = metadata.labels ?? {};
  return { ...fields, metadata: { labels } };
}

/** On a copy: the form that it was last given, so that it is written only when that changes. */
export const FORM_ANNOTATION = 'kontiki/form';

export type Step =
  /** Create or update a copy. `takesOver`: it replaces an existing local object. `over`: the copy as the plan saw it. */
  | { type: 'apply'; key: ObjectKey; copy: KubeObject; takesOver: boolean; over?: KubeObject | undefined }
  | { type: 'delete'; key: ObjectKey; copy: KubeObject }
  /** The copy becomes an ordinary object of this cluster. */
  | { type: 'release'; key: ObjectKey; copy: KubeObject }
  /** The object at home: how it differs there. Undefined if it is no longer propagated. */
  | { type: 'mark'; key: ObjectKey; object: KubeObject; here: string | undefined };

/** What a copy has to report. */
export interface Edit {
  /** A merge patch for the effective object; undefined if that already has the changes. */
  change: object | undefined;
  /** Of the last change that is noted on the copy. */
  id: string;
}
