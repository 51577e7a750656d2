/** How a copy differs from the form that it was given, and the steps that bring it back to that form. Pure. */
import { EDITABLE } from '#src/api/copy-changes.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import type { Kind } from '#src/api/kinds.ts';
import { deepCopy, type KubeObject } from '#src/api/object.ts';
import { applyMergePatch, differenceOf } from '#src/api/patch/merge-patch.ts';
import { HOME_LABEL } from '#src/api/well-known.ts';
import type { ObjectKey } from './records.ts';
import { asSent } from './sent-form.ts';

/** What people have changed in a copy since it was given this form: a merge patch; undefined: nothing. */
export function editOf(kind: Kind, form: KubeObject, stored: KubeObject): object | undefined {
  if (!EDITABLE.has(kind.kind)) return undefined;
  const given = deepCopy(form);
  applyDefaults(kind, given);
  return differenceOf(comparable(given), comparable(stored)) as object | undefined;
}

/** On a copy: what its cluster adds to it by itself, for example a webhook, as a merge patch. Nobody has asked for that elsewhere. */
export const ADDED_ANNOTATION = 'kontiki/added';

/** The form with what this cluster adds to it. */
export function withAdded(form: KubeObject, stored: KubeObject): KubeObject {
  const text = stored.metadata?.annotations?.[ADDED_ANNOTATION];
  if (text === undefined) return form;
  try {
    return applyMergePatch(form, JSON.parse(text)) as KubeObject;
  } catch {
    return form; // Somebody has damaged it.
  }
}

/** The merge patch that leaves a copy with this form alone; undefined: it has nothing else. */
export function excessOf(kind: Kind, form: KubeObject, stored: KubeObject): object | undefined {
  if (!EDITABLE.has(kind.kind)) return undefined;
  const given = deepCopy(form);
  applyDefaults(kind, given);
  return differenceOf(comparable(stored), comparable(given)) as object | undefined;
}

/** Annotations are left out: programs note there what concerns one cluster. */
function comparable(object: KubeObject): object {
  const { metadata = {}, apiVersion: _version, kind: _kind, ...fields } = asSent(object);
  const { [HOME_LABEL]: _home, ...labels } = metadata.labels ?? {};
  return { ...fields, metadata: { labels } };
}

/** On a copy: the form that it was last given, so that it is written only when that changes. */
export const FORM_ANNOTATION = 'kontiki/form';

export type Step =
  /** Make or change a copy. `takesOver`: an object of this cluster that was there before. `over`: the copy as the plan saw it. */
  | { type: 'apply'; key: ObjectKey; copy: KubeObject; takesOver: boolean; over?: KubeObject | undefined }
  | { type: 'delete'; key: ObjectKey; copy: KubeObject }
  /** The copy becomes an ordinary object of this cluster. */
  | { type: 'release'; key: ObjectKey; copy: KubeObject }
  /** The object at home: how it differs there. Undefined: it is no longer propagated. */
  | { type: 'mark'; key: ObjectKey; object: KubeObject; here: string | undefined };

/** What a copy has to report. */
export interface Edit {
  /** A merge patch for the object as it is in force; undefined: that has the changes already. */
  change: object | undefined;
  /** Of the last change that is noted on the copy. */
  id: string;
}
