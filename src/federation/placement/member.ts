/** A cluster of the federation as placement sees it: its labels, taints and free resources. */

/** A taint on a cluster. */
export interface ClusterTaint {
  key: string;
  value?: string;
  effect: 'NoSchedule' | 'NoExecute';
  /** When the taint was added, in RFC 3339. `tolerationSeconds` counts from this time. */
  timeAdded?: string;
}

/** A node's free resources: plain numbers by resource, including `pods` (`cpu` in millicores, the others in units). */
export type FreeNodeResources = Record<string, number>;

export interface PlacementCluster {
  name: string;
  labels: Record<string, string>;
  provider?: string;
  region?: string;
  zones: string[];
  taints: ClusterTaint[];
  /** True if the cluster is leaving the federation, so that nothing more is placed there. */
  isLeaving: boolean;
  /** The `apiVersion/kind` of every kind that the cluster serves; undefined until it has reported them. */
  serves?: ReadonlySet<string>;
  /** The free resources of each of the cluster's nodes. */
  free: FreeNodeResources[];
}

/** How many more replicas with this request fit on a member's nodes. */
export function replicasThatFit(member: PlacementCluster, request: FreeNodeResources): number {
  return member.free.reduce((sum, node) => sum + roomOfNode(node, { ...request, pods: 1 }), 0);
}

function roomOfNode(free: FreeNodeResources, request: FreeNodeResources): number {
  const counts = Object.entries(request)
    .filter(([, wanted]) => wanted > 0)
    .map(([resource, wanted]) => Math.floor((free[resource] ?? 0) / wanted));
  return Math.max(0, Math.min(...counts));
}
