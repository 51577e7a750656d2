/** Puts the user's changes on top of what others have written meanwhile. */
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { mergeThreeWay } from './merge.ts';
import { KUBECTL_LAST_APPLIED_KEY, withoutBookkeepingFields } from './yaml-text.ts';

/**
 * Merges the user's edit into the newest version. `base` is the version that the user started from, `mine` the edited
 * version, and `newest` what the cluster has now.
 */
export function rebaseUserEdit(of: {
  base: DashboardKubeObject;
  mine: DashboardKubeObject;
  newest: DashboardKubeObject;
}): {
  object: DashboardKubeObject;
  conflicts: string[];
} {
  const { base, mine, newest } = of;
  const merged = mergeThreeWay(plain(base), plain(mine), plain(newest));
  const conflicts = merged.conflicts.filter((field) => !field.startsWith('status'));
  return { object: whole(merged.object, newest), conflicts };
}

/** Removes the resource version, which differs after each write. */
function plain(object: DashboardKubeObject): DashboardKubeObject {
  const { resourceVersion: _version, ...metadata } = withoutBookkeepingFields(object).metadata;
  return { ...object, metadata };
}

/** Restores the fields that the edited YAML omits, with their newest values. */
function whole({ metadata, ...object }: DashboardKubeObject, newest: DashboardKubeObject): DashboardKubeObject {
  const { resourceVersion = '', annotations: own = {} } = newest.metadata;
  const applied = own[KUBECTL_LAST_APPLIED_KEY];
  const annotations = {
    ...metadata.annotations,
    ...(applied === undefined ? {} : { [KUBECTL_LAST_APPLIED_KEY]: applied }),
  };
  return { ...object, metadata: { ...metadata, annotations, resourceVersion } };
}
