/** Converts the federation's clusters to the form that the placement planner uses. */
import { formatTime } from '#src/api/object.ts';
import type { FederatedClusterView } from '#src/federation/own-records.ts';
import type { ClusterCapacity, ClusterName } from '#src/federation/shared-records.ts';
import type { ClusterTaint, FreeNodeResources, PlacementCluster } from '../placement/member.ts';
import { CLUSTER_NOT_READY_TAINT, CLUSTER_UNREACHABLE_TAINT } from '../placement/taints.ts';

/** A cluster that is unreachable for this long gets no new placements. */
export const CLUSTER_UNREACHABLE_AFTER_MS = 15_000;

/** The label that names a cluster's infrastructure provider, shown as `spec.provider` of the Cluster. */
export const CLUSTER_PROVIDER_LABEL = 'provider';

export interface ClusterLivenessTimes {
  nowMs: number;
  /**
   * The time at which this cluster became the federation's leader. A cluster's unreachable time is never counted from
   * before then.
   */
  leadingSinceMs: number;
  /** The time after which an unreachable cluster's replicas are moved to other clusters. */
  graceMs: number;
}

/** The member clusters for the planner. `given` holds the taints that users have set. */
export function toPlacementClusters(
  views: FederatedClusterView[],
  hearing: ClusterLivenessTimes,
  given: ReadonlyMap<ClusterName, ClusterTaint[]>,
): PlacementCluster[] {
  return views
    .filter(({ isWitness }) => !isWitness)
    .map((view) => {
      const member = memberOf(view, hearing);
      return { ...member, taints: [...member.taints, ...(given.get(view.name) ?? [])] };
    });
}

function memberOf(view: FederatedClusterView, hearing: ClusterLivenessTimes): PlacementCluster {
  const { name, region, zone, labels, capacity } = view;
  return {
    name,
    labels,
    ...(region === undefined ? {} : { region }),
    ...(labels[CLUSTER_PROVIDER_LABEL] === undefined ? {} : { provider: labels[CLUSTER_PROVIDER_LABEL] }),
    zones: zone === undefined ? [] : [zone],
    taints: [...silence(view, hearing), ...emptiness(capacity)],
    isLeaving: false,
    free: capacity === undefined ? [] : [freeOf(capacity)],
  };
}

function silence(
  { isSelf, lastHeardMs }: FederatedClusterView,
  { nowMs, leadingSinceMs, graceMs }: ClusterLivenessTimes,
): ClusterTaint[] {
  const silentMs = isSelf ? 0 : Math.min(lastHeardMs, nowMs - leadingSinceMs);
  const lostAtMs = nowMs - silentMs + graceMs;
  return [
    ...(silentMs > Math.min(CLUSTER_UNREACHABLE_AFTER_MS, graceMs)
      ? [{ key: CLUSTER_UNREACHABLE_TAINT, effect: 'NoSchedule' } as const]
      : []),
    ...(silentMs > graceMs
      ? [{ key: CLUSTER_UNREACHABLE_TAINT, effect: 'NoExecute', timeAdded: formatTime(lostAtMs) } as const]
      : []),
  ];
}

const emptiness = (capacity: ClusterCapacity | undefined): ClusterTaint[] =>
  capacity !== undefined && capacity.allocatable.pods === 0
    ? [{ key: CLUSTER_NOT_READY_TAINT, effect: 'NoSchedule' }]
    : [];

const freeOf = ({ allocatable, requested }: ClusterCapacity): FreeNodeResources => ({
  cpu: allocatable.cpuMillis - requested.cpuMillis,
  memory: allocatable.memoryBytes - requested.memoryBytes,
  pods: allocatable.pods - requested.pods,
});
