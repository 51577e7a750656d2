/**
 * Taints that users set on a Cluster object, in any cluster of the federation. They keep new objects away, or evict
 * running ones. Each Cluster object records the taints of the shared state, so that a local user's change can be
 * distinguished from one that comes from another cluster.
 *
 *   taints/CLUSTER   the taints of a cluster
 */
import { deepEqual, formatTime, type KubeObject } from '#src/api/object.ts';
import { boundedListCheck, boundedStringCheck, objectShapeCheck, oneOfCheck, optionalCheck } from '#src/base/shape.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { ClusterTaint } from '../placement/member.ts';
import { readCachedFederationRecords } from './records.ts';

export const CLUSTER_TAINTS_PREFIX = 'taints/';
/**
 * The annotation on a Cluster object that records its taints in the shared state at the time when the object was
 * written.
 */
export const SYNCED_CLUSTER_TAINTS_ANNOTATION = 'kontiki/taints';
const TAINTS_MAX = 100;

/** The taints to write to a Cluster object, and those to record in its annotation. */
export interface ClusterObjectTaints {
  taints: ClusterTaint[];
  /** The taints in the federation's shared state. */
  shared: ClusterTaint[];
}

interface TaintedObject extends KubeObject {
  spec?: { taints?: ClusterTaint[] };
}

const isTaints = objectShapeCheck({
  taints: boundedListCheck(
    objectShapeCheck({
      key: boundedStringCheck(317),
      value: optionalCheck(boundedStringCheck(63)),
      effect: oneOfCheck('NoSchedule', 'NoExecute'),
      timeAdded: optionalCheck(boundedStringCheck(64)),
    }),
    TAINTS_MAX,
  ),
});

export function readSharedClusterTaints(view: StoreView): Map<ClusterName, ClusterTaint[]> {
  const all = [...readCachedFederationRecords<{ taints: ClusterTaint[] }>(view, CLUSTER_TAINTS_PREFIX)];
  return new Map(all.flatMap(([cluster, record]) => (isTaints(record) ? [[cluster, record.taints]] : [])));
}

/**
 * Computes the taints that a Cluster object should show. The result's `wanted` is set if a user has changed the taints;
 * that change must be written to the shared state first.
 */
export function reconcileClusterTaints(
  object: KubeObject | undefined,
  shared: ClusterTaint[],
  nowMs: number,
): { shown: ClusterObjectTaints; wanted?: ClusterTaint[] } {
  const known = taintsNotedIn(object);
  const now = (object as TaintedObject | undefined)?.spec?.taints ?? [];
  if (deepEqual(now, known)) return { shown: { taints: shared, shared } };
  const wanted = merged({ known, now, shared }, nowMs);
  if (deepEqual(wanted, shared)) return { shown: { taints: shared, shared } };
  return { shown: { taints: now, shared: known }, wanted };
}

function taintsNotedIn(object: KubeObject | undefined): ClusterTaint[] {
  try {
    const taints: unknown = JSON.parse(object?.metadata?.annotations?.[SYNCED_CLUSTER_TAINTS_ANNOTATION] ?? '[]');
    return isTaints({ taints }) ? (taints as ClusterTaint[]) : [];
  } catch {
    return [];
  }
}

const nameOf = ({ key, effect }: ClusterTaint): string => `${key}:${effect}`;

/** The shared taints, merged with those that users added, changed or removed in this cluster. */
function merged(
  { known, now, shared }: Record<'known' | 'now' | 'shared', ClusterTaint[]>,
  nowMs: number,
): ClusterTaint[] {
  const here = new Map(now.map((taint) => [nameOf(taint), taint]));
  const before = new Map(known.map((taint) => [nameOf(taint), taint]));
  const result = new Map(shared.map((taint) => [nameOf(taint), taint]));
  for (const name of before.keys()) if (!here.has(name)) result.delete(name);
  for (const [name, taint] of here) {
    if (deepEqual(taint, before.get(name))) continue;
    const timeAdded = taint.timeAdded ?? result.get(name)?.timeAdded ?? formatTime(nowMs);
    // `tolerationSeconds` counts from `timeAdded`.
    result.set(name, taint.effect === 'NoExecute' ? { ...taint, timeAdded } : taint);
  }
  return [...result.values()];
}
