/**
 * Taints that users set on a Cluster object, in any cluster of the federation. They keep new objects away, or move what runs. Each Cluster
 * object records the taints that the federation has, so that a user's change can be distinguished from one from another cluster.
 *
 *   taints/CLUSTER   the taints of a cluster
 */
import { deepEqual, formatTime, type KubeObject } from '#src/api/object.ts';
import { isListOf, isOneOf, isShaped, isText, optional } from '#src/base/shape.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { Taint } from '../placement/member.ts';
import { records } from './records.ts';

export const TAINTS = 'taints/';
/** On a Cluster object: its taints as the federation had them when the object was written. */
export const SHARED_TAINTS_ANNOTATION = 'kontiki/taints';
const TAINTS_MAX = 100;

/** What a Cluster object shows. */
export interface ShownTaints {
  taints: Taint[];
  /** Of the federation. */
  shared: Taint[];
}

interface TaintedObject extends KubeObject {
  spec?: { taints?: Taint[] };
}

const isTaints = isShaped({
  taints: isListOf(
    isShaped({
      key: isText(317),
      value: optional(isText(63)),
      effect: isOneOf('NoSchedule', 'NoExecute'),
      timeAdded: optional(isText(64)),
    }),
    TAINTS_MAX,
  ),
});

export function sharedTaints(view: StoreView): Map<ClusterName, Taint[]> {
  const all = [...records<{ taints: Taint[] }>(view, TAINTS)];
  return new Map(all.flatMap(([cluster, record]) => (isTaints(record) ? [[cluster, record.taints]] : [])));
}

/** The taints that a Cluster object should show. `wanted` is a user's change, which must be written to the shared state first. */
export function taintsOf(
  object: KubeObject | undefined,
  shared: Taint[],
  nowMs: number,
): { shown: ShownTaints; wanted?: Taint[] } {
  const known = taintsNotedIn(object);
  const now = (object as TaintedObject | undefined)?.spec?.taints ?? [];
  if (deepEqual(now, known)) return { shown: { taints: shared, shared } };
  const wanted = merged({ known, now, shared }, nowMs);
  if (deepEqual(wanted, shared)) return { shown: { taints: shared, shared } };
  return { shown: { taints: now, shared: known }, wanted };
}

function taintsNotedIn(object: KubeObject | undefined): Taint[] {
  try {
    const taints: unknown = JSON.parse(object?.metadata?.annotations?.[SHARED_TAINTS_ANNOTATION] ?? '[]');
    return isTaints({ taints }) ? (taints as Taint[]) : [];
  } catch {
    return [];
  }
}

const nameOf = ({ key, effect }: Taint): string => `${key}:${effect}`;

/** The federation's taints, with those that users added, changed or removed here. */
function merged({ known, now, shared }: Record<'known' | 'now' | 'shared', Taint[]>, nowMs: number): Taint[] {
  const here = new Map(now.map((taint) => [nameOf(taint), taint]));
  const before = new Map(known.map((taint) => [nameOf(taint), taint]));
  const result = new Map(shared.map((taint) => [nameOf(taint), taint]));
  for (const name of before.keys()) if (!here.has(name)) result.delete(name);
  for (const [name, taint] of here) {
    if (deepEqual(taint, before.get(name))) continue;
    const timeAdded = taint.timeAdded ?? result.get(name)?.timeAdded ?? formatTime(nowMs);
    // Tolerations with seconds count from this time.
    result.set(name, taint.effect === 'NoExecute' ? { ...taint, timeAdded } : taint);
  }
  return [...result.values()];
}
