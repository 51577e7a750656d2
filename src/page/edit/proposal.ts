/** Puts the user's changes on top of what others have written meanwhile. */
import type { KubeObject } from '../cluster/live-object.ts';
import { merge } from './merge.ts';
import { LAST_APPLIED, readable } from './yaml-text.ts';

/**
 * Merges the user's edit into the newest version. `base` is the version that the user started from, `mine` the edited
 * version, and `newest` what the cluster has now.
 */
export function proposalOf(of: { base: KubeObject; mine: KubeObject; newest: KubeObject }): {
  object: KubeObject;
  conflicts: string[];
} {
  const { base, mine, newest } = of;
  const merged = merge(plain(base), plain(mine), plain(newest));
  const conflicts = merged.conflicts.filter((field) => !field.startsWith('status'));
  return { object: whole(merged.object, newest), conflicts };
}

/** Removes the resource version, which differs after each write. */
function plain(object: KubeObject): KubeObject {
  const { resourceVersion: _version, ...metadata } = readable(object).metadata;
  return { ...object, metadata };
}

/** Restores the fields that the text leaves out, with their newest values. */
function whole({ metadata, ...object }: KubeObject, newest: KubeObject): KubeObject {
  const { resourceVersion = '', annotations: own = {} } = newest.metadata;
  const applied = own[LAST_APPLIED];
  const annotations = { ...metadata.annotations, ...(applied === undefined ? {} : { [LAST_APPLIED]: applied }) };
  return { ...object, metadata: { ...metadata, annotations, resourceVersion } };
}
