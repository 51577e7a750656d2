/** Converts the federation's clusters to the form that the placement planner uses. */
import { formatTime } from '#src/api/object.ts';
import type { ClusterView } from '#src/federation/own-records.ts';
import type { Capacity, ClusterName } from '#src/federation/shared-records.ts';
import type { Amounts, Member, Taint } from '../placement/member.ts';
import { NOT_READY, UNREACHABLE } from '../placement/taints.ts';

/** A cluster that is unreachable for this long gets no new placements. */
export const SILENT_MS = 15_000;

/** The label that names a cluster's infrastructure provider, shown as `spec.provider` of the Cluster. */
export const PROVIDER_LABEL = 'provider';

export interface Hearing {
  nowMs: number;
  /** The time since which this cluster leads the federation. No cluster counts as unreachable for longer than that. */
  leadingSinceMs: number;
  /** A cluster that is unreachable for this long loses its replicas. */
  graceMs: number;
}

/** The member clusters for the planner. `given` holds the taints that users have set. */
export function plannedMembers(
  views: ClusterView[],
  hearing: Hearing,
  given: ReadonlyMap<ClusterName, Taint[]>,
): Member[] {
  return views
    .filter(({ isWitness }) => !isWitness)
    .map((view) => {
      const member = memberOf(view, hearing);
      return { ...member, taints: [...member.taints, ...(given.get(view.name) ?? [])] };
    });
}

function memberOf(view: ClusterView, hearing: Hearing): Member {
  const { name, region, zone, labels, capacity } = view;
  return {
    name,
    labels,
    ...(region === undefined ? {} : { region }),
    ...(labels[PROVIDER_LABEL] === undefined ? {} : { provider: labels[PROVIDER_LABEL] }),
    zones: zone === undefined ? [] : [zone],
    taints: [...silence(view, hearing), ...emptiness(capacity)],
    isLeaving: false,
    free: capacity === undefined ? [] : [freeOf(capacity)],
  };
}

function silence({ isSelf, lastHeardMs }: ClusterView, { nowMs, leadingSinceMs, graceMs }: Hearing): Taint[] {
  const silentMs = isSelf ? 0 : Math.min(lastHeardMs, nowMs - leadingSinceMs);
  const lostAtMs = nowMs - silentMs + graceMs;
  return [
    ...(silentMs > Math.min(SILENT_MS, graceMs) ? [{ key: UNREACHABLE, effect: 'NoSchedule' } as const] : []),
    ...(silentMs > graceMs
      ? [{ key: UNREACHABLE, effect: 'NoExecute', timeAdded: formatTime(lostAtMs) } as const]
      : []),
  ];
}

const emptiness = (capacity: Capacity | undefined): Taint[] =>
  capacity !== undefined && capacity.allocatable.pods === 0 ? [{ key: NOT_READY, effect: 'NoSchedule' }] : [];

const freeOf = ({ allocatable, requested }: Capacity): Amounts => ({
  cpu: allocatable.cpuMillis - requested.cpuMillis,
  memory: allocatable.memoryBytes - requested.memoryBytes,
  pods: allocatable.pods - requested.pods,
});
